//! Seeded callers that are dropped after a timeout, on a paused clock. They show whether a queue recovers from a disturbance.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

/// The work of an ordinary call.
pub(crate) const WORK: Duration = Duration::from_millis(40);

const SLOW_CALL: u32 = 5;

/// How calls follow each other. The percentages are those of what one holder at a time can serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arrivals {
    /// One by one, at 85 %.
    Even,
    /// Two close together, at 85 %.
    Pairs,
    /// At 300 %.
    Excess,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Workload {
    seed: u32,
    arrivals: Arrivals,
    pub(crate) processes: u32,
    pub(crate) timeout: Duration,
    /// Calls arrive this many times as fast, and this many are slow.
    pub(crate) holders: u32,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Call {
    pub(crate) number: u32,
    pub(crate) process: usize,
    pub(crate) work: Duration,
}

/// What became of the calls that began over one timeout and twice the work after the disturbance.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) served: usize,
    pub(crate) failed: Vec<u32>,
}

impl Outcome {
    pub(crate) fn percent_served(&self) -> usize {
        100 * self.served / (self.served + self.failed.len())
    }
}

impl Workload {
    /// One to four processes, with short and long timeouts.
    pub(crate) fn all(arrivals: Arrivals) -> impl Iterator<Item = Self> {
        let timeout = |seed: u32| WORK * [3, 5, 10][seed as usize % 3];
        (0..12).map(move |seed| Self { seed, arrivals, processes: 1 + seed / 3, timeout: timeout(seed), holders: 1 })
    }

    /// The disturbance is a call that works for longer than the others wait. `perform` returns whether its call was served.
    pub(crate) async fn run(self, perform: impl Fn(Call) -> BoxFuture<'static, bool>) -> Outcome {
        let (mut calls, mut next) = (JoinSet::new(), Instant::now());
        let end = next + 3 * self.timeout + 40 * WORK;
        for number in 0.. {
            let random = crc32fast::hash(format!("{} {number}", self.seed).as_bytes()).wrapping_mul(0x9e37_79b1) >> 8;
            let percent = match self.arrivals {
                Arrivals::Even => 108,
                Arrivals::Pairs if number % 2 == 0 => 216,
                Arrivals::Pairs => 0,
                Arrivals::Excess => 23,
            };
            next += WORK * (percent + random % 21) / 100 / self.holders;
            if next > end {
                break;
            }
            sleep_until(next).await;
            let is_slow = number / self.holders == SLOW_CALL;
            let work = if is_slow { self.timeout + WORK } else { WORK };
            // Half of the slow calls are dropped too.
            let limit = if is_slow && self.seed.is_multiple_of(2) { self.timeout + work } else { self.timeout };
            let call = timeout(limit, perform(Call { number, process: (random / 21 % self.processes) as usize, work }));
            calls.spawn(async move { (number, next, call.await == Ok(true), is_slow.then(Instant::now)) });
        }
        let mut calls = calls.join_all().await;
        let recovered = calls.iter().filter_map(|(.., ended)| *ended).max().unwrap() + self.timeout + 2 * WORK;
        calls.retain(|(_, began, ..)| *began > recovered);
        assert!(calls.len() >= 20, "{self:?} ends too early");
        let failed: Vec<_> = calls.iter().filter(|(_, _, is_served, _)| !is_served).map(|(number, ..)| *number).collect();
        Outcome { served: calls.len() - failed.len(), failed }
    }
}
