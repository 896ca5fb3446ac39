//! Waiters that compute for themselves, because a computation does not end.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::store::unreliable::{Fault, Op, UnreliableStore};
use crate::telemetry::test_log::TestLog;
use crate::telemetry::test_recorder::TestRecorder;

const MAX_WAIT: Duration = Duration::from_secs(2);
const LONG: Duration = Duration::from_mins(5);

fn process(store: &Arc<UnreliableStore>, max_wait: impl Into<Option<Duration>>) -> Cache {
    Caches::new(store.clone()).cache("pages").settings(CacheSettings::default().max_wait(max_wait)).open().unwrap()
}

async fn hang(cache: &Cache, key: &str) -> Vacancy {
    let Found::<u32>::Vacant(vacancy) = cache.lookup(key, Duration::MAX).await.unwrap() else { panic!("it is missing") };
    vacancy
}

/// Returns the number of this computation, from 0.
async fn count(computations: &AtomicU32, time: Duration) -> u32 {
    let number = computations.fetch_add(1, SeqCst);
    sleep(time).await;
    number
}

#[tokio::test(start_paused = true)]
async fn max_wait_has_each_process_compute_once_and_store_nothing() {
    let (recorder, log) = (TestRecorder::of("bellwether_"), TestLog::install());
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (store, computations, began) = (Arc::default(), AtomicU32::new(0), Instant::now());
    let all = [(); 3].map(|()| process(&store, MAX_WAIT));
    let hung = hang(&all[0], "a").await;
    let values = join_all((0..30).map(|n| all[n % 3].get_or_insert_with("a", || count(&computations, 5 * SECOND)))).await;
    assert!(values.iter().all(Result::is_ok));
    assert_eq!((computations.into_inner(), began.elapsed()), (3, MAX_WAIT + 5 * SECOND));
    assert_eq!((fallbacks::count(&recorder, "max_wait"), log.take("longer than `max_wait`").len()), (3, 3));
    assert_eq!(all[1].get::<u32>("a").await, Ok(None));
    assert_eq!(hung.fill(&9, None).await, Ok(true), "the slow computation keeps its claim");
    assert!(all.iter().all(|cache| cache.inner.ongoing.in_process.is_empty()));
}

#[tokio::test(start_paused = true)]
async fn max_wait_gives_no_caller_a_value_that_is_older_than_its_call() {
    for is_away in [false, true] {
        let (store, computations) = (Arc::<UnreliableStore>::default(), AtomicU32::new(0));
        let cache = process(&store, MAX_WAIT);
        store.go(is_away);
        let _hung = hang(&cache, "a").await;
        let values = join_all([0, 1, 3, 4].map(async |begin| {
            sleep(begin * SECOND).await;
            cache.get_or_insert_with("a", || count(&computations, 5 * SECOND)).await.unwrap()
        }));
        assert_eq!(timeout(LONG, values).await.unwrap(), [0, 0, 1, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn max_wait_ends_the_wait_for_a_parked_computation_and_is_off_by_default() {
    for (cache, ends) in [(cache(), false), (process(&Arc::default(), MAX_WAIT), true)] {
        let read = |number: u32| cache.get_or_insert_with(number.to_string(), move || sleep(number * SECOND));
        let reads = async {
            let mut pages = stream::iter(1..=4).map(read).buffered(4);
            // The stream polls none of its futures while the body runs.
            while pages.next().await.is_some() {
                read(4).await.unwrap();
            }
        };
        assert_eq!(timeout(LONG, reads).await.is_ok(), ends);
    }
}

#[tokio::test(start_paused = true)]
async fn max_wait_ends_a_cycle_that_is_entered_from_both_ends() {
    let store = Arc::default();
    let requests = join_all([("user", "team"), ("team", "user")].map(async |(outer, inner)| {
        let cache = process(&store, MAX_WAIT);
        let nested = || async {
            sleep(SECOND).await;
            cache.get_or_insert_with(inner, || async { 1 }).await
        };
        cache.get_or_try_insert_with(outer, nested).await.unwrap()
    }));
    assert_eq!(timeout(2 * MAX_WAIT, requests).await.unwrap(), [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn max_wait_is_spent_once_for_a_batch() {
    let (cache, computations, began) = (process(&Arc::default(), MAX_WAIT), &AtomicU32::new(0), Instant::now());
    let keys = ["a", "b", "c"];
    let _hung = join_all(keys.map(|key| hang(&cache, key))).await;
    let compute = |keys: Vec<&'static str>| async move { vec![count(computations, SECOND).await; keys.len()] };
    let values = join_all((0..5).map(|_| cache.get_or_insert_many_with(keys, compute))).await;
    assert_eq!((values, began.elapsed()), (vec![Ok(vec![0; 3]); 5], MAX_WAIT + SECOND));
}

#[tokio::test(start_paused = true)]
async fn max_wait_outlasts_a_second_computation_that_hangs_or_is_dropped() {
    for (is_dropped, waits) in [(true, 2), (false, 11)] {
        let (cache, began) = (process(&Arc::default(), MAX_WAIT), Instant::now());
        let _hung = hang(&cache, "a").await;
        let second = async {
            let vacancy = hang(&cache, "a").await;
            assert!(!vacancy.is_claimed());
            sleep(SECOND).await;
            (!is_dropped).then_some(vacancy)
        };
        let (_second, value) = tokio::join!(biased; second, cache.get_or_insert_with("a", || async { 1 }));
        assert_eq!((value, began.elapsed()), (Ok(1), waits * MAX_WAIT));
    }
}

#[tokio::test(start_paused = true)]
async fn max_wait_tells_a_guest_not_to_share_its_value_with_later_callers() {
    let cache = process(&Arc::default(), MAX_WAIT);
    let (_hung, second) = (hang(&cache, "a").await, hang(&cache, "a").await);
    let filled = contract::fill(&[(&second, Bytes::from_static(&[1]))], contract::WriteOptions::default()).await;
    assert_eq!(filled[..], [Ok(contract::Filling::Outdated)]);
}

#[tokio::test(start_paused = true)]
async fn max_wait_leaves_bounded_lookups_and_slow_claims_alone() {
    let store = Arc::<UnreliableStore>::default();
    let cache = process(&store, MAX_WAIT);
    store.fail(Op::Claim, Fault::Late(MAX_WAIT + SECOND), 1);
    let hung = hang(&cache, "a").await;
    assert!(hung.is_claimed());
    assert!(matches!(cache.lookup::<u32>("a", 3 * MAX_WAIT).await, Ok(Found::Busy)));
    let zero = caches().cache("pages").settings(CacheSettings::default().max_wait(Duration::ZERO)).open();
    assert_eq!(zero.unwrap_err(), Invalid::TooShort { what: "max-wait" }.into());
}
