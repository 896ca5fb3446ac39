//! The resource `get-queue`: gets that a guest starts one by one, and whose answers it takes together.
//!
//! Wasmtime keeps a task for each asynchronous call, and enters the guest once for each result. A plain function needs neither. So only the
//! wait for answers is asynchronous here. Each get is still a call of its own, with its own share of the quotas and its own result.
//!
//! Consecutive gets of one cache with the same content are joined, as a burst. One that is deferred goes on alone.

use std::collections::VecDeque;
use std::collections::hash_map::Entry as MapEntry;
use std::slice;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use foldhash::HashMap;
use futures_util::future::BoxFuture;
use wasmtime::component::{ComponentType, Lower, Resource};

use super::cache::{deliver, only};
use super::{OldInterface, types};
use crate::cache::Cache;
use crate::cache::contract::{self, Answer as Read, GetOptions, JOINED_GETS};
use crate::error::{Error, Invalid};
use crate::guest::bindings::bellwether::core::types::Cbor;
use crate::guest::cache::{self as present, Answers, CacheEntry};
use crate::guest::call::{Call, Entry};
use crate::guest::convert::Failure;
use crate::guest::executor::CallExecutor;
use crate::guest::interface::{Caller, call, returned};
use crate::guest::view::{BellwetherCtxView, BellwetherView};
use crate::util::lock;

/// A queue in the guest's table.
type GetQueueEntry = Entry<GetQueue>;

/// The gets that were started, and whose answers the guest has not taken. The quota of calls limits their number.
#[derive(Default)]
struct GetQueue {
    gets: Mutex<Gets>,
    /// Apart from the gets, because they wake it while they are polled.
    woken: Arc<Mutex<Woken>>,
}

#[derive(Default)]
struct Gets {
    by_ticket: HashMap<u64, Get>,
    /// By their numbers, which are never tickets too.
    bursts: HashMap<u64, Burst>,
    /// The gets of the next burst.
    unsent: Vec<(u64, PendingGet)>,
    next_ticket: u64,
}

enum Get {
    Unsent,
    InBurst(u64),
    Alone(BoxFuture<'static, Result<Read, Failure>>, Waker),
    /// It counts as in flight until the guest has the answer.
    Answered {
        read: Result<Read, Error>,
        _call: Call<Cache>,
    },
}

/// Gets that are being read together. Those that are cancelled count as in flight until it ends.
struct Burst {
    reading: BoxFuture<'static, Result<BurstAnswers, Failure>>,
    waker: Waker,
    /// How many of its gets are not cancelled.
    wanted: usize,
}

/// A get within the quota that has not asked the store yet.
struct PendingGet {
    call: Call<Cache>,
    key: String,
    content: Option<Cbor>,
}

type BurstAnswers = (Vec<(u64, PendingGet)>, Result<Answers, Error>);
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

/// Wakes the waiter of a queue for one get or burst.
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
pub(super) fn add_to_linker<T: BellwetherView + 'static>(to: &mut OldInterface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<GetQueue>("get-queue")?;
    to.function("[static]get-queue.open", |mut guest, (): ()| {
        let reserved = guest.reserve(1)?;
        guest.insert(GetQueue::default(), reserved)
    })?;
    to.function("[method]get-queue.start", start)?;
    to.plain_function("[method]get-queue.cancel", |guest, (this, ticket): (Resource<GetQueueEntry>, u64)| {
        guest.native(&this).map(|queue| queue.cancel(ticket))
    })?;
    call!(to, "[method]get-queue.answers", answers(this))
}

fn start(
    mut guest: BellwetherCtxView<'_>,
    (this, cache, key, content): (Resource<GetQueueEntry>, Resource<CacheEntry>, String, Option<Cbor>),
) -> Result<Started, Failure> {
    let queue = guest.shared(&this).map_err(Failure::Trap)?;
    let call = present::begin(&mut guest.caller(), &cache, slice::from_ref(&key), content.as_ref())?;
    let get = PendingGet { call, key, content };
    let started = queue.start(get, &guest.ctx.executor);
    // A call that waits for answers begins the others, when the guest yields.
    let waiter = lock(&queue.woken).waiter.take();
    waiter.into_iter().for_each(Waker::wake);
    started
}

async fn answers(mut guest: Caller<'_>, this: Resource<GetQueueEntry>) -> Result<Vec<Answer>, Failure> {
    let queue = guest.with(|view| view.shared(&this)).map_err(Failure::Trap)?;
    let waiter = Waiter::of(queue).ok_or(Invalid::QueueHasWaiter)?;
    let executor = guest.with(|view| view.ctx.executor.clone());
    let values = std::future::poll_fn(|cx| waiter.0.poll_answers(&executor, cx)).await?;
    values
        .into_iter()
        .map(|(ticket, value)| Ok(Answer { ticket, value: returned(guest.reborrow(), value).map_err(Failure::Trap)?.0 }))
        .collect()
}

impl PendingGet {
    async fn perform(self) -> Result<Read, Failure> {
        Ok(only(present::read(self.call, vec![self.key], self.content).await?)??)
    }

    fn can_join(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.call.native, &other.call.native) && self.content == other.content
    }
}

impl GetQueue {
    fn start(&self, get: PendingGet, executor: &CallExecutor) -> Result<Started, Failure> {
        let mut gets = lock(&self.gets);
        let ticket = gets.new_ticket();
        if get.call.native.has_near_cache() {
            let (mut reading, waker) = (Box::pin(get.perform()), self.waker(ticket));
            // A copy in this process is there at once.
            if let Poll::Ready(read) = reading.as_mut().poll(&mut Context::from_waker(&waker)) {
                return read.map(deliver).map(Started::Answered);
            }
            gets.by_ticket.insert(ticket, Get::Alone(reading, waker));
            return Ok(Started::Waiting(ticket));
        }
        if gets.unsent.first().is_some_and(|(_, first)| !first.can_join(&get)) {
            self.send_burst(&mut gets, executor)?;
        }
        gets.by_ticket.insert(ticket, Get::Unsent);
        gets.unsent.push((ticket, get));
        if gets.unsent.len() >= JOINED_GETS {
            self.send_burst(&mut gets, executor)?;
        }
        Ok(Started::Waiting(ticket))
    }

    /// Begins the gets that have waited for others.
    fn send_burst(&self, gets: &mut Gets, executor: &CallExecutor) -> Result<(), Failure> {
        let Some((_, first)) = gets.unsent.first() else { return Ok(()) };
        let (cache, content) = (Arc::clone(&first.call.native), first.content.clone());
        let (members, number) = (std::mem::take(&mut gets.unsent), gets.new_ticket());
        gets.by_ticket.extend(members.iter().map(|(ticket, _)| (*ticket, Get::InBurst(number))));
        let wanted = members.len();
        let reading = executor.clone().perform(async move {
            let keys: Vec<_> = members.iter().map(|(_, get)| get.key.clone()).collect();
            let reads = contract::get(&cache, &keys, GetOptions { content: content.as_deref(), joined: true }).await;
            (members, reads)
        });
        gets.bursts.insert(number, Burst { reading: Box::pin(reading), waker: self.waker(number), wanted });
        self.poll_burst(gets, number)
    }

    /// If the burst has ended, gives its gets their answers or begins them alone. An error is a trap.
    fn poll_burst(&self, gets: &mut Gets, number: u64) -> Result<(), Failure> {
        let Some(Burst { reading, waker, .. }) = gets.bursts.get_mut(&number) else { return Ok(()) };
        let Poll::Ready(answers) = reading.as_mut().poll(&mut Context::from_waker(waker)) else { return Ok(()) };
        gets.bursts.remove(&number);
        let (members, reads) = answers?;
        let mut tickets = Vec::with_capacity(members.len());
        // After an error of the whole burst, each get finds out alone whether the error concerns it.
        let mut reads = reads.unwrap_or_default().into_iter();
        for (ticket, get) in members {
            let read = reads.next().filter(|read| !read.as_ref().is_ok_and(Read::is_deferred));
            let Some(state) = gets.by_ticket.get_mut(&ticket) else { continue };
            *state = match read {
                Some(read) => Get::Answered { read, _call: get.call },
                None => Get::Alone(Box::pin(get.perform()), self.waker(ticket)),
            };
            tickets.push(ticket);
        }
        lock(&self.woken).tickets.extend(tickets);
        Ok(())
    }

    /// Frees the room of former gets. The quotas count only those that it has now.
    fn shrink(&self, gets: &mut Gets) {
        if gets.by_ticket.capacity() > 4 * gets.by_ticket.len() {
            gets.by_ticket.shrink_to_fit();
            gets.bursts.shrink_to_fit();
            gets.unsent.shrink_to_fit();
            let tickets = &mut lock(&self.woken).tickets;
            tickets.retain(|ticket| gets.by_ticket.contains_key(ticket) || gets.bursts.contains_key(ticket));
            tickets.shrink_to_fit();
        }
    }

    fn waker(&self, ticket: u64) -> Waker {
        Waker::from(Arc::new(GetWaker { ticket, woken: Arc::clone(&self.woken) }))
    }

    fn cancel(&self, ticket: u64) {
        let mut gets = lock(&self.gets);
        gets.remove(ticket);
        self.shrink(&mut gets);
        let mut woken = lock(&self.woken);
        // A guest that cancels its gets and never waits must not make this list grow.
        if woken.tickets.len() > 2 * (gets.by_ticket.len() + gets.bursts.len()) {
            woken.tickets.retain(|ticket| gets.by_ticket.contains_key(ticket) || gets.bursts.contains_key(ticket));
        }
        let waiter = woken.waiter.take_if(|_| gets.by_ticket.is_empty());
        drop((woken, gets));
        waiter.into_iter().for_each(Waker::wake);
    }

    /// Takes answers, up to [`ANSWER_BYTES`]. Pending while there are gets, and none of them has one.
    fn poll_answers(&self, executor: &CallExecutor, cx: &Context<'_>) -> Poll<Result<Vec<(u64, Value)>, Failure>> {
        let (mut gets, mut values, mut bytes) = (lock(&self.gets), Vec::new(), 0);
        self.send_burst(&mut gets, executor)?;
        lock(&self.woken).waiter = Some(cx.waker().clone());
        let next_ticket = || lock(&self.woken).tickets.pop_front();
        // Bounded, because a get that yields wakes itself at once.
        for _ in 0..=gets.by_ticket.len() + gets.bursts.len() {
            let Some(ticket) = (bytes < ANSWER_BYTES).then(next_ticket).flatten() else { break };
            self.poll_burst(&mut gets, ticket)?;
            if let Some(read) = gets.take_answer(ticket) {
                let value = read.map(deliver);
                bytes += value.iter().flatten().map(Bytes::len).sum::<usize>();
                values.push((ticket, value));
            }
        }
        self.shrink(&mut gets);
        if values.is_empty() && !gets.by_ticket.is_empty() {
            if !lock(&self.woken).tickets.is_empty() {
                cx.waker().wake_by_ref();
            }
            return Poll::Pending;
        }
        Poll::Ready(Ok(values))
    }
}

impl Gets {
    fn new_ticket(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket - 1
    }

    /// Removes a get if it has its answer.
    fn take_answer(&mut self, ticket: u64) -> Option<Result<Read, Failure>> {
        let MapEntry::Occupied(mut get) = self.by_ticket.entry(ticket) else { return None };
        match get.get_mut() {
            Get::Unsent | Get::InBurst(_) => None,
            Get::Alone(reading, waker) => {
                let Poll::Ready(read) = reading.as_mut().poll(&mut Context::from_waker(waker)) else { return None };
                get.remove();
                Some(read)
            }
            Get::Answered { .. } => {
                let Get::Answered { read, .. } = get.remove() else { return None };
                Some(read.map_err(Failure::from))
            }
        }
    }

    fn remove(&mut self, ticket: u64) {
        match self.by_ticket.remove(&ticket) {
            Some(Get::Unsent) => self.unsent.retain(|(other, _)| *other != ticket),
            Some(Get::InBurst(number)) => {
                if let MapEntry::Occupied(mut burst) = self.bursts.entry(number) {
                    burst.get_mut().wanted -= 1;
                    if burst.get().wanted == 0 {
                        burst.remove();
                    }
                }
            }
            Some(Get::Alone(..) | Get::Answered { .. }) | None => {}
        }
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
