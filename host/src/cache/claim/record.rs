//! What a process knows of one entry: its computation, its waiters and its pending fill.
//!
//! The transitions use no clock, store or task. They leave news for waiters, and list those that are to be woken.

use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::rotation::Rotation;
use crate::envelope::Claim;
use crate::error::Error;
use crate::store::Watch;

/// A moment in the order of a process's events. Each computation and waiter takes the next one.
pub(in crate::cache) type Moment = u64;

/// A computation or a waiter. Those of later calls sort last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cache) struct Id {
    /// The first moment that was not taken when its call began.
    pub(super) call: Moment,
    pub(super) own: Moment,
}

#[derive(Debug, Default)]
pub(super) struct Record {
    /// The computation that callers join while the store is unavailable. A write ends that, although the computation goes on.
    pub(super) computation: Option<Id>,
    /// The computation with the latest claim, until it ends.
    claimed: Option<Id>,
    /// The computations of callers that have waited for `max_wait`, and until when each stands for the earlier waiters.
    stand_ins: Vec<(Id, Instant)>,
    /// The call that gave the last computation up, although it had most of its time for it.
    outlived: Option<Moment>,
    pub(super) rotation: Rotation,
    /// Until when calls wait for the pending fill.
    pub(super) pending_fill: Option<Instant>,
    waiters: BTreeMap<Id, Waiter>,
    pub(super) flight: Flight,
    pub(super) woken: Vec<Waker>,
}

/// What the callers that wait for the store have in common. It ends with the last of them.
#[derive(Debug, Default)]
pub(super) struct Flight {
    pub(super) waiters: usize,
    /// The waiter that polls the store for all.
    poller: Option<Id>,
    /// Whether the poller was chosen for the next poll, and so sends it at once.
    is_chosen: bool,
    /// How often a poller was replaced, because it stood still.
    stalls: u64,
    pub(super) polls: u64,
    /// How many polls found or made a claim.
    pub(super) claims_seen: u64,
    /// The error of the last poll, if it failed.
    pub(super) last_error: Option<Error>,
    /// How many polls have failed in a row since a poller has left.
    pub(super) failures: u32,
    /// Whether the next poll only follows the end of a pause.
    pub(super) is_unprompted: bool,
    /// When the last poll found the entry claimed; `None` during a poll, and after a later call has found it missing.
    pub(super) busy_at: Option<Moment>,
    pub(super) is_subscribed: bool,
    /// What the last poller has left for the next one.
    pub(super) subscription: Option<Watch>,
}

#[derive(Debug)]
struct Waiter {
    wants: Wants,
    /// The replies to these polls may be older than what the waiter has read.
    earlier_polls: u64,
    earlier_claims: u64,
    /// The stalls of the flight when the waiter last ran.
    stalls: u64,
    news: Option<News>,
    waker: Option<Waker>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cache) enum Wants {
    /// A value or a claim from the store. A waiter that `retries` ignores the errors of other pollers.
    Store {
        retries: bool,
        since: Instant,
    },
    /// The same, but it never polls.
    SharedResult,
    /// The result of this computation, because the store is unavailable.
    Computation(Id),
    /// The same for the next computation, which another waiter was chosen to begin.
    NextComputation,
    PendingFill,
    /// It only keeps the record.
    Nothing,
}

/// How a waiter asks to poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PollRequest {
    At(Instant),
    AfterPause,
    /// It replaces a poller that has sent no more than this many polls.
    TakeOver(u64),
}

/// The answer to a [`PollRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PollTurn {
    /// It sends the poll with this number.
    Now(u64),
    /// It first leaves a free claim to other processes for this long.
    Pause(Duration),
    /// It was the poller, and has passed that to the waiter that is to get the claim. There were this many polls.
    PassedOn(u64),
    /// Another waiter is the poller, likewise.
    Taken(u64),
}

/// What ends a wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cache) enum News {
    Shared(ComputeOutcome),
    /// A poll has found this entry.
    Found(Bytes),
    Failed(Error),
    /// The computation was given up, or the pending fill is over.
    Ended,
}

/// The result of a computation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cache) enum ComputeOutcome {
    /// The value, as CBOR.
    Value(Bytes),
    /// The error, if the computation is not to be repeated for now.
    Failed(String),
    /// A value that cannot be passed on, so that each waiter has to compute its own.
    Unshareable,
}

impl Record {
    pub(super) fn is_empty(&self) -> bool {
        self.computation.or(self.claimed).is_none()
            && self.stand_ins.is_empty()
            && self.pending_fill.is_none()
            && self.waiters.is_empty()
    }

    pub(super) fn join(&mut self, id: Id, wants: Wants) {
        self.flight.waiters += usize::from(wants.is_in_flight());
        let Flight { polls: earlier_polls, claims_seen: earlier_claims, stalls, .. } = self.flight;
        self.waiters.insert(id, Waiter { wants, earlier_polls, earlier_claims, stalls, news: None, waker: None });
    }

    /// Removes a waiter or a computation. Returns the flight if it has ended.
    pub(super) fn leave(&mut self, id: Id) -> Option<Flight> {
        let Some(waiter) = self.waiters.remove(&id) else {
            self.end_computation(id, None);
            return None;
        };
        self.flight.waiters -= usize::from(waiter.wants.is_in_flight());
        if self.flight.poller.take_if(|poller| *poller == id).is_some() {
            let next = self.choose_poller();
            (self.flight.poller, self.flight.is_chosen, self.flight.failures) = (next, false, 0);
            match next {
                Some(next) => self.wake(next),
                // All of them may stand still, so the first that runs takes over.
                None => self.woken.extend(self.waiters.values().filter(|it| it.can_poll()).filter_map(|it| it.waker.clone())),
            }
        }
        (self.flight.waiters == 0).then(|| std::mem::take(&mut self.flight))
    }

    pub(super) fn news(&mut self, id: Id, waker: &Waker) -> Option<News> {
        let waiter = self.waiters.get_mut(&id)?;
        waiter.waker.get_or_insert_with(|| waker.clone()).clone_from(waker);
        waiter.stalls = self.flight.stalls;
        waiter.news.clone()
    }

    /// Any poll can get the claim, so the waiter that is to compute sends it.
    pub(super) fn begin_poll(&mut self, id: Id, request: PollRequest) -> PollTurn {
        let polls = self.flight.polls;
        if *self.flight.poller.get_or_insert(id) != id {
            if request != PollRequest::TakeOver(polls) {
                return PollTurn::Taken(polls);
            }
            (self.flight.poller, self.flight.stalls) = (Some(id), self.flight.stalls + 1);
        } else if !self.flight.is_chosen {
            let chosen = self.choose_poller().unwrap_or(id);
            if let (PollRequest::At(now), Some(Wants::Store { since, .. })) = (request, self.wants(chosen))
                && let pause = self.rotation.pause(now.saturating_duration_since(since))
                && !pause.is_zero()
            {
                return PollTurn::Pause(pause);
            }
            if chosen != id {
                (self.flight.poller, self.flight.is_chosen) = (Some(chosen), true);
                self.wake(chosen);
                return PollTurn::PassedOn(polls);
            }
        }
        (self.flight.polls, self.flight.is_chosen, self.flight.busy_at) = (polls + 1, false, None);
        PollTurn::Now(polls + 1)
    }

    /// Whether a call has to leave the free claim to other processes or, if it `is_new`, to the waiters that take turns on it.
    pub(super) fn is_claim_taken_in_turns(&self, is_new: bool) -> bool {
        self.rotation.is_turn_of_rivals() || is_new && self.rotation.is_active()
    }

    pub(super) fn may_poll(&self, id: Id) -> bool {
        self.flight.poller.is_none_or(|poller| poller == id)
    }

    fn choose_poller(&self) -> Option<Id> {
        // A waiter that has not run since the last stall may stand still too.
        self.choose(|waiter| waiter.can_poll() && waiter.stalls == self.flight.stalls)
    }

    /// The waiter that probably has the most time left. That is the newest, unless the oldest has outlived a later call.
    fn choose(&self, is_able: impl Fn(&Waiter) -> bool) -> Option<Id> {
        let mut able = self.waiters.iter().filter(|(_, waiter)| waiter.news.is_none() && is_able(waiter)).map(|(id, _)| *id);
        let oldest = able.next()?;
        Some(if self.outlived.is_some_and(|call| oldest.call < call) { oldest } else { able.next_back().unwrap_or(oldest) })
    }

    /// Notes that a waiter has found the entry missing. A claim can end without a notification, as after a `set` and its expiry.
    pub(super) fn saw_missing(&mut self, id: Id) {
        if let (Some(_), Some(poller)) = (self.flight.busy_at.take_if(|busy_at| *busy_at < id.call), self.flight.poller) {
            self.wake(poller);
        }
    }

    /// Returns whether a caller waits that has seen an earlier claim too.
    pub(super) fn poll_saw_claim(&mut self) -> bool {
        let oldest = self.waiters.values().find(|waiter| waiter.can_poll() && waiter.news.is_none());
        let is_retry = oldest.is_some_and(|waiter| waiter.earlier_claims < self.flight.claims_seen);
        (self.flight.last_error, self.flight.failures) = (None, 0);
        self.flight.claims_seen += 1;
        is_retry
    }

    pub(super) fn poll_found(&mut self, poll: u64, stored: Bytes) {
        self.rotation = Rotation::default();
        self.tell(&News::Found(stored), |_, waiter| waiter.can_poll() && waiter.earlier_polls < poll);
    }

    pub(super) fn poll_failed(&mut self, error: Error) {
        self.flight.last_error = Some(error.clone());
        self.tell(&News::Failed(error), |_, waiter| matches!(waiter.wants, Wants::Store { retries: false, .. }));
    }

    /// Gives a result to the waiters of a healthy store. Its claim has to be valid still.
    pub(super) fn share_in_flight(&mut self, outcome: ComputeOutcome) {
        self.tell(&News::Shared(outcome), |_, waiter| waiter.wants.is_in_flight());
    }

    pub(super) fn has_waiters_of(&self, computation: Id) -> bool {
        self.waiters.len() > self.flight.waiters
            && self.waiters.values().any(|waiter| waiter.wants == Wants::Computation(computation))
    }

    /// Gives a result that may be outdated by now to the waiters for which it is not.
    pub(super) fn share_with_earlier(&mut self, computation: Id, outcome: ComputeOutcome) {
        self.tell(&News::Shared(outcome), |id, waiter| id.is_before(computation) && waiter.needs_result());
    }

    pub(super) fn has_waiters_before(&self, computation: Id) -> bool {
        self.waiters.iter().any(|(id, waiter)| id.is_before(computation) && waiter.needs_result())
    }

    /// Whether a computation runs whose result this waiter will get, stored or not.
    pub(super) fn computes_for(&self, id: Id) -> bool {
        self.claimed.iter().chain(self.stand_ins.iter().map(|(id, _)| id)).any(|computation| id.is_before(*computation))
    }

    /// Begins a computation that has the claim in the store.
    pub(super) fn begin_claimed(&mut self, id: Id, claim: Claim) {
        self.claimed = Some(id);
        self.rotation.claimed(claim);
        self.begin(id);
    }

    pub(super) fn begin(&mut self, id: Id) {
        (self.computation, self.outlived) = (Some(id), None);
        if self.waiters.len() > self.flight.waiters {
            let next = self.waiters.values_mut().filter(|waiter| waiter.wants == Wants::NextComputation);
            next.for_each(|waiter| waiter.wants = Wants::Computation(id));
        }
    }

    /// Begins a computation beside the one that takes too long, unless another caller does that for this one too.
    pub(super) fn begin_stand_in(&mut self, id: Id, now: Instant, until: Instant) -> bool {
        let is_needed = !self.stand_ins.iter().any(|(other, until)| id.is_before(*other) && now < *until);
        self.stand_ins.extend(is_needed.then_some((id, until)));
        is_needed
    }

    /// Notes that a computation ends without an answer. `had_time`: its caller has computed for longer than it has waited.
    pub(super) fn give_up(&mut self, id: Id, had_time: bool) {
        if [self.claimed, self.computation].contains(&Some(id)) {
            self.outlived = had_time.then_some(id.call);
        }
    }

    /// Notes that the next claim to end is its own. A value that could not be stored has ended the computation, and perhaps its record.
    pub(super) fn releases(&mut self, claim: Claim) {
        if self.claimed.is_none() {
            self.rotation.claimed(claim);
        }
    }

    /// After a computation that was in vain. The entry has this many `watches` in all processes.
    /// Returns how many other processes wait; `None` if nobody waits at all.
    pub(super) fn step_back(&mut self, watches: usize) -> Option<usize> {
        let rivals = watches.saturating_sub(self.flight.is_subscribed.into());
        if rivals == 0 && self.flight.waiters == 0 {
            self.rotation = Rotation::default();
            return None;
        }
        self.rotation.step_back(rivals);
        Some(rivals)
    }

    /// Without a result, another waiter computes.
    pub(super) fn end_computation(&mut self, id: Id, outcome: Option<ComputeOutcome>) {
        self.computation.take_if(|computation| *computation == id);
        self.claimed.take_if(|computation| *computation == id);
        let was_stand_in = self.stand_ins.extract_if(.., |(other, _)| *other == id).count() > 0;
        let waits = |waiter: &Waiter| waiter.wants == Wants::Computation(id);
        match outcome {
            Some(outcome) if was_stand_in => self.share_with_earlier(id, outcome),
            _ if !self.has_waiters_of(id) => {}
            Some(outcome) => self.tell(&News::Shared(outcome), |_, waiter| waits(waiter)),
            None => {
                let chosen = self.choose(waits);
                for (id, waiter) in self.waiters.iter_mut().filter(|(_, waiter)| waits(waiter) && waiter.news.is_none()) {
                    if Some(*id) == chosen || self.computation.is_some() {
                        waiter.news = Some(News::Ended);
                    } else {
                        waiter.wants = Wants::NextComputation;
                    }
                    self.woken.extend(waiter.waker.take());
                }
            }
        }
    }

    pub(super) fn wants(&self, id: Id) -> Option<Wants> {
        self.waiters.get(&id).map(|waiter| waiter.wants)
    }

    fn wake(&mut self, id: Id) {
        self.woken.extend(self.waiters.get(&id).and_then(|waiter| waiter.waker.clone()));
    }

    pub(super) fn end_fill(&mut self) {
        self.pending_fill = None;
        self.tell(&News::Ended, |_, waiter| waiter.wants == Wants::PendingFill);
    }

    fn tell(&mut self, news: &News, is_meant: impl Fn(Id, &Waiter) -> bool) {
        let is_result = matches!(news, News::Shared(_) | News::Found(_));
        for (_, waiter) in self.waiters.iter_mut().filter(|(id, it)| is_meant(**id, it) && (is_result || it.news.is_none())) {
            waiter.news = Some(news.clone());
            self.woken.extend(waiter.waker.take());
        }
    }
}

impl Id {
    /// Whether its call began before this computation did. No write that has ended before that call is then newer than the result.
    fn is_before(self, computation: Self) -> bool {
        self.call <= computation.own
    }
}

impl News {
    pub(in crate::cache) fn into_shared(self) -> Option<ComputeOutcome> {
        if let Self::Shared(outcome) = self { Some(outcome) } else { None }
    }
}

impl Wants {
    fn is_in_flight(self) -> bool {
        matches!(self, Self::Store { .. } | Self::SharedResult)
    }
}

impl Waiter {
    fn needs_result(&self) -> bool {
        self.news.is_none() && !matches!(self.wants, Wants::PendingFill | Wants::Nothing)
    }

    fn can_poll(&self) -> bool {
        matches!(self.wants, Wants::Store { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(moment: Moment) -> Id {
        Id { call: moment, own: moment }
    }

    fn with_waiters(mut record: Record, moments: impl IntoIterator<Item = Moment>) -> Record {
        moments.into_iter().for_each(|moment| record.join(id(moment), Wants::Store { retries: false, since: Instant::now() }));
        record
    }

    fn poll(record: &mut Record, waiter: Moment) -> PollTurn {
        record.begin_poll(id(waiter), PollRequest::AfterPause)
    }

    #[test]
    fn flight_passes_by_all_waiters_that_stand_still_and_shares_no_older_reply() {
        let mut record = with_waiters(Record::default(), 1..=4);
        assert_eq!([4, 3].map(|waiter| poll(&mut record, waiter)), [PollTurn::Now(1), PollTurn::Taken(1)]);
        let turns = [2, 1].map(|waiter| record.begin_poll(id(waiter), PollRequest::TakeOver(1)));
        assert_eq!(turns, [PollTurn::Now(2), PollTurn::Taken(2)], "one of them takes over");
        record.leave(id(2));
        assert_eq!(poll(&mut record, 1), PollTurn::Now(3));
        let mut record = with_waiters(record, [5]);
        record.poll_found(3, Bytes::new());
        assert_eq!([3, 5].map(|waiter| record.news(id(waiter), Waker::noop())), [Some(News::Found(Bytes::new())), None]);
    }

    #[test]
    fn poll_goes_to_the_newest_waiter_unless_the_oldest_has_outlived_a_later_call() {
        for (had_time, expected) in [(false, 4), (true, 1)] {
            let mut record = with_waiters(Record::default(), [1, 3, 4]);
            record.begin(id(2));
            record.give_up(id(2), had_time);
            assert_eq!(poll(&mut record, 3), PollTurn::PassedOn(0));
            let mut record = with_waiters(record, [5]);
            assert_eq!(poll(&mut record, expected), PollTurn::Now(1), "further arrivals do not postpone the poll");
        }
    }

    #[test]
    fn voided_result_is_only_for_calls_that_began_before_its_computation() {
        let (mut record, late_to_join) = (with_waiters(Record::default(), [1, 3]), Id { call: 2, own: 4 });
        record.join(late_to_join, Wants::SharedResult);
        record.share_with_earlier(id(2), ComputeOutcome::Value(Bytes::new()));
        assert_eq!([id(1), late_to_join, id(3)].map(|id| record.news(id, Waker::noop()).is_some()), [true, true, false]);
    }
}
