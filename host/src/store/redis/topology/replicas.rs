//! Finds out whether a lock has arrived at the replicas of a server.
//!
//! Ordinary locks share a [survey](super::survey). A lock of kind quorum reads itself on each replica, which also shows how long the
//! replica keeps it by its own clock. Such a poll asks the primary and the replicas at the same time. The primary says where its stream of writes stands, and who follows
//! it. A replica says what it has of the lock. Unless the token is new and proves itself, it also says where it stands in which stream.
//!
//! Each replica has a connection that stays open; in a cluster, one that allows reads from a replica. A replica that cannot be
//! asked, or no longer serves the key, counts as one that does not have the lock, and the list of replicas is refreshed.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, FutureExt, join_all};
use futures_util::stream::FuturesUnordered;
use redis::{Pipeline, Value};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Topology;
use super::acks::{AckPoll, confirmation};
use super::replica_set::ReplicaSet;
use super::replication::Replication;
use super::survey::Surveyor;
use crate::clock::after;
use crate::error::{Error, Unavailable};
use crate::names::LockKeys;
use crate::store::address::Endpoint;
use crate::store::redis::connection::request_error::{RequestError, lines};
use crate::store::redis::connection::{OpenConnection, Opened, Path};
use crate::store::redis::server::Server;
use crate::store::{Confirmation, Demand, MAX_STATEMENT_AGE, Quorum, ReplicaAcks, ReplicaPoll, Replicas, Reply, Route, Token};
use crate::util::lock;

/// How long to wait before a replica that could not be asked is asked again. A poll that takes longer also doubts its list.
const REST: Duration = Duration::from_millis(20);

/// How long to wait before the primary is asked again, while the replicas are.
const PRIMARY_REST: Duration = Duration::from_millis(100);

/// A replica has to show all of the lease but one part in this many. The holder trusts only what was shown, and would renew without
/// a pause if a replica whose clock is far ahead cut the lease by a third.
const MOST_CUT: u32 = 4;

/// Asks the replicas of a store's servers.
#[derive(Debug)]
pub(crate) struct RedisReplicas {
    address: String,
    topology: Topology,
    timeout: Duration,
    recent: RecentStatements,
}

/// What the primaries have said a moment ago, by their connections, and when they were asked.
///
/// A new token proves itself, so its poll needs no offset from the primary, and can reuse the answer to an earlier poll.
#[derive(Debug, Default)]
struct RecentStatements(Mutex<Vec<(u64, Instant, Replication)>>);

impl RecentStatements {
    fn of(&self, connection: u64, now: Instant) -> Option<(Instant, Replication)> {
        let recent = lock(&self.0);
        // The other half of the time is for the request that takes the lock.
        let found = recent.iter().find(|(known, asked, _)| *known == connection && now < *asked + MAX_STATEMENT_AGE / 2);
        found.map(|(_, asked, replication)| (*asked, replication.clone()))
    }

    /// Only a healthy primary is remembered. An answer that refuses a lock has to be a new one.
    fn record(&self, connection: u64, asked: Instant, said: Option<&Replication>) {
        let healthy = said.filter(|said| said.is_primary && said.following().next().is_some());
        let mut recent = lock(&self.0);
        recent.retain(|(known, earlier, _)| *known != connection && asked < *earlier + MAX_STATEMENT_AGE);
        recent.extend(healthy.map(|said| (connection, asked, said.clone())));
    }
}

impl RedisReplicas {
    /// The replicas of these servers. They have `timeout` for an answer.
    pub(crate) fn new(address: String, topology: Topology, timeout: Duration) -> Self {
        Self { address, topology, timeout, recent: RecentStatements::default() }
    }

    /// Keeps a waiter's knowledge of the replicas recent, so that its hand-off needs no question.
    pub(crate) fn while_waiting(&self, lock: &LockKeys) {
        let primary = self.topology.owner(lock.key());
        if primary.survey().state().rounds(self.topology.path()).said.is_some() {
            self.accompany(&primary, primary.number(self.topology.path()));
        }
    }

    /// Asks the primary for its replicas at the same time as a request, if that is due.
    fn accompany(&self, primary: &Arc<Server>, connection: u64) {
        let path = self.topology.path();
        if primary.survey().state().is_due(primary, path, connection, Instant::now()) && primary.open(path).is_some() {
            self.surveyor(primary).request_round(None, None);
        }
    }

    fn surveyor(&self, primary: &Arc<Server>) -> Surveyor {
        Surveyor { topology: self.topology.clone(), primary: Arc::clone(primary), timeout: self.timeout }
    }
}

impl Replicas for RedisReplicas {
    fn route(&self, lock: &LockKeys, demand: Demand) -> Route {
        let (primary, path) = (self.topology.owner(lock.key()), self.topology.path());
        if path == Path::Locks {
            primary.keep_locks_apart();
        }
        let route = Route { connection: primary.number(path), redirections: self.topology.redirections() };
        if !demand.is_strict {
            self.accompany(&primary, route.connection);
            return route;
        }
        // The list then travels at the same time as the request.
        let is_due = !matches!(self.topology.replica_set(lock.key()), Some(Ok(set)) if !set.is_due(Instant::now()));
        if is_due && primary.open(path).is_some() && Handle::try_current().is_ok() {
            self.topology.request_refresh();
        }
        route
    }

    fn is_alone(&self, lock: &LockKeys, route: Route) -> bool {
        let (primary, path) = (self.topology.owner(lock.key()), self.topology.path());
        primary.number(path) == route.connection
            && self.topology.redirected_since(lock.key(), route.redirections).is_none()
            && primary.survey().state().is_alone(&primary, path, route.connection, Instant::now())
    }

    fn awaited(&self, lock: &LockKeys) -> String {
        self.topology.owner(lock.key()).survey().state().awaited(Instant::now())
    }

    fn confirmations(&self) -> Reply<'_, Vec<(String, Confirmation)>> {
        async move {
            let error = |fault: RequestError| fault.into_error(&self.address, "");
            let primaries = self.topology.primaries(after(Instant::now(), self.timeout)).await.map_err(error)?;
            let of = async |primary: &Arc<Server>| {
                let found = confirmation(&self.surveyor(primary), Demand { quorum: Quorum::One, is_strict: false }).await;
                let address = primary.open(self.topology.path()).map(|live| live.endpoint().to_string());
                address.zip(found).ok_or_else(|| error(RequestError::TimedOut(self.timeout)))
            };
            join_all(primaries.iter().map(of)).await.into_iter().collect()
        }
        .boxed()
    }

    fn start_poll<'a>(
        &'a self,
        lock: &'a LockKeys,
        token: &'a Token,
        ends: Option<Instant>,
        route: Route,
        demand: Demand,
    ) -> Box<dyn ReplicaPoll + 'a> {
        if !demand.is_strict {
            return Box::new(AckPoll::new(self.surveyor(&self.topology.owner(lock.key())), lock, demand, Some(route)));
        }
        Box::new(Poll {
            replicas: self,
            lock,
            token,
            token_is_new: false,
            ends,
            begun: Instant::now(),
            prepared: None,
            route_connection: connection_of(&self.topology, lock, route),
            route,
            primary: PolledPrimary::default(),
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
    token_is_new: bool,
    ends: Option<Instant>,
    begun: Instant,
    /// When the last list or connection came that the poll had to wait for.
    prepared: Option<Instant>,
    /// The connection to the primary that the request used. After it is lost, the next one may lead to another server.
    route: Route,
    route_connection: Option<Arc<OpenConnection>>,
    primary: PolledPrimary,
    seen: Vec<PolledReplica>,
    answers: FuturesUnordered<BoxFuture<'static, Answer>>,
    refreshed: watch::Receiver<()>,
}

/// The primary and its answer.
#[derive(Default)]
struct PolledPrimary {
    is_asked: bool,
    /// If the answer is that to an earlier poll: until when it can be used.
    reused_until: Option<Instant>,
    /// The last answer and its time. The offset is that of the first answer, which includes the request that is to be confirmed.
    said: Option<(Result<Statement, RequestError>, Instant)>,
}

/// What the primary says.
struct Statement {
    replication: Replication,
    /// The reply to `CLUSTER NODES`, if it was asked for. It is empty if the user lacks the right.
    nodes: Option<String>,
}

/// A replica and its answer.
struct PolledReplica {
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
    /// With the time of the question.
    Primary(Result<Statement, RequestError>, Instant),
    Opened(Arc<Server>, Opened),
    Replica(Arc<Server>, Result<Shown, RequestError>),
}

impl ReplicaPoll for Poll<'_> {
    fn token_is_new(&mut self) {
        self.token_is_new = true;
    }

    fn ask_ahead(&mut self) {
        if let Some((asked, replication)) = self.replicas.recent.of(self.route.connection, self.begun) {
            let said = Some((Ok(Statement { replication, nodes: None }), asked));
            self.primary = PolledPrimary { is_asked: false, reused_until: Some(asked + MAX_STATEMENT_AGE), said };
            return;
        }
        self.ask_primary(false, self.begun);
        // Polling sends the question.
        if let Some(Some(answer)) = self.answers.next().now_or_never() {
            self.take(answer);
        }
    }

    fn ask(&mut self, doubtful: bool) {
        let now = Instant::now();
        let set = self.replica_set().and_then(Result::ok);
        let is_late = now > self.begun + REST;
        if doubtful || set.as_ref().is_none_or(|set| set.is_due(now) || (is_late && set.asked < self.begun)) {
            self.replicas.topology.request_refresh();
        }
        if let Some(set) = &set {
            self.ask_replicas(set, now);
        }
        self.ask_primary(set.is_some_and(|set| set.source.needs_nodes()), now);
    }

    fn only_waits(&self, _: Instant) -> bool {
        let is_settled = |seen: &PolledReplica| match &seen.state {
            State::Opening { .. } | State::Asked => true,
            State::Answered(shown) => self.may_hold(shown),
            State::Failed(_) => false,
        };
        !self.answers.is_empty()
            && self.seen.iter().all(is_settled)
            && matches!(self.replica_set(), Some(Ok(set)) if set.decides(self.begun))
    }

    fn prepared_at(&self) -> Option<Instant> {
        let now = Instant::now();
        let opens = self.seen.iter().any(|seen| matches!(seen.state, State::Opening { first: true }));
        let lists = self.replica_set().is_none_or(|set| set.is_ok_and(|set| !set.decides(self.begun)));
        if opens || (lists && now < after(self.begun, self.replicas.timeout)) { Some(now) } else { self.prepared }
    }

    fn news(&mut self) -> Reply<'_, ReplicaAcks> {
        async move {
            loop {
                tokio::select! {
                    Some(answer) = self.answers.next() => self.take(answer),
                    Ok(()) = self.refreshed.changed() => self.ask(false),
                    else => std::future::pending().await,
                }
                // No answer of a replica can be judged before that of the primary.
                if self.primary.said.is_some() || !self.primary.is_asked {
                    return self.count();
                }
            }
        }
        .boxed()
    }

    fn lease_seen(&self, needed: usize) -> Option<RangeInclusive<Instant>> {
        let mut ends: Vec<_> = self.holders().map(|shown| shown.ends.clone()).collect();
        ends.sort_unstable_by_key(|ends| ends.as_ref().map(|ends| std::cmp::Reverse(*ends.start())));
        ends.into_iter().take(needed).next_back()?
    }
}

impl Poll<'_> {
    fn replica_set(&self) -> Option<Result<ReplicaSet, RequestError>> {
        self.replicas.topology.replica_set(self.lock.key())
    }

    /// The connection that the request used, unless it is lost.
    fn primary_connection(&self) -> Option<Arc<OpenConnection>> {
        connection_of(&self.replicas.topology, self.lock, self.route)
    }

    fn statement(&self) -> Option<&Statement> {
        self.primary.said.as_ref()?.0.as_ref().ok()
    }

    fn ask_primary(&mut self, with_nodes: bool, now: Instant) {
        if self.primary.reused_until.take_if(|until| now > *until).is_some() {
            self.primary.said = None;
        }
        let lacks_nodes = with_nodes && self.statement().is_some_and(|statement| statement.nodes.is_none());
        let is_due = lacks_nodes || self.primary.said.as_ref().is_none_or(|(_, when)| now >= *when + PRIMARY_REST);
        if is_due
            && !self.primary.is_asked
            && let Some(live) = self.primary_connection()
        {
            self.primary.is_asked = true;
            let deadline = after(now, self.replicas.timeout);
            self.answers.push(async move { Answer::Primary(ask_primary(&live, with_nodes, deadline).await, now) }.boxed());
        }
    }

    fn ask_replicas(&mut self, set: &ReplicaSet, now: Instant) {
        let path = self.replicas.topology.path();
        self.seen.retain(|seen| set.replicas.iter().any(|server| Arc::ptr_eq(server, &seen.server)));
        for server in set.replicas.iter() {
            let before = self.seen.iter().find(|seen| Arc::ptr_eq(server, &seen.server));
            let first = match before.map(|seen| &seen.state) {
                Some(State::Opening { .. } | State::Asked) => continue,
                Some(State::Answered(shown)) if self.may_hold(shown) => continue,
                Some(State::Failed(when)) if now < *when + REST => continue,
                before => before.is_none(),
            };
            let state = if let Some(live) = server.open(path) {
                self.ask_replica(Arc::clone(server), live)
            } else {
                let (server, deadline) = (Arc::clone(server), after(now, self.replicas.timeout));
                let opened = async move {
                    let live = server.connect(path, deadline).await;
                    Answer::Opened(server, live)
                };
                self.answers.push(opened.boxed());
                State::Opening { first }
            };
            match self.seen.iter_mut().find(|seen| Arc::ptr_eq(server, &seen.server)) {
                Some(seen) => seen.state = state,
                None => self.seen.push(PolledReplica { server: Arc::clone(server), state }),
            }
        }
    }

    fn ask_replica(&self, server: Arc<Server>, live: Arc<OpenConnection>) -> State {
        let (mut question, timeout) = (Pipeline::with_capacity(3), self.replicas.timeout);
        let is_another =
            self.route_connection.as_ref().is_some_and(|primary| primary.identity().is_another_process(live.identity()));
        if !(self.token_is_new && is_another && live.identity().is_replica) {
            // The place in the stream comes first, so that the lock is at least as new.
            question.cmd("INFO").arg("replication");
        }
        question.get(self.lock.key()).pttl(self.lock.key());
        self.answers.push(async move { Answer::Replica(server, ask_replica(live, &question, timeout).await) }.boxed());
        State::Asked
    }

    fn take(&mut self, answer: Answer) {
        let (server, state) = match answer {
            Answer::Primary(statement, asked) => return self.take_statement(statement, asked),
            Answer::Opened(server, live) => {
                let is_first = |seen: &PolledReplica| {
                    Arc::ptr_eq(&seen.server, &server) && matches!(seen.state, State::Opening { first: true })
                };
                if live.is_ok() && self.seen.iter().any(is_first) {
                    self.prepared = Some(Instant::now());
                }
                let state = live.map(|live| self.ask_replica(Arc::clone(&server), live));
                (server, state)
            }
            Answer::Replica(server, shown) => (server, shown.map(State::Answered)),
        };
        let state = state.unwrap_or_else(|fault| {
            tracing::debug!(lock = self.lock.name(), replica = %server.connector().target, ?fault, "a replica cannot be asked");
            self.replicas.topology.request_refresh();
            State::Failed(Instant::now())
        });
        if let Some(seen) = self.seen.iter_mut().find(|seen| Arc::ptr_eq(&seen.server, &server)) {
            seen.state = state;
        }
    }

    fn take_statement(&mut self, mut statement: Result<Statement, RequestError>, asked: Instant) {
        self.replicas.recent.record(self.route.connection, asked, statement.as_ref().ok().map(|said| &said.replication));
        if let (Ok(Statement { replication, .. }), Some(first)) = (&mut statement, self.statement())
            && replication.id == first.replication.id
        {
            // Replicas need not catch up with later writes of others.
            replication.offset = first.replication.offset;
        }
        self.primary = PolledPrimary { is_asked: false, reused_until: None, said: Some((statement, Instant::now())) };
    }

    /// Whether a server holds the lock, as far as that can be told before the primary has answered.
    fn may_hold(&self, shown: &Shown) -> bool {
        let has_request = |Statement { replication: primary, .. }: &Statement| {
            // The remaining time cannot prove that a renewal has arrived, because it depends on the replica's clock.
            shown
                .replication
                .as_ref()
                .is_none_or(|own| own.is_replica_of(primary) && (self.token_is_new || own.offset >= primary.offset))
        };
        let lasts = |there: &RangeInclusive<Instant>| {
            self.ends.is_some_and(|ends| {
                ends.saturating_duration_since(*there.start()) <= ends.saturating_duration_since(self.begun) / MOST_CUT
            })
        };
        shown.holder.as_deref() == Some(self.token.as_str().as_bytes())
            && shown.ends.as_ref().is_none_or(lasts)
            && self.statement().is_none_or(has_request)
    }

    /// The replicas that hold the lock, each once, however many addresses lead to it.
    fn holders(&self) -> impl Iterator<Item = &Shown> {
        let all = || self.seen.iter().filter_map(PolledReplica::shown).filter(|shown| self.may_hold(shown));
        let is_first = move |at: usize, shown: &Shown| {
            all().take(at).all(|earlier| earlier.live.identity().is_another_process(shown.live.identity()))
        };
        all().enumerate().filter(move |(at, shown)| is_first(*at, shown)).map(|(_, shown)| shown)
    }

    fn count(&mut self) -> Result<ReplicaAcks, Error> {
        let error = |fault: RequestError| fault.into_error(&self.replicas.address, self.lock.key());
        let set = match self.replica_set() {
            Some(Ok(set)) => set,
            Some(Err(fault)) => return final_only(error(fault)),
            None => return Ok(ReplicaAcks::Unknown),
        };
        // Checked after the list, so that the replicas are those of a server that still is the primary.
        if self.primary_connection().is_none() {
            return Ok(ReplicaAcks::Moved);
        }
        // The list may have changed since the replicas were asked.
        self.seen.retain(|seen| set.replicas.iter().any(|server| Arc::ptr_eq(server, &seen.server)));
        let Statement { replication: primary, nodes } = match &self.primary.said {
            Some((Ok(statement), _)) => statement,
            Some((Err(fault), _)) => return final_only(error(fault.clone())),
            None => return Ok(ReplicaAcks::Unknown),
        };
        if !primary.is_primary {
            self.replicas.topology.request_refresh();
            return Ok(ReplicaAcks::Moved);
        }
        if !set.decides(self.begun) {
            return Ok(ReplicaAcks::Unknown);
        }
        let is_primary = |address: &Endpoint| {
            let seen = self.seen.iter().find(|seen| seen.server.connector().endpoint() == Some(address));
            seen.and_then(PolledReplica::shown).and_then(|shown| shown.replication.as_ref()).is_some_and(|own| own.is(primary))
        };
        let holding = self.holders().count();
        let following: Vec<_> = primary.following().cloned().collect();
        let replicas = set.source.count(set.replicas.len(), &following, nodes.as_deref(), is_primary).max(holding);
        Ok(ReplicaAcks::Counted { replicas, holding, most: set.most.max(replicas), fresh: set.asked >= self.begun })
    }
}

impl PolledReplica {
    fn shown(&self) -> Option<&Shown> {
        match &self.state {
            State::Answered(shown) => Some(shown),
            _ => None,
        }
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

fn connection_of(topology: &Topology, lock: &LockKeys, route: Route) -> Option<Arc<OpenConnection>> {
    topology.owner(lock.key()).open(topology.path()).filter(|live| live.number() == route.connection)
}

async fn ask_primary(live: &OpenConnection, with_nodes: bool, deadline: Instant) -> Result<Statement, RequestError> {
    let mut question = redis::pipe();
    question.cmd("INFO").arg("replication");
    if with_nodes {
        question.cmd("CLUSTER").arg("NODES");
    }
    let replies = live.send_all(&question, deadline).await?;
    let nodes = replies.get(1).map(|nodes| match lines(nodes, "a list of nodes") {
        Err(fault) if fault.is_withheld() => Ok(String::new()),
        nodes => nodes,
    });
    Ok(Statement { replication: Replication::read(replies.first().unwrap_or(&Value::Nil))?, nodes: nodes.transpose()? })
}

async fn ask_replica(live: Arc<OpenConnection>, question: &Pipeline, timeout: Duration) -> Result<Shown, RequestError> {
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

/// A temporary error does not count yet.
fn final_only(error: Error) -> Result<ReplicaAcks, Error> {
    match error {
        Error::Unavailable(Unavailable { why, .. }) if why.is_transient() => Ok(ReplicaAcks::Unknown),
        error => Err(error),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn statement_is_reused_only_while_it_is_recent_and_of_a_healthy_primary() {
        let report = "role:master\r\nmaster_replid:stream\r\nslave0:ip=replica,port=1,state=online\r\n";
        let healthy = Replication::read(&Value::BulkString(report.into())).unwrap();
        let (recent, asked) = (RecentStatements::default(), Instant::now());
        let is_reused = |route, age| recent.of(route, asked + Duration::from_millis(age)).is_some();
        let (demoted, alone) =
            (Replication { is_primary: false, ..healthy.clone() }, Replication { followers: Vec::new(), ..healthy.clone() });
        for later in [None, Some(&demoted), Some(&alone)] {
            recent.record(1, asked, Some(&healthy));
            assert_eq!([is_reused(1, 9), is_reused(1, 10), is_reused(2, 0)], [true, false, false]);
            recent.record(1, asked, later);
            assert!(!is_reused(1, 0));
        }
    }
}
