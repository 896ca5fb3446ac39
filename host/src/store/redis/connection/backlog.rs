//! Bounds how many requests for entries are on their way to one server.
//!
//! Without a bound, requests for locks and the results of claims would wait behind a whole burst of reads, while their leases run.
//!
//! A caller that nobody polls neither takes up its turn nor ends it. So the backlog resets all turns if most of them stay out
//! of use although the server has answered everything.
//!
//! One task can have thousands of callers, as with `join_all`, and must not look like that. Once tokio's budget for a task is spent,
//! the task polls all its callers in vain, again and again. So the waits for a turn and for a reply are outside of that budget.

use std::mem::DropGuard;
use std::sync::atomic::{
    AtomicBool, AtomicU64, AtomicUsize,
    Ordering::{Relaxed, SeqCst},
};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::unconstrained;
use tokio::time::sleep;

use crate::store::home::Home;
use crate::util::lock;

/// How many requests of a lane are on their way at most.
const TURNS: u32 = 1024;

/// The most turns that one call takes. Pipelines cost less for each request, and several have to overlap.
const TURNS_OF_A_CALL: u32 = 64;

/// For how long no turn may end, before and after the server has answered everything.
const STALL: Duration = Duration::from_millis(50);

/// Which backlog of a server a request joins.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Lane {
    /// Reads and plain writes.
    Calls,
    /// What begins a claim. It can be held back, and reads go on meanwhile.
    NewClaims,
    /// What ends or renews a claim. Its lease runs, so it does not wait behind the other calls.
    Claims,
}

/// The turns of one lane, and the callers that wait for one.
#[derive(Debug)]
pub(crate) struct Backlog(Arc<Shared>, Home);

#[derive(Debug)]
struct Shared {
    turns: RwLock<Arc<Semaphore>>,
    waiters: AtomicUsize,
    /// Rises when a turn ends, or a waiter is woken and polled. New callers do not show that the earlier ones run.
    moves: AtomicU64,
    is_watched: AtomicBool,
    round: Mutex<Round>,
}

/// The turns that have begun since the watchdog last looked.
#[derive(Debug, Default)]
struct Round {
    number: u64,
    in_use: usize,
    most_in_use: usize,
    /// Whether one of them has ended. In a runtime that is only busy, the earlier turns end first.
    has_ended: bool,
}

/// The right to send requests. Dropping it gives it to the next caller.
pub(crate) struct Turn<'a> {
    backlog: &'a Shared,
    permit: OwnedSemaphorePermit,
    /// The number of its round, if the watchdog was running.
    round: Option<u64>,
}

/// Returns when the server has answered all requests that were sent before, or never will.
pub(crate) trait Barrier: Fn() -> BoxFuture<'static, ()> + Clone + Send + Sync + 'static {}

impl<T: Fn() -> BoxFuture<'static, ()> + Clone + Send + Sync + 'static> Barrier for T {}

impl Backlog {
    pub(crate) fn new(home: Home) -> Self {
        let (waiters, moves, is_watched, round) = Default::default();
        Self(Arc::new(Shared { turns: RwLock::new(all_turns()), waiters, moves, is_watched, round }), home)
    }

    /// A turn for this many requests, if one is free.
    pub(crate) fn free_turn(&self, requests: usize) -> Option<Turn<'_>> {
        Some(self.0.begin(self.0.turns().try_acquire_many_owned(turns_of(requests)).ok()?))
    }

    pub(crate) fn has_waiters(&self) -> bool {
        self.0.waiters.load(Relaxed) > 0
    }

    /// Whether requests are on their way.
    pub(crate) fn is_in_use(&self) -> bool {
        self.0.turns.read().unwrap_or_else(PoisonError::into_inner).available_permits() < TURNS as usize
    }

    /// Waits for a turn.
    pub(crate) async fn turn(&self, requests: usize, barrier: impl Barrier) -> Turn<'_> {
        self.1.enter();
        self.0.waiters.fetch_add(1, SeqCst);
        let _waiter = DropGuard::new(&self.0.waiters, |waiters| _ = waiters.fetch_sub(1, SeqCst));
        loop {
            // In this order, so that a watchdog which ends in between wakes this caller.
            let turns = self.0.turns();
            if !self.0.is_watched.swap(true, SeqCst) {
                self.1.spawn_on(watchdog(Arc::clone(&self.0), barrier.clone()), &self.1.runtime());
            }
            let permit = unconstrained(turns.acquire_many_owned(turns_of(requests))).await;
            self.0.moves.fetch_add(1, Relaxed);
            if let Ok(permit) = permit {
                return self.0.begin(permit);
            }
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.backlog.waiters.load(Relaxed) > 0 {
            self.backlog.moves.fetch_add(1, Relaxed);
        }
        if let Some(number) = self.round
            && let mut round = lock(&self.backlog.round)
            && round.number == number
        {
            round.in_use -= self.permit.num_permits();
            round.has_ended = true;
        }
    }
}

fn all_turns() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(TURNS as usize))
}

fn turns_of(requests: usize) -> u32 {
    u32::try_from(requests).unwrap_or(u32::MAX).min(TURNS_OF_A_CALL)
}

impl Shared {
    fn turns(&self) -> Arc<Semaphore> {
        Arc::clone(&self.turns.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn begin(&self, permit: OwnedSemaphorePermit) -> Turn<'_> {
        let round = self.is_watched.load(Relaxed).then(|| {
            let mut round = lock(&self.round);
            round.in_use += permit.num_permits();
            round.most_in_use = round.most_in_use.max(round.in_use);
            round.number
        });
        Turn { backlog: self, permit, round }
    }

    /// Begins a round, and returns the moves so far.
    fn begin_round(&self) -> u64 {
        let mut round = lock(&self.round);
        *round = Round { number: round.number + 1, ..Round::default() };
        self.moves.load(Relaxed)
    }

    /// Whether nothing has moved in this round, or callers wait while less than half of the turns go round.
    fn has_stalled(&self, moves_before: u64) -> bool {
        let round = lock(&self.round);
        self.moves.load(Relaxed) == moves_before
            || round.has_ended && round.most_in_use < TURNS as usize / 2 && self.waiters.load(SeqCst) > 0
    }

    /// Writes off the turns that were given, and wakes all waiters. Those that are polled ask again.
    fn start_anew(&self) {
        let before = std::mem::replace(&mut *self.turns.write().unwrap_or_else(PoisonError::into_inner), all_turns());
        before.close();
    }
}

/// Resets turns that have stalled. It is one task, because a timer for each of thousands of waiters would itself keep the runtime from
/// reading replies.
fn watchdog(backlog: Arc<Shared>, barrier: impl Barrier) -> impl Future<Output = ()> {
    // The turns have stalled, or its home has moved or ended. A waiter that has to wait again starts another one.
    let backlog = DropGuard::new(backlog, |backlog| {
        backlog.is_watched.store(false, SeqCst);
        backlog.start_anew();
    });
    async move {
        loop {
            let moves = backlog.begin_round();
            sleep(STALL).await;
            if backlog.waiters.load(SeqCst) == 0 {
                backlog.is_watched.store(false, SeqCst);
                // A caller that has just come may rely on this task.
                if backlog.waiters.load(SeqCst) == 0 || backlog.is_watched.swap(true, SeqCst) {
                    DropGuard::dismiss(backlog);
                    return;
                }
            } else if backlog.has_stalled(moves) {
                barrier().await;
                sleep(STALL).await;
                if backlog.has_stalled(moves) {
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use tokio::time::Instant;

    use super::*;

    const CALLS: u32 = TURNS / TURNS_OF_A_CALL;

    fn answered() -> BoxFuture<'static, ()> {
        std::future::ready(()).boxed()
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_keeps_its_bound_while_the_server_owes_replies() {
        let (backlog, began, takes) = (Backlog::new(Home::default()), Instant::now(), 100 * STALL);
        let call = async |_| {
            let _turn = backlog.turn(usize::MAX, move || sleep(takes).boxed()).await;
            sleep(takes).await;
        };
        join_all((0..10 * CALLS).map(call)).await;
        assert_eq!(began.elapsed(), 10 * takes);
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_does_not_wait_for_callers_that_are_not_polled() {
        let (backlog, began) = (Backlog::new(Home::default()), Instant::now());
        let mut paused = Box::pin(join_all((0..100 * CALLS).map(|_| backlog.turn(usize::MAX, answered))));
        assert!(tokio::task::unconstrained(paused.as_mut()).now_or_never().is_none());
        // Callers keep coming and giving up.
        while tokio::time::timeout(STALL / 10, backlog.turn(1, answered)).await.is_err() && began.elapsed() < 9 * STALL {}
        for _ in 0..3 * TURNS {
            drop(backlog.turn(1, answered).await);
        }
        assert!(began.elapsed() <= 3 * STALL, "{:?}", began.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_does_not_slow_callers_while_a_paused_one_has_most_turns() {
        let (backlog, began, takes) = (Backlog::new(Home::default()), Instant::now(), STALL / 10);
        let _paused: Vec<_> = (1..TURNS).map(|_| backlog.free_turn(1)).collect();
        let call = async |_| {
            for _ in 0..100 {
                let _turn = backlog.turn(1, answered).await;
                sleep(takes).await;
            }
        };
        join_all((0..20).map(call)).await;
        assert!(began.elapsed() <= 100 * takes + 3 * STALL, "{:?}", began.elapsed());
    }
}
