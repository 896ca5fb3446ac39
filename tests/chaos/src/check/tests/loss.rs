//! Made-up histories of locks that are lost.

use super::{HistoryBuilder, LOCK, new_history};
use crate::history::{EventKind, LockMode, Service};

/// A holder acquires the lock at 10 and loses it at `at`.
fn lost(at: u64, lease: u64, renews: bool) -> HistoryBuilder {
    let asks = EventKind::Asked { wait: Some(0), lease, renews, mode: LockMode::Exclusive, adopts: false };
    let history = new_history().event(1, LOCK, 10, asks).acquires(1, LOCK, 10, 1).event(1, LOCK, at - 30, EventKind::Held);
    history.event(1, LOCK, at, EventKind::Lost { gone: false }).releases(1, LOCK, at, at + 1, false)
}

#[test]
fn renewed_lock_is_not_lost() {
    lost(5000, 1000, true)
        .assert_violation("process 1, attempt 1 (acquired at 10000000, fence 1): was lost although it was renewed");
    lost(5000, 1000, false).assert_valid();
    // A busy machine may stall for as long as this lease.
    lost(5000, 900, true).assert_valid();
    // Renewals may fail during an outage and shortly after it.
    lost(5000, 1000, true).outage(3000, 3950).assert_valid();
    lost(5000, 1000, true).outage(3000, 3850).assert_violation("was lost");
    lost(5000, 1000, true).stopped(1, 3000, 4010).assert_valid();
    lost(5000, 1000, true).stopped(2, 3000, 4010).assert_violation("was lost");
}

#[test]
fn renewed_lock_is_not_lost_during_a_fault_in_which_the_store_serves() {
    lost(5000, 1000, true).serves(3000, 6000).assert_violation("was renewed and the store served (slow link)");
    // The holder needs time to find the new primary.
    lost(5000, 1000, true).outage(3000, 3950).serves(3950, 6000).assert_valid();
    lost(5000, 1000, true).outage(3000, 3850).serves(3850, 6000).assert_violation("was lost");
    lost(5000, 1000, true).serves(3000, 6000).failover("0", 4100, 4200).assert_valid();
}

#[test]
fn renewed_lock_is_lost_only_if_stalls_take_a_quarter_of_its_lease() {
    lost(5000, 1000, true).server_stall(4500, 4750).assert_valid();
    lost(5000, 1000, true).server_stall(3000, 4200).assert_violation("was lost");
    lost(5000, 1000, true).client_stall(1, 4500, 4750).assert_valid();
    lost(5000, 1000, true).client_stall(2, 4500, 4750).assert_violation("was lost");
    lost(5000, 1000, true).client_stall(1, 4100, 4250).server_stall(4500, 4600).assert_valid();
    // A holder that is short of processor time still gets its turns.
    lost(5000, 1000, true).starved(1, 3000, 6000).assert_violation("was lost");
}

#[test]
fn renewed_lock_outlasts_resharding_unless_it_needs_a_quorum() {
    let during = |service, lock: &str| {
        let mut history = lost(5000, 1000, true).fault(service, 3000, 6000);
        history.0.events.iter_mut().for_each(|event| event.lock = lock.into());
        history
    };
    during(Service::Resharding, "fair-0").assert_violation("was lost");
    during(Service::Resharding, "quorum-0").assert_valid();
    during(Service::Prompt, "quorum-0").assert_violation("was lost");
}

#[test]
fn lock_is_not_reported_gone_by_a_server_that_is_no_longer_the_primary() {
    let gone = || new_history().holds(1, LOCK, 1000, 1300, 1).event(1, LOCK, 1330, EventKind::Lost { gone: true });
    gone().assert_violation("was reported gone");
    // Neither an outage nor a stop makes a primary forget a lock.
    gone().outage(900, 1400).stopped(1, 1300, 1330).assert_violation("was reported gone");
    gone().failover("0", 1100, 1200).assert_valid();
    gone().failover("0", 100, 800).assert_violation("was reported gone");
}
