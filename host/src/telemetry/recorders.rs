//! Passes metrics on to the recorder that the program has installed.
//!
//! Each version of the crate `metrics` has a recorder of its own, and an exporter is made for one version. So every metric goes to the two
//! versions that current exporters use. One without a recorder takes a few nanoseconds.

use std::time::Duration;

/// Runs statements twice: with the macros and the types of each version of `metrics`.
macro_rules! to_recorders {
    ($($statements:tt)*) => {{
        {
            #[allow(unused_imports, reason = "the statements need only some of them")]
            use ::metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
            $($statements)*
        }
        {
            #[allow(unused_imports, reason = "the statements need only some of them")]
            use ::metrics_0_24::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
            $($statements)*
        }
    }};
}
pub(crate) use to_recorders;

/// A metric with its labels, which are put together only once.
#[derive(Debug)]
pub(crate) struct Metric {
    key: metrics::Key,
    old_key: metrics_0_24::Key,
}

static METADATA: metrics::Metadata<'static> = metrics::Metadata::new("bellwether", metrics::Level::INFO, None);
static OLD_METADATA: metrics_0_24::Metadata<'static> = metrics_0_24::Metadata::new("bellwether", metrics_0_24::Level::INFO, None);

impl Metric {
    pub(crate) fn new(name: &'static str, labels: &[(&'static str, &str)]) -> Self {
        let owned = |(label, value): &(&'static str, &str)| (*label, (*value).to_owned());
        let new = |(label, value): (&'static str, String)| metrics::Label::new(label, value);
        let old = |(label, value): (&'static str, String)| metrics_0_24::Label::new(label, value);
        Self {
            key: metrics::Key::from_parts(name, labels.iter().map(owned).map(new).collect::<Vec<_>>()),
            old_key: metrics_0_24::Key::from_parts(name, labels.iter().map(owned).map(old).collect::<Vec<_>>()),
        }
    }

    /// Adds to a counter.
    pub(crate) fn count(&self, by: u64) {
        metrics::with_recorder(|recorder| recorder.register_counter(&self.key, &METADATA)).increment(by);
        metrics_0_24::with_recorder(|recorder| recorder.register_counter(&self.old_key, &OLD_METADATA)).increment(by);
    }

    /// Adds a time to a histogram.
    pub(crate) fn record(&self, time: Duration) {
        metrics::with_recorder(|recorder| recorder.register_histogram(&self.key, &METADATA)).record(time);
        metrics_0_24::with_recorder(|recorder| recorder.register_histogram(&self.old_key, &OLD_METADATA)).record(time);
    }

    /// Sets a gauge.
    #[cfg(feature = "component")]
    #[allow(clippy::cast_precision_loss, reason = "gauges have no other type")]
    pub(crate) fn set(&self, value: u64) {
        metrics::with_recorder(|recorder| recorder.register_gauge(&self.key, &METADATA)).set(value as f64);
        metrics_0_24::with_recorder(|recorder| recorder.register_gauge(&self.old_key, &OLD_METADATA)).set(value as f64);
    }

    /// Adds one to a gauge, until the result is dropped.
    pub(crate) fn raise(&self) -> RaisedGauge {
        let gauge = metrics::with_recorder(|recorder| recorder.register_gauge(&self.key, &METADATA));
        let old_gauge = metrics_0_24::with_recorder(|recorder| recorder.register_gauge(&self.old_key, &OLD_METADATA));
        gauge.increment(1);
        old_gauge.increment(1);
        RaisedGauge { gauge, old_gauge }
    }
}

/// Keeps the gauges that were raised, so that a recorder which is installed meanwhile does not count below zero.
pub(crate) struct RaisedGauge {
    gauge: metrics::Gauge,
    old_gauge: metrics_0_24::Gauge,
}

impl Drop for RaisedGauge {
    fn drop(&mut self) {
        self.gauge.decrement(1);
        self.old_gauge.decrement(1);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
    use std::sync::{Arc, Mutex, PoisonError};

    use metrics_0_24::{Counter, CounterFn, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

    use super::Metric;
    use crate::telemetry::test_recorder::TestRecorder;

    /// A recorder as exporters for `metrics` 0.24 have it. It adds all counters up.
    #[derive(Debug, Default)]
    struct OldRecorder {
        sum: Arc<Sum>,
        described: Mutex<Vec<String>>,
    }

    #[derive(Debug, Default)]
    struct Sum(AtomicU64);

    impl CounterFn for Sum {
        fn increment(&self, by: u64) {
            self.0.fetch_add(by, Relaxed);
        }

        fn absolute(&self, _: u64) {}
    }

    impl Recorder for OldRecorder {
        fn describe_counter(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
            self.described.lock().unwrap_or_else(PoisonError::into_inner).push(name.as_str().to_owned());
        }

        fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

        fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

        fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
            Counter::from_arc(Arc::clone(&self.sum))
        }

        fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
            Gauge::noop()
        }

        fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
            Histogram::noop()
        }
    }

    #[test]
    fn recorders_of_both_versions_get_every_metric() {
        let (old, new) = (OldRecorder::default(), TestRecorder::of("some_"));
        metrics_0_24::with_local_recorder(&old, || {
            metrics::with_local_recorder(&new, || {
                to_recorders! {
                    describe_counter!("some_total", Unit::Count, "a metric of a test");
                    counter!("some_total", "is" => "first").increment(2);
                }
                Metric::new("some_total", &[("is", "second")]).count(3);
            });
        });
        assert_eq!((old.sum.0.load(Relaxed), old.described.into_inner().unwrap_or_default()), (5, vec!["some_total".to_owned()]));
        let all = [("total is=first".to_owned(), (2, 0)), ("total is=second".to_owned(), (3, 0))];
        assert_eq!(new.all(), all.into());
    }
}
