//! Tells a caller when its request leaves the queues of this process. A lease begins no earlier, so no renewal is due before.
//!
//! The signal is on the thread, because it has to pass through stores that wrap other stores.

use std::cell::Cell;
use std::future::poll_fn;

use futures_util::FutureExt as _;

thread_local! {
    /// Whether the present poll of a request has ended in a queue.
    static IS_QUEUED: Cell<bool> = const { Cell::new(false) };
}

/// Marks the wait of a request for its turn.
pub(crate) fn in_queue<F: Future + Unpin>(mut turn: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let polled = turn.poll_unpin(context);
        IS_QUEUED.set(polled.is_pending());
        polled
    })
}

/// Awaits a request, and calls `sent` when the request first waits for something other than its turn.
pub(crate) fn when_sent<F: Future + Unpin>(mut request: F, sent: impl FnOnce()) -> impl Future<Output = F::Output> {
    let mut sent = Some(sent);
    poll_fn(move |context| {
        IS_QUEUED.set(false);
        let polled = request.poll_unpin(context);
        if let Some(sent) = sent.take_if(|_| polled.is_pending() && !IS_QUEUED.get()) {
            sent();
        }
        polled
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::task::yield_now;

    use super::*;

    #[test]
    fn request_is_sent_after_its_turn() {
        let is_sent = Cell::new(false);
        let steps = pin!(in_queue(yield_now().boxed()).then(|()| yield_now()));
        let mut request = pin!(when_sent(steps, || is_sent.set(true)));
        assert_eq!([(); 2].map(|()| (request.as_mut().now_or_never(), is_sent.get())), [(None, false), (None, true)]);
    }
}
