//! The operations on locks in memory. They also notify the watches.

use std::sync::MutexGuard;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::locks::LockTable;
use super::{BATCH, MemoryStore};
use crate::clock::Millis;
use crate::error::Error;
use crate::names::{LockKeys, Prefix};
use crate::store::{
    AcquireRequest, Adopted, Attempt, AttemptAll, BreakOutcome, Fingerprint, LeaseStatus, LockInfo, LockSelection, LockStore,
    QueueMode, Release, ReleaseOutcome, Renewal, Reply, Store, Token, Watch, already_released, check_adoptable,
};
use crate::util::lock;

impl LockStore for MemoryStore {
    fn attempt<'a>(&'a self, lock: &'a LockKeys, request: &'a AcquireRequest, queue_mode: QueueMode) -> Reply<'a, Attempt> {
        Box::pin(async move {
            let notify = |notification| self.watches.notify(lock.channel(), &notification);
            let attempt = self.locks().attempt(lock, request, queue_mode, &notify, Instant::now());
            attempt.ok_or_else(|| already_released(self.address()))
        })
    }

    fn attempt_all<'a>(&'a self, locks: &'a [LockKeys], request: &'a AcquireRequest, fair: bool) -> Reply<'a, AttemptAll> {
        Box::pin(async move {
            self.locks().attempt_all(locks, request, fair, Instant::now()).ok_or_else(|| already_released(self.address()))
        })
    }

    fn adopt<'a>(&'a self, lock: &'a LockKeys, old: &'a Token, new: &'a Token) -> Reply<'a, Option<Adopted>> {
        Box::pin(async move {
            check_adoptable(lock)?;
            Ok(self.locks().adopt(lock, old, new, Instant::now()))
        })
    }

    fn release<'a>(&'a self, lock: &'a LockKeys, release: Release<'a>) -> Reply<'a, ReleaseOutcome> {
        Box::pin(async move {
            let (mut table, now) = (self.locks(), Instant::now());
            // A waiter that gives up its place must not pass a name to those behind it that another type holds.
            let may_grant = lock.share().is_alone() || !table.has_rival(lock, now);
            let notify = |notification| may_grant && self.watches.notify(lock.channel(), &notification);
            Ok(table.release(lock, release, &notify, now))
        })
    }

    fn extend<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, by: Millis) -> Reply<'a, LeaseStatus> {
        Box::pin(async move { Ok(self.locks().extend(lock, token, by, Instant::now())) })
    }

    fn renew<'a>(&'a self, renewals: &'a [Renewal]) -> BoxFuture<'a, Vec<Result<LeaseStatus, Error>>> {
        let renew = |Renewal { lock, token, lease, may_shorten }: &Renewal| {
            let renewed = self.locks().renew(lock, token, *lease, *may_shorten, Instant::now());
            Ok(renewed.map_or(LeaseStatus::No, |(status, _)| status))
        };
        Box::pin(async move { renewals.iter().map(renew).collect() })
    }

    fn confirm<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, lease: Option<Millis>) -> Reply<'a, Option<u64>> {
        Box::pin(async move { Ok(self.locks().renew(lock, token, lease, false, Instant::now()).map(|(_, fence)| fence)) })
    }

    fn holding<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, LeaseStatus> {
        Box::pin(async move { Ok(self.locks().holding(lock, token, Instant::now())) })
    }

    fn count_holders<'a>(&'a self, lock: &'a LockKeys, limit: u32) -> Reply<'a, u32> {
        Box::pin(async move {
            let (table, now) = (self.locks(), Instant::now());
            let count = u32::try_from(table.holders(lock, now)).unwrap_or(limit);
            Ok(if table.has_rival(lock, now) { limit } else { count.min(limit) })
        })
    }

    fn inspect<'a>(&'a self, locks: LockSelection<'a>) -> Reply<'a, Vec<LockInfo>> {
        Box::pin(async move {
            Ok(match locks {
                LockSelection::One(lock) => Vec::from_iter(self.lock_info(lock)),
                LockSelection::Under(prefix) => self.scan_locks(prefix).await,
            })
        })
    }

    fn break_lock<'a>(&'a self, lock: &'a LockKeys, seen: &'a Fingerprint) -> Reply<'a, BreakOutcome> {
        Box::pin(async move {
            let notify = |notification| self.watches.notify(lock.channel(), &notification);
            Ok(self.locks().break_lock(lock, seen, &notify, Instant::now()))
        })
    }

    // This store calls no waiters: a confirmation costs it no round trip.
    fn report_ready<'a>(&'a self, _: &'a LockKeys, _: &'a Token) -> Reply<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    fn watch<'a>(&'a self, lock: &'a LockKeys) -> Reply<'a, Watch> {
        Box::pin(async move { Ok(self.watches.watch(lock.channel())) })
    }
}

impl MemoryStore {
    pub(crate) fn lock_info(&self, lock: &LockKeys) -> Option<LockInfo> {
        self.locks().inspect(lock, Instant::now())
    }

    pub(super) fn locks(&self) -> MutexGuard<'_, LockTable> {
        lock(&self.locks)
    }

    /// Reads the locks in batches. Each batch begins after the last key of the previous one.
    async fn scan_locks(&self, prefix: &Prefix) -> Vec<LockInfo> {
        let lock_of = |key: &String| LockKeys::of_key(prefix, key).or_else(|| LockKeys::from_discovery_key(prefix, key));
        let (mut found, mut from) = (Vec::new(), None);
        loop {
            let mut keys = self.locks().locks.keys("", from.as_deref(), BATCH);
            found.extend(keys.iter().filter_map(|key| self.lock_info(&lock_of(key)?)));
            let Some(last) = keys.pop() else { return found };
            from = Some(last);
            tokio::task::yield_now().await;
        }
    }
}
