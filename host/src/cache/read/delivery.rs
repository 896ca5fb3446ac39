//! Passes values from the [driver](super::driver) to the code that knows their type.
//!
//! The driver is large, so it is compiled once, as a future that is `Send`. It cannot hold a callback that keeps the caller's values,
//! because they need not be `Send`. It pauses with each value instead, and the caller's future resumes it within the same poll.

use std::future::poll_fn;
use std::sync::Mutex;
use std::task::Poll;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::error::Error;
use crate::util::lock;

/// The place where one driver and its caller meet.
#[derive(Default)]
pub(super) struct Delivery(Mutex<Option<Message>>);

enum Message {
    Value { position: usize, cbor: Bytes },
    Unreadable(Error),
}

impl Delivery {
    /// Runs the driver, and calls `receive` with the position and the CBOR of each value that it delivers.
    pub(super) fn receive_from<'a>(
        &'a self,
        mut driver: BoxFuture<'a, Result<(), Error>>,
        mut receive: impl FnMut(usize, Bytes) -> Result<(), Error>,
    ) -> impl Future<Output = Result<(), Error>> {
        poll_fn(move |context| {
            loop {
                let polled = driver.as_mut().poll(context);
                let Some(Message::Value { position, cbor }) = self.exchange(None) else { return polled };
                if let Err(error) = receive(position, cbor) {
                    self.exchange(Some(Message::Unreadable(error)));
                }
            }
        })
    }

    /// Gives a value to the caller, and fails if the caller cannot read it.
    ///
    /// This pause wakes no task. So the driver has to await it directly, and not within a join or a select.
    pub(super) fn deliver(&self, position: usize, cbor: Bytes) -> impl Future<Output = Result<(), Error>> {
        let mut value = Some(Message::Value { position, cbor });
        poll_fn(move |_| {
            let is_first_poll = value.is_some();
            match self.exchange(value.take()) {
                _ if is_first_poll => Poll::Pending,
                Some(Message::Unreadable(error)) => Poll::Ready(Err(error)),
                _ => Poll::Ready(Ok(())),
            }
        })
    }

    fn exchange(&self, message: Option<Message>) -> Option<Message> {
        std::mem::replace(&mut lock(&self.0), message)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::marker::PhantomData;
    use std::rc::Rc;
    use std::sync::Arc;

    use futures_util::FutureExt as _;

    use super::*;
    use crate::Caches;
    use crate::error::Invalid;
    use crate::store::memory::MemoryStore;

    #[test]
    fn delivery_needs_one_poll_and_reports_each_unreadable_value() {
        let (delivery, mut received) = (Delivery::default(), Vec::new());
        let driver = async {
            for (position, cbor) in ["a", "", "c"].into_iter().enumerate() {
                assert_eq!(delivery.deliver(position, cbor.into()).await.is_err(), cbor.is_empty());
            }
            Ok(())
        };
        let call = delivery.receive_from(driver.boxed(), |position, cbor| {
            received.push((position, *cbor.first().ok_or(Invalid::NotByteString)?));
            Ok(())
        });
        assert_eq!(call.now_or_never(), Some(Ok(())));
        assert_eq!(received, [(0, b'a'), (2, b'c')]);
    }

    #[tokio::test]
    async fn delivery_takes_values_that_are_not_send() {
        let cache = Caches::new(Arc::new(MemoryStore::new())).cache("local").open().unwrap();
        let local = |number: u8| (number, PhantomData::<Rc<()>>);
        cache.set("stored", &local(1), None).await.unwrap();
        cache.set("of another type", "text", None).await.unwrap();
        let compute = |missing: Vec<_>| async move { vec![local(2); missing.len()] };
        let values = cache.get_or_insert_many_with(["missing", "stored", "of another type"], compute).await;
        assert_eq!(values.unwrap(), [2, 1, 2].map(local));
    }
}
