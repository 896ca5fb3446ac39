//! A store in the memory of this process.
//!
//! Nothing runs in the background: expired data is skipped, and every write deletes a few expired neighbours, so they do not pile up. Times
//! run on tokio's clock, so tests can pause it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

use self::entries::Entries;
use self::locks::LockTable;
use self::watches::Watches;
use super::{KeyLocation, Replicas, Reply, Store};
#[cfg(test)]
use crate::names::LockKeys;
use crate::util::lock;

mod entries;
mod entry_store;
mod expiring;
mod fences;
mod lock_store;
mod locks;
mod watches;

/// How many keys a scan reads before it lets others use the store.
const BATCH: usize = 256;

/// A store in the memory of this process. Its locks exclude only users of the same value.
#[derive(Debug, Default)]
pub struct MemoryStore {
    locks: Mutex<LockTable>,
    entries: Mutex<Entries>,
    watches: Watches,
}

impl MemoryStore {
    /// An empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Loses a lock, as a failover can.
    #[cfg(test)]
    pub(crate) fn forget(&self, lock: &LockKeys) {
        self.locks().forget(lock, Instant::now());
    }
}

impl Store for MemoryStore {
    fn address(&self) -> &'static str {
        "memory:"
    }

    fn check(&self) -> Reply<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn replicas(&self) -> Option<&dyn Replicas> {
        None
    }

    fn renewal_runtime(&self, holder: &Handle) -> Handle {
        // Leases run on the caller's clock. A runtime with one thread may have paused it, as tests do.
        let has_real_time = holder.runtime_flavor() == RuntimeFlavor::MultiThread;
        has_real_time.then(super::renewal_thread::runtime).flatten().unwrap_or(holder).clone()
    }

    fn renewal_store<'a>(&'a self, _: &'a str, _: Duration) -> BoxFuture<'a, Option<&'a dyn Store>> {
        Box::pin(async { None })
    }

    fn untouching_store(&self) -> Option<Arc<dyn Store>> {
        None
    }

    fn eviction_by_scans(&self) -> Reply<'_, Option<String>> {
        Box::pin(async { Ok(None) })
    }

    fn eviction_of_locks(&self) -> Reply<'_, Option<String>> {
        Box::pin(async { Ok(None) })
    }

    fn response_timeout(&self) -> Option<Duration> {
        None
    }

    fn locate(&self, _: &str) -> KeyLocation {
        // Without `has_all_keys`: locks and entries are behind separate mutexes, and a second request costs no round trip.
        KeyLocation::default()
    }

    fn now(&self) -> u64 {
        lock(&self.entries).millis(Instant::now())
    }
}
