//! A Redis Cluster: three primaries, with two replicas each or without any.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use redis::Value;

use crate::failovers::{Failovers, NEVER_DOWN};
use crate::server::{BUS, Server, ServerOptions};
use crate::wait::{until, until_settled};

const SLOTS: u16 = 16384;
const PRIMARIES: usize = 3;

/// The pause between two rounds of [`Cluster::gossip`] during a wait.
const GOSSIP_PAUSE: Duration = Duration::from_secs(1);

/// The node time-out while nodes meet, in milliseconds. With a much longer one, Valkey does not repair the links that a
/// meeting closes.
const MEETING_TIMEOUT: &str = "20000";

/// The number of nodes in a cluster with replicas.
pub const NODES: usize = 3 * PRIMARIES;

/// A cluster of three primaries, with two replicas each or without any.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Server>,
    nodes_per_shard: usize,
    failovers: Failovers,
}

/// The slots of a primary, and the ports of the primary and its replicas.
#[derive(Debug, Clone)]
struct Shard {
    slots: std::ops::RangeInclusive<u16>,
    ports: Vec<u16>,
}

impl Cluster {
    /// Starts nine nodes, and waits until they form a cluster. It has only [manual](Failovers::Manual) failovers.
    ///
    /// # Errors
    /// If redis-server is not installed, or the nodes do not form a cluster in time.
    pub fn start() -> Result<Self> {
        Self::start_with(&ServerOptions::default())
    }

    /// Starts nine nodes that notice dead nodes, and replace a dead primary.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub fn start_with_failovers() -> Result<Self> {
        Self::start_each(vec![ServerOptions::default(); NODES], Failovers::Automatic)
    }

    /// Starts only the three primaries, which costs much less.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub fn start_without_replicas() -> Result<Self> {
        Self::start_each(vec![ServerOptions::default(); PRIMARIES], Failovers::Manual)
    }

    /// Starts a cluster with additional configuration for each node.
    ///
    /// # Errors
    /// If redis-server is not installed, or the nodes do not form a cluster in time.
    pub fn start_with(options: &ServerOptions) -> Result<Self> {
        Self::start_each(vec![options.clone(); NODES], Failovers::Manual)
    }

    /// Starts a cluster with different configuration for each node. The first three become primaries.
    ///
    /// # Errors
    /// If redis-server is not installed, or the nodes do not form a cluster in time.
    pub fn start_each(options: Vec<ServerOptions>, failovers: Failovers) -> Result<Self> {
        ensure!(matches!(options.len(), PRIMARIES | NODES), "a cluster has {PRIMARIES} or {NODES} nodes");
        let nodes = options.into_iter().map(|options| start_node(options, failovers)).collect::<Result<Vec<_>>>()?;
        let cluster = Self { nodes_per_shard: nodes.len() / PRIMARIES, nodes, failovers };
        // The slots come first, so that the nodes learn of them when they meet.
        cluster.share_slots()?;
        cluster.introduce()?;
        cluster.assign_replicas()?;
        cluster.wait_until_whole()?;
        Ok(cluster)
    }

    /// Starts another node without slots, which is the last of [`Self::nodes`], and waits until all nodes know each other.
    ///
    /// # Errors
    /// If the node does not join in time.
    pub fn join(&mut self) -> Result<()> {
        let node = start_node(ServerOptions::default(), self.failovers)?;
        let epoch = self.nodes.len() + 1;
        node.command::<()>(&["CLUSTER", "SET-CONFIG-EPOCH", &epoch.to_string()])?;
        self.nodes.push(node);
        self.meet()?;
        self.until_known("the new node to join the cluster", || {
            let state: String = self.nodes.last().context("no node")?.command(&["CLUSTER", "INFO"])?;
            Ok(state.contains("cluster_state:ok").then_some(()))
        })
    }

    /// The address for opening a store.
    #[must_use]
    pub fn url(&self) -> String {
        let hosts: Vec<_> = self.nodes.iter().take(PRIMARIES).map(|node| format!("127.0.0.1:{}", node.announced())).collect();
        format!("redis+cluster://{}", hosts.join(","))
    }

    /// All nodes.
    #[must_use]
    pub fn nodes(&self) -> &[Server] {
        &self.nodes
    }

    /// The primaries.
    ///
    /// # Errors
    /// If no node answers.
    pub fn primaries(&self) -> Result<Vec<&Server>> {
        let mut ports: Vec<_> = self.shards()?.iter().filter_map(|shard| shard.ports.first().copied()).collect();
        ports.sort_unstable();
        ports.dedup();
        ports.into_iter().map(|port| self.node(port)).collect()
    }

    /// The primary that owns the slot of a key.
    ///
    /// # Errors
    /// If no node answers, or no node owns the slot.
    pub fn primary_of(&self, key: &str) -> Result<&Server> {
        let shard = self.shard(self.slot(key)?)?;
        self.node(*shard.ports.first().context("the slot has no primary")?)
    }

    /// The replicas of the primary that owns the slot of a key.
    ///
    /// # Errors
    /// If no node answers, or the slot has no primary.
    pub fn replicas_of(&self, key: &str) -> Result<Vec<&Server>> {
        let shard = self.shard(self.slot(key)?)?;
        shard.ports.iter().skip(1).map(|port| self.node(*port)).collect()
    }

    /// Makes each node tell all others its role, slots and address. Without automatic failovers, a node pings only one other
    /// node in a second.
    ///
    /// # Errors
    /// If a node is dead or paused.
    pub fn gossip(&self) -> Result<()> {
        // Nodes that meet again exchange what a ping would.
        self.meet_if(|one, other| one != other)
    }

    /// Promotes a replica of a key's primary without a vote, whatever data it has missed, and waits until all nodes know.
    ///
    /// # Errors
    /// If the nodes do not accept it in time.
    pub fn take_over(&self, key: &str, replica: &Server) -> Result<()> {
        let slot = self.slot(key)?;
        let old = self.primary_of(key)?.announced();
        replica.command::<()>(&["CLUSTER", "FAILOVER", "TAKEOVER"])?;
        self.wait_for_another(slot, old)
    }

    /// Kills the primary of a key, and waits until a replica has replaced it.
    ///
    /// # Errors
    /// If the cluster has no automatic failovers, or no replica takes over in time.
    pub fn kill_primary_of(&mut self, key: &str) -> Result<()> {
        ensure!(self.failovers == Failovers::Automatic, "no replica would take over: use `Cluster::start_with_failovers`");
        let (slot, old) = (self.slot(key)?, self.primary_of(key)?.announced());
        for node in self.nodes.iter_mut().filter(|node| node.announced() == old) {
            node.kill();
        }
        self.wait_for_another(slot, old)
    }

    /// Replaces the primary of a key by a replica while both work, and waits until that is done.
    ///
    /// # Errors
    /// If the failover does not happen in time.
    pub fn failover(&self, key: &str) -> Result<()> {
        let slot = self.slot(key)?;
        let shard = self.shard(slot)?;
        let old = *shard.ports.first().context("the slot has no primary")?;
        let replica = self.node(*shard.ports.get(1).context("the primary has no replica")?)?;
        replica.command::<()>(&["CLUSTER", "FAILOVER"])?;
        self.wait_for_another(slot, old)
    }

    /// Restarts all nodes that were killed, and waits until the cluster is complete again.
    ///
    /// # Errors
    /// If the cluster is not complete in time.
    pub fn revive(&mut self) -> Result<()> {
        self.nodes.iter_mut().filter(|node| !node.runs()).try_for_each(Server::restart)?;
        self.wait_until_whole()
    }

    /// Moves the slot of a key to this primary at once, by Valkey's atomic migration. Returns false if the server lacks that.
    ///
    /// # Errors
    /// If a node refuses.
    pub fn move_atomically(&self, key: &str, to: &Server) -> Result<bool> {
        let (slot, from) = (self.slot(key)?, self.primary_of(key)?);
        if !from.command::<Vec<String>>(&["CLUSTER", "HELP"])?.iter().any(|line| line.starts_with("MIGRATESLOTS")) {
            return Ok(false);
        }
        let number = slot.to_string();
        from.command::<()>(&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &number, &number, "NODE", &id(to)?])?;
        self.wait_for_another(slot, from.announced()).map(|()| true)
    }

    /// Begins to move the slot of a key to the next primary. From then on, both can have keys of the slot.
    ///
    /// # Errors
    /// If a node refuses.
    pub fn begin_move(&self, key: &str) -> Result<Move<'_>> {
        let from = self.primary_of(key)?;
        let to = self.primaries()?.into_iter().find(|primary| primary.announced() != from.announced());
        self.begin_move_to(key, to.context("there is only one primary")?)
    }

    /// Begins to move the slot of a key to this primary.
    ///
    /// # Errors
    /// If a node refuses.
    pub fn begin_move_to<'a>(&'a self, key: &str, to: &'a Server) -> Result<Move<'a>> {
        let slot = self.slot(key)?;
        let from = self.primary_of(key)?;
        let number = slot.to_string();
        to.command::<()>(&["CLUSTER", "SETSLOT", &number, "IMPORTING", &id(from)?])?;
        from.command::<()>(&["CLUSTER", "SETSLOT", &number, "MIGRATING", &id(to)?])?;
        Ok(Move { cluster: self, slot, from, to })
    }

    /// The nodes that own the slot of a key, as indices of [`Self::nodes`]. The primary comes first.
    ///
    /// # Errors
    /// If no node answers, or no node owns the slot.
    pub fn shard_of(&self, key: &str) -> Result<Vec<usize>> {
        let ports = self.shard(self.slot(key)?)?.ports;
        let place = |port: &u16| self.nodes.iter().position(|node| node.announced() == *port);
        Ok(ports.iter().filter_map(place).collect())
    }

    /// All nodes, for killing and restarting them.
    pub fn nodes_mut(&mut self) -> &mut [Server] {
        &mut self.nodes
    }

    fn slot(&self, key: &str) -> Result<u16> {
        self.any()?.command(&["CLUSTER", "KEYSLOT", key])
    }

    fn any(&self) -> Result<&Server> {
        self.nodes.iter().find(|node| node.runs()).context("no node runs")
    }

    fn node(&self, port: u16) -> Result<&Server> {
        self.nodes.iter().find(|node| node.announced() == port).context("no node has this port")
    }

    fn shard(&self, slot: u16) -> Result<Shard> {
        self.shards()?
            .into_iter()
            .find(|shard| shard.slots.contains(&slot))
            .with_context(|| format!("no node owns the slot {slot}"))
    }

    fn shards(&self) -> Result<Vec<Shard>> {
        shards(self.any()?)
    }

    fn introduce(&self) -> Result<()> {
        // Otherwise all primaries begin with the same epoch, and for some seconds each one that notices takes a newer epoch. A
        // primary that does so after a failover takes its slots back from its replica.
        for (epoch, node) in (1..).zip(&self.nodes) {
            node.command::<()>(&["CLUSTER", "SET-CONFIG-EPOCH", &i32::to_string(&epoch)])?;
        }
        self.meet()
    }

    fn meet(&self) -> Result<()> {
        // Every pair is introduced, because gossip takes several rounds to reach all nodes.
        self.meet_if(|one, other| one > other)
    }

    /// Makes the chosen pairs of indices meet, and waits until their handshakes have ended.
    fn meet_if(&self, chosen: fn(usize, usize) -> bool) -> Result<()> {
        self.set_manual_node_timeout(MEETING_TIMEOUT)?;
        for (index, node) in self.nodes.iter().enumerate() {
            for (_, port) in self.nodes.iter().map(Server::announced).enumerate().filter(|(other, _)| chosen(index, *other)) {
                node.command::<()>(&["CLUSTER", "MEET", "127.0.0.1", &port.to_string(), &(port + BUS).to_string()])?;
            }
        }
        // The end of one node's handshake can close a link of a node that was asked before it.
        for unfinished in ["handshake", "disconnected"] {
            until_settled("the nodes to know each other", || {
                for node in &self.nodes {
                    let known: String = node.command(&["CLUSTER", "NODES"])?;
                    if known.lines().count() != self.nodes.len() || known.contains(unfinished) {
                        return Ok(None);
                    }
                }
                Ok(Some(()))
            })?;
        }
        self.set_manual_node_timeout(NEVER_DOWN)
    }

    fn set_manual_node_timeout(&self, millis: &str) -> Result<()> {
        if self.failovers == Failovers::Automatic {
            return Ok(());
        }
        self.nodes.iter().try_for_each(|node| node.command(&["CONFIG", "SET", "cluster-node-timeout", millis]))
    }

    /// Waits for something that the nodes learn from each other.
    fn until_known(&self, what: &str, mut question: impl FnMut() -> Result<Option<()>>) -> Result<()> {
        let mut last_gossip = Instant::now();
        until_settled(what, || {
            if self.failovers == Failovers::Manual && last_gossip.elapsed() >= GOSSIP_PAUSE {
                self.gossip()?;
                last_gossip = Instant::now();
            }
            question()
        })
    }

    fn share_slots(&self) -> Result<()> {
        let share = SLOTS.div_ceil(u16::try_from(PRIMARIES)?);
        for (node, first) in self.nodes.iter().zip((0..SLOTS).step_by(share.into())).take(PRIMARIES) {
            let slots: Vec<_> = (first..SLOTS.min(first + share)).map(|slot| slot.to_string()).collect();
            let words: Vec<_> = ["CLUSTER", "ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str)).collect();
            node.command::<()>(&words)?;
        }
        Ok(())
    }

    fn assign_replicas(&self) -> Result<()> {
        let (primaries, replicas) = self.nodes.split_at(PRIMARIES);
        for (replica, primary) in replicas.iter().zip(primaries.iter().cycle()) {
            let id = id(primary)?;
            until("the node to become a replica", || Ok(replica.command::<()>(&["CLUSTER", "REPLICATE", &id]).ok()))?;
        }
        Ok(())
    }

    /// Waits until every node knows the replicas of each primary, and all of them follow.
    ///
    /// # Errors
    /// If that takes too long.
    pub fn wait_until_whole(&self) -> Result<()> {
        let mut amiss = String::new();
        self.until_known("the cluster to be complete", || {
            for node in &self.nodes {
                let state: String = node.command(&["CLUSTER", "INFO"])?;
                let full = |shard: &Shard| shard.ports.len() == self.nodes_per_shard;
                let whole = shards(node).is_ok_and(|shards| !shards.is_empty() && shards.iter().all(full));
                let replication: String = node.command(&["INFO", "replication"])?;
                if !state.contains("cluster_state:ok") || !whole || replication.contains("master_link_status:down") {
                    let knows: String = node.command(&["CLUSTER", "NODES"])?;
                    amiss = format!("port {} says:\n{state}\n{knows}\n{replication}", node.announced());
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
        .with_context(|| amiss)
    }

    fn wait_for_another(&self, slot: u16, old: u16) -> Result<()> {
        until_settled("another primary", || {
            for node in self.nodes.iter().filter(|node| node.runs()) {
                let state: String = node.command(&["CLUSTER", "INFO"])?;
                let mut shards = shards(node)?.into_iter();
                let primary = shards.find(|shard| shard.slots.contains(&slot)).and_then(|shard| shard.ports.first().copied());
                if primary.is_none_or(|port| port == old) || !state.contains("cluster_state:ok") {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
    }
}

/// A slot that is being moved.
#[derive(Debug)]
pub struct Move<'a> {
    cluster: &'a Cluster,
    slot: u16,
    from: &'a Server,
    to: &'a Server,
}

impl Move<'_> {
    /// Moves the existing keys, but not the slot.
    ///
    /// # Errors
    /// If a node refuses.
    pub fn move_keys(&self) -> Result<()> {
        let slot = self.slot.to_string();
        loop {
            let keys: Vec<String> = self.from.command(&["CLUSTER", "GETKEYSINSLOT", &slot, "100"])?;
            if keys.is_empty() {
                return Ok(());
            }
            self.move_only(keys.iter().map(String::as_str))?;
        }
    }

    /// Moves those of these keys that exist.
    ///
    /// # Errors
    /// If a node refuses, for example because both have one of the keys.
    pub fn move_only<'k>(&self, keys: impl IntoIterator<Item = &'k str>) -> Result<()> {
        let port = self.to.announced().to_string();
        let (mut words, keys) = (vec!["MIGRATE", "127.0.0.1", &port, "", "0", "5000", "KEYS"], Vec::from_iter(keys));
        if !keys.is_empty() {
            words.extend(keys);
            self.from.command::<String>(&words)?;
        }
        Ok(())
    }

    /// Runs a command with one key of the slot, on the node that serves the key.
    ///
    /// # Errors
    /// If that node refuses.
    pub fn command<T: redis::FromRedisValue>(&self, words: &[&str]) -> Result<T> {
        let mut command = redis::Cmd::new();
        command.arg(words);
        match command.query(&mut self.from.connection()?) {
            Err(error) if error.code() == Some("ASK") => {
                let (reply,) = redis::pipe().cmd("ASKING").ignore().add_command(command).query(&mut self.to.connection()?)?;
                Ok(reply)
            }
            reply => Ok(reply?),
        }
    }

    /// Moves the remaining keys, and then the slot.
    ///
    /// # Errors
    /// If a node refuses.
    pub fn finish(self) -> Result<()> {
        self.move_keys()?;
        let (slot, owner) = (self.slot.to_string(), id(self.to)?);
        self.to.command::<()>(&["CLUSTER", "SETSLOT", &slot, "NODE", &owner])?;
        self.from.command::<()>(&["CLUSTER", "SETSLOT", &slot, "NODE", &owner])?;
        self.cluster.wait_for_another(self.slot, self.from.announced())
    }
}

fn start_node(options: ServerOptions, failovers: Failovers) -> Result<Server> {
    let node_timeout = match failovers {
        Failovers::Manual => NEVER_DOWN,
        Failovers::Automatic => "1000",
    };
    let options = options.with(&["cluster-enabled", "yes"]).with(&["cluster-node-timeout", node_timeout]);
    // A primary that was just replaced seems to have no replica for a moment. Without this option it gets one of another primary
    // for good.
    let options = options.with(&["cluster-migration-barrier", "100"]);
    Server::start_with(options.with(&["cluster-replica-validity-factor", "0"]))
}

fn id(node: &Server) -> Result<String> {
    node.command(&["CLUSTER", "MYID"])
}

fn shards(node: &Server) -> Result<Vec<Shard>> {
    let ranges: Vec<Vec<Value>> = node.command(&["CLUSTER", "SLOTS"])?;
    let shard = |range: Vec<Value>| {
        ensure!(range.len() > 2, "a range of slots has no node");
        let mut range = range.into_iter();
        let mut number =
            || -> Result<u16> { Ok(redis::from_redis_value(range.next().context("a range of slots is incomplete")?)?) };
        let slots = number()?..=number()?;
        let ports = range.map(|node| {
            let node: Vec<Value> = redis::from_redis_value(node)?;
            Ok(redis::from_redis_value(node.into_iter().nth(1).context("a node has no port")?)?)
        });
        Ok(Shard { slots, ports: ports.collect::<Result<_>>()? })
    };
    ranges.into_iter().map(shard).collect()
}
