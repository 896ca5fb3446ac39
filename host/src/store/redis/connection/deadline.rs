//! Time limits that count the time of the server, and not the time in which this process was late itself.

use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::{Handle, Id};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::store::home;
use crate::util::lock;

/// How long after its time a timer can fire without a sign that this process is short of processor time.
const LATE: Duration = Duration::from_millis(10);

/// After how long a wait checks whether this process is late.
pub(super) const STEP: Duration = Duration::from_millis(250);

/// How long a wait lasts that begins after its deadline.
const TURN: Duration = Duration::from_millis(100);

/// How long a caller waits for another task of this process at most. That task may be on a thread that is blocked.
const MAX_EXCUSED: Duration = Duration::from_secs(30);

/// A task that callers wait for, such as the driver of a connection. It can wait behind other tasks for seconds, while the timers
/// of its callers are on time.
#[derive(Default)]
pub(super) struct BackgroundTask {
    runtime: Mutex<Option<Id>>,
    turns: AtomicU64,
    wanted: Notify,
}

/// The time that the other side has left. It passes in steps, so that a step in which this process was late can be left out.
#[derive(Debug)]
pub(super) struct Allowance {
    left: Duration,
    excused: Duration,
}

impl BackgroundTask {
    /// For a task on this runtime, or else on the current one.
    pub(super) fn on(runtime: Option<&Handle>) -> Self {
        let runtime = runtime.map(Handle::id).or_else(|| Some(Handle::try_current().ok()?.id()));
        Self { runtime: Mutex::new(runtime), ..Self::default() }
    }

    /// Records that the task runs on the current runtime, and returns whether that is a new one.
    pub(super) fn move_here(&self) -> bool {
        let here = Handle::try_current().ok().map(|here| here.id());
        std::mem::replace(&mut *lock(&self.runtime), here) != here
    }

    /// Does the work of the task, and counts its turns.
    pub(super) async fn run<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        let mut turn = std::future::poll_fn(|context| {
            let polled = work.as_mut().poll(context);
            self.turns.fetch_add(1, Ordering::Relaxed);
            polled
        });
        loop {
            tokio::select! {
                biased;
                done = &mut turn => return done,
                () = self.wanted.notified() => {}
            }
        }
    }

    /// How many turns it has had.
    pub(super) fn turns(&self) -> u64 {
        self.turns.load(Ordering::Relaxed)
    }

    /// Gives it another turn, which shows that it runs. Returns how many it has had.
    pub(super) fn wake(&self) -> u64 {
        let turns = self.turns();
        self.wanted.notify_one();
        turns
    }

    /// Whether its runtime is known to run. That of another caller may never run again.
    pub(super) fn will_run(&self) -> bool {
        lock(&self.runtime).is_some_and(|its| home::is_lasting(its) || Handle::try_current().is_ok_and(|own| own.id() == its))
    }

    /// As [`in_time`], for work that needs turns of this task.
    pub(super) async fn in_time<F: Future>(&self, deadline: Instant, mut work: Pin<&mut F>) -> Option<F::Output> {
        let mut allowance = Allowance::until(deadline);
        loop {
            let turns = self.wake();
            match allowance.step(STEP, work.as_mut(), || self.turns() == turns && self.will_run()).await {
                Err(_) if !allowance.is_over() => {}
                done => return done.ok(),
            }
        }
    }
}

impl Allowance {
    pub(super) fn of(left: Duration) -> Self {
        Self { left, excused: Duration::ZERO }
    }

    pub(super) fn until(deadline: Instant) -> Self {
        Self::of(at_least_a_turn(deadline).saturating_duration_since(Instant::now()))
    }

    pub(super) fn left(&self) -> Duration {
        self.left
    }

    pub(super) fn is_over(&self) -> bool {
        self.left.is_zero()
    }

    /// Waits for the work for at most `length`. The error is the time that counts. `is_behind` tells whether the work waits for
    /// another task of this process.
    pub(super) async fn step<F: Future>(
        &mut self,
        length: Duration,
        work: Pin<&mut F>,
        is_behind: impl FnOnce() -> bool,
    ) -> Result<F::Output, Duration> {
        let length = length.min(self.left);
        let due = Instant::now() + length;
        timeout_at(due, work).await.map_err(|_| self.count(length, due.elapsed(), is_behind()))
    }

    /// Counts a step whose end was noticed so much too late.
    fn count(&mut self, length: Duration, delay: Duration, is_behind: bool) -> Duration {
        let counted = if is_behind && self.excused < MAX_EXCUSED {
            self.excused += length + delay;
            Duration::ZERO
        } else if delay > STEP {
            // The other tasks are as late. If nothing counted, a silent server would keep a busy process waiting for ever.
            length.min(STEP / 4)
        } else {
            length
        };
        self.left = self.left.saturating_sub(counted);
        counted
    }
}

/// The deadline of a step that begins now. The steps before it can only have succeeded after `deadline` if this process was late.
pub(super) fn at_least_a_turn(deadline: Instant) -> Instant {
    if has_passed(deadline) { Instant::now() + TURN } else { deadline }
}

/// Whether a deadline is longer ago than a timer would let it be.
pub(in crate::store::redis) fn has_passed(deadline: Instant) -> bool {
    deadline.elapsed() > LATE
}

/// Waits until the deadline, and longer by as much as this process was late itself. `None` if the work has not ended by then.
pub(in crate::store::redis) async fn in_time<F: Future>(deadline: Instant, work: Pin<&mut F>) -> Option<F::Output> {
    // A task without a runtime excuses no time.
    BackgroundTask::default().in_time(deadline, work).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::future::pending;
    use std::sync::Arc;
    use std::sync::mpsc::{RecvTimeoutError, channel};
    use std::thread;

    use tokio::runtime::{Builder, Runtime};
    use tokio::time::timeout;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Calls `test` while the global queue of a runtime has tasks for over half a second. The timers of `block_on` are on time.
    fn with_backlog(test: impl FnOnce(&Runtime)) {
        let runtime = &Builder::new_multi_thread().worker_threads(1).event_interval(1).enable_time().build().unwrap();
        let fill = || {
            for _ in runtime.metrics().global_queue_depth()..300 {
                runtime.spawn(async { thread::sleep(2 * MS) });
            }
        };
        fill();
        thread::scope(|scope| {
            let (_testing, ended) = channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(10 * MS) == Err(RecvTimeoutError::Timeout) {
                    fill();
                }
            });
            test(runtime);
        });
    }

    #[test]
    fn deadline_waits_for_a_task_that_is_behind_a_backlog() {
        with_backlog(|runtime| {
            let task = Arc::new(BackgroundTask::on(Some(runtime.handle())));
            let own = task.clone();
            let reply = runtime.spawn(async move { own.run(async { "a reply" }).await });
            let reply = runtime.block_on(async { task.in_time(Instant::now() + 20 * MS, pin!(reply)).await });
            assert_eq!(reply.unwrap().unwrap(), "a reply");
        });
    }

    #[test]
    fn deadline_of_a_silent_server_ends_although_the_backlog_lasts() {
        let never_run = Builder::new_current_thread().build().unwrap();
        with_backlog(|runtime| {
            for of_task in [runtime, &never_run] {
                let task = Arc::new(BackgroundTask::on(Some(of_task.handle())));
                let own = task.clone();
                of_task.spawn(async move { own.run(pending::<()>()).await });
                let waited = runtime.block_on(async {
                    timeout(Duration::from_mins(1), task.in_time(Instant::now() + 20 * MS, pin!(pending::<()>()))).await
                });
                assert!(matches!(waited, Ok(None)), "{waited:?}");
            }
        });
    }
}
