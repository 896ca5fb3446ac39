//! Made-up histories of locks that reach their waiters by a notification or by a poll.

use std::iter::repeat_n;

use clap::ValueEnum;

use super::{HistoryBuilder, RULES, new_history};
use crate::check::{Wakeups, check};
use crate::clock::millis;
use crate::history::HandOff;
use crate::lock_kind::LockKind;

impl HistoryBuilder {
    fn calm_phase(mut self, kind: LockKind, notified: usize, polled: usize) -> Self {
        self.0.kinds.push(kind);
        self.hand_offs(Some(kind), 9000, notified, polled)
    }

    fn hand_offs(mut self, kind: Option<LockKind>, at: u64, notified: usize, polled: usize) -> Self {
        let ways = repeat_n(true, notified).chain(repeat_n(false, polled));
        self.0.hand_offs.get_or_insert_default().extend(ways.map(|notified| HandOff { at: millis(at), kind, notified }));
        self
    }
}

#[test]
fn waiter_of_each_kind_is_woken_up() {
    for &kind in LockKind::value_variants() {
        new_history().calm_phase(kind, 36, 4).assert_valid();
        let violation = format!("{}: 5 of 40 hand-offs came without a notification", kind.name());
        new_history().calm_phase(kind, 35, 5).assert_violation(&violation);
    }
}

#[test]
fn notifications_of_one_kind_do_not_excuse_another() {
    let history = new_history().calm_phase(LockKind::Simple, 900, 0).calm_phase(LockKind::Quorum, 1, 40);
    let verdict = check(&history.0, &RULES);
    assert_eq!(verdict.violations, ["quorum: 40 of 41 hand-offs came without a notification"]);
    assert_eq!(verdict.kinds["quorum"].wakeups, Wakeups { notified: 1, polled: 40 });
}

#[test]
fn calm_phase_with_too_few_hand_offs_fails() {
    new_history().calm_phase(LockKind::Fair, 39, 0).assert_violation("fair: only 39 hand-offs were counted");
    new_history().hand_offs(None, 1000, 900, 0).calm_phase(LockKind::Fair, 0, 0).assert_violation("fair: only 0 hand-offs");
}

#[test]
fn waiter_is_woken_up_between_faults() {
    let history = |notified, polled| new_history().hand_offs(None, 1000, notified, polled).calm_phase(LockKind::Simple, 40, 0);
    history(21, 19).assert_valid();
    history(20, 20).assert_violation("between faults: 20 of 40 hand-offs came without a notification");
    // A few leases may have ended.
    history(0, 5).assert_valid();
    // Waiters depend on polling during an outage, and until they have recovered from it.
    history(0, 40).outage(900, 950).assert_valid();
    history(0, 40).outage(800, 850).assert_violation("between faults");
}
