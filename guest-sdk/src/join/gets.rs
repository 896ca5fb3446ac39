//! Joins the gets of many futures, because each asynchronous call is costly for the host.
//!
//! Gets of one cache and content share a call of `cache.get`. The host defers those whose entries are large or stale, and each of these
//! then has a call of its own. So a get has the same result as without a join.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker, ready};

use futures_util::future::{AbortHandle, LocalBoxFuture, abortable};
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::scope::{JoinId, SharedWork};
use crate::Result;
use crate::error::unanswered;
use crate::imports::asynchronous::cache as wit;

/// The most keys of one call.
const CALL_KEYS: usize = 64;

/// How many bytes of values the calls in flight may be expected to return. The host can write them all into the guest before the guest
/// runs again. With this limit, a guest that handles its values one by one needs no memory for all.
const BYTES_IN_FLIGHT: usize = 8 << 20;

/// The size that is expected of a value that the host does not defer.
const SMALL_VALUE: usize = 8 << 10;

/// The size that is expected of the first deferred values.
const LARGE_VALUE: usize = 1 << 20;

/// The least that is expected of later ones. A large value can follow many stale ones that are small.
const MIN_LARGE_VALUE: usize = 64 << 10;

pub(super) type Value = Result<Option<Vec<u8>>>;

/// The value of an entry. `None` if no join polls the caller, or no longer the same one. The caller then has to ask the host itself.
pub(crate) async fn joined_get(cache: &Rc<wit::Cache>, key: &str, content: Option<&Rc<[u8]>>) -> Option<Value> {
    let join = poll_fn(|cx| Poll::Ready(JoinId::polling(cx))).await?;
    let get = Rc::new(Get {
        cache: Rc::clone(cache),
        content: content.cloned(),
        key: key.to_owned(),
        value: Cell::default(),
        waker: Cell::default(),
        call: Cell::default(),
    });
    join.share::<RefCell<Gets>>()?.borrow_mut().new.push(Rc::downgrade(&get));
    poll_fn(|cx| match get.value.take() {
        None if JoinId::polling(cx) == Some(join) => {
            get.waker.set(Some(cx.waker().clone()));
            Poll::Pending
        }
        value => Poll::Ready(value),
    })
    .await
}

/// One get. Only its future owns it, so dropping the future withdraws it.
struct Get {
    cache: Rc<wit::Cache>,
    content: Option<Rc<[u8]>>,
    key: String,
    value: Cell<Option<Value>>,
    waker: Cell<Option<Waker>>,
    call: Cell<Option<Rc<CancelOnDrop>>>,
}

/// Cancels a call when the last of its gets is dropped.
struct CancelOnDrop(AbortHandle);

/// The gets of one join.
#[derive(Default)]
struct Gets {
    /// Those that the futures have made since the join last polled this.
    new: Vec<Weak<Get>>,
    unsent: VecDeque<Call>,
    sent: FuturesUnordered<LocalBoxFuture<'static, Ended>>,
    /// The sum of [`Ended::expected_bytes`] for the calls that are sent.
    expected_bytes: usize,
    /// The size of the recent values that were deferred.
    deferred_size: Option<usize>,
}

/// The gets of one call, which have the same cache and content.
struct Call {
    gets: Vec<Weak<Get>>,
    joined: bool,
}

struct Ended {
    call: Call,
    expected_bytes: usize,
    /// One for each get. The list is empty if the call was cancelled.
    readings: Vec<Result<wit::Reading, wit::Error>>,
}

impl SharedWork for RefCell<Gets> {
    fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut gets = self.borrow_mut();
        gets.group();
        gets.send();
        let Some(ended) = ready!(gets.sent.poll_next_unpin(cx)) else { return Poll::Pending };
        gets.answer(ended);
        Poll::Ready(())
    }
}

impl Gets {
    /// Makes calls of the new gets.
    fn group(&mut self) {
        let mut new: Vec<_> = self.new.drain(..).filter_map(|get| get.upgrade()).collect();
        new.sort_by(|one, other| one.group().cmp(&other.group()));
        let calls = new.chunk_by(|one, other| one.group() == other.group()).flat_map(|group| group.chunks(CALL_KEYS));
        self.unsent.extend(calls.map(|gets| Call { gets: gets.iter().map(Rc::downgrade).collect(), joined: true }));
    }

    /// Sends calls while there is room for their values.
    fn send(&mut self) {
        while self.expected_bytes < BYTES_IN_FLIGHT
            && let Some(mut call) = self.unsent.pop_front()
        {
            call.gets.retain(|get| get.strong_count() > 0);
            let gets: Vec<_> = call.gets.iter().filter_map(Weak::upgrade).collect();
            let Some(first) = gets.first() else { continue };
            let (cache, keys): (_, Vec<_>) = (Rc::clone(&first.cache), gets.iter().map(|get| get.key.clone()).collect());
            let (count, content) = (keys.len(), first.content.as_deref().map(Vec::from));
            let options = wit::GetOptions { content, joined: call.joined, extension: None };
            let (readings, cancel) =
                abortable(async move { cache.get(keys, options).await.unwrap_or_else(|error| vec![Err(error); count]) });
            let cancel = Rc::new(CancelOnDrop(cancel));
            for get in &gets {
                get.call.set(Some(Rc::clone(&cancel)));
            }
            let expected_bytes = if call.joined { count * SMALL_VALUE } else { self.deferred_size.unwrap_or(LARGE_VALUE) };
            self.expected_bytes += expected_bytes;
            self.sent.push(Box::pin(async move { Ended { call, expected_bytes, readings: readings.await.unwrap_or_default() } }));
        }
    }

    /// Gives the gets of a call their values, or calls of their own.
    fn answer(&mut self, Ended { call, expected_bytes, readings }: Ended) {
        self.expected_bytes -= expected_bytes;
        for (get, reading) in call.gets.into_iter().zip(readings) {
            let value = match reading {
                Ok(wit::Reading::Hit(value)) => Ok(Some(value)),
                Ok(wit::Reading::Miss) => Ok(None),
                Ok(wit::Reading::Deferred) if call.joined => {
                    self.unsent.push_back(Call { gets: vec![get], joined: false });
                    continue;
                }
                Ok(wit::Reading::Deferred) => Err(unanswered()),
                Err(error) => Err(error.into()),
            };
            if !call.joined {
                // The estimate rises at once and falls slowly, as too low a one costs memory.
                let size = value.iter().flatten().map(Vec::len).sum::<usize>();
                self.deferred_size = Some(size.max(self.deferred_size.unwrap_or(LARGE_VALUE) / 8 * 7).max(MIN_LARGE_VALUE));
            }
            if let Some(get) = get.upgrade() {
                get.value.set(Some(value));
                get.waker.take().into_iter().for_each(Waker::wake);
            }
        }
    }
}

impl Get {
    /// What the gets of one call have in common.
    fn group(&self) -> (*const wit::Cache, Option<&[u8]>) {
        (Rc::as_ptr(&self.cache), self.content.as_deref())
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
