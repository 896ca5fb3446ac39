//! Quotas: how much of the host a guest may use at once, and how it may use locks.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

use super::limits::CallLimits;
use crate::account::{Account, MemoryShare};
use crate::clock::{MAX_TIME, Millis};
use crate::error::{Denied, Error, Limit, limited};
use crate::lock::contract::{AnyGuard, check_lease};
use crate::lock::{Kind, LockOptions};
use crate::util::lock;

/// Arguments up to this size are not charged to the tenant, so that one without memory can still use locks and keys.
const SMALL_ARGUMENTS: usize = 1_024;

/// The use of a guest's quotas.
#[derive(Debug)]
pub(super) struct Quota {
    resources: Arc<Pool>,
    calls: Arc<Pool>,
    bytes: Arc<Pool>,
    /// Arguments count as memory of this tenant.
    pub(super) account: Option<Arc<Account>>,
}

impl Quota {
    pub(super) fn new(limits: &CallLimits) -> Self {
        Self {
            resources: Pool::new(limited::RESOURCES, limits.resources),
            calls: Pool::new(limited::CALLS, limits.calls),
            bytes: Pool::new(limited::ARGUMENT_BYTES, limits.bytes),
            account: None,
        }
    }

    /// Shares that are taken stay valid.
    pub(super) fn set_limits(&self, limits: &CallLimits) {
        for (pool, max) in [(&self.resources, limits.resources), (&self.calls, limits.calls), (&self.bytes, limits.bytes)] {
            pool.max.store(max, Ordering::Relaxed);
        }
    }

    /// Takes the share of `count` locks, guards, caches or vacancies.
    pub(super) fn resources(&self, count: usize) -> Result<Share, Limit> {
        self.resources.take(count as u64)
    }

    /// Takes the share of one call whose arguments have this many bytes.
    pub(super) fn call(&self, bytes: usize) -> Result<CallShare, Limit> {
        Ok(CallShare { _call: self.calls.take(1)?, _bytes: self.bytes.take(bytes as u64)?, _memory: self.memory(bytes)? })
    }

    /// How many calls and how many resources the guest has now.
    pub(super) fn in_use(&self) -> (u64, u64) {
        (self.calls.used.load(Ordering::Relaxed), self.resources.used.load(Ordering::Relaxed))
    }

    pub(super) fn max_resources(&self) -> u64 {
        self.resources.max.load(Ordering::Relaxed)
    }

    fn memory(&self, bytes: usize) -> Result<Option<MemoryShare>, Limit> {
        let Some(account) = self.account.as_ref().filter(|_| bytes > SMALL_ARGUMENTS) else { return Ok(None) };
        let mut memory = account.memory_share();
        memory.grow(bytes as u64).map_err(Limit::Quota)?;
        Ok(Some(memory))
    }
}

/// The share of one call. Dropping it returns it.
#[derive(Debug)]
pub(super) struct CallShare {
    _call: Share,
    _bytes: Share,
    _memory: Option<MemoryShare>,
}

/// A share of a pool. Dropping it returns it.
#[derive(Debug)]
pub(super) struct Share {
    pool: Arc<Pool>,
    pub(super) amount: u64,
}

impl Drop for Share {
    fn drop(&mut self) {
        self.pool.used.fetch_sub(self.amount, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Pool {
    what: &'static str,
    max: AtomicU64,
    used: AtomicU64,
}

impl Pool {
    fn new(what: &'static str, max: u64) -> Arc<Self> {
        Arc::new(Self { what, max: AtomicU64::new(max), used: AtomicU64::new(0) })
    }

    fn take(self: &Arc<Self>, amount: u64) -> Result<Share, Limit> {
        let max = self.max.load(Ordering::Relaxed);
        let fits = |used: u64| used.checked_add(amount).filter(|&sum| amount == 0 || sum <= max);
        match self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, fits) {
            Ok(_) => Ok(Share { pool: Arc::clone(self), amount }),
            Err(_) => Err(Limit::Count { what: self.what, max }),
        }
    }
}

/// How a guest may use locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LockRules {
    /// How many different names it may use within a day.
    names: u64,
    /// The longest lease.
    max_lease: Duration,
    /// The shortest pause between two attempts while waiting.
    min_retry: Duration,
}

impl LockRules {
    pub(super) fn of(limits: &CallLimits) -> Self {
        Self { names: limits.lock_names, max_lease: limits.max_lease, min_retry: limits.min_retry }
    }

    /// The lease of a guest that chooses none.
    pub(super) fn default_lease(&self) -> Option<Duration> {
        LockOptions::default().lease.map(|lease| lease.min(self.max_lease))
    }

    /// The options with which a guest's lock is opened. `Locks` refuses invalid ones, with better reasons.
    pub(super) fn apply(&self, mut options: LockOptions) -> Result<LockOptions, Denied> {
        match options.lease {
            // The host renews the longest lease instead. So the guest has the lock until it releases it, and if the host dies, the lock is
            // free some day.
            None if options.kind == Kind::Simple && !options.renew => {
                (options.lease, options.renew) = (Some(self.max_lease.min(MAX_TIME)), true);
            }
            Some(lease) if lease <= MAX_TIME => check_lease(lease, self.max_lease)?,
            _ => {}
        }
        // A guest only notices this when it waits for a lock that a foreign program releases.
        if !options.retry.is_zero() {
            options.retry = options.retry.max(self.min_retry);
        }
        Ok(options)
    }
}

/// A guest's use of locks.
#[derive(Debug)]
pub(super) struct LockUse {
    rules: Mutex<LockRules>,
    names: Mutex<UsedNames>,
    long_extension: tokio::sync::Mutex<()>,
}

/// The names that a guest has used today and yesterday. A name that is not used again is forgotten after one to two days.
#[derive(Debug)]
struct UsedNames {
    hasher: RandomState,
    /// By digest: whether the guest opened the lock without a lease.
    today: HashMap<u64, bool>,
    yesterday: HashMap<u64, bool>,
    began: Instant,
}

const DAY: Duration = Duration::from_hours(24);

impl UsedNames {
    fn any_without_lease(&self) -> bool {
        self.today.values().chain(self.yesterday.values()).any(|without| *without)
    }

    /// Whether the guest opened this lock without a lease.
    fn is_without_lease(&self, name: &str) -> bool {
        let digest = self.hasher.hash_one(name);
        self.today.get(&digest).or_else(|| self.yesterday.get(&digest)).is_some_and(|without| *without)
    }
}

impl LockUse {
    pub(super) fn new(rules: LockRules) -> Arc<Self> {
        let (today, yesterday) = (HashMap::new(), HashMap::new());
        let names = UsedNames { hasher: RandomState::new(), today, yesterday, began: Instant::now() };
        Arc::new(Self { rules: Mutex::new(rules), names: Mutex::new(names), long_extension: tokio::sync::Mutex::default() })
    }

    pub(super) fn rules(&self) -> LockRules {
        *lock(&self.rules)
    }

    pub(super) fn set_rules(&self, rules: LockRules) {
        *lock(&self.rules) = rules;
    }

    /// Counts a name, unless the guest has used it before.
    pub(super) fn add(&self, name: &str, without_lease: bool) -> Result<(), Limit> {
        let mut names = self.names();
        if names.began.elapsed() >= DAY {
            names.yesterday = std::mem::take(&mut names.today);
            names.began = Instant::now();
        }
        let digest = names.hasher.hash_one(name);
        let is_known = names.yesterday.remove(&digest).is_some() || names.today.contains_key(&digest);
        let max = self.rules().names;
        if !is_known && (names.today.len() + names.yesterday.len()) as u64 >= max {
            return Err(Limit::Count { what: "lock names that are used within a day (`lock_names`)", max });
        }
        names.today.insert(digest, without_lease);
        Ok(())
    }

    /// Forgets the names, for a new call. A name without a lease stays if it is still `open`, because nothing else knows that.
    pub(super) fn reset<'a>(&self, open: impl Iterator<Item = &'a str>) {
        let mut names = self.names();
        let mut kept = HashMap::new();
        if names.any_without_lease() {
            kept.extend(open.filter(|name| names.is_without_lease(name)).map(|name| (names.hasher.hash_one(name), true)));
        }
        (names.today, names.yesterday) = (kept, HashMap::new());
    }

    /// Whether the guest opened any lock without a lease.
    pub(super) fn has_name_without_lease(&self) -> bool {
        self.names().any_without_lease()
    }

    /// The time that is left of a guest's lock.
    pub(super) async fn remaining(&self, guard: &AnyGuard) -> Result<Option<Duration>, Error> {
        let remaining = guard.remaining().await?;
        Ok(remaining.filter(|_| !self.names().is_without_lease(guard.name())))
    }

    /// Extends the lease of a guest's lock, but not over the longest one.
    pub(super) async fn extend(&self, guard: &AnyGuard, by: Duration) -> Result<(), Error> {
        let rules = self.rules();
        let by = Millis::new("extension", by)?.duration();
        // Long extensions take turns. Otherwise thousands of them at once would each find room for themselves.
        let _turn = if by > rules.max_lease / 10_000 { Some(self.long_extension.lock().await) } else { None };
        match self.remaining(guard).await? {
            None => Ok(()),
            Some(remaining) => {
                check_lease(remaining.saturating_add(by), rules.max_lease)?;
                guard.extend(by).await
            }
        }
    }

    fn names(&self) -> MutexGuard<'_, UsedNames> {
        lock(&self.names)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn quota_shares_can_be_reused_after_they_are_dropped() {
        let quota = Quota::new(&CallLimits::default().resources(1).calls(2).bytes(10));
        let resource = quota.resources(1).unwrap();
        assert!(matches!(quota.resources(1), Err(Limit::Count { max: 1, .. })));
        drop(resource);
        quota.resources(1).unwrap();

        let call = quota.call(6).unwrap();
        assert!(matches!(quota.call(5), Err(Limit::Count { max: 10, .. })), "too many bytes");
        let other = quota.call(4).unwrap();
        assert!(matches!(quota.call(0), Err(Limit::Count { max: 2, .. })), "the failed call took no share");
        drop((call, other));
        quota.call(10).unwrap();
        assert!(quota.call(usize::MAX).is_err());
    }

    #[test]
    fn quota_charges_large_arguments_to_the_tenant() {
        let account = Account::new("a", crate::account::TenantQuotas::default().memory(5_000), true, None);
        let quota = Quota { account: Some(account), ..Quota::new(&CallLimits::default()) };
        let call = quota.call(5_000).unwrap();
        assert!(matches!(quota.call(2_000), Err(Limit::Quota(_))));
        quota.call(100).unwrap();
        drop(call);
        quota.call(2_000).unwrap();
    }

    #[test]
    fn lock_options_of_guests_stay_within_the_rules() {
        let rules = LockRules { names: 1, max_lease: Duration::from_mins(1), min_retry: Duration::from_millis(10) };
        let default = LockOptions::default();
        assert_eq!(rules.apply(default), Ok(default));
        let endless = rules.apply(default.no_lease()).unwrap();
        assert_eq!((endless.lease, endless.renew), (Some(Duration::from_mins(1)), true));
        let why = rules.apply(default.lease(Duration::from_secs(61))).unwrap_err().to_string();
        assert!(why.starts_with("a lease of 1m1s, over the `max_lease` of 1m, is not granted"), "{why}");
        assert_eq!(rules.apply(default.retry(Duration::from_millis(1))).unwrap().retry, Duration::from_millis(10));
        // These are invalid, and stay so.
        for invalid in [default.retry(Duration::ZERO), default.lease(Duration::MAX), default.no_lease().kind(Kind::Quorum)] {
            assert_eq!(rules.apply(invalid), Ok(invalid));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lock_names_are_forgotten_after_a_day_or_two() {
        let used = LockUse::new(LockRules::of(&CallLimits::default().lock_names(2)));
        used.add("a", false).unwrap();
        used.add("b", true).unwrap();
        used.add("a", false).unwrap();
        assert!(used.names().is_without_lease("b") && !used.names().is_without_lease("a"));
        let why = used.add("c", false).unwrap_err().to_string();
        assert!(why.contains("`lock_names`") && why.contains("at most 2"), "{why}");
        tokio::time::advance(DAY).await;
        used.add("a", false).unwrap();
        assert!(used.add("c", false).is_err(), "b was used less than two days ago");
        tokio::time::advance(DAY).await;
        used.add("c", false).unwrap();
        assert!(used.add("d", false).is_err(), "a was used less than two days ago");
    }
}
