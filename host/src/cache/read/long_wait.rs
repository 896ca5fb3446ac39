//! A lookup that waits for long, as the log and the metrics show it.

use std::time::Duration;

use tokio::time::Instant;

use crate::cache::Cache;
use crate::telemetry::long_wait::Waiter;
use crate::telemetry::recorders::RaisedGauge;

/// A lookup that may wait for the value of another caller.
pub(super) struct EntryWaiter<'a> {
    cache: &'a Cache,
    /// The caller's key.
    name: &'a str,
    /// For how long the call may be a plain miss, which needs no timer.
    grace: Duration,
}

impl<'a> EntryWaiter<'a> {
    /// A caller that joins a flight, as each miss does. A flight wakes its waiters after some seconds, to check on the one that polls.
    pub(super) fn in_flight(cache: &'a Cache, name: &'a str) -> Self {
        Self { cache, name, grace: Duration::from_secs(1) }
    }

    /// A caller that waits for a computation in this process.
    pub(super) fn in_process(cache: &'a Cache, name: &'a str) -> Self {
        Self { cache, name, grace: Duration::ZERO }
    }
}

impl Waiter for EntryWaiter<'_> {
    fn is_waiting(&self, began: Instant) -> bool {
        began.elapsed() >= self.grace
    }

    fn count(&self) -> RaisedGauge {
        self.cache.inner.metrics.long_wait()
    }

    fn warn(&self, waited: Duration) {
        let (tenant, cache, key) = (self.cache.tenant(), self.cache.name(), self.name);
        if self.cache.inner.warnings.long_waits.admit(tenant, &format!("{cache}:{key}"), Instant::now()) {
            tracing::warn!(
                tenant,
                cache,
                key,
                ?waited,
                "still waiting for a value: the store is away, or another caller's computation is slow or needs an entry of this caller"
            );
        }
    }
}
