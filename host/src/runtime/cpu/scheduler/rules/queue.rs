//! The calls of one guest that wait for a thread: which is next, and which are refused.
//!
//! Calls rotate. Those whose deadlines are at risk pool their turns in a line, which ends one after the other. So a call that is not at
//! risk has the share that round robin would give it. As in `CoDel`, only a queue that has stood or lost a call shows overload.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::backlog::Backlog;
use super::estimates::Costs;
use super::orders::{Order, Orders, Part, Position, Sequence, SpareTurn, Urgency};
use super::shares::{Share, Standing};
use super::streams::Streams;
use super::{Arrival, Call, Client, Limit, MOMENT, PATIENCE, SLICE, Terms, Time, TimeLimits, count};

/// The time between two reviews, for each call. A hundred calls are reviewed at each tick, and a longer queue costs no more.
const REVIEW: Duration = Duration::from_micros(100);

/// The least share of an order. Overload may waste two such shares, and still serves 0.8 of the capacity.
const TENTH: f64 = 0.1;

#[derive(Debug, Default)]
pub(super) struct Queue {
    calls: BTreeMap<Arrival, (Call, Position)>,
    orders: Orders,
    share: Share,
    next_review: Time,
    /// How many times as long as its CPU time a call takes in rotation.
    stretch: f64,
    /// The backlog for deadlines. Its costs are those of whole calls, so they also decide the order.
    whole: Backlog,
    /// The backlog for the beginnings of responses.
    responses: Backlog,
    impatience: Impatience,
    streams: Streams,
    /// The line has lost a call that it had begun, so it begins them too late. Until then it takes the newest.
    newest_until: Time,
    /// A call was refused or lost. That shows overload for [`PATIENCE`], or until the queue is empty.
    shedding_until: Time,
}

/// A client has given up a waiting call `after` this time. That counts as the deadline of all calls `until` then.
#[derive(Debug, Clone, Copy, Default)]
struct Impatience {
    after: Duration,
    until: Time,
}

impl Queue {
    pub(super) fn push(&mut self, number: Arrival, call: Call, now: Time) {
        self.shedding_until = if self.calls.len() == self.orders.abandoned() { now } else { self.shedding_until };
        self.insert(number, call, now);
    }

    fn insert(&mut self, number: Arrival, mut call: Call, now: Time) {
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
        let begins = order == Order::Line && self.orders.front().is_some_and(|part| part < Part::Late);
        let weight = self.weight(order, now);
        let call = self.remove(number, now)?;
        Some((number, Call { chosen_by: Some((order, weight)), is_begun: call.is_begun || begins, ..call }))
    }

    /// Urgent calls get as much time as all others. Calls at risk pool the time that they would get in rotation.
    fn weight(&self, order: Order, now: Time) -> f64 {
        let rotating = count(self.orders.rotating()) / self.competing();
        // Before overload, the line gets a third of the pooled turns: a half makes a p95 exceed 1.25 times that of round robin.
        // It gets that half while no costs are known, because only a call that ends shows them.
        // Streams that stand have to end one after the other, but new responses still begin at once.
        let is_first_turn = order == Order::Spare && self.first(order).is_some_and(|call| call.used.is_zero());
        let line = if self.is_overloaded(now) || (self.streams.are_standing() && !is_first_turn) {
            1.0 - TENTH
        } else {
            1.0 / if self.whole.cheap.is_zero() { 2.0 } else { 3.0 }
        };
        let pooled = (1.0 - rotating).max(TENTH);
        match order {
            Order::Urgent => 1.0,
            Order::Rotation => rotating.max(TENTH),
            Order::Line => pooled * line,
            Order::Spare => pooled * (1.0 - line),
        }
    }

    /// A call has had a turn. If it then waits for the host, it keeps its place until it has had a whole slice.
    pub(super) fn charge(&mut self, call: &mut Call, used: Duration, has_yielded: bool, now: Time) {
        if let Some((order, weight)) = call.chosen_by {
            self.orders.charge(order, weight, used);
            if order == Order::Line {
                self.streams.charge(self.is_stream(&call.terms), used);
            }
        }
        let slices = |time: Duration| time.as_micros() / SLICE.as_micros();
        call.place = call.place.filter(|_| !has_yielded && slices(call.used + used) == slices(call.used));
        (call.used, call.has_waited, call.is_begun) = (call.used + used, !has_yielded, call.is_begun && has_yielded);
        if std::mem::take(&mut call.is_responding) {
            self.responses.history.add(call.terms.route, call.used, call.idle, now);
        }
    }

    /// Changes the client of a call that is in no queue. A client that leaves shows impatience at once, although its call goes on.
    pub(super) fn set_client(&mut self, call: &mut Call, client: Client, now: Time) {
        if client.has_left() {
            self.count_loss(call, now);
        }
        call.is_responding |= client == Client::Receives;
        call.is_begun &= client != Client::LeftBeforeResponse;
        call.terms.client = client;
    }

    pub(super) fn set_client_of_queued(&mut self, number: Arrival, client: Client, now: Time) {
        let Some(mut call) = self.remove(number, now) else { return };
        self.set_client(&mut call, client, now);
        self.insert(number, call, now);
    }

    /// A call has ended by itself, or else by a time limit or its caller.
    pub(super) fn end(&mut self, call: &Call, has_finished: bool, now: Time) {
        if !has_finished {
            return self.count_loss(call, now);
        }
        self.whole.history.add(call.terms.route, call.used, call.idle, now);
        if call.terms.present_limits().response.is_some() {
            self.responses.history.add(call.terms.route, call.used, call.idle, now);
        }
    }

    /// A loss shows overload if the call needed no more than usual, and was in the queue for a quarter of its life: a slow upstream is
    /// not the cause then. Only a missed time limit causes refusals.
    fn count_loss(&mut self, call: &Call, now: Time) {
        if call.terms.client.has_left() {
            return;
        }
        let (age, costs) = (now.saturating_sub(call.arrived), self.costs(&call.terms));
        self.newest_until = if call.is_begun { now + age.min(PATIENCE) } else { self.newest_until };
        match call.terms.limit() {
            _ if call.queued <= MOMENT.max(age / 4) || call.used > costs.map_or(MOMENT, |it| it.high.max(MOMENT)) => {}
            Some(limit) if age + MOMENT >= limit => self.shedding_until = now + PATIENCE,
            _ => {
                self.impatience = Impatience { after: age, until: now + age.min(PATIENCE) };
                if call.terms.client.has_response() {
                    self.streams.count_loss(age, now);
                }
            }
        }
    }

    /// The time limit that a new call would miss, if it is refused.
    pub(super) fn refuses(&mut self, limits: TimeLimits, route: u64, now: Time) -> Option<Limit> {
        let (cores, is_shedding) = (self.share.cores, now < self.shedding_until);
        let terms = Terms { limits, route, ..Terms::default() };
        if self.is_empty() {
            // An empty queue gets no review.
            self.streams.set_queued(Duration::ZERO);
        }
        let is_long = self.competing() > cores.ceil();
        let mut limits_at_risk = limits.in_order().filter(|_| is_long);
        let missed = limits_at_risk.find(|(limit, time)| self.backlog(*limit).refuses(route, *time, cores, is_shedding));
        if let Some(cost) = self.cost_of_stream(&terms).filter(|cost| missed.is_none() && cores > 0.0 && *cost > self.whole.cheap)
            && !self.streams.admit(cost.div_f64(cores), now)
        {
            return Some(Limit::Patience);
        }
        match missed {
            Some(_) => self.shedding_until = now + PATIENCE,
            None => limits.in_order().filter(|_| is_long).for_each(|(limit, _)| self.backlog(limit).admit(route)),
        }
        missed.map(|(limit, _)| limit)
    }

    /// Judges all calls again, if that is due. A long queue refuses unstarted calls in the last moment or quarter of their time.
    pub(super) fn review(&mut self, share: Share, now: Time) -> Vec<Arrival> {
        if now < self.next_review {
            return Vec::new();
        }
        let sheds = self.is_overloaded(now) || self.competing() > share.cores.ceil();
        (self.share, self.stretch) = (share, self.competing().max(1.0) / share.cores);
        let (mut calls, mut refused) = (std::mem::take(&mut self.calls), Vec::new());
        let with_client = || calls.values().map(|(call, _)| call).filter(|call| !call.terms.client.has_left());
        let whole = with_client().filter(|call| !self.is_feed(&call.terms)).filter_map(|call| self.costs(&call.terms));
        self.whole.reset(whole.map(|costs| costs.mean).max());
        let responses =
            with_client().filter(|call| call.terms.client == Client::Waits).filter_map(|call| self.response_costs(&call.terms));
        self.responses.reset(responses.map(|costs| costs.mean).max());
        let streams = calls.values().filter_map(|(call, _)| Some(self.cost_of_stream(&call.terms)?.saturating_sub(call.used)));
        self.streams.set_queued(streams.sum::<Duration>().div_f64(share.cores));
        self.next_review = now + REVIEW.mul_f64(count(calls.len()));
        for (&number, (call, position)) in &mut calls {
            let new = self.position(number, call, now);
            self.orders.move_call(number, std::mem::replace(position, new), new);
            let has_no_time = |limit: Duration| self.next_review + MOMENT.min(limit / 4) >= call.arrived + limit;
            let is_known = || self.costs(&call.terms).or(self.response_costs(&call.terms)).is_some();
            if sheds && call.terms.is_refusable && call.terms.limit().is_some_and(has_no_time) && is_known() {
                refused.push(number);
            }
            if call.limit(now).is_some() && !new.is_in(Part::Late) {
                call.terms.present_limits().in_order().for_each(|(limit, _)| self.backlog(limit).count(call, call.queued(now)));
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
        let costs = self.first(Order::Rotation).and_then(|call| self.costs(&call.terms).filter(|_| call.used < SLICE));
        match self.orders.front().zip(self.first(Order::Line)) {
            _ if costs.is_some_and(|costs| costs.mean <= SLICE) => Standing::Cheap,
            Some((Part::Begun, _)) => Standing::Ending,
            Some(_) if self.orders.first(Order::Urgent).or(self.orders.first(Order::Rotation)).is_some() => Standing::Safe,
            Some((Part::InGrace, _)) => Standing::Due,
            Some((Part::Late | Part::Abandoned, _)) => Standing::Late,
            // After three fifths of its time, it is late.
            Some((_, call)) if call.queued(self.next_review) > call.terms.limit().unwrap_or(PATIENCE) * 2 / 5 => Standing::Due,
            first => first.map_or(Standing::Safe, |_| Standing::AtRisk),
        }
    }

    fn first(&self, order: Order) -> Option<&Call> {
        Some(&self.calls.get(&self.orders.first(order)?)?.0)
    }

    fn backlog(&mut self, limit: Limit) -> &mut Backlog {
        match limit {
            Limit::Deadline | Limit::Patience => &mut self.whole,
            Limit::Response => &mut self.responses,
        }
    }

    fn costs(&self, terms: &Terms) -> Option<Costs> {
        self.whole.history.costs(terms.route)
    }

    fn response_costs(&self, terms: &Terms) -> Option<Costs> {
        self.responses.history.costs(terms.route)
    }

    /// Whether a call is one of the [`Streams`], or will probably become one.
    fn is_stream(&self, terms: &Terms) -> bool {
        let works_later =
            || self.response_costs(terms).zip(self.costs(terms)).is_some_and(|(before, all)| before.mean * 2 < all.mean);
        terms.is_open_ended() && (terms.client.has_response() || works_later())
    }

    /// `None` for other calls, and for feeds.
    fn cost_of_stream(&self, terms: &Terms) -> Option<Duration> {
        self.costs(terms).filter(|_| self.is_stream(terms) && !self.is_feed(terms)).map(|costs| costs.mean)
    }

    /// Whether the responses of a call's route go on for long. The sum of their work then says nothing about the queue.
    fn is_feed(&self, terms: &Terms) -> bool {
        let idle = |costs: Option<Costs>| costs.map(|costs| costs.idle);
        let lasts = |before: Duration| idle(self.costs(terms)).is_none_or(|whole| whole > before + PATIENCE);
        terms.is_open_ended() && idle(self.response_costs(terms)).is_some_and(lasts)
    }

    /// How many calls share the guest's time. The abandoned ones together count as one.
    fn competing(&self) -> f64 {
        count(self.calls.len() - self.orders.abandoned().saturating_sub(1))
    }

    fn is_overloaded(&self, now: Time) -> bool {
        self.share.is_crowded || now < self.shedding_until.max(self.impatience.until)
    }

    /// The time that a call has: until its deadline, or until clients give up.
    fn time(&self, call: &Call, now: Time) -> Option<Duration> {
        call.limit(now).into_iter().chain(self.may_lose_client(call, now).then_some(self.impatience.after)).min()
    }

    /// Whether the impatience of other clients counts for a call.
    fn may_lose_client(&self, call: &Call, now: Time) -> bool {
        now < self.impatience.until
            && match call.terms.client {
                Client::Waits => true,
                // Without a pause or a long queue, a response ends before the next one begins.
                // The client of a much older stream has shown its patience.
                Client::Receives => {
                    (call.used_at_pause.is_some() || self.streams.are_standing())
                        && now < call.arrived + self.impatience.after * 2
                }
                Client::LeftBeforeResponse | Client::LeftInResponse => false,
            }
    }

    fn position(&self, number: Arrival, call: &Call, now: Time) -> Position {
        if call.terms.client == Client::LeftBeforeResponse {
            return self.position_of_abandoned(number, call, now);
        }
        let awaits_feed = call.terms.client == Client::Waits && self.is_feed(&call.terms);
        let (costs, place) = (if awaits_feed { self.response_costs(&call.terms) } else { self.costs(&call.terms) }, call.place);
        let urgent = place.filter(|_| call.terms.is_urgent).map(Urgency::Awaited);
        let is_streaming =
            call.terms.client == Client::Receives && call.terms.is_open_ended() && !self.may_lose_client(call, now);
        let stands = self.streams.are_standing() && self.cost_of_stream(&call.terms).is_some();
        let since_pause = call.used_at_pause.filter(|_| is_streaming && !stands).map(|before| call.used.saturating_sub(before));
        let need = since_pause.unwrap_or_else(|| costs.map_or(MOMENT, |costs| costs.mean).max(call.used));
        // A deadline is at risk if rotation would take half of it. The other half is for the line.
        let fits = call.queued(now) + need.mul_f64(self.stretch) < self.time(call, now).unwrap_or(PATIENCE) / 2;
        let is_safe = !call.is_begun && (fits || need <= self.whole.cheap) && (costs.is_some() || !self.share.is_crowded);
        // The rules do not know the length of a grace period, so a call in one is always at risk.
        if (is_safe && call.terms.client != Client::LeftInResponse) || call.used > self.allowance(call, costs) {
            return Position { urgent, rotation: place, ..Position::default() };
        }
        let is_overloaded = self.is_overloaded(now);
        let (oldest_first, newest_first) = (Sequence::OldestFirst(number), Sequence::NewestFirst(Reverse(number)));
        let by_age = if now < self.newest_until && is_overloaded { newest_first } else { oldest_first };
        let line = match call.limit(now) {
            _ if call.is_begun => (Part::Begun, oldest_first),
            _ if self.is_late(call, costs, now) => (Part::Late, newest_first),
            _ if call.terms.client == Client::LeftInResponse => (Part::InGrace, oldest_first),
            _ if self.is_stream(&call.terms) => {
                let part = if self.streams.are_next() { Part::Streams } else { Part::WithoutDeadline };
                (part, if is_streaming { oldest_first } else { by_age })
            }
            None if call.terms.client == Client::Waits => (Part::WithoutDeadline, by_age),
            _ => (Part::WithDeadline, by_age),
        };
        // A call whose wait has just ended may have got a lock, which only its next turn shows. A cheap one has a margin of 100 %.
        let may_be_cheap = costs.is_none_or(|costs| costs.low <= self.whole.cheap && call.used < costs.low * 2);
        let spare = match call.used {
            _ if is_overloaded && (call.has_waited || call.limit(now).is_none()) => place.map(SpareTurn::Stranded),
            _ if is_overloaded && !may_be_cheap => None,
            Duration::ZERO => Some(SpareTurn::First(Reverse(number))),
            _ => place.map(SpareTurn::Further),
        };
        Position { urgent, rotation: None, line: Some(line), spare }
    }

    /// Abandoned calls end one after the other, so that a slow value is stored soon. One that may be a loop lets the others pass.
    fn position_of_abandoned(&self, number: Arrival, call: &Call, now: Time) -> Position {
        let may_loop = call.used > self.allowance(call, self.costs(&call.terms));
        let sequence = call.place.filter(|_| may_loop).map_or(Sequence::OldestFirst(number), Sequence::RoundRobin);
        // Its wait may have ended with a lock that calls with clients need.
        let spare = if self.is_overloaded(now) { SpareTurn::Stranded } else { SpareTurn::Further };
        let spare = call.place.filter(|_| call.has_waited).map(spare);
        let urgent = call.place.filter(|_| call.terms.is_urgent).map(Urgency::Abandoned);
        Position { urgent, rotation: None, line: Some((Part::Abandoned, sequence)), spare }
    }

    /// After this much CPU time, a call may be a loop and rotates again: twice that of a long call, or a quarter of a short deadline,
    /// which leaves the line time for others. On an unknown route, it may go on until its deadline.
    fn allowance(&self, call: &Call, costs: Option<Costs>) -> Duration {
        let (time, speed) = (call.terms.limit().unwrap_or(PATIENCE), self.share.speed);
        costs.map_or(time.mul_f64(speed), |costs| (time.min(PATIENCE).mul_f64(speed) / 4).max(costs.high * 2))
    }

    /// Whether a call would probably fail, even if the line began with it now. It needs 1.5 times a long call, because other orders
    /// take time too, but has a chance in the first quarter of its time. Without reliable costs, it is late soon after it is at risk.
    fn is_late(&self, call: &Call, costs: Option<Costs>, now: Time) -> bool {
        let (Some(time), speed @ f64::MIN_POSITIVE..) = (self.time(call, now), self.share.speed) else { return false };
        let is_for_response = call.terms.present_limits().response.is_some_and(|limit| Some(limit) == call.terms.limit());
        let costs = if is_for_response { self.response_costs(&call.terms) } else { costs };
        let need = |it: Costs| it.high.saturating_sub(call.used).div_f64(speed) * 3 / 2 + it.idle * call.idle.is_zero().into();
        ((costs.is_none() || self.is_overloaded(now)) && call.queued(now) > time * 3 / 5)
            || now + costs.map_or(Duration::ZERO, need).min(time * 3 / 4) > call.arrived + time
    }
}
