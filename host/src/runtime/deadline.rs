//! Ends a run at its deadline, also if nobody polls it any more.
//!
//! The timer is around the whole run: wasmtime may not poll futures inside `run_concurrent` while the guest computes.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::future::poll_immediate;
use futures_util::task::AtomicWaker;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::compute_threads::{Run, at_home};
use super::error::GuestError;
use crate::clock::after;
use crate::engine::lock;

/// How long a measured call waits for a guest that computes at its deadline. The guest ends at its next epoch.
const LAST_EPOCH: Duration = Duration::from_millis(100);

/// The time limit of one call.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    limit: Duration,
    pub(super) at: Instant,
}

impl Deadline {
    pub(super) fn after(limit: Duration) -> Self {
        Self { limit, at: after(Instant::now(), limit) }
    }

    pub(super) fn error(self, guest: &str) -> GuestError {
        GuestError::Deadline { guest: guest.to_owned(), deadline: self.limit }
    }

    fn has_passed(self) -> bool {
        Instant::now() >= self.at
    }
}

/// Waits until guest code ends, or until its deadline. If it `is_measured`, its meters have all its time when this returns.
pub(super) async fn until<R: Send + 'static>(
    guest: &str,
    deadline: Option<Deadline>,
    is_measured: bool,
    mut run: Run<Result<R, GuestError>>,
) -> Result<R, GuestError> {
    let Some(deadline) = deadline else { return run.await };
    // Most short calls never wait, and need no timer.
    if let Some(end) = poll_immediate(&mut run).await {
        return end;
    }
    let end = Box::pin(with_timer(run, deadline, is_measured)).await;
    end.unwrap_or_else(|| Err(deadline.error(guest)))
}

/// Waits in a queue for a caller that may stop polling. The caller would keep what it gets there, such as a turn.
///
/// `None` if the caller has not collected that by the time that `kept_until` gives at the end of the wait.
pub(super) async fn wait_on_task<T: Send + 'static, E: Send + 'static>(
    wait: impl Future<Output = Result<T, E>> + Send + 'static,
    kept_until: impl FnOnce() -> Instant + Send + 'static,
) -> Option<Result<T, E>> {
    let (answer, (answered, is_answered)) = (Arc::new(Mutex::new(None)), oneshot::channel());
    let theirs = Arc::clone(&answer);
    let waiting = async move {
        *lock(&theirs) = Some(wait.await);
        let _ = answered.send(());
        sleep_until(kept_until()).await;
        lock(&theirs).take_if(|answer| answer.is_ok());
    };
    let _task = AbortOnDropHandle::new(at_home(|| tokio::spawn(waiting)));
    let _ = is_answered.await;
    lock(&answer).take()
}

/// Goes on with a run that has just been polled.
async fn with_timer<T: Send + 'static>(run: Run<T>, deadline: Deadline, is_measured: bool) -> Option<T> {
    let run = StopOnDrop(Arc::new(Mutex::new(run)));
    let (home, timer) = at_home(|| (Handle::current(), sleep_until(deadline.at)));
    let alarm = Arc::new(Alarm { run: Arc::downgrade(&run.0), caller: AtomicWaker::new(), home, deadline });
    // Without a budget, tokio would wake the alarm at once and not set the timer. One that is due needs no alarm.
    let mut timer = pin!(unconstrained(timer));
    let _ = timer.as_mut().poll(&mut Context::from_waker(&Waker::from(Arc::clone(&alarm))));
    let mut was_polled = true;
    let end = poll_fn(|cx| {
        alarm.caller.register(cx.waker());
        if !std::mem::take(&mut was_polled) {
            let mut run = lock(&run.0);
            if (!deadline.has_passed() || run.has_result())
                && let Poll::Ready(end) = Pin::new(&mut *run).poll(cx)
            {
                return Poll::Ready(Some(end));
            }
        }
        // After the lock is free, because the alarm does not wait for it.
        if deadline.has_passed() { Poll::Ready(None) } else { Poll::Pending }
    });
    let end = end.await;
    if end.is_none() && is_measured {
        lock(&run.0).stop();
        let _ = timeout(LAST_EPOCH, poll_fn(|cx| lock(&run.0).poll_stopped(cx))).await;
    }
    end
}

/// The alarm may have a reference at this moment, and the run must not outlive its caller.
struct StopOnDrop<T>(Arc<Mutex<Run<T>>>);

impl<T> Drop for StopOnDrop<T> {
    fn drop(&mut self) {
        lock(&self.0).stop();
    }
}

/// What the timer wakes. A call needs a task only when it has reached its deadline.
struct Alarm<T> {
    run: Weak<Mutex<Run<T>>>,
    caller: AtomicWaker,
    home: Handle,
    deadline: Deadline,
}

impl<T: Send + 'static> Wake for Alarm<T> {
    fn wake(self: Arc<Self>) {
        self.caller.wake();
        // On a task, because the end of an instance runs code of the platform.
        self.home.clone().spawn(async move {
            if let Some(run) = self.run.upgrade().filter(|_| self.deadline.has_passed())
                && let Ok(mut run) = run.try_lock()
                && !run.has_result()
            {
                run.stop();
            }
        });
    }
}
