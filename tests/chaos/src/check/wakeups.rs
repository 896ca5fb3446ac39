//! Waiters are woken up by notifications, and do not depend on polling. The rule counts hand-offs and does not time them,
//! so it means the same on a slow machine.

use super::Verdict;
use crate::history::{HandOff, History, Span};
use crate::lock_kind::LockKind;

/// A share of fewer hand-offs says little.
const MIN_HAND_OFFS: usize = 40;

/// At most one of this many hand-offs may need a poll in the calm phase. In practice none does, but a busy machine can
/// cost a client its subscription.
const HAND_OFFS_PER_POLL: usize = 10;

/// How many hand-offs reached their waiter in each way.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wakeups {
    pub(crate) notified: usize,
    pub(crate) polled: usize,
}

impl Wakeups {
    fn count(hand_offs: &[HandOff], counts: impl Fn(&HandOff) -> bool) -> Self {
        let count = |notified| hand_offs.iter().filter(|hand_off| hand_off.notified == notified && counts(hand_off)).count();
        Self { notified: count(true), polled: count(false) }
    }

    /// Counts the hand-offs of a kind in the calm phase.
    pub(crate) fn of_kind(hand_offs: &[HandOff], kind: LockKind) -> Self {
        Self::count(hand_offs, |hand_off| hand_off.kind == Some(kind))
    }

    /// Why a calm phase with these counts fails, if it does.
    pub(crate) fn violation(self) -> Option<String> {
        let (polled, all) = (self.polled, self.all());
        if all < MIN_HAND_OFFS {
            return Some(format!("only {all} hand-offs were counted, and {MIN_HAND_OFFS} are needed to judge wake-ups"));
        }
        (polled * HAND_OFFS_PER_POLL > all).then(|| format!("{polled} of {all} hand-offs came without a notification"))
    }

    fn all(self) -> usize {
        self.notified + self.polled
    }
}

/// Each kind has enough hand-offs in the calm phase, and almost all of them come by a notification.
///
/// The rests between faults are judged too, because a later fault may repair a subscription. The limit is half there: some
/// workers let their leases end, and no notification announces that.
pub(super) fn check(history: &History, healthy: &[Span], verdict: &mut Verdict) {
    let Some(hand_offs) = &history.hand_offs else { return };
    for &kind in &history.kinds {
        let wakeups = Wakeups::of_kind(hand_offs, kind);
        verdict.kinds.entry(kind.name()).or_default().wakeups = wakeups;
        verdict.violations.extend(wakeups.violation().map(|why| format!("{}: {why}", kind.name())));
    }
    let is_healthy = |at| healthy.iter().any(|span| (span.from..span.to).contains(&at));
    let rests = Wakeups::count(hand_offs, |hand_off| hand_off.kind.is_none() && is_healthy(hand_off.at));
    let (polled, all) = (rests.polled, rests.all());
    if all >= MIN_HAND_OFFS && polled >= rests.notified {
        verdict.violations.push(format!("between faults: {polled} of {all} hand-offs came without a notification"));
    }
    verdict.wakeups_between_faults = Some(rests);
}
