//! Limits how many calls run at once, without letting calls wait for each other for ever.
//!
//! A call that waits keeps its turn, so the limit also bounds the instances. Two kinds of calls are needed by those that wait, and
//! get past them: the call of an instance that holds a lock, and a call inside another call. A semaphore could not count these.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot::{self, Receiver, Sender};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// How many inner calls can run on the loan of each turn. It ends a recursion that would otherwise escape the limit.
const LOANS_PER_TURN: usize = 8;

/// The turns of a tenant's calls, or of a handler's requests.
#[derive(Debug)]
pub(super) struct CallTurns {
    state: Mutex<State>,
    running: TaskTracker,
}

/// Which turns a call can get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rank {
    /// A free one.
    Outer,
    /// Also one that is lent, because another call waits for this one.
    Inner,
    /// One more, because the others may wait for its lock. The platform decides how many such instances there are.
    Holder,
}

/// A call counts as running until this is dropped.
#[derive(Debug)]
pub(super) struct Permit {
    turns: Arc<CallTurns>,
    rank: Rank,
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
    outer: usize,
    inner: usize,
    /// How many calls wait for inner calls, here or in another tenant.
    lent: usize,
}

impl Count {
    fn admits(&self, rank: Rank) -> bool {
        let Some(max) = self.max else { return true };
        let lent = self.lent.min(max.saturating_mul(LOANS_PER_TURN));
        let has_free_turn = self.outer + self.inner.saturating_sub(lent) < max;
        match rank {
            Rank::Outer => has_free_turn,
            Rank::Inner => has_free_turn || self.inner < lent,
            Rank::Holder => true,
        }
    }

    fn of(&mut self, rank: Rank) -> &mut usize {
        if rank == Rank::Inner { &mut self.inner } else { &mut self.outer }
    }
}

impl State {
    /// The next call that waits and can have a turn now. The latest inner call comes first, because earlier ones may wait for it.
    fn next(&mut self) -> Option<(Sender<Permit>, Rank)> {
        let Self { count, outer, inner } = self;
        let waits = |waiter: &Sender<Permit>| !waiter.is_closed();
        let inner = count.admits(Rank::Inner).then(|| std::iter::from_fn(|| inner.pop_back()).find(waits));
        let mut outer = || count.admits(Rank::Outer).then(|| std::iter::from_fn(|| outer.pop_front()).find(waits));
        inner.flatten().map(|waiter| (waiter, Rank::Inner)).or_else(|| Some((outer()??, Rank::Outer)))
    }
}

impl CallTurns {
    pub(super) fn new(max: Option<usize>) -> Arc<Self> {
        let state = State { count: Count { max, ..Count::default() }, ..State::default() };
        Arc::new(Self { state: Mutex::new(state), running: TaskTracker::new() })
    }

    /// Running calls go on, and count against the new limit.
    pub(super) fn set_max(self: &Arc<Self>, max: Option<usize>) {
        self.change(|count| count.max = max);
    }

    /// A turn, or the place in the queue for one. Dropping that leaves the queue.
    pub(super) fn take(self: &Arc<Self>, rank: Rank) -> Result<Permit, Receiver<Permit>> {
        let mut state = self.lock();
        if state.count.admits(rank) {
            return Ok(self.grant(&mut state, rank));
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

    /// Counts one more of the inner calls of a running call. The first one gets its turn lent.
    pub(super) fn lend(self: &Arc<Self>, inner_calls: &AtomicUsize) {
        self.change(|count| count.lent += usize::from(inner_calls.fetch_add(1, Relaxed) == 0));
    }

    /// Undoes [`CallTurns::lend`].
    pub(super) fn take_back(self: &Arc<Self>, inner_calls: &AtomicUsize) {
        self.change(|count| count.lent -= usize::from(inner_calls.fetch_sub(1, Relaxed) == 1));
    }

    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    /// Waits until no call runs.
    pub(super) async fn ended(&self) {
        // Not sooner: a closed tracker notifies after each call.
        self.running.close();
        self.running.wait().await;
    }

    /// Changes the count, and gives turns to all that can have one then.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut Count)) {
        let (mut state, mut granted) = (self.lock(), Vec::new());
        change(&mut state.count);
        while let Some((waiter, rank)) = state.next() {
            granted.push((waiter, self.grant(&mut state, rank)));
        }
        // The turn of a call that leaves just now is dropped, which needs the lock.
        drop(state);
        for (waiter, permit) in granted {
            let _ = waiter.send(permit);
        }
    }

    fn grant(self: &Arc<Self>, state: &mut State, rank: Rank) -> Permit {
        *state.count.of(rank) += 1;
        Permit { turns: Arc::clone(self), rank, _token: self.running.token() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.turns.change(|count| *count.of(self.rank) -= 1);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn queue(turns: &Arc<CallTurns>, rank: Rank) -> Receiver<Permit> {
        turns.take(rank).unwrap_err()
    }

    #[test]
    fn turns_go_to_waiters_in_order_and_follow_a_new_limit() {
        let turns = CallTurns::new(None);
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
    fn turn_of_a_holder_is_beyond_the_limit_and_frees_none() {
        let turns = CallTurns::new(Some(1));
        let (_running, mut waiter) = (turns.take(Rank::Outer).unwrap(), queue(&turns, Rank::Outer));
        drop(turns.take(Rank::Holder).unwrap());
        assert!(waiter.try_recv().is_err());
    }

    #[test]
    fn turn_is_lent_once_and_only_to_the_latest_inner_call() {
        let (turns, inner_calls) = (CallTurns::new(Some(1)), AtomicUsize::new(0));
        let (_running, mut outer) = (turns.take(Rank::Outer).unwrap(), queue(&turns, Rank::Outer));
        let [mut earlier, mut later] = [(); 2].map(|()| queue(&turns, Rank::Inner));
        turns.lend(&inner_calls);
        turns.lend(&inner_calls);
        let later = later.try_recv().unwrap();
        assert!(earlier.try_recv().is_err());
        drop(later);
        turns.take_back(&inner_calls);
        assert!(earlier.try_recv().is_ok() && outer.try_recv().is_err());
        turns.take_back(&inner_calls);
        assert!(turns.take(Rank::Inner).is_err());
    }

    #[test]
    fn turns_that_are_lent_end_a_recursion() {
        let turns = CallTurns::new(Some(2));
        let _running = turns.take(Rank::Outer).unwrap();
        let deeper = || {
            turns.lend(&AtomicUsize::new(0));
            turns.take(Rank::Inner).ok()
        };
        let inner: Vec<_> = std::iter::from_fn(deeper).take(1_000).collect();
        assert_eq!(inner.len(), 2 * LOANS_PER_TURN + 1);
    }

    #[test]
    fn turns_forget_waiters_that_left() {
        let turns = CallTurns::new(Some(0));
        (0..10_000).for_each(|_| drop(queue(&turns, Rank::Outer)));
        assert!(turns.lock().outer.len() <= 8);
    }
}
