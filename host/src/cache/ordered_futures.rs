//! Futures that run concurrently from the moment they are added.

use std::collections::VecDeque;

use futures_util::FutureExt as _;
use futures_util::stream::{self, FuturesOrdered, StreamExt as _};

/// Futures that begin when they are added, and whose results come in the order in which they were added. A `FuturesOrdered` alone
/// polls nothing before its first result is awaited.
#[derive(educe::Educe)]
#[educe(Default(bound(false)))]
pub(super) struct OrderedFutures<F: Future> {
    running: FuturesOrdered<F>,
    done: VecDeque<F::Output>,
}

impl<F: Future> OrderedFutures<F> {
    /// Adds a future and polls it once, together with earlier ones that can make progress.
    pub(super) fn push(&mut self, future: F) {
        self.running.push_back(future);
        while let Some(Some(done)) = self.running.next().now_or_never() {
            self.done.push_back(done);
        }
    }

    /// Adds a request, and lets the task of its connection send it. The server then works on it while the next is prepared.
    pub(super) async fn send(&mut self, request: F) {
        self.push(request);
        tokio::task::yield_now().await;
    }

    /// All further results.
    pub(super) async fn all(self) -> Vec<F::Output> {
        stream::iter(self.done).chain(self.running).collect().await
    }

    /// The next result; `None` after the last one.
    pub(super) async fn next(&mut self) -> Option<F::Output> {
        match self.done.pop_front() {
            Some(done) => Some(done),
            None => self.running.next().await,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::cell::Cell;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn ordered_futures_begin_at_once_and_finish_in_order() {
        let begun = Cell::new(0);
        let mut futures = OrderedFutures::default();
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..3).map(|_| oneshot::channel()).unzip();
        for (number, receiver) in receivers.into_iter().enumerate() {
            let begun = &begun;
            futures.push(async move {
                begun.set(begun.get() + 1);
                receiver.await.unwrap()
            });
            assert_eq!(begun.get(), number + 1, "before its result is awaited");
        }
        for (number, sender) in senders.into_iter().enumerate().rev() {
            sender.send(number).unwrap();
        }
        for number in 0..3 {
            assert_eq!(futures.next().await, Some(number));
        }
        assert_eq!(futures.next().await, None);
    }
}
