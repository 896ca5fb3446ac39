//! Follows one request for a lock through the rounds of a [survey](super::survey), until enough replicas in service have it.
//!
//! A replica has the request if `WAIT` has counted it in a later round, or if it has reached the offset that the primary had in one.
//! Neither depends on the type of the lock.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::roster::REST;
use super::survey::{Role, Surveyor};
use crate::names::LockKeys;
use crate::store::redis::server::Server;
use crate::store::{Confirmation, Demand, MAX_STATEMENT_AGE, ReplicaAcks, ReplicaPoll, Reply, Route};

/// After how long without a confirmation the log names the replicas.
const WARNING: Duration = Duration::from_secs(1);

/// A poll in progress.
pub(super) struct AckPoll<'a> {
    surveyor: Surveyor,
    lock: &'a LockKeys,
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
}

impl<'a> AckPoll<'a> {
    pub(super) fn new(surveyor: Surveyor, lock: &'a LockKeys, demand: Demand, route: Option<Route>) -> Self {
        let redirected_to = route.and_then(|route| surveyor.topology.redirected_since(lock.key(), route.redirections));
        let redirected_to = redirected_to.filter(|node| !Arc::ptr_eq(node, &surveyor.primary));
        let survey = surveyor.primary.survey();
        let (changes, state) = (survey.changes(), survey.state());
        let rounds = state.rounds(surveyor.topology.path());
        let first = rounds.begun + 1;
        // The round that accompanies the request is enough for a primary without replicas.
        let awaited = if state.roster.is_empty() { rounds.last_requested() } else { 0 };
        drop(state);
        Self {
            surveyor,
            lock,
            demand,
            route,
            redirected_to,
            begun: Instant::now(),
            changes,
            first,
            awaited,
            acks: 0,
            offset: None,
        }
    }

    fn awaits_round(&self) -> bool {
        let state = self.surveyor.primary.survey().state();
        let rounds = state.rounds(self.surveyor.topology.path());
        rounds.has_task && rounds.ended < self.awaited
    }

    /// The present connection to the primary, unless the request has used another one.
    fn connection(&self) -> Result<u64, ReplicaAcks> {
        let Surveyor { topology, primary, .. } = &self.surveyor;
        let Some(route) = self.route else { return Ok(primary.number(topology.path())) };
        let open = topology.owner(self.lock.key()).open(topology.path());
        open.map(|live| live.number()).filter(|number| *number == route.connection).ok_or(ReplicaAcks::Moved)
    }

    fn count(&mut self) -> ReplicaAcks {
        let connection = match self.connection() {
            Ok(connection) => connection,
            Err(moved) => return moved,
        };
        let (primary, path, now) = (&self.surveyor.primary, self.surveyor.topology.path(), Instant::now());
        let mut state = primary.survey().state();
        let counted = |replicas, holding| ReplicaAcks::Counted { replicas, holding, most: replicas, fresh: true };
        if state.is_alone(primary, path, connection, now) {
            return counted(0, 0);
        }
        let rounds = state.rounds(path);
        if rounds.acks.0 >= self.first {
            self.acks = self.acks.max(rounds.acks.1);
        }
        let said = rounds.said.filter(|said| said.connection == connection && self.begun <= said.asked + MAX_STATEMENT_AGE);
        match said.map(|said| (said.role, said.round >= self.first)) {
            None => return ReplicaAcks::Unknown,
            Some((Role::Demoted, _)) => return ReplicaAcks::Moved,
            Some((Role::Primary(offset), true)) => _ = self.offset.get_or_insert(offset),
            Some(_) => {}
        }
        let count = state.count(primary, now);
        let holding = self.acks.max(self.offset.map_or(0, |offset| state.roster.holding(offset)));
        let (replicas, holding) = if count.is_blocked { (count.in_service.max(1), 0) } else { (count.in_service, holding) };
        if holding >= self.demand.needed(replicas) {
            state.has_warned = false;
        } else if now >= self.begun + WARNING && !count.is_unsettled && !std::mem::replace(&mut state.has_warned, true) {
            let (server, why) = (&primary.connector().target, state.awaited(now));
            let remedy = "repair or stop them, or set quorum = \"off\" in [lock]";
            tracing::warn!(%server, why, "locks wait, because too few replicas confirm them: {remedy}");
        }
        // A number of replicas that is too low counts as final only if none is missing.
        ReplicaAcks::Counted { replicas, holding, most: replicas, fresh: state.roster.is_whole() && !count.is_unsettled }
    }

    fn is_enough(&self, acks: ReplicaAcks) -> bool {
        matches!(acks, ReplicaAcks::Counted { replicas, holding, .. } if holding >= self.demand.needed(replicas))
    }
}

impl ReplicaPoll for AckPoll<'_> {
    fn token_is_new(&mut self) {}

    fn ask_ahead(&mut self) {}

    fn ask(&mut self, _: bool) {
        if !self.awaits_round() && self.connection().is_ok() {
            self.awaited = self.surveyor.request_round(Some(self.demand), Some(self.lock));
        }
    }

    fn only_waits(&self, _: Instant) -> bool {
        self.awaits_round()
    }

    fn prepared_at(&self) -> Option<Instant> {
        let (primary, now) = (&self.surveyor.primary, Instant::now());
        let state = primary.survey().state();
        let rounds = state.rounds(self.surveyor.topology.path());
        let is_unasked = rounds.said.is_none_or(|said| self.begun > said.asked + MAX_STATEMENT_AGE);
        (is_unasked || rounds.is_opening || state.count(primary, now).is_unsettled).then_some(now)
    }

    fn news(&mut self) -> Reply<'_, ReplicaAcks> {
        async move {
            let mut has_changed = false;
            loop {
                let acks = self.count();
                if self.is_enough(acks) {
                    let Some(primary) = self.redirected_to.take() else { return Ok(acks) };
                    *self = Self::new(Surveyor { primary, ..self.surveyor.clone() }, self.lock, self.demand, None);
                    self.ask(false);
                    continue;
                }
                if acks == ReplicaAcks::Moved || has_changed && !self.awaits_round() {
                    return Ok(acks);
                }
                // The sender lasts as long as the primary, which this poll keeps.
                has_changed = self.changes.changed().await.is_ok();
            }
        }
        .boxed()
    }

    fn lease_seen(&self, _: usize) -> Option<RangeInclusive<Instant>> {
        None
    }
}

/// Finds out how a primary's replicas confirm locks. `None` if it does not say in time.
pub(super) async fn confirmation(surveyor: &Surveyor, demand: Demand) -> Option<Confirmation> {
    let (primary, path) = (&surveyor.primary, surveyor.topology.path());
    let (survey, mut changes) = (primary.survey(), primary.survey().changes());
    let settled = async {
        // The first round finds the replicas, and the second tries `WAIT`.
        for attempt in 1.. {
            let round = surveyor.request_round(Some(demand), None);
            let _ = changes.wait_for(|()| survey.state().rounds(path).ended >= round).await;
            if attempt >= 2 && !survey.state().count(primary, Instant::now()).is_unsettled {
                return;
            }
            sleep(if attempt < 2 { Duration::ZERO } else { REST }).await;
        }
    };
    let _ = timeout(surveyor.timeout, settled).await;
    survey.state().confirmation(path, Instant::now())
}
