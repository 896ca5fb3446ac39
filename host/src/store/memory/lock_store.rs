//! The operations on locks in memory, each on the table of its type of lock.

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::{BATCH, MemoryStore, open};
use crate::clock::Millis;
use crate::error::Error;
use crate::names::{LockKeys, Prefix};
use crate::store::{
    AcquireRequest, Adopted, Attempt, AttemptAll, BreakOutcome, Fingerprint, LeaseStatus, LockInfo, LockSelection, LockStore,
    QueueMode, Release, ReleaseOutcome, Renewal, Reply, Store, Token, Watch, already_released, check_adoptable,
};

impl LockStore for MemoryStore {
    fn attempt<'a>(&'a self, lock: &'a LockKeys, request: &'a AcquireRequest, queue_mode: QueueMode) -> Reply<'a, Attempt> {
        Box::pin(async move {
            let notify = |notification| self.watches.notify(lock.channel(), &notification);
            let now = Instant::now();
            let attempt = if lock.share().is_alone() {
                open(&self.locks).attempt(lock, request, queue_mode, &notify, now)
            } else {
                open(&self.shared).attempt(lock, request, queue_mode, &notify, now)
            };
            attempt.ok_or_else(|| already_released(self.address()))
        })
    }

    fn attempt_all<'a>(&'a self, locks: &'a [LockKeys], request: &'a AcquireRequest, fair: bool) -> Reply<'a, AttemptAll> {
        Box::pin(async move {
            let attempt = open(&self.locks).attempt_all(locks, request, fair, Instant::now());
            attempt.ok_or_else(|| already_released(self.address()))
        })
    }

    fn adopt<'a>(&'a self, lock: &'a LockKeys, old: &'a Token, new: &'a Token) -> Reply<'a, Option<Adopted>> {
        Box::pin(async move {
            check_adoptable(lock)?;
            Ok(open(&self.locks).adopt(lock, old, new, Instant::now()))
        })
    }

    fn release<'a>(&'a self, lock: &'a LockKeys, release: Release<'a>) -> Reply<'a, ReleaseOutcome> {
        Box::pin(async move {
            let notify = |notification| self.watches.notify(lock.channel(), &notification);
            let now = Instant::now();
            Ok(if lock.share().is_alone() {
                open(&self.locks).release(lock, release, &notify, now)
            } else {
                open(&self.shared).release(lock, release, &notify, now)
            })
        })
    }

    fn extend<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, by: Millis) -> Reply<'a, LeaseStatus> {
        Box::pin(async move {
            let now = Instant::now();
            Ok(if lock.share().is_alone() {
                open(&self.locks).extend(lock, token, by, now)
            } else {
                open(&self.shared).extend(lock, token, by, now)
            })
        })
    }

    fn renew<'a>(&'a self, renewals: &'a [Renewal]) -> BoxFuture<'a, Vec<Result<LeaseStatus, Error>>> {
        let renew = |Renewal { lock, token, lease, may_shorten }: &Renewal| {
            Ok(self.renew_one(lock, token, *lease, *may_shorten).map_or(LeaseStatus::No, |(status, _)| status))
        };
        Box::pin(async move { renewals.iter().map(renew).collect() })
    }

    fn confirm<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, lease: Option<Millis>) -> Reply<'a, Option<u64>> {
        Box::pin(async move { Ok(self.renew_one(lock, token, lease, false).map(|(_, fence)| fence).filter(|fence| *fence > 0)) })
    }

    fn holding<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, LeaseStatus> {
        Box::pin(async move {
            let now = Instant::now();
            Ok(if lock.share().is_alone() {
                open(&self.locks).holding(lock, token, now)
            } else {
                open(&self.shared).holding(lock, token, now)
            })
        })
    }

    fn count_holders<'a>(&'a self, lock: &'a LockKeys, limit: u32) -> Reply<'a, u32> {
        Box::pin(async move {
            let now = Instant::now();
            Ok(if lock.share().is_alone() {
                u32::from(open(&self.locks).is_locked(lock, now))
            } else {
                u32::try_from(open(&self.shared).holders(lock, now)).unwrap_or(limit).min(limit)
            })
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
            let now = Instant::now();
            Ok(if lock.share().is_alone() {
                open(&self.locks).break_lock(lock, seen, &notify, now)
            } else {
                open(&self.shared).break_lock(lock, seen, &notify, now)
            })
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
    /// Returns the new lease with the fence, if the token holds the lock.
    fn renew_one(&self, lock: &LockKeys, token: &Token, lease: Option<Millis>, may_shorten: bool) -> Option<(LeaseStatus, u64)> {
        let now = Instant::now();
        if lock.share().is_alone() {
            open(&self.locks).renew(lock, token, lease, may_shorten, now)
        } else {
            open(&self.shared).renew(lock, token, lease, may_shorten, now)
        }
    }

    pub(crate) fn lock_info(&self, lock: &LockKeys) -> Option<LockInfo> {
        let now = Instant::now();
        if lock.share().is_alone() { open(&self.locks).inspect(lock, now) } else { open(&self.shared).inspect(lock, now) }
    }

    async fn scan_locks(&self, prefix: &Prefix) -> Vec<LockInfo> {
        let plain = |from: Option<&str>| open(&self.locks).inspect_batch(prefix, from, BATCH, Instant::now());
        let shared = |from: Option<&str>| open(&self.shared).inspect_batch(prefix, from, BATCH, Instant::now());
        let mut locks = all_batches(plain).await;
        locks.extend(all_batches(shared).await);
        locks
    }
}

/// Collects the locks of all batches. Each batch begins after the last key of the previous one.
async fn all_batches(batch: impl Fn(Option<&str>) -> (Vec<String>, Vec<LockInfo>)) -> Vec<LockInfo> {
    let mut locks = Vec::new();
    let mut from: Option<String> = None;
    loop {
        let (mut keys, seen) = batch(from.as_deref());
        locks.extend(seen);
        from = keys.pop();
        if from.is_none() {
            return locks;
        }
        tokio::task::yield_now().await;
    }
}
