//! Follows one request for a lock through the rounds of a [survey](super::survey), until enough replicas have it.
//!
//! A replica has the request of an ordinary lock if `WAIT` has counted it in a later round, or if it has reached the offset that the primary
//! had in one. Neither depends on the type of the lock. A plain lock may have a [shortcut](super::shortcut).
//!
//! A lock of kind quorum has stricter rules: it reckons with a larger
//! [set of replicas](super::replica_set), and each of them has to [show the lock](super::readings).

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Topology;
use super::readings::Readings;
use super::replica_set::ReplicaSet;
use super::roster::REST;
use super::shortcut::Sighting;
use super::survey::{MAX_STATEMENT_AGE, Role, Rounds, State, Statement, Surveyor};
use crate::clock::after;
use crate::error::{Error, Unavailable};
use crate::names::{LockKeys, LockType};
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::server::Server;
use crate::store::{Demand, Quorum, ReplicaAcks, ReplicaPoll, Reply, Route, Token};

/// After how long without a confirmation the log names the replicas.
const WARNING: Duration = Duration::from_secs(1);

/// After how long a lock of kind quorum doubts a set of replicas that is older than its poll.
const LATE: Duration = Duration::from_millis(20);

/// How often a lock is looked for on the replicas. The first question can overtake a large batch of writes.
const MOST_SEARCHES: u8 = 2;

/// A poll in progress.
pub(super) struct Poll<'a> {
    surveyor: Surveyor,
    /// The address of the store, for errors.
    store: &'a str,
    lock: &'a LockKeys,
    token: &'a Token,
    demand: Demand,
    /// The connection that the request used; `None` at a node that it was redirected to.
    route: Option<Route>,
    /// A node of a cluster that may have carried out a part of the request. Its replicas are asked next.
    redirected_to: Option<Arc<Server>>,
    begun: Instant,
    changes: watch::Receiver<()>,
    /// The first round that began after the request was answered, and the last one that the poll has asked for.
    first: u64,
    awaited: u64,
    acks: usize,
    /// An offset of the primary that includes the request.
    offset: Option<i64>,
    way: Way<'a>,
}

/// How the replicas show that they have the request.
enum Way<'a> {
    Rounds,
    /// Rounds follow if no replica shows the token. The lock that `leads` a search reports how that went.
    Shortcut {
        sighting: Option<Sighting>,
        searches: u8,
        leads: bool,
    },
    /// The receiver changes with the map of a cluster, which names the replicas.
    Strict(Box<Readings<'a>>, Option<watch::Receiver<()>>),
}

impl<'a> Poll<'a> {
    /// For the request that went by `route`, and by which `token` holds the lock until `ends`.
    pub(super) fn new(
        surveyor: Surveyor,
        store: &'a str,
        lock: &'a LockKeys,
        (token, ends): (&'a Token, Option<Instant>),
        route: Route,
        demand: Demand,
    ) -> Self {
        let redirected_to =
            surveyor.topology.cluster().and_then(|cluster| cluster.redirected_since(lock.key(), route.redirections));
        let redirected_to = redirected_to.filter(|node| !demand.is_strict && !Arc::ptr_eq(node, &surveyor.primary));
        let way = if demand.is_strict {
            Way::Strict(Box::new(Readings::new(&surveyor, lock, token, ends)), surveyor.topology.changes())
        } else {
            Way::Rounds
        };
        Self { route: Some(route), redirected_to, way, ..Self::at(surveyor, store, lock, token, demand) }
    }

    /// For an ordinary lock, at any connection to this primary.
    fn at(surveyor: Surveyor, store: &'a str, lock: &'a LockKeys, token: &'a Token, demand: Demand) -> Self {
        let survey = &surveyor.primary.survey;
        let (changes, state) = (survey.changes(), survey.state());
        let rounds = state.rounds(surveyor.topology.path());
        let first = rounds.begun + 1;
        // The round that accompanies the request is enough for a primary without replicas, and for a lock that is read on them.
        let is_enough = state.roster.is_empty() || demand.is_strict || state.shortcut.is_usual;
        let awaited = if is_enough { rounds.last_requested() } else { 0 };
        drop(state);
        Self {
            surveyor,
            store,
            lock,
            token,
            demand,
            route: None,
            redirected_to: None,
            begun: Instant::now(),
            changes,
            first,
            awaited,
            acks: 0,
            offset: None,
            way: Way::Rounds,
        }
    }

    fn awaits_round(&self) -> bool {
        let state = self.surveyor.primary.survey.state();
        let rounds = state.rounds(self.surveyor.topology.path());
        rounds.has_task && rounds.ended < self.awaited
    }

    /// The present connection to the primary, unless the request has used another one.
    fn connection(&self) -> Option<u64> {
        let Surveyor { topology, primary, .. } = &self.surveyor;
        let Some(route) = self.route else { return Some(primary.number(topology.path())) };
        let open = topology.owner(self.lock.key()).open(topology.path());
        open.map(|live| live.number()).filter(|number| *number == route.connection)
    }

    /// What the server behind the connection has said, if that is recent enough. A strict lock needs an offset that includes its request,
    /// unless its token is new.
    fn statement(&self, rounds: &Rounds, connection: u64) -> Option<Statement> {
        let needs_offset = matches!(&self.way, Way::Strict(readings, _) if !readings.token_is_new);
        let is_recent = |said: &Statement| self.is_recent(said.asked) && (!needs_offset || said.round >= self.first);
        rounds.said.filter(|said| said.connection == connection && is_recent(said))
    }

    fn is_recent(&self, asked: Instant) -> bool {
        self.begun <= asked + MAX_STATEMENT_AGE
    }

    fn count(&mut self) -> Result<ReplicaAcks, Error> {
        let Some(connection) = self.connection() else { return Ok(ReplicaAcks::Moved) };
        let (primary, path, now) = (Arc::clone(&self.surveyor.primary), self.surveyor.topology.path(), Instant::now());
        let mut state = primary.survey.state();
        if !self.demand.is_strict && state.is_alone(&primary, path, connection, now) {
            return Ok(ReplicaAcks::Counted { replicas: 0, holding: 0, most: 0, fresh: true });
        }
        let rounds = state.rounds(path);
        if rounds.acks.0 >= self.first {
            self.acks = self.acks.max(rounds.acks.1);
        }
        match self.statement(rounds, connection) {
            None => return Ok(ReplicaAcks::Unknown),
            Some(Statement { role: Role::Demoted, .. }) => return Ok(ReplicaAcks::Moved),
            Some(Statement { role: Role::Primary(offset), round, .. }) if round >= self.first => {
                self.offset.get_or_insert(offset);
            }
            Some(_) => {}
        }
        if !self.demand.is_strict {
            return Ok(self.count_in_service(&mut state, now));
        }
        match self.count_strictly(&state).map_err(|fault| fault.into_error(self.store, self.lock.key())) {
            Err(Error::Unavailable(Unavailable { why, .. })) if why.is_transient() => Ok(ReplicaAcks::Unknown),
            counted => counted,
        }
    }

    fn count_in_service(&self, state: &mut State, now: Instant) -> ReplicaAcks {
        let primary = &self.surveyor.primary;
        let count = state.count(primary, now);
        let holding = self.acks.max(self.offset.map_or(0, |offset| state.roster.holding(offset)));
        let (replicas, holding) = if count.is_blocked { (count.in_service.max(1), 0) } else { (count.in_service, holding) };
        if holding >= self.demand.needed(replicas) {
            state.has_warned = false;
            if matches!(self.way, Way::Shortcut { leads: true, .. }) {
                state.shortcut.record(true, now);
            }
        } else if now >= self.begun + WARNING && !count.is_unsettled && !std::mem::replace(&mut state.has_warned, true) {
            let (server, why) = (&primary.connector.target, state.awaited(now));
            let remedy = "repair or stop them, or set quorum = \"off\" in [lock]";
            tracing::warn!(%server, why, "locks wait, because too few replicas confirm them: {remedy}");
        }
        // A number of replicas that is too low counts as final only if none is missing.
        ReplicaAcks::Counted { replicas, holding, most: replicas, fresh: state.roster.is_whole() && !count.is_unsettled }
    }

    fn count_strictly(&mut self, state: &State) -> Result<ReplicaAcks, RequestError> {
        let rounds = state.rounds(self.surveyor.topology.path());
        let nodes = rounds.nodes.as_ref().filter(|(_, asked)| self.is_recent(*asked)).map(|(nodes, _)| nodes.as_str());
        let set = state.replica_set(&self.surveyor.topology, self.lock);
        let (Way::Strict(readings, _), Some(report)) = (&mut self.way, &rounds.report) else {
            return Ok(ReplicaAcks::Unknown);
        };
        let primary = report.as_ref().map_err(Clone::clone)?;
        readings.record_primary(primary);
        let Some(set) = set.transpose()?.filter(|set| set.decides(self.begun)) else { return Ok(ReplicaAcks::Unknown) };
        // The set may have changed since the replicas were asked.
        readings.retain(&set.replicas);
        let (holding, is_primary) = (readings.holding(), |address: &_| readings.leads_to_primary(address, &primary.id));
        let replicas = set.source.count(set.replicas.len(), primary.following(), nodes, is_primary).max(holding);
        Ok(ReplicaAcks::Counted { replicas, holding, most: set.most.max(replicas), fresh: set.asked >= self.begun })
    }

    fn present_set(&self) -> Option<Result<ReplicaSet, RequestError>> {
        self.surveyor.primary.survey.state().replica_set(&self.surveyor.topology, self.lock)
    }

    /// Asks the replicas of a strict lock, and returns their set.
    fn read_replicas(&mut self, now: Instant) -> Option<ReplicaSet> {
        let set = self.present_set()?.ok()?;
        if let Way::Strict(readings, _) = &mut self.way {
            readings.ask(&set.replicas, now);
        }
        Some(set)
    }

    fn ask_strictly(&mut self, connection: u64, doubtful: bool) {
        let now = Instant::now();
        let set = self.read_replicas(now);
        let is_outdated = |set: &ReplicaSet| set.is_due(now) || set.asked < self.begun && now > self.begun + LATE;
        let doubts = doubtful
            || set.as_ref().is_none_or(is_outdated)
            || matches!(&self.way, Way::Strict(readings, _) if readings.has_failure());
        if doubts {
            self.surveyor.doubt_list(now);
        }
        let needs_nodes = set.is_some_and(|set| set.source.needs_nodes());
        let state = self.surveyor.primary.survey.state();
        let rounds = state.rounds(self.surveyor.topology.path());
        let is_old = |asked: Instant| now >= asked + REST || doubts && asked < self.begun;
        let is_due = self.statement(rounds, connection).is_none_or(|said| is_old(said.asked))
            || needs_nodes && rounds.nodes.as_ref().is_none_or(|(_, asked)| is_old(*asked) || !self.is_recent(*asked));
        drop(state);
        if is_due && !self.awaits_round() {
            self.awaited = self.surveyor.request_statement(needs_nodes);
        }
    }

    /// Looks for the token on the replicas, unless it is time for a round.
    fn takes_shortcut(&mut self, connection: u64) -> bool {
        let Way::Shortcut { sighting, searches, leads } = &mut self.way else { return false };
        let (survey, has_missed) = (&self.surveyor.primary.survey, self.acks == 0);
        // A search that is still open has found the replicas silent, maybe only towards this client.
        let may_search = has_missed && sighting.is_none() && *searches < MOST_SEARCHES;
        *sighting = if may_search { self.surveyor.look_for(self.lock, self.token) } else { None };
        let Some(sighting) = sighting else {
            if has_missed && *leads {
                survey.state().shortcut.record(false, Instant::now());
            }
            self.way = Way::Rounds;
            return false;
        };
        (*searches, *leads) = (*searches + 1, *leads || sighting.is_first());
        let has_statement = self.statement(survey.state().rounds(self.surveyor.topology.path()), connection).is_some();
        if !has_statement && !self.awaits_round() {
            self.awaited = self.surveyor.request_statement(false);
        }
        true
    }

    /// Waits until anything is known that was not before.
    async fn changed(&mut self) {
        // The sender lasts as long as the primary, which this poll keeps.
        let surveyed = self.changes.changed();
        match &mut self.way {
            Way::Rounds => drop(surveyed.await),
            Way::Shortcut { sighting, .. } => {
                let Some(open) = sighting else { return drop(surveyed.await) };
                self.acks = self.acks.max(open.is_shown().await.into());
                *sighting = None;
            }
            Way::Strict(readings, map_changes) => {
                tokio::select! {
                    () = readings.next() => return,
                    _ = surveyed => {}
                    () = Topology::changed(map_changes) => {}
                }
                self.read_replicas(Instant::now());
            }
        }
    }

    /// Whether the caller has to hear of this count, so that it asks again.
    fn is_news(&self, acks: ReplicaAcks) -> bool {
        match &self.way {
            Way::Shortcut { .. } if self.acks == 0 => true,
            Way::Strict(..) if acks != ReplicaAcks::Unknown => true,
            _ => !self.awaits_round(),
        }
    }

    fn is_enough(&self, acks: ReplicaAcks) -> bool {
        matches!(acks, ReplicaAcks::Counted { replicas, holding, .. } if holding >= self.demand.needed(replicas))
    }
}

impl ReplicaPoll for Poll<'_> {
    fn token_is_new(&mut self) {
        let is_plain = self.lock.form() == LockType::Plain && self.redirected_to.is_none();
        match &mut self.way {
            Way::Strict(readings, _) => readings.token_is_new = true,
            way if is_plain && self.demand.quorum == Quorum::One => {
                *way = Way::Shortcut { sighting: None, searches: 0, leads: false }
            }
            _ => {}
        }
    }

    fn ask(&mut self, doubtful: bool) {
        let Some(connection) = self.connection() else { return };
        if self.demand.is_strict {
            self.ask_strictly(connection, doubtful);
        } else if !self.takes_shortcut(connection) && !self.awaits_round() {
            self.awaited = self.surveyor.request_round(Some(self.demand), Some(self.lock));
        }
    }

    fn only_waits(&self) -> bool {
        match &self.way {
            Way::Rounds => self.awaits_round(),
            Way::Shortcut { .. } => false,
            Way::Strict(readings, _) => {
                (readings.awaits_answer() || self.awaits_round())
                    && readings.is_settled()
                    && matches!(self.present_set(), Some(Ok(set)) if set.decides(self.begun))
            }
        }
    }

    fn prepared_at(&self) -> Option<Instant> {
        let (primary, now) = (&self.surveyor.primary, Instant::now());
        let state = primary.survey.state();
        if let Way::Strict(readings, _) = &self.way {
            let is_listing = state
                .replica_set(&self.surveyor.topology, self.lock)
                .is_none_or(|set| set.is_ok_and(|set| !set.decides(self.begun)));
            return if is_listing && now < after(self.begun, self.surveyor.timeout) {
                Some(now)
            } else {
                readings.opened_at(now)
            };
        }
        let rounds = state.rounds(self.surveyor.topology.path());
        let is_unasked = rounds.said.is_none_or(|said| !self.is_recent(said.asked));
        (is_unasked || rounds.is_opening || state.count(primary, now).is_unsettled).then_some(now)
    }

    fn news(&mut self) -> Reply<'_, ReplicaAcks> {
        async move {
            let mut has_changed = false;
            loop {
                // The caller's timer ends a search that gets no answer.
                while matches!(self.way, Way::Shortcut { sighting: Some(_), .. }) {
                    self.changed().await;
                    has_changed = true;
                }
                let acks = self.count()?;
                if self.is_enough(acks) {
                    let Some(primary) = self.redirected_to.take() else { return Ok(acks) };
                    *self =
                        Self::at(Surveyor { primary, ..self.surveyor.clone() }, self.store, self.lock, self.token, self.demand);
                    self.ask(false);
                    continue;
                }
                if acks == ReplicaAcks::Moved || has_changed && self.is_news(acks) {
                    return Ok(acks);
                }
                self.changed().await;
                has_changed = true;
            }
        }
        .boxed()
    }

    fn lease_seen(&self, needed: usize) -> Option<RangeInclusive<Instant>> {
        if let Way::Strict(readings, _) = &self.way { readings.lease_seen(needed) } else { None }
    }
}
