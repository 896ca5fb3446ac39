//! Locks as a whole, on the store in memory with a paused clock, and on one that loses requests and replies.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use super::{Guard, LockHandle, LockOptions, Locks};
use crate::error::{Error, Unavailable};
use crate::names::LockKeys;
use crate::store::unreliable::{Fault, Op, UnreliableStore};
use crate::store::{Attempt, LockStore, Release, Store, Token};

mod abandoned_calls;
mod abandoned_places;
mod acquire;
mod cancel;
mod class;
mod full_lease;
mod guard;
mod handle;
mod inspect;
mod local_handoff;
mod long_waits;
mod metrics;
mod multi;
mod overload;
mod parked;
mod progress;
mod quorum;
mod reasons;
mod shared;
mod spans;
mod tenants;
mod watchdog;

const SECOND: Duration = Duration::from_secs(1);

/// A store that works, and its locks.
fn setup() -> (Arc<UnreliableStore>, Locks) {
    let store = Arc::new(UnreliableStore::default());
    let locks = Locks::new(Arc::clone(&store) as Arc<dyn Store>);
    (store, locks)
}

/// The lock `lock` with a lease of 30 s that is renewed, and pauses that are far longer than any wake-up takes.
fn lock(locks: &Locks) -> LockHandle {
    locks.lock("lock").retry(20 * SECOND)
}

/// The lock `lock` with a lease of 3 s that is not renewed.
fn passing(locks: &Locks) -> LockHandle {
    locks.lock("lock").lease(3 * SECOND).renew(false).retry(2 * SECOND)
}

/// The locks of another process.
fn elsewhere(store: &Arc<UnreliableStore>) -> Locks {
    Locks::new(Arc::clone(store) as Arc<dyn Store>)
}

async fn hold(lock: &LockHandle) -> Guard {
    lock.try_acquire().await.unwrap().unwrap()
}

async fn hold_named(locks: &Locks, name: &str) -> Guard {
    hold(&locks.lock(name)).await
}
