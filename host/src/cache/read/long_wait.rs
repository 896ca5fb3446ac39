//! A lookup that waits for long, as the log and the metrics show it.

use std::time::Duration;

use tokio::time::Instant;

use crate::cache::Cache;
use crate::telemetry::long_wait::Waiter;
use crate::telemetry::recorders::RaisedGauge;

/// A lookup that may wait for the value of another caller.
pub(super) struct EntryWaiter<'a> {
    pub(super) cache: &'a Cache,
    /// The caller's key.
    pub(super) name: &'a str,
    /// The store's key, if the call joins a flight, as each miss does. A flight wakes its waiters after some seconds, to check on the
    /// one that polls. `None`: it waits for a computation in this process.
    pub(super) flight: Option<&'a str>,
}

impl Waiter for EntryWaiter<'_> {
    fn is_waiting(&self, began: Instant) -> bool {
        // A plain miss needs no timer.
        self.flight.is_none() || began.elapsed() >= Duration::from_secs(1)
    }

    fn count(&self) -> RaisedGauge {
        self.cache.inner.metrics.long_waits.raise()
    }

    fn warn(&self, waited: Duration) {
        let (tenant, cache, key) = (self.cache.tenant(), self.cache.name(), self.name);
        if self.cache.inner.warnings.long_waits.admit(tenant, &format!("{cache}:{key}"), Instant::now()) {
            // A silent store would have caused an error by now.
            let inner = &self.cache.inner;
            let is_late = inner.store.free.response_timeout().is_some_and(|timeout| waited / 2 > timeout)
                && self.flight.is_some_and(|key| inner.ongoing.in_process.awaits_first_reply(key));
            let why = if is_late {
                "this process is late, and has not asked the store or read its reply yet"
            } else {
                "the store is away, or another caller's computation is slow or needs an entry of this caller; \
                 with the cache's setting `max_wait`, a waiter computes the value itself"
            };
            tracing::warn!(tenant, cache, key, ?waited, "still waiting for a value: {why}");
        }
    }
}
