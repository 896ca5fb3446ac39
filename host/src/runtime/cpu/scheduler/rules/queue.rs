//! The calls of one guest that wait for a thread: which is next, and which are refused.
//!
//! Calls rotate. Those whose deadlines are at risk pool their turns in a line, which ends one after the other. So a call that is not at
//! risk has the share that round robin would give it. As in `CoDel`, only a queue that has stood or lost a call shows overload.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::estimates::{Costs, History};
use super::shares::{Share, Standing};
use super::{Call, SLICE, Time, count};

/// Stands for the deadline of a call without one: about as long as a person waits for a page.
const PATIENCE: Duration = Duration::from_secs(3);

/// Ten slices. Shorter waits say nothing on a busy machine. A call on an unknown route is assumed to need this long.
const MOMENT: Duration = SLICE.saturating_mul(10);

/// The time between two reviews, for each call. A hundred calls are reviewed at each tick, and a longer queue costs no more.
const REVIEW: Duration = Duration::from_micros(100);

/// The least share of an order. Overload may waste two such shares, and still serves 0.8 of the capacity.
const TENTH: f64 = 0.1;

/// The orders in which calls are chosen. Urgent calls get as much time as all others. A fourth order gives calls in line spare turns
/// beside it: in overload, only those that may be cheap or holders, or have no deadline.
const URGENT: usize = 0;
const ROTATION: usize = 1;
const LINE: usize = 2;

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
        let rotating = count(self.orders[ROTATION].len()) / count(self.calls.len());
        // Before overload, the line gets a third of the pooled turns: a half makes a p95 exceed 1.25 times that of round robin.
        // It gets that half while no costs are known, because only a call that ends shows them.
        let line = if self.is_overloaded(now) { 1.0 - TENTH } else { 1.0 / if self.cheap.is_zero() { 2.0 } else { 3.0 } };
        let pooled = (1.0 - rotating).max(TENTH);
        let weights = [1.0, rotating.max(TENTH), pooled * line, pooled * (1.0 - line)];
        let firsts = self.orders.iter().enumerate().filter_map(|(order, calls)| Some((order, *calls.first()?)));
        let (order, ((part, _), number)) = firsts.min_by_key(|(order, _)| self.spent[*order])?;
        // An order saves up two slices, or it would lose its share whenever its only call computes.
        self.spent = self.spent.map(|spent| spent.max(self.spent[order].saturating_sub(SLICE * 2)));
        let (call, is_first) = (self.remove(number, now)?, order == LINE && part != LATE);
        Some((number, Call { chosen_by: Some((order, weights[order])), is_begun: call.is_begun || is_first, ..call }))
    }

    /// A call has had a turn. If it then waits for the host, it keeps its place until it has had a whole slice.
    pub(super) fn charge(&mut self, call: &mut Call, used: Duration, has_yielded: bool) {
        if let Some((order, weight)) = call.chosen_by {
            self.spent[order] += used.div_f64(weight);
        }
        let slices = |time: Duration| time.as_micros() / SLICE.as_micros();
        call.place = call.place.filter(|_| !has_yielded && slices(call.used + used) == slices(call.used));
        (call.used, call.has_waited, call.is_begun) = (call.used + used, !has_yielded, call.is_begun && has_yielded);
    }

    /// A call has ended by itself, or else by its deadline or its caller. A loss shows overload if the call needed no more than usual,
    /// and was in the queue for a quarter of its life: a slow upstream is not the cause then. Only a missed deadline causes refusals.
    pub(super) fn end(&mut self, call: &Call, has_finished: bool, now: Time) {
        if has_finished {
            return self.history.add(call.terms.route, call.used, call.idle, now);
        }
        let (age, costs) = (now.saturating_sub(call.arrived), self.history.costs(call.terms.route));
        self.newest_until = if call.is_begun { now + age.min(PATIENCE) } else { self.newest_until };
        match call.terms.limit {
            _ if call.queued <= MOMENT.max(age / 4) || call.used > costs.map_or(MOMENT, |it| it.high.max(MOMENT)) => {}
            Some(limit) if age + MOMENT >= limit => self.shedding_until = now + PATIENCE,
            _ => self.patience = (age, now + age.min(PATIENCE)),
        }
    }

    /// Whether a new call is refused. A quarter of its time is the least that is left to the queue, and the wait that rules out a burst.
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

    /// Judges all calls again, if that is due. A long queue refuses unstarted calls in the last moment or quarter of their time.
    pub(super) fn review(&mut self, share: Share, now: Time) -> Vec<u64> {
        if now < self.next_review {
            return Vec::new();
        }
        let (is_overloaded, is_long) = (self.is_overloaded(now), count(self.calls.len()) > share.cores.ceil());
        let (mut calls, mut refused) = (std::mem::take(&mut self.calls), Vec::new());
        let means = calls.values().filter_map(|(call, _)| Some(self.history.costs(call.terms.route)?.mean));
        (self.cheap, self.backlog) = (means.max().unwrap_or_default() / 4, Default::default());
        (self.share, self.stretch) = (share, count(calls.len().max(1)) / share.cores);
        self.next_review = now + REVIEW.mul_f64(count(calls.len()));
        for (&number, (call, keys)) in &mut calls {
            let (costs, new) = (self.history.costs(call.terms.route), self.keys(number, call, now));
            self.reorder(number, std::mem::replace(keys, new), new);
            let has_no_time = |limit: Duration| self.next_review + MOMENT.min(limit / 4) >= call.arrived + limit;
            let sheds = costs.is_some() && (is_overloaded || is_long);
            refused.extend((sheds && call.terms.is_refusable && call.terms.limit.is_some_and(has_no_time)).then_some(number));
            let counts = |it: &Costs| call.limit(now).is_some() && call.used <= it.high && !matches!(new[LINE], Some((LATE, _)));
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
        let first = |order: usize| self.orders[order].first().and_then(|(key, number)| Some((key.0, &self.calls.get(number)?.0)));
        let costs = first(ROTATION).and_then(|(_, call)| self.history.costs(call.terms.route).filter(|_| call.used < SLICE));
        match first(LINE) {
            _ if costs.is_some_and(|costs| costs.mean <= SLICE) => Standing::Cheap,
            Some((BEGUN, _)) => Standing::Ending,
            Some(_) if self.orders[URGENT..=ROTATION].iter().any(|order| !order.is_empty()) => Standing::Safe,
            Some((LATE, _)) => Standing::Late,
            // After three fifths of its time, it is late.
            Some((_, call)) if call.queued(self.next_review) > call.terms.limit.unwrap_or(PATIENCE) * 2 / 5 => Standing::Due,
            first => first.map_or(Standing::Safe, |_| Standing::AtRisk),
        }
    }

    fn is_overloaded(&self, now: Time) -> bool {
        self.share.is_crowded || now < self.shedding_until.max(self.patience.1)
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
        let is_overloaded = self.is_overloaded(now);
        let by_age = if now < self.newest_until && is_overloaded { !number } else { number };
        let line = match call.limit(now) {
            _ if call.is_begun => (BEGUN, number),
            _ if self.is_late(call, costs, now) => (LATE, !number),
            Some(_) => (WITH_DEADLINE, by_age),
            None => (WITHOUT_DEADLINE, by_age),
        };
        // A call whose wait has just ended may have got a lock, which only its next turn shows. A cheap one has a margin of 100 %.
        let may_be_cheap = costs.is_none_or(|costs| costs.low <= self.cheap && call.used < costs.low * 2);
        let first =
            call.place.filter(|_| is_overloaded && (call.has_waited || call.limit(now).is_none())).map(|place| (0, place));
        let spare = if call.used.is_zero() { Some((0, !number)) } else { place }.filter(|_| may_be_cheap || !is_overloaded);
        [urgent, None, Some(line), first.or(spare)]
    }

    /// After this much CPU time, a call may be a loop and rotates again: twice that of a long call, or a quarter of a short deadline,
    /// which leaves the line time for others. On an unknown route, it may go on until its deadline.
    fn allowance(&self, call: &Call, costs: Option<Costs>) -> Duration {
        let (time, speed) = (call.terms.limit.unwrap_or(PATIENCE), self.share.speed);
        costs.map_or(time.mul_f64(speed), |costs| (time.min(PATIENCE).mul_f64(speed) / 4).max(costs.high * 2))
    }

    /// Whether a call would probably fail, even if the line began with it now. It needs 1.5 times a long call, because other orders
    /// take time too, but has a chance in the first quarter of its time. Without reliable costs, it is late soon after it is at risk.
    fn is_late(&self, call: &Call, costs: Option<Costs>, now: Time) -> bool {
        let (Some(time), speed @ f64::MIN_POSITIVE..) = (self.time(call, now), self.share.speed) else { return false };
        let need = |it: Costs| it.high.saturating_sub(call.used).div_f64(speed) * 3 / 2 + it.idle * call.idle.is_zero().into();
        ((costs.is_none() || self.is_overloaded(now)) && call.queued(now) > time * 3 / 5)
            || now + costs.map_or(Duration::ZERO, need).min(time * 3 / 4) > call.arrived + time
    }
}
