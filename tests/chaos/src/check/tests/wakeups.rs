//! Made-up histories of locks that pass from one holder to the next.

use super::{HistoryBuilder, RULES, new_history};
use crate::check::check;
use crate::clock::millis;
use crate::history::LockMode;

/// A chain of `count` holders. Each one waits for the one before it, and acquires the lock `late` ms after the release
/// began.
fn chain(lock: &str, count: u32, late: u64) -> HistoryBuilder {
    slow_chain(lock, count, late, 1)
}

/// The same, but each release is answered after `answered` ms.
fn slow_chain(lock: &str, count: u32, late: u64, answered: u64) -> HistoryBuilder {
    (0..count).fold(new_history(), |history, n| {
        let (at, process) = (1000 + u64::from(n) * 500, n + 1);
        let asked = if n == 0 { at } else { at - 450 };
        let history = history.asks_for(process, lock, asked, 9000, LockMode::Exclusive).acquires(process, lock, at + late, at);
        history.releases(process, lock, at + 500, at + 500 + answered, true)
    })
}

#[test]
fn quorum_hand_off_on_a_busy_machine_has_time_to_ask_the_replicas() {
    let lock = "quorum-{c}";
    slow_chain(lock, 9, 110, 7).assert_valid();
    slow_chain(lock, 9, 110, 6).assert_violation("quorum: half of 8 hand-offs took 110 ms or more");
    // A waiter that polls is still found, on a quick machine and on a busy one.
    chain(lock, 9, 110).assert_violation("took 110 ms or more");
    slow_chain(lock, 9, 400, 20).assert_violation("took 400 ms or more");
}

#[test]
fn waiter_is_woken_up() {
    let lock = "simple-{c}";
    chain(lock, 9, 90).assert_valid();
    chain(lock, 9, 110).assert_violation("simple: half of 8 hand-offs took 110 ms or more");
    // If releases are slow too, the machine is busy.
    slow_chain(lock, 9, 110, 14).assert_valid();
    slow_chain(lock, 9, 110, 13).assert_violation("took 110 ms or more");
    // One of the waiters may have waited for the lease of a dead process, and not for a release.
    chain(lock, 9, 110).asks_for(99, lock, 4050, 9000, LockMode::Exclusive).killed(99).assert_valid();
    // Waiters for a read-write lock may also wait for other waiters.
    chain("rw-{c}", 9, 110).assert_valid();
    chain("semaphore-{c}", 9, 110).assert_violation("semaphore: half of 8");
    // Too few hand-offs to judge.
    chain(lock, 8, 110).assert_valid();
    // Waiters for this lock poll often, so their delays say nothing about wake-ups.
    chain("simple-{a}", 9, 110).assert_valid();
    // Waiters depend on polling during an outage, and while a client is stopped.
    chain(lock, 9, 110).outage(1400, 1450).assert_valid();
    chain(lock, 9, 110).stopped(3, 2000, 2050).assert_valid();
    let figures = check(&chain(lock, 3, 20).0, &RULES).kinds.get("simple").cloned();
    assert!(figures.is_some_and(|figures| figures.median_hand_off == millis(20)));
}
