//! How a get reaches the host: as a call of its own, or through the queue of a large join.
//!
//! Each asynchronous call is costly for the host. A get in a queue is started by a plain call, and one asynchronous call fetches the
//! answers of many. The host sends their requests together. The result is the same either way.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

use crate::bindings::guest::bellwether::core::types::Error;
use crate::imports::asynchronous::cache as wit;
use crate::join::scope::{self, SharedWork};

type Value = Result<Option<Vec<u8>>, Error>;

pub(crate) mod asynchronous {
    use std::future::poll_fn;
    use std::task::Poll;

    use super::{Queue, Ticket, Value, scope, wit};

    /// The value of an entry.
    pub(crate) async fn get(cache: &wit::Cache, key: &str, content: Option<&[u8]>) -> Value {
        if let Some(queue) = poll_fn(|cx| Poll::Ready(scope::shared_work(cx, Queue::open))).await {
            let ticket = match queue.inner.start(cache, key, content)? {
                wit::Started::Answered(value) => return Ok(value),
                wit::Started::Waiting(number) => Ticket::new(queue, number),
            };
            if let Some(value) = ticket.await {
                return value;
            }
        }
        // Boxed, so that the gets in a queue do not reserve room for this future.
        Box::pin(cache.get(key.into(), content.map(Vec::from))).await
    }
}

pub(crate) mod blocking {
    use super::Value;
    use crate::imports::blocking::cache as wit;

    /// The value of an entry.
    #[allow(clippy::useless_conversion, reason = "the functions of a host borrow what those for tests own")]
    pub(crate) fn get(cache: &wit::Cache, key: &str, content: Option<&[u8]>) -> Value {
        cache.get(key.into(), content.map(Into::into))
    }
}

/// The gets of one join.
struct Queue {
    /// The call that waits for answers. It comes first, because it has to end before its resource is dropped.
    answers: RefCell<Option<Answers>>,
    inner: Rc<wit::GetQueue>,
    /// By their tickets, which rise.
    gets: RefCell<BTreeMap<u64, Get>>,
}

type Answers = Pin<Box<dyn Future<Output = Result<Vec<wit::Answer>, Error>>>>;

enum Get {
    Waiting(Option<Waker>),
    Answered(Value),
}

/// Waits for the answer to a get. `None`: the join does not run this future any more, so nobody would fetch the answer. Dropping the
/// ticket withdraws the get.
struct Ticket {
    queue: Weak<Queue>,
    number: u64,
}

impl Queue {
    /// `None` if the guest has no quota for it. Gets work without.
    fn open() -> Option<Self> {
        Some(Self { answers: RefCell::default(), inner: Rc::new(wit::GetQueue::open().ok()?), gets: RefCell::default() })
    }

    fn answer(&self, ticket: u64, value: Value) {
        let before = self.gets.borrow_mut().get_mut(&ticket).map(|get| std::mem::replace(get, Get::Answered(value)));
        if let Some(Get::Waiting(Some(waker))) = before {
            waker.wake();
        }
    }

    fn waiting(&self) -> impl Iterator<Item = u64> + use<> {
        let gets = self.gets.borrow();
        gets.iter().filter(|(_, get)| matches!(get, Get::Waiting(_))).map(|(ticket, _)| *ticket).collect::<Vec<_>>().into_iter()
    }
}

impl SharedWork for Queue {
    fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut call = self.answers.borrow_mut();
        if call.is_none() && !self.gets.borrow().values().any(|get| matches!(get, Get::Waiting(_))) {
            return Poll::Pending;
        }
        let answers = call.get_or_insert_with(|| {
            let inner = Rc::clone(&self.inner);
            Box::pin(async move { inner.answers().await })
        });
        let answers = std::task::ready!(answers.as_mut().poll(cx));
        *call = None;
        match answers {
            Ok(answers) => answers.into_iter().for_each(|wit::Answer { ticket, value }| self.answer(ticket, value)),
            Err(error) => self.waiting().for_each(|ticket| {
                self.inner.cancel(ticket);
                self.answer(ticket, Err(error.clone()));
            }),
        }
        Poll::Ready(())
    }
}

impl Ticket {
    #[allow(clippy::needless_pass_by_value, reason = "a get that waits must not keep the queue of a join that has ended")]
    fn new(queue: Rc<Queue>, number: u64) -> Self {
        queue.gets.borrow_mut().insert(number, Get::Waiting(None));
        Self { queue: Rc::downgrade(&queue), number }
    }
}

impl Future for Ticket {
    type Output = Option<Value>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(queue) = self.queue.upgrade() else { return Poll::Ready(None) };
        let mut gets = queue.gets.borrow_mut();
        if let Some(Get::Waiting(waker)) = gets.get_mut(&self.number) {
            if !scope::shared_work::<Queue>(cx, || None).is_some_and(|current| Rc::ptr_eq(&current, &queue)) {
                return Poll::Ready(None);
            }
            *waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        self.queue = Weak::new();
        let Some(Get::Answered(value)) = gets.remove(&self.number) else { return Poll::Ready(None) };
        Poll::Ready(Some(value))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if let Some(queue) = self.queue.upgrade()
            && let Some(Get::Waiting(_)) = queue.gets.borrow_mut().remove(&self.number)
        {
            queue.inner.cancel(self.number);
        }
    }
}
