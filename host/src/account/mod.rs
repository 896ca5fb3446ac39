//! A tenant's account: its quotas, its usage, and what has to end with it. Locks, caches, stages and guests all charge the same one.

use std::mem::DropGuard;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, fence};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, Weak};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use self::metrics::TenantMetrics;
use self::processor_clock::Stopwatch;
use self::rates::Pace;
use crate::error::{Error, SpentQuota, TenantClosed};
use crate::telemetry::recorders::Metric;
use crate::units::show_time;
use crate::util::lock;
use crate::util::weak_set::WeakSet;

mod caller;
pub(crate) mod metrics;
pub(crate) mod processor_clock;
mod quotas;
mod rates;
pub(crate) mod short_pauses;
pub(crate) mod turns;

pub use caller::Caller;
pub(crate) use quotas::machine_cores;
pub use quotas::{Budget, TenantQuotas, Usage};
pub(crate) use rates::Spending;
pub(crate) use turns::Turns;

/// How often paused work looks whether it waits in vain.
const STALLED: Duration = Duration::from_millis(100);

/// The account of one tenant. Two accounts are different tenants, even if their ids are equal.
#[derive(Default, derive_more::Debug)]
#[debug("Account({id:?})")]
pub(crate) struct Account {
    id: Arc<str>,
    /// No other account of this process has it.
    pub(crate) number: u64,
    quotas: RwLock<TenantQuotas>,
    quotas_changed: Notify,
    is_metered: bool,
    /// Where it counts until it has `own_metrics`.
    metrics: Option<Arc<TenantMetrics>>,
    own_metrics: OnceLock<Box<TenantMetrics>>,
    calls: AtomicU64,
    read_bytes: AtomicU64,
    written_bytes: Counter,
    requests: Counter,
    processor_nanos: Counter,
    memory: AtomicU64,
    peak_memory: AtomicU64,
    max_memory: AtomicU64,
    pace: Rule<Pace>,
    /// False if no pause was due when the pace last changed. That spares most polls a lock and the clock.
    may_owe_pause: AtomicBool,
    /// Paused work continues in the order of its arrival. Otherwise a loop could take all the time of the tenant's other calls.
    paused: tokio::sync::Mutex<()>,
    /// For the cache requests of its guests.
    pub(crate) request_turns: Arc<Turns>,
    /// For the blocking threads of all its stages that are components.
    pub(crate) stage_threads: Arc<Turns>,
    /// For its places in the queue of large jobs.
    pub(crate) large_jobs: Arc<Turns>,
    holdings: WeakSet<dyn Holding>,
    closed: OnceLock<TenantClosed>,
    closing: Notify,
    cleanup: TaskTracker,
}

/// Something that the host keeps for a tenant. No lock of the account is held during these calls.
pub(crate) trait Holding: Send + Sync {
    /// Frees it, because the tenant is gone. Can be called more than once.
    fn close(&self);

    /// Frees idle instances, because the tenant needs their memory.
    fn release_idle(&self) {}
}

/// A total, and its budget if there is one.
#[derive(Default)]
struct Counter {
    total: AtomicU64,
    spending: Rule<Spending>,
}

/// The state of a quota that a tenant may lack. Work takes no lock while it does.
#[derive(educe::Educe)]
#[educe(Default(bound(false)))]
struct Rule<T> {
    applies: AtomicBool,
    /// It stays while the quota is lifted, so that lifting a quota for a moment does not renew it.
    state: Mutex<Option<T>>,
}

impl<T> Rule<T> {
    fn with<R>(&self, apply: impl FnOnce(&mut T) -> R) -> Option<R> {
        if self.applies.load(Relaxed) { lock(&self.state).as_mut().map(apply) } else { None }
    }

    fn set<Q>(&self, quota: Option<Q>, new: impl FnOnce(Q) -> T, change: impl FnOnce(&mut T, Q)) {
        let mut state = lock(&self.state);
        self.applies.store(quota.is_some(), Relaxed);
        match (quota, &mut *state) {
            (Some(quota), Some(state)) => change(state, quota),
            (Some(quota), None) => *state = Some(new(quota)),
            (None, _) => {}
        }
    }
}

/// Bytes of the quota, which count as written when this is dropped.
pub(crate) struct ReservedWrite<'a> {
    account: &'a Account,
    bytes: u64,
}

impl ReservedWrite<'_> {
    pub(crate) fn refund(mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        self.account.written_bytes.spending.with(|spending| spending.refund(bytes));
    }
}

impl Drop for ReservedWrite<'_> {
    fn drop(&mut self) {
        self.account.written_bytes.total.fetch_add(self.bytes, Relaxed);
        self.account.report(|metrics| &metrics.written, self.bytes);
    }
}

impl Account {
    /// Opens an account. The quotas have to be checked. See [`Account::is_metered`].
    pub(crate) fn new(id: &str, quotas: TenantQuotas, is_metered: bool, metrics: Option<Arc<TenantMetrics>>) -> Arc<Self> {
        static OPENED: AtomicU64 = AtomicU64::new(0);
        let account =
            Arc::new(Self { id: id.into(), number: OPENED.fetch_add(1, Relaxed), is_metered, metrics, ..Self::default() });
        // A closed tracker still gives tokens. Its `wait` returns when there are none.
        account.cleanup.close();
        account.set_quotas(quotas);
        account
    }

    /// Replaces the quotas, which have to be checked. What is spent stays spent, and what is in use stays in use.
    pub(crate) fn set_quotas(&self, new: TenantQuotas) {
        let (mut quotas, now) = (self.quotas.write().unwrap_or_else(PoisonError::into_inner), Instant::now());
        let processor = new.processor_time.map(|Budget { amount, period }| Budget { amount: nanos(amount), period });
        let budgets =
            [(&self.written_bytes, new.write_bytes), (&self.requests, new.requests), (&self.processor_nanos, processor)];
        for (counter, budget) in budgets {
            counter.spending.set(budget, Spending::new, |spending, budget| spending.set_budget(budget, now));
        }
        self.pace.set(new.cores, |cores| Pace::new(cores, now), |pace, cores| pace.set_cores(cores, now));
        self.max_memory.store(new.memory.unwrap_or(u64::MAX), Relaxed);
        self.request_turns.set_max(Some(new.request_turns()));
        self.stage_threads.set_max(Some(new.threads().unwrap_or(1)));
        self.large_jobs.set_max(Some(new.threads().unwrap_or(usize::MAX).min(machine_cores())));
        *quotas = new;
        drop(quotas);
        self.quotas_changed.notify_waiters();
    }

    /// Frees idle instances if the tenant has more memory than its quota allows.
    pub(crate) fn release_excess_memory(&self) {
        if self.memory.load(Relaxed) > self.max_memory() {
            self.release_idle();
        }
    }

    /// The quota of memory, in bytes.
    pub(crate) fn max_memory(&self) -> u64 {
        self.max_memory.load(Relaxed)
    }

    fn release_idle(&self) {
        self.holdings.members().iter().for_each(|holding| holding.release_idle());
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        &self.id
    }

    /// The quotas that it has now.
    pub(crate) fn quotas(&self) -> TenantQuotas {
        self.quotas.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// False for an unlisted tenant without quotas, whose usage is not counted.
    pub(crate) fn is_metered(&self) -> bool {
        self.is_metered
    }

    /// Whether its quotas set a rate or a number for its requests to the store.
    pub(crate) fn limits_requests(&self) -> bool {
        let TenantQuotas { requests, requests_at_once, cores, .. } = self.quotas();
        requests.is_some() || requests_at_once.is_some() || cores.is_some()
    }

    /// The field `tenant` of logs and spans.
    pub(crate) fn label(&self) -> Option<&str> {
        self.is_metered.then_some(&self.id)
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage {
            calls: self.calls.load(Relaxed),
            processor_time: Duration::from_nanos(self.processor_nanos.total.load(Relaxed)),
            memory: self.memory.load(Relaxed),
            peak_memory: self.peak_memory.load(Relaxed),
            requests: self.requests.total.load(Relaxed),
            read_bytes: self.read_bytes.load(Relaxed),
            written_bytes: self.written_bytes.total.load(Relaxed),
        }
    }

    pub(crate) fn count_call(&self) {
        self.calls.fetch_add(1, Relaxed);
        self.report(|metrics| &metrics.calls, 1);
    }

    pub(crate) fn count_read(&self, bytes: u64) {
        self.read_bytes.fetch_add(bytes, Relaxed);
        self.report(|metrics| &metrics.read, bytes);
    }

    /// Counts requests to the store, unless the tenant is closed or they exceed its quota.
    pub(crate) fn charge_requests(&self, count: u64) -> Result<(), Error> {
        self.check_open()?;
        self.spend(&self.requests, count, "requests", "requests")?;
        self.requests.total.fetch_add(count, Relaxed);
        self.report(|metrics| &metrics.requests, count);
        Ok(())
    }

    /// Counts bytes that are about to be written, unless they exceed the quota.
    pub(crate) fn charge_write(&self, bytes: u64) -> Result<(), Box<SpentQuota>> {
        self.reserve_write(bytes).map(drop)
    }

    /// [`Account::charge_write`] for a request that may turn out to write nothing.
    pub(crate) fn reserve_write(&self, bytes: u64) -> Result<ReservedWrite<'_>, Box<SpentQuota>> {
        self.spend(&self.written_bytes, bytes, "write_bytes", "written bytes")?;
        Ok(ReservedWrite { account: self, bytes })
    }

    fn spend(&self, counter: &Counter, amount: u64, setting: &'static str, unit: &str) -> Result<(), Box<SpentQuota>> {
        let charged = counter.spending.with(|spending| {
            let now = Instant::now();
            spending.check(amount, now).map(|()| spending.add(amount, now)).map_err(|left| (spending.budget(), left))
        });
        if let Some(Err((Budget { amount, period }, left))) = charged {
            return Err(self.refusal(setting, format!("{amount} {unit} in {}", show_time(period)), Some(left)));
        }
        Ok(())
    }

    /// Charges the processor time of this thread until the result is dropped. Measurements can be nested. Never keep one across
    /// an await.
    #[inline]
    pub(crate) fn measure(&self) -> Option<impl Drop> {
        self.is_metered.then(|| DropGuard::new(Stopwatch::start(), |stopwatch| self.count_processor_time(stopwatch.stop())))
    }

    fn count_processor_time(&self, time: Duration) {
        let before = self.processor_nanos.total.fetch_add(nanos(time), Relaxed);
        self.report(|metrics| &metrics.processor, (before % 1_000 + nanos(time)) / 1_000);
        self.processor_nanos.spending.with(|spending| spending.add(nanos(time), Instant::now()));
        self.pace.with(|pace| {
            let now = Instant::now();
            pace.add(time, now);
            self.may_owe_pause.store(pace.pause(now).is_some(), Relaxed);
        });
    }

    /// Refuses further computing if the processor time is spent.
    pub(crate) fn check_processor_time(&self) -> Result<(), Box<SpentQuota>> {
        let check = |spending: &mut Spending| spending.check(1, Instant::now()).map_err(|left| (spending.budget(), left));
        self.processor_nanos.spending.with(check).unwrap_or(Ok(())).map_err(|(Budget { amount, period }, left)| {
            let allowed = format!("{} of processor time in {}", show_time(Duration::from_nanos(amount)), show_time(period));
            self.refusal("processor_time", allowed, Some(left))
        })
    }

    /// Whether it has a quota of cores.
    pub(crate) fn has_cores(&self) -> bool {
        self.pace.applies.load(Relaxed)
    }

    /// Whether the tenant has used more than its cores, so that computing has to await [`Account::pause`] first.
    pub(crate) fn must_pause(&self) -> bool {
        self.may_owe_pause.load(Relaxed) && self.pause_left().is_some()
    }

    /// Waits until the tenant is within its cores.
    pub(crate) async fn pause(&self) {
        let mut turn = std::pin::pin!(self.paused.lock());
        let _turn = loop {
            match tokio::time::timeout(STALLED, &mut turn).await {
                Ok(turn) => break turn,
                Err(_) if self.must_pause() => {}
                // The caller of the work ahead may no longer poll it.
                Err(_) => return,
            }
        };
        loop {
            let changed = self.quotas_changed.notified();
            let Some(left) = self.pause_left() else { return };
            // More cores shorten the pause.
            let _ = tokio::time::timeout(left, changed).await;
        }
    }

    fn pause_left(&self) -> Option<Duration> {
        self.pace.with(|pace| pace.pause(Instant::now()))?
    }

    /// An empty share of the tenant's memory, for one instance.
    pub(crate) fn memory_share(self: &Arc<Self>) -> MemoryShare {
        MemoryShare { account: Arc::clone(self), bytes: 0, deferred: None }
    }

    /// Counts a refusal by a quota, and returns its error.
    #[allow(clippy::unnecessary_box_returns, reason = "all errors have it in a box")]
    pub(crate) fn refusal(&self, setting: &'static str, allowed: String, renews_in: Option<Duration>) -> Box<SpentQuota> {
        self.count_refusal(setting);
        Box::new(SpentQuota { tenant: self.id.to_string(), setting, allowed, renews_in })
    }

    pub(crate) fn count_refusal(&self, reason: &'static str) {
        if let Some(metrics) = self.metrics() {
            metrics.refused(reason);
        }
    }

    /// Counts its usage under its id from now on.
    pub(crate) fn use_own_label(&self) {
        self.own_metrics.get_or_init(|| Box::new(TenantMetrics::new(&self.id)));
    }

    fn metrics(&self) -> Option<&TenantMetrics> {
        self.own_metrics.get().map(Box::as_ref).or(self.metrics.as_deref())
    }

    fn report(&self, metric: fn(&TenantMetrics) -> &Metric, by: u64) {
        if let Some(metrics) = self.metrics() {
            metric(metrics).count(by);
        }
    }

    /// Closes a holding together with the account, or now if that is closed. Does not keep it alive.
    pub(crate) fn hold<H: Holding + 'static>(&self, holding: &Arc<H>) {
        self.holdings.insert(Arc::downgrade(holding) as Weak<dyn Holding>);
        // `close` sets the flag before it reads the set, so at least one of the two closes the holding.
        if self.closed.get().is_some() {
            holding.close();
        }
    }

    /// Refuses all further work, and frees all holdings.
    pub(crate) fn close(&self, why: TenantClosed) {
        // The first reason stays.
        let _ = self.closed.set(why);
        // For holdings that only try their lock: its holder sees the flag after a fence of its own.
        fence(SeqCst);
        self.closing.notify_waiters();
        self.holdings.members().iter().for_each(|holding| holding.close());
    }

    pub(crate) fn check_open(&self) -> Result<(), TenantClosed> {
        self.closed.get().map_or(Ok(()), |why| Err(why.clone()))
    }

    /// Why one of its holdings is gone.
    pub(crate) fn why_closed(&self) -> TenantClosed {
        self.check_open().err().unwrap_or_else(|| TenantClosed::Removed { tenant: self.id.to_string() })
    }

    /// Awaits `work`, unless the account is closed before it ends.
    pub(crate) async fn while_open<T>(&self, work: impl Future<Output = T>) -> Result<T, TenantClosed> {
        let mut work = std::pin::pin!(work);
        loop {
            let closing = self.closing.notified();
            self.check_open()?;
            tokio::select! {
                biased;
                result = &mut work => return Ok(result),
                () = closing => {}
            }
        }
    }

    /// The removal of the tenant waits until this is dropped. For work in the background, such as the release of a lock.
    pub(crate) fn cleanup_token(&self) -> TaskTrackerToken {
        self.cleanup.token()
    }

    pub(crate) async fn cleaned_up(&self) {
        self.cleanup.wait().await;
    }
}

/// Charges the processor time of a future that runs on a task of its own. It never pauses, because others may wait for it.
pub(crate) fn charged<F: Future>(account: Option<Arc<Account>>, work: F) -> impl Future<Output = F::Output> {
    let mut work = Box::pin(work);
    std::future::poll_fn(move |cx| {
        let _measured = account.as_deref().and_then(Account::measure);
        work.as_mut().poll(cx)
    })
}

/// Memory that counts against a tenant's quota until this is dropped.
#[derive(Debug)]
pub(crate) struct MemoryShare {
    account: Arc<Account>,
    bytes: u64,
    /// Bytes that do not count yet.
    deferred: Option<u64>,
}

impl MemoryShare {
    /// Adds bytes. If they do not fit, the tenant's idle instances give way first, so the caller must hold no lock of a [`Holding`]
    /// that has any.
    pub(crate) fn grow(&mut self, bytes: u64) -> Result<(), Box<SpentQuota>> {
        let fits = if let Some(deferred) = self.deferred {
            let deferred = *self.deferred.insert(deferred.saturating_add(bytes));
            deferred <= self.account.max_memory().saturating_sub(self.account.memory.load(Relaxed))
        } else {
            self.take(bytes) || {
                self.account.release_idle();
                self.take(bytes)
            }
        };
        let allowed = || format!("{} bytes of memory", self.account.max_memory());
        if fits { Ok(()) } else { Err(self.account.refusal("memory", allowed(), None)) }
    }

    /// Only checks that bytes would fit, until [`MemoryShare::settle`]. A start in advance could not give way to a call at once.
    pub(crate) fn defer(&mut self) {
        self.deferred = Some(0);
    }

    /// Counts what was deferred, and returns whether it fits.
    pub(crate) fn settle(&mut self) -> bool {
        self.deferred.take().is_none_or(|bytes| self.take(bytes))
    }

    fn take(&mut self, bytes: u64) -> bool {
        // A tenant can have more than a quota that was lowered. Only growth is refused then.
        let fits = |used: u64| used.checked_add(bytes).filter(|sum| bytes == 0 || *sum <= self.account.max_memory());
        let Ok(before) = self.account.memory.try_update(Relaxed, Relaxed, fits) else { return false };
        self.account.peak_memory.fetch_max(before + bytes, Relaxed);
        self.bytes += bytes;
        true
    }

    pub(crate) fn shrink(&mut self, bytes: u64) {
        self.deferred = self.deferred.map(|deferred| deferred.saturating_sub(bytes));
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.account.memory.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.shrink(self.bytes);
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use futures_util::FutureExt as _;

    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[tokio::test(start_paused = true)]
    async fn changed_budget_keeps_what_is_spent() {
        let requests = |amount| TenantQuotas::default().requests(amount, HOUR);
        let account = Account::new("a", requests(3), true, None);
        account.charge_requests(3).unwrap();
        account.set_quotas(TenantQuotas::default());
        account.charge_requests(100).unwrap();
        account.set_quotas(requests(4));
        account.charge_requests(1).unwrap();
        account.charge_requests(1).unwrap_err();
        tokio::time::advance(HOUR).await;
        account.set_quotas(TenantQuotas::default().requests(4, 2 * HOUR));
        assert_eq!(account.charge_requests(4), Ok(()), "a period that has ended stays ended");
        assert_eq!(account.usage().requests, 108);
    }

    #[tokio::test(start_paused = true)]
    async fn changed_cores_shorten_a_pause() {
        let account = Account::new("a", TenantQuotas::default().cores(0.001), true, None);
        account.count_processor_time(Duration::from_millis(50));
        let mut pause = std::pin::pin!(account.pause());
        assert!(pause.as_mut().now_or_never().is_none());
        account.set_quotas(TenantQuotas::default().cores(1.0));
        assert!(pause.now_or_never().is_some());
    }

    #[test]
    fn lowered_memory_refuses_only_growth() {
        let account = Account::new("a", TenantQuotas::default(), true, None);
        let mut share = account.memory_share();
        share.grow(100).unwrap();
        account.set_quotas(TenantQuotas::default().memory(50));
        assert!(share.grow(0).is_ok() && share.grow(1).is_err());
        share.shrink(60);
        share.grow(10).unwrap();
    }
}
