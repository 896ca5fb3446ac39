//! The replicas of a Redis store, as locks see them. Each primary has a [survey](super::survey), and each request a [poll](super::poll).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{FutureExt, join_all};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::Topology;
use super::cluster::Cluster;
use super::poll::Poll;
use super::survey::Surveyor;
use crate::clock::after;
use crate::names::LockKeys;
use crate::store::redis::connection::Path;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::server::Server;
use crate::store::{Confirmation, Demand, ReplicaPoll, Replicas, Reply, Route, Token};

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

    /// Keeps a waiter's knowledge of the replicas recent, so that its hand-off needs no question.
    pub(crate) fn while_waiting(&self, lock: &LockKeys) {
        let primary = self.topology.owner(lock.key());
        if primary.survey.state().rounds(self.topology.path()).said.is_some() {
            self.accompany(&primary, primary.number(self.topology.path()), false);
        }
    }

    /// Asks the primary for its replicas at the same time as a request, if that is due.
    fn accompany(&self, primary: &Arc<Server>, connection: u64, is_strict: bool) {
        let path = self.topology.path();
        if primary.survey.state().is_due(primary, path, connection, is_strict, Instant::now()) && primary.open(path).is_some() {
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
        let route =
            Route { connection: primary.number(path), redirections: self.topology.cluster().map_or(0, Cluster::redirections) };
        self.accompany(&primary, route.connection, demand.is_strict);
        // The map of a cluster then travels at the same time as the request.
        if let (true, Topology::Many(cluster)) = (demand.is_strict, &self.topology)
            && cluster.replica_set(lock.key()).is_none_or(|set| set.is_due(Instant::now()))
            && primary.open(path).is_some()
            && Handle::try_current().is_ok()
        {
            cluster.request_refresh();
        }
        route
    }

    fn is_alone(&self, lock: &LockKeys, route: Route) -> bool {
        let (primary, path) = (self.topology.owner(lock.key()), self.topology.path());
        primary.number(path) == route.connection
            && self.topology.cluster().is_none_or(|cluster| cluster.redirected_since(lock.key(), route.redirections).is_none())
            && primary.survey.state().is_alone(&primary, path, route.connection, Instant::now())
    }

    fn awaited(&self, lock: &LockKeys) -> String {
        self.topology.owner(lock.key()).survey.state().awaited(Instant::now())
    }

    fn confirmations(&self) -> Reply<'_, Vec<(String, Confirmation)>> {
        async move {
            let error = |fault: RequestError| fault.into_error(&self.address, "");
            let primaries = self.topology.primaries(after(Instant::now(), self.timeout)).await.map_err(error)?;
            let of = async |primary: &Arc<Server>| {
                let found = self.surveyor(primary).confirmation().await;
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
        let surveyor = self.surveyor(&self.topology.owner(lock.key()));
        Box::new(Poll::new(surveyor, &self.address, lock, (token, ends), route, demand))
    }
}
