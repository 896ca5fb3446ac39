//! Made-up histories of waiters.

use super::{HistoryBuilder, LOCK, RULES, new_history};
use crate::check::check;
use crate::clock::millis;
use crate::history::{EventKind, LockMode, Outage, Service, Span};

impl HistoryBuilder {
    pub(super) fn acquires(self, process: u32, lock: &str, at: u64, fence: u64) -> Self {
        self.event(process, lock, at, EventKind::Acquired { fence }).event(process, lock, at, EventKind::Held)
    }

    pub(super) fn outage(mut self, from: u64, to: u64) -> Self {
        self.0.outages.push(Outage {
            fault: "split".into(),
            service: Service::Failing,
            span: Span { from: millis(from), to: millis(to) },
        });
        self
    }

    pub(super) fn killed(mut self, process: u32) -> Self {
        self.0.killed.push(process);
        self
    }

    pub(super) fn stopped(mut self, process: u32, from: u64, to: u64) -> Self {
        self.0.stops.push((process, Span { from: millis(from), to: millis(to) }));
        self
    }
}

#[test]
fn waiter_does_not_wait_longer_than_its_limit() {
    let late = |at| new_history().holds(2, LOCK, 5, 5000, 1).asks(1, LOCK, 10, 200).event(1, LOCK, at, EventKind::Refused);
    late(1200).assert_valid();
    late(1300).assert_violation("with a time limit of 200 ms");
    let mut stopped = late(1300);
    stopped.0.stops.push((1, Span { from: millis(100), to: millis(400) }));
    stopped.assert_valid();
    let never = new_history().asks(1, LOCK, 10, 200);
    never.assert_violation("never got an answer");
    new_history().asks(1, LOCK, 10, 200).killed(1).assert_valid();
}

#[test]
fn waiter_without_a_limit_does_not_give_up() {
    let ends = |what| {
        let asks = EventKind::Asked { wait: None, lease: 1000, renews: true, mode: LockMode::Exclusive, adopts: false };
        new_history().holds(1, LOCK, 5, 90_000, 1).event(2, LOCK, 10, asks).event(2, LOCK, 90_000, what)
    };
    ends(EventKind::Acquired { fence: 2 }).assert_valid();
    ends(EventKind::Refused).assert_violation("process 2, attempt 2: gave up although it had no time limit");
}

#[test]
fn released_lock_is_free_at_once() {
    let waits = |history: HistoryBuilder, until: u64| history.asks(2, LOCK, 15, 5000).acquires(2, LOCK, until, 2);
    // A released lock is free at the latest when the release is answered.
    let released = |until| waits(new_history().holds(1, LOCK, 10, 20, 1).releases(1, LOCK, 20, 30, true), until);
    released(530).assert_valid();
    released(540).assert_violation("waited 510 ms for a lock that nobody held");
    let unanswered = new_history().holds(1, LOCK, 10, 20, 1).event(1, LOCK, 20, EventKind::Releasing);
    waits(unanswered.event(1, LOCK, 30, EventKind::Released { ok: None }), 1530).assert_valid();
    // Dropping the guard frees the lock too, unless the process dies, is stopped, or cannot reach the store.
    let dropped = |until| waits(new_history().holds(1, LOCK, 10, 20, 1).event(1, LOCK, 20, EventKind::GuardDropped), until);
    dropped(520).assert_valid();
    dropped(530).assert_violation("waited 510 ms");
    dropped(1520).killed(1).assert_valid();
    dropped(1530).killed(1).assert_violation("waited 510 ms");
    dropped(1520).stopped(1, 25, 30).assert_valid();
    dropped(1520).outage(25, 30).assert_valid();
    // The same holds for a cancelled waiter, which may have acquired the lock without knowing.
    let cancelled = |until| {
        let history = new_history().holds(1, LOCK, 10, 20, 1).releases(1, LOCK, 20, 30, true).asks(3, LOCK, 12, 5000);
        waits(history.event(3, LOCK, 25, EventKind::Cancelled), until)
    };
    cancelled(530).assert_valid();
    cancelled(540).assert_violation("waited 510 ms");
    cancelled(1525).killed(3).assert_valid();
    // A stopped waiter may have been granted the lock, and takes it when it runs again.
    let stopped = |until, from, to| {
        let history = new_history().holds(1, LOCK, 10, 20, 1).releases(1, LOCK, 20, 30, true).asks(3, LOCK, 12, 5000);
        waits(history.event(3, LOCK, 5012, EventKind::Refused).stopped(3, from, to), until)
    };
    stopped(1530, 25, 530).assert_valid();
    stopped(1540, 25, 530).assert_violation("waited 510 ms");
    // The time after both stops counts only once where it overlaps.
    stopped(1700, 25, 530).stopped(3, 600, 700).assert_valid();
    stopped(1710, 25, 530).stopped(3, 600, 700).assert_violation("waited 510 ms");
    stopped(540, 1, 5).assert_violation("waited 510 ms");
    let quorum = |until| new_history().asks(2, "quorum-{a}", 15, 5000).acquires(2, "quorum-{a}", until, 2);
    quorum(1515).assert_valid();
    quorum(1516).assert_violation("waited 1501 ms");
    // A waiter that gave up while the store did not answer leaves its place in the queue behind. The place stays until
    // a retry removes it, or the process ends.
    let abandoned = |until, from, to| {
        let history = new_history().holds(1, LOCK, 10, 3000, 1).releases(1, LOCK, 3000, 3001, true).asks(3, LOCK, 12, 5000);
        history.event(3, LOCK, 600, EventKind::Refused).outage(from, to).asks(2, LOCK, 2900, 5000).acquires(2, LOCK, until, 2)
    };
    abandoned(5501, 500, 1500).assert_valid();
    abandoned(5502, 500, 1500).assert_violation("waited 2501 ms");
    abandoned(3502, 500, 1000).assert_violation("waited 501 ms");
    abandoned(3502, 500, 599).assert_violation("waited 501 ms");
    abandoned(5501, 500, 1500).killed(3).assert_violation("waited 2500 ms");
    // A lock that was handed over stays reserved for the one that adopts it.
    waits(new_history().holds(1, LOCK, 10, 20, 1).event(1, LOCK, 20, EventKind::HandedOver), 1520).assert_valid();
}

#[test]
fn lock_does_not_outlive_its_lease() {
    // The first holder dies at 20, and its lease may last until about 1020.
    let dies = |next: u64| new_history().holds(1, LOCK, 10, 20, 1).killed(1).asks(2, LOCK, 15, 5000).acquires(2, LOCK, next, 2);
    dies(1500).assert_valid();
    dies(1600).assert_violation("waited 580 ms for a lock that nobody held");
    dies(1600).outage(1200, 1300).assert_valid();
    dies(1600).stopped(2, 500, 600).assert_valid();
    // The same holds if the waiter gives up in the end.
    let gives_up = new_history().holds(1, LOCK, 10, 20, 1).killed(1).asks(2, LOCK, 15, 3000);
    gives_up.event(2, LOCK, 3015, EventKind::Refused).assert_violation("nobody held");
    // A waiter that dies may have acquired the lock, but keeps it for no longer than a lease.
    let waiter = |until| {
        let history = new_history().holds(1, LOCK, 10, 20, 1).releases(1, LOCK, 20, 30, true).asks(3, LOCK, 15, 5000);
        history.holds(3, "simple-1", 40, 50, 1).killed(3).asks(2, LOCK, 16, 5000).acquires(2, LOCK, until, 2)
    };
    waiter(1550).assert_valid();
    waiter(1560).assert_violation("waited 510 ms");
}

#[test]
fn multi_lock_waiters_do_not_deadlock() {
    let (one, two, other) = ("several-0{a}", "several-1{a}", "several-0{b}");
    // Process 2 waits for both names. It may hold one of them while another process holds the other.
    let waits = |until: u64| {
        let history = new_history().holds(1, two, 0, until, 1).holds(4, other, 0, 9000, 1);
        let history = history.asks(2, one, 5, 9000).asks(2, two, 5, 9000).asks(3, one, 6, 9000);
        let got = |history: HistoryBuilder, process, lock, at, fence| {
            history.acquires(process, lock, at, fence).event(process, lock, at + 1, EventKind::Held)
        };
        got(got(got(history, 2, one, 8000, 2), 2, two, 8000, 2), 3, one, 8100, 3)
    };
    waits(7000).assert_valid();
    // The lease of the last holder and the allowed lateness are excused.
    waits(8000 - 1500).assert_valid();
    waits(8000 - 1600).assert_violation("for a lock that nobody held");
}

#[test]
fn permit_that_is_free_is_not_waited_for() {
    let (semaphore, permit) = ("semaphore-{a}", LockMode::Permit(2));
    // The first holder dies at 20, and its lease ends within a second. The other permit is held all the time.
    let waits = |until: u64| {
        let history =
            new_history().holds_as(1, semaphore, (10, 20), 1, permit).killed(1).holds_as(2, semaphore, (11, 9000), 2, permit);
        history.asks_for(3, semaphore, 15, 5000, permit).acquires(3, semaphore, until, 3)
    };
    waits(1500).assert_valid();
    waits(1600)
        .assert_violation("process 3, attempt 3 (acquired at 1600000000, fence 3): waited 580 ms for a permit that nobody held");
    waits(1600).outage(1200, 1300).assert_valid();
    waits(1600).stopped(3, 500, 600).assert_valid();
    // If another process gets the permit meanwhile and dies too, its own lease counts.
    let again = |until| waits(until).holds_as(4, semaphore, (1100, 1200), 3, permit).killed(4);
    again(2700).assert_valid();
    again(2800).assert_violation("waited 600 ms for a permit that nobody held");
    // Both permits are in use all the time, one of them by two holders in turn.
    let history = new_history().holds_as(1, semaphore, (10, 900), 1, permit).holds_as(2, semaphore, (11, 9000), 2, permit);
    let history = history.releases(1, semaphore, 900, 901, true).holds_as(4, semaphore, (1000, 4000), 3, permit);
    history.asks_for(3, semaphore, 1100, 5000, permit).acquires(3, semaphore, 4001, 4).assert_valid();
    // A permit is also free for a waiter that gives up, and after all other holders have gone.
    let history = new_history().holds_as(1, semaphore, (10, 20), 1, permit).asks_for(3, semaphore, 15, 2000, permit);
    history.event(3, semaphore, 2015, EventKind::Refused).assert_violation("for a permit that nobody held");
}

#[test]
fn reader_does_not_wait_for_other_readers() {
    let rw = "rw-{a}";
    let waits = |until: u64| {
        let history = new_history().holds(1, rw, 5, 8, 1).holds_as(2, rw, (10, 9000), 2, LockMode::Read);
        history.asks_for(3, rw, 15, 5000, LockMode::Read).acquires(3, rw, until, 5)
    };
    waits(1500).assert_valid();
    waits(1600)
        .assert_violation("process 3, attempt 3 (acquired at 1600000000, fence 5): waited 592 ms for a lock that no writer held");
    // A waiting writer keeps out readers that come after it.
    waits(1600).asks_for(4, rw, 12, 1100, LockMode::Exclusive).event(4, rw, 1112, EventKind::Refused).assert_valid();
    let killed = |until, at| waits(until).asks_for(4, rw, 12, 9000, LockMode::Exclusive).holds(4, LOCK, at, at, 1).killed(4);
    killed(2300, 1001).assert_valid();
    // The writer may have acquired the lock when it died.
    killed(1590, 90).assert_valid();
    killed(1600, 90).assert_violation("process 3");
    let read = new_history().holds(1, rw, 5, 1200, 1).asks_for(3, rw, 15, 5000, LockMode::Read);
    read.acquires(3, rw, 2690, 5).assert_valid();
    // A writer that arrives at the end does not excuse the wait before it.
    waits(1700)
        .asks_for(4, rw, 1690, 10, LockMode::Exclusive)
        .event(4, rw, 1700, EventKind::Refused)
        .assert_violation("process 3");
}

#[test]
fn writer_is_not_overtaken_by_all_later_readers() {
    // Some reader holds the lock at any time, so a writer that waits for a free lock would starve.
    let reads = |lock: &str, from: u32, count: u32| {
        let history =
            new_history().holds_as(1, lock, (10, 900), 1, LockMode::Read).asks_for(2, lock, 15, 2000, LockMode::Exclusive);
        let others = (0..count).map(|n| (u64::from(n), from + n));
        let history =
            others.fold(history, |history, (n, process)| history.holds_as(process, lock, (20 + n, 900), n + 2, LockMode::Read));
        history.acquires(2, lock, 901, 90)
    };
    reads("rw-{a}", 3, 2).assert_valid();
    reads("rw-{a}", 3, 3).assert_violation(
        "process 2, attempt 2 (acquired at 901000000, fence 90): was overtaken by 3 later attempts within 886 ms",
    );
    // Readers that arrived during an outage count only from its end, and a stopped writer has lost its place.
    reads("rw-{a}", 3, 3).outage(12, 20).assert_valid();
    reads("rw-{a}", 3, 3).stopped(2, 16, 17).assert_valid();
    reads("rw-{a}", 3, 3).stopped(3, 16, 17).assert_violation("was overtaken");
    let figures = check(&reads("rw-{a}", 3, 2).0, &RULES).kinds.get("rw").cloned();
    assert!(figures.is_some_and(|figures| figures.most_overtaken == 2));
}

#[test]
fn waiter_is_overtaken_only_where_no_order_is_promised() {
    let overtaken = |lock: &str, mode| {
        let history =
            new_history().holds(1, lock, 10, 14, 1).holds_as(1, lock, (10, 14), 1, mode).asks_for(2, lock, 15, 2000, mode);
        let times = [(3, 20), (4, 30), (5, 40)];
        let history =
            times.into_iter().fold(history, |history, (process, at)| history.holds_as(process, lock, (at, at + 5), at, mode));
        history.acquires(2, lock, 50, 60)
    };
    overtaken("simple-{a}", LockMode::Exclusive).assert_valid();
    overtaken("fair-{a}", LockMode::Exclusive)
        .assert_violation("process 2, attempt 2 (acquired at 50000000, fence 60): was overtaken by 3");
    overtaken("semaphore-{a}", LockMode::Permit(1)).assert_violation("was overtaken by 3");
}

#[test]
fn plain_lock_is_granted_during_a_fault_in_which_the_store_answers_at_once() {
    let waits = |lock| new_history().asks(1, lock, 1000, 5000).acquires(1, lock, 2000, 1);
    waits(LOCK).fault(Service::Prompt, 500, 3000).assert_violation("waited 1000 ms for a lock that nobody held");
    waits(LOCK).fault(Service::Slow, 500, 3000).assert_valid();
    waits("rw-0").fault(Service::Prompt, 500, 3000).assert_valid();
}
