//! Lets a request to the handler go on when its client leaves.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tracing::Instrument as _;

use super::lookup::ResponseStore;

/// A future that gets a task of its own if it is dropped before its end. It can go on for `max_wait` then.
pub(super) struct Outliving<T: 'static, L: FnOnce(Duration) + Unpin> {
    work: Option<BoxFuture<'static, T>>,
    store: Arc<ResponseStore>,
    /// Applies that limit to the work's claim, because the task's own timer may stand still.
    limit_claim: Option<L>,
}

impl<T, L: FnOnce(Duration) + Unpin> Outliving<T, L> {
    pub(super) fn new(store: Arc<ResponseStore>, limit_claim: L, work: impl Future<Output = T> + Send + 'static) -> Self {
        Self { work: Some(Box::pin(work.in_current_span())), store, limit_claim: Some(limit_claim) }
    }
}

impl<T, L: FnOnce(Duration) + Unpin> Future for Outliving<T, L> {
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

impl<T, L: FnOnce(Duration) + Unpin> Drop for Outliving<T, L> {
    fn drop(&mut self) {
        if let Some((work, limit_claim)) = self.work.take().zip(self.limit_claim.take()) {
            let longest = self.store.options.max_wait;
            limit_claim(longest);
            self.store.cache.spawn(async move { drop(timeout(longest, work).await) });
        }
    }
}
