//! The metrics of stores on Redis, for a recorder of the [`metrics`](https://docs.rs/metrics) facade.
//!
//! | name | | labels besides `server` | |
//! | --- | --- | --- | --- |
//! | `bellwether_store_confirmation` | gauge | `kind` | 1 for the way in which the server's replicas confirm locks, and 0 for the others |
//! | `bellwether_store_down` | gauge | | 1 while a server is down, and 0 once it is back |
//! | `bellwether_store_failures_total` | counter | `cause` | requests that were not answered, as there was no connection or no reply in time |
//! | `bellwether_store_refused_total` | counter | | requests of caches that failed at once, because the server was known to be down |
//!
//! - `server`: its host and port, or the service that Sentinels know it by. There are as many as the store has servers.
//! - `kind`: the name of a [`Confirmation`].
//! - `cause`: `unreachable`, as there was no connection; `refused`, as the server did not take the credentials; `timeout`; `other`.
//!
//! A server is down from the first request that gets no sign of life until it answers again. The log reports both. Misses
//! and error replies are not failures.

use std::fmt::Display;

use super::connection::request_error::RequestError;
use crate::store::Confirmation;
use crate::telemetry::recorders::to_recorders;

const CONFIRMATION: &str = "bellwether_store_confirmation";
const DOWN: &str = "bellwether_store_down";
const FAILURES: &str = "bellwether_store_failures_total";
const REFUSED: &str = "bellwether_store_refused_total";

/// Describes the metrics to the recorder. Opening a store does this; call it if the recorder is installed later.
pub(super) fn describe() {
    to_recorders! {
        describe_gauge!(CONFIRMATION, Unit::Count, "1 for the way in which the replicas of a server confirm locks");
        describe_gauge!(DOWN, Unit::Count, "1 while a server of the store is down");
        describe_counter!(FAILURES, Unit::Count, "requests that a server of the store did not answer");
        describe_counter!(REFUSED, Unit::Count, "requests of caches that failed at once, because the server was down");
    }
}

/// Records how the replicas of a server confirm locks.
pub(super) fn confirmation(server: &dyn Display, present: Confirmation) {
    for kind in [Confirmation::Wait, Confirmation::Direct, Confirmation::NoReplica, Confirmation::Impossible] {
        let value = if kind == present { 1.0 } else { 0.0 };
        to_recorders!(gauge!(CONFIRMATION, "server" => server.to_string(), "kind" => kind.as_str()).set(value));
    }
}

/// Records whether a server is down.
pub(super) fn down(server: &dyn Display, is_down: bool) {
    to_recorders!(gauge!(DOWN, "server" => server.to_string()).set(if is_down { 1.0 } else { 0.0 }));
}

/// Records a request that was not answered.
pub(super) fn failed(server: &dyn Display, fault: &RequestError) {
    let cause = match fault {
        RequestError::Unreachable(_) | RequestError::Lost(_) => "unreachable",
        RequestError::Refused(_) => "refused",
        RequestError::TimedOut(_) => "timeout",
        RequestError::Answer(_) | RequestError::Unexpected(_) | RequestError::Unusable(_) | RequestError::EvictsLocks(_) => {
            "other"
        }
    };
    to_recorders!(counter!(FAILURES, "server" => server.to_string(), "cause" => cause).increment(1));
}

/// Records how many requests failed at once because the server was known to be down.
pub(super) fn refused(server: &dyn Display, requests: usize) {
    to_recorders!(counter!(REFUSED, "server" => server.to_string()).increment(requests as u64));
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

    use super::*;

    /// A recorder whose values tests can read. Gauges are stored as their bits.
    #[derive(Debug, Default)]
    struct Told(Mutex<BTreeMap<String, Arc<AtomicU64>>>);

    impl Told {
        fn metric(&self, key: &Key) -> Arc<AtomicU64> {
            let labels: Vec<_> = key.labels().map(|label| format!(" {}={}", label.key(), label.value())).collect();
            Arc::clone(self.0.lock().unwrap().entry(format!("{}{}", key.name(), labels.concat())).or_default())
        }

        fn of(&self, name: &str) -> u64 {
            self.0.lock().unwrap().get(name).unwrap().load(Ordering::Relaxed)
        }
    }

    impl Recorder for Told {
        fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

        fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
            Counter::from_arc(self.metric(key))
        }

        fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
            Gauge::from_arc(self.metric(key))
        }

        fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
            Histogram::noop()
        }
    }

    #[test]
    fn metrics_report_an_outage() {
        let told = Told::default();
        ::metrics::with_local_recorder(&told, || {
            describe();
            down(&"host:1", true);
            assert_eq!(f64::from_bits(told.of("bellwether_store_down server=host:1")).to_string(), "1");
            failed(&"host:1", &RequestError::TimedOut(Duration::ZERO));
            refused(&"host:1", 3);
            down(&"host:1", false);
        });
        assert_eq!(told.of("bellwether_store_down server=host:1"), 0);
        assert_eq!(told.of("bellwether_store_failures_total server=host:1 cause=timeout"), 1);
        assert_eq!(told.of("bellwether_store_refused_total server=host:1"), 3);
    }
}
