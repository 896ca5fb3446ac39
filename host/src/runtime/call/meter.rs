//! Measures and limits single calls of guests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

tokio::task_local! {
    static MEASURING: Meters;
}

/// Tells what a call has used, and can give it a limit of its own. Clones share the count.
///
/// It works for all kinds of calls: runs of programs, calls of plugins, and HTTP requests. Calls inside a measured call count too.
///
/// ```no_run
/// # async fn example(report: bellwether::Guest) -> Result<(), bellwether::GuestError> {
/// use std::time::Duration;
///
/// use bellwether::runtime::{CallMeter, GuestRun};
///
/// let meter = CallMeter::with_processor_time(Duration::from_millis(50));
/// let (status, usage) = meter.measure(report.run(GuestRun::default())).await;
/// println!("{} after {:?}", status?, usage.processor_time);
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, Default)]
pub struct CallMeter(Arc<Count>);

#[derive(Debug, Default)]
struct Count {
    max: Option<Duration>,
    calls: AtomicU64,
    processor_nanos: AtomicU64,
    peak_memory: AtomicU64,
}

/// What a [`CallMeter`] has counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct CallUsage {
    /// The calls that began, including those inside other calls.
    pub calls: u64,
    /// The processor time of their instances, with their starts and with the functions of the host that they called. What locks,
    /// caches and stages do on other tasks counts for the [tenant](crate::runtime::Tenant::usage) only.
    pub processor_time: Duration,
    /// The memory of the largest of these instances, in bytes.
    pub peak_memory: u64,
}

impl CallMeter {
    /// A meter whose calls end with [`GuestError::ProcessorTime`](crate::runtime::GuestError::ProcessorTime) when they have computed for this
    /// long together. The limits of their policy apply as well.
    #[must_use]
    pub fn with_processor_time(max: Duration) -> Self {
        Self(Arc::new(Count { max: Some(max), ..Count::default() }))
    }

    /// Awaits `call`, and counts the calls of guests that it makes. Returns its result and the [usage](CallMeter::usage), also if it
    /// has failed.
    pub async fn measure<F: Future>(&self, call: F) -> (F::Output, CallUsage) {
        (MEASURING.scope(Meters::current().and([self]), call).await, self.usage())
    }

    /// What it has counted so far. An HTTP handler can go on after its response has begun.
    #[must_use]
    pub fn usage(&self) -> CallUsage {
        let Count { calls, processor_nanos, peak_memory, .. } = &*self.0;
        let processor_time = Duration::from_nanos(processor_nanos.load(Relaxed));
        CallUsage { calls: calls.load(Relaxed), processor_time, peak_memory: peak_memory.load(Relaxed) }
    }
}

/// The meters that count one call. Most calls have none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Meters(Vec<CallMeter>);

impl Meters {
    /// Those whose `measure` is being polled.
    pub(crate) fn current() -> Self {
        MEASURING.try_with(Self::clone).unwrap_or_default()
    }

    /// Adds those that it does not have yet.
    pub(crate) fn and<'a>(mut self, more: impl IntoIterator<Item = &'a CallMeter>) -> Self {
        for meter in more {
            if self.0.iter().all(|known| !Arc::ptr_eq(&known.0, &meter.0)) {
                self.0.push(meter.clone());
            }
        }
        self
    }

    pub(crate) fn all(&self) -> &[CallMeter] {
        &self.0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn count_call(&self) {
        for meter in &self.0 {
            meter.0.calls.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn count_processor_time(&self, time: Duration) {
        for meter in &self.0 {
            meter.0.processor_nanos.fetch_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), Relaxed);
        }
    }

    pub(crate) fn count_memory(&self, bytes: u64) {
        for meter in &self.0 {
            meter.0.peak_memory.fetch_max(bytes, Relaxed);
        }
    }

    /// A limit that is reached.
    pub(crate) fn spent(&self) -> Option<Duration> {
        self.0.iter().find_map(|meter| meter.0.max.filter(|max| meter.usage().processor_time >= *max))
    }
}
