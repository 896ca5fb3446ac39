//! Collects the requests of concurrent callers, so that the server runs one script for many locks.
//!
//! A request never waits for a reply to another one. A batch has the requests that are made until its task gets its turn.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use redis::Value;
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::task::yield_now;

use crate::names::LockKeys;
use crate::store::Token;
use crate::store::redis::connection::request_error::{RequestError, lines};
use crate::store::redis::executor::Executor;
use crate::store::redis::scripts::lock_batch::{BatchedRequest, LockBatch, Operation};
use crate::store::redis::scripts::request::Request;
use crate::store::redis::topology::Topology;

/// How many requests have to be under way before further ones are collected. Fewer do not pay for the task.
const BUSY: usize = 4;

/// The largest batch. Other clients of the server wait while it runs.
const LARGEST: usize = 32;

/// The batches of a store.
#[derive(Debug)]
pub(crate) struct Batching {
    executor: Arc<Executor>,
    under_way: AtomicUsize,
    /// Whether one server is known to have all keys. Otherwise a script may only use the keys of one slot.
    has_all_keys: AtomicBool,
    was_asked: AtomicBool,
    open: Mutex<Option<OpenBatch>>,
}

/// Requests that are not sent yet. They are all from one runtime, so that a blocked runtime delays only its own.
#[derive(Debug)]
struct OpenBatch {
    runtime: runtime::Id,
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
        // On a cluster, two locks are rarely in the same slot.
        let was_asked = AtomicBool::new(matches!(executor.topology(), Topology::Many(_)));
        Self { executor, under_way: AtomicUsize::new(0), has_all_keys: AtomicBool::new(false), was_asked, open: Mutex::default() }
    }

    /// Counts a request that could be in a batch.
    pub(super) fn begin(self: &Arc<Self>) -> UnderWay<'_> {
        UnderWay { batching: self, others: self.under_way.fetch_add(1, Relaxed) }
    }

    /// Adds a request to the open batch, or drops it.
    fn add(self: &Arc<Self>, request: BatchedRequest, runtime: &Handle) {
        let mut open = self.open();
        let is_new = open.is_none();
        let batch = open.get_or_insert_with(|| OpenBatch { runtime: runtime.id(), acquires: Vec::new(), releases: Vec::new() });
        match request.operation {
            _ if batch.runtime != runtime.id() => {}
            Operation::Acquire { .. } => batch.acquires.push(request),
            Operation::Release => batch.releases.push(request),
        }
        // A runtime that has shut down drops the task at once, and that locks the mutex.
        drop(open);
        if is_new {
            runtime.spawn(BatchTask { batching: Arc::clone(self), has_taken: false }.run());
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
            Err(fault) if matches!(fault.code(), "OOM" | "NOPERM") => {}
            reply => {
                tracing::debug!(?reply, "the server refuses a batch: requests for locks are sent one by one");
                self.has_all_keys.store(false, Relaxed);
            }
        }
    }

    /// Finds out whether one server has all keys. A proxy of several shards may run a script on the shard of its first key, where
    /// the other locks would exclude nobody.
    async fn ask_server(self: Arc<Self>) {
        let deadline = self.executor.deadline();
        let info = async {
            let live = self.executor.topology().owner("").connect(deadline).await?;
            lines(&live.send(redis::cmd("INFO").arg("server"), deadline).await?, "information on the server")
        };
        match info.await {
            Ok(info) => self.has_all_keys.store(is_standalone(&info), Relaxed),
            Err(fault) => self.was_asked.store(!fault.may_pass() && !matches!(fault, RequestError::TimedOut(_)), Relaxed),
        }
    }

    fn open(&self) -> MutexGuard<'_, Option<OpenBatch>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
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
        if self.others < BUSY {
            return None;
        }
        let (batching, runtime) = (self.batching, Handle::try_current().ok()?);
        if !batching.has_all_keys.load(Relaxed) {
            if !batching.was_asked.load(Relaxed) && !batching.was_asked.swap(true, Relaxed) {
                runtime.spawn(Arc::clone(batching).ask_server());
            }
            return None;
        }
        let (reply, replied) = oneshot::channel();
        batching.add(BatchedRequest { lock: lock.clone(), token: token.clone(), operation, reply }, &runtime);
        replied.await.ok()
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.batching.under_way.fetch_sub(1, Relaxed);
    }
}

/// Sends the open batch. If its runtime ends before, the callers send their requests alone.
struct BatchTask {
    batching: Arc<Batching>,
    has_taken: bool,
}

impl BatchTask {
    async fn run(mut self) {
        // A new task may run before the other callers that are ready.
        yield_now().await;
        self.has_taken = true;
        let Some(OpenBatch { acquires, releases, .. }) = self.batching.open().take() else { return };
        // Releases come first, because an attempt may be for the same lock.
        let batches = chunks(releases).chain(chunks(acquires)).filter(|requests| requests.len() > 1);
        let executor = &self.batching.executor;
        let send = |requests: Vec<_>| async move { (executor.call(&Request::Batch(LockBatch(&requests))).await, requests) };
        let mut replies: FuturesUnordered<_> = batches.map(send).collect();
        while let Some((reply, requests)) = replies.next().await {
            self.batching.deliver(requests, reply);
            if !replies.is_empty() {
                // One turn for these callers, and one to send their next batch. The server then works on that while the callers
                // of the other batches run. If all ran at once, client and server would wait for each other.
                yield_now().await;
                yield_now().await;
            }
        }
    }
}

impl Drop for BatchTask {
    fn drop(&mut self) {
        if !self.has_taken {
            let unsent = self.batching.open().take();
            drop(unsent);
        }
    }
}

fn chunks(requests: Vec<BatchedRequest>) -> impl Iterator<Item = Vec<BatchedRequest>> {
    let mut rest = requests.into_iter();
    std::iter::from_fn(move || (rest.len() > 0).then(|| rest.by_ref().take(LARGEST).collect()))
}

/// Whether `INFO server` describes one process that is not a node of a cluster.
fn is_standalone(info: &str) -> bool {
    let values = |names: &[&str]| -> Vec<_> {
        let fields = info.lines().filter_map(|line| line.trim_end().split_once(':'));
        fields.filter(|(name, _)| names.contains(name)).map(|(_, value)| value).collect()
    };
    let modes = values(&["redis_mode", "server_mode"]);
    !modes.is_empty() && modes.iter().all(|mode| *mode == "standalone") && values(&["run_id"]).len() == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_need_one_process_that_calls_itself_standalone() {
        assert!(is_standalone("# Server\r\nredis_mode:standalone\r\nrun_id:1f\r\n"));
        assert!(is_standalone("server_mode:standalone\r\nrun_id:1f\r\n"));
        for other in ["", "run_id:1f", "redis_mode:standalone", "redis_mode:cluster\nrun_id:1f"] {
            assert!(!is_standalone(other), "{other}");
        }
        assert!(!is_standalone(&"redis_mode:standalone\nrun_id:1f\n".repeat(2)), "a proxy that lists its shards");
    }
}
