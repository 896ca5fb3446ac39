//! Caches while their store is away: they keep serving, and no deleted value returns.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::*;
use crate::error::UnavailableReason;
use crate::store::unreliable::{Fault, Op, UnreliableStore};
use crate::telemetry::test_recorder::TestRecorder;

fn away(error: &Error) -> bool {
    let Error::Unavailable(unavailable) = error else { return false };
    let why = if let UnavailableReason::Repeated(why) = &unavailable.why { &**why } else { &unavailable.why };
    matches!(why, UnavailableReason::Unreachable(_))
}

/// Computes a value in one second.
async fn compute(cache: &Cache, computed: &AtomicUsize, value: u8) -> Result<u8, ComputeError<Infallible>> {
    let compute = || async {
        computed.fetch_add(1, Ordering::Relaxed);
        sleep(SECOND).await;
        Ok(value)
    };
    cache.get_or_try_insert_with("a", compute).await
}

#[tokio::test(start_paused = true)]
async fn outage_has_each_process_compute_once_and_store_nothing() {
    let store = Arc::new(UnreliableStore::default());
    let both = [Caches::new(store.clone()), Caches::new(store.clone())].map(|caches| caches.cache("pages").open().unwrap());
    both[0].set("a", &1, None).await.unwrap();
    store.go(true);
    let (began, computed) = (Instant::now(), AtomicUsize::new(0));
    let values = join_all((0..64).map(|n| compute(&both[n % 2], &computed, 2))).await;
    assert!(values.iter().all(|value| *value == Ok(2)));
    assert_eq!(
        (computed.load(Ordering::Relaxed), began.elapsed()),
        (2, SECOND),
        "one computation in each process, and no further waits"
    );
    assert_eq!(compute(&both[0], &computed, 3).await, Ok(3), "the computed value is not stored");
    store.go(false);
    assert_eq!(compute(&both[1], &computed, 4).await, Ok(1), "the stored value has not changed");
    both[0].delete("a").await.unwrap();
    assert_eq!(compute(&both[0], &computed, 5).await, Ok(5));
    assert_eq!(both[1].get::<u8>("a").await.unwrap(), Some(5), "it is used again");
}

#[tokio::test(start_paused = true)]
async fn outage_is_an_error_without_compute_without_store() {
    let store = Arc::new(UnreliableStore::default());
    let caches = Caches::new(store.clone()).with_defaults(CacheSettings::default().compute_without_store(false)).unwrap();
    let (cache, began) = (caches.cache("pages").open().unwrap(), Instant::now());
    store.go(true);
    let computed = cache.get_or_try_insert_with("a", || async { Ok::<u8, &str>(1) }).await;
    assert!(matches!(computed, Err(ComputeError::Cache(error)) if away(&error)));
    assert!(away(&cache.lookup::<u8>("a", Duration::MAX).await.unwrap_err()));
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn computation_from_before_an_outage_stays_the_only_one() {
    let store = Arc::new(UnreliableStore::default());
    let caches = Caches::new(store.clone());
    let (cache, computed) = (caches.cache("pages").open().unwrap(), AtomicUsize::new(0));
    let late = async {
        sleep(SECOND / 2).await;
        store.go(true);
        compute(&cache, &computed, 8).await
    };
    // The second caller waits in the store. It learns of the outage within a second, and the computation has to outlast that.
    let first = cache.get_or_try_insert_with("a", || async {
        computed.fetch_add(1, Ordering::Relaxed);
        sleep(SECOND * 3 / 2).await;
        Ok::<u8, Infallible>(7)
    });
    let began = Instant::now();
    let values = tokio::join!(first, compute(&cache, &computed, 7), late);
    assert_eq!(values, (Ok(7), Ok(7), Ok(7)));
    assert_eq!(computed.load(Ordering::Relaxed), 1);
    assert!(began.elapsed() < 2 * SECOND, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn waiter_computes_itself_when_the_store_goes_away() {
    let store = Arc::new(UnreliableStore::default());
    let [here, there] = [Caches::new(store.clone()), Caches::new(store.clone())].map(|it| it.cache("pages").open().unwrap());
    let theirs = vacancy_of(&there, "a", Duration::MAX).await;
    assert!(theirs.is_claimed());
    let (began, computed) = (Instant::now(), AtomicUsize::new(0));
    let waiting = join_all((0..16).map(|_| compute(&here, &computed, 1)));
    let going = async {
        sleep(10 * SECOND).await;
        store.go(true);
    };
    let (values, ()) = tokio::join!(waiting, going);
    assert!(values.iter().all(|value| *value == Ok(1)));
    assert_eq!(computed.load(Ordering::Relaxed), 1);
    assert!(began.elapsed() <= 12 * SECOND + SECOND / 10, "{:?}", began.elapsed());
    store.go(false);
    assert!(theirs.fill(&2, None).await.unwrap(), "the claim still exists");
}

#[tokio::test(start_paused = true)]
async fn outage_lookup_retries_until_its_deadline_or_returns_a_vacancy() {
    let store = Arc::new(UnreliableStore::default());
    let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
    store.go(true);
    let began = Instant::now();
    assert!(away(&cache.lookup::<u8>("a", 10 * SECOND).await.unwrap_err()));
    assert!(began.elapsed() > 7 * SECOND, "{:?}", began.elapsed());
    let coming = async {
        sleep(SECOND).await;
        store.go(false);
    };
    let (found, ()) = tokio::join!(cache.lookup::<u8>("a", 10 * SECOND), coming);
    drop(found.unwrap());
    store.go(true);
    // The longest wait of the SDK, which has 64 bits for milliseconds.
    let of_guest = cache.guest_lookup("a", Duration::from_millis(u64::MAX)).await.unwrap();
    assert!(matches!(of_guest, Found::Vacant(vacancy) if !vacancy.is_claimed()));
    let alone = vacancy_of(&cache, "a", Duration::MAX).await;
    assert!(!alone.is_claimed());
    assert!(cache.lookup::<u8>("a", Duration::MAX).now_or_never().is_none(), "another caller has the vacancy");
    store.go(false);
    cache.inner.ongoing.claims.background.wait_idle().await;
    assert!(!alone.fill(&1, None).await.unwrap(), "even though the store is back and has no value");
    assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn outage_computes_entries_with_tags() {
    let store = Arc::new(UnreliableStore::default());
    let cache = Caches::new(store.clone()).cache("pages").open().unwrap().with_tags(["x"]).unwrap();
    store.go(true);
    let computed = AtomicUsize::new(0);
    assert_eq!(compute(&cache, &computed, 1).await, Ok(1));
    let before = vacancy_of(&cache, "a", Duration::MAX).await;
    let waits = cache.lookup::<u8>("a", Duration::MAX);
    let mut waits = Box::pin(waits);
    assert!((&mut waits).now_or_never().is_none());
    assert!(away(&cache.invalidate_tag("x").await.unwrap_err()));
    let after = vacancy_of(&cache, "a", Duration::MAX).await;
    before.fill(&1, None).await.unwrap();
    assert!(matches!(waits.await.unwrap(), Found::Hit(1)), "this lookup began before the invalidation");
    drop(after);
}

#[tokio::test(start_paused = true)]
async fn outage_failures_are_shared_as_the_tuning_says() {
    let store = Arc::new(UnreliableStore::default());
    store.go(true);
    for failures in [None, Some(SECOND)] {
        let cache = Caches::new(store.clone()).cache("pages").cache_failures(failures).open().unwrap();
        let fail = || async {
            sleep(SECOND).await;
            Err::<u8, _>("no luck")
        };
        let (one, other) = tokio::join!(cache.get_or_try_insert_with("a", fail), cache.get_or_try_insert_with("a", fail));
        assert_eq!(one, Err(ComputeError::Compute("no luck")));
        let error =
            if failures.is_some() { ComputeError::Failed("no luck".to_owned()) } else { ComputeError::Compute("no luck") };
        assert_eq!(other, Err(error));
    }
}

#[tokio::test(start_paused = true)]
async fn full_store_has_each_process_compute_for_itself() {
    let store = Arc::new(UnreliableStore::default());
    let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
    store.fail(Op::Claim, Fault::Full, usize::MAX);
    let computed = AtomicUsize::new(0);
    let values = join_all((0..8).map(|_| compute(&cache, &computed, 1))).await;
    assert!(values.iter().all(|value| *value == Ok(1)));
    assert_eq!(computed.load(Ordering::Relaxed), 1);
    let refused = cache.lookup::<u8>("a", SECOND).await.unwrap_err();
    assert!(matches!(refused, Error::Limit(Limit::StoreFull { .. })), "{refused}");
}

/// Two processes with copies that can be served up to this age in an outage.
fn near(store: &Arc<UnreliableStore>, age: Duration) -> [Cache; 2] {
    let settings = CacheSettings::default().near(true);
    let caches = || Caches::new(store.clone()).with_defaults(CacheSettings::default().stale_copies(age)).unwrap();
    [caches(), caches()].map(|caches| caches.cache("pages").settings(settings.clone()).open().unwrap())
}

#[tokio::test(start_paused = true)]
async fn old_copies_are_served_for_a_limited_time_during_an_outage() {
    let store = Arc::new(UnreliableStore::default());
    let [here, there] = near(&store, 60 * SECOND);
    let recorder = TestRecorder::of("bellwether_cache_");
    here.set("a", &1, None).await.unwrap();
    here.set("b", &1, None).await.unwrap();
    let computed = AtomicUsize::new(0);
    // Lookups make copies, too.
    assert_eq!(compute(&here, &computed, 9).await, Ok(1));
    assert_eq!(here.get::<u8>("b").await.unwrap(), Some(1));
    let read = Instant::now();
    sleep(20 * SECOND).await;
    store.go(true);
    {
        let _installed = ::metrics::set_default_local_recorder(&recorder);
        crate::cache::metrics::describe();
        assert_eq!(here.get::<u8>("a").await.unwrap(), Some(1), "older than a copy can be while the store is there");
        assert_eq!(compute(&here, &computed, 9).await, Ok(1));
        assert!(matches!(here.lookup::<u8>("a", 10 * SECOND).await.unwrap(), Found::Hit(1)));
        assert_eq!(read.elapsed(), 20 * SECOND, "nobody waits");
        assert!(away(&there.get::<u8>("a").await.unwrap_err()), "it has no copy");
        assert_eq!(compute(&there, &computed, 2).await, Ok(2));
    }
    let metrics = recorder.all();
    let count = |outcome: &str| metrics.get(&format!("reads_total cache=other outcome={outcome}")).map_or(0, |(count, _)| *count);
    assert_eq!((count("outage_copy"), count("outage_compute")), (3, 1), "{metrics:?}");
    // The store is back for a moment: the copy does not count as fresh.
    store.go(false);
    there.set("a", &3, None).await.unwrap();
    assert_eq!(here.get::<u8>("a").await.unwrap(), Some(3));
    store.go(true);
    sleep(30 * SECOND).await;
    assert_eq!(here.get::<u8>("a").await.unwrap(), Some(3));
    assert_eq!(here.get::<u8>("b").await.unwrap(), Some(1));
    // The age counts from the read of each copy, even if it was served since.
    sleep(10 * SECOND).await;
    assert_eq!(here.get::<u8>("a").await.unwrap(), Some(3));
    assert!(away(&here.get::<u8>("b").await.unwrap_err()));
    sleep(20 * SECOND).await;
    assert!(away(&here.get::<u8>("a").await.unwrap_err()));
}

#[tokio::test(start_paused = true)]
async fn failed_delete_still_drops_the_copy_in_this_process() {
    for how in 0..5 {
        let store = Arc::new(UnreliableStore::default());
        let [here, there] = near(&store, 3_600 * SECOND);
        here.set("a", &1, None).await.unwrap();
        assert_eq!(here.get::<u8>("a").await.unwrap(), Some(1));
        assert_eq!(there.get::<u8>("a").await.unwrap(), Some(1));
        store.go(true);
        assert_eq!(here.get::<u8>("a").await.unwrap(), Some(1));
        let error = match how {
            0 => here.delete("a").await.unwrap_err(),
            1 => here.delete_many(&["a".to_owned()], None).await.unwrap_err(),
            2 => here.delete_pattern("?").await.unwrap_err(),
            3 => here.clear().await.unwrap_err(),
            _ => here.set("a", &2, None).await.unwrap_err(),
        };
        assert!(away(&error), "{how}: {error}");
        assert!(away(&here.get::<u8>("a").await.unwrap_err()), "{how}: the copy is gone");
        assert_eq!(there.get::<u8>("a").await.unwrap(), Some(1), "{how}: the other process was not notified");
    }
}

#[tokio::test(start_paused = true)]
async fn value_computed_before_a_delete_is_not_served_after_it() {
    let store = Arc::new(UnreliableStore::default());
    let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
    store.go(true);
    let computed = AtomicUsize::new(0);
    let after = async {
        sleep(SECOND / 2).await;
        cache.delete("a").await.unwrap_err();
        compute(&cache, &computed, 2).await
    };
    assert_eq!(tokio::join!(compute(&cache, &computed, 1), after), (Ok(1), Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn old_copy_of_an_entry_seen_missing_is_not_served() {
    let store = Arc::new(UnreliableStore::default());
    let [here, there] = near(&store, 3_600 * SECOND);
    here.set("a", &1, None).await.unwrap();
    here.set("b", &1, None).await.unwrap();
    assert_eq!((here.get::<u8>("a").await.unwrap(), here.get::<u8>("b").await.unwrap()), (Some(1), Some(1)));
    // Notifications are lost while the store can be read.
    store.faults.mirrors.lock().unwrap().iter().for_each(|mirror| mirror.doubt());
    let mirrors = std::mem::take(&mut *store.faults.mirrors.lock().unwrap());
    assert_eq!(there.delete_many(&["a".to_owned(), "b".to_owned()], None).await.unwrap(), 2);
    assert_eq!(here.get::<u8>("a").await.unwrap(), None);
    assert_eq!(here.get_many::<u8, _>(["b"]).await.unwrap(), [None]);
    *store.faults.mirrors.lock().unwrap() = mirrors;
    store.go(true);
    for key in ["a", "b"] {
        assert!(away(&here.get::<u8>(key).await.unwrap_err()), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn read_only_store_serves_the_stale_value() {
    let store = Arc::new(UnreliableStore::default());
    let herd = Herd { herd_timeout: 600 * SECOND, extend_timeout: 30 * SECOND };
    let settings = CacheSettings::default().herd(herd).expire(10 * SECOND);
    let cache = Caches::new(store.clone()).cache("pages").settings(settings).open().unwrap();
    cache.set("a", &1, None).await.unwrap();
    sleep(10 * SECOND).await;
    store.fail(Op::Claim, Fault::RequestLost, usize::MAX);
    assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(1));
    assert_eq!(cache.get_many::<u8, _>(["a"]).await.unwrap(), [Some(1)]);
    for wait in [Duration::ZERO, SECOND, Duration::MAX] {
        assert!(matches!(cache.lookup::<u8>("a", wait).await.unwrap(), Found::Hit(1)), "{wait:?}");
    }
    store.fail(Op::Claim, Fault::RequestLost, 0);
    cache.inner.ongoing.claims.background.wait_idle().await;
    assert_eq!(cache.get::<u8>("a").await.unwrap(), None, "a reader is to compute it as soon as the store can record a claim");
}
