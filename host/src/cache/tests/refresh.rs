//! `get_or_refresh_with`: stale values while a background task refreshes them.

use std::future::pending;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::*;

/// A cache with a stale value, 1, and the same cache in another process.
async fn due(defaults: CacheSettings) -> [Cache; 2] {
    let herd = Herd { herd_timeout: 600 * SECOND, extend_timeout: 30 * SECOND };
    let settings = CacheSettings::default().herd(herd).expire(10 * SECOND);
    let store = Arc::new(MemoryStore::new());
    let both = [Caches::new(store.clone()), Caches::new(store)]
        .map(|caches| caches.with_defaults(defaults.clone()).unwrap().cache("pages").settings(settings.clone()).open().unwrap());
    both[0].set("a", &1, None).await.unwrap();
    sleep(10 * SECOND).await;
    both
}

async fn slow(value: u8) -> Result<u8, String> {
    sleep(SECOND).await;
    Ok(value)
}

async fn failing() -> Result<u8, String> {
    Err("no luck".to_owned())
}

/// Whether the next caller of another process can compute the value at once.
async fn is_vacant(cache: &Cache) -> bool {
    matches!(cache.lookup::<u8>("a", Duration::ZERO).await.unwrap(), Found::Vacant(_))
}

#[tokio::test(start_paused = true)]
async fn refreshing_caller_gets_the_stale_value_after_the_soft_timeout() {
    for (soft, waits, gets) in [(Duration::ZERO, Duration::ZERO, 1), (SECOND / 2, SECOND / 2, 1), (2 * SECOND, SECOND, 2)] {
        let [here, there] = due(CacheSettings::default().soft_timeout(soft)).await;
        let began = Instant::now();
        assert_eq!(here.get_or_refresh_with("a", || slow(2)).await, Ok(gets));
        assert_eq!(began.elapsed(), waits);
        if gets == 1 {
            assert_eq!(there.get_or_refresh_with("a", || slow(3)).await, Ok(1), "one computes");
        }
        sleep(2 * SECOND).await;
        assert_eq!(there.get::<u8>("a").await.unwrap(), Some(2));
    }
}

#[tokio::test(start_paused = true)]
async fn refresh_without_a_stale_value_outlives_its_caller() {
    let [here, there] = due(CacheSettings::default()).await;
    here.delete("a").await.unwrap();
    let caller = tokio::spawn({
        let here = here.clone();
        async move { here.get_or_refresh_with("a", || slow(2)).await }
    });
    let other = tokio::spawn(async move { there.get_or_refresh_with("a", || slow(3)).await });
    sleep(SECOND / 2).await;
    caller.abort();
    assert_eq!(other.await.unwrap(), Ok(2));
    here.delete("a").await.unwrap();
    assert_eq!(here.get_or_refresh_with("a", failing).await, Err(ComputeError::Compute("no luck".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn refresh_that_fails_panics_or_hangs_releases_its_claim() {
    let [here, there] = due(CacheSettings::default().soft_timeout(SECOND).refresh_timeout(20 * SECOND)).await;
    let began = Instant::now();
    assert_eq!(here.get_or_refresh_with("a", failing).await, Ok(1));
    assert_eq!(began.elapsed(), Duration::ZERO, "it failed before the soft timeout");
    here.inner.ongoing.claims.background.wait_idle().await;
    assert!(is_vacant(&there).await);
    there.inner.ongoing.claims.background.wait_idle().await;

    let (sender, receiver) = oneshot::channel();
    let panics = || async move {
        sender.send(()).unwrap();
        panic!("of its own")
    };
    assert_eq!(here.get_or_refresh_with::<u8, String, _>("a", panics).await, Ok(1));
    receiver.await.unwrap();
    here.inner.ongoing.claims.background.wait_idle().await;
    assert!(is_vacant(&there).await);
    there.inner.ongoing.claims.background.wait_idle().await;

    assert_eq!(here.get_or_refresh_with::<u8, String, _>("a", pending).await, Ok(1));
    sleep(18 * SECOND).await;
    assert!(!is_vacant(&there).await, "it may still come");
    sleep(2 * SECOND).await;
    here.inner.ongoing.claims.background.wait_idle().await;
    assert!(is_vacant(&there).await);
    there.inner.ongoing.claims.background.wait_idle().await;
    // Without a stale value, the caller gets the error.
    here.delete("a").await.unwrap();
    let hung = here.get_or_refresh_with::<u8, String, _>("a", pending).await;
    assert_eq!(hung, Err(ComputeError::Failed("it took over 20s".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn refresh_of_a_deleted_entry_is_not_stored() {
    let [here, there] = due(CacheSettings::default()).await;
    assert_eq!(here.get_or_refresh_with("a", || slow(2)).await, Ok(1));
    assert!(there.delete("a").await.unwrap());
    sleep(2 * SECOND).await;
    assert_eq!(there.get::<u8>("a").await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn refresh_that_needs_its_own_value_is_an_error() {
    let [here, _] = due(CacheSettings::default()).await;
    here.delete("a").await.unwrap();
    let cache = here.clone();
    let within = || async move { cache.get_or_refresh_with("a", || slow(2)).await.map_err(|error| error.to_string()) };
    let error = here.get_or_refresh_with::<u8, String, _>("a", within).await.unwrap_err();
    assert!(error.to_string().contains("within its own computation"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn refresh_can_use_an_entry_that_was_computed_from_its_stale_value() {
    let [cache, _] = due(CacheSettings::default()).await;
    // `b` is computed from `a`. The refresh of `a` continues in the background, and needs `b`.
    let of_b = {
        let cache = cache.clone();
        move || async move {
            sleep(SECOND).await;
            cache.get_or_try_insert_with("b", || slow(9)).await.map(|b: u8| b + 1).map_err(|error| error.to_string())
        }
    };
    let b = cache.get_or_try_insert_with("b", || async {
        let a = cache.get_or_refresh_with("a", of_b).await;
        sleep(2 * SECOND).await;
        a.map(|a: u8| a + 1)
    });
    assert_eq!(b.await, Ok(2));
    sleep(SECOND).await;
    assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(3));
}

#[tokio::test(start_paused = true)]
async fn wait_idle_ends_although_refreshes_keep_overlapping() {
    let [cache, _] = due(CacheSettings::default()).await;
    let background = &Arc::clone(&cache.inner.ongoing).claims.background;
    tokio::spawn(async move {
        for key in (0..).map(|number: u32| number.to_string()) {
            cache.set(&key, &1, Some(SECOND / 10)).await.unwrap();
            sleep(SECOND / 5).await;
            assert_eq!(cache.get_or_refresh_with(&key, || slow(2)).await, Ok(1));
        }
    });
    sleep(5 * SECOND).await;
    tokio::time::timeout(3 * SECOND, background.wait_idle()).await.unwrap();
}
