//! The nodes of a cluster: which they are, and the map of their slots.

use std::collections::{HashMap, HashSet};
use std::mem::DropGuard;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{join_all, select_ok};
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::replica_set::ReplicaSet;
use super::shard_members::NodeLine;
use super::slots::{Shard, SlotMap, shards, slot};
use crate::store::address::Endpoint;
use crate::store::home::Home;
use crate::store::redis::connection::Path;
use crate::store::redis::connection::connector::{Connector, Purpose};
use crate::store::redis::connection::identity::{Members, NodeIds};
use crate::store::redis::connection::request_error::{ANNOUNCE, RequestError, lines};
use crate::store::redis::server::probes::ADDRESS_CHECK;
use crate::store::redis::server::{Authority, Server};
use crate::util::lock;

/// The shortest time between two refreshes of the map.
const REST: Duration = Duration::from_millis(100);

/// A cluster, as far as it is known, and the path by which it is asked. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Cluster(Arc<Inner>, Path);

#[derive(Debug)]
struct Inner {
    connector: Connector,
    timeout: Duration,
    seeds: Vec<Endpoint>,
    members: Arc<Members>,
    map: RwLock<SlotMap>,
    nodes: Mutex<HashMap<Endpoint, Arc<Server>>>,
    /// Separate from the nodes above: their connections allow reads from a replica.
    replicas: Mutex<HashMap<Endpoint, Arc<Server>>>,
    /// For each path, because the runtime of the shared one may be blocked.
    refreshing: [AtomicBool; 2],
    /// Whether no node answered the last refresh.
    is_lost: AtomicBool,
    /// Changes when a slot may have another owner.
    changes: watch::Sender<()>,
    /// How many requests were redirected. For each slot, that number after its last redirection, and the node that it led to.
    redirections: AtomicU64,
    redirected: Mutex<HashMap<u16, (u64, Weak<Server>)>>,
}

impl Cluster {
    /// A cluster that these nodes belong to. Nothing else is known of it yet.
    pub(crate) fn new(connector: &Connector, seeds: Vec<Endpoint>, timeout: Duration) -> Self {
        let (members, map, nodes, replicas, refreshing, is_lost, redirections, redirected) = Default::default();
        let (connector, changes) = (connector.within(Arc::clone(&members)), watch::Sender::new(()));
        let inner = Arc::new(Inner {
            connector,
            timeout,
            seeds,
            members,
            map,
            nodes,
            replicas,
            refreshing,
            is_lost,
            changes,
            redirections,
            redirected,
        });
        Path::Renewals.spawn(follow_seeds(Arc::downgrade(&inner)));
        Self(inner, Path::Shared)
    }

    pub(super) fn home(&self) -> &Home {
        self.0.connector.home()
    }

    pub(super) fn path(&self) -> Path {
        self.1
    }

    pub(super) fn over(&self, path: Path) -> Self {
        Self(Arc::clone(&self.0), path)
    }

    /// Loads the map for the first time. Also fails if the nodes that answer announce addresses that cannot be reached from here.
    pub(crate) async fn load(&self, deadline: Instant) -> Result<(), RequestError> {
        // Taken before the refresh, which keeps only connections to the addresses that the cluster announces.
        let reached = self.0.seeds.iter().map(|seed| self.node(seed)).collect();
        self.refresh(deadline).await?;
        check_announced_addresses(self.known_primaries(), reached, deadline).await
    }

    /// The node that has the slot of a key, as far as known.
    pub(crate) fn owner(&self, key: &str) -> Arc<Server> {
        let known = self.map().owner(slot(key));
        known.unwrap_or_else(|| self.seed())
    }

    /// Whether the store's address names this node.
    pub(super) fn is_seed(&self, node: &Server) -> bool {
        node.connector.endpoint().is_some_and(|endpoint| self.0.seeds.contains(endpoint))
    }

    /// A node that can be asked for the map before there is one.
    fn seed(&self) -> Arc<Server> {
        let seeds: Vec<_> = self.0.seeds.iter().map(|seed| self.node(seed)).collect();
        let seed = seeds.iter().find(|seed| seed.open(self.1).is_some()).or(seeds.first());
        seed.cloned().unwrap_or_else(|| Server::new(self.0.connector.clone(), self.0.timeout, Authority::None))
    }

    /// The replicas of the node that has the slot of a key, as far as known.
    pub(super) fn replica_set(&self, key: &str) -> Option<ReplicaSet> {
        self.map().replica_set(slot(key))
    }

    /// The replicas of a primary, and when the map was requested.
    pub(super) fn replicas_of(&self, primary: &Arc<Server>) -> Option<(Arc<[Arc<Server>]>, Instant)> {
        self.map().replicas_of(primary)
    }

    /// Records that a request for a slot is redirected to a node, and returns that node.
    pub(super) fn redirect(&self, slot: u16, node: Arc<Server>) -> Arc<Server> {
        let mut redirected = lock(&self.0.redirected);
        redirected.insert(slot, (self.0.redirections.fetch_add(1, Ordering::SeqCst) + 1, Arc::downgrade(&node)));
        node
    }

    /// How many requests were redirected.
    pub(super) fn redirections(&self) -> u64 {
        self.0.redirections.load(Ordering::SeqCst)
    }

    /// The node that a request for the slot of a key was last redirected to, if that was after this many [`Self::redirections`].
    pub(super) fn redirected_since(&self, key: &str, redirections: u64) -> Option<Arc<Server>> {
        if self.redirections() == redirections {
            return None;
        }
        lock(&self.0.redirected).get(&slot(key)).filter(|(number, _)| *number > redirections)?.1.upgrade()
    }

    /// All primaries, as far as known.
    pub(crate) fn known_primaries(&self) -> Vec<Arc<Server>> {
        self.map().primaries()
    }

    /// The node at an address.
    fn node(&self, endpoint: &Endpoint) -> Arc<Server> {
        let new = || {
            let cluster = Arc::downgrade(&self.0);
            let refresh = move || cluster.upgrade().into_iter().for_each(|inner| Self(inner, Path::Renewals).request_refresh());
            Server::new(self.0.connector.to(endpoint.clone()), self.0.timeout, Authority::Cluster(Box::new(refresh)))
        };
        lock(&self.0.nodes).entry(endpoint.clone()).or_insert_with(new).clone()
    }

    /// Records that a slot has moved, and refreshes the map in the background, because slots seldom move alone.
    pub(crate) fn moved(&self, slot: u16, endpoint: &Endpoint) -> Arc<Server> {
        let node = self.node(endpoint);
        self.0.map.write().unwrap_or_else(PoisonError::into_inner).moved(slot, &node);
        self.0.changes.send_replace(());
        self.request_refresh();
        node
    }

    /// Records that a request was redirected to a node that is importing the key's slot.
    pub(crate) fn importing(&self, endpoint: &Endpoint) -> Arc<Server> {
        let node = self.node(endpoint);
        if self.0.map.write().unwrap_or_else(PoisonError::into_inner).imported(&node, Instant::now()) {
            self.0.changes.send_replace(());
        }
        node
    }

    /// Changes when a slot may have another owner than before.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    /// Refreshes the map in the background, unless a refresh is running.
    pub(crate) fn request_refresh(&self) {
        if self.1.of(&self.0.refreshing).swap(true, Ordering::AcqRel) {
            return;
        }
        // The refresh, or the pause after it, ends if its home moves or ends; then others may refresh.
        let mut refreshing = DropGuard::new((self.clone(), false), |(Self(inner, path), is_answered)| {
            path.of(&inner.refreshing).store(false, Ordering::Release);
            if !is_answered {
                // Callers that wait for the result have to refresh again.
                inner.changes.send_replace(());
            }
        });
        self.1.spawn_for_all(self.home(), async move {
            let (cluster, is_answered) = &mut *refreshing;
            if let Err(fault) = cluster.refresh(Instant::now() + cluster.0.timeout).await {
                tracing::debug!(?fault, "no node of the cluster returned the map of slots");
            }
            *is_answered = true;
            // During a failover every request asks for a refresh, and the nodes have other work to do.
            sleep(REST).await;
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
            others.extend(self.0.seeds.iter().map(|seed| self.node(seed)));
            self.ask(others, deadline).await.inspect_err(|_| self.0.is_lost.store(true, Ordering::Relaxed))?
        };
        self.0.is_lost.store(false, Ordering::Relaxed);
        self.apply(found, asked);
        Ok(())
    }

    async fn ask(&self, nodes: Vec<Arc<Server>>, deadline: Instant) -> Result<(Vec<Shard>, NodeIds), RequestError> {
        let asked = nodes.into_iter().map(async |node| {
            let reply = node.connect(self.1, deadline).await?.send(redis::cmd("CLUSTER").arg("SLOTS"), deadline).await?;
            // A node can be reset and join another cluster while it is connected.
            let ids = self.0.members.admit(&node.connector.target, &reply).inspect_err(|fault| {
                if matches!(fault, RequestError::Unreachable(_)) {
                    node.reconnect();
                }
            })?;
            Ok((shards(&reply, node.connector.endpoint())?, ids))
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

    fn apply(&self, (shards, ids): (Vec<Shard>, NodeIds), asked: Instant) {
        let mut known_replicas = lock(&self.0.replicas);
        if self.map().is_newer_than(asked) {
            return;
        }
        self.0.members.replace(ids);
        let replica = |endpoint: &Endpoint| {
            let new = || Server::new(self.0.connector.to_replica(endpoint.clone()), self.0.timeout, Authority::None);
            known_replicas.entry(endpoint.clone()).or_insert_with(new).clone()
        };
        let fresh = SlotMap::from_shards(shards, asked, &self.map(), |primary| self.node(primary), replica);
        let (primaries, replicas) = (fresh.primaries(), fresh.replicas());
        // Nodes that are no longer needed are dropped, so that there is only one for each address and role.
        known_replicas.retain(|_, known| replicas.iter().any(|replica| Arc::ptr_eq(replica, known)));
        lock(&self.0.nodes).retain(|_, known| primaries.iter().any(|primary| Arc::ptr_eq(primary, known)));
        *self.0.map.write().unwrap_or_else(PoisonError::into_inner) = fresh;
        drop(known_replicas);
        self.0.changes.send_replace(());
    }

    /// The addresses that the names of the seeds have now.
    async fn seed_addresses(&self) -> HashSet<SocketAddr> {
        let Inner { connector, seeds, .. } = &*self.0;
        let addresses = join_all(seeds.iter().map(async |seed| connector.to(seed.clone()).addresses().await)).await;
        addresses.into_iter().flatten().flatten().collect()
    }

    /// The nodes of the cluster that the seeds lead to: of this one if any seed does. `None` if they do not agree. Seeds that do not
    /// answer are left out only if this cluster `is_gone`.
    async fn named_by_seeds(&self, is_gone: bool) -> Option<NodeIds> {
        let ask_all = async |connector: &Connector| {
            let purpose = Purpose { is_probe: true, ..Purpose::default() };
            let ask = async |seed: &Endpoint| Some(connector.to(seed.clone()).connect(&purpose).await.ok()?.identity.nodes);
            join_all(self.0.seeds.iter().map(ask)).await
        };
        if let Some(own) = ask_all(&self.0.connector).await.into_iter().flatten().next() {
            return Some(own);
        }
        let answers = ask_all(&self.0.connector.within(Arc::default())).await;
        let first = answers.iter().flatten().next()?;
        answers.iter().all(|answer| answer.as_ref().map_or(is_gone, |nodes| !nodes.is_disjoint(first))).then(|| first.clone())
    }

    /// Leaves all known nodes for those of another cluster.
    fn move_to(&self, nodes: NodeIds) {
        tracing::warn!(seed = %self.0.connector.target, "the address of the store leads to another cluster: all connections move to it");
        self.0.members.replace(nodes);
        let before = std::mem::take(&mut *self.0.map.write().unwrap_or_else(PoisonError::into_inner));
        before.primaries().iter().chain(&before.replicas()).for_each(|node| node.reconnect());
        self.0.changes.send_replace(());
        self.request_refresh();
    }

    fn map(&self) -> RwLockReadGuard<'_, SlotMap> {
        self.0.map.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Follows the store's address to another cluster, if all its names have new addresses or this cluster is gone. Another cluster at
/// an old address is a stranger as long as this one answers. Ends after the store.
async fn follow_seeds(cluster: Weak<Inner>) {
    let (mut known, mut was_lost) = (HashSet::new(), false);
    while let Some(cluster) = cluster.upgrade().map(|inner| Cluster(inner, Path::Renewals)) {
        let addresses = cluster.seed_addresses().await;
        if known.is_empty() {
            known.clone_from(&addresses);
        }
        let is_lost =
            cluster.0.is_lost.load(Ordering::Relaxed) && cluster.refresh(Instant::now() + cluster.0.timeout).await.is_err();
        let is_gone = is_lost && was_lost;
        was_lost = is_lost;
        if (is_gone || !addresses.is_empty() && addresses.is_disjoint(&known))
            && let Some(nodes) = cluster.named_by_seeds(is_gone).await
        {
            known = addresses;
            if cluster.0.members.are_strangers(&nodes) {
                cluster.move_to(nodes);
            }
        }
        drop(cluster);
        sleep(ADDRESS_CHECK).await;
    }
}

/// The share of the time for connecting that is left for asking nodes for their announced addresses: one part in this many.
const SHARE: u32 = 8;

/// Fails if none of the primaries that a cluster names can be reached. Containers and hosts behind NAT often announce an address of
/// their own network. `reached` are nodes that have answered. If one of them announces an address that does not lead to it, the
/// error says so, and waiting does not help.
async fn check_announced_addresses(
    primaries: Vec<Arc<Server>>,
    reached: Vec<Arc<Server>>,
    deadline: Instant,
) -> Result<(), RequestError> {
    if primaries.is_empty() || primaries.iter().any(|primary| primary.open(Path::Shared).is_some()) {
        return Ok(());
    }
    let until = deadline - deadline.saturating_duration_since(Instant::now()) / SHARE;
    let attempts = primaries.iter().map(|primary| Box::pin(primary.connect(Path::Shared, until)));
    let Err(fault) = select_ok(attempts).await else { return Ok(()) };
    match fault {
        // For example, certificates have the names of the nodes, which announce their IP addresses.
        RequestError::Unusable(why) => {
            return Err(RequestError::Unusable(format!("{why}; the cluster names this address, by {ANNOUNCE} of that node")));
        }
        RequestError::Refused(_) => return Err(fault),
        _ => {}
    }
    let asked =
        reached.iter().map(|node| Box::pin(announced_address(node, deadline.max(Instant::now() + Duration::from_millis(50)))));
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
async fn announced_address(node: &Server, deadline: Instant) -> Result<(Endpoint, Endpoint), RequestError> {
    let unknown = || RequestError::Unexpected("the node does not report its address".into());
    let asked = node.connector.endpoint().ok_or_else(unknown)?;
    // A node that has answered has an open connection.
    let live = node.open(Path::Shared).ok_or_else(unknown)?;
    let nodes = lines(&live.send(redis::cmd("CLUSTER").arg("NODES"), deadline).await?, "a list of nodes")?;
    let me = myself(&nodes).ok_or_else(unknown)?;
    // Only `CLUSTER SLOTS` has the names for clients, which may differ.
    let shards = shards(&live.send(redis::cmd("CLUSTER").arg("SLOTS"), deadline).await?, Some(asked))?;
    let mine = shards.into_iter().find(|shard| shard.id == me).ok_or_else(unknown)?;
    Ok((asked.clone(), mine.primary))
}

/// The id of the node that sent this reply to `CLUSTER NODES`.
fn myself(nodes: &str) -> Option<&str> {
    nodes.lines().filter_map(NodeLine::parse).find(|node| node.has_flag("myself")).map(|node| node.id)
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
