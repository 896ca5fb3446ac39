//! Tells a caller when its request leaves the queues of this process. A lease begins no earlier, so no renewal is due before.
//! A request that is sent right behind it shares its round trip.
//!
//! The signal is on the thread, because it has to pass through stores that wrap other stores.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};

use futures_util::FutureExt as _;
use futures_util::future::maybe_done;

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

/// Awaits a request, and sends `second` right behind it. The first reply decides whether the second one `is_needed`.
///
/// `second` does not begin if the first request ends at once, as after a refusal or in memory.
pub(crate) async fn pipelined<A, B>(
    mut first: Pin<&mut impl Future<Output = A>>,
    second: Pin<&mut impl Future<Output = B>>,
    is_needed: impl FnOnce(&A) -> bool,
) -> (A, Option<B>) {
    let (mut second, mut is_sent) = (pin!(maybe_done(second)), false);
    let reply = poll_fn(|context| {
        IS_QUEUED.set(false);
        let polled = first.as_mut().poll(context);
        is_sent |= polled.is_pending() && !IS_QUEUED.get();
        if is_sent && polled.is_pending() {
            _ = second.as_mut().poll(context);
        }
        polled
    })
    .await;
    if !is_sent || !is_needed(&reply) {
        return (reply, None);
    }
    second.as_mut().await;
    (reply, second.take_output())
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::task::yield_now;

    use super::*;

    #[test]
    fn request_is_sent_after_its_turn() {
        let is_sent = Cell::new(false);
        let steps = pin!(in_queue(yield_now().boxed()).then(|()| yield_now()));
        let mut request = pin!(when_sent(steps, || is_sent.set(true)));
        assert_eq!([(); 2].map(|()| (request.as_mut().now_or_never(), is_sent.get())), [(None, false), (None, true)]);
    }

    #[test]
    fn pipelined_request_follows_the_first_and_delays_it_only_if_needed() {
        for is_needed in [false, true] {
            let has_begun = Cell::new(false);
            let first = pin!(in_queue(yield_now().boxed()).then(|()| yield_now()));
            let second = pin!(async { has_begun.set(true) }.then(|()| pending::<()>()));
            let mut both = pin!(pipelined(first, second, |()| is_needed));
            let steps = [(); 3].map(|()| (both.as_mut().now_or_never().is_some(), has_begun.get()));
            assert_eq!(steps, [(false, false), (false, true), (!is_needed, true)]);
        }
        assert_eq!(pipelined(pin!(async { 1 }), pin!(async { 2 }), |_| true).now_or_never(), Some((1, None)));
    }
}
