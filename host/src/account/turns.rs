//! Limits how many calls run at once, without letting calls wait for each other for ever.
//!
//! A call that waits keeps its turn, so the limit also bounds the instances. The calls that it may wait for can get past the limit,
//! which a semaphore could not count.

use std::collections::VecDeque;
use std::mem::DropGuard;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot::{self, Receiver, Sender};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::util::lock;

/// How many inner calls one turn can stand for. That bounds the instances of a tenant whose guests call each other.
pub(crate) const CHAIN: usize = 8;

/// The turns of a tenant's calls, requests or threads, of a handler's requests, or of the inner calls that borrow one turn.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    state: Mutex<State>,
    running: TaskTracker,
}

/// Which turns a call can get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rank {
    /// Only a turn within the limit.
    Outer,
    /// A call of another tenant waits for it. It also gets a turn for each call that is [blocked](Turns::blocked).
    Inner,
    /// One more, because the others may wait for it. The caller bounds how many there are.
    Needed,
}

/// A call counts as running until this is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    turns: Arc<Turns>,
    _token: TaskTrackerToken,
}

#[derive(Debug, Default)]
struct State {
    count: Count,
    outer: VecDeque<Sender<Permit>>,
    inner: VecDeque<Sender<Permit>>,
}

#[derive(Debug, Default)]
struct Count {
    max: Option<usize>,
    running: usize,
    blocked: usize,
}

impl Count {
    fn admits(&self, rank: Rank) -> bool {
        self.max.is_none_or(|max| match rank {
            Rank::Outer => self.running < max,
            Rank::Inner => self.running < max.saturating_add(self.blocked.min(max.saturating_mul(CHAIN))),
            Rank::Needed => true,
        })
    }
}

impl State {
    /// The next call that waits and can have a turn now. Inner calls come first, because other calls wait for them.
    fn next(&mut self) -> Option<Sender<Permit>> {
        let queues = [(Rank::Inner, &mut self.inner), (Rank::Outer, &mut self.outer)];
        let mut admitted = queues.into_iter().filter(|(rank, queue)| !queue.is_empty() && self.count.admits(*rank));
        admitted.find_map(|(_, queue)| std::iter::from_fn(|| queue.pop_front()).find(|waiter| !waiter.is_closed()))
    }
}

impl Turns {
    pub(crate) fn new(max: Option<usize>) -> Arc<Self> {
        let state = State { count: Count { max, ..Count::default() }, ..State::default() };
        Arc::new(Self { state: Mutex::new(state), running: TaskTracker::new() })
    }

    /// Running calls go on, and count against the new limit.
    pub(crate) fn set_max(self: &Arc<Self>, max: Option<usize>) {
        self.change(|count| count.max = max);
    }

    /// A turn, or the place in the queue for one. Dropping that leaves the queue.
    pub(crate) fn take(self: &Arc<Self>, rank: Rank) -> Result<Permit, Receiver<Permit>> {
        self.take_from(&mut lock(&self.state), rank)
    }

    /// Waits for a turn within the limit. Never `None`, because the queue lives as long as `self`.
    pub(crate) async fn wait(self: &Arc<Self>) -> Option<Permit> {
        match self.take(Rank::Outer) {
            Ok(permit) => Some(permit),
            Err(place) => place.await.ok(),
        }
    }

    /// [`Turns::take`] for a caller that brings the limit along. That is seldom a new one.
    pub(crate) fn take_within(self: &Arc<Self>, max: usize, rank: Rank) -> Result<Permit, Receiver<Permit>> {
        let mut state = lock(&self.state);
        if state.count.max == Some(max) {
            return self.take_from(&mut state, rank);
        }
        drop(state);
        self.set_max(Some(max));
        self.take(rank)
    }

    fn take_from(self: &Arc<Self>, state: &mut State, rank: Rank) -> Result<Permit, Receiver<Permit>> {
        if state.count.admits(rank) {
            return Ok(self.grant(state));
        }
        let queue = if rank == Rank::Inner { &mut state.inner } else { &mut state.outer };
        if queue.len() == queue.capacity() {
            queue.retain(|waiter| !waiter.is_closed());
            // With room for as many again, the search takes constant time for each call.
            queue.reserve(queue.len());
        }
        let (waiter, place) = oneshot::channel();
        queue.push_back(waiter);
        Err(place)
    }

    /// Notes that a running call waits for a turn of another tenant, until the result is dropped. The calls of that tenant may in turn
    /// wait for these turns.
    pub(crate) fn blocked(self: &Arc<Self>) -> impl Drop + use<> {
        self.change(|count| count.blocked += 1);
        DropGuard::new(Arc::clone(self), |turns| turns.change(|count| count.blocked -= 1))
    }

    /// Counts a call that runs on a borrowed turn as running.
    pub(crate) fn token(&self) -> TaskTrackerToken {
        self.running.token()
    }

    pub(crate) fn running(&self) -> usize {
        self.running.len()
    }

    /// Waits until no call runs.
    pub(crate) async fn ended(&self) {
        // Not sooner: a closed tracker notifies after each call.
        self.running.close();
        self.running.wait().await;
    }

    /// Changes the count, and gives turns to all that can have one then.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut Count)) {
        let (mut state, mut granted) = (lock(&self.state), Vec::new());
        change(&mut state.count);
        while let Some(waiter) = state.next() {
            granted.push((waiter, self.grant(&mut state)));
        }
        // The turn of a call that leaves just now is dropped, which needs the lock.
        drop(state);
        for (waiter, permit) in granted {
            let _ = waiter.send(permit);
        }
    }

    fn grant(self: &Arc<Self>, state: &mut State) -> Permit {
        state.count.running += 1;
        Permit { turns: Arc::clone(self), _token: self.token() }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.turns.change(|count| count.running -= 1);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proptest::prelude::*;

    use super::*;

    fn queue(turns: &Arc<Turns>, rank: Rank) -> Receiver<Permit> {
        turns.take(rank).unwrap_err()
    }

    #[test]
    fn turns_go_to_waiters_in_order_and_follow_a_new_limit() {
        let turns = Turns::new(None);
        let running = [(); 2].map(|()| turns.take(Rank::Outer).unwrap());
        turns.set_max(Some(1));
        let [left, mut first, mut second] = [(); 3].map(|()| queue(&turns, Rank::Outer));
        let [one, other] = running;
        drop((left, one));
        assert!(first.try_recv().is_err(), "calls from before the limit count");
        drop(other);
        let _first = first.try_recv().unwrap();
        assert!(second.try_recv().is_err());
        turns.set_max(Some(2));
        assert!(second.try_recv().is_ok());
    }

    #[test]
    fn turn_that_others_need_is_beyond_the_limit_and_frees_none() {
        let turns = Turns::new(Some(1));
        let (_running, mut waiter) = (turns.take(Rank::Outer).unwrap(), queue(&turns, Rank::Outer));
        drop(turns.take(Rank::Needed).unwrap());
        assert!(waiter.try_recv().is_err());
    }

    #[test]
    fn turns_of_blocked_calls_go_to_a_bounded_number_of_inner_calls() {
        let turns = Turns::new(Some(1));
        let (_running, mut outer) = (turns.take(Rank::Outer).unwrap(), queue(&turns, Rank::Outer));
        let mut inner = [(); 20].map(|()| queue(&turns, Rank::Inner));
        let blocked = [(); 20].map(|()| turns.blocked());
        let granted: Vec<_> = inner.iter_mut().map_while(|place| place.try_recv().ok()).collect();
        assert_eq!(granted.len(), CHAIN);
        drop((blocked, granted));
        assert!(inner[CHAIN].try_recv().is_err() && outer.try_recv().is_err());
    }

    #[test]
    fn turns_forget_waiters_that_left() {
        let turns = Turns::new(Some(0));
        (0..10_000).for_each(|_| drop(queue(&turns, Rank::Outer)));
        assert!(lock(&turns.state).outer.len() <= 8);
    }

    proptest! {
        #[test]
        fn turns_are_given_while_fewer_than_their_number_are_taken(steps in prop::collection::vec((0..3, 1..6_usize), 0..80)) {
            let (turns, mut size, mut taken) = (Turns::new(Some(2)), 2, Vec::new());
            for (step, number) in steps {
                match step {
                    0 => {
                        let turn = turns.take(Rank::Outer).ok();
                        prop_assert_eq!(turn.is_some(), taken.len() < size);
                        taken.extend(turn);
                    }
                    1 => drop(taken.pop()),
                    _ => {
                        size = number;
                        turns.set_max(Some(size));
                    }
                }
            }
        }
    }
}
