//! Failed computations, handled as the platform configures.

use std::time::Duration;

use bellwether::cache::{CacheSettings, ComputeError, Herd};

use super::*;

const HOUR: Duration = Duration::from_hours(1);

/// Returns a runtime with these settings, and a guest on it.
async fn tuned(settings: CacheSettings) -> (Runtime, Guest) {
    let defaults = settings.herd(Herd { herd_timeout: HOUR, extend_timeout: HOUR });
    let runtime = builder().cache_defaults(defaults).build().await.unwrap();
    let guest = load_under(&runtime, within(CallLimits::default().bytes(64 << 10))).await;
    (runtime, guest)
}

async fn works(guest: &Guest, subject: &str) {
    let ran = run(guest, [subject], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""), "{subject}");
}

#[tokio::test]
async fn computation_failure_is_returned_to_other_callers_for_a_while() {
    let (runtime, guest) = tuned(CacheSettings::default().cache_failures(HOUR)).await;
    works(&guest, "failing for a while").await;
    // Other guests and the host get the failure too.
    works(&guest, "failing again").await;
    let cache = runtime.caches().cache("failures").open().unwrap();
    let computed = cache.get_or_try_insert_with("key", || async { Ok::<u8, String>(1) }).await;
    assert_eq!(computed, Err(ComputeError::Failed("no luck".into())));
}

#[tokio::test]
async fn guest_sets_how_long_a_failure_is_remembered() {
    let (_runtime, guest) = tuned(CacheSettings::default()).await;
    works(&guest, "failing as asked").await;
}

#[tokio::test]
async fn stale_value_replaces_an_error() {
    let (_runtime, guest) = tuned(CacheSettings::default().stale_if_error(HOUR)).await;
    works(&guest, "failing with an old value").await;
}

#[tokio::test]
async fn computation_failure_is_not_remembered_without_a_policy() {
    let (_runtime, guest) = tuned(CacheSettings::default()).await;
    works(&guest, "failing at once").await;
}
