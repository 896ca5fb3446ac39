//! Seeded calls with a deadline on a busy lock, against the plain way in which each waits until it is dropped.

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::*;
use crate::clock::Wait;
use crate::error::Limit;
use crate::lock::contract::{AnyLock, Target};
use crate::lock::overload::call::run_until;

const MS: Duration = Duration::from_millis(1);
const DEADLINE: Duration = Duration::from_secs(2);
const PERMITS: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    Plain,
    ReadWrite,
    Semaphore,
    Several,
}

#[derive(Debug, Clone, Copy)]
struct Case {
    kind: Type,
    fair: bool,
    processes: u32,
    seed: u32,
    wait: Wait,
}

/// Its times are in milliseconds.
#[derive(Debug, Clone, Copy)]
struct Call {
    arrives: u32,
    hold: u32,
    /// Work after the release.
    rest: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Served,
    Refused,
    Busy,
    Late,
}

fn cases() -> impl Iterator<Item = Case> {
    let kinds = [Type::Plain, Type::ReadWrite, Type::Semaphore, Type::Several];
    let all = kinds.into_iter().flat_map(|kind| [(kind, false, 1), (kind, false, 2), (kind, true, 2)]);
    all.zip(0..).map(|((kind, fair, processes), seed)| Case { kind, fair, processes, seed, wait: Wait::Forever })
}

impl Case {
    fn random(self, purpose: &str, number: u32, below: u32) -> u32 {
        (crc32fast::hash(format!("{} {purpose} {number}", self.seed).as_bytes()).wrapping_mul(0x9e37_79b1) >> 8) % below
    }

    fn holders(self) -> u32 {
        if self.kind == Type::Semaphore { PERMITS } else { 1 }
    }

    /// Calls from `from` to `to` that need this share of the lock's time. `holds` repeat, and each call comes at any point of its gap.
    fn load(self, (from, to): (u32, u32), percent: u32, holds: &[u32]) -> Vec<Call> {
        let gap = holds.iter().sum::<u32>() * 100 / percent / self.holders() / u32::try_from(holds.len()).unwrap();
        let call = |(number, &hold)| Call { arrives: from + number * gap + self.random("gap", number, gap), hold, rest: 0 };
        (0..(to - from) / gap).zip(holds.iter().cycle()).map(call).collect()
    }

    fn target(self, number: u32) -> Target {
        let name = "lock".to_owned();
        match self.kind {
            Type::Plain => Target::One(name),
            Type::ReadWrite if number.is_multiple_of(3) => Target::Read(name),
            Type::ReadWrite => Target::Write(name),
            Type::Semaphore => Target::Permit { name, permits: PERMITS },
            Type::Several => Target::All(vec![name, format!("a {}", number % 3)]),
        }
    }

    async fn run(self, calls: &[Call], knows_deadline: bool) -> Vec<(Call, End)> {
        let (store, began, mut running) = (Arc::new(UnreliableStore::default()), Instant::now(), JoinSet::new());
        let processes: Vec<_> = (0..self.processes).map(|_| elsewhere(&store)).collect();
        for (number, &call) in (0..).zip(calls) {
            sleep_until(began + call.arrives * MS).await;
            let locks = &processes[self.random("process", number, self.processes) as usize];
            let lock = AnyLock::open(locks, &self.target(number), None, LockOptions::default().fair(self.fair)).unwrap();
            let work = async move {
                let guard = match lock.acquire(self.wait).await {
                    Ok(Some(guard)) => guard,
                    Ok(None) => return End::Busy,
                    Err(error @ Error::Limit(Limit::Overloaded { .. })) if error.is_transient() => return End::Refused,
                    Err(error) => panic!("{error}"),
                };
                sleep(call.hold * MS).await;
                guard.release().await.unwrap();
                sleep(call.rest * MS).await;
                End::Served
            };
            let deadline = Instant::now() + DEADLINE;
            let timed = timeout_at(deadline, run_until(knows_deadline.then_some(deadline), work));
            running.spawn(async move { (call, timed.await.unwrap_or(End::Late)) });
        }
        let ends = running.join_all().await;
        sleep(6 * DEADLINE).await;
        assert!(processes.iter().all(|locks| locks.shared.loads.is_empty()), "{self:?} keeps something");
        ends
    }

    /// How much of the lock's time has gone to calls that arrived in this period and were served.
    fn percent_used(self, ends: &[(Call, End)], (from, to): (u32, u32)) -> u32 {
        let served = ends.iter().filter(|(call, end)| *end == End::Served && (from..to).contains(&call.arrives));
        served.map(|(call, _)| call.hold).sum::<u32>() * 100 / (to - from) / self.holders()
    }
}

fn count(ends: &[(Call, End)], wanted: End) -> usize {
    ends.iter().filter(|(_, end)| *end == wanted).count()
}

#[tokio::test(start_paused = true)]
async fn overloaded_lock_serves_most_of_its_capacity() {
    let loads: [(u32, &[u32]); 6] =
        [(200, &[200]), (130, &[200]), (600, &[300]), (200, &[800]), (200, &[100, 300, 150, 250]), (200, &[50, 50, 50, 50, 600])];
    let mut short = Vec::new();
    for (case, (percent, holds)) in cases().flat_map(|case| loads.map(|load| (case, load))) {
        // Each process learns by itself, within a few of its own calls.
        let longest = holds.iter().max().unwrap();
        let (from, to) = (2_000 + 15 * longest, 2_000 + 45 * longest);
        let ends = case.run(&case.load((0, to + 2_000), percent, holds), true).await;
        let used = case.percent_used(&ends, (from, to));
        short.extend((used < 80).then_some((case, percent, holds, used)));
    }
    assert!(short.is_empty(), "{short:#?}");
}

#[tokio::test(start_paused = true)]
async fn overloaded_lock_serves_few_in_the_plain_way() {
    for case in cases().filter(|case| case.processes == 1) {
        let used = case.percent_used(&case.run(&case.load((0, 15_000), 200, &[200]), false).await, (6_000, 13_000));
        assert!(used < 50, "{case:?}: {used}");
    }
}

#[tokio::test(start_paused = true)]
async fn overloaded_lock_leaves_time_for_work_after_the_release() {
    for case in cases() {
        let calls: Vec<_> = case.load((0, 25_000), 200, &[200]).into_iter().map(|call| Call { rest: 600, ..call }).collect();
        let used = case.percent_used(&case.run(&calls, true).await, (8_000, 23_000));
        assert!(used >= 80, "{case:?}: {used}");
    }
}

#[tokio::test(start_paused = true)]
async fn overloaded_lock_is_busy_to_a_wait_that_ends_before_the_deadline() {
    for case in cases().step_by(4).map(|case| Case { wait: Wait::UpTo(1990 * MS), ..case }) {
        let ends = case.run(&case.load((0, 20_000), 200, &[200]), true).await;
        assert!(count(&ends, End::Refused) == 0 && case.percent_used(&ends, (6_000, 18_000)) >= 80, "{case:?}: {ends:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lock_below_its_capacity_refuses_nothing() {
    for case in cases() {
        let burst = |at: u32| (0..10 * case.holders()).map(move |_| Call { arrives: at, hold: 195, rest: 0 });
        let long = |hold| vec![Call { arrives: 3_000, hold, rest: 0 }; case.holders() as usize];
        let around = |hold| [case.load((0, 3_000), 70, &[200]), long(hold), case.load((3_000, 15_000), 70, &[200])].concat();
        for (name, calls) in [
            ("even", case.load((0, 15_000), 95, &[200])),
            ("mixed", case.load((0, 20_000), 80, &[20, 20, 20, 20, 20, 20, 1500])),
            ("bursts", [0, 2_500, 5_000].into_iter().flat_map(burst).collect()),
            ("one long hold", around(1_500)),
            ("one that hangs", around(60_000)),
        ] {
            let (ends, plain) = (case.run(&calls, true).await, case.run(&calls, false).await);
            assert_eq!(
                (count(&ends, End::Refused), count(&ends, End::Served)),
                (0, count(&plain, End::Served)),
                "{case:?}: {name}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn overloaded_lock_recovers_when_the_load_ends() {
    for case in cases() {
        // Short calls wait for longer behind the long ones than the overload has allowed.
        let mixed = [20, 20, 20, 20, 20, 20, 1500];
        for (before, calm, recovered) in [
            (&[600][..], case.load((10_000, 30_000), 60, &mixed), 16_000),
            (&[1200, 1200, 20], case.load((10_000, 60_000), 40, &[1200, 20]), 35_000),
        ] {
            let mut ends = case.run(&[case.load((0, 10_000), 300, before), calm].concat(), true).await;
            assert!(count(&ends, End::Refused) > 0, "{case:?}");
            ends.retain(|(call, _)| call.arrives > recovered);
            assert_eq!(count(&ends, End::Refused), 0, "{case:?}: {before:?}");
        }
    }
}
