//! An acquire that waits for long, as the log and the metrics show it.

use std::time::Duration;

use tokio::time::Instant;

use super::{Lock, WaitReason};
use crate::long_wait::Waiter;
use crate::recorders::RaisedGauge;

/// An acquire of one lock, or of several together.
pub(super) struct LockWaiter<'a> {
    pub(super) first: &'a Lock,
    pub(super) others: &'a [Lock],
}

impl LockWaiter<'_> {
    fn locks(&self) -> impl Iterator<Item = &Lock> {
        std::iter::once(self.first).chain(self.others)
    }

    fn reason(&self) -> Option<WaitReason> {
        self.locks().find_map(Lock::waiting_for)
    }
}

impl Waiter for LockWaiter<'_> {
    fn is_waiting(&self, _: Instant) -> bool {
        self.reason().is_some()
    }

    fn count(&self) -> RaisedGauge {
        self.first.labels().long_wait()
    }

    fn warn(&self, waited: Duration) {
        // Of several names, those that are free are of no interest.
        let lock = self.locks().find(|lock| lock.waiting_for().is_some()).unwrap_or(self.first);
        let (tenant, labels) = (lock.owner.label(), lock.labels());
        if lock.shared.long_waits.admit(tenant, lock.keys.key(), Instant::now()) {
            let reason = self.reason().unwrap_or(WaitReason::Silence);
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
