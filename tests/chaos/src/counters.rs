//! The calls that add 1 to something, as events of the history.

use std::time::Duration;

use bellwether::cache::Rate;
use bellwether::lock::LockOptions;
use bellwether::{Cache, Caches, Error, Locks};

use crate::history::EntryEventKind;

/// A key gains no unit within a run, so what it lacks is a counter.
const CAPACITY: u32 = 140_000;
const RATE: Rate = Rate::new(1, Duration::from_hours(6)).capacity(CAPACITY);

/// Takes a unit from a rate limiter.
pub(crate) async fn take(caches: &Caches) -> EntryEventKind {
    match async { caches.rate_limiter("limits", RATE)?.take("one", 1).await }.await {
        Ok(decision) if !decision.allowed => EntryEventKind::NotIncremented,
        decision => outcome(&decision.map(|decision| i64::from(CAPACITY - decision.remaining))),
    }
}

/// Increments a counter under a lock whose lease is not renewed.
pub(crate) async fn add_under_lock(cache: &Cache, key: &str, locks: &Locks, lease: Duration) -> EntryEventKind {
    let lock = locks.lock("counter").options(LockOptions::default().lease(lease).renew(false));
    let Ok(Some(guard)) = lock.try_acquire().await else { return EntryEventKind::NotIncremented };
    let sum = cache.update_under(&guard, key, |count: Option<i64>| count.unwrap_or(0) + 1).await;
    _ = guard.release().await;
    outcome(&sum)
}

pub(crate) fn outcome(sum: &Result<i64, Error>) -> EntryEventKind {
    match sum {
        Ok(sum) => EntryEventKind::Incremented { sum: *sum },
        Err(error) if error.may_have_happened() => EntryEventKind::MaybeIncremented,
        Err(_) => EntryEventKind::NotIncremented,
    }
}
