//! The operations on locks in memory, each on the table of its type of lock.

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::locks::LockTable;
use super::shared::SharedTable;
use super::{BATCH, MemoryStore, open};
use crate::clock::Millis;
use crate::error::Error;
use crate::names::{LockKeys, Prefix};
use crate::store::locks::RIVAL_POLL;
use crate::store::{
    AcquireRequest, Adopted, Attempt, AttemptAll, BreakOutcome, Fingerprint, LeaseStatus, LockInfo, LockSelection, LockStore,
    QueueMode, Release, ReleaseOutcome, Renewal, Reply, Store, Token, Watch, already_released, check_adoptable,
};

/// The locks of all types. They are behind one mutex, because only one type holds a name at a time.
#[derive(Debug, Default)]
pub(super) struct LockTables {
    pub(super) plain: LockTable,
    shared: SharedTable,
}

impl LockTables {
    /// Whether another type of lock holds the name.
    fn has_rival(&self, lock: &LockKeys, now: Instant) -> bool {
        lock.rival_keys().into_iter().any(|key| self.plain.is_held(key, now) || self.shared.is_held(key, now))
    }
}

/// Calls a method of the table that has this type of lock. The present time is its last argument.
macro_rules! on_table {
    ($store:ident.$method:ident($lock:ident $(, $argument:expr)*)) => {{
        let (mut tables, now) = (open(&$store.locks), Instant::now());
        on_table!(tables.$method($lock $(, $argument)*) at now)
    }};
    ($tables:ident.$method:ident($lock:ident $(, $argument:expr)*) at $now:ident) => {{
        let tables: &mut LockTables = &mut $tables;
        if $lock.share().is_alone() {
            tables.plain.$method($lock, $($argument,)* $now)
        } else {
            tables.shared.$method($lock, $($argument,)* $now)
        }
    }};
}

impl LockStore for MemoryStore {
    fn attempt<'a>(&'a self, lock: &'a LockKeys, request: &'a AcquireRequest, queue_mode: QueueMode) -> Reply<'a, Attempt> {
        Box::pin(async move {
            let notify = |notification| self.watches.notify(lock.channel(), &notification);
            let (mut tables, now) = (open(&self.locks), Instant::now());
            let attempt = if tables.has_rival(lock, now) {
                let last = on_table!(tables.wait_for_rival(lock, request, queue_mode.joins) at now);
                last.map(|fence| Attempt::Busy { lease_left: Some(RIVAL_POLL), fence })
            } else {
                on_table!(tables.attempt(lock, request, queue_mode, &notify) at now)
            };
            attempt.ok_or_else(|| already_released(self.address()))
        })
    }

    fn attempt_all<'a>(&'a self, locks: &'a [LockKeys], request: &'a AcquireRequest, fair: bool) -> Reply<'a, AttemptAll> {
        Box::pin(async move {
            let (mut tables, now) = (open(&self.locks), Instant::now());
            let with_rival = locks.iter().position(|lock| tables.has_rival(lock, now));
            let attempt = tables.plain.attempt_all(locks, request, fair, with_rival, now);
            attempt.ok_or_else(|| already_released(self.address()))
        })
    }

    fn adopt<'a>(&'a self, lock: &'a LockKeys, old: &'a Token, new: &'a Token) -> Reply<'a, Option<Adopted>> {
        Box::pin(async move {
            check_adoptable(lock)?;
            Ok(open(&self.locks).plain.adopt(lock, old, new, Instant::now()))
        })
    }

    fn release<'a>(&'a self, lock: &'a LockKeys, release: Release<'a>) -> Reply<'a, ReleaseOutcome> {
        Box::pin(async move {
            let (mut tables, now) = (open(&self.locks), Instant::now());
            // A waiter that gives up its place must not pass a name to those behind it that another type holds.
            let may_grant = lock.share().is_alone() || !tables.has_rival(lock, now);
            let notify = |notification| may_grant && self.watches.notify(lock.channel(), &notification);
            Ok(on_table!(tables.release(lock, release, &notify) at now))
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
        Box::pin(async move {
            let (mut tables, now) = (open(&self.locks), Instant::now());
            let count = u32::try_from(on_table!(tables.holders(lock) at now)).unwrap_or(limit);
            Ok(if tables.has_rival(lock, now) { limit } else { count.min(limit) })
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
        let plain = |from: Option<&str>| open(&self.locks).plain.inspect_batch(prefix, from, BATCH, Instant::now());
        let shared = |from: Option<&str>| open(&self.locks).shared.inspect_batch(prefix, from, BATCH, Instant::now());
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
