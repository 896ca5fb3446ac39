//! What a tenant may use, and what it has used.

use std::sync::LazyLock;
use std::thread::available_parallelism;
use std::time::Duration;

use crate::error::Invalid;
use crate::util::setters;

/// What all calls of a tenant may use together: its programs, plugins, HTTP handlers, stages, and native locks and caches.
///
/// Quotas count in each process separately, and a restart resets them. With three processes, a tenant has each quota three
/// times. By default only [`TenantQuotas::requests_at_once`] is limited.
#[derive(Debug, Clone, PartialEq, educe::Educe)]
#[must_use = "quotas do nothing until a policy has them"]
#[non_exhaustive]
#[educe(Default)]
pub struct TenantQuotas {
    /// The bytes that it may write to caches: keys, and values as they are stored. Locks that it hands over count too.
    pub write_bytes: Option<Budget<u64>>,
    /// Its requests to the store. Releases and the host's renewals are never refused.
    pub requests: Option<Budget<u64>>,
    /// How many cache requests of its guests the store gets at once. Further ones wait, so that they do not fill the connections that
    /// all tenants share. By default 32 for each of its `cores`, and at least 8; without `cores`, 64.
    pub requests_at_once: Option<usize>,
    /// The processor time of its guests and stages. Calls end when it is spent.
    pub processor_time: Option<Budget<Duration>>,
    /// How many cores its guests and stages may keep busy, such as 0.5. They are slowed down to that.
    pub cores: Option<f64>,
    /// The memory of all its instances of guests and stages together, in bytes.
    pub memory: Option<u64>,
    /// How many programs, plugin calls and HTTP requests may run at once.
    pub calls: Option<usize>,
    /// How long a further call waits for its turn. 1 s by default.
    #[educe(Default = Duration::from_secs(1))]
    pub wait: Duration,
}

/// An amount that can be used in each period. A period begins with the first use after the end of the last one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget<T> {
    /// The amount.
    pub amount: T,
    /// The length of a period.
    pub period: Duration,
}

/// What a tenant has used in this process since it was added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Usage {
    /// Runs of programs, starts and calls of plugins, and HTTP requests. Those that were refused do not count.
    pub calls: u64,
    /// The processor time of its guests and stages, including what the host computes in the guests' calls.
    pub processor_time: Duration,
    /// The memory of its instances now, in bytes.
    pub memory: u64,
    /// The highest value of `memory`.
    pub peak_memory: u64,
    /// Requests to the store.
    pub requests: u64,
    /// Bytes of entries that were read from the store.
    pub read_bytes: u64,
    /// Bytes that were written to caches, as [`TenantQuotas::write_bytes`] counts them.
    pub written_bytes: u64,
}

/// The most threads that `cores` give to a tenant.
const MAX_THREADS: usize = 64;

/// How many cores this process can use.
pub(crate) fn machine_cores() -> usize {
    static CORES: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, usize::from));
    *CORES
}

impl TenantQuotas {
    /// Sets how many bytes the tenant may write to caches in each period.
    pub fn write_bytes(self, amount: u64, period: Duration) -> Self {
        Self { write_bytes: Some(Budget { amount, period }), ..self }
    }

    /// Sets how many requests it may send to the store in each period.
    pub fn requests(self, amount: u64, period: Duration) -> Self {
        Self { requests: Some(Budget { amount, period }), ..self }
    }

    setters! {
        requests_at_once: usize => Some,
        #[doc(alias = "CPU")]
        cores: f64 => Some,
        memory: u64 => Some,
        #[doc(alias("concurrency", "permits"))]
        calls: usize => Some,
        wait: Duration,
    }

    /// Sets how much processor time it may use in each period.
    #[doc(alias = "CPU time")]
    pub fn processor_time(self, amount: Duration, period: Duration) -> Self {
        Self { processor_time: Some(Budget { amount, period }), ..self }
    }

    /// [`TenantQuotas::requests_at_once`] or its default.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
    pub(crate) fn request_turns(&self) -> usize {
        self.requests_at_once.or(self.cores.map(|cores| ((32.0 * cores) as usize).max(8))).unwrap_or(64)
    }

    /// How many threads its `cores` allow for work that cannot pause once it runs.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
    pub(super) fn threads(&self) -> Option<usize> {
        self.cores.map(|cores| (cores.ceil() as usize).clamp(1, MAX_THREADS))
    }

    /// Refuses quotas that cannot work.
    pub(crate) fn check(&self, tenant: &str) -> Result<(), Invalid> {
        const NO_PERIOD: &str = "has a period of 0: set one such as a second or a day";
        const NONE: &str = "is 0, so every call would wait in vain: allow at least 1";
        let faults = [
            ("write_bytes", self.write_bytes.is_some_and(|budget| budget.period.is_zero()), NO_PERIOD),
            ("requests", self.requests.is_some_and(|budget| budget.period.is_zero()), NO_PERIOD),
            ("processor_time", self.processor_time.is_some_and(|budget| budget.period.is_zero()), NO_PERIOD),
            ("requests_at_once", self.requests_at_once == Some(0), NONE),
            ("calls", self.calls == Some(0), NONE),
            ("cores", self.cores.is_some_and(|cores| cores.is_nan() || cores < 0.001), "has to be a number of at least 0.001"),
        ];
        match faults.into_iter().find(|(_, is_wrong, _)| *is_wrong) {
            Some((setting, _, why)) => Err(Invalid::TenantSetting { tenant: tenant.to_owned(), setting, why: why.to_owned() }),
            None => Ok(()),
        }
    }
}
