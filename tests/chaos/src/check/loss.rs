//! A lock that the current primary has is not reported lost.
//!
//! Servers write every change to disk, so only a failover or the end of its lease takes a lock from the primary. And a
//! lease that is renewed ends only if the holder cannot reach the primary, or does not run. Such a holder must give up.

use super::exclusion::may_have_failed_over;
use super::{Attempt, Rules, fault_at, time_within};
use crate::history::{History, Span};

/// Stalls excuse a loss if they took one part in this many of the lease. A renewal is due after a third of the lease,
/// so shorter ones leave it more than another third.
const STALLED_SHARE: u64 = 4;

/// Reports losses that nothing explains. `serving` is when the store served its clients.
pub(super) fn check(attempts: &[Attempt], history: &History, serving: &[Span], rules: &Rules, violations: &mut Vec<String>) {
    for attempt in attempts {
        let (Some((acquired, _)), Some((at, gone))) = (attempt.acquired(), attempt.lost) else { continue };
        let what = if gone {
            let held = Span { from: acquired, to: at };
            (!may_have_failed_over(history, attempt.lock, held, rules.recovery_time))
                .then_some("was reported gone before its lease ended, without a failover")
        } else {
            could_renew(attempt, at, history, serving, rules).then_some("was lost although it was renewed and the store served")
        };
        violations.extend(what.map(|what| format!("{attempt}: {what} ({})", fault_at(history, at, rules.recovery_time))));
    }
}

/// Whether the holder had every chance to renew the lease that ended at `end`. Short leases are not judged, because a
/// busy machine can delay a renewal for as long.
fn could_renew(attempt: &Attempt, end: u64, history: &History, serving: &[Span], rules: &Rules) -> bool {
    let lease = Span { from: end.saturating_sub(attempt.lease), to: end };
    let stalled = time_within(&history.client_stalls, attempt.process, lease)
        + history.server_stalls.iter().map(|stall| stall.overlap(lease)).sum::<u64>();
    attempt.renews
        && attempt.lease >= rules.min_judged_lease
        && serving.iter().any(|serving| serving.covers(lease))
        && !may_have_failed_over(history, attempt.lock, lease, rules.recovery_time)
        && time_within(&history.stops, attempt.process, lease) == 0
        && stalled < attempt.lease / STALLED_SHARE
}
