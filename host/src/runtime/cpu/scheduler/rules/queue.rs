//! The calls of one guest that wait for a thread: which is next, and which are refused.
//!
//! Calls rotate. Those whose deadlines are at risk pool their turns in a line, which ends one after the other. So a call that is not at
//! risk has the share that round robin would give it. As in `CoDel`, only a queue that has stood or lost a call shows overload.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::estimates::{Costs, History};
use super::orders::{Order, Orders, Part, Position, Sequence, SpareTurn};
use super::shares::{Share, Standing};
use super::{Arrival, Call, SLICE, Time, count};

/// Stands for the deadline of a call without one: about as long as a person waits for a page.
const PATIENCE: Duration = Duration::from_secs(3);

/// Ten slices. Shorter waits say nothing on a busy machine. A call on an unknown route is assumed to need this long.
const MOMENT: Duration = SLICE.saturating_mul(10);

/// The time between two reviews, for each call. A hundred calls are reviewed at each tick, and a longer queue costs no more.
const REVIEW: Duration = Duration::from_micros(100);

/// The least share of an order. Overload may waste two such shares, and still serves 0.8 of the capacity.
const TENTH: f64 = 0.1;

#[derive(Debug, Default)]
pub(super) struct Queue {
    calls: BTreeMap<Arrival, (Call, Position)>,
    orders: Orders,
    history: History,
    share: Share,
    next_review: Time,
    /// How many times as long as its CPU time a call takes in rotation.
    stretch: f64,
    /// A quarter of what the most expensive route in the queue needs. Refusing a call that needs less would save little.
    cheap: Duration,
    backlog: Backlog,
    impatience: Impatience,
    /// The line has lost a call that it had begun, so it begins them too late. Until then it takes the newest.
    newest_until: Time,
    /// A call was refused or lost. That shows overload for [`PATIENCE`], or until the queue is empty.
    shedding_until: Time,
}

/// The waiting calls that have a time limit.
#[derive(Debug, Clone, Copy, Default)]
struct Backlog {
    /// The CPU time that they still need.
    work: Duration,
    longest_wait: Duration,
}

/// A client has given up a waiting call `after` this time. That counts as the deadline of all calls `until` then.
#[derive(Debug, Clone, Copy, Default)]
struct Impatience {
    after: Duration,
    until: Time,
}

impl Queue {
    pub(super) fn push(&mut self, number: Arrival, mut call: Call, now: Time) {
        self.shedding_until = if self.is_empty() { now } else { self.shedding_until };
        (call.since, call.place) = (now, call.place.or_else(|| Some(self.orders.next_place())));
        let position = self.position(number, &call, now);
        self.orders.move_call(number, Position::default(), position);
        self.calls.insert(number, (call, position));
    }

    pub(super) fn remove(&mut self, number: Arrival, now: Time) -> Option<Call> {
        let (call, position) = self.calls.remove(&number)?;
        self.orders.move_call(number, position, Position::default());
        Some(Call { queued: call.queued(now), ..call })
    }

    /// Takes the call that computes next.
    pub(super) fn pop(&mut self, now: Time) -> Option<(Arrival, Call)> {
        let (order, number) = self.orders.choose()?;
        let (weight, begins) = (self.weight(order, now), order == Order::Line && self.orders.front() != Some(Part::Late));
        let call = self.remove(number, now)?;
        Some((number, Call { chosen_by: Some((order, weight)), is_begun: call.is_begun || begins, ..call }))
    }

    /// Urgent calls get as much time as all others. Calls at risk pool the time that they would get in rotation.
    fn weight(&self, order: Order, now: Time) -> f64 {
        let rotating = count(self.orders.rotating()) / count(self.calls.len());
        // Before overload, the line gets a third of the pooled turns: a half makes a p95 exceed 1.25 times that of round robin.
        // It gets that half while no costs are known, because only a call that ends shows them.
        let line = if self.is_overloaded(now) { 1.0 - TENTH } else { 1.0 / if self.cheap.is_zero() { 2.0 } else { 3.0 } };
        let pooled = (1.0 - rotating).max(TENTH);
        match order {
            Order::Urgent => 1.0,
            Order::Rotation => rotating.max(TENTH),
            Order::Line => pooled * line,
            Order::Spare => pooled * (1.0 - line),
        }
    }

    /// A call has had a turn. If it then waits for the host, it keeps its place until it has had a whole slice.
    pub(super) fn charge(&mut self, call: &mut Call, used: Duration, has_yielded: bool) {
        if let Some((order, weight)) = call.chosen_by {
            self.orders.charge(order, weight, used);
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
            _ => self.impatience = Impatience { after: age, until: now + age.min(PATIENCE) },
        }
    }

    /// Whether a new call is refused. A quarter of its time is the least that is left to the queue, and the wait that rules out a burst.
    pub(super) fn refuses(&mut self, limit: Duration, route: u64, now: Time) -> bool {
        let costs = self.history.costs(route).filter(|_| count(self.calls.len()) > self.share.cores.ceil());
        let Some(costs) = costs.filter(|costs| costs.low > self.cheap) else { return false };
        let (left, Backlog { work, longest_wait }) = (limit.saturating_sub(costs.idle).max(limit / 4), self.backlog);
        let (fits, has_stood) = (left.mul_f64(self.share.cores), longest_wait > left / 4);
        // Once it sheds load, it takes only half of what fits. That leaves room for errors of the estimate.
        let refuses = (has_stood && work > fits) || (now < self.shedding_until && work > fits / 2);
        self.shedding_until = if refuses { now + PATIENCE } else { self.shedding_until };
        self.backlog.work += if refuses { Duration::ZERO } else { costs.mean };
        refuses
    }

    /// Judges all calls again, if that is due. A long queue refuses unstarted calls in the last moment or quarter of their time.
    pub(super) fn review(&mut self, share: Share, now: Time) -> Vec<Arrival> {
        if now < self.next_review {
            return Vec::new();
        }
        let (is_overloaded, is_long) = (self.is_overloaded(now), count(self.calls.len()) > share.cores.ceil());
        let (mut calls, mut refused) = (std::mem::take(&mut self.calls), Vec::new());
        let means = calls.values().filter_map(|(call, _)| Some(self.history.costs(call.terms.route)?.mean));
        (self.cheap, self.backlog) = (means.max().unwrap_or_default() / 4, Backlog::default());
        (self.share, self.stretch) = (share, count(calls.len().max(1)) / share.cores);
        self.next_review = now + REVIEW.mul_f64(count(calls.len()));
        for (&number, (call, position)) in &mut calls {
            let (costs, new) = (self.history.costs(call.terms.route), self.position(number, call, now));
            self.orders.move_call(number, std::mem::replace(position, new), new);
            let has_no_time = |limit: Duration| self.next_review + MOMENT.min(limit / 4) >= call.arrived + limit;
            let sheds = costs.is_some() && (is_overloaded || is_long);
            refused.extend((sheds && call.terms.is_refusable && call.terms.limit.is_some_and(has_no_time)).then_some(number));
            let counts =
                |it: &Costs| call.limit(now).is_some() && call.used <= it.high && !matches!(new.line, Some((Part::Late, _)));
            if let Some(costs) = costs.filter(counts) {
                // The mean may be that of other calls than those in the queue.
                let work = costs.mean.min(costs.last).saturating_sub(call.used);
                self.backlog.work += work;
                self.backlog.longest_wait = self.backlog.longest_wait.max(call.queued(now));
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
        let first = |order| Some(&self.calls.get(&self.orders.first(order)?)?.0);
        let costs = first(Order::Rotation).and_then(|call| self.history.costs(call.terms.route).filter(|_| call.used < SLICE));
        match self.orders.front().zip(first(Order::Line)) {
            _ if costs.is_some_and(|costs| costs.mean <= SLICE) => Standing::Cheap,
            Some((Part::Begun, _)) => Standing::Ending,
            Some(_) if self.orders.first(Order::Urgent).or(self.orders.first(Order::Rotation)).is_some() => Standing::Safe,
            Some((Part::Late, _)) => Standing::Late,
            // After three fifths of its time, it is late.
            Some((_, call)) if call.queued(self.next_review) > call.terms.limit.unwrap_or(PATIENCE) * 2 / 5 => Standing::Due,
            first => first.map_or(Standing::Safe, |_| Standing::AtRisk),
        }
    }

    fn is_overloaded(&self, now: Time) -> bool {
        self.share.is_crowded || now < self.shedding_until.max(self.impatience.until)
    }

    /// The time that a call has: until its deadline, or until clients give up.
    fn time(&self, call: &Call, now: Time) -> Option<Duration> {
        call.limit(now).into_iter().chain((now < self.impatience.until).then_some(self.impatience.after)).min()
    }

    fn position(&self, number: Arrival, call: &Call, now: Time) -> Position {
        let (costs, place) = (self.history.costs(call.terms.route), call.place);
        let (urgent, need) = (place.filter(|_| call.terms.is_urgent), costs.map_or(MOMENT, |costs| costs.mean).max(call.used));
        // A deadline is at risk if rotation would take half of it. The other half is for the line.
        let fits = call.queued(now) + need.mul_f64(self.stretch) < self.time(call, now).unwrap_or(PATIENCE) / 2;
        let is_safe = !call.is_begun && (fits || need <= self.cheap) && (costs.is_some() || !self.share.is_crowded);
        if is_safe || call.used > self.allowance(call, costs) {
            return Position { urgent, rotation: place, ..Position::default() };
        }
        let is_overloaded = self.is_overloaded(now);
        let (oldest_first, newest_first) = (Sequence::OldestFirst(number), Sequence::NewestFirst(Reverse(number)));
        let by_age = if now < self.newest_until && is_overloaded { newest_first } else { oldest_first };
        let line = match call.limit(now) {
            _ if call.is_begun => (Part::Begun, oldest_first),
            _ if self.is_late(call, costs, now) => (Part::Late, newest_first),
            Some(_) => (Part::WithDeadline, by_age),
            None => (Part::WithoutDeadline, by_age),
        };
        // A call whose wait has just ended may have got a lock, which only its next turn shows. A cheap one has a margin of 100 %.
        let may_be_cheap = costs.is_none_or(|costs| costs.low <= self.cheap && call.used < costs.low * 2);
        let spare = match call.used {
            _ if is_overloaded && (call.has_waited || call.limit(now).is_none()) => place.map(SpareTurn::Stranded),
            _ if is_overloaded && !may_be_cheap => None,
            Duration::ZERO => Some(SpareTurn::First(Reverse(number))),
            _ => place.map(SpareTurn::Further),
        };
        Position { urgent, rotation: None, line: Some(line), spare }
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
