//! Queues of gets.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use super::caches::Cache;
use super::{Asynchronous, Mode};
use crate::bindings::guest::bellwether::core::cache::{Answer, Started};
use crate::bindings::guest::bellwether::core::types::Error;

type Get = <Asynchronous as Mode>::Call<Option<Vec<u8>>>;

/// Only the asynchronous API has a use for it.
#[derive(Default)]
pub(crate) struct GetQueue {
    gets: RefCell<BTreeMap<u64, Get>>,
    next_ticket: Cell<u64>,
}

impl GetQueue {
    #[allow(clippy::unnecessary_wraps, reason = "as the bindings have it")]
    pub(crate) fn open() -> Result<Self, Error> {
        Ok(Self::default())
    }

    pub(crate) fn start(&self, cache: &Cache<Asynchronous>, key: &str, content: Option<&[u8]>) -> Result<Started, Error> {
        let mut get = cache.get(key.to_owned(), content.map(Vec::from));
        // `answers` is polled after each start, and gives the get its waker.
        if let Poll::Ready(value) = get.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return value.map(Started::Answered);
        }
        let ticket = self.next_ticket.replace(self.next_ticket.get() + 1);
        self.gets.borrow_mut().insert(ticket, get);
        Ok(Started::Waiting(ticket))
    }

    pub(crate) fn cancel(&self, ticket: u64) {
        self.gets.borrow_mut().remove(&ticket);
    }

    pub(crate) async fn answers(&self) -> Result<Vec<Answer>, Error> {
        poll_fn(|cx| {
            let (mut gets, mut answers) = (self.gets.borrow_mut(), Vec::new());
            gets.retain(|&ticket, get| get.as_mut().poll(cx).map(|value| answers.push(Answer { ticket, value })).is_pending());
            if answers.is_empty() && !gets.is_empty() { Poll::Pending } else { Poll::Ready(Ok(answers)) }
        })
        .await
    }
}
