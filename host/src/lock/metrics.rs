//! The metrics of locks, for a recorder of the [`metrics`](https://docs.rs/metrics) facade.
//!
//! | name | | labels | |
//! | --- | --- | --- | --- |
//! | `bellwether_lock_wait_seconds` | histogram | `kind`, `outcome`, `type` | from the call of an acquire to its end, however it ended |
//! | `bellwether_lock_long_waits` | gauge | `kind`, `type` | acquires that have waited for over 10 s, and still do |
//! | `bellwether_lock_hold_seconds` | histogram | `kind`, `type` | from the acquisition until the guard released or lost the lock |
//! | `bellwether_lock_lost_total` | counter | `reason` | guards that lost their lock before they released it |
//! | `bellwether_lock_renewals_total` | counter | `outcome` | renewals by the watchdog, counted for each lock |
//! | `bellwether_lock_grants_total` | counter | `by` | locks that were granted to a waiter of this process without a request of its own |
//! | `bellwether_lock_quorum_failures_total` | counter | | locks that were acquired and released again, because too few replicas had them in time |
//! | `bellwether_lock_refusals_total` | counter | | waits for an overloaded lock that were ended before their call's deadline |
//! | `bellwether_lock_broken_total` | counter | | locks that this process broke |
//!
//! - `kind`: `simple` or `quorum` for a lock; `reader` or `writer` for a read-write lock; `semaphore` for a permit; `several` for
//!   a lock over several names, where a wait is for all of them, and a hold for each. Elsewhere, the kind of a lock is `simple`
//!   or `quorum` only. The label keeps its other values for dashboards that use them.
//! - `type`: `lock`, `read-write` or `semaphore`.
//! - `outcome` of a wait: `acquired`; `busy`: others held the lock until the wait was over; `failed`: with an error; `cancelled`:
//!   the caller dropped it. Of a renewal: `renewed`; `lost`: the lock was no longer held; `failed`: it will be retried. A renewal
//!   that too few replicas know of has failed too.
//! - `by`: `process`: a holder in the same process handed the lock on; `queue`: the store granted it to the first in its queue.
//! - `reason`: `expired`: the lease ended; `gone`: the store no longer had the token.
//!
//! No label contains the name of a lock. Programs name locks after what they work on, such as an order or a user, and recorders
//! keep every combination of labels forever. Spans and events contain the names instead.
//!
//! Every call looks its metric up again. A handle that is kept would belong to the recorder at the time when it was made, which
//! is none if the program installs one later. Without a recorder, all calls of an acquire and a release together take well under
//! a microsecond.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::Instant;

use super::options::Kind;
use crate::error::{Error, LossReason};
use crate::names::LockMode;
use crate::telemetry::recorders::{Metric, RaisedGauge, to_recorders};

const WAIT: &str = "bellwether_lock_wait_seconds";
const LONG_WAITS: &str = "bellwether_lock_long_waits";
const HOLD: &str = "bellwether_lock_hold_seconds";
const LOST: &str = "bellwether_lock_lost_total";
const RENEWALS: &str = "bellwether_lock_renewals_total";
const GRANTS: &str = "bellwether_lock_grants_total";
const QUORUM_FAILURES: &str = "bellwether_lock_quorum_failures_total";
const REFUSALS: &str = "bellwether_lock_refusals_total";
const BROKEN: &str = "bellwether_lock_broken_total";

/// Describes the metrics to the recorder. [`super::Locks::new`] does that too; call this if the recorder is installed later.
pub fn describe() {
    to_recorders! {
        describe_histogram!(WAIT, Unit::Seconds, "time from the call of an acquire to its end");
        describe_gauge!(LONG_WAITS, Unit::Count, "acquires that have waited for over 10 s, and still do");
        describe_histogram!(HOLD, Unit::Seconds, "time from an acquisition until the guard released or lost the lock");
        describe_counter!(LOST, Unit::Count, "guards that lost their lock before they released it");
        describe_counter!(RENEWALS, Unit::Count, "renewals of leases by the watchdog");
        describe_counter!(GRANTS, Unit::Count, "locks that were granted to a waiter of this process");
        describe_counter!(
            QUORUM_FAILURES,
            Unit::Count,
            "locks that were acquired and released again, because too few replicas had them in time"
        );
        describe_counter!(REFUSALS, Unit::Count, "waits for an overloaded lock that were ended early");
        describe_counter!(BROKEN, Unit::Count, "locks that this process broke");
    }
}

/// Describes a lock in metrics and spans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Labels {
    pub(super) mode: LockMode,
    pub(super) kind: Kind,
    pub(super) among_several: bool,
}

impl Labels {
    /// `simple` or `quorum`.
    pub(super) const fn kind(self) -> &'static str {
        match self.kind {
            Kind::Simple => "simple",
            Kind::Quorum => "quorum",
        }
    }

    /// `lock`, `read-write` or `semaphore`.
    pub(super) fn lock_type(self) -> &'static str {
        self.mode.form().as_str()
    }

    /// `read` or `write` for a read-write lock.
    pub(super) const fn access(self) -> Option<&'static str> {
        match self.mode {
            LockMode::Reader => Some("read"),
            LockMode::Writer => Some("write"),
            LockMode::Alone | LockMode::Permit { .. } => None,
        }
    }

    /// The label `kind` of metrics, which also tells the modes of a lock apart, and its index in [`TIMES`].
    const fn metric_kind(self) -> (usize, &'static str) {
        match (self.mode, self.kind) {
            (LockMode::Alone, _) if self.among_several => (0, "several"),
            (LockMode::Alone, Kind::Simple) => (1, self.kind()),
            (LockMode::Alone, Kind::Quorum) => (2, self.kind()),
            (LockMode::Reader, _) => (3, "reader"),
            (LockMode::Writer, _) => (4, "writer"),
            (LockMode::Permit { .. }, _) => (5, "semaphore"),
        }
    }

    /// Counts a long wait, until the result is dropped.
    pub(super) fn long_wait(self) -> RaisedGauge {
        Metric::new(LONG_WAITS, &[("kind", self.metric_kind().1), ("type", self.lock_type())]).raise()
    }

    fn times(self) -> &'static Times {
        let (index, kind) = self.metric_kind();
        let (kind, lock_type) = (("kind", kind), ("type", self.lock_type()));
        TIMES[index].get_or_init(|| Times {
            waits: OUTCOMES.map(|outcome| Metric::new(WAIT, &[kind, ("outcome", outcome), lock_type])),
            holds: Metric::new(HOLD, &[kind, lock_type]),
        })
    }
}

/// The histograms of each kind. Putting their labels together for each call would be a tenth of the client's work for a lock.
static TIMES: [OnceLock<Times>; 6] = [const { OnceLock::new() }; 6];

#[derive(Debug)]
struct Times {
    /// By [`Outcome`].
    waits: [Metric; OUTCOMES.len()],
    holds: Metric,
}

/// How a wait ended.
#[derive(Debug, Clone, Copy)]
enum Outcome {
    Acquired,
    Busy,
    Failed,
    Cancelled,
}

const OUTCOMES: [&str; 4] = ["acquired", "busy", "failed", "cancelled"];

/// Measures an acquire. If it is dropped before its end, the acquire was cancelled.
#[derive(Debug)]
pub(super) struct AcquireTimer {
    labels: Labels,
    pub(super) began: Instant,
    outcome: Outcome,
}

impl AcquireTimer {
    /// Starts when an acquire begins.
    pub(super) fn begin(labels: Labels) -> Self {
        Self { labels, began: Instant::now(), outcome: Outcome::Cancelled }
    }

    /// Records the outcome.
    pub(super) fn end<T>(mut self, outcome: &Result<Option<T>, Error>) {
        self.outcome = match outcome {
            Ok(Some(_)) => Outcome::Acquired,
            Ok(None) => Outcome::Busy,
            Err(_) => Outcome::Failed,
        };
    }
}

impl Drop for AcquireTimer {
    fn drop(&mut self) {
        self.labels.times().waits[self.outcome as usize].record(self.began.elapsed());
    }
}

/// Counts the time of a hold that has ended.
pub(super) fn held(labels: Labels, time: Duration) {
    labels.times().holds.record(time);
}

/// Counts a lost lock. A lock that was released is not lost.
pub(super) fn lost(why: LossReason) {
    let reason = match why {
        LossReason::Released | LossReason::HandedOver => return,
        LossReason::Expired => "expired",
        LossReason::Gone => "gone",
    };
    to_recorders!(counter!(LOST, "reason" => reason).increment(1));
}

/// Counts a renewal by the watchdog: the lock is held, it is not, or the outcome is not known.
pub(super) fn renewed(held: Option<bool>) {
    let outcome = match held {
        Some(true) => "renewed",
        Some(false) => "lost",
        None => "failed",
    };
    to_recorders!(counter!(RENEWALS, "outcome" => outcome).increment(1));
}

/// Counts a handoff to a waiter of the same process.
pub(super) fn passed_on() {
    to_recorders!(counter!(GRANTS, "by" => "process").increment(1));
}

/// Counts a grant by the store to a waiter of this process.
pub(super) fn granted() {
    to_recorders!(counter!(GRANTS, "by" => "queue").increment(1));
}

/// Counts a lock that was released again because too few replicas had it in time.
pub(super) fn no_quorum() {
    to_recorders!(counter!(QUORUM_FAILURES).increment(1));
}

/// Counts a wait for an overloaded lock that was ended early.
#[cfg(any(feature = "component", test))]
pub(super) fn refused() {
    to_recorders!(counter!(REFUSALS).increment(1));
}

/// Counts a lock that this process broke.
pub(super) fn broken() {
    to_recorders!(counter!(BROKEN).increment(1));
}
