//! Callers that wait for a computation that keeps failing.

use std::panic::AssertUnwindSafe;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::*;
use crate::store::unreliable::UnreliableStore;

async fn fail() -> Result<u8, &'static str> {
    sleep(SECOND).await;
    Err("no luck")
}

fn processes(store: &Arc<UnreliableStore>) -> [Cache; 10] {
    [(); 10].map(|()| Caches::new(store.clone()).cache("pages").open().unwrap())
}

#[tokio::test(start_paused = true)]
async fn waiters_of_all_processes_fail_after_two_attempts() {
    for (away, attempts) in [(false, 2), (true, 20)] {
        let store = Arc::new(UnreliableStore::default());
        store.go(away);
        let (all, began) = (processes(&store), Instant::now());
        let errors = join_all((0..50).map(|n| all[n % 10].get_or_try_insert_with("a", fail))).await;
        let told = errors.iter().filter(|error| **error == Err(ComputeError::Failed("no luck".into()))).count();
        assert_eq!((told, began.elapsed()), (50 - attempts, 2 * SECOND));
        let later = all[0].get_or_try_insert_with("a", || async { Ok::<_, &str>(1) }).await;
        assert_eq!(later, Ok(1), "the failure is not cached");
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_do_not_pile_up_under_steady_requests() {
    let all = processes(&Arc::default());
    let waits = join_all((0..1000).zip(all.iter().cycle()).map(async |(n, cache)| {
        sleep(n * SECOND / 100).await;
        let began = Instant::now();
        cache.get_or_try_insert_with("a", fail).await.unwrap_err();
        began.elapsed()
    }));
    assert!(waits.await.into_iter().max().unwrap() < 3 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn waiters_learn_of_panics_and_timeouts() {
    let cache = caches().with_defaults(CacheSettings::default().refresh_timeout(SECOND)).unwrap().cache("pages").open().unwrap();
    let began = Instant::now();
    join_all((0..9).map(|_| cache.get_or_refresh_with("a", std::future::pending::<Result<u8, &str>>))).await;
    let panics = || async { Ok::<_, &str>(fail().await.unwrap()) };
    join_all((0..9).map(|_| AssertUnwindSafe(cache.get_or_try_insert_with("b", panics)).catch_unwind())).await;
    assert_eq!(began.elapsed(), 4 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn waiter_that_cannot_fail_gets_its_turn() {
    let cache = cache();
    let failing = join_all((0..5).map(|_| cache.get_or_try_insert_with("a", fail)));
    assert_eq!(tokio::join!(failing, cache.get_or_insert_with("a", || async { 1 })).1, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn waiters_for_a_value_that_cannot_be_encoded_do_not_take_turns() {
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(untagged)]
    enum Wide {
        Number(u128),
    }
    let (cache, began) = (cache(), Instant::now());
    let values = join_all((0..9).map(|_| cache.get_or_insert_with("a", || sleep(SECOND).map(|()| Wide::Number(1))))).await;
    assert!(values.iter().all(Result::is_ok));
    assert_eq!(began.elapsed(), 2 * SECOND);
}
