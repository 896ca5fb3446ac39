//! Time limits that count the time of the server, and not the time in which this process was late itself.

use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::runtime::{Handle, Id};
use tokio::sync::Notify;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

/// How long after its time a timer can fire without a sign that this process is short of processor time.
const LATE: Duration = Duration::from_millis(10);

/// After how long a wait checks whether this process is late.
const STEP: Duration = Duration::from_millis(250);

/// How much longer a wait lasts that has ended late.
const TURN: Duration = Duration::from_millis(100);

/// Sending a request, reading its reply and waking its caller each wait behind all other tasks of a busy runtime.
const MAX_TURNS: u32 = 4;

/// How long after a deadline a caller waits for other tasks at most. They may be on a thread that is blocked.
const MAX_BACKLOG: Duration = Duration::from_secs(30);

/// A task that callers wait for, such as the driver of a connection.
///
/// A worker with too many tasks moves half of them to the end of the runtime's global queue. So this task can wait there for
/// seconds, while the timers of its callers are on time.
#[derive(Default)]
pub(super) struct BackgroundTask {
    runtime: Option<Id>,
    wanted: Notify,
    had_turn: Notify,
}

impl BackgroundTask {
    /// For a task on this runtime, or else on the current one.
    pub(super) fn on(runtime: Option<&Handle>) -> Self {
        let runtime = runtime.map(Handle::id).or_else(|| Some(Handle::try_current().ok()?.id()));
        Self { runtime, ..Self::default() }
    }

    /// Does the work of the task, and reports its turns to callers that ask.
    pub(super) async fn run<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                done = work.as_mut() => return done,
                () = self.wanted.notified() => self.had_turn.notify_waiters(),
            }
        }
    }

    /// As [`in_time`], for work that needs turns of this task.
    pub(super) async fn in_time<F: Future>(&self, deadline: Instant, work: Pin<&mut F>) -> Result<F::Output, Elapsed> {
        wait(deadline, work, Some(self)).await
    }

    /// Whether the task may be in the global queue of the caller's runtime. Another runtime may never run it.
    fn may_be_queued(&self) -> bool {
        Handle::try_current().is_ok_and(|own| Some(own.id()) == self.runtime) && has_backlog()
    }

    /// Returns after the next turn of the task, or when no queue can explain its delay.
    async fn next_turn(&self, due: Instant) {
        let had_turn = pin!(self.had_turn.notified());
        self.wanted.notify_one();
        while_backlogged(due, had_turn).await;
    }
}

/// Whether tasks wait in the global queue of the caller's runtime.
fn has_backlog() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.metrics().global_queue_depth() > 0)
}

/// Waits for work of other tasks that was `due`, for as long as a backlog of the caller's runtime can explain its delay.
pub(in crate::store::redis) async fn while_backlogged<F: Future>(due: Instant, mut work: Pin<&mut F>) -> Option<F::Output> {
    while has_backlog() && due.elapsed() < MAX_BACKLOG {
        if let Ok(done) = timeout(STEP, work.as_mut()).await {
            return Some(done);
        }
    }
    None
}

/// The deadline of a step that begins now. The steps before it can only have succeeded after `deadline` if this process was late.
pub(super) fn at_least_a_turn(deadline: Instant) -> Instant {
    if own_delay(deadline).is_zero() { deadline } else { Instant::now() + TURN }
}

/// How long this process has kept a timer waiting that was due. It may not even have sent the request meanwhile, so that time is
/// not the server's.
pub(in crate::store::redis) fn own_delay(due: Instant) -> Duration {
    Some(due.elapsed()).filter(|delay| *delay > LATE).unwrap_or_default()
}

/// Waits until the deadline, and longer by as much as this process was late itself. After it was stopped or starved of CPU time,
/// timers and replies are due at the same moment, and the task that reads the reply may not have run yet.
pub(in crate::store::redis) async fn in_time<F: Future>(deadline: Instant, work: Pin<&mut F>) -> Result<F::Output, Elapsed> {
    wait(deadline, work, None).await
}

async fn wait<F: Future>(
    mut deadline: Instant,
    mut work: Pin<&mut F>,
    task: Option<&BackgroundTask>,
) -> Result<F::Output, Elapsed> {
    let (due, mut turns, mut is_first) = (deadline, 0, true);
    loop {
        let step = deadline.min(Instant::now() + STEP);
        let elapsed = match timeout_at(step, work.as_mut()).await {
            Ok(done) => return Ok(done),
            Err(elapsed) => elapsed,
        };
        // The first turn sends the request, and the last ones read its reply. If all turns counted, a silent server would keep the
        // callers of a busy runtime waiting for ever.
        let needs_turn = std::mem::take(&mut is_first) || step >= deadline;
        if let Some(task) = task.filter(|task| needs_turn && task.may_be_queued()) {
            tokio::select! {
                biased;
                done = work.as_mut() => return Ok(done),
                // Boxed, because few requests need it.
                () = Box::pin(task.next_turn(due)) => {}
            }
        }
        if step < deadline {
            deadline += own_delay(step);
        } else if turns < MAX_TURNS && deadline.elapsed() > LATE {
            (deadline, turns) = (Instant::now() + TURN, turns + 1);
        } else {
            return Err(elapsed);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::future::pending;
    use std::sync::Arc;
    use std::sync::mpsc::{RecvTimeoutError, channel};
    use std::thread;

    use tokio::runtime::{Builder, Runtime};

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
                assert!(matches!(waited, Ok(Err(_))), "{waited:?}");
            }
        });
    }
}
