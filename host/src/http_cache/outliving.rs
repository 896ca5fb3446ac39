//! Lets a request to the handler go on when its client leaves.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tracing::Instrument as _;

/// A future that gets a task of its own if it is dropped before its end.
pub(super) struct Outliving<T: 'static> {
    work: Option<BoxFuture<'static, T>>,
    /// How long it can go on then.
    longest: Duration,
}

impl<T> Outliving<T> {
    pub(super) fn new(longest: Duration, work: impl Future<Output = T> + Send + 'static) -> Self {
        Self { work: Some(Box::pin(work.in_current_span())), longest }
    }
}

impl<T> Future for Outliving<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        // Taken, so that work which panics is not continued.
        let Some(mut work) = self.work.take() else { return Poll::Pending };
        let polled = work.as_mut().poll(context);
        if polled.is_pending() {
            self.work = Some(work);
        }
        polled
    }
}

impl<T> Drop for Outliving<T> {
    fn drop(&mut self) {
        if let (Some(work), Ok(runtime)) = (self.work.take(), Handle::try_current()) {
            let longest = self.longest;
            runtime.spawn(async move { drop(timeout(longest, work).await) });
        }
    }
}
