//! The work that the waiting calls of a guest have to do within one of their time limits.
//!
//! A deadline bounds all of a call. The limit for a response bounds only the work before that response, so the rest of a stream is
//! no part of that backlog.

use std::time::Duration;

use super::Call;
use super::estimates::{Costs, History};

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// What calls have needed for the work that the limit bounds.
    pub(super) history: History,
    /// A quarter of what the most expensive route in the queue needs. Refusing a call that needs less would save little.
    pub(super) cheap: Duration,
    /// The CPU time that the calls with this limit still need.
    work: Duration,
    longest_wait: Duration,
}

impl Backlog {
    /// Begins a new count. `highest` is the mean cost of the most expensive route in the queue.
    pub(super) fn reset(&mut self, highest: Option<Duration>) {
        (self.cheap, self.work, self.longest_wait) = (highest.unwrap_or_default() / 4, Duration::ZERO, Duration::ZERO);
    }

    /// Counts a call that has `waited` for threads, unless it has already needed more than usual.
    pub(super) fn count(&mut self, call: &Call, waited: Duration) {
        if let Some(costs) = self.history.costs(call.terms.route).filter(|costs| call.used <= costs.high) {
            // The mean may be that of other calls than those in the queue.
            self.work += costs.mean.min(costs.last).saturating_sub(call.used);
            self.longest_wait = self.longest_wait.max(waited);
        }
    }

    /// Whether a new call would miss its `limit`. A quarter of that time is the least that is left to the queue, and the wait that rules
    /// out a burst.
    pub(super) fn refuses(&self, route: u64, limit: Duration, cores: f64, is_shedding: bool) -> bool {
        let Some(costs) = self.refusable_costs(route) else { return false };
        let left = limit.saturating_sub(costs.idle).max(limit / 4);
        let (fits, has_stood) = (left.mul_f64(cores), self.longest_wait > left / 4);
        // A queue that sheds load takes only half of what fits. That leaves room for errors of the estimate.
        (has_stood && self.work > fits) || (is_shedding && self.work > fits / 2)
    }

    /// Counts a new call until the next review does.
    pub(super) fn admit(&mut self, route: u64) {
        self.work += self.refusable_costs(route).map_or(Duration::ZERO, |costs| costs.mean);
    }

    fn refusable_costs(&self, route: u64) -> Option<Costs> {
        self.history.costs(route).filter(|costs| costs.low > self.cheap)
    }
}
