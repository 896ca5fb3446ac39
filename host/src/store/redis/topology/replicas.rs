//! The replicas of a server, and whether a lock has arrived at them.
//!
//! Each replica has a connection that stays open; in a cluster, one that allows reads from a replica. A replica that cannot be
//! asked, or no longer serves the key, counts as one that does not have the lock, and the list of replicas is refreshed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::FuturesUnordered;
use redis::{Pipeline, Value};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Topology;
use crate::error::{Error, Unavailable};
use crate::names::LockKeys;
use crate::store::address::Endpoint;
use crate::store::redis::connection::Path;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::server::Server;
use crate::store::{ReplicaAcks, ReplicaPoll, Replicas, Reply, Route, Token};

/// How long to wait before a replica that could not be asked is asked again.
const REST: Duration = Duration::from_millis(20);

/// By how much a remaining time may be too short.
const SLACK: Duration = Duration::from_millis(20);

/// The remaining time that Redis reports for a key without expiry.
const FOR_EVER: i64 = -1;

/// Asks the replicas of a store's servers.
#[derive(Debug)]
pub(crate) struct RedisReplicas {
    address: String,
    topology: Topology,
    timeout: Duration,
}

impl RedisReplicas {
    /// The replicas of these servers. They have `timeout` for an answer.
    pub(crate) fn new(address: String, topology: Topology, timeout: Duration) -> Self {
        Self { address, topology, timeout }
    }
}

impl Replicas for RedisReplicas {
    fn route(&self, lock: &LockKeys) -> Route {
        Route(self.topology.owner(lock.key()).number(self.topology.path()))
    }

    fn survey<'a>(
        &'a self,
        lock: &'a LockKeys,
        token: &'a Token,
        ends: Option<Instant>,
        route: Route,
    ) -> Box<dyn ReplicaPoll + 'a> {
        let mut question = redis::pipe();
        question.cmd("GET").arg(lock.key()).cmd("PTTL").arg(lock.key());
        Box::new(Poll {
            replicas: self,
            lock,
            token,
            ends,
            begun: Instant::now(),
            question: Arc::new(question),
            route,
            seen: Vec::new(),
            answers: FuturesUnordered::new(),
            refreshed: self.topology.refreshed(),
        })
    }
}

/// A poll in progress.
struct Poll<'a> {
    replicas: &'a RedisReplicas,
    lock: &'a LockKeys,
    token: &'a Token,
    ends: Option<Instant>,
    begun: Instant,
    question: Arc<Pipeline>,
    /// The connection to the primary that the request used. After it is lost, the next one may lead to another server.
    route: Route,
    seen: Vec<PolledReplica>,
    answers: FuturesUnordered<BoxFuture<'static, Answer>>,
    refreshed: watch::Receiver<()>,
}

/// A replica and its answer.
struct PolledReplica {
    connection: Arc<Server>,
    state: State,
}

#[derive(PartialEq, Eq)]
enum State {
    Asked,
    Holding,
    Missing,
    Failed(Instant),
}

/// A replica's value of the lock's key: the holder, and the remaining time in ms.
type Answer = (Arc<Server>, Result<Option<(Vec<u8>, i64)>, RequestError>);

impl ReplicaPoll for Poll<'_> {
    fn ask(&mut self, doubtful: bool) {
        let topology = &self.replicas.topology;
        let now = Instant::now();
        let Some(Ok(replica_set)) = topology.replica_set(self.lock.key()) else { return topology.request_refresh() };
        if doubtful || replica_set.is_stale(now) {
            topology.request_refresh();
        }
        self.seen.retain(|seen| replica_set.replicas.iter().any(|connection| Arc::ptr_eq(connection, &seen.connection)));
        for connection in replica_set.replicas.iter() {
            let before = self.seen.iter_mut().find(|seen| Arc::ptr_eq(connection, &seen.connection));
            match before {
                Some(PolledReplica { state: State::Asked | State::Holding, .. }) => continue,
                Some(PolledReplica { state: State::Failed(when), .. }) if now < *when + REST => continue,
                Some(seen) => seen.state = State::Asked,
                None => self.seen.push(PolledReplica { connection: connection.clone(), state: State::Asked }),
            }
            self.answers
                .push(ask(connection.clone(), topology.path(), self.question.clone(), now + self.replicas.timeout).boxed());
        }
    }

    fn only_waits(&self, until: Instant) -> bool {
        !self.answers.is_empty()
            && self.seen.iter().all(|seen| matches!(seen.state, State::Asked | State::Holding))
            && matches!(self.replicas.topology.replica_set(self.lock.key()), Some(Ok(replica_set)) if !replica_set.is_stale(until))
    }

    fn news(&mut self) -> Reply<'_, ReplicaAcks> {
        async move {
            tokio::select! {
                Some((connection, answer)) = self.answers.next() => self.take(&connection, answer),
                Ok(()) = self.refreshed.changed() => self.ask(false),
                else => std::future::pending().await,
            }
            self.count()
        }
        .boxed()
    }
}

impl Poll<'_> {
    fn take(&mut self, connection: &Arc<Server>, answer: Result<Option<(Vec<u8>, i64)>, RequestError>) {
        let state = match answer {
            Ok(Some((holder, left))) if holder == self.token.as_str().as_bytes() && self.lasts(left) => State::Holding,
            Ok(_) => State::Missing,
            Err(fault) => {
                tracing::debug!(lock = self.lock.name(), replica = %connection.connector().target, ?fault, "a replica cannot be asked");
                self.replicas.topology.request_refresh();
                State::Failed(Instant::now())
            }
        };
        if let Some(seen) = self.seen.iter_mut().find(|seen| Arc::ptr_eq(&seen.connection, connection)) {
            seen.state = state;
        }
    }

    /// Whether this remaining time, in ms, is about what the holder counts on. A lock that was granted for a moment and then
    /// confirmed arrives in two steps. If only the first arrived, a replica would drop the lock too soon. A tenth is for clocks
    /// that differ.
    fn lasts(&self, left: i64) -> bool {
        let wanted = self.ends.map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()) * 9 / 10);
        u64::try_from(left).map_or(left == FOR_EVER, |left| Duration::from_millis(left).saturating_add(SLACK) >= wanted)
    }

    fn count(&self) -> Result<ReplicaAcks, Error> {
        let topology = &self.replicas.topology;
        let replica_set = match topology.replica_set(self.lock.key()) {
            Some(Ok(replica_set)) => replica_set,
            Some(Err(fault)) => return final_only(fault.into_error(&self.replicas.address, self.lock.key())),
            None => return Ok(ReplicaAcks::Unknown),
        };
        // Checked last, so that the replicas are those of a server that still is the primary.
        let primary = topology.owner(self.lock.key()).open(topology.path());
        if primary.is_none_or(|live| Route(live.number()) != self.route) {
            return Ok(ReplicaAcks::Moved);
        }
        let holds = |connection: &&Arc<Server>| {
            self.seen.iter().any(|seen| seen.state == State::Holding && Arc::ptr_eq(&seen.connection, connection))
        };
        Ok(ReplicaAcks::Counted {
            replicas: replica_set.replicas.len(),
            holding: replica_set.replicas.iter().filter(holds).count(),
            most: replica_set.most,
            fresh: replica_set.asked >= self.begun,
        })
    }
}

impl Drop for Poll<'_> {
    /// The requests have to finish even if nobody waits for them: otherwise a broken connection would never be replaced.
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.answers.is_empty(), Handle::try_current()) {
            let mut answers = std::mem::take(&mut self.answers);
            runtime.spawn(async move { while answers.next().await.is_some() {} });
        }
    }
}

async fn ask(connection: Arc<Server>, path: Path, question: Arc<Pipeline>, deadline: Instant) -> Answer {
    let reply = async {
        let replies = connection.connect(path, deadline).await?.send_all(&question, deadline).await?;
        match <[Value; 2]>::try_from(replies) {
            Ok([Value::BulkString(holder), Value::Int(left)]) => Ok(Some((holder, left))),
            Ok([Value::ServerError(error), _] | [_, Value::ServerError(error)]) => Err(RequestError::Answer(error)),
            _ => Ok(None),
        }
    };
    let reply = reply.await;
    (connection, reply)
}

/// A temporary error does not count yet.
fn final_only(error: Error) -> Result<ReplicaAcks, Error> {
    match error {
        Error::Unavailable(Unavailable { why, .. }) if why.is_transient() => Ok(ReplicaAcks::Unknown),
        error => Err(error),
    }
}

/// How long a list of replicas is used without a refresh, if nothing casts doubt on it. A new replica is noticed after this time.
const FRESH: Duration = Duration::from_secs(5);

/// The replicas of one primary. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaSet {
    pub(crate) replicas: Arc<[Arc<Server>]>,
    /// The highest number that there ever was.
    pub(crate) most: usize,
    /// When they were requested.
    pub(crate) asked: Instant,
}

impl ReplicaSet {
    /// Whether it is time for a refresh.
    pub(super) fn is_stale(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.asked) > FRESH
    }
}

/// The connections to replicas. A server that is still a replica after a refresh keeps its connection.
#[derive(Debug, Default)]
pub(super) struct ReplicaConnections(HashMap<Endpoint, Arc<Server>>);

impl ReplicaConnections {
    /// The connection to a replica.
    pub(super) fn get(&mut self, endpoint: &Endpoint, new: impl FnOnce(Endpoint) -> Arc<Server>) -> Arc<Server> {
        self.0.entry(endpoint.clone()).or_insert_with(|| new(endpoint.clone())).clone()
    }

    /// Closes the other connections.
    pub(super) fn retain(&mut self, kept: impl Fn(&Arc<Server>) -> bool) {
        self.0.retain(|_, connection| kept(connection));
    }
}
