//! Asks a primary, its replicas and its Sentinels on behalf of all locks of this process.
//!
//! The primary is asked in *rounds*, one after the other. A round covers every lock request that was answered before the round
//! began. These requests share one `WAIT`, which blocks and therefore has its own connection. Where `WAIT` cannot be used, the replicas
//! are asked for their offsets. Nothing is sent while no lock is used.

use std::collections::HashMap;
use std::mem::DropGuard;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use redis::Value;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

use super::replica_set::{DUE, ReplicaList, ReplicaSet};
use super::replication::{Follower, Replication};
use super::roster::{Count, MOST_AGE, PATIENCE, RECENTLY_LEFT, REST, Roster, Shown};
use super::shortcut::Shortcut;
use super::{Topology, has_hung_up};
use crate::names::LockKeys;
use crate::store::address::Endpoint;
use crate::store::redis::connection::identity::ServerKind;
use crate::store::redis::connection::request_error::{RequestError, lines};
use crate::store::redis::connection::{OpenConnection, Path};
use crate::store::redis::sentinel::reply::{Backing, PrimaryStatus, primary_status};
use crate::store::redis::server::{Authority, Server, probes};
use crate::store::redis::{metrics, scripts};
use crate::store::{Confirmation, Demand, Quorum};
use crate::util::lock;

/// How old the primary's list of its followers can be when the confirmation of a new token begins.
pub(super) const MAX_STATEMENT_AGE: Duration = Duration::from_millis(20);

/// How long one `WAIT` blocks, in ms. The primary is asked again after it, so a replica that has died is missed soon.
const WAIT_MILLIS: u32 = 50;

/// The pause between two questions to the Sentinels while a lock of kind quorum doubts their list. Each process asks all of them.
const DOUBTING: Duration = Duration::from_millis(250);

/// What this process knows about the replicas of one primary.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    state: Mutex<State>,
    changed: watch::Sender<()>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// Which replicas count for ordinary locks, and which for those of kind quorum outside a cluster.
    pub(super) roster: Roster,
    list: ReplicaList,
    pub(super) shortcut: Shortcut,
    /// When the statement that the roster has was asked for.
    stated_at: Option<Instant>,
    /// A server that is still a replica after a refresh keeps its connections.
    replicas: HashMap<Endpoint, Arc<Server>>,
    /// For each path, because the runtime of the shared one may be blocked.
    rounds: [Rounds; 2],
    sentinels: SentinelView,
    wait_denied_at: Option<Instant>,
    primary_doubted_at: Option<Instant>,
    /// What the metric shows.
    confirmation: Option<Confirmation>,
    /// Whether the log has said that locks wait in vain, and no lock was confirmed since.
    pub(super) has_warned: bool,
}

/// The rounds of one path. They are numbered from 1.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the properties are independent")]
pub(super) struct Rounds {
    pub(super) begun: u64,
    pub(super) ended: u64,
    pub(super) has_task: bool,
    /// Set if another round is to follow.
    wanted: Option<Wanted>,
    /// Whether the connection for `WAIT` is being opened for the first time.
    pub(super) is_opening: bool,
    /// Whether the last `WAIT` has counted fewer replicas than it waited for, and whether it could not be used at all.
    fell_short: bool,
    is_impaired: bool,
    /// The last round in which `WAIT` has counted, and its count.
    pub(super) acks: (u64, usize),
    pub(super) said: Option<Statement>,
    /// The whole of that statement, or why it is withheld.
    pub(super) report: Option<Result<Replication, RequestError>>,
    /// The last reply to `CLUSTER NODES`, and when it was asked for. It is empty if the user lacks the right.
    pub(super) nodes: Option<(String, Instant)>,
}

#[derive(Debug, Default)]
struct Wanted {
    /// How many replicas to wait for.
    acks: usize,
    /// The key for `mark.lua`. Without one, `WAIT` only shows whether it is permitted.
    mark: Option<String>,
    /// Whether the primary has to make a statement, however recent the last one is, and whether it has to name the nodes of its cluster.
    statement: bool,
    nodes: bool,
}

/// What the primary has said about itself.
#[derive(Debug, Clone, Copy)]
pub(super) struct Statement {
    pub(super) round: u64,
    pub(super) asked: Instant,
    /// The connection for requests at that time. The statement says nothing about the server behind another one.
    pub(super) connection: u64,
    pub(super) role: Role,
    /// Whether `WAIT` would count a program that copies the stream, and is no replica.
    has_tool: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// With its offset.
    Primary(i64),
    Demoted,
    /// It tells nothing about replication, or is a replica that takes writes.
    Untold,
}

/// What the Sentinels think of the primary.
#[derive(Debug, Default)]
struct SentinelView {
    /// Their last answer about this stream, and when they were asked.
    said: Option<(Backing, Instant)>,
    asked: Option<Instant>,
    is_asked: bool,
    /// Whether the last answer was late, or did not come. No lock waits for the next one then.
    is_failing: bool,
}

/// The results of a round.
#[derive(Default)]
struct Outcome {
    /// `None` if it was not asked for, and an error if it is withheld.
    replication: Option<Result<Replication, RequestError>>,
    nodes: Option<String>,
    acks: Option<usize>,
    is_wait_denied: bool,
}

/// Surveys a primary over one path. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Surveyor {
    pub(super) topology: Topology,
    pub(super) primary: Arc<Server>,
    pub(super) timeout: Duration,
}

impl Survey {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Changes with each answer.
    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }
}

impl Rounds {
    /// The last round that was asked for. A task can still exist after it has ended.
    pub(super) fn last_requested(&self) -> u64 {
        self.begun + u64::from(self.wanted.is_some())
    }
}

impl State {
    pub(super) fn rounds(&self, path: Path) -> &Rounds {
        path.of(&self.rounds)
    }

    fn rounds_mut(&mut self, path: Path) -> &mut Rounds {
        let [shared, renewals] = &mut self.rounds;
        if path == Path::Renewals { renewals } else { shared }
    }

    fn can_wait(&self, now: Instant) -> bool {
        self.wait_denied_at.is_none_or(|denied| now >= denied + RECENTLY_LEFT)
    }

    /// The replicas to read a lock on, if they are known, or why they are not.
    pub(super) fn replica_set(&self, topology: &Topology, lock: &LockKeys) -> Option<Result<ReplicaSet, RequestError>> {
        match topology {
            Topology::One(_) => self.list.replica_set(),
            Topology::Many(cluster) => cluster.replica_set(lock.key()).map(Ok),
        }
    }

    /// The replicas of `primary`, also by what its Sentinels say.
    pub(super) fn count(&self, primary: &Server, now: Instant) -> Count {
        let mut count = self.roster.count(self.can_wait(now), now);
        if primary.sentinels().is_some() {
            let SentinelView { said, asked, is_asked, is_failing } = &self.sentinels;
            // Replicas that all confirm need no second opinion.
            let is_enough = |at: Instant| now < at + MOST_AGE || count.in_service > 0 && self.roster.is_whole();
            let is_late = *is_failing || *is_asked && asked.is_some_and(|asked| now >= asked + PATIENCE);
            let is_awaited = !is_late && said.as_ref().is_none_or(|(_, at)| !is_enough(*at));
            count.is_unsettled |= is_awaited;
            count.is_blocked |= is_awaited || self.is_contested(now);
        }
        count
    }

    fn is_contested(&self, now: Instant) -> bool {
        self.sentinels.said.as_ref().is_some_and(|(backing, asked)| backing.is_contested && now < *asked + RECENTLY_LEFT)
    }

    /// Whether the server behind this connection has shown a moment ago that no replica can confirm a lock.
    pub(super) fn is_alone(&self, primary: &Server, path: Path, connection: u64, now: Instant) -> bool {
        match self.rounds(path).said.filter(|said| said.connection == connection) {
            Some(Statement { role: Role::Untold, .. }) => true,
            Some(Statement { role: Role::Primary(_), asked, .. }) if now < asked + MOST_AGE => {
                self.roster.is_whole() && self.count(primary, now) == Count::default()
            }
            _ => false,
        }
    }

    /// Whether a request over this connection should be accompanied by a round, which would otherwise have to follow it.
    pub(super) fn is_due(&self, primary: &Server, path: Path, connection: u64, is_strict: bool, now: Instant) -> bool {
        // A lock that is read on the replicas needs no other round.
        let (rounds, is_read) = (self.rounds(path), is_strict || self.shortcut.is_usual && path != Path::Renewals);
        let is_stale = match rounds.said.filter(|said| said.connection == connection) {
            Some(Statement { role: Role::Untold, .. }) => return false,
            // The other half of the time is for the request.
            Some(said) => now > said.asked + if is_read { MAX_STATEMENT_AGE / 2 } else { DUE },
            None => true,
        };
        is_stale && !rounds.has_task && (is_read || rounds.said.is_none() || self.count(primary, now).in_service == 0)
    }

    /// Names what locks wait for.
    pub(super) fn awaited(&self, now: Instant) -> String {
        let names = self.roster.awaited(self.can_wait(now), now);
        match (self.is_contested(now), names.is_empty()) {
            (true, _) => "the Sentinels are replacing the primary".to_owned(),
            (false, true) => "the primary has not named its replicas".to_owned(),
            (false, false) => format!("its replicas are {}", names.join("; ")),
        }
    }

    /// How locks are confirmed at the moment; `None` if the primary has not said.
    fn confirmation(&self, path: Path, now: Instant) -> Option<Confirmation> {
        let in_service = |can_wait| self.roster.count(can_wait, now).in_service > 0;
        Some(match self.rounds(path).said?.role {
            Role::Demoted => return None,
            Role::Primary(_) if !in_service(true) => Confirmation::NoReplica,
            Role::Primary(_) if self.can_wait(now) => Confirmation::Wait,
            Role::Primary(_) if in_service(false) => Confirmation::Direct,
            Role::Primary(_) | Role::Untold => Confirmation::Impossible,
        })
    }
}

impl Surveyor {
    /// Asks for a round that begins after this call, and returns its number. It waits for as many replicas as `demand` needs.
    pub(super) fn request_round(&self, demand: Option<Demand>, lock: Option<&LockKeys>) -> u64 {
        self.request(|wanted, in_service| {
            wanted.acks = wanted.acks.max(demand.map_or(0, |demand| demand.needed(in_service).min(in_service)));
            if wanted.acks > 0 && wanted.mark.is_none() {
                wanted.mark = lock.map(|lock| format!("{}mark", lock.channel()));
            }
        })
    }

    /// The same for a round in which the primary makes a statement, and may also name the nodes of its cluster.
    pub(super) fn request_statement(&self, with_nodes: bool) -> u64 {
        self.request(|wanted, _| (wanted.statement, wanted.nodes) = (true, wanted.nodes || with_nodes))
    }

    /// Asks the cluster or the Sentinels for the replicas sooner than that is due.
    pub(super) fn doubt_list(&self, now: Instant) {
        match &self.topology {
            Topology::One(_) => self.ask_sentinels_after(DOUBTING, true, &mut self.primary.survey.state(), now),
            Topology::Many(cluster) => cluster.request_refresh(),
        }
    }

    /// Finds out how the replicas confirm ordinary locks. `None` if the primary does not say in time.
    pub(super) async fn confirmation(&self) -> Option<Confirmation> {
        let (survey, mut changes, path) = (&self.primary.survey, self.primary.survey.changes(), self.topology.path());
        let settled = async {
            // The first round finds the replicas, and the second tries `WAIT`.
            for attempt in 1.. {
                let round = self.request_round(Some(Demand { quorum: Quorum::One, is_strict: false }), None);
                let _ = changes.wait_for(|()| survey.state().rounds(path).ended >= round).await;
                if attempt >= 2 && !survey.state().count(&self.primary, Instant::now()).is_unsettled {
                    return;
                }
                sleep(if attempt < 2 { Duration::ZERO } else { REST }).await;
            }
        };
        let _ = timeout(self.timeout, settled).await;
        survey.state().confirmation(path, Instant::now())
    }

    /// `want` also gets the number of replicas in service.
    fn request(&self, want: impl FnOnce(&mut Wanted, usize)) -> u64 {
        let (path, mut state) = (self.topology.path(), self.primary.survey.state());
        let in_service = state.count(&self.primary, Instant::now()).in_service;
        let rounds = state.rounds_mut(path);
        want(rounds.wanted.get_or_insert_default(), in_service);
        let (round, has_task) = (rounds.begun + 1, std::mem::replace(&mut rounds.has_task, true));
        // A runtime that has shut down drops the task at once, and that locks the mutex.
        drop(state);
        if !has_task {
            let task = self.clone().perform_rounds();
            if Handle::try_current().is_ok() {
                path.spawn_for_all(self.topology.home(), task);
            }
        }
        round
    }

    /// Performs rounds for as long as they are wanted. The task is dropped if its home moves or ends; then callers ask again.
    fn perform_rounds(self) -> impl Future<Output = ()> {
        let surveyor = DropGuard::new(self, |surveyor| {
            let mut state = surveyor.primary.survey.state();
            let rounds = state.rounds_mut(surveyor.topology.path());
            (rounds.has_task, rounds.is_opening) = (false, false);
            drop(state);
            surveyor.primary.survey.changed.send_replace(());
        });
        async move {
            loop {
                // The other callers that are ready join this round.
                yield_now().await;
                if !surveyor.round().await {
                    break;
                }
            }
            DropGuard::dismiss(surveyor);
        }
    }

    /// Performs the next round, and returns false if none is wanted.
    async fn round(&self) -> bool {
        let (path, asked) = (self.topology.path(), Instant::now());
        let (round, wanted, waits) = {
            let mut state = self.primary.survey.state();
            let (is_whole, can_wait) = (state.roster.is_whole(), state.can_wait(asked));
            let rounds = state.rounds_mut(path);
            let Some(mut wanted) = rounds.wanted.take() else {
                rounds.has_task = false;
                return false;
            };
            rounds.begun += 1;
            let waits = wanted.acks > 0 && can_wait && !rounds.said.is_some_and(|said| said.has_tool);
            let is_recent = |said: Statement| asked < said.asked + MAX_STATEMENT_AGE / 2;
            let is_routine =
                waits && wanted.mark.is_some() && is_whole && !rounds.fell_short && rounds.said.is_some_and(is_recent);
            let (round, reads_offsets) = (rounds.begun, wanted.acks > 0 && (!waits || rounds.is_impaired));
            self.ask_others(&mut state, reads_offsets, asked);
            wanted.statement |= !is_routine;
            (round, wanted, waits)
        };
        let answered = self.ask_primary(&wanted, waits, asked + self.timeout).await;
        let mut state = self.primary.survey.state();
        let rounds = state.rounds_mut(path);
        (rounds.ended, rounds.is_opening) = (round, false);
        let acks = answered.as_ref().ok().and_then(|(_, outcome)| outcome.acks);
        if waits {
            (rounds.is_impaired, rounds.fell_short) = (acks.is_none(), acks < Some(wanted.acks));
        }
        match answered {
            Ok((live, outcome)) => self.record(&mut state, &live, outcome, round, asked),
            Err(fault) => tracing::debug!(server = %self.primary.connector.target, ?fault, "no report on replication"),
        }
        drop(state);
        self.primary.survey.changed.send_replace(());
        true
    }

    /// Returns the connection for requests too.
    async fn ask_primary(
        &self,
        wanted: &Wanted,
        waits: bool,
        deadline: Instant,
    ) -> Result<(Arc<OpenConnection>, Outcome), RequestError> {
        let live = self.primary.connect(self.topology.path(), deadline).await?;
        // What a proxy reports is about any of its servers.
        if live.identity().kind == ServerKind::Proxy || live.identity().is_replica {
            let fault = live.identity().required_run_id().err();
            let fault = fault.unwrap_or_else(|| RequestError::Unreachable(format!("{} is not a primary", live.endpoint())));
            return Ok((live, Outcome { replication: Some(Err(fault)), ..Outcome::default() }));
        }
        let own = if waits { self.connect_for_wait().await } else { None };
        let mut commands = redis::Pipeline::with_capacity(4);
        if own.is_some() {
            if let Some(key) = &wanted.mark {
                if matches!(self.topology, Topology::Many(_)) {
                    commands.cmd("ASKING");
                }
                commands.cmd("EVAL").arg(scripts::MARK).arg(1).arg(key);
            }
            commands.cmd("WAIT").arg(wanted.acks).arg(WAIT_MILLIS);
        }
        let with_statement = wanted.statement || own.is_none();
        if with_statement {
            commands.cmd("INFO").arg("replication");
        }
        if wanted.nodes {
            commands.cmd("CLUSTER").arg("NODES");
        }
        let mut replies = own.as_ref().unwrap_or(&live).send_all(&commands, deadline.max(Instant::now() + self.timeout)).await?;
        let nodes = match replies.pop_if(|_| wanted.nodes).map(|nodes| lines(&nodes, "a list of nodes")) {
            Some(Err(fault)) if fault.is_withheld() => Some(String::new()),
            nodes => nodes.transpose()?,
        };
        let replication = match replies.pop_if(|_| with_statement).as_ref().map(Replication::read) {
            Some(Err(fault)) if fault.may_pass() => return Err(fault),
            replication => replication,
        };
        let (counted, marked) = (replies.pop(), replies.pop());
        let acks = match (&counted, marked) {
            (Some(Value::Int(acks)), Some(Value::Int(1))) => usize::try_from(*acks).ok(),
            _ => None,
        };
        // A primary that has been demoted refuses `WAIT` too.
        let is_wait_denied = matches!(&replication, Some(Ok(said)) if said.is_primary)
            && matches!(counted, Some(Value::ServerError(error)) if RequestError::Answer(error.clone()).is_withheld());
        Ok((live, Outcome { replication, nodes, acks, is_wait_denied }))
    }

    /// A server can serve open connections and refuse new ones. An attempt that is only slow continues, for a later round.
    async fn connect_for_wait(&self) -> Option<Arc<OpenConnection>> {
        let (path, now) = (self.topology.path(), Instant::now());
        if let Some(own) = self.primary.open_for_wait(path)
            && (!own.is_idle(now) || own.is_there().await)
        {
            return Some(own);
        }
        let is_first = {
            let mut state = self.primary.survey.state();
            let rounds = state.rounds_mut(path);
            rounds.is_opening = !rounds.is_impaired;
            rounds.is_opening
        };
        self.primary.connect_for_wait(path, now + if is_first { PATIENCE } else { MAX_STATEMENT_AGE }).await.ok()
    }

    fn record(&self, state: &mut State, live: &OpenConnection, outcome: Outcome, round: u64, asked: Instant) {
        let (path, now) = (self.topology.path(), Instant::now());
        if outcome.is_wait_denied {
            state.wait_denied_at = Some(now);
        }
        if let Some(nodes) = outcome.nodes {
            state.rounds_mut(path).nodes = Some((nodes, asked));
        }
        if let Some(replication) = outcome.replication {
            let role = match &replication {
                Ok(said) if said.is_primary => Role::Primary(said.offset),
                Ok(_) => Role::Demoted,
                Err(_) => Role::Untold,
            };
            let has_tool = replication.as_ref().is_ok_and(|said| said.followers.iter().any(Follower::is_counted_tool));
            state.rounds_mut(path).said = Some(Statement { round, asked, connection: live.number(), role, has_tool });
            match (role, &replication, &self.topology) {
                // The other path may have been faster with a later question.
                (Role::Primary(_), Ok(said), _) if state.stated_at <= Some(asked) => {
                    self.record_statement(state, live, said, asked);
                    outcome.acks.into_iter().for_each(|acks| state.roster.record_wait(acks));
                    self.ask_others(state, false, now);
                }
                (Role::Demoted, _, Topology::One(_)) => self.primary.reconnect(),
                (Role::Demoted, _, Topology::Many(cluster)) => cluster.request_refresh(),
                _ => {}
            }
            state.rounds_mut(path).report = Some(replication);
            self.report_confirmation(state, now);
        }
        let rounds = state.rounds_mut(path);
        if let Some(acks) = outcome.acks.filter(|_| !rounds.said.is_some_and(|said| said.has_tool)) {
            rounds.acks = (round, acks);
        }
    }

    fn record_statement(&self, state: &mut State, live: &OpenConnection, said: &Replication, asked: Instant) {
        if state.stated_at.replace(asked).is_some() && said.id != state.roster.stream() {
            state.sentinels.said = None;
        }
        state.roster.record_statement(said, asked);
        if let Some((backing, asked)) = &state.sentinels.said {
            state.roster.record_list(&backing.replicas.iter(), *asked);
        }
        if let Topology::Many(cluster) = &self.topology
            && let Some((replicas, listed_at)) = cluster.replicas_of(&self.primary)
        {
            state.roster.record_list(&replicas.iter().filter_map(|replica| replica.connector.endpoint()), listed_at);
            if !state.roster.is_whole() && asked > listed_at + DUE {
                cluster.request_refresh();
            }
        }
        let State { replicas, roster, list, .. } = state;
        if matches!(self.topology, Topology::One(_)) {
            let (run_id, has_sentinels) = (live.identity().required_run_id(), self.primary.sentinels().is_some());
            list.record_statement(run_id, said, asked, has_sentinels, &mut |address| self.replica_at(address, replicas));
        }
        replicas.retain(|address, replica| list.has(replica) || roster.has(address));
    }

    fn replica_at(&self, address: &Endpoint, known: &mut HashMap<Endpoint, Arc<Server>>) -> Arc<Server> {
        let new = || Server::new(self.primary.connector.to(address.clone()), self.timeout, Authority::None);
        known.entry(address.clone()).or_insert_with(new).clone()
    }

    fn report_confirmation(&self, state: &mut State, now: Instant) {
        if let Some(confirmation) = state.confirmation(self.topology.path(), now)
            && state.confirmation.replace(confirmation) != Some(confirmation)
        {
            metrics::confirmation(&self.primary.connector.target, confirmation);
        }
    }

    /// Sends the questions that are due for the replicas and the Sentinels. Each has a task on the thread for renewals, so a silent
    /// server delays no other.
    fn ask_others(&self, state: &mut State, for_offsets: bool, now: Instant) {
        for address in state.roster.begin_questions(for_offsets, now) {
            let (replica, stream) = (self.replica_at(&address, &mut state.replicas), state.roster.stream().to_owned());
            Path::Renewals.spawn(self.clone().ask_replica(address, replica, stream, now));
        }
        if state.roster.doubts_primary(now) && state.primary_doubted_at.is_none_or(|doubted| now >= doubted + PATIENCE) {
            state.primary_doubted_at = Some(now);
            match &self.topology {
                Topology::One(_) => _ = Path::Renewals.spawn(probes::check_address(Arc::clone(&self.primary))),
                Topology::Many(cluster) => cluster.request_refresh(),
            }
        }
        let is_urgent = !state.sentinels.is_failing && (state.sentinels.said.is_none() || state.is_contested(now));
        self.ask_sentinels_after(if is_urgent { REST } else { DUE }, false, state, now);
    }

    /// Asks the Sentinels, if there are any, and the last question was this `pause` ago.
    fn ask_sentinels_after(&self, pause: Duration, is_doubted: bool, state: &mut State, now: Instant) {
        let view = &mut state.sentinels;
        if self.primary.sentinels().is_some() && !view.is_asked && view.asked.is_none_or(|asked| now >= asked + pause) {
            (view.asked, view.is_asked) = (Some(now), true);
            Path::Renewals.spawn(self.clone().ask_sentinels(is_doubted, now));
        }
    }

    async fn ask_replica(self, address: Endpoint, replica: Arc<Server>, stream: String, asked: Instant) {
        let ask = async || {
            let live = replica.connect(Path::Renewals, asked + self.timeout).await?;
            Replication::read(&live.send(redis::cmd("INFO").arg("replication"), asked + self.timeout).await?)
        };
        let answer = match ask().await {
            // Only a new connection shows whether the port is closed.
            Err(RequestError::Lost(_)) => ask().await,
            answer => answer,
        };
        let shown = answer.map_or_else(|fault| shown_by(&fault), |own| Shown::of(&own, &stream));
        let (mut state, now) = (self.primary.survey.state(), Instant::now());
        state.roster.record_answer(&address, shown, asked, now);
        self.report_confirmation(&mut state, now);
        drop(state);
        self.primary.survey.changed.send_replace(());
    }

    async fn ask_sentinels(self, is_doubted: bool, asked: Instant) {
        let answer = match self.primary.sentinels().zip(self.primary.open(self.topology.path())) {
            Some((sentinels, live)) => Some((sentinels, sentinels.reports().await, live)),
            None => None,
        };
        let (mut state, mut is_replaced) = (self.primary.survey.state(), false);
        state.sentinels.is_asked = false;
        if let Some((sentinels, reports, live)) = answer.filter(|(.., live)| !live.is_closed()) {
            let backing = reports.as_ref().ok().and_then(|reports| sentinels.backing(reports, &live));
            state.sentinels.is_failing = backing.is_none() || asked.elapsed() >= PATIENCE;
            if let Some(backing) = backing {
                state.roster.record_list(&backing.replicas.iter(), asked);
                state.sentinels.said = Some((backing, asked));
            }
            if let Some(run_id) = &live.identity().run_id {
                let status = reports.map(|reports| primary_status(&reports, run_id, live.endpoint()));
                is_replaced = matches!(status, Ok(PrimaryStatus::Replaced));
                let State { replicas, list, .. } = &mut *state;
                list.record_status(run_id, status, asked, &mut |address| self.replica_at(address, replicas));
            }
        }
        drop(state);
        if is_doubted && is_replaced {
            // The next connection may lead to the new primary.
            self.primary.reconnect();
        }
        self.primary.survey.changed.send_replace(());
    }
}

/// What an error shows about the address of a replica.
fn shown_by(fault: &RequestError) -> Shown {
    // A proxy in front of a closed port accepts the connection, and hangs up.
    let is_closed = |why: &str| has_hung_up(why) || ["refused", "end of file", "eof"].iter().any(|words| why.contains(words));
    match fault {
        _ if fault.to_string().to_uppercase().contains("LOADING") => Shown::Unfit,
        RequestError::Unreachable(why) if is_closed(why) => Shown::Closed,
        RequestError::Unreachable(_) | RequestError::Lost(_) | RequestError::TimedOut(_) => Shown::Silent,
        _ if fault.may_pass() => Shown::Silent,
        _ => Shown::Hidden,
    }
}
