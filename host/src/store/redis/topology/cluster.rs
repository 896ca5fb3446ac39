//! The nodes of a cluster: the connections to them, and the map of their slots.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::select_ok;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::Instant;

use super::replicas::{ReplicaConnections, ReplicaSet};
use super::slots::{Shard, SlotMap, shards, slot};
use crate::store::address::Endpoint;
use crate::store::redis::connection::Connection;
use crate::store::redis::connection::connector::Connector;
use crate::store::redis::connection::request_error::{ANNOUNCE, RequestError, lines};

/// The shortest time between two refreshes of the map.
const REST: Duration = Duration::from_millis(100);

/// A cluster, as far as it is known. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Cluster(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    connector: Connector,
    timeout: Duration,
    seeds: Vec<Endpoint>,
    map: RwLock<SlotMap>,
    connections: Mutex<HashMap<Endpoint, Arc<Connection>>>,
    /// Separate from the connections above: those to replicas allow reads from a replica.
    replica_connections: Mutex<ReplicaConnections>,
    refreshing: AtomicBool,
    /// Changes when a slot may have another owner.
    changes: watch::Sender<()>,
}

/// A cluster that is not kept alive by this reference.
#[derive(Debug, Clone)]
pub(crate) struct WeakCluster(Weak<Inner>);

impl WeakCluster {
    pub(crate) fn upgrade(&self) -> Option<Cluster> {
        self.0.upgrade().map(Cluster)
    }
}

impl Cluster {
    /// A cluster that these nodes belong to. Nothing else is known of it yet.
    pub(crate) fn new(connector: Connector, seeds: Vec<Endpoint>, timeout: Duration) -> Self {
        let (map, connections, replica_connections) = (RwLock::default(), Mutex::default(), Mutex::default());
        let (refreshing, changes) = (AtomicBool::new(false), watch::Sender::new(()));
        Self(Arc::new(Inner { connector, timeout, seeds, map, connections, replica_connections, refreshing, changes }))
    }

    /// A reference that does not keep it alive.
    pub(crate) fn downgrade(&self) -> WeakCluster {
        WeakCluster(Arc::downgrade(&self.0))
    }

    /// Loads the map for the first time. Also fails if the nodes that answer announce addresses that cannot be reached from here.
    pub(crate) async fn load(&self, deadline: Instant) -> Result<(), RequestError> {
        // Taken before the refresh, which keeps only connections to the addresses that the cluster announces.
        let reached = self.0.seeds.iter().map(|seed| self.connection(seed)).collect();
        self.refresh(deadline).await?;
        check_announced_addresses(self.known_primaries(), reached, deadline).await
    }

    /// The connection to the node that has the slot of a key, as far as known.
    pub(crate) fn owner(&self, key: &str) -> Arc<Connection> {
        let known = self.map().owner(slot(key));
        known.unwrap_or_else(|| self.seed())
    }

    /// Whether the store's address names this node.
    pub(super) fn is_seed(&self, connection: &Connection) -> bool {
        connection.connector().endpoint().is_some_and(|endpoint| self.0.seeds.contains(endpoint))
    }

    /// The connection to a node that can be asked for the map before there is one.
    fn seed(&self) -> Arc<Connection> {
        let seeds: Vec<_> = self.0.seeds.iter().map(|seed| self.connection(seed)).collect();
        let seed = seeds.iter().find(|seed| seed.open().is_some()).or(seeds.first());
        seed.cloned().unwrap_or_else(|| Arc::new(Connection::new(self.0.connector.clone(), self.0.timeout, None)))
    }

    /// The replicas of the node that has the slot of a key, as far as known.
    pub(super) fn replica_set(&self, key: &str) -> Option<ReplicaSet> {
        self.map().replica_set(slot(key))
    }

    /// The connections to all primaries, after a refresh of the map.
    pub(crate) async fn primaries(&self, deadline: Instant) -> Result<Vec<Arc<Connection>>, RequestError> {
        self.refresh(deadline).await?;
        Ok(self.map().primaries())
    }

    /// The connections to all primaries, as far as known.
    pub(crate) fn known_primaries(&self) -> Vec<Arc<Connection>> {
        self.map().primaries()
    }

    /// The connection to a node.
    pub(crate) fn connection(&self, endpoint: &Endpoint) -> Arc<Connection> {
        let mut connections = self.0.connections.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(Connection::new(self.0.connector.to(endpoint.clone()), self.0.timeout, None));
        connections.entry(endpoint.clone()).or_insert_with(new).clone()
    }

    /// Records that a slot has moved, and refreshes the map in the background, because slots seldom move alone.
    pub(crate) fn moved(&self, slot: u16, endpoint: &Endpoint) -> Arc<Connection> {
        let connection = self.connection(endpoint);
        self.0.map.write().unwrap_or_else(PoisonError::into_inner).moved(slot, &connection);
        self.0.changes.send_replace(());
        self.request_refresh();
        connection
    }

    /// Records that a request was redirected to a node that is importing the key's slot.
    pub(crate) fn importing(&self, endpoint: &Endpoint) -> Arc<Connection> {
        let connection = self.connection(endpoint);
        if self.0.map.write().unwrap_or_else(PoisonError::into_inner).imported(&connection, Instant::now()) {
            self.0.changes.send_replace(());
        }
        connection
    }

    /// Changes when a slot may have another owner than before.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    /// Refreshes the map in the background, unless a refresh is running.
    pub(crate) fn request_refresh(&self) {
        if self.0.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let refreshing = MapRefresh { cluster: self.clone(), answered: false };
        self.0.connector.spawn(async move {
            let mut refreshing = refreshing;
            let deadline = Instant::now() + refreshing.cluster.0.timeout;
            if let Err(fault) = refreshing.cluster.refresh(deadline).await {
                tracing::debug!(?fault, "no node of the cluster returned the map of slots");
            }
            refreshing.answered = true;
            // During a failover every request asks for a refresh, and the nodes have other work to do.
            tokio::time::sleep(REST).await;
        });
    }

    /// Asks all primaries for the map at once, because some may be down, and then the replicas and the nodes of the store's
    /// address.
    pub(super) async fn refresh(&self, deadline: Instant) -> Result<(), RequestError> {
        let asked = Instant::now();
        let primaries = self.map().slot_owners();
        // The other nodes need some of the time, if none of these answers.
        let half = asked + deadline.saturating_duration_since(asked) / 2;
        let found = if let Ok(found) = self.ask(primaries, half).await {
            found
        } else {
            let mut others = self.map().replicas();
            others.extend(self.0.seeds.iter().map(|seed| self.connection(seed)));
            self.ask(others, deadline).await?
        };
        self.apply(found, asked);
        Ok(())
    }

    async fn ask(&self, connections: Vec<Arc<Connection>>, deadline: Instant) -> Result<Vec<Shard>, RequestError> {
        let asked = connections.into_iter().map(async |connection| {
            let mut question = redis::cmd("CLUSTER");
            question.arg("SLOTS");
            let reply = connection.connect(deadline).await?.send(&question, deadline).await?;
            let found = shards(reply, connection.connector().endpoint())?;
            // A node that has not joined a cluster yet does not count.
            let ignorant = || {
                RequestError::Unreachable(format!(
                    "{} has not joined a cluster yet: it knows no slots",
                    connection.connector().target
                ))
            };
            if found.is_empty() { Err(ignorant()) } else { Ok(found) }
        });
        let mut asked: FuturesUnordered<_> = asked.collect();
        let mut failed = RequestError::Unreachable("no node is known".into());
        while let Some(found) = asked.next().await {
            match found {
                Ok(found) => return Ok(found),
                // A permanent error says more than that another node is down.
                Err(fault) if failed.may_pass() || matches!(failed, RequestError::TimedOut(_)) => failed = fault,
                Err(_) => {}
            }
        }
        Err(failed)
    }

    fn apply(&self, shards: Vec<Shard>, asked: Instant) {
        let mut replica_connections = self.0.replica_connections.lock().unwrap_or_else(PoisonError::into_inner);
        let new = |endpoint| Connection::new(self.0.connector.to_replica(endpoint), self.0.timeout, None);
        let fresh = SlotMap::from_shards(
            shards,
            asked,
            &self.map(),
            |primary| self.connection(primary),
            |replica| replica_connections.get(replica, new),
        );
        let (primaries, replicas) = (fresh.primaries(), fresh.replicas());
        // Connections that are no longer needed are closed, so that there is only one for each node and role.
        replica_connections.retain(|connection| replicas.iter().any(|replica| Arc::ptr_eq(replica, connection)));
        drop(replica_connections);
        let mut connections = self.0.connections.lock().unwrap_or_else(PoisonError::into_inner);
        connections.retain(|_, connection| primaries.iter().any(|primary| Arc::ptr_eq(primary, connection)));
        drop(connections);
        *self.0.map.write().unwrap_or_else(PoisonError::into_inner) = fresh;
        self.0.changes.send_replace(());
    }

    fn map(&self) -> RwLockReadGuard<'_, SlotMap> {
        self.0.map.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A refresh in the background, or the pause after it. It ends with its runtime; then others may refresh.
struct MapRefresh {
    cluster: Cluster,
    answered: bool,
}

impl Drop for MapRefresh {
    fn drop(&mut self) {
        self.cluster.0.refreshing.store(false, Ordering::Release);
        if !self.answered {
            // Callers that wait for the result have to refresh again.
            self.cluster.0.changes.send_replace(());
        }
    }
}

/// The share of the time for connecting that is left for asking nodes for their announced addresses: one part in this many.
const SHARE: u32 = 8;

/// Fails if none of the primaries that a cluster names can be reached. Containers and hosts behind NAT often announce an address of
/// their own network. `reached` are nodes that have answered. If one of them announces an address that does not lead to it, the
/// error says so, and waiting does not help.
async fn check_announced_addresses(
    primaries: Vec<Arc<Connection>>,
    reached: Vec<Arc<Connection>>,
    deadline: Instant,
) -> Result<(), RequestError> {
    if primaries.is_empty() || primaries.iter().any(|primary| primary.open().is_some()) {
        return Ok(());
    }
    let until = deadline - deadline.saturating_duration_since(Instant::now()) / SHARE;
    let attempts = primaries.iter().map(|primary| Box::pin(primary.connect(until)));
    let Err(fault) = select_ok(attempts).await else { return Ok(()) };
    match fault {
        // For example, certificates have the names of the nodes, which announce their IP addresses.
        RequestError::Unusable(why) => {
            return Err(RequestError::Unusable(format!("{why}; the cluster names this address, by {ANNOUNCE} of that node")));
        }
        RequestError::Refused(_) => return Err(fault),
        _ => {}
    }
    let asked = reached
        .iter()
        .map(|connection| Box::pin(announced_address(connection, deadline.max(Instant::now() + Duration::from_millis(50)))));
    match select_ok(asked).await {
        Ok(((asked, named), _)) if asked != named => Err(RequestError::Unusable(format!(
            "the cluster answers at {asked}, and sends its clients to {named}, which cannot be reached from here: set {ANNOUNCE} of each \
             node to where clients reach it"
        ))),
        // The node that has answered may be a replica, and all primaries may be down.
        _ => Err(fault),
    }
}

/// The address by which a primary was reached, and the one that it announces to clients.
async fn announced_address(connection: &Connection, deadline: Instant) -> Result<(Endpoint, Endpoint), RequestError> {
    let unknown = || RequestError::Unexpected("the node does not report its address".into());
    let asked = connection.connector().endpoint().ok_or_else(unknown)?;
    // A node that has answered has an open connection.
    let live = connection.open().ok_or_else(unknown)?;
    let nodes = lines(&live.send(redis::cmd("CLUSTER").arg("NODES"), deadline).await?, "a list of nodes")?;
    let me = myself(&nodes).ok_or_else(unknown)?;
    // Only `CLUSTER SLOTS` has the names for clients, which may differ.
    let shards = shards(live.send(redis::cmd("CLUSTER").arg("SLOTS"), deadline).await?, Some(asked))?;
    let mine = shards.into_iter().find(|shard| shard.id == me).ok_or_else(unknown)?;
    Ok((asked.clone(), mine.primary))
}

/// The id of the node that sent this reply to `CLUSTER NODES`.
fn myself(nodes: &str) -> Option<&str> {
    nodes.lines().find_map(|line| {
        let mut words = line.split_ascii_whitespace();
        let (id, flags) = (words.next()?, words.nth(1)?);
        flags.split(',').any(|flag| flag == "myself").then_some(id)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_nodes_reply_identifies_its_sender() {
        let nodes = "b2 10.0.0.2:6379@16379 master - 0 0 1 connected\na1 172.17.0.2:6379@16379,,shard-id=x myself,master - 0 0 1 connected 0-9\n";
        assert_eq!(myself(nodes), Some("a1"));
        assert_eq!(myself(""), None);
    }
}
