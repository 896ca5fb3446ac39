//! A metrics recorder for tests.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use metrics::{Counter, CounterFn, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit};

/// Records metrics for inspection.
#[derive(Debug, Default)]
pub(crate) struct TestRecorder {
    prefix: &'static str,
    described: Mutex<HashSet<String>>,
    metrics: Mutex<BTreeMap<String, Arc<Metric>>>,
    /// The bits of their values, by their names without labels.
    gauges: Mutex<BTreeMap<String, Arc<AtomicU64>>>,
}

/// How often a metric was counted or recorded, and the sum of the recorded values in whole seconds.
#[derive(Debug, Default)]
struct Metric(Mutex<(u64, u64)>);

impl Metric {
    fn open(&self) -> MutexGuard<'_, (u64, u64)> {
        self.0.lock().unwrap()
    }
}

impl CounterFn for Metric {
    fn increment(&self, by: u64) {
        self.open().0 += by;
    }

    fn absolute(&self, _: u64) {
        panic!("nothing is counted elsewhere");
    }
}

impl HistogramFn for Metric {
    fn record(&self, seconds: f64) {
        let mut metric = self.open();
        metric.0 += 1;
        metric.1 += Duration::from_secs_f64(seconds).as_secs();
    }
}

impl TestRecorder {
    /// A recorder for metrics with this prefix, which is left out of the names that it returns.
    pub(crate) fn of(prefix: &'static str) -> Self {
        Self { prefix, ..Self::default() }
    }

    fn metric(&self, key: &Key) -> Arc<Metric> {
        assert!(self.described.lock().unwrap().contains(key.name()), "{key:?} is not described");
        let labels: Vec<_> = key.labels().map(|label| format!("{}={}", label.key(), label.value())).collect();
        let name = format!("{} {}", key.name().strip_prefix(self.prefix).unwrap_or(key.name()), labels.join(" "));
        Arc::clone(self.metrics.lock().unwrap().entry(name).or_default())
    }

    /// The value of a gauge, summed over its labels.
    pub(crate) fn gauge(&self, name: &str) -> String {
        let gauges = self.gauges.lock().unwrap();
        gauges.get(&format!("{}{name}", self.prefix)).map_or(0.0, |bits| f64::from_bits(bits.load(Relaxed))).to_string()
    }

    /// All metrics that have been recorded so far.
    pub(crate) fn all(&self) -> BTreeMap<String, (u64, u64)> {
        self.metrics.lock().unwrap().iter().map(|(name, metric)| (name.clone(), *metric.open())).collect()
    }
}

impl Recorder for TestRecorder {
    fn describe_counter(&self, key: KeyName, _: Option<Unit>, _: SharedString) {
        self.described.lock().unwrap().insert(key.as_str().to_owned());
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        assert_eq!(unit, Some(Unit::Seconds));
        self.describe_counter(key, unit, description);
    }

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.metric(key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.metric(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let gauge: Arc<AtomicU64> = Arc::clone(self.gauges.lock().unwrap().entry(key.name().to_owned()).or_default());
        Gauge::from_arc(gauge)
    }
}
