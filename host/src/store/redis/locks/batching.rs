//! Collects the requests of concurrent callers, so that the server runs one script for many locks.
//!
//! A batch has the requests that are made until its task gets its turn. It does not wait for further ones, or for earlier replies.

use std::mem::DropGuard;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use redis::Value;
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use crate::names::LockKeys;
use crate::store::Token;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::executor::Executor;
use crate::store::redis::proxy;
use crate::store::redis::scripts::lock_batch::{BatchedRequest, LockBatch, Operation};
use crate::store::redis::scripts::request::Request;
use crate::util;

/// How many requests have to be under way before further ones are collected. Fewer do not pay for the task.
const BUSY: usize = 4;

/// The largest batch. Other clients of the server wait while it runs.
const LARGEST: usize = 32;

/// After how long the callers of a batch that is not sent yet go on alone. Its task may be on a thread that is blocked.
const UNSENT: Duration = Duration::from_millis(50);

/// How long requests are sent alone after a batch has failed.
const PAUSE: Duration = Duration::from_secs(10);

/// The batches of a store.
#[derive(Debug)]
pub(crate) struct Batching {
    executor: Arc<Executor>,
    under_way: AtomicUsize,
    /// Until when requests are sent alone.
    paused_until: Mutex<Option<Instant>>,
    open: Mutex<Option<OpenBatch>>,
}

/// Requests that are not sent yet. They are all from one runtime, so that a blocked runtime delays only its own.
#[derive(Debug)]
struct OpenBatch {
    runtime: runtime::Id,
    opened: Instant,
    acquires: Vec<BatchedRequest>,
    releases: Vec<BatchedRequest>,
}

/// A request that is under way, in a batch or alone.
pub(super) struct UnderWay<'a> {
    batching: &'a Arc<Batching>,
    others: usize,
}

impl Batching {
    pub(crate) fn new(executor: Arc<Executor>) -> Self {
        Self { executor, under_way: AtomicUsize::new(0), paused_until: Mutex::default(), open: Mutex::default() }
    }

    /// Counts a request that could be in a batch.
    pub(super) fn begin(self: &Arc<Self>) -> UnderWay<'_> {
        UnderWay { batching: self, others: self.under_way.fetch_add(1, Relaxed) }
    }

    /// Adds a request to the open batch, or drops it.
    fn add(self: &Arc<Self>, request: BatchedRequest, runtime: &Handle, now: Instant) {
        let mut open = util::lock(&self.open);
        // Its runtime may idle, and would keep all others from sending batches.
        open.take_if(|batch| batch.runtime != runtime.id() && batch.opened + UNSENT <= now);
        let is_new = open.is_none();
        let batch = open.get_or_insert_with(|| OpenBatch {
            runtime: runtime.id(),
            opened: now,
            acquires: Vec::new(),
            releases: Vec::new(),
        });
        match request.operation {
            _ if batch.runtime != runtime.id() => {}
            Operation::Acquire { .. } => batch.acquires.push(request),
            Operation::Release => batch.releases.push(request),
        }
        // A runtime that has shut down drops the task at once, and that locks the mutex.
        drop(open);
        if is_new {
            let id = runtime.id();
            // If the runtime ends before the task has taken the batch, the callers send their requests alone.
            let batching = DropGuard::new(Arc::clone(self), move |batching| drop(batching.take_open(id)));
            runtime.spawn(async move {
                // A new task may run before the other callers that are ready.
                yield_now().await;
                DropGuard::dismiss(batching).send_open(id).await;
            });
        }
    }

    /// A task that is late can find the batch of another runtime, whose callers must not depend on this one.
    fn take_open(&self, runtime: runtime::Id) -> Option<OpenBatch> {
        util::lock(&self.open).take_if(|batch| batch.runtime == runtime)
    }

    async fn send_open(&self, runtime: runtime::Id) {
        let Some(OpenBatch { acquires, releases, .. }) = self.take_open(runtime) else { return };
        // A request without a companion is dropped, and sent alone.
        let batches = chunks(releases).chain(chunks(acquires)).filter(|requests| requests.len() > 1);
        let executor = &self.executor;
        let send = |requests: Vec<_>| async move { (executor.call(&Request::Batch(LockBatch(&requests))).await, requests) };
        let mut replies: FuturesUnordered<_> = batches.map(send).collect();
        while let Some((reply, requests)) = replies.next().await {
            self.deliver(requests, reply);
            if !replies.is_empty() {
                // One turn for these callers, and one to send their next batch. The server then works on that while the callers
                // of the other batches run. If all ran at once, client and server would wait for each other.
                yield_now().await;
                yield_now().await;
            }
        }
    }

    /// Gives each caller of a batch its reply. The error of one request must not become that of the others, so callers
    /// repeat their requests alone after an error reply.
    fn deliver(&self, requests: Vec<BatchedRequest>, reply: Result<Value, RequestError>) {
        match reply {
            Ok(Value::Array(replies)) if replies.len() == requests.len() => {
                for (request, reply) in requests.into_iter().zip(replies) {
                    if !matches!(reply, Value::Nil | Value::ServerError(_)) {
                        let _ = request.reply.send(Ok(reply));
                    }
                }
            }
            Err(fault) if fault.may_pass() || !matches!(fault, RequestError::Answer(_)) => {
                for request in requests {
                    let _ = request.reply.send(Err(fault.clone()));
                }
            }
            Err(fault) if fault.code() == "OOM" => {}
            reply => {
                tracing::debug!(?reply, "the server refuses a batch: requests for locks are sent one by one for a while");
                *util::lock(&self.paused_until) = Some(Instant::now() + PAUSE);
            }
        }
    }
}

impl UnderWay<'_> {
    /// The reply to the request as a part of a batch. `None` if the caller has to send it alone.
    pub(super) async fn in_batch(
        &self,
        lock: &LockKeys,
        token: &Token,
        operation: Operation,
    ) -> Option<Result<Value, RequestError>> {
        let batching = self.batching;
        if self.others < BUSY || !proxy::has_all_keys(&batching.executor) {
            return None;
        }
        let (runtime, begun) = (Handle::try_current().ok()?, Instant::now());
        if *util::lock(&batching.paused_until) > Some(begun) {
            return None;
        }
        let (reply, replied) = oneshot::channel();
        batching.add(BatchedRequest { lock: lock.clone(), token: token.clone(), operation, reply }, &runtime, begun);
        let mut replied = pin!(replied);
        if let Ok(reply) = timeout_at(begun + UNSENT, replied.as_mut()).await {
            return reply.ok();
        }
        let unsent = util::lock(&batching.open).take_if(|batch| batch.opened <= begun);
        drop(unsent);
        // The task has the time limit.
        replied.await.ok()
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.batching.under_way.fetch_sub(1, Relaxed);
    }
}

fn chunks(requests: Vec<BatchedRequest>) -> impl Iterator<Item = Vec<BatchedRequest>> {
    let mut rest = requests.into_iter();
    std::iter::from_fn(move || (rest.len() > 0).then(|| rest.by_ref().take(LARGEST).collect()))
}
