//! A tenant's account: its quotas, its usage, and what has to end with it. Locks, caches, stages and guests all charge the same one.

use std::fmt;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, fence};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use self::metrics::TenantMetrics;
use self::processor_clock::Stopwatch;
use self::rates::Pace;
use crate::error::{Error, SpentQuota, TenantClosed};
use crate::recorders::Metric;
use crate::units::show_time;
use crate::weak_set::WeakSet;

pub(crate) mod metrics;
pub(crate) mod processor_clock;
mod quotas;
mod rates;
pub(crate) mod short_pauses;

pub use quotas::{Budget, TenantQuotas, Usage};
pub(crate) use rates::Spending;

/// How often paused work looks whether it waits in vain.
const STALLED: Duration = Duration::from_millis(100);

/// The account of one tenant. Two accounts are different tenants, even if their ids are equal.
pub(crate) struct Account {
    id: Arc<str>,
    quotas: TenantQuotas,
    is_metered: bool,
    metrics: Option<Arc<TenantMetrics>>,
    calls: AtomicU64,
    read_bytes: AtomicU64,
    written_bytes: Counter,
    requests: Counter,
    processor_nanos: Counter,
    memory: AtomicU64,
    peak_memory: AtomicU64,
    pace: Option<Mutex<Pace>>,
    /// Paused work continues in the order of its arrival. Otherwise a loop could take all the time of the tenant's other calls.
    paused: tokio::sync::Mutex<()>,
    /// The blocking threads of all its stages, from the first stage on.
    pub(crate) stage_threads: OnceLock<Arc<Semaphore>>,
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
struct Counter {
    total: AtomicU64,
    spending: Option<Mutex<Spending>>,
}

impl Counter {
    fn new(budget: Option<Budget<u64>>) -> Self {
        Self { total: AtomicU64::new(0), spending: budget.map(|budget| Mutex::new(Spending::new(budget))) }
    }
}

impl Account {
    /// Opens an account. The quotas have to be checked. See [`Account::is_metered`].
    pub(crate) fn new(id: &str, quotas: TenantQuotas, is_metered: bool, metrics: Option<Arc<TenantMetrics>>) -> Arc<Self> {
        let cleanup = TaskTracker::new();
        // A closed tracker still gives tokens. Its `wait` returns when there are none.
        cleanup.close();
        let processor = quotas.processor_time.map(|Budget { amount, period }| Budget { amount: nanos(amount), period });
        Arc::new(Self {
            id: id.into(),
            is_metered,
            metrics,
            calls: AtomicU64::new(0),
            read_bytes: AtomicU64::new(0),
            written_bytes: Counter::new(quotas.write_bytes),
            requests: Counter::new(quotas.requests),
            processor_nanos: Counter::new(processor),
            memory: AtomicU64::new(0),
            peak_memory: AtomicU64::new(0),
            pace: quotas.cores.map(|cores| Mutex::new(Pace::new(cores, Instant::now()))),
            paused: tokio::sync::Mutex::default(),
            stage_threads: OnceLock::new(),
            holdings: WeakSet::default(),
            closed: OnceLock::new(),
            closing: Notify::new(),
            cleanup,
            quotas,
        })
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        &self.id
    }

    pub(crate) fn quotas(&self) -> &TenantQuotas {
        &self.quotas
    }

    /// False for a guest that was loaded without a tenant and has no quotas. Nobody can read its usage, so it need not be counted.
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
        self.charge(&self.requests, count, "requests", "requests")?;
        self.report(|metrics| &metrics.requests, count);
        Ok(())
    }

    /// Counts bytes that are about to be written, unless they exceed the quota.
    pub(crate) fn charge_write(&self, bytes: u64) -> Result<(), Box<SpentQuota>> {
        self.charge(&self.written_bytes, bytes, "write_bytes", "written bytes")?;
        self.report(|metrics| &metrics.written, bytes);
        Ok(())
    }

    fn charge(&self, counter: &Counter, amount: u64, setting: &'static str, unit: &str) -> Result<(), Box<SpentQuota>> {
        if let Some(spending) = &counter.spending {
            let (mut spending, now) = (lock(spending), Instant::now());
            if let Err(left) = spending.check(amount, now) {
                let Budget { amount, period } = spending.budget();
                return Err(self.refusal(setting, format!("{amount} {unit} in {}", show_time(period)), Some(left)));
            }
            spending.add(amount, now);
        }
        counter.total.fetch_add(amount, Relaxed);
        Ok(())
    }

    /// Charges the processor time of this thread until the result is dropped. Measurements can be nested.
    #[inline]
    pub(crate) fn measure(&self) -> Option<Measurement<'_>> {
        self.is_metered.then(|| Measurement { account: self, stopwatch: Stopwatch::start() })
    }

    fn count_processor_time(&self, time: Duration) {
        let before = self.processor_nanos.total.fetch_add(nanos(time), Relaxed);
        self.report(|metrics| &metrics.processor, (before % 1_000 + nanos(time)) / 1_000);
        if let Some(spending) = &self.processor_nanos.spending {
            lock(spending).add(nanos(time), Instant::now());
        }
        if let Some(pace) = &self.pace {
            lock(pace).add(time, Instant::now());
        }
    }

    /// Refuses further computing if the processor time is spent.
    pub(crate) fn check_processor_time(&self) -> Result<(), Box<SpentQuota>> {
        let Some(spending) = &self.processor_nanos.spending else { return Ok(()) };
        let mut spending = lock(spending);
        spending.check(1, Instant::now()).map_err(|left| {
            let Budget { amount, period } = spending.budget();
            let allowed = format!("{} of processor time in {}", show_time(Duration::from_nanos(amount)), show_time(period));
            self.refusal("processor_time", allowed, Some(left))
        })
    }

    /// Whether the tenant has used more than its cores, so that computing has to await [`Account::pause`] first.
    pub(crate) fn must_pause(&self) -> bool {
        self.pause_left().is_some()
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
        while let Some(left) = self.pause_left() {
            tokio::time::sleep(left).await;
        }
    }

    fn pause_left(&self) -> Option<Duration> {
        lock(self.pace.as_ref()?).pause(Instant::now())
    }

    /// An empty share of the tenant's memory, for one instance.
    pub(crate) fn memory_share(self: &Arc<Self>) -> MemoryShare {
        MemoryShare { account: Arc::clone(self), bytes: 0, deferred: None }
    }

    /// Counts a refusal by a quota, and returns its error.
    #[allow(clippy::unnecessary_box_returns, reason = "all errors have it in a box")]
    pub(crate) fn refusal(&self, setting: &'static str, allowed: String, renews_in: Option<Duration>) -> Box<SpentQuota> {
        if let Some(metrics) = &self.metrics {
            metrics.refused(setting);
        }
        Box::new(SpentQuota { tenant: self.id.to_string(), setting, allowed, renews_in })
    }

    fn report(&self, metric: fn(&TenantMetrics) -> &Metric, by: u64) {
        if let Some(metrics) = &self.metrics {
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

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Account").field("id", &self.id).finish_non_exhaustive()
    }
}

/// See [`Account::measure`]. Never keep it across an await.
pub(crate) struct Measurement<'a> {
    account: &'a Account,
    stopwatch: Stopwatch,
}

impl Drop for Measurement<'_> {
    fn drop(&mut self) {
        self.account.count_processor_time(self.stopwatch.stop());
    }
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
            deferred <= self.max().saturating_sub(self.account.memory.load(Relaxed))
        } else {
            self.take(bytes) || {
                self.account.holdings.members().iter().for_each(|holding| holding.release_idle());
                self.take(bytes)
            }
        };
        if fits { Ok(()) } else { Err(self.account.refusal("memory", format!("{} bytes of memory", self.max()), None)) }
    }

    /// Only checks that bytes would fit, until [`MemoryShare::settle`]. A start in advance could not give way to a call at once.
    pub(crate) fn defer(&mut self) {
        self.deferred = Some(0);
    }

    /// Counts what was deferred, and returns whether it fits.
    pub(crate) fn settle(&mut self) -> bool {
        self.deferred.take().is_none_or(|bytes| self.take(bytes))
    }

    fn max(&self) -> u64 {
        self.account.quotas.memory.unwrap_or(u64::MAX)
    }

    fn take(&mut self, bytes: u64) -> bool {
        let fits = |used: u64| used.checked_add(bytes).filter(|sum| *sum <= self.max());
        let Ok(before) = self.account.memory.fetch_update(Relaxed, Relaxed, fits) else { return false };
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
