//! Reads a lock of kind quorum on each replica, which also shows how long the replica keeps it by its own clock.
//!
//! A new token proves itself, because a replica can have it only from the primary. For any later request, the replica also says where it
//! stands in which stream of writes. Each replica has a connection that stays open; in a cluster, one that allows reads from a replica.
//! A replica that cannot be asked, or no longer serves the key, counts as one that does not have the lock.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::FuturesUnordered;
use redis::{Pipeline, Value};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::replication::Replication;
use super::survey::Surveyor;
use crate::clock::after;
use crate::names::LockKeys;
use crate::store::Token;
use crate::store::address::Endpoint;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::connection::{OpenConnection, Opened, Path};
use crate::store::redis::server::Server;

/// How long to wait before a replica that could not be asked is asked again.
const RETRY: Duration = Duration::from_millis(20);

/// A replica has to show all of the lease but one part in this many. The holder trusts only what was shown, and would renew without
/// a pause if a replica whose clock is far ahead cut the lease by a third.
const MOST_CUT: u32 = 4;

/// What the replicas have shown of one lock.
pub(super) struct Readings<'a> {
    lock: &'a LockKeys,
    token: &'a Token,
    pub(super) token_is_new: bool,
    ends: Option<Instant>,
    begun: Instant,
    path: Path,
    timeout: Duration,
    primary: Option<Arc<OpenConnection>>,
    /// The primary's stream, and an offset that includes the request.
    request: Option<(String, i64)>,
    /// When the last connection came that the poll had to wait for.
    opened_at: Option<Instant>,
    replicas: Vec<Reading>,
    answers: FuturesUnordered<BoxFuture<'static, Answer>>,
}

/// A replica and its answer.
struct Reading {
    server: Arc<Server>,
    state: State,
}

enum State {
    /// Its connection is being opened. Only the first attempt of a poll earns the poll more time.
    Opening {
        first: bool,
    },
    Asked,
    Answered(Shown),
    Failed(Instant),
}

/// What the server at the address of a replica has shown.
struct Shown {
    /// The connection, which knows who the server is.
    live: Arc<OpenConnection>,
    /// `None` if it was not asked, because it can have the token only from the primary.
    replication: Option<Replication>,
    holder: Option<Vec<u8>>,
    /// The lock ends there within this range, because the server read its clock between the question and the answer. `None` if it
    /// never ends.
    ends: Option<RangeInclusive<Instant>>,
}

enum Answer {
    Opened(Arc<Server>, Opened),
    Replica(Arc<Server>, Result<Shown, RequestError>),
}

impl<'a> Readings<'a> {
    /// For the request by which `token` holds the lock until `ends`.
    pub(super) fn new(surveyor: &Surveyor, lock: &'a LockKeys, token: &'a Token, ends: Option<Instant>) -> Self {
        let path = surveyor.topology.path();
        Self {
            lock,
            token,
            token_is_new: false,
            ends,
            begun: Instant::now(),
            path,
            timeout: surveyor.timeout,
            primary: surveyor.primary.open(path),
            request: None,
            opened_at: None,
            replicas: Vec::new(),
            answers: FuturesUnordered::new(),
        }
    }

    /// Records a statement of the primary that covers the request. Replicas need not catch up with the later writes of others.
    pub(super) fn record_primary(&mut self, primary: &Replication) {
        if self.request.as_ref().is_none_or(|(stream, _)| *stream != primary.id) {
            self.request = Some((primary.id.clone(), primary.offset));
        }
    }

    /// Forgets the servers that are no replicas any more.
    pub(super) fn retain(&mut self, replicas: &[Arc<Server>]) {
        self.replicas.retain(|reading| replicas.iter().any(|server| Arc::ptr_eq(server, &reading.server)));
    }

    /// Asks the replicas that have not shown the lock, and are not being asked.
    pub(super) fn ask(&mut self, replicas: &[Arc<Server>], now: Instant) {
        self.retain(replicas);
        for server in replicas {
            let first = match self.state_of(server) {
                Some(State::Opening { .. } | State::Asked) => continue,
                Some(State::Answered(shown)) if self.may_hold(shown) => continue,
                Some(State::Failed(when)) if now < *when + RETRY => continue,
                before => before.is_none(),
            };
            let state = if let Some(live) = server.open(self.path) {
                self.ask_replica(Arc::clone(server), live)
            } else {
                let (server, path, deadline) = (Arc::clone(server), self.path, after(now, self.timeout));
                let opened = async move {
                    let live = server.connect(path, deadline).await;
                    Answer::Opened(server, live)
                };
                self.answers.push(opened.boxed());
                State::Opening { first }
            };
            match self.replicas.iter_mut().find(|reading| Arc::ptr_eq(server, &reading.server)) {
                Some(reading) => reading.state = state,
                None => self.replicas.push(Reading { server: Arc::clone(server), state }),
            }
        }
    }

    /// Waits for the next answer, and records it. Cancel-safe.
    pub(super) async fn next(&mut self) {
        let (server, state) = match self.answers.next().await {
            None => return std::future::pending().await,
            Some(Answer::Opened(server, live)) => {
                if live.is_ok() && matches!(self.state_of(&server), Some(State::Opening { first: true })) {
                    self.opened_at = Some(Instant::now());
                }
                let state = live.map(|live| self.ask_replica(Arc::clone(&server), live));
                (server, state)
            }
            Some(Answer::Replica(server, shown)) => (server, shown.map(State::Answered)),
        };
        let state = state.unwrap_or_else(|fault| {
            tracing::debug!(lock = self.lock.name(), replica = %server.connector.target, ?fault, "a replica cannot be asked");
            State::Failed(Instant::now())
        });
        if let Some(reading) = self.replicas.iter_mut().find(|reading| Arc::ptr_eq(&reading.server, &server)) {
            reading.state = state;
        }
    }

    pub(super) fn awaits_answer(&self) -> bool {
        !self.answers.is_empty()
    }

    /// Whether each replica is being asked, or has shown the lock.
    pub(super) fn is_settled(&self) -> bool {
        self.replicas.iter().all(|reading| match &reading.state {
            State::Opening { .. } | State::Asked => true,
            State::Answered(shown) => self.may_hold(shown),
            State::Failed(_) => false,
        })
    }

    pub(super) fn has_failure(&self) -> bool {
        self.replicas.iter().any(|reading| matches!(reading.state, State::Failed(_)))
    }

    /// When the poll last waited for a first connection: `now`, if it still does.
    pub(super) fn opened_at(&self, now: Instant) -> Option<Instant> {
        let is_opening = self.replicas.iter().any(|reading| matches!(reading.state, State::Opening { first: true }));
        if is_opening { Some(now) } else { self.opened_at }
    }

    /// How many replicas hold the lock.
    pub(super) fn holding(&self) -> usize {
        self.holders().count()
    }

    /// See [`ReplicaPoll::lease_seen`](crate::store::ReplicaPoll::lease_seen).
    pub(super) fn lease_seen(&self, needed: usize) -> Option<RangeInclusive<Instant>> {
        let mut ends: Vec<_> = self.holders().map(|shown| shown.ends.clone()).collect();
        ends.sort_unstable_by_key(|ends| ends.as_ref().map(|ends| std::cmp::Reverse(*ends.start())));
        ends.into_iter().take(needed).next_back()?
    }

    /// Whether the address has led to the primary with this stream.
    pub(super) fn leads_to_primary(&self, address: &Endpoint, stream: &str) -> bool {
        let reading = self.replicas.iter().find(|reading| reading.server.connector.endpoint() == Some(address));
        reading.and_then(Reading::shown).and_then(|shown| shown.replication.as_ref()).is_some_and(|own| own.writes(stream))
    }

    fn state_of(&self, server: &Arc<Server>) -> Option<&State> {
        self.replicas.iter().find(|reading| Arc::ptr_eq(server, &reading.server)).map(|reading| &reading.state)
    }

    fn ask_replica(&self, server: Arc<Server>, live: Arc<OpenConnection>) -> State {
        let (mut question, timeout) = (Pipeline::with_capacity(3), self.timeout);
        let is_another = self.primary.as_ref().is_some_and(|primary| primary.identity().is_another_process(live.identity()));
        if !(self.token_is_new && is_another && live.identity().is_replica) {
            // The place in the stream comes first, so that the lock is at least as new.
            question.cmd("INFO").arg("replication");
        }
        question.get(self.lock.key()).pttl(self.lock.key());
        self.answers.push(async move { Answer::Replica(server, read(live, &question, timeout).await) }.boxed());
        State::Asked
    }

    /// Whether a server holds the lock, as far as that can be told before the primary has answered.
    fn may_hold(&self, shown: &Shown) -> bool {
        // The remaining time cannot prove that a renewal has arrived, because it depends on the replica's clock.
        let has_request = |(stream, offset): &(String, i64)| {
            shown.replication.as_ref().is_none_or(|own| own.follows(stream) && (self.token_is_new || own.offset >= *offset))
        };
        let lasts = |there: &RangeInclusive<Instant>| {
            self.ends.is_some_and(|ends| {
                ends.saturating_duration_since(*there.start()) <= ends.saturating_duration_since(self.begun) / MOST_CUT
            })
        };
        shown.holder.as_deref() == Some(self.token.as_str().as_bytes())
            && shown.ends.as_ref().is_none_or(lasts)
            && self.request.as_ref().is_none_or(has_request)
    }

    /// The replicas that hold the lock, each once, however many addresses lead to it.
    fn holders(&self) -> impl Iterator<Item = &Shown> {
        let all = || self.replicas.iter().filter_map(Reading::shown).filter(|shown| self.may_hold(shown));
        let is_first = move |at: usize, shown: &Shown| {
            all().take(at).all(|earlier| earlier.live.identity().is_another_process(shown.live.identity()))
        };
        all().enumerate().filter(move |(at, shown)| is_first(*at, shown)).map(|(_, shown)| shown)
    }
}

impl Reading {
    fn shown(&self) -> Option<&Shown> {
        match &self.state {
            State::Answered(shown) => Some(shown),
            _ => None,
        }
    }
}

impl Drop for Readings<'_> {
    /// The requests have to finish even if nobody waits for them: otherwise a broken connection would never be replaced.
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.answers.is_empty(), Handle::try_current()) {
            let mut answers = std::mem::take(&mut self.answers);
            runtime.spawn(async move { while answers.next().await.is_some() {} });
        }
    }
}

async fn read(live: Arc<OpenConnection>, question: &Pipeline, timeout: Duration) -> Result<Shown, RequestError> {
    let asked = Instant::now();
    let mut replies = live.send_all(question, after(asked, timeout)).await?;
    let (holder, left) = match (replies.pop(), replies.pop()) {
        (_, Some(Value::ServerError(error))) | (Some(Value::ServerError(error)), _) => return Err(RequestError::Answer(error)),
        (Some(Value::Int(left @ -1..)), Some(Value::BulkString(holder))) => (Some(holder), left),
        _ => (None, 0),
    };
    let ends = u64::try_from(left).ok().map(Duration::from_millis).map(|left| after(asked, left)..=after(Instant::now(), left));
    Ok(Shown { live, replication: replies.first().map(Replication::read).transpose()?, holder, ends })
}
