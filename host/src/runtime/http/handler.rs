//! Where the handler of a request runs: on a task of its own, or [inline](super::HttpGuest::inline) until its response begins.
//!
//! Most handlers are done by then and need no task, which would often be on another thread and have to be woken there. The others
//! must go on even if the client does not read.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_channel::oneshot::{Canceled, Receiver};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tracing::Instrument as _;

use crate::runtime::GuestError;
use crate::runtime::call::relay::Relay;

/// How a handler has ended; `None` if the host panicked, or it was ended from outside.
type End = Option<Result<(), GuestError>>;

/// A handler that runs. Dropping this ends it.
pub(super) struct Handler {
    state: State,
    /// How long it can go on after its response.
    rest: Duration,
}

enum State {
    Inline { work: BoxFuture<'static, End>, relay: Arc<Relay>, waker: Waker },
    Task(JoinHandle<End>),
    Ended(End),
}

impl Handler {
    /// A handler that runs only while its caller waits for it.
    pub(super) fn inline(work: impl Future<Output = Result<(), GuestError>> + Send + 'static, rest: Duration) -> Self {
        let relay = Relay::new();
        // After a panic the work is dropped, and nobody sees what it has left behind.
        let work = Box::pin(AssertUnwindSafe(work).catch_unwind().map(Result::ok));
        Self { state: State::Inline { work, waker: Waker::from(Arc::clone(&relay)), relay }, rest }
    }

    /// Moves it to a task of its own, unless it has one or has ended.
    pub(super) fn detach(&mut self) {
        self.state = match std::mem::replace(&mut self.state, State::Ended(None)) {
            State::Inline { work, .. } => State::Task(tokio::spawn(work.in_current_span())),
            state => state,
        };
    }

    /// Waits until it has sent the beginning of its response, or never will.
    pub(super) async fn head<T>(&mut self, head: &mut Receiver<T>) -> Result<T, Canceled> {
        poll_fn(|cx| {
            self.advance();
            let State::Inline { relay, waker, .. } = &self.state else { return Pin::new(&mut *head).poll(cx) };
            // A handler that computes sends it from another thread.
            let head = Pin::new(&mut *head).poll(&mut Context::from_waker(waker));
            if head.is_pending() {
                relay.wake_with(cx);
            }
            head
        })
        .await
    }

    /// Waits for its end.
    pub(super) async fn end(&mut self) -> End {
        self.detach();
        match &mut self.state {
            State::Task(task) => task.await.ok().flatten(),
            State::Ended(end) => end.take(),
            State::Inline { .. } => None,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        match &self.state {
            State::Inline { .. } => true,
            State::Task(task) => !task.is_finished(),
            State::Ended(_) => false,
        }
    }

    /// Moves it out, and leaves one that has ended.
    pub(super) fn take(&mut self) -> Self {
        Self { state: std::mem::replace(&mut self.state, State::Ended(None)), rest: self.rest }
    }

    /// Lets one without a task do what it can do now.
    pub(super) fn advance(&mut self) {
        let State::Inline { work, relay, waker } = &mut self.state else { return };
        if relay.begin_poll()
            && let Poll::Ready(end) = work.as_mut().poll(&mut Context::from_waker(waker))
        {
            self.state = State::Ended(end);
        }
    }

    /// Lets one with a task finish what it does after its response.
    pub(super) fn finish(&mut self) {
        let (State::Task(mut task), rest) = (std::mem::replace(&mut self.state, State::Ended(None)), self.rest) else { return };
        if !task.is_finished()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move {
                if tokio::time::timeout(rest, &mut task).await.is_err() {
                    task.abort();
                }
            });
        }
    }
}

impl Drop for Handler {
    fn drop(&mut self) {
        if let State::Task(task) = &self.state {
            task.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

    use futures_channel::oneshot;
    use tokio::time::sleep;

    use super::*;

    const MOMENT: Duration = Duration::from_millis(10);

    fn tasks() -> usize {
        Handle::current().metrics().num_alive_tasks()
    }

    #[tokio::test(start_paused = true)]
    async fn handler_that_ends_with_its_response_needs_no_task() {
        let (sender, mut head) = oneshot::channel();
        let work = async move {
            tokio::task::yield_now().await;
            sleep(MOMENT).await;
            sender.send(200).unwrap();
            Ok(())
        };
        let mut handler = Handler::inline(work, MOMENT);
        assert_eq!(handler.head(&mut head).await, Ok(200));
        handler.detach();
        assert_eq!(tasks(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn handler_goes_on_after_its_response_without_being_polled() {
        let ((sender, mut head), (done, is_done)) = (oneshot::channel(), oneshot::channel());
        let work = async move {
            sender.send(200).unwrap();
            sleep(MOMENT).await;
            done.send(()).unwrap();
            Ok(())
        };
        let mut handler = Handler::inline(work, MOMENT);
        assert_eq!(handler.head(&mut head).await, Ok(200));
        handler.detach();
        assert_eq!(is_done.await, Ok(()));
    }

    #[tokio::test]
    async fn handler_that_panics_does_not_end_its_caller() {
        let (sender, mut head) = oneshot::channel::<()>();
        let work = async move {
            let _sender = sender;
            panic!("on purpose")
        };
        let mut handler = Handler::inline(work, MOMENT);
        assert_eq!(handler.head(&mut head).await, Err(Canceled));
        assert!(handler.end().await.is_none());
    }
}
