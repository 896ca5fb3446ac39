//! Sends requests to the server that owns their key, pipelines them, and retries once where that is safe.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use redis::{Pipeline, Value};
use tokio::time::{Instant, sleep_until};

use super::breaker::Breaker;
use super::connection::deadline::own_delay;
use super::connection::request_error::RequestError;
use super::connection::{Connection, Effect, OpenConnection, overdue_after};
use super::metrics;
use super::scripts::request::Request;
use super::topology::{RetryAction, Topology};

/// The shortest and the longest pause before a server that cannot serve for the moment is asked again; doubled each time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(160));

/// More redirections in a row than a healthy cluster gives. Then two nodes disagree, and need a moment.
const REDIRECTIONS: u32 = 4;

/// The minimum age at which a connection that led to a replica is closed, so that many callers do not each open a new one.
const RECONNECTING: Duration = Duration::from_millis(100);

/// The largest pipeline that is repeated over a new connection when the old one is silent. A larger one may just be slow because of
/// its size.
const FEW: usize = 32;

/// The largest pipeline. More requests go in several, all sent before the first is answered: the server works on one while the
/// client builds the next, and the client parses replies while the server goes on. A third of what a cache asks for at a time fits
/// in one, even if three nodes do not have the same number of keys each.
const PIPELINE: usize = 192;

/// Executes requests within their time limit.
#[derive(Debug)]
pub(super) struct Executor {
    topology: Topology,
    breaker: Breaker,
    timeout: Duration,
}

/// A request without a final answer.
struct Pending<'a> {
    request: Request<'a>,
    /// The server that a redirection named.
    to: Option<Arc<Connection>>,
    /// That server is still importing the slot and serves only requests that follow `ASKING`.
    asking: bool,
    /// The server did not have the script, so it has to be loaded.
    load: bool,
    /// Why it was repeated over a new connection. That is done once.
    repeated: Option<RequestError>,
    redirections: u32,
    /// The last temporary error, in case time runs out.
    last: Option<RequestError>,
    /// The same while the request is tried again.
    earlier: Option<RequestError>,
    answer: Option<Result<Value, RequestError>>,
}

/// Why requests were not sent.
enum Unsent {
    /// The server is known to be down. This is final.
    Refused(RequestError),
    /// There is no connection.
    Failed(RequestError),
}

impl Executor {
    /// An executor for the servers of `topology`. A request may take `timeout`, and connecting `connect_timeout`.
    pub(super) fn new(topology: Topology, timeout: Duration, connect_timeout: Duration) -> Self {
        Self { breaker: Breaker::new(&topology, connect_timeout), topology, timeout }
    }

    /// Records that the first server cannot be reached yet. A connection is opened in the background.
    pub(super) fn begins_without(&self, fault: &RequestError) {
        self.breaker.failed(&self.topology.owner(""), fault, Instant::now());
    }

    /// Fails if requests for this key would fail at once because the server is known to be down. Without a key, it checks a server
    /// that has all keys.
    pub(super) fn is_there(&self, key: Option<&str>) -> Result<(), RequestError> {
        let refusal = |connection: &Arc<Connection>| match connection.open() {
            Some(_) => None,
            None => self.breaker.refusal(connection, Instant::now(), 1),
        };
        let refusal = match (&self.topology, key) {
            (_, Some(key)) => refusal(&self.topology.owner(key)),
            (Topology::One(primary), None) => refusal(primary.connection()),
            // Another node may take over soon, or may have done so.
            (Topology::Many(_), None) => None,
        };
        refusal.map_or(Ok(()), Err)
    }

    /// The servers.
    pub(super) fn topology(&self) -> &Topology {
        &self.topology
    }

    /// The deadline of an operation that begins now.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// How long an operation may take.
    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Executes one request. Nearly always this is one exchange with one server.
    pub(super) async fn call(&self, request: &Request<'_>) -> Result<Value, RequestError> {
        let owner = self.topology.owner(request.key());
        let turn = match request.lane() {
            Some(lane) => Some(owner.backlog(lane).turn(1, self.timeout).await?),
            None => None,
        };
        let reply = self.call_owner(request, &owner, turn.as_ref().map_or_else(Instant::now, |turn| turn.begun)).await;
        if let Some(turn) = turn {
            turn.end(reply.is_err(), self.timeout);
        }
        reply
    }

    /// Executes one request whose time began at `begun`.
    async fn call_owner(&self, request: &Request<'_>, owner: &Arc<Connection>, begun: Instant) -> Result<Value, RequestError> {
        if let Some(fault) = write_refusal(owner, request, begun) {
            return Err(fault);
        }
        if !request.repeatable() {
            owner.close_if_ended();
        }
        let effect = if request.reads() { Effect::Reads } else { Effect::Writes };
        let mut pending = match owner.open().filter(|live| !live.is_idle(begun)) {
            None => [Pending::new(*request)],
            Some(live) => match live.ask(owner, &request.command(), begun, effect).await {
                Ok(reply) if !matches!(reply, Value::ServerError(_)) => return Ok(reply),
                reply => {
                    self.note_timeout(&reply, owner, begun);
                    let mut pending = Pending::new(*request);
                    self.settle(&mut pending, reply, owner, Some(&live));
                    [pending]
                }
            },
        };
        // Boxed, because nearly all calls do not need it.
        Box::pin(self.run(&mut pending, begun)).await;
        let [pending] = pending;
        self.answer(pending)
    }

    /// Executes many requests, each with its own result: one round trip for each server, all servers in parallel.
    pub(super) async fn call_all<'a>(&self, requests: impl Iterator<Item = Request<'a>>) -> Vec<Result<Value, RequestError>> {
        let mut pending: Vec<_> = requests.map(Pending::new).collect();
        let Some(first) = pending.first().map(|first| first.request) else { return Vec::new() };
        if pending.len() == 1 {
            return vec![self.call(&first).await];
        }
        // The first server stands for all: calls with many keys are spread evenly over the nodes of a cluster.
        let owner = self.topology.owner(first.key());
        let turn = match first.lane() {
            Some(lane) => match owner.backlog(lane).turn(pending.len(), self.timeout).await {
                Ok(turn) => Some(turn),
                Err(fault) => return vec![Err(fault); pending.len()],
            },
            None => None,
        };
        self.run(&mut pending, turn.as_ref().map_or_else(Instant::now, |turn| turn.begun)).await;
        let replies: Vec<_> = pending.into_iter().map(|pending| self.answer(pending)).collect();
        if let Some(turn) = turn {
            turn.end(replies.first().is_some_and(Result::is_err), self.timeout);
        }
        replies
    }

    fn answer(&self, pending: Pending<'_>) -> Result<Value, RequestError> {
        let Pending { answer, last, .. } = pending;
        answer.unwrap_or_else(|| Err(last.unwrap_or(RequestError::TimedOut(self.timeout))))
    }

    /// Exchanges with the servers concerned until every request has its answer, or the time that began at `begun` is up.
    async fn run(&self, pending: &mut [Pending<'_>], begun: Instant) {
        let deadline = begun + self.timeout;
        let mut pause = PAUSES.0;
        loop {
            let open = || pending.iter().filter(|pending| pending.answer.is_none());
            if open().next().is_none() {
                return;
            }
            if open().any(|pending| pending.last.is_some()) {
                let until = Instant::now() + pause;
                if until >= deadline {
                    return;
                }
                sleep_until(until).await;
                pause = PAUSES.1.min(pause * 2);
            }
            let mut groups: Vec<(Arc<Connection>, Vec<&mut Pending<'_>>)> = Vec::new();
            for pending in pending.iter_mut().filter(|pending| pending.answer.is_none()) {
                pending.earlier = pending.last.take();
                let connection = pending.to.take().unwrap_or_else(|| self.topology.owner(pending.request.key()).clone());
                if let Some(fault) = write_refusal(&connection, &pending.request, begun) {
                    pending.answer = Some(Err(pending.first_cause(fault)));
                    continue;
                }
                match groups.iter_mut().rfind(|(known, _)| Arc::ptr_eq(known, &connection)) {
                    Some((_, group)) if group.len() < PIPELINE => group.push(pending),
                    _ => groups.push((connection, vec![pending])),
                }
            }
            join_all(groups.into_iter().map(|(connection, group)| self.exchange(connection, group, begun))).await;
        }
    }

    /// Sends one pipeline to one server.
    async fn exchange(&self, connection: Arc<Connection>, group: Vec<&mut Pending<'_>>, begun: Instant) {
        if group.iter().any(|pending| !pending.request.repeatable()) {
            connection.close_if_ended();
        }
        let refusable = group.iter().all(|pending| pending.request.is_refusable());
        let begun = self.renewed(begun);
        let live = match self.reach(&connection, begun, refusable.then_some(group.len())).await {
            Ok(live) => live,
            Err(Unsent::Refused(fault)) => {
                return group.into_iter().for_each(|pending| pending.answer = Some(Err(fault.clone())));
            }
            Err(Unsent::Failed(fault)) => {
                return group.into_iter().for_each(|pending| self.settle(pending, Err(fault.clone()), &connection, None));
            }
        };
        let loads = loads(&group);
        let effect = match group.iter().all(|pending| pending.request.reads()) {
            true if group.len() <= FEW => Effect::Reads,
            true => Effect::ReadsMuch,
            false => Effect::Writes,
        };
        let sent = Instant::now();
        let replies =
            live.ask_all(&connection, &pipeline(&group, &loads), (sent, self.renewed(begun) + self.timeout), effect).await;
        self.note_timeout(&replies, &connection, sent);
        match replies {
            Ok(mut replies) => {
                // From the end, because the replies to `SCRIPT LOAD` and `ASKING` come before the reply to the request itself.
                for (pending, loads) in group.into_iter().zip(loads).rev() {
                    let reply =
                        replies.pop().ok_or_else(|| RequestError::Unexpected("there are fewer replies than requests".into()));
                    let asked = !pending.asking || replies.pop().is_some();
                    let loaded = if loads { replies.pop() } else { None };
                    let reply = match loaded {
                        // The reason why the script could not be loaded says more than that it is missing.
                        Some(Value::ServerError(error)) => Ok(Value::ServerError(error)),
                        _ if !asked => Err(RequestError::Unexpected("there are fewer replies than requests".into())),
                        _ => reply,
                    };
                    self.settle(pending, reply, &connection, Some(&live));
                }
            }
            Err(fault) => {
                for pending in group {
                    self.settle(pending, Err(fault.clone()), &connection, Some(&live));
                }
            }
        }
    }

    /// When the time of a request begins that is about to be sent. An earlier step of it can only have succeeded after the deadline
    /// because this process was late itself. The server then gets its full time again.
    fn renewed(&self, begun: Instant) -> Instant {
        if own_delay(begun + self.timeout).is_zero() { begun } else { Instant::now() }
    }

    /// A connection that still works. `refusable` is the number of requests if they may fail at once.
    async fn reach(
        &self,
        connection: &Arc<Connection>,
        begun: Instant,
        refusable: Option<usize>,
    ) -> Result<Arc<OpenConnection>, Unsent> {
        if let Some(live) = connection.open()
            && (!live.is_idle(begun) || live.is_there().await)
        {
            return Ok(live);
        }
        if let Some(fault) = refusable.and_then(|requests| self.breaker.refusal(connection, begun, requests)) {
            return Err(Unsent::Refused(fault));
        }
        let connected =
            connection.connect(begun + self.timeout).await.map_err(|fault| self.topology.explained(fault, connection));
        match &connected {
            Ok(_) => connection.answered(),
            Err(fault) => self.breaker.failed(connection, fault, begun),
        }
        connected.map_err(Unsent::Failed)
    }

    /// Records a reply that did not come in time, unless there was hardly any time left for it.
    fn note_timeout<T>(&self, reply: &Result<T, RequestError>, connection: &Arc<Connection>, sent: Instant) {
        let late = sent + overdue_after(self.timeout);
        if let Err(fault @ RequestError::TimedOut(_)) = reply
            && Instant::now() >= late
        {
            self.breaker.failed(connection, fault, late);
        }
    }

    /// Records a reply or an error: either it is final, or it decides what to do next.
    fn settle(
        &self,
        pending: &mut Pending<'_>,
        reply: Result<Value, RequestError>,
        connection: &Arc<Connection>,
        live: Option<&OpenConnection>,
    ) {
        let fault = match reply {
            Ok(Value::ServerError(error)) => RequestError::Answer(error),
            Ok(reply) => {
                pending.answer = Some(Ok(reply));
                return;
            }
            Err(fault) => fault,
        };
        if fault.code() == "NOSCRIPT" && pending.request.script().is_some() && !pending.load {
            pending.load = true;
            pending.to = Some(connection.clone());
            return;
        }
        pending.asking = false;
        pending.load = false;
        match self.topology.advice(&fault, connection.connector()) {
            RetryAction::Ask(to) if pending.redirections < REDIRECTIONS => {
                pending.redirections += 1;
                pending.to = Some(to);
            }
            RetryAction::AskOnce(to) if pending.redirections < REDIRECTIONS => {
                pending.redirections += 1;
                pending.to = Some(to);
                pending.asking = true;
            }
            RetryAction::Wait if fault.code() == "TRYAGAIN" && pending.request.has_steps() => pending.answer = Some(Err(fault)),
            // Requests for entries do not all wait for a state that lasts.
            RetryAction::Endure if !connection.health().waits(Instant::now(), self.timeout) && pending.request.is_refusable() => {
                pending.answer = Some(Err(fault));
            }
            RetryAction::Ask(_) | RetryAction::AskOnce(_) | RetryAction::Wait | RetryAction::Endure => {
                pending.redirections = 0;
                pending.last = Some(pending.first_cause(fault));
            }
            RetryAction::Reconnect => {
                let waits = connection.health().waits(Instant::now(), self.timeout);
                if let Some(live) = live
                    && live.age() >= RECONNECTING
                {
                    live.close();
                }
                if pending.repeated.is_none() {
                    pending.repeated = Some(fault);
                } else if waits {
                    pending.last = Some(fault);
                } else {
                    pending.answer = Some(Err(fault));
                }
            }
            RetryAction::None
                if matches!(fault, RequestError::Lost(_)) && pending.request.repeatable() && pending.repeated.is_none() =>
            {
                pending.repeated = Some(fault);
            }
            // During a failover the name may lead nowhere for a while.
            RetryAction::None
                if matches!((&fault, &pending.repeated), (RequestError::Unreachable(_), Some(RequestError::Answer(_)))) =>
            {
                pending.last = Some(fault);
            }
            RetryAction::None => pending.answer = Some(Err(pending.first_cause(fault))),
        }
    }
}

impl<'a> Pending<'a> {
    fn new(request: Request<'a>) -> Self {
        Self {
            request,
            to: None,
            asking: false,
            load: false,
            repeated: None,
            redirections: 0,
            last: None,
            earlier: None,
            answer: None,
        }
    }

    /// That the second attempt could not be sent does not tell what became of the first, so the first error is reported.
    fn first_cause(&self, fault: RequestError) -> RequestError {
        match (&self.repeated, &fault) {
            (Some(first @ RequestError::Lost(_)), RequestError::Unreachable(_) | RequestError::Refused(_)) => first.clone(),
            // The last attempt had only the rest of the time. A write has to report that it may have been carried out.
            (_, RequestError::TimedOut(_)) if self.request.reads() => self.earlier.clone().unwrap_or(fault),
            _ => fault,
        }
    }
}

/// The error with which a request fails at once, if the server is known to hold it back.
fn write_refusal(connection: &Connection, request: &Request<'_>, begun: Instant) -> Option<RequestError> {
    let fault = connection.write_refusal(begun).filter(|_| request.fails_during_pause())?;
    metrics::refused(&connection.connector().target, 1);
    Some(fault)
}

/// Which requests are preceded by `SCRIPT LOAD`. Each script is loaded once for all requests that need it.
fn loads(group: &[&mut Pending<'_>]) -> Vec<bool> {
    let mut sent: Vec<&str> = Vec::new();
    let loads = group.iter().map(|pending| match pending.request.script() {
        Some(script) if pending.load && !sent.contains(&script.digest()) => {
            sent.push(script.digest());
            true
        }
        _ => false,
    });
    loads.collect()
}

fn pipeline(group: &[&mut Pending<'_>], loads: &[bool]) -> Pipeline {
    let mut commands = Pipeline::with_capacity(group.len());
    for (pending, loads) in group.iter().zip(loads) {
        if let (true, Some(script)) = (*loads, pending.request.script()) {
            commands.cmd("SCRIPT").arg("LOAD").arg(script.source());
        }
        if pending.asking {
            commands.cmd("ASKING");
        }
        commands.add_command(pending.request.command());
    }
    commands
}
