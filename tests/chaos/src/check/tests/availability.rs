//! Made-up histories of locks that nobody gets.

use super::{HistoryBuilder, LOCK, new_history};
use crate::clock::millis;
use crate::history::{EventKind, Service};
use crate::lock_kind::LockKind;

/// A history with two kinds of locks. Only the simple lock is used, and it works all the time.
fn used() -> HistoryBuilder {
    let mut history = (0..30).fold(new_history(), |history, n| {
        let (process, at) = (n, u64::from(n) * 500);
        history.holds(process, LOCK, at, at + 10, at + 1).releases(process, LOCK, at + 10, at + 11, true)
    });
    history.0.kinds = vec![LockKind::Simple, LockKind::Fair];
    history
}

fn fails(transient: bool) -> EventKind {
    EventKind::Failed { transient, error: "made up".into() }
}

const OTHER: &str = "fair-0";

#[test]
fn lock_of_each_kind_is_acquired() {
    let works = |history: HistoryBuilder, from: u32, to: u32| {
        (from..to).fold(history, |history, n| {
            let at = u64::from(n) * 500;
            history.holds(n + 100, OTHER, at, at + 10, at + 1).releases(n + 100, OTHER, at + 10, at + 11, true)
        })
    };
    works(used(), 0, 30).assert_valid();
    used().assert_violation("fair: nobody held a lock for 14500 ms while all servers were healthy");
    works(used(), 0, 20).assert_violation("fair: nobody held a lock for 4989 ms");
    // The outage splits the idle time into two spans that are short enough.
    works(used(), 0, 20).outage(12_000, 12_200).assert_valid();
    // Clients that were told to exit start no new attempts.
    let mut ends = works(used(), 0, 20);
    ends.0.shutdown_at = Some(millis(12_000));
    ends.assert_valid();
    // One holder may keep the lock for long.
    works(used(), 0, 20).holds(99, OTHER, 9600, 14_000, 90_000).assert_valid();
    // A kind that the run does not use need not be acquired.
    let mut one = used();
    one.0.kinds = vec![LockKind::Simple];
    one.assert_valid();
}

#[test]
fn attempts_fail_in_outages_only() {
    let fails = |count: u32, from: u64| {
        (0..count).fold(used(), |mut history, n| {
            history.0.kinds = vec![LockKind::Simple];
            let at = from + u64::from(n);
            history.asks(n + 100, LOCK, at, 500).event(n + 100, LOCK, at + 1, fails(true))
        })
    };
    fails(3, 5000).assert_valid();
    fails(4, 5000).assert_violation("simple: 4 of 34 attempts failed while all servers were healthy");
    fails(4, 5000).outage(4900, 4950).assert_valid();
}

#[test]
fn fault_excuses_only_what_it_can_cause() {
    let answers = |what| used().outage(2000, 20_000).asks(100, OTHER, 3000, 500).event(100, OTHER, 3001, what);
    answers(fails(true)).assert_valid();
    answers(fails(false)).assert_violation(
        "fair-0, process 100, attempt 100: failed with an error that no fault can cause, as did 0 others: made up",
    );
}

#[test]
fn plain_lock_does_not_fail_during_a_fault_in_which_the_store_answers_at_once() {
    let fails = |history: HistoryBuilder, process| {
        let failed = EventKind::Failed { transient: true, error: "TRYAGAIN".into() };
        history.asks(process, LOCK, 1000, 0).event(process, LOCK, 1100, failed)
    };
    let twice = |service| fails(fails(new_history().fault(service, 500, 3000), 1), 2);
    let unreleased = |service| {
        let held = twice(service).holds(3, LOCK, 1200, 1300, 1).event(3, LOCK, 1300, EventKind::Releasing);
        held.event(3, LOCK, 1400, EventKind::Released { ok: None })
    };
    twice(Service::Prompt).assert_valid();
    unreleased(Service::Prompt).assert_violation("3 of 4 acquires and releases failed while the store served");
    unreleased(Service::Slow).assert_valid();
    unreleased(Service::Prompt).stopped(3, 1310, 1390).assert_valid();
    unreleased(Service::Prompt).server_stall(1310, 1390).assert_valid();
}
