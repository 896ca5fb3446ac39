//! The resource `get-queue`: gets that a guest starts one by one, and whose answers it takes together.
//!
//! Wasmtime keeps a task for each asynchronous call, and enters the guest once for each result. A plain function needs neither. So only the
//! wait for answers is asynchronous here. Each get is still a call of its own, with its own share of the quotas and its own result.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use foldhash::HashMap;
use futures_util::future::BoxFuture;
use wasmtime::component::{ComponentType, Lower, Resource};

use super::bindings::bellwether::core::types::{self, Cbor};
use super::cache::{CacheEntry, begin_get, deliver};
use super::call::{Burst, Entry, lock};
use super::convert::Failure;
use super::interface::{Caller, Interface, call, item};
use super::view::{BellwetherCtxView, BellwetherView};
use crate::cache::UndeliveredRead;
use crate::error::Invalid;

/// A queue in the guest's table.
pub type GetQueueEntry = Entry<GetQueue>;

/// The gets that were started, and whose answers the guest has not taken. The quota of calls limits their number.
#[derive(Default)]
pub struct GetQueue {
    gets: Mutex<Gets>,
    /// Apart from the gets, because they wake it while they are polled.
    woken: Arc<Mutex<Woken>>,
    /// The gets that have not begun.
    burst: Burst,
}

/// So many gets begin without waiting for the guest to yield.
const BURST_GETS: usize = 128;

#[derive(Default)]
struct Gets {
    by_ticket: HashMap<u64, (Get, Waker)>,
    next_ticket: u64,
}

type Get = BoxFuture<'static, Result<UndeliveredRead<Option<Bytes>>, Failure>>;
type Value = Result<Option<Bytes>, Failure>;

/// A list of answers ends with the value that reaches this size. A guest that handles its values one by one then needs no memory for all.
const ANSWER_BYTES: usize = 256 * 1024;

/// The gets that may have an answer, and the call that waits for one.
#[derive(Default)]
struct Woken {
    tickets: VecDeque<u64>,
    waiter: Option<Waker>,
    has_waiter: bool,
}

/// Wakes the waiter of a queue for one get.
struct GetWaker {
    ticket: u64,
    woken: Arc<Mutex<Woken>>,
}

/// The right to wait for the answers of a queue. Only one call has it, because such calls are not within the quota of calls.
struct Waiter(Arc<GetQueue>);

/// `started` of the WIT. The generated type has a `Vec`, which cannot keep the memory of the value reserved.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum Started {
    #[component(name = "answered")]
    Answered(Option<Bytes>),
    #[component(name = "waiting")]
    Waiting(u64),
}

/// The same for `answer`.
#[derive(ComponentType, Lower)]
#[component(record)]
struct Answer {
    ticket: u64,
    value: Result<Option<Bytes>, types::Error>,
}

/// Adds the resource to the interface `cache`.
pub(super) fn add_to_linker<T: BellwetherView + 'static>(to: &mut Interface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<GetQueue>("get-queue")?;
    to.function("[static]get-queue.open", |mut guest, (): ()| {
        let reserved = guest.reserve(1)?;
        guest.insert(GetQueue::default(), reserved)
    })?;
    to.function("[method]get-queue.start", start)?;
    to.function("[method]get-queue.cancel", |guest, (this, ticket): (Resource<GetQueueEntry>, u64)| {
        guest.native(&this).map(|queue| queue.cancel(ticket))
    })?;
    call!(to, "[method]get-queue.answers", answers(this))
}

fn start(
    mut guest: BellwetherCtxView<'_>,
    (this, cache, key, content): (Resource<GetQueueEntry>, Resource<CacheEntry>, String, Option<Cbor>),
) -> Result<Started, Failure> {
    let queue = guest.shared(&this).map_err(Failure::Trap)?;
    let started = queue.start(Box::pin(begin_get(&mut guest.caller(), &cache, key, content, Some(&queue.burst))?));
    queue.burst.begin(&guest.ctx.executor, BURST_GETS);
    // A call that waits for answers begins the others, when the guest yields.
    let waiter = lock(&queue.woken).waiter.take();
    waiter.into_iter().for_each(Waker::wake);
    started
}

async fn answers(mut guest: Caller<'_>, this: Resource<GetQueueEntry>) -> Result<Vec<Answer>, Failure> {
    let queue = guest.with(|view| view.shared(&this)).map_err(Failure::Trap)?;
    let waiter = Waiter::of(queue).ok_or(Invalid::QueueHasWaiter)?;
    let executor = guest.with(|view| view.ctx.executor.clone());
    let values = std::future::poll_fn(|cx| {
        waiter.0.burst.begin(&executor, 1);
        waiter.0.poll_answers(cx)
    });
    let values = values.await;
    values.into_iter().map(|(ticket, value)| Ok(Answer { ticket, value: item(&mut guest, value)? })).collect()
}

impl GetQueue {
    fn start(&self, mut get: Get) -> Result<Started, Failure> {
        let mut gets = lock(&self.gets);
        let ticket = gets.next_ticket;
        gets.next_ticket += 1;
        let waker = Waker::from(Arc::new(GetWaker { ticket, woken: Arc::clone(&self.woken) }));
        if let Poll::Ready(read) = get.as_mut().poll(&mut Context::from_waker(&waker)) {
            return read.map(deliver).map(Started::Answered);
        }
        gets.by_ticket.insert(ticket, (get, waker));
        Ok(Started::Waiting(ticket))
    }

    fn cancel(&self, ticket: u64) {
        let mut gets = lock(&self.gets);
        gets.by_ticket.remove(&ticket);
        let mut woken = lock(&self.woken);
        // A guest that cancels its gets and never waits must not make this list grow.
        if woken.tickets.len() > 2 * gets.by_ticket.len() {
            woken.tickets.retain(|ticket| gets.by_ticket.contains_key(ticket));
        }
        let waiter = woken.waiter.take_if(|_| gets.by_ticket.is_empty());
        drop((woken, gets));
        waiter.into_iter().for_each(Waker::wake);
    }

    /// Takes answers, up to [`ANSWER_BYTES`]. Pending while there are gets, and none of them has one.
    fn poll_answers(&self, cx: &Context<'_>) -> Poll<Vec<(u64, Value)>> {
        let mut woken = lock(&self.woken);
        woken.waiter = Some(cx.waker().clone());
        let mut tickets = std::mem::take(&mut woken.tickets);
        drop(woken);
        let (mut gets, mut values, mut bytes) = (lock(&self.gets), Vec::new(), 0);
        while bytes < ANSWER_BYTES
            && let Some(ticket) = tickets.pop_front()
        {
            if let Some((get, waker)) = gets.by_ticket.get_mut(&ticket)
                && let Poll::Ready(read) = get.as_mut().poll(&mut Context::from_waker(waker))
            {
                gets.by_ticket.remove(&ticket);
                let value = read.map(deliver);
                bytes += value.iter().flatten().map(Bytes::len).sum::<usize>();
                values.push((ticket, value));
            }
        }
        if !tickets.is_empty() {
            let mut woken = lock(&self.woken);
            tickets.append(&mut woken.tickets);
            woken.tickets = tickets;
        }
        if gets.by_ticket.is_empty() {
            // An empty queue counts as one resource, whatever it held before.
            gets.by_ticket.shrink_to_fit();
        } else if values.is_empty() {
            return Poll::Pending;
        }
        Poll::Ready(values)
    }
}

impl Wake for GetWaker {
    fn wake(self: Arc<Self>) {
        let mut woken = lock(&self.woken);
        woken.tickets.push_back(self.ticket);
        let waiter = woken.waiter.take();
        drop(woken);
        waiter.into_iter().for_each(Waker::wake);
    }
}

impl Waiter {
    fn of(queue: Arc<GetQueue>) -> Option<Self> {
        let has_waiter = std::mem::replace(&mut lock(&queue.woken).has_waiter, true);
        (!has_waiter).then(|| Self(queue))
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut woken = lock(&self.0.woken);
        (woken.waiter, woken.has_waiter) = (None, false);
    }
}
