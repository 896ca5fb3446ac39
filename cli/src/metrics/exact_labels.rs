//! Keeps the backslashes in labels. The exporter takes some for escapes, so two tenants or guests could get one series.

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Label, Metadata, Recorder, SharedString, Unit};

/// Doubles each backslash for the recorder inside, which then writes exactly the escapes of Prometheus.
pub(super) struct ExactLabels<R>(pub(super) R);

pub(super) fn for_exporter(label: &str) -> String {
    label.replace('\\', r"\\")
}

fn with_exact<T>(key: &Key, register: impl FnOnce(&Key) -> T) -> T {
    if !key.labels().any(|label| label.value().contains('\\')) {
        return register(key);
    }
    let labels = key.labels().map(|label| Label::new(label.key().to_owned(), for_exporter(label.value())));
    register(&Key::from_parts(key.name().to_owned(), labels.collect::<Vec<_>>()))
}

impl<R: Recorder> Recorder for ExactLabels<R> {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.0.describe_counter(name, unit, text);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.0.describe_gauge(name, unit, text);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.0.describe_histogram(name, unit, text);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        with_exact(key, |key| self.0.register_counter(key, metadata))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        with_exact(key, |key| self.0.register_gauge(key, metadata))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        with_exact(key, |key| self.0.register_histogram(key, metadata))
    }
}
