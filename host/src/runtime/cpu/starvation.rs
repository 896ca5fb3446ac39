//! Notices that the [threads for guests](super::threads) starve for their low priority.
//!
//! Short calls never leave their callers' threads, so a flood of them can be the cause. Their time then counts for their tenant, which
//! moves to the threads for guests and has an equal share there. Any other cause gets a warning.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::account::machine_cores;
use crate::system::priority;
use crate::system::processor::{process_time, thread_time, thread_wait};
use crate::util::lock;

/// Filters of the log name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "bellwether::runtime::call::starvation";

/// How often a thread reads its clocks. That takes some 20 µs.
const SAMPLING: Duration = Duration::from_millis(100);

/// How long short calls are counted. A thread that starves has a turn a few times in each second.
const COUNTING: Duration = Duration::from_secs(1);

/// A tenant with fewer short calls than a tenth of a core is not ahead, because a thread that starves still gets that much.
const AHEAD: Duration = Duration::from_millis(100);

/// How long a thread starves until the log says so, which is long enough for a flood to move. And the time between two warnings.
const LASTING: Duration = Duration::from_secs(3);
const BETWEEN_WARNINGS: Duration = Duration::from_mins(10);

/// Spares short calls the clock and the lock while nobody starves.
static IS_COUNTING: AtomicBool = AtomicBool::new(false);
static COUNT: Mutex<Option<Count>> = Mutex::new(None);
static WARNINGS: Mutex<Warnings> = Mutex::new(Warnings { starving: None, last: None });

thread_local! {
    static LAST: Cell<Option<Reading>> = const { Cell::new(None) };
}

/// The time of each tenant's short calls since a call of the tenant `starved` has starved.
struct Count {
    began: Instant,
    starved: u64,
    /// The CPU time of the process at the beginning.
    process: Duration,
    used: BTreeMap<u64, Duration>,
}

/// It is for all threads together, because a call changes its thread.
struct Warnings {
    /// When threads began to starve, and when one last did.
    starving: Option<(Instant, Instant)>,
    last: Option<Instant>,
}

impl Warnings {
    /// Notes that a thread starves.
    fn is_due(&mut self, now: Instant) -> bool {
        let ago = |at| now.saturating_duration_since(at);
        let since = self.starving.filter(|(_, last)| ago(*last) < LASTING).map_or(now, |(since, _)| since);
        self.starving = Some((since, now));
        let is_due = ago(since) > LASTING && self.last.is_none_or(|last| ago(last) > BETWEEN_WARNINGS);
        self.last = if is_due { Some(now) } else { self.last };
        is_due
    }
}

#[derive(Clone, Copy)]
struct Reading {
    at: Instant,
    /// How long the thread has had a CPU, and how long it has waited for one.
    thread: Duration,
    waited: Duration,
    process: Duration,
}

#[derive(Debug, PartialEq, Eq)]
enum Cause {
    ThisProcess,
    OtherProcesses,
}

impl Reading {
    fn take() -> Option<Self> {
        Some(Self { at: Instant::now(), thread: thread_time()?, waited: thread_wait()?, process: process_time()? })
    }

    /// A thread starves if it got under a quarter of what it wanted, for more than a moment. An equal share beside two other
    /// threads is more than that.
    fn starvation_since(self, earlier: Self, cores: usize) -> Option<Cause> {
        let (elapsed, waited) = (self.at - earlier.at, self.waited.saturating_sub(earlier.waited));
        let cores = u32::try_from(cores).unwrap_or(u32::MAX);
        let is_busy = self.process.saturating_sub(earlier.process) > elapsed.saturating_mul(cores) / 2;
        let starves = waited > SAMPLING / 2 && waited > self.thread.saturating_sub(earlier.thread) * 3;
        starves.then_some(if is_busy { Cause::ThisProcess } else { Cause::OtherProcesses })
    }
}

/// Call it on a thread for guests, after a turn of this tenant.
pub(super) fn note_turn(tenant: u64) {
    let last = LAST.get();
    if last.is_some_and(|reading| reading.at.elapsed() < SAMPLING) || !priority::is_low() {
        return;
    }
    let Some(now) = Reading::take() else { return };
    LAST.set(Some(now));
    let Some(cause) = last.and_then(|earlier| now.starvation_since(earlier, machine_cores())) else { return };
    if cause == Cause::ThisProcess {
        let mut count = lock(&COUNT);
        count.take_if(|count| now.at.saturating_duration_since(count.began) > COUNTING);
        let new = || Count { began: now.at, starved: tenant, process: now.process, used: BTreeMap::new() };
        count.get_or_insert_with(new).starved = tenant;
        IS_COUNTING.store(true, Relaxed);
    }
    if lock(&WARNINGS).is_due(now.at) {
        let others = if cause == Cause::ThisProcess { "other threads of this process" } else { "other processes" };
        tracing::warn!(
            target: LOG_TARGET,
            "guests that compute get under a quarter of the CPU time that they need, because {others} are busy and come first: \
             give them the normal priority with `--guest-priority normal` or `set_guest_priority`"
        );
    }
}

/// Whether calls on their callers' threads have to be measured for [`is_ahead`].
pub(super) fn is_counting() -> bool {
    IS_COUNTING.load(Relaxed)
}

/// Counts CPU time on a caller's thread. True if that tenant has had too much of it while another one starved.
pub(super) fn is_ahead(tenant: u64, time: Duration) -> bool {
    let mut count = lock(&COUNT);
    count.take_if(|count| count.began.elapsed() > COUNTING);
    IS_COUNTING.store(count.is_some(), Relaxed);
    count.as_mut().is_some_and(|count| {
        let used = count.used.entry(tenant).or_default();
        *used += time;
        // Moving helps only if short calls are the cause. The server's own work for them can take twice their time.
        let all = || process_time().unwrap_or_default().saturating_sub(count.process);
        *used > AHEAD && tenant != count.starved && count.used.values().sum::<Duration>() > all() / 3
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starvation_gets_a_warning_if_it_lasts_and_then_seldom() {
        let (mut warnings, began) = (Warnings { starving: None, last: None }, Instant::now());
        let seconds = [0, 10, 20].into_iter().chain(30..700);
        let due: Vec<_> = seconds.filter(|second| warnings.is_due(began + Duration::from_secs(*second))).collect();
        assert_eq!(due, [34, 635]);
    }

    #[test]
    fn starvation_needs_long_waits_and_has_a_cause() {
        let (at, zero) = (Instant::now(), Duration::ZERO);
        for ([thread, waited, process], cause) in [
            ([100, 900, 1_900], Some(Cause::ThisProcess)),
            ([100, 900, 400], Some(Cause::OtherProcesses)),
            ([400, 600, 400], None),
            ([1, 20, 1_900], None),
        ] {
            let [thread, waited, process] = [thread, waited, process].map(Duration::from_millis);
            let (earlier, now) = (
                Reading { at, thread: zero, waited: zero, process: zero },
                Reading { at: at + COUNTING, thread, waited, process },
            );
            assert_eq!(now.starvation_since(earlier, 2), cause, "{thread:?}, {waited:?}");
        }
    }
}
