//! The calls of one guest that wait for a thread: which is next, and which are refused.
//!
//! Calls rotate. Those whose deadlines are at risk pool their turns in a line, which ends one after the other. So a call that is not at
//! risk has the share that round robin would give it. As in `CoDel`, only a queue that has stood or lost a call shows overload.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::estimates::{Costs, History};
use super::shares::{LEAD, Share, Standing};
use super::{Call, SLICE, Time, count};

/// Stands for the deadline of a call without one: about as long as a person waits for a page.
const PATIENCE: Duration = Duration::from_secs(3);

/// Ten slices. Shorter waits say nothing on a busy machine. A call on an unknown route is assumed to need this long.
const MOMENT: Duration = SLICE.saturating_mul(10);

/// The time between two reviews, for each call. A review takes under 1 µs for each, so it costs under 1 % of a core.
const REVIEW: Duration = Duration::from_micros(100);

/// The least share of an order. Overload may waste two such shares, and still serves 0.8 of the capacity.
const TENTH: f64 = 0.1;

/// The orders in which calls are chosen. A call can be in several.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Calls that others may wait for. They get as much time as all other orders together.
    Urgent,
    Rotation,
    Line,
    /// Calls in line that get turns beside it, new ones first. In overload, only those that may be cheap or have no deadline.
    Spare,
}

/// The parts of the line. Late calls are served newest first.
const BEGUN: u8 = 0;
const WITH_DEADLINE: u8 = 1;
const WITHOUT_DEADLINE: u8 = 2;
const LATE: u8 = 3;

/// Where a call is in each order.
type Keys = [Option<(u8, u64)>; 4];

#[derive(Debug, Default)]
pub(super) struct Queue {
    calls: BTreeMap<u64, (Call, Keys)>,
    orders: [BTreeSet<((u8, u64), u64)>; 4],
    /// The time that each order has had, divided by its weight.
    spent: [Duration; 4],
    places: u64,
    history: History,
    share: Share,
    next_review: Time,
    /// How many times as long as its CPU time a call takes in rotation.
    stretch: f64,
    /// A quarter of what the most expensive route in the queue needs. Refusing a call that needs less would save little.
    cheap: Duration,
    /// The CPU time that calls with deadlines still need, and the longest that one of them has waited.
    backlog: (Duration, Duration),
    /// After how long a waiting call was lost, and until when that is taken for the deadline of all.
    patience: (Duration, Time),
    /// The line has lost a call that it had begun, so it begins them too late. Until then it takes the newest.
    newest_until: Time,
    /// A call was refused or lost. That shows overload for [`PATIENCE`], or until the queue is empty.
    shedding_until: Time,
}

impl Queue {
    pub(super) fn push(&mut self, number: u64, mut call: Call, now: Time) {
        self.shedding_until = if self.is_empty() { now } else { self.shedding_until };
        self.places += 1;
        (call.since, call.place) = (now, call.place.or(Some(self.places)));
        let keys = self.keys(number, &call, now);
        self.reorder(number, Keys::default(), keys);
        self.calls.insert(number, (call, keys));
    }

    pub(super) fn remove(&mut self, number: u64, now: Time) -> Option<Call> {
        let (call, keys) = self.calls.remove(&number)?;
        self.reorder(number, keys, Keys::default());
        Some(Call { queued: call.queued(now), ..call })
    }

    fn reorder(&mut self, number: u64, old: Keys, new: Keys) {
        for ((order, old), new) in self.orders.iter_mut().zip(old).zip(new).filter(|((_, old), new)| old != new) {
            old.map(|key| order.remove(&(key, number)));
            order.extend(new.map(|key| (key, number)));
        }
    }

    /// Takes the call that computes next.
    pub(super) fn pop(&mut self, now: Time) -> Option<(u64, Call)> {
        let rotating = count(self.orders[Order::Rotation as usize].len()) / count(self.calls.len());
        // Until overload shows, the line has a third: with a half, a p95 exceeds 1.25 times that of round robin in the simulation.
        // Without any costs it has that half, because only a call that ends can tell them.
        let line = if self.is_overloaded(now) { 1.0 - TENTH } else { 1.0 / if self.cheap.is_zero() { 2.0 } else { 3.0 } };
        let pooled = (1.0 - rotating).max(TENTH);
        let weights = [1.0, rotating.max(TENTH), pooled * line, pooled * (1.0 - line)];
        let orders = [Order::Urgent, Order::Rotation, Order::Line, Order::Spare].into_iter();
        let firsts = orders.filter_map(|order| Some((order, *self.orders[order as usize].first()?)));
        let (order, ((part, _), number)) = firsts.min_by_key(|(order, _)| self.spent[*order as usize])?;
        // An order saves up two slices, or it would lose its share whenever its only call computes.
        self.spent = self.spent.map(|spent| spent.max(self.spent[order as usize].saturating_sub(SLICE * 2)));
        let (call, is_first) = (self.remove(number, now)?, order == Order::Line && part != LATE);
        Some((number, Call { chosen_by: Some((order, weights[order as usize])), is_begun: call.is_begun || is_first, ..call }))
    }

    /// A call has had a turn. If it then waits for the host, it keeps its place until it has had a whole slice.
    pub(super) fn charge(&mut self, call: &mut Call, used: Duration, has_yielded: bool) {
        if let Some((order, weight)) = call.chosen_by {
            self.spent[order as usize] += used.div_f64(weight);
        }
        let slices = |time: Duration| time.as_micros() / SLICE.as_micros();
        call.place = call.place.filter(|_| !has_yielded && slices(call.used + used) == slices(call.used));
        (call.used, call.has_waited, call.is_begun) = (call.used + used, !has_yielded, call.is_begun && has_yielded);
    }

    /// A call has ended by itself, or else by its deadline or its caller. One that needed more than usual says nothing of overload.
    pub(super) fn end(&mut self, call: &Call, has_finished: bool, now: Time) {
        if has_finished {
            return self.history.add(call.terms.route, call.used, call.idle, now);
        }
        let (age, costs) = (now.saturating_sub(call.arrived), self.history.costs(call.terms.route));
        self.newest_until = if call.is_begun { now + age.min(PATIENCE) } else { self.newest_until };
        if call.queued > MOMENT.max(age / 4) && call.used <= costs.map_or(MOMENT, |costs| costs.high.max(MOMENT)) {
            self.shedding_until = now + PATIENCE;
            let was_given_up = call.terms.limit.is_none_or(|limit| age + MOMENT < limit);
            self.patience = if was_given_up { (age, now + age.min(PATIENCE)) } else { self.patience };
        }
    }

    /// Whether a new call is refused. It has at least a quarter of its time for the queue, however long others wait for the host.
    pub(super) fn refuses(&mut self, limit: Duration, route: u64, now: Time) -> bool {
        let costs = self.history.costs(route).filter(|_| count(self.calls.len()) > self.share.cores.ceil());
        let Some(costs) = costs.filter(|costs| costs.low > self.cheap) else { return false };
        let (left, (work, longest_wait)) = (limit.saturating_sub(costs.idle).max(limit / 4), self.backlog);
        let (fits, has_stood) = (left.mul_f64(self.share.cores), longest_wait > left / 4);
        // Once it sheds load, it takes only half of what fits. That leaves room for errors of the estimate.
        let refuses = (has_stood && work > fits) || (now < self.shedding_until && work > fits / 2);
        self.shedding_until = if refuses { now + PATIENCE } else { self.shedding_until };
        self.backlog.0 += if refuses { Duration::ZERO } else { costs.mean };
        refuses
    }

    /// Judges all calls again, if that is due. In overload, it takes those that have not started and have no time left.
    pub(super) fn review(&mut self, share: Share, now: Time) -> Vec<u64> {
        if now < self.next_review {
            return Vec::new();
        }
        let (mut calls, mut refused, sheds) = (std::mem::take(&mut self.calls), Vec::new(), self.is_overloaded(now));
        let means = calls.values().filter_map(|(call, _)| Some(self.history.costs(call.terms.route)?.mean));
        (self.cheap, self.backlog) = (means.max().unwrap_or_default() / 4, Default::default());
        (self.share, self.stretch) = (share, count(calls.len()) / share.cores);
        self.next_review = now + REVIEW.mul_f64(count(calls.len()));
        for (&number, (call, keys)) in &mut calls {
            let (costs, new) = (self.history.costs(call.terms.route), self.keys(number, call, now));
            self.reorder(number, std::mem::replace(keys, new), new);
            let has_no_time = |limit: Duration| self.next_review + MOMENT.min(limit / 4) >= call.arrived + limit;
            refused.extend((sheds && call.terms.is_refusable && call.terms.limit.is_some_and(has_no_time)).then_some(number));
            let counts = |it: &Costs| call.limit(now).is_some() && call.used <= it.high && !matches!(new[2], Some((LATE, _)));
            if let Some(costs) = costs.filter(counts) {
                // The mean may be that of other calls than those in the queue.
                let work = costs.mean.min(costs.last).saturating_sub(call.used);
                self.backlog = (self.backlog.0 + work, self.backlog.1.max(call.queued(now)));
            }
        }
        self.calls = calls;
        self.shedding_until = if refused.is_empty() { self.shedding_until } else { now + PATIENCE };
        refused.into_iter().filter(|number| self.remove(*number, now).is_some()).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn standing(&self) -> Standing {
        let first = self.orders[Order::Line as usize].first();
        match first.and_then(|((part, _), number)| Some((*part, &self.calls.get(number)?.0))) {
            None => Standing::Safe,
            Some((BEGUN, call)) if call.used < LEAD => Standing::Ending,
            Some((LATE, _)) if self.orders[Order::Rotation as usize].is_empty() => Standing::Late,
            // That leaves it a fifth of its time until it is late.
            Some((_, call)) if call.queued(self.next_review) > call.terms.limit.unwrap_or(PATIENCE) * 2 / 5 => Standing::Due,
            Some(_) => Standing::AtRisk,
        }
    }

    fn is_overloaded(&self, now: Time) -> bool {
        self.share.is_crowded || now < self.shedding_until
    }

    /// The time that a call has: until its deadline, or until clients give up.
    fn time(&self, call: &Call, now: Time) -> Option<Duration> {
        call.limit(now).into_iter().chain((now < self.patience.1).then_some(self.patience.0)).min()
    }

    fn keys(&self, number: u64, call: &Call, now: Time) -> Keys {
        let (costs, place) = (self.history.costs(call.terms.route), call.place.map(|place| (1, place)));
        let (urgent, need) = (place.filter(|_| call.terms.is_urgent), costs.map_or(MOMENT, |costs| costs.mean).max(call.used));
        // A deadline is at risk if rotation would take half of it. The other half is for the line.
        let fits = call.queued(now) + need.mul_f64(self.stretch) < self.time(call, now).unwrap_or(PATIENCE) / 2;
        let is_safe = !call.is_begun && (fits || need <= self.cheap) && (costs.is_some() || !self.share.is_crowded);
        if is_safe || call.used > self.allowance(call, costs) {
            return [urgent, place, None, None];
        }
        let by_age = if now < self.newest_until && self.is_overloaded(now) { !number } else { number };
        let line = match call.limit(now) {
            _ if call.is_begun => (BEGUN, number),
            _ if self.is_late(call, costs, now) => (LATE, !number),
            Some(_) => (WITH_DEADLINE, by_age),
            None => (WITHOUT_DEADLINE, by_age),
        };
        // A call whose wait has just ended may have got a lock, which only its next turn shows.
        let may_be_cheap = call.has_waited || costs.is_none_or(|costs| costs.low <= self.cheap && call.used < costs.low * 2);
        let is_spared = !self.is_overloaded(now) || may_be_cheap || call.limit(now).is_none();
        [urgent, None, Some(line), if call.used.is_zero() { Some((0, !number)) } else { place }.filter(|_| is_spared)]
    }

    /// After this much CPU time a call may be a loop, and rotates again. The line is then held up for a quarter of a short deadline,
    /// or for twice as long as by a usual call. Without costs, only a call that runs to its end can tell what is usual.
    fn allowance(&self, call: &Call, costs: Option<Costs>) -> Duration {
        let (time, speed) = (call.terms.limit.unwrap_or(PATIENCE), self.share.speed);
        costs.map_or(time.mul_f64(speed), |costs| (time.min(PATIENCE).mul_f64(speed) / 4).max(costs.high * 2))
    }

    /// Whether a call would probably fail, even if the line began with it now. Half as much again as a long call allows for the other
    /// orders. Costs are those of survivors, so in overload no call may wait much longer than the half that puts it at risk.
    fn is_late(&self, call: &Call, costs: Option<Costs>, now: Time) -> bool {
        let (Some(time), speed @ f64::MIN_POSITIVE..) = (self.time(call, now), self.share.speed) else { return false };
        let need = |it: Costs| it.high.saturating_sub(call.used).div_f64(speed) * 3 / 2 + it.idle * call.idle.is_zero().into();
        ((costs.is_none() || self.is_overloaded(now)) && call.queued(now) > time * 3 / 5)
            || now + costs.map_or(Duration::ZERO, need).min(time * 3 / 4) > call.arrived + time
    }
}
