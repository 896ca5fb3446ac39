//! Closes a running call at its deadline, with its tenant, or when its caller drops it. Nobody has to poll the call for that.
//!
//! The timer is around the whole run: wasmtime may not poll futures inside `run_concurrent` while the guest computes.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{Ordering::SeqCst, fence};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::future::poll_immediate;
use futures_util::task::AtomicWaker;
use tokio::runtime::Handle;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until, timeout};

use super::context::CallContext;
use crate::account::{Account, Holding};
use crate::clock::after;
use crate::runtime::GuestError;
use crate::runtime::cpu::threads::{Run, at_home};
use crate::util::lock;

/// How long a call waits for a guest that still computes, for its meters or for a removal. The guest ends at its next epoch.
const LAST_EPOCH: Duration = Duration::from_millis(100);

/// The time limit of one call.
#[derive(Clone, Copy)]
pub(crate) struct Deadline {
    limit: Duration,
    pub(crate) at: Instant,
}

impl Deadline {
    pub(crate) fn after(limit: Duration) -> Self {
        Self { limit, at: after(Instant::now(), limit) }
    }

    pub(crate) fn error(self, guest: &str) -> GuestError {
        GuestError::Deadline { guest: guest.to_owned(), deadline: self.limit }
    }

    pub(super) fn has_passed(self) -> bool {
        Instant::now() >= self.at
    }
}

/// What guest code has returned.
pub(crate) struct Returned<R> {
    pub(crate) value: R,
    /// Whether its tenant was open until then. If not, the value may only tell of a call that the closing has refused.
    pub(crate) was_open: bool,
}

/// What can end a call from outside.
pub(crate) struct Supervisor<'a> {
    pub(crate) guest: &'a str,
    pub(crate) deadline: Option<Deadline>,
    pub(crate) account: Option<&'a Account>,
    /// Whether it has meters. They have all its time when it returns.
    pub(crate) is_measured: bool,
}

impl Supervisor<'_> {
    /// Waits until guest code ends, or has to end.
    pub(crate) async fn watch<R: Send + 'static>(self, mut run: Run<Result<Returned<R>, GuestError>>) -> Result<R, GuestError> {
        // Most short calls never wait, so nobody else needs to reach them.
        if let Some(end) = poll_immediate(poll_fn(|cx| poll_run(&mut run, cx))).await {
            return end.map(|returned| returned.value);
        }
        let (alarm, timer) = self.deadline.map(|it| at_home(|| ((it, Handle::current()), sleep_until(it.at)))).unzip();
        let StopOnDrop(shared) = &StopOnDrop(Arc::new(SharedRun { run: Mutex::new(run), caller: AtomicWaker::new(), alarm }));
        self.account.inspect(|account| account.hold(shared));
        // Without a budget, tokio would wake the alarm at once and not set the timer.
        let timer = pin!(timer.map(unconstrained));
        if let Some(timer) = timer.as_pin_mut() {
            let _ = timer.poll(&mut Context::from_waker(&Waker::from(Arc::clone(shared))));
        }
        let mut was_polled = true;
        let end = poll_fn(|cx| {
            shared.caller.register(cx.waker());
            if !std::mem::take(&mut was_polled)
                && let mut run = lock(&shared.run)
                && (self.check_deadline().is_ok() || run.has_result())
                && let Poll::Ready(end) = poll_run(&mut run, cx)
            {
                return Poll::Ready(Ok(end));
            }
            // After the lock is free, because `close` does not wait for it.
            fence(SeqCst);
            self.check_deadline().and_then(|()| self.check_tenant())?;
            Poll::Pending
        });
        let end = end.await;
        if end.is_err() && (self.is_measured || self.check_tenant().is_err()) {
            lock(&shared.run).stop();
            let stopped = Box::pin(timeout(LAST_EPOCH, poll_fn(|cx| lock(&shared.run).poll_stopped(cx)))).await;
            // A call frees its permits before its result arrives, so a shutdown that has waited for it can come in between.
            if let Ok(Some(Ok(Returned { value, was_open: true }))) = stopped
                && self.check_deadline().is_ok()
            {
                return Ok(value);
            }
        }
        end.flatten().map(|returned| returned.value)
    }

    fn check_deadline(&self) -> Result<(), GuestError> {
        self.deadline.filter(|deadline| deadline.has_passed()).map_or(Ok(()), |deadline| Err(deadline.error(self.guest)))
    }

    fn check_tenant(&self) -> Result<(), GuestError> {
        self.account.map_or(Ok(()), Account::check_open).map_err(|why| GuestError::closed(self.guest, why))
    }
}

fn poll_run<T: Send + 'static>(run: &mut Run<T>, cx: &mut Context<'_>) -> Poll<T> {
    // Wasmtime cannot run a guest inside the event loop of another, and a chain of guests would share one stack.
    if CallContext::is_running_here() {
        run.move_to_own_task();
    }
    Pin::new(run).poll(cx)
}

/// A run that its caller, its timer and its tenant can all reach.
struct SharedRun<T> {
    run: Mutex<Run<T>>,
    caller: AtomicWaker,
    alarm: Option<(Deadline, Handle)>,
}

impl<T: Send> Holding for SharedRun<T> {
    fn close(&self) {
        // A run that is being polled ends at its next epoch.
        if let Ok(mut run) = self.run.try_lock()
            && !run.has_result()
        {
            run.stop();
        }
        self.caller.wake();
    }
}

/// The timer wakes this.
impl<T: Send + 'static> Wake for SharedRun<T> {
    fn wake(self: Arc<Self>) {
        self.caller.wake();
        if let Some((deadline, home)) = self.alarm.clone() {
            // On a task, because the end of an instance runs code of the platform.
            home.spawn(async move { deadline.has_passed().then(|| self.close()) });
        }
    }
}

/// The others may have a reference at this moment, and the run must not outlive its caller.
struct StopOnDrop<T>(Arc<SharedRun<T>>);

impl<T> Drop for StopOnDrop<T> {
    fn drop(&mut self) {
        lock(&self.0.run).stop();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::mpsc;
    use std::thread;

    use tokio_util::task::TaskTracker;

    use super::*;
    use crate::account::TenantQuotas;
    use crate::error::TenantClosed;
    use crate::runtime::cpu::scheduler::Treatment;
    use crate::runtime::cpu::time_slice::Clock;

    /// Shuts down while a call is in its last poll on the threads. This never waits in tokio, so a paused clock stands still.
    async fn shut_down_in_last_poll(was_open: bool) -> Result<&'static str, GuestError> {
        let account = Account::new("a", TenantQuotas::default(), false, None);
        let ((is_ending, ending), (is_closed, closed)) = (mpsc::channel(), mpsc::channel());
        let home = thread::current().id();
        let work = Box::pin(async move {
            for _ in 0..2 {
                let clock = Clock::of_thread();
                while clock.elapsed() < Duration::from_millis(16) {}
                tokio::task::yield_now().await;
            }
            assert_ne!(thread::current().id(), home, "a call that computes moves to the threads");
            is_ending.send(()).unwrap();
            closed.recv().unwrap();
            Ok(Returned { value: "billed", was_open })
        });
        let run = Run::new(work, Treatment::default(), Arc::default(), TaskTracker::new());
        let mut call = pin!(Supervisor { guest: "g", deadline: None, account: Some(&account), is_measured: false }.watch(run));
        while ending.recv_timeout(Duration::from_millis(1)).is_err() {
            assert!(poll_immediate(&mut call).await.is_none());
        }
        account.close(TenantClosed::ShutDown { tenant: "a".into() });
        assert!(poll_immediate(&mut call).await.is_none());
        is_closed.send(()).unwrap();
        loop {
            match poll_immediate(&mut call).await {
                Some(end) => return end,
                None => thread::yield_now(),
            }
        }
    }

    /// A shutdown that waits for calls begins when they free their permits. Their results reach the callers a little later.
    #[tokio::test(start_paused = true)]
    async fn call_that_has_returned_keeps_its_result_at_a_shutdown() {
        assert_eq!(shut_down_in_last_poll(true).await.unwrap(), "billed");
    }

    #[tokio::test(start_paused = true)]
    async fn call_that_returns_after_a_shutdown_is_closed() {
        assert!(matches!(shut_down_in_last_poll(false).await, Err(GuestError::Closed { .. })));
    }
}
