//! Collections, tasks and retries that know nothing of locks, caches or guests.

use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) mod backoff;
#[cfg(feature = "component")]
pub(crate) mod blocking;
#[cfg(any(feature = "http", feature = "oci"))]
pub(crate) mod link;
pub(crate) mod migrating_task;
pub(crate) mod schedule;
mod setters;
pub(crate) mod supervisor;
#[cfg(test)]
pub(crate) mod test_workload;
#[cfg(feature = "component")]
pub(crate) mod weak_map;
pub(crate) mod weak_set;

pub(crate) use setters::setters;

/// Ignores poisoning: no code of the library can panic while it leaves a change half-done under a lock.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
