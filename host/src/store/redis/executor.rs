//! Sends requests to the server that owns their key, pipelines them, and retries once where that is safe.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use redis::{Cmd, Pipeline, Value};
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until};

use super::connection::backlog::{Lane, Turn};
use super::connection::deadline::has_passed;
use super::connection::identity::{ServerKind, is_replica};
use super::connection::request_error::RequestError;
use super::connection::{Effect, OpenConnection, Path};
use super::locks::eviction::Question;
use super::scripts::repetition::Repetition;
use super::scripts::request::Request;
use super::server::{Server, WriteAdmission};
use super::topology::{RetryAction, Topology};
use super::{metrics, no_touch, proxy};
use crate::util::lock;

/// The shortest and the longest pause before a server that cannot serve for the moment is asked again; doubled each time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(160));

/// More redirections in a row than a healthy cluster gives. Then two nodes disagree, and need a moment.
const REDIRECTIONS: u32 = 4;

/// The minimum age at which a connection that led to a replica is closed, so that many callers do not each open a new one.
const RECONNECTING: Duration = Duration::from_millis(100);

/// The largest pipeline. More requests go in several, all sent before the first is answered: the server works on one while the
/// client builds the next, and the client parses replies while the server goes on. A third of what a cache asks for at a time fits
/// in one, even if three nodes do not have the same number of keys each.
const PIPELINE: usize = 192;

/// The turns that a claim takes. Up to three requests follow it while its lease runs: two reads of its tags, and its value.
const TURNS_OF_A_CLAIM: usize = 4;

/// Executes requests within their time limit.
#[derive(Debug)]
pub(super) struct Executor {
    topology: Topology,
    path: Path,
    timeout: Duration,
    /// The last server at which the holder of a claim had to wait. In a cluster, one node can have the tag of all entries.
    congested: Mutex<Weak<Server>>,
    /// Whether its requests count as uses of their keys: see [`no_touch`].
    touches: bool,
    /// Whether it grants locks on a server that may delete them.
    allows_lock_eviction: bool,
}

/// A request without a final answer.
struct Pending<'a> {
    request: Request<'a>,
    /// The server that a redirection named.
    to: Option<Arc<Server>>,
    /// That server is still importing the slot and serves only requests that follow `ASKING`.
    asking: bool,
    script: ScriptDelivery,
    /// Its connection was silent, so its time begins again. That happens once.
    has_moved: Option<Instant>,
    /// Why it was repeated over a new connection. That is done once.
    repeated: Option<RequestError>,
    redirections: u32,
    /// The last temporary error, in case time runs out.
    last: Option<RequestError>,
    answer: Option<Result<Value, RequestError>>,
}

/// How a server gets the script of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScriptDelivery {
    /// It probably has it.
    Digest,
    /// `SCRIPT LOAD` goes first.
    Load,
    /// The request has the source. A proxy may send `SCRIPT LOAD` to another server than the request.
    Source,
}

/// Why requests were not sent.
enum Unsent {
    /// The server is known to be down. This is final.
    Refused(RequestError),
    /// There is no connection.
    Failed(RequestError),
    /// The rest of their time was too short to connect. That says nothing about the server.
    Late(RequestError),
}

impl Executor {
    /// An executor for the servers of `topology`. A request may take `timeout`.
    pub(super) fn new(topology: Topology, timeout: Duration, allows_lock_eviction: bool) -> Self {
        Self { path: topology.path(), topology, timeout, congested: Mutex::default(), touches: true, allows_lock_eviction }
    }

    /// The same for requests that do not count as uses of their keys, where the servers allow that.
    pub(super) fn untouching(self) -> Self {
        Self { touches: false, ..self }
    }

    /// Fails if requests for this key would fail at once because the server is known to be down. Without a key, it checks a server
    /// that has all keys.
    pub(super) fn is_there(&self, key: Option<&str>) -> Result<(), RequestError> {
        // Another node may take over soon, or may have done so.
        if key.is_none() && self.topology.cluster().is_some() {
            return Ok(());
        }
        self.topology.owner(key.unwrap_or_default()).refusal(Instant::now(), 1).map_or(Ok(()), Err)
    }

    /// The servers.
    pub(super) fn topology(&self) -> &Topology {
        &self.topology
    }

    /// Whether it grants locks on a server that may delete them.
    pub(super) fn allows_lock_eviction(&self) -> bool {
        self.allows_lock_eviction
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
        let (_turn, begun) = self.turn(&owner, request, 1).await?;
        let effect = request.effect();
        let is_usual = self.touches && (!effect.can_be_paused || owner.admit_write(begun) == WriteAdmission::Sent);
        let path = self.path_of(request, &owner);
        let rest = {
            let live = open_connection(&owner, path, effect)
                .filter(|live| is_usual && !live.is_idle(begun) && can_serve(live, request))
                .filter(|live| !self.depends_on_eviction(request) || live.eviction().is_settled(begun));
            let first = match live {
                Some(live) => {
                    // The module `backlog` says why these waits are unconstrained.
                    let reply = unconstrained(live.ask(&owner, &request.command(), effect)).await;
                    if reply.as_ref().is_ok_and(|reply| !matches!(reply, Value::ServerError(_)) && !request.is_denied_by(reply)) {
                        return reply;
                    }
                    Some((live, reply))
                }
                None => None,
            };
            // Boxed, because nearly all calls do not need it.
            Box::pin(self.complete(request, &owner, first, begun))
        };
        unconstrained(rest).await
    }

    /// Goes on with a request that could not be sent at once, or whose `first` reply is not final.
    async fn complete(
        &self,
        request: &Request<'_>,
        owner: &Arc<Server>,
        first: Option<(Arc<OpenConnection>, Result<Value, RequestError>)>,
        begun: Instant,
    ) -> Result<Value, RequestError> {
        let mut pending = Pending::new(*request);
        if let Some((live, reply)) = first {
            self.receive(owner, &live, vec![(&mut pending, reply)]).await;
        }
        self.run(std::slice::from_mut(&mut pending), begun).await;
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
        let (_turn, begun) = match self.turn(&owner, &first, pending.len()).await {
            Ok(turn) => turn,
            Err(fault) => return vec![Err(fault); pending.len()],
        };
        unconstrained(self.run(&mut pending, begun)).await;
        pending.into_iter().map(|pending| self.answer(pending)).collect()
    }

    /// The turn of this many requests like this one, if they need one, and when their time begins.
    async fn turn<'a>(
        &self,
        server: &'a Arc<Server>,
        like: &Request<'_>,
        count: usize,
    ) -> Result<(Option<Turn<'a>>, Instant), RequestError> {
        let Some(lane) = like.lane() else { return Ok((None, Instant::now())) };
        if matches!(lane, Lane::Claims) && server.has_waiting_claims(self.path) {
            *lock(&self.congested) = Arc::downgrade(server);
        }
        let claims = matches!(lane, Lane::NewClaims);
        let (turn, mut begun) = server.turn(self.path, lane, if claims { count * TURNS_OF_A_CLAIM } else { count }).await;
        // Otherwise claims would pile up, until the process could no longer renew them in time.
        if claims
            && !server.is_down()
            && let Some(congested) = self.congested()
        {
            drop(Box::pin(congested.turn(self.path, Lane::Claims, 1)).await);
            begun = if server.is_down() { begun } else { Instant::now() };
        }
        if server.is_down() && begun.elapsed() + self.timeout / 10 > self.timeout {
            return Err(RequestError::TimedOut(self.timeout));
        }
        Ok((Some(turn), begun))
    }

    /// The server whose queue a new claim has to pass first.
    fn congested(&self) -> Option<Arc<Server>> {
        let server = lock(&self.congested).upgrade();
        server.filter(|server| server.has_waiting_claims(self.path) && !server.is_down())
    }

    /// The connection that a request takes.
    fn path_of(&self, request: &Request<'_>, server: &Server) -> Path {
        // A write that its caller has abandoned may belong to the hold, so the next holder has to see it.
        let follows_write =
            || request.releases() && server.open(Path::Shared).is_some_and(|live| live.socket.has_abandoned_write());
        if self.path == Path::Renewals && request.releases() {
            return if server.drives_abandoned_entry_write() { Path::Shared } else { Path::Renewals };
        }
        if self.path == Path::Shared && request.is_for_lock() && server.keep_locks_apart() && !follows_write() {
            Path::Locks
        } else {
            self.path
        }
    }

    fn answer(&self, pending: Pending<'_>) -> Result<Value, RequestError> {
        let Pending { answer, last, .. } = pending;
        answer.unwrap_or_else(|| Err(last.unwrap_or(RequestError::TimedOut(self.timeout))))
    }

    /// Exchanges with the servers concerned until every request has its answer, or the time that began at `begun` is up. What
    /// is sent has the whole time for its reply: to give up on it would close the connection of all callers.
    async fn run(&self, pending: &mut [Pending<'_>], begun: Instant) {
        let mut pause = PAUSES.0;
        loop {
            let open = || pending.iter().filter(|pending| pending.answer.is_none());
            if open().next().is_none() {
                return;
            }
            let begun = open().filter_map(|pending| pending.has_moved).max().unwrap_or(begun);
            // Requests that only follow a redirection or load a script do not wait for those that pause.
            let is_over = Instant::now() + pause >= begun + self.timeout;
            if open().all(|pending| pending.last.is_some()) {
                if is_over {
                    return;
                }
                sleep_until(Instant::now() + pause).await;
                pause = PAUSES.1.min(pause * 2);
                for pending in pending.iter_mut().filter(|pending| pending.answer.is_none()) {
                    pending.last = None;
                }
            }
            let mut groups: Vec<(Arc<Server>, Vec<&mut Pending<'_>>)> = Vec::new();
            for pending in pending.iter_mut().filter(|pending| pending.answer.is_none() && pending.last.is_none()) {
                let server = pending.to.take().unwrap_or_else(|| self.topology.owner(pending.request.key()).into_owned());
                if !self.admit(&server, pending, begun) {
                    continue;
                }
                match groups.iter_mut().rfind(|(known, _)| Arc::ptr_eq(known, &server)) {
                    Some((_, group)) if group.len() < PIPELINE => group.push(pending),
                    _ => groups.push((server, vec![pending])),
                }
            }
            join_all(groups.into_iter().map(|(server, group)| self.exchange(server, group, begun))).await;
        }
    }

    /// Whether to send a request now. If the server holds it back, it waits here or fails, so that reads go on.
    fn admit(&self, server: &Server, pending: &mut Pending<'_>, begun: Instant) -> bool {
        let (request, target) = (pending.request, &server.connector.target);
        // The connection for renewals has no reads to hold up.
        if !request.effect().can_be_paused || self.path == Path::Renewals {
            return true;
        }
        let waits = match server.admit_write(begun) {
            WriteAdmission::Sent => return true,
            WriteAdmission::Waits => !request.reads(),
            WriteAdmission::Refused => request.renews(),
        };
        let why = format!("{target} holds back writes, as during a failover or CLIENT PAUSE: try again");
        let fault = pending.first_cause(RequestError::Unreachable(why));
        if waits {
            pending.last = Some(fault);
        } else {
            metrics::refused(target, 1);
            pending.answer = Some(Err(fault));
        }
        false
    }

    /// Sends one pipeline to one server.
    async fn exchange(&self, server: Arc<Server>, mut group: Vec<&mut Pending<'_>>, begun: Instant) {
        let effect = group.iter().map(|pending| pending.request.effect()).reduce(Effect::and);
        let Some((effect, first)) = effect.zip(group.first()) else { return };
        let path = self.path_of(&first.request, &server);
        let refusable = group.iter().all(|pending| pending.request.is_refusable());
        let live = match self.reach(&server, path, effect, begun, refusable.then_some(group.len())).await {
            Ok(live) => live,
            Err(unsent) => {
                return group.into_iter().for_each(|pending| match (&unsent, &pending.repeated) {
                    (Unsent::Refused(fault), _) => pending.answer = Some(Err(pending.first_cause(fault.clone()))),
                    (Unsent::Late(_), Some(refusal @ RequestError::Answer(_))) => pending.answer = Some(Err(refusal.clone())),
                    (Unsent::Failed(fault) | Unsent::Late(fault), _) => self.settle(pending, Err(fault.clone()), &server, None),
                });
            }
        };
        for pending in group.extract_if(.., |pending| !can_serve(&live, &pending.request)) {
            pending.answer = Some(Err(proxy::apart()));
        }
        let question = self.check_eviction(&live, &mut group);
        if group.is_empty() {
            return;
        }
        let (loads, is_untouching) = (loads(&group), !self.touches && live.may_have_no_touch());
        let (mut commands, has_question) = (pipeline(&group, &loads, is_untouching), question.is_some());
        if let Some(question) = &question {
            commands.add_command(question.command());
        }
        let replies = match live.ask_all(&server, &commands, effect).await {
            Ok(mut replies) => {
                if let Some(question) = question {
                    question.answer(&live, &replies.pop().unwrap_or(Value::Nil), self.deadline()).await;
                }
                let mut replies = if is_untouching { no_touch::without_switches(&live, replies) } else { replies }.into_iter();
                // The replies to `SCRIPT LOAD` and `ASKING` come first. If a script was not loaded, its request tells.
                let own = |(pending, loads): (&&mut Pending<'_>, bool)| {
                    let reply = replies.nth(usize::from(loads) + usize::from(pending.asking));
                    let reply = reply.ok_or_else(|| RequestError::Unexpected("there are fewer replies than requests".into()))?;
                    if has_question { unless_evicting(&live, &pending.request, reply) } else { Ok(reply) }
                };
                group.iter().zip(loads).map(own).collect()
            }
            Err(fault) => vec![Err(fault); group.len()],
        };
        self.receive(&server, &live, group.into_iter().zip(replies).collect()).await;
    }

    fn depends_on_eviction(&self, request: &Request<'_>) -> bool {
        !self.allows_lock_eviction && request.new_hold().is_some()
    }

    /// Refuses the requests for locks that the server is known to evict, or returns the question to send behind them. With the
    /// question they are sent in any case: the policy may have changed, or the server may redirect them.
    fn check_eviction(&self, live: &OpenConnection, group: &mut Vec<&mut Pending<'_>>) -> Option<Question> {
        if !group.iter().any(|pending| self.depends_on_eviction(&pending.request)) {
            return None;
        }
        let question = live.eviction().question();
        for pending in group.iter_mut() {
            let Some(refusal) = live.eviction().refusal(&pending.request) else { continue };
            match pending.request.without_handoff() {
                // Its waiter then asks for the lock, and is refused.
                Some(release) => pending.request = release,
                None if question.is_none() => pending.answer = Some(Err(refusal)),
                None => {}
            }
        }
        group.retain(|pending| pending.answer.is_none());
        question
    }

    /// Records the replies that came over one connection. Only a primary can end a lock or a claim: a demoted server serves its
    /// connected clients from a copy that may be behind. The nodes of a cluster redirect them.
    async fn receive(
        &self,
        server: &Arc<Server>,
        live: &OpenConnection,
        replies: Vec<(&mut Pending<'_>, Result<Value, RequestError>)>,
    ) {
        let denies =
            |request: &Request<'_>, reply: &Result<Value, _>| reply.as_ref().is_ok_and(|reply| request.is_denied_by(reply));
        let mut doubt = None;
        if matches!(self.topology, Topology::One(_)) && replies.iter().any(|(pending, reply)| denies(&pending.request, reply)) {
            doubt = match live.send(redis::cmd("HELLO").arg(3), self.deadline()).await {
                Ok(hello) => is_replica(&hello).then(|| RequestError::as_if_answered("READONLY the server is a replica")),
                Err(fault) => Some(fault),
            };
            // Without a run id, this is the only sign that locks are taken on one server and renewed on another.
            if self.path == Path::Renewals && live.identity().run_id.is_none() && !live.is_closed() {
                server.reconnect();
            }
        }
        for (pending, reply) in replies {
            let reply = doubt.clone().filter(|_| denies(&pending.request, &reply)).map_or(reply, Err);
            self.settle(pending, reply, server, Some(live));
        }
    }

    /// A connection that still works. `refusable` is the number of requests if they may fail at once.
    async fn reach(
        &self,
        server: &Arc<Server>,
        path: Path,
        effect: Effect,
        begun: Instant,
        refusable: Option<usize>,
    ) -> Result<Arc<OpenConnection>, Unsent> {
        if let Some(live) = open_connection(server, path, effect)
            && (!live.is_idle(begun) || live.is_there().await)
        {
            return Ok(live);
        }
        if let Some(fault) = refusable.and_then(|requests| server.refusal(begun, requests)) {
            return Err(Unsent::Refused(fault));
        }
        // An earlier step can only have succeeded after the deadline because of a backlog, or because this process was late itself.
        let time = if has_passed(begun + self.timeout) { self.timeout } else { self.timeout.saturating_sub(begun.elapsed()) };
        let deadline = Instant::now() + time;
        let fault = match server.connect(path, deadline).await {
            Ok(live) => return Ok(live),
            Err(fault) => self.topology.explained(fault, server),
        };
        if time < self.timeout / 2 && Instant::now() >= deadline {
            return Err(Unsent::Late(fault));
        }
        server.failed(&fault);
        Err(Unsent::Failed(fault))
    }

    /// Records a reply or an error: either it is final, or it decides what to do next.
    fn settle(
        &self,
        pending: &mut Pending<'_>,
        reply: Result<Value, RequestError>,
        server: &Arc<Server>,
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
        if fault.code() == "NOSCRIPT" && pending.request.script().is_some() && pending.script != ScriptDelivery::Source {
            pending.script = if pending.script == ScriptDelivery::Load { ScriptDelivery::Source } else { ScriptDelivery::Load };
            pending.to = Some(server.clone());
            return;
        }
        (pending.asking, pending.script) = (false, ScriptDelivery::Digest);
        if fault.leaves_stray_request() {
            pending.request.mark_stray();
        }
        let is_lost = matches!(fault, RequestError::Lost(_)) && pending.request.repetition() == Repetition::Same;
        match self.topology.advice(&fault, server) {
            // The server answers over a new connection. That may be silent too, behind a write that the server holds back.
            _ if is_lost
                && live.is_some_and(OpenConnection::is_silent)
                && pending.has_moved.is_none_or(|moved| moved.elapsed() < self.timeout) =>
            {
                pending.has_moved.get_or_insert_with(Instant::now);
                pending.repeated.get_or_insert(fault);
            }
            RetryAction::Ask { to, importing } if pending.redirections < REDIRECTIONS => {
                pending.redirections += 1;
                pending.to = Some(to);
                pending.asking = importing;
            }
            RetryAction::Wait if fault.code() == "TRYAGAIN" && pending.request.has_steps() => pending.answer = Some(Err(fault)),
            // Requests for entries do not all wait for a state that lasts.
            RetryAction::Endure if !server.waits() && pending.request.is_refusable() => {
                pending.answer = Some(Err(fault));
            }
            RetryAction::Ask { .. } | RetryAction::Wait | RetryAction::Endure => {
                pending.redirections = 0;
                pending.last = Some(pending.first_cause(fault));
            }
            RetryAction::Reconnect => {
                let waits = server.waits();
                if live.is_some_and(|live| live.age() >= RECONNECTING && !live.is_closed()) {
                    server.reconnect();
                }
                if pending.repeated.is_none() {
                    pending.repeated = Some(fault);
                } else if waits {
                    pending.last = Some(pending.first_cause(fault));
                } else {
                    pending.answer = Some(Err(pending.first_cause(fault)));
                }
            }
            RetryAction::None if is_lost && pending.repeated.is_none() => pending.repeated = Some(fault),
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
            script: ScriptDelivery::Digest,
            has_moved: None,
            repeated: None,
            redirections: 0,
            last: None,
            answer: None,
        }
    }

    /// That the second attempt was not sent or not carried out does not tell what becomes of the first, so the first error is reported.
    fn first_cause(&self, fault: RequestError) -> RequestError {
        match (&self.repeated, &fault) {
            (Some(first @ RequestError::Lost(_)), RequestError::Unreachable(_) | RequestError::Refused(_)) => first.clone(),
            (Some(first @ RequestError::Lost(_)), _) if !self.request.reads() && !fault.may_have_happened() => first.clone(),
            _ => fault,
        }
    }
}

/// The open connection to a server, for a request with this effect.
fn open_connection(server: &Server, path: Path, effect: Effect) -> Option<Arc<OpenConnection>> {
    let live = server.open(path)?;
    if !effect.is_repeatable {
        live.close_if_ended();
    }
    Some(live).filter(|live| !live.is_closed())
}

/// Whether a connection leads to a server that can serve a request.
fn can_serve(live: &OpenConnection, request: &Request<'_>) -> bool {
    !request.needs_all_keys() || live.identity().kind == ServerKind::Single
}

/// The reply to a request, unless the server that carried it out has just said that it may evict its lock.
fn unless_evicting(live: &OpenConnection, request: &Request<'_>, reply: Value) -> Result<Value, RequestError> {
    match live.eviction().refusal(request) {
        Some(refusal) if !request.releases() && !matches!(reply, Value::ServerError(_)) => {
            request.mark_stray();
            Err(refusal)
        }
        _ => Ok(reply),
    }
}

/// Which requests are preceded by `SCRIPT LOAD`. Each script is loaded once for all requests that need it.
fn loads(group: &[&mut Pending<'_>]) -> Vec<bool> {
    let mut sent: Vec<&str> = Vec::new();
    let loads = group.iter().map(|pending| match pending.request.script() {
        Some(script) if pending.script == ScriptDelivery::Load && !sent.contains(&script.digest()) => {
            sent.push(script.digest());
            true
        }
        _ => false,
    });
    loads.collect()
}

fn pipeline(group: &[&mut Pending<'_>], loads: &[bool], is_untouching: bool) -> Pipeline {
    let mut commands = Pipeline::with_capacity(group.len());
    if is_untouching {
        commands.add_command(no_touch::switch(true));
    }
    for (pending, loads) in group.iter().zip(loads) {
        if let (true, Some(script)) = (*loads, pending.request.script()) {
            commands.cmd("SCRIPT").arg("LOAD").arg(script.source);
        }
        if pending.asking {
            commands.cmd("ASKING");
        }
        let command = pending.request.command();
        commands.add_command(match (pending.script, pending.request.script()) {
            (ScriptDelivery::Source, Some(script)) => with_source(&command, script.source),
            _ => command,
        });
    }
    if is_untouching {
        commands.add_command(no_touch::switch(false));
    }
    commands
}

/// An `EVALSHA` as `EVAL`.
fn with_source(command: &Cmd, source: &str) -> Cmd {
    let mut with_source = redis::cmd("EVAL");
    with_source.arg(source);
    for argument in command.args_iter().skip(2) {
        if let redis::Arg::Simple(bytes) = argument {
            with_source.arg(bytes);
        }
    }
    with_source
}
