//! Made-up histories: valid ones pass, and every broken promise is found. Times are in milliseconds.

use super::*;
use crate::clock::millis;
use crate::history::{Event, EventKind, Failover, LockMode, Service, Write};

mod availability;
mod cache;
mod failovers;
mod loss;
mod waiting;
mod wakeups;

const RULES: Rules = Rules {
    topology: Topology::Single,
    max_lateness: millis(500),
    max_overrun: millis(1000),
    max_overtaken: 2,
    recovery_time: millis(100),
    cache_recovery_time: millis(300),
    min_judged_lease: millis(1000),
    max_idle: millis(3000),
};

/// Builds a history. Each process makes one attempt, which has the same number.
#[derive(Default)]
struct HistoryBuilder(History);

impl HistoryBuilder {
    fn event(mut self, process: u32, lock: &str, at: u64, kind: EventKind) -> Self {
        self.0.events.push(Event { at: millis(at), process, attempt: process.into(), lock: lock.into(), kind });
        self
    }

    fn asks(self, process: u32, lock: &str, at: u64, wait: u64) -> Self {
        self.asks_for(process, lock, at, wait, LockMode::Exclusive)
    }

    fn asks_for(self, process: u32, lock: &str, at: u64, wait: u64, mode: LockMode) -> Self {
        self.event(process, lock, at, EventKind::Asked { wait: Some(wait), lease: 1000, renews: true, mode, adopts: false })
    }

    /// Asks, acquires at once, and holds until `to`.
    fn holds(self, process: u32, lock: &str, from: u64, to: u64, fence: u64) -> Self {
        self.holds_as(process, lock, (from, to), fence, LockMode::Exclusive)
    }

    fn holds_as(self, process: u32, lock: &str, (from, to): (u64, u64), fence: u64, mode: LockMode) -> Self {
        let history = self.asks_for(process, lock, from, 0, mode).event(process, lock, from, EventKind::Acquired { fence });
        history.event(process, lock, from, EventKind::Held).event(process, lock, to, EventKind::Held)
    }

    fn releases(self, process: u32, lock: &str, from: u64, to: u64, ok: bool) -> Self {
        self.event(process, lock, from, EventKind::Releasing).event(process, lock, to, EventKind::Released { ok: Some(ok) })
    }

    fn writes(mut self, process: u32, lock: &str, fence: u64, accepted: bool) -> Self {
        self.0.writes.push(Write { process, attempt: process.into(), lock: lock.into(), fence, accepted });
        self
    }

    fn failover(mut self, tag: &str, from: u64, to: u64) -> Self {
        let span = Span { from: millis(from), to: millis(to) };
        self.0.failovers.push(Failover { tag: tag.into(), span, by_operator: true });
        self
    }

    /// A fault during which the store serves.
    fn serves(self, from: u64, to: u64) -> Self {
        self.fault(Service::Slow, from, to)
    }

    fn fault(mut self, service: Service, from: u64, to: u64) -> Self {
        self.0.outages.push(Outage { fault: "slow link".into(), service, span: span(from, to) });
        self
    }

    fn starved(mut self, process: u32, from: u64, to: u64) -> Self {
        self.0.starved.push((process, span(from, to)));
        self
    }

    fn client_stall(mut self, process: u32, from: u64, to: u64) -> Self {
        self.0.client_stalls.push((process, span(from, to)));
        self
    }

    fn server_stall(mut self, from: u64, to: u64) -> Self {
        self.0.server_stalls.push(span(from, to));
        self
    }

    fn violations_on(&self, topology: Topology) -> Vec<String> {
        check(&self.0, &Rules { topology, ..RULES }).violations
    }

    #[track_caller]
    fn assert_valid(&self) {
        assert_eq!(self.violations_on(Topology::Single), Vec::<String>::new());
    }

    #[track_caller]
    fn assert_violation(&self, promise: &str) {
        let violations = self.violations_on(Topology::Single);
        assert!(violations.iter().any(|line| line.contains(promise)), "{promise:?} is not in {violations:?}");
    }
}

const LOCK: &str = "simple-0";

fn span(from: u64, to: u64) -> Span {
    Span { from: millis(from), to: millis(to) }
}

fn new_history() -> HistoryBuilder {
    HistoryBuilder::default()
}

#[test]
fn key_at_a_stranger_is_reported() {
    let mut history = new_history().outage(0, 100).failover("{a}", 0, 100);
    history.0.keys_at_strangers.push("simple-{a}".into());
    history.assert_violation("simple-{a}: was written to a server of another application");
}

#[test]
fn holders_in_turn_are_accepted() {
    let history = new_history().holds(1, LOCK, 10, 20, 1).releases(1, LOCK, 20, 22, true);
    let history =
        history.asks(2, LOCK, 12, 500).event(2, LOCK, 23, EventKind::Acquired { fence: 2 }).event(2, LOCK, 30, EventKind::Held);
    let history = history.releases(2, LOCK, 31, 33, true).holds(3, "simple-1", 15, 25, 1);
    history.assert_valid();
    let verdict = check(&history.0, &RULES);
    let figures = verdict.kinds.get("simple").cloned();
    assert!(figures.is_some_and(|figures| figures.acquired == 3 && figures.longest_wait == millis(11) && figures.overlaps == 0));
}

#[test]
fn two_holders_at_once_are_reported() {
    let history = new_history().holds(1, LOCK, 10, 20, 1).holds(2, LOCK, 15, 30, 2);
    history.assert_violation("overlapped for 5000 µs with");
    let figures = check(&history.0, &RULES).kinds.get("simple").cloned();
    assert!(figures.is_some_and(|figures| figures.overlaps == 1 && figures.longest_overlap == millis(5)));
    let quorum = new_history().holds(1, "quorum-0", 10, 20, 1).holds(2, "quorum-0", 15, 30, 2);
    assert_eq!(quorum.violations_on(Topology::Cluster).len(), 1);
}

#[test]
fn holder_counts_for_as_long_as_its_guard_says_so() {
    // Process 1 was stopped or killed after 20, so nothing shows that it held the lock for longer.
    new_history().holds(1, LOCK, 10, 20, 1).holds(2, LOCK, 21, 30, 2).assert_valid();
    // The guard never said that the lock was held, because the acquire returned too late.
    let late = new_history().asks(1, LOCK, 10, 500).event(1, LOCK, 25, EventKind::Acquired { fence: 1 });
    late.stopped(1, 10, 25).event(1, LOCK, 25, EventKind::Lost { gone: false }).holds(2, LOCK, 21, 30, 2).assert_valid();
    // A holder no longer claims the lock after its release began.
    let history = new_history().holds(1, LOCK, 10, 20, 1).releases(1, LOCK, 15, 25, true);
    history.holds(2, LOCK, 16, 30, 2).assert_valid();
}

#[test]
fn shared_locks_are_held_together_up_to_their_limit() {
    let readers = |mode| new_history().holds_as(1, LOCK, (10, 20), 1, LockMode::Read).holds_as(2, LOCK, (15, 25), 2, mode);
    readers(LockMode::Read).assert_valid();
    readers(LockMode::Exclusive).assert_violation("overlapped");
    let permits = |most| {
        let history = new_history().holds_as(1, LOCK, (10, 20), 1, LockMode::Permit(most));
        history.holds_as(2, LOCK, (11, 20), 2, LockMode::Permit(most)).holds_as(3, LOCK, (12, 20), 3, LockMode::Permit(most))
    };
    permits(3).assert_valid();
    permits(2).assert_violation("process 3");
}

#[test]
fn fences_rise() {
    let history = new_history().holds(1, LOCK, 10, 20, 7).holds(2, LOCK, 30, 40, 7);
    history.assert_violation("no larger fence");
    assert_eq!(history.violations_on(Topology::Cluster).len(), 1, "everywhere");
    // Where two can hold at once, an attempt that began before the other acquired may have got its fence first.
    let history = new_history().holds(1, LOCK, 10, 20, 7).asks(2, LOCK, 5, 500);
    let history = history.event(2, LOCK, 30, EventKind::Acquired { fence: 6 }).event(2, LOCK, 31, EventKind::Held);
    assert_eq!(history.violations_on(Topology::Cluster), Vec::<String>::new());
    history.assert_violation("no larger fence");
}

#[test]
fn fence_of_a_reader_lies_between_those_of_the_writers_around_it() {
    let rw = "rw-{a}";
    let history = |before: u64, reader: u64, other: u64, after: u64| {
        let history = new_history().holds(1, rw, 10, 20, before).asks(4, rw, 5, 500);
        // All attempts began before the first one acquired, so only the order of acquisition says how their fences must
        // rise.
        let reads = |history: HistoryBuilder, process, from, to, fence| {
            let history = history.asks_for(process, rw, 5, 500, LockMode::Read);
            history.event(process, rw, from, EventKind::Acquired { fence }).event(process, rw, from, EventKind::Held).event(
                process,
                rw,
                to,
                EventKind::Held,
            )
        };
        let history = reads(reads(history, 2, 22, 30, reader), 3, 24, 32, other);
        history.event(4, rw, 40, EventKind::Acquired { fence: after }).event(4, rw, 41, EventKind::Held)
    };
    history(1, 2, 3, 4).assert_valid();
    history(1, 3, 2, 4).assert_valid();
    history(2, 1, 3, 4).assert_violation("process 2, attempt 2 (acquired at 22000000, fence 1): has no larger fence");
    history(1, 2, 5, 4).assert_violation("process 4, attempt 4 (acquired at 40000000, fence 4): has no larger fence");
    let together = new_history().holds(1, rw, 10, 20, 1).holds_as(2, rw, (15, 25), 2, LockMode::Read);
    together.assert_violation("overlapped");
    assert!(together.failover("{a}", 1, 9).violations_on(Topology::Cluster).is_empty(), "it does not promise that there");
}

#[test]
fn fences_of_permits_rise_as_they_are_asked_for() {
    let semaphore = "semaphore-{a}";
    let permits = |second| {
        let history = new_history().holds_as(1, semaphore, (10, 20), 5, LockMode::Permit(2));
        history.holds_as(2, semaphore, (12, 20), second, LockMode::Permit(2))
    };
    permits(6).assert_valid();
    permits(4).assert_violation("no larger fence");
    permits(6).holds_as(3, semaphore, (15, 16), 7, LockMode::Permit(2)).assert_violation("process 3");
}

#[test]
fn multi_lock_excludes_others_by_each_of_its_names() {
    let (one, two) = ("several-0{a}", "several-1{a}");
    let both = |fence| new_history().holds(1, one, 10, 20, fence).holds(1, two, 10, 20, fence);
    both(5).holds(2, two, 21, 30, 6).assert_valid();
    both(5)
        .holds(2, two, 15, 30, 6)
        .assert_violation("several-1{a}, process 2, attempt 2 (acquired at 15000000, fence 6): overlapped for");
    both(5).holds(2, two, 21, 30, 5).assert_violation("no larger fence");
}

#[test]
fn release_deletes_only_its_own_lock() {
    let history = new_history().holds(1, LOCK, 10, 20, 1).holds(2, LOCK, 30, 60, 2);
    let ended = |history: HistoryBuilder, ok| history.releases(1, LOCK, 40, 50, ok);
    ended(history, true).assert_violation("its release succeeded while the holder was");
    let history = new_history().holds(1, LOCK, 10, 20, 1).holds(2, LOCK, 30, 60, 2);
    ended(history, false).assert_valid();
    // The store released the lock before the other attempt acquired it. Only the answer came late.
    new_history().holds(1, LOCK, 10, 20, 1).releases(1, LOCK, 20, 50, true).holds(2, LOCK, 30, 60, 2).assert_valid();
    new_history()
        .holds(1, LOCK, 10, 20, 1)
        .event(1, LOCK, 21, EventKind::Lost { gone: true })
        .assert_violation("was reported gone");
}

#[test]
fn register_refuses_an_old_fence() {
    let history = new_history().writes(1, LOCK, 5, true).writes(1, LOCK, 5, true).writes(2, LOCK, 6, true);
    let history = history.writes(1, LOCK, 5, false);
    history.assert_valid();
    let figures = check(&history.0, &RULES).kinds.get("simple").cloned();
    assert!(figures.is_some_and(|figures| (figures.accepted, figures.rejected) == (3, 1)));
    history.writes(1, LOCK, 5, true).assert_violation("the register accepted");
    new_history().writes(1, LOCK, 5, true).writes(2, LOCK, 5, true).assert_violation("the register accepted");
}

#[test]
fn every_acquire_ends() {
    let mut history = new_history();
    history.0.stuck.push(4);
    history.assert_violation("process 4 did not exit cleanly");
    let mut history = new_history();
    history.0.crashed.push(4);
    history.assert_violation("process 4 exited by itself");
    let mut history = new_history();
    history.0.aborted = Some("after split: timed out".into());
    history.assert_violation("ended early");
    let mut history = new_history();
    history.0.still_held.push(LOCK.into());
    history.assert_violation("still held");
}
