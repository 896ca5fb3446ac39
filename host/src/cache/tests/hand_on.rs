//! The waiters of a computation that leaves no value in the store. The steady workloads are in `progress`.

use futures_util::future::join_all;
use futures_util::poll;
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::store::unreliable::UnreliableStore;

/// The second process loses every race for a claim.
fn near_and_far() -> [Cache; 2] {
    let store = UnreliableStore::default();
    let open = |millis| Caches::new(Arc::new(store.at_distance(Duration::from_millis(millis)))).cache("pages").open().unwrap();
    [0, 2].map(open)
}

/// Makes five calls a second for a minute, and returns how long `other` takes beside them.
async fn beside_calls<F: Future>(call: impl Fn() -> F, other: impl Future) -> Duration {
    let other = async {
        sleep(SECOND).await;
        let began = Instant::now();
        other.await;
        began.elapsed()
    };
    tokio::join!(join_all((0..300).map(|number| sleep(number * SECOND / 5).then(|()| call()))), other).1
}

#[tokio::test(start_paused = true)]
async fn waiter_without_a_timeout_gets_the_claim_if_the_source_is_too_slow_for_all_others() {
    for process in [0, 1] {
        let all = near_and_far();
        let read = |process: usize| all[process].get_or_insert_with("a", || sleep(4 * SECOND));
        let took = beside_calls(|| timeout(3 * SECOND, read(0)), read(process)).await;
        assert!(took < 10 * SECOND, "{took:?} in process {process}");
    }
}

#[tokio::test(start_paused = true)]
async fn value_that_cannot_be_stored_starves_no_process() {
    let all = near_and_far();
    let compute = || sleep(SECOND).map(|()| Ok::<_, Infallible>((1, Duration::ZERO)));
    let read = |process: usize| all[process].get_or_try_insert_with_expiry("a", compute);
    let again_and_again = async {
        loop {
            read(0).await.unwrap();
        }
    };
    tokio::select! {
        biased;
        () = again_and_again => {}
        value = timeout(3 * SECOND, read(1)) => assert_eq!(value.unwrap(), Ok(1)),
    }
}

#[tokio::test(start_paused = true)]
async fn voided_failure_ends_the_wait_of_earlier_calls() {
    let cache = cache().with_tags(["import"]).unwrap();
    let fail = || async {
        sleep(SECOND).await;
        cache.invalidate_tag("import").await.unwrap();
        Err::<u8, _>("no luck")
    };
    let read = || cache.get_or_try_insert_with("a", fail);
    assert!(beside_calls(read, read()).await <= 3 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn voided_value_reaches_waiters_only_if_it_is_cbor() {
    for (value, is_shared) in [(b"\x07", true), (b"\xff", false)] {
        let cache = cache().with_tags(["import"]).unwrap();
        let first = vacancy_of(&cache, "a", Duration::MAX).await;
        let fill = async {
            let (second, ()) = tokio::join!(vacancy_of(&cache, "a", Duration::MAX), sleep(SECOND).map(|()| drop(first)));
            cache.invalidate_tag("import").await.unwrap();
            assert_eq!(second.fill_one(Bytes::from_static(value), None, &[]).await, Ok(false));
        };
        let (found, ()) = tokio::join!(biased; cache.guest_lookup("a", Duration::MAX), fill);
        assert_eq!(matches!(found.unwrap(), Found::Hit(_)), is_shared);
    }
}

#[tokio::test(start_paused = true)]
async fn newest_waiter_that_is_parked_delays_the_others_only_briefly() {
    for is_away in [false, true] {
        let store = Arc::new(UnreliableStore::default());
        store.go(is_away);
        let cache = Caches::new(store).cache("pages").open().unwrap();
        let first = vacancy_of(&cache, "a", Duration::MAX).await;
        let [mut older, mut parked] = [(); 2].map(|()| Box::pin(vacancy_of(&cache, "a", Duration::MAX)));
        assert!(poll!(&mut older).is_pending() && poll!(&mut parked).is_pending());
        drop(first);
        timeout(SECOND / 10, older).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn newest_batch_that_is_parked_in_an_outage_delays_the_others_once() {
    let store = Arc::new(UnreliableStore::default());
    store.go(true);
    let (cache, keys) = (Caches::new(store).cache("pages").open().unwrap(), ["a", "b", "c", "d", "e"]);
    let first = cache.lookup_many::<u8, _>(keys, Duration::MAX).await.unwrap();
    let [mut older, mut parked] = [(); 2].map(|()| Box::pin(cache.lookup_many::<u8, _>(keys, Duration::MAX)));
    assert!(poll!(&mut older).is_pending() && poll!(&mut parked).is_pending());
    drop(first);
    assert!(timeout(SECOND / 10, older).await.unwrap().unwrap().iter().all(|found| matches!(found, Found::Vacant(_))));
}

#[tokio::test(start_paused = true)]
async fn new_caller_does_not_wait_for_a_claim_that_has_ended_without_a_notification() {
    let [here, there] = near_and_far();
    let _replaced = vacancy_of(&there, "a", Duration::MAX).await;
    let later = async {
        there.set("a", &1, None).await.unwrap();
        there.delete("a").await.unwrap();
        here.get_or_insert_with("a", || async { 2 }).await
    };
    let both = async { tokio::join!(here.get_or_insert_with("a", || async { 3 }), later) };
    assert_eq!(timeout(SECOND / 10, both).await.unwrap(), (Ok(2), Ok(2)));
}
