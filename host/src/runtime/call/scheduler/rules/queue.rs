//! The calls of one guest that wait for a thread: which is next, and which are refused.
//!
//! No single order suits all loads, and nobody knows what a call will need. So four [orders](Order) share the guest's time.
//!
//! As in `CoDel`, only a queue that has stood for a while shows overload. An estimate alone refuses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::estimates::{Costs, History, Rate, count};
use super::{Call, Share, Time};

/// The most work in line that is still shared freely, and the allowance of a call without a deadline.
const SECOND: Duration = Duration::from_secs(1);

/// The least time for which costs are believed while no call ends.
const MEMORY: Duration = Duration::from_secs(10);

/// A few turns. Shorter times say nothing on a busy machine.
const MOMENT: Duration = Duration::from_millis(50);

/// The ways to choose the next call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Calls that others may wait for, in rotation.
    Urgent,
    /// The call that has computed least, so that short calls pass long ones.
    Shortest,
    /// One call after the other, so that they do not all miss their deadlines together.
    Line,
    /// The call whose last turn is longest ago, so that none stands still.
    Rotation,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    calls: BTreeMap<u64, Call>,
    /// Calls that the line has begun to serve.
    begun: BTreeSet<u64>,
    /// Its further calls, without those that are late or have used up their allowance.
    line: BTreeSet<u64>,
    used_in_line: Duration,
    /// The same for calls without a deadline. They can wait, so they cause no refusal.
    batch: BTreeSet<u64>,
    /// Calls that left the line while no costs were known. They return with the first costs, or their work would count for nothing.
    guessed_late: BTreeSet<u64>,
    /// The numbers are inverted, so that the newest of equal calls is first.
    by_use: BTreeSet<(Duration, u64)>,
    rotation: BTreeSet<(Time, u64)>,
    urgent: BTreeSet<(Time, u64)>,
    woken: BTreeSet<(Time, u64)>,
    /// By their deadlines.
    refusable: BTreeSet<(Time, u64)>,
    /// The time that each order has had, divided by its weight.
    spent: [Duration; 4],
    history: History,
    costs: Option<Costs>,
    costs_until: Time,
    rate: Rate,
    now: Time,
    /// Whether a call was refused since the line was last empty.
    is_shedding: bool,
    /// Calls have waited in vain. The oldest ones are likely to be given up next, so the line takes the newest.
    losing_until: Time,
    /// A call has used up its allowance, and none has ended since. Those that came with it may be loops too.
    suspects_loops: bool,
    /// A call was lost although it had its time. More such calls may follow, and would waste the time of the line.
    looping_until: Time,
}

/// Events.
impl Queue {
    /// Precedes every other event.
    pub(super) fn advance(&mut self, now: Time) {
        if !self.is_empty() {
            self.rate.add(now.saturating_sub(self.now), Duration::ZERO);
        } else if now > self.now + SECOND {
            self.rate = Rate::default();
        }
        if now > self.costs_until && self.costs.take().is_some() {
            self.history = History::default();
        }
        self.now = now;
    }

    pub(super) fn push(&mut self, number: u64, mut call: Call, share: Share) {
        call.since = self.now;
        if call.used > self.allowance(&call, share) {
            self.suspects_loops |= std::mem::take(&mut call.is_begun);
        } else if call.is_begun {
            self.begun.insert(number);
        } else if call.terms.limit.is_none() {
            self.batch.insert(number);
        } else {
            self.line.insert(number);
            self.used_in_line += call.used;
        }
        self.by_use.insert((call.used, !number));
        match call.deadline().filter(|_| call.terms.is_refusable) {
            Some(deadline) => self.refusable.insert((deadline, number)),
            None => self.rotation.insert((call.since, number)),
        };
        if call.terms.is_urgent {
            self.urgent.insert((call.since, number));
        } else if call.was_woken {
            self.woken.insert((call.since, number));
        }
        self.calls.insert(number, call);
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Call> {
        self.leave_line(number);
        let mut call = self.calls.remove(&number)?;
        self.batch.remove(&number);
        self.guessed_late.remove(&number);
        self.begun.remove(&number);
        self.by_use.remove(&(call.used, !number));
        self.rotation.remove(&(call.since, number));
        self.woken.remove(&(call.since, number));
        self.urgent.remove(&(call.since, number));
        self.refusable.remove(&(call.deadline().unwrap_or_default(), number));
        self.is_shedding &= !self.line.is_empty() || !self.refusable.is_empty();
        call.queued += self.now.saturating_sub(call.since);
        Some(call)
    }

    /// Takes the call that computes next.
    pub(super) fn pop(&mut self, share: Share) -> Option<(u64, Call)> {
        let (least, shortest) = self.by_use.first().map(|(used, number)| (*used, !number))?;
        let rotation = self.rotation.first().map(|(_, number)| *number);
        // If most calls are urgent, none is.
        let are_few = |some: &&BTreeSet<_>| some.len() <= self.calls.len().div_ceil(2);
        let urgent = [&self.urgent, &self.woken].into_iter().filter(are_few).find_map(BTreeSet::first);
        let choices = [
            (Order::Urgent, 16, urgent.map(|(_, number)| *number)),
            (Order::Shortest, self.weight_of_shortest(least, share), Some(shortest)),
            (Order::Line, 16, self.next_in_line(share).or(rotation).or(Some(shortest))),
            (Order::Rotation, 1, rotation),
        ];
        let choices = choices.into_iter().filter_map(|(order, weight, number)| Some((order, weight, number?)));
        let (order, weight, number) = choices.filter(|choice| choice.1 > 0).min_by_key(|choice| self.spent[choice.0 as usize])?;
        // An order saves nothing up while it has no call.
        self.spent = self.spent.map(|spent| spent.max(self.spent[order as usize]));
        let is_first = order == Order::Line && (self.line.contains(&number) || self.batch.contains(&number));
        Some((number, Call { chosen_by: Some((order, weight)), is_first, ..self.remove(number)? }))
    }

    /// A call has had a turn.
    pub(super) fn charge(&mut self, call: &mut Call, used: Duration) {
        if let Some((order, weight)) = call.chosen_by {
            self.spent[order as usize] += used / weight;
        }
        if !self.is_empty() {
            self.rate.add(Duration::ZERO, used);
        }
        call.used += used;
    }

    /// A call has ended by itself.
    pub(super) fn finished(&mut self, call: &Call) {
        self.costs = Some(self.history.add(call.used, call.idle));
        for number in std::mem::take(&mut self.guessed_late) {
            self.line.insert(number);
            self.used_in_line += self.calls.get(&number).map_or(Duration::ZERO, |call| call.used);
        }
        self.costs_until = self.now + MEMORY.max(self.now.saturating_sub(call.arrived) * 2);
        self.suspects_loops = false;
    }

    /// A call was ended by its deadline or by its caller.
    pub(super) fn lost(&mut self, call: &Call, share: Share) {
        let age = self.now.saturating_sub(call.arrived);
        let was_given_up = call.deadline().is_none_or(|deadline| self.now + MOMENT < deadline);
        let blames_line = match self.costs {
            Some(costs) => call.used <= costs.max && (was_given_up || call.is_begun),
            None => call.used < age.mul_f64(share.cores.min(1.0)) / 8,
        };
        if blames_line && call.queued > MOMENT.max(age / 4) {
            self.losing_until = self.losing_until.max(self.now + age.min(MEMORY));
        } else if self.costs.is_none_or(|costs| call.used > costs.max) {
            self.looping_until = self.now + MEMORY;
        }
    }

    /// Whether a new call with this time limit is refused.
    pub(super) fn refuses(&mut self, limit: Duration, share: Share) -> bool {
        let Some(costs) = self.costs.filter(|costs| !costs.are_mixed() && !self.suspects_loops) else { return false };
        let (left, backlog) = (limit.saturating_sub(costs.idle).max(limit / 4), self.backlog(costs.mean, share));
        let has_stood = self.oldest().is_some_and(|call| call.queued + self.now.saturating_sub(call.since) > left / 4);
        // The mean may be that of other calls than those in line.
        self.is_shedding |= has_stood && backlog.min(self.backlog(costs.last, share)) > left;
        // A line that just fits would leave no room for errors of the estimate.
        self.is_shedding && backlog > left / 2 && self.line.len() > share.threads
    }

    /// Takes a call that has not started, and has no time left even if it is a cheap one.
    pub(super) fn pop_refused(&mut self, share: Share) -> Option<(u64, Call)> {
        let (costs, &(deadline, number)) = (self.costs?, self.refusable.first()?);
        let need = (self.time_for(costs.low, share) + costs.idle).max(MOMENT).min(self.calls.get(&number)?.terms.limit? / 4);
        if self.now + need < deadline || !(self.is_shedding || self.calls.len() > share.threads) {
            return None;
        }
        self.is_shedding = true;
        Some((number, self.remove(number)?))
    }
}

/// Decisions.
impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// The processor time that would be wasted if the line did not go on with its call.
    pub(super) fn at_stake(&self) -> Duration {
        self.begun.first().and_then(|number| self.calls.get(number)).map_or(Duration::ZERO, |call| call.used)
    }

    fn next_in_line(&mut self, share: Share) -> Option<u64> {
        while let Some(call) = self.oldest()
            && self.is_late(call, share)
        {
            let number = *self.line.first()?;
            self.leave_line(number);
            if self.costs.is_none() {
                self.guessed_late.insert(number);
            }
        }
        let can_wait = self.oldest().is_none_or(|call| call.queued + self.now.saturating_sub(call.since) < MOMENT);
        let is_older = self.batch.first().is_some_and(|batch| self.line.first().is_none_or(|first| batch < first));
        let line = if can_wait && is_older { &self.batch } else { &self.line };
        let next = if self.now < self.losing_until || self.suspects_loops { line.last() } else { line.first() };
        self.begun.first().or(next).copied()
    }

    fn leave_line(&mut self, number: u64) {
        if self.line.remove(&number) {
            self.used_in_line -= self.calls.get(&number).map_or(Duration::ZERO, |call| call.used);
        }
    }

    fn oldest(&self) -> Option<&Call> {
        self.calls.get(self.line.first()?)
    }

    /// The longer the line is, the more of these turns go to calls that never end.
    fn weight_of_shortest(&self, used: Duration, share: Share) -> u32 {
        let relaxed = self.oldest().and_then(|call| call.terms.limit).map_or(SECOND, |limit| SECOND.min(limit / 3));
        match self.costs {
            Some(costs) if costs.are_mixed() && used <= costs.low * 2 => 3,
            Some(_) if self.is_shedding => 0,
            _ if self.now < self.losing_until => 1,
            _ if self.now < self.looping_until && self.calls.len() <= 4 * share.threads => 128,
            Some(costs) if self.backlog(costs.mean, share) + self.batch_time(costs, share) > relaxed => 1,
            _ => 16,
        }
    }

    /// How long a call can compute before it loses its place in line.
    fn allowance(&self, call: &Call, share: Share) -> Duration {
        let Some(costs) = self.costs else { return call.terms.limit.unwrap_or(SECOND) };
        call.terms.limit.map_or(SECOND, |limit| SECOND.min(limit / 4)).mul_f64(share.cores.min(1.0)).max(costs.high * 2)
    }

    /// Whether a usual call would probably miss this one's deadline.
    fn is_late(&self, call: &Call, share: Share) -> bool {
        let Some(limit) = call.terms.limit else { return false };
        let need = self.costs.map_or(limit, |costs| {
            self.time_for(costs.expected().saturating_sub(call.used) * 3 / 2, share) + costs.idle.saturating_sub(call.idle)
        });
        self.now + need.min(limit * 3 / 4) > call.arrived + limit
    }

    /// How long the calls in line will take.
    fn backlog(&self, each: Duration, share: Share) -> Duration {
        let work = each * count(self.line.len());
        work.saturating_sub(self.used_in_line).div_f64(self.rate.cores(share.cores))
    }

    fn batch_time(&self, costs: Costs, share: Share) -> Duration {
        (costs.mean * count(self.batch.len())).div_f64(self.rate.cores(share.cores))
    }

    /// How long one call takes for this work.
    fn time_for(&self, work: Duration, share: Share) -> Duration {
        work.div_f64(self.rate.cores(share.cores)) * count(share.threads)
    }
}
