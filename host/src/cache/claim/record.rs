//! What a process knows of one entry: its computation, its waiters and its pending fill.
//!
//! The transitions use no clock, store or task. They leave news for waiters, and list those that are to be woken.

use std::collections::BTreeMap;
use std::task::Waker;

use bytes::Bytes;
use tokio::time::Instant;

use crate::error::Error;
use crate::store::Watch;

/// The number of a computation or a waiter. Later ones have higher numbers.
pub(super) type Id = u64;

#[derive(Debug, Default)]
pub(super) struct Record {
    /// The computation that callers join while the store is unavailable. A write ends that, although the computation goes on.
    pub(super) computation: Option<Id>,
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
    /// How often a poller was replaced, because it stood still.
    stalls: u64,
    pub(super) polls: u64,
    /// How many polls found or made a claim.
    pub(super) claims_seen: u64,
    /// The error of the last poll, if it failed.
    pub(super) last_error: Option<Error>,
    /// What the last poller has left for the next one.
    pub(super) subscription: Option<Watch>,
}

#[derive(Debug)]
struct Waiter {
    wants: Wants,
    /// The replies to these polls may be older than what the waiter has read.
    earlier_polls: u64,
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
    },
    /// The same, but it never polls.
    SharedResult,
    /// The result of this computation, because the store is unavailable.
    Computation(Id),
    PendingFill,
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
        self.computation.is_none() && self.pending_fill.is_none() && self.waiters.is_empty()
    }

    pub(super) fn join(&mut self, id: Id, wants: Wants) {
        self.flight.waiters += usize::from(wants.is_in_flight());
        let Flight { polls: earlier_polls, stalls, .. } = self.flight;
        self.waiters.insert(id, Waiter { wants, earlier_polls, stalls, news: None, waker: None });
    }

    /// Removes a waiter or a computation. Returns the flight if it has ended.
    pub(super) fn leave(&mut self, id: Id) -> Option<Flight> {
        let Some(waiter) = self.waiters.remove(&id) else {
            self.end_computation(id, None);
            return None;
        };
        self.flight.waiters -= usize::from(waiter.wants.is_in_flight());
        if self.flight.poller.take_if(|poller| *poller == id).is_some() {
            for (id, waiter) in self.waiters.iter().filter(|(_, waiter)| waiter.can_poll() && waiter.news.is_none()) {
                self.woken.extend(waiter.waker.clone());
                // A waiter that has not run since the last stall may stand still too.
                if waiter.stalls == self.flight.stalls {
                    self.flight.poller = Some(*id);
                    break;
                }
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

    /// Returns the number of a new poll, if this waiter may send it. It replaces a poller that has sent none after `stalled_at`.
    pub(super) fn begin_poll(&mut self, id: Id, stalled_at: Option<u64>) -> Option<u64> {
        let flight = &mut self.flight;
        if *flight.poller.get_or_insert(id) != id {
            stalled_at.filter(|polls| *polls == flight.polls)?;
            (flight.poller, flight.stalls) = (Some(id), flight.stalls + 1);
        }
        flight.polls += 1;
        Some(flight.polls)
    }

    /// Returns how many earlier polls did so too.
    pub(super) fn poll_saw_claim(&mut self) -> u64 {
        self.flight.last_error = None;
        self.flight.claims_seen += 1;
        self.flight.claims_seen - 1
    }

    pub(super) fn poll_found(&mut self, poll: u64, stored: Bytes) {
        self.tell(&News::Found(stored), |waiter| waiter.can_poll() && waiter.earlier_polls < poll);
    }

    pub(super) fn poll_failed(&mut self, error: Error) {
        self.flight.last_error = Some(error.clone());
        self.tell(&News::Failed(error), |waiter| waiter.wants == Wants::Store { retries: false });
    }

    /// Gives a result to the waiters of a healthy store. Its claim has to be valid still.
    pub(super) fn share_in_flight(&mut self, outcome: ComputeOutcome) {
        self.tell(&News::Shared(outcome), |waiter| waiter.wants.is_in_flight());
    }

    pub(super) fn has_waiters_of(&self, computation: Id) -> bool {
        self.waiters.len() > self.flight.waiters
            && self.waiters.values().any(|waiter| waiter.wants == Wants::Computation(computation))
    }

    /// Without a result, the next waiter computes.
    pub(super) fn end_computation(&mut self, id: Id, outcome: Option<ComputeOutcome>) {
        self.computation.take_if(|computation| *computation == id);
        if self.has_waiters_of(id) {
            self.tell(&outcome.map_or(News::Ended, News::Shared), |waiter| waiter.wants == Wants::Computation(id));
        }
    }

    pub(super) fn end_fill(&mut self) {
        self.pending_fill = None;
        self.tell(&News::Ended, |waiter| waiter.wants == Wants::PendingFill);
    }

    fn tell(&mut self, news: &News, is_meant: impl Fn(&Waiter) -> bool) {
        let is_result = matches!(news, News::Shared(_) | News::Found(_));
        for waiter in self.waiters.values_mut().filter(|waiter| is_meant(waiter) && (is_result || waiter.news.is_none())) {
            waiter.news = Some(news.clone());
            self.woken.extend(waiter.waker.take());
        }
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
    fn can_poll(&self) -> bool {
        matches!(self.wants, Wants::Store { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flight_passes_by_all_waiters_that_stand_still_and_shares_no_older_reply() {
        let (mut record, wants) = (Record::default(), Wants::Store { retries: false });
        (1..=4).for_each(|id| record.join(id, wants));
        assert_eq!([1, 2].map(|id| record.begin_poll(id, None)), [Some(1), None]);
        assert_eq!([3, 4].map(|id| record.begin_poll(id, Some(1))), [Some(2), None], "one of them takes over");
        record.leave(3);
        assert_eq!(record.begin_poll(4, None), Some(3));
        record.join(5, wants);
        record.poll_found(3, Bytes::new());
        assert_eq!([2, 5].map(|id| record.news(id, Waker::noop())), [Some(News::Found(Bytes::new())), None]);
    }
}
