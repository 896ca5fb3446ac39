//! Bounds how many requests for entries are on their way to one server.
//!
//! Thousands of callers at once would queue up in the driver, and run out of time there while the server answers at full speed.
//! So they wait for a turn, and their time begins when they get it. That holds only while the server answers: once a request has
//! run out of time and no later one was answered, theirs counts from their arrival, and they fail as they would without a backlog.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use super::request_error::RequestError;

/// How many requests of a lane are on their way at most. A server that cannot answer that many in time is too slow.
const TURNS: u32 = 1024;

/// The most turns that one call takes. Pipelines cost less for each request, and several have to overlap.
const TURNS_OF_A_CALL: u32 = 64;

/// Which backlog of a server a request joins.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Lane {
    /// Reads, claims and plain writes.
    Calls,
    /// What ends or renews a claim. Its lease runs, so it does not wait behind the other calls.
    Claims,
}

/// The turns of one lane, and the callers that wait for one.
#[derive(Debug)]
pub(crate) struct Backlog(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    turns: Semaphore,
    /// The numbers of the last turn that was given, and of the last one whose requests were answered.
    last_given: AtomicU64,
    last_answered: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    waiters: usize,
    is_watched: bool,
    /// Whether a waiter has left since the watchdog's last look.
    has_moved: bool,
    /// When a request last ran out of time, and no later one was answered.
    last_silence: Option<Instant>,
}

/// The right to send requests. Dropping it gives it to the next caller.
pub(crate) struct Turn<'a> {
    backlog: &'a Shared,
    _permit: Option<SemaphorePermit<'a>>,
    number: u64,
    /// From when the time of the requests counts.
    pub(crate) begun: Instant,
}

/// A caller that waits for a turn.
struct Waiter<'a>(&'a Shared);

/// Adds turns if the callers that have them are not polled any more. It is one task, because a timer for each of thousands of
/// waiters would itself keep the runtime from reading replies.
struct Watchdog(Option<Arc<Shared>>);

impl Default for Backlog {
    fn default() -> Self {
        let (last_given, last_answered) = Default::default();
        Self(Arc::new(Shared { turns: Semaphore::new(TURNS as usize), last_given, last_answered, state: Mutex::default() }))
    }
}

impl Backlog {
    /// A turn for this many requests, which may take `timeout`. An error if the server has let their time pass meanwhile.
    pub(crate) async fn turn(&self, requests: usize, timeout: Duration) -> Result<Turn<'_>, RequestError> {
        let turns = u32::try_from(requests).unwrap_or(u32::MAX).min(TURNS_OF_A_CALL);
        match self.0.turns.try_acquire_many(turns) {
            Ok(permit) => Ok(self.give(Some(permit), Instant::now())),
            // Boxed, because nearly all calls do not need it.
            Err(_) => Box::pin(self.wait(turns, timeout)).await,
        }
    }

    async fn wait(&self, turns: u32, timeout: Duration) -> Result<Turn<'_>, RequestError> {
        let (arrived, _waiter) = (Instant::now(), Waiter::join(&self.0, timeout));
        let permit = self.0.turns.acquire_many(turns).await.ok();
        let (now, was_silent) = (Instant::now(), self.0.state().last_silence > Some(arrived));
        let begun = if was_silent { arrived } else { now };
        // A request that has hardly any time would only close the connection.
        if now + timeout / 10 > begun + timeout {
            return Err(RequestError::TimedOut(timeout));
        }
        Ok(self.give(permit, begun))
    }

    fn give<'a>(&'a self, permit: Option<SemaphorePermit<'a>>, begun: Instant) -> Turn<'a> {
        Turn { backlog: &self.0, _permit: permit, number: self.0.last_given.fetch_add(1, Relaxed) + 1, begun }
    }
}

impl Turn<'_> {
    /// Ends the turn. A request that has failed at once has kept nobody waiting.
    pub(crate) fn end(self, has_failed: bool, timeout: Duration) {
        if !has_failed {
            self.backlog.last_answered.fetch_max(self.number, Relaxed);
        } else if self.begun.elapsed() >= timeout / 2 && self.backlog.last_answered.load(Relaxed) < self.number {
            self.backlog.state().last_silence = Some(Instant::now());
        }
        // The turns that the watchdog has added are not needed any more.
        let spare = self.backlog.turns.available_permits().saturating_sub(TURNS as usize);
        if spare > 0 {
            self.backlog.turns.forget_permits(spare);
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<'a> Waiter<'a> {
    fn join(backlog: &'a Arc<Shared>, timeout: Duration) -> Self {
        let mut state = backlog.state();
        let was_watched = std::mem::replace(&mut state.is_watched, true);
        state.waiters += 1;
        drop(state);
        if !was_watched {
            // Longer than a request can take, so that a silent server gets no more of them.
            tokio::spawn(Watchdog(Some(Arc::clone(backlog))).run(timeout + timeout / 4));
        }
        Self(backlog)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        (state.waiters, state.has_moved) = (state.waiters - 1, true);
    }
}

impl Watchdog {
    async fn run(mut self, pause: Duration) {
        while let Some(backlog) = self.0.clone() {
            backlog.state().has_moved = false;
            sleep(pause).await;
            let mut state = backlog.state();
            if state.waiters == 0 {
                (state.is_watched, self.0) = (false, None);
            } else if !state.has_moved {
                backlog.turns.add_permits(TURNS_OF_A_CALL as usize);
            }
        }
    }
}

impl Drop for Watchdog {
    /// Its runtime may have ended. The next waiter then starts another.
    fn drop(&mut self) {
        if let Some(backlog) = &self.0 {
            backlog.state().is_watched = false;
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::sleep_until;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    /// Makes a call that the server answers after this time. Returns whether that was in time.
    async fn call(backlog: &Backlog, takes: Duration) -> bool {
        let Ok(turn) = backlog.turn(usize::MAX, TIMEOUT).await else { return false };
        let (answer, deadline) = (Instant::now() + takes, turn.begun + TIMEOUT);
        sleep_until(answer.min(deadline)).await;
        turn.end(answer > deadline, TIMEOUT);
        answer <= deadline
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_does_not_use_up_the_time_of_requests() {
        let (backlog, began) = (Backlog::default(), Instant::now());
        let answered = join_all((0..400).map(|_| call(&backlog, TIMEOUT / 4))).await;
        assert!(answered.iter().all(|answered| *answered));
        assert!(began.elapsed() > 5 * TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_outlasts_one_request_without_an_answer() {
        let backlog = Backlog::default();
        let takes = |number| if number == 100 { 100 * TIMEOUT } else { TIMEOUT / 4 };
        let answered = join_all((0..400).map(|number| call(&backlog, takes(number)))).await;
        assert_eq!(answered.iter().filter(|answered| **answered).count(), 399);
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_of_a_silent_server_ends_within_the_time_of_one_request() {
        let (backlog, began) = (Backlog::default(), Instant::now());
        let answered = join_all((0..400).map(|_| call(&backlog, 100 * TIMEOUT))).await;
        assert!(!answered.contains(&true));
        assert_eq!(began.elapsed(), TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_does_not_wait_for_callers_that_are_not_polled() {
        let backlog = Backlog::default();
        let _stuck = join_all((0..TURNS / TURNS_OF_A_CALL).map(|_| backlog.turn(usize::MAX, TIMEOUT))).await;
        for _ in 0..3 {
            assert!(call(&backlog, Duration::from_millis(1)).await);
            sleep(TIMEOUT).await;
        }
    }
}
