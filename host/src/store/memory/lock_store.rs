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

/// Calls a method of the table that has this type of lock. The present time is its last argument.
macro_rules! on_table {
    ($store:ident.$method:ident($lock:ident $(, $argument:expr)*)) => {{
        let now = Instant::now();
        if $lock.share().is_alone() {
            open(&$store.locks).$method($lock, $($argument,)* now)
        } else {
            open(&$store.shared).$method($lock, $($argument,)* now)
        }
    }};
}

impl LockStore for MemoryStore {
    fn attempt<'a>(&'a self, lock: &'a LockKeys, request: &'a AcquireRequest, queue_mode: QueueMode) -> Reply<'a, Attempt> {
        Box::pin(async move {
            let notify = |notification| self.watches.notify(lock.channel(), &notification);
            let attempt = on_table!(self.attempt(lock, request, queue_mode, &notify));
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
            Ok(on_table!(self.release(lock, release, &notify)))
        })
    }

    fn extend<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, by: Millis) -> Reply<'a, LeaseStatus> {
        Box::pin(async move { Ok(on_table!(self.extend(lock, token, by))) })
    }

    fn renew<'a>(&'a self, renewals: &'a [Renewal]) -> BoxFuture<'a, Vec<Result<LeaseStatus, Error>>> {
        let renew = |Renewal { lock, token, lease, may_shorten }: &Renewal| {
            Ok(on_table!(self.renew(lock, token, *lease, *may_shorten)).map_or(LeaseStatus::No, |(status, _)| status))
        };
        Box::pin(async move { renewals.iter().map(renew).collect() })
    }

    fn confirm<'a>(&'a self, lock: &'a LockKeys, token: &'a Token, lease: Option<Millis>) -> Reply<'a, Option<u64>> {
        Box::pin(async move {
            Ok(on_table!(self.renew(lock, token, lease, false)).map(|(_, fence)| fence).filter(|fence| *fence > 0))
        })
    }

    fn holding<'a>(&'a self, lock: &'a LockKeys, token: &'a Token) -> Reply<'a, LeaseStatus> {
        Box::pin(async move { Ok(on_table!(self.holding(lock, token))) })
    }

    fn count_holders<'a>(&'a self, lock: &'a LockKeys, limit: u32) -> Reply<'a, u32> {
        Box::pin(async move { Ok(u32::try_from(on_table!(self.holders(lock))).unwrap_or(limit).min(limit)) })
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
            Ok(on_table!(self.break_lock(lock, seen, &notify)))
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
        on_table!(self.inspect(lock))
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
