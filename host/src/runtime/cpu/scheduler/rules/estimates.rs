//! What the calls of a guest have needed lately, for each route.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::{Time, count};

/// How many calls of a route are remembered, and how many routes. A guest's history then takes about 64 KiB at most.
const CALLS: usize = 64;
const ROUTES: usize = 32;

/// The CPU time of a route's calls. Only those that have ended by themselves count, so an endless loop changes nothing here.
#[derive(Debug, Clone, Copy)]
pub(super) struct Costs {
    /// The third lowest of a full history and the second highest, so that a single odd call changes nothing.
    pub(super) low: Duration,
    pub(super) high: Duration,
    pub(super) mean: Duration,
    pub(super) last: Duration,
    /// The last call and three quarters of all wait for the host for at least this time.
    pub(super) idle: Duration,
}

/// When its last call ended, the CPU time and the idle time of its calls, and their summary.
type Record = (Time, VecDeque<[Duration; 2]>, Option<Costs>);

#[derive(Debug, Default)]
pub(super) struct History {
    routes: BTreeMap<u64, Record>,
    /// The costs of the route that was forgotten last. If each call has a new route, the next call is like that one.
    forgotten: Option<Costs>,
}

impl History {
    pub(super) fn add(&mut self, route: u64, used: Duration, idle: Duration, now: Time) {
        let (ended, calls, costs) = self.routes.entry(route).or_default();
        calls.truncate(CALLS - 1);
        calls.push_front([used, idle]);
        let column = |at: usize| calls.iter().map(move |call| call[at]);
        let nth = |at, rank| *column(at).collect::<Vec<_>>().select_nth_unstable(rank).1;
        let (low, high) = (nth(0, calls.len() * 2 / CALLS), nth(0, calls.len().saturating_sub(2)));
        let (mean, idle) = (column(0).sum::<Duration>().div_f64(count(calls.len())), nth(1, calls.len() / 4).min(idle));
        (*ended, *costs) = (now, Some(Costs { low, high, mean, last: used, idle }));
        // Cheap routes stay longest, because overload spares only those that it knows.
        let stale = |(ended, _, costs): &Record| now.abs_diff(*ended).as_millis() * costs.map_or(0, |it| it.mean.as_micros());
        let stalest = || self.routes.iter().max_by_key(|(_, route)| stale(route)).map(|(route, _)| *route);
        if let Some(route) = (self.routes.len() > ROUTES).then(stalest).flatten() {
            self.forgotten = self.routes.remove(&route).and_then(|(.., costs)| costs);
        }
    }

    pub(super) fn costs(&self, route: u64) -> Option<Costs> {
        self.routes.get(&route).map_or(self.forgotten, |(.., costs)| *costs)
    }
}
