use tokio::time::{Instant, sleep};

use super::*;
use crate::store::unreliable::{Fate, Fault, Op, Request, UnreliableStore};
use crate::telemetry::test_recorder::TestRecorder;

const WRITE: Duration = Duration::from_secs(1);

/// A cache that fills in the background, on a store that performs writes late.
fn slow_writes() -> (Arc<UnreliableStore>, Caches, Cache) {
    let store =
        Arc::new(UnreliableStore::new(|_, request| if request == Request::Write { Fate::Late(WRITE) } else { Fate::Done }));
    let caches = Caches::new(store.clone()).with_defaults(CacheSettings::default().fill_in_background(true)).unwrap();
    (store, caches.clone(), caches.cache("pages").open().unwrap())
}

/// The cache in another process.
fn other(store: &Arc<UnreliableStore>) -> Cache {
    Caches::new(store.clone()).cache("pages").open().unwrap()
}

#[tokio::test(start_paused = true)]
async fn pending_fill_does_not_delay_its_caller_and_ends_before_idleness() {
    let ((store, caches, cache), began) = (slow_writes(), Instant::now());
    assert_eq!(cache.get_or_insert_with("a", || async { 1 }).await, Ok(1));
    assert_eq!(cache.get_or_insert_many_with(["b", "c"], |_| async { vec![2, 3] }).await, Ok(vec![2, 3]));
    assert_eq!((other(&store).get::<u8>("a").await, began.elapsed()), (Ok(None), Duration::ZERO));
    caches.wait_idle().await;
    assert_eq!(other(&store).get_many(["a", "b", "c"]).await, Ok(vec![Some(1), Some(2), Some(3)]));
    assert!(caches.ongoing.fills.is_empty());
}

#[tokio::test(start_paused = true)]
async fn pending_fill_comes_before_later_calls_of_its_process() {
    let (_, caches, cache) = slow_writes();
    let after = async |key: &str| {
        cache.get_or_insert_with(key, || async { 1 }).await.unwrap();
        caches.cache("pages").open().unwrap()
    };
    assert_eq!(after("a").await.get("a").await, Ok(Some(1)));
    assert_eq!(after("b").await.exists("b").await, Ok(true));
    assert_eq!(after("c").await.increment("c", 1, None).await, Ok(2));
    assert_eq!(after("d").await.delete("d").await, Ok(true));
    assert_eq!(after("e").await.stats(9).await.unwrap().entries, 4);
    assert_eq!(after("f").await.clear().await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn pending_fill_loses_to_a_delete_of_another_process() {
    let (store, _, cache) = slow_writes();
    cache.get_or_insert_with("a", || async { 1 }).await.unwrap();
    store.inner.delete(&["cache:pages:a".to_owned()]).await.unwrap();
    assert_eq!(cache.get::<u8>("a").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn pending_fills_are_bounded_in_number_and_size() {
    for (count, size) in [(1024, 1), (511, 32 << 10)] {
        let ((_, caches, _), began) = (slow_writes(), Instant::now());
        let cache = caches.cache("pages").compressor("none").open().unwrap();
        for number in 0..=count {
            cache.get_or_insert_with(number.to_string(), || async { "x".repeat(size) }).await.unwrap();
            assert_eq!(began.elapsed(), if number < count { Duration::ZERO } else { WRITE }, "{number}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pending_fill_that_fails_or_hangs_frees_its_entry() {
    let recorder = TestRecorder::of("bellwether_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    for (fault, seconds) in [(Fault::Refused, 3), (Fault::Hangs, 25)] {
        let (store, _, cache) = slow_writes();
        store.fail(Op::Fill, fault, 1);
        assert_eq!(cache.get_or_insert_with("a", || async { 1 }).await, Ok(1));
        sleep(Duration::from_secs(seconds)).await;
        assert!(matches!(cache.lookup::<u8>("a", Duration::ZERO).await, Ok(Found::Vacant(_))), "{fault:?}");
    }
    assert_eq!(fallbacks::count(&recorder, "not_stored"), 1);
}
