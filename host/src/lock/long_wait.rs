//! An acquire that waits for long, as the log and the metrics show it.

use std::time::Duration;

use tokio::time::Instant;

use super::{Lock, WaitReason};
use crate::telemetry::long_wait::Waiter;
use crate::telemetry::recorders::RaisedGauge;

/// An acquire of one lock, or of several together.
pub(super) struct LockWaiter<'a> {
    pub(super) first: &'a Lock,
    pub(super) others: &'a [Lock],
}

impl LockWaiter<'_> {
    /// The first lock that is waited for. Of several, those that are free are of no interest.
    fn awaited(&self) -> Option<&Lock> {
        let is_awaited = |lock: &&Lock| lock.shared.queues.has_queued_waiters(&lock.keys) || lock.retry_error.get().is_some();
        std::iter::once(self.first).chain(self.others).find(is_awaited)
    }
}

impl Waiter for LockWaiter<'_> {
    fn is_waiting(&self, _: Instant) -> bool {
        self.awaited().is_some()
    }

    fn count(&self) -> RaisedGauge {
        self.first.labels().long_wait()
    }

    fn warn(&self, waited: Duration) {
        let lock = self.awaited().unwrap_or(self.first);
        let (tenant, labels) = (lock.owner.label(), lock.labels());
        if lock.shared.long_waits.admit(tenant, lock.keys.key(), Instant::now()) {
            let reason = lock.waiting_for().unwrap_or(WaitReason::Silence);
            tracing::warn!(
                tenant,
                lock = lock.name(),
                "type" = labels.lock_type(),
                access = labels.access(),
                ?waited,
                %reason,
                "still waiting for a lock: `bellwether locks` shows its holders, and locks are not re-entrant"
            );
        }
    }
}
