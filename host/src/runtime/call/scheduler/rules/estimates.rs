//! What the calls of a guest have needed lately, and how fast they are served.

use std::collections::VecDeque;
use std::time::Duration;

/// How many calls are remembered.
const CALLS: usize = 64;

/// What calls need. Only those that have ended by themselves count, so an endless loop changes nothing here.
#[derive(Debug, Clone, Copy)]
pub(super) struct Costs {
    /// A quarter of the calls need at most this processor time.
    pub(super) low: Duration,
    pub(super) mean: Duration,
    /// The second highest, so that one long call changes nothing.
    pub(super) high: Duration,
    pub(super) max: Duration,
    pub(super) last: Duration,
    /// The last call and three quarters of all wait for the host for at least this time.
    pub(super) idle: Duration,
}

impl Costs {
    /// What a call in line needs. Of mixed calls, the cheap ones pass the line.
    pub(super) fn expected(self) -> Duration {
        if self.are_mixed() { self.high } else { self.mean }
    }

    /// Whether many calls are so cheap that it pays to try each one.
    pub(super) fn are_mixed(self) -> bool {
        self.low * 8 < self.high
    }
}

/// The processor time and the idle time of the last calls.
#[derive(Debug, Default)]
pub(super) struct History(VecDeque<[Duration; 2]>);

impl History {
    pub(super) fn add(&mut self, used: Duration, idle: Duration) -> Costs {
        self.0.truncate(CALLS - 1);
        self.0.push_front([used, idle]);
        let column = |at: usize| self.0.iter().map(move |call| call[at]);
        let nth = |at, rank| *column(at).collect::<Vec<_>>().select_nth_unstable(rank).1;
        let calls = self.0.len();
        let mean = column(0).sum::<Duration>() / count(self.0.len());
        Costs {
            low: nth(0, calls / 4),
            high: nth(0, calls.saturating_sub(2)),
            mean,
            max: column(0).fold(used, Duration::max),
            last: used,
            idle: nth(1, calls / 4).min(idle),
        }
    }
}

/// The cores that a guest gets while its calls wait. Other guests and other processes make that less than its quota.
#[derive(Debug, Default)]
pub(super) struct Rate {
    elapsed: Duration,
    served: Duration,
}

impl Rate {
    pub(super) fn add(&mut self, elapsed: Duration, served: Duration) {
        const WINDOW: Duration = Duration::from_secs(2);
        let by = if self.elapsed > WINDOW { 2 } else { 1 };
        *self = Self { elapsed: self.elapsed / by + elapsed, served: self.served / by + served };
    }

    /// It begins at the `allowed` cores, and is never 0.
    pub(super) fn cores(&self, allowed: f64) -> f64 {
        const ASSUMED_SECONDS: f64 = 0.1;
        (self.served.as_secs_f64() + allowed * ASSUMED_SECONDS) / (self.elapsed.as_secs_f64() + ASSUMED_SECONDS)
    }
}

pub(super) fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
