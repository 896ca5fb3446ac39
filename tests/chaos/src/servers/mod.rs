//! The servers of one topology.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bellwether_tests::process::free_port;
use bellwether_tests::wait::with_limit;
use bellwether_tests::{Cluster, Failovers, Sentinel, Server, ServerOptions, cluster, sentinel, until};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use crate::network::{Endpoint, Network, source_address};

mod managed;

use managed::Managed;

/// The indexes of the nodes that the address of a cluster under faults names. They begin as replicas, so that the first
/// primaries are known to clients only from the cluster itself.
pub(crate) const SEEDS: std::ops::Range<usize> = 3..6;

/// How long to wait before a server is asked again after it closed the connection.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A run fails if its servers need longer to recover from a fault.
const RECOVERY_LIMIT: Duration = Duration::from_secs(30);

/// How the servers work together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Topology {
    /// One server.
    Single,
    /// A primary with two replicas, watched by three Sentinels.
    Sentinel,
    /// A Redis Cluster of three primaries with two replicas each.
    Cluster,
    /// A primary and a replica behind one address, which moves when the replica takes over.
    Managed,
}

impl Topology {
    /// The name on the command line and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Single => "single",
            Self::Sentinel => "sentinel",
            Self::Cluster => "cluster",
            Self::Managed => "managed",
        }
    }
}

/// Running servers.
#[derive(Debug)]
pub struct Servers {
    set: ServerSet,
    network: Network,
    /// URL of the store for clients.
    url: String,
}

#[derive(Debug)]
enum ServerSet {
    Single(Box<Server>),
    Sentinel(Sentinel),
    Cluster(Cluster),
    Managed(Box<Managed>),
}

impl ServerSet {
    fn url(&self) -> String {
        match self {
            Self::Single(server) => format!("redis://127.0.0.1:{}", server.announced()),
            Self::Sentinel(set) => set.url(),
            Self::Cluster(cluster) => cluster.url(),
            Self::Managed(managed) => format!("redis://127.0.0.1:{}", managed.address()),
        }
    }
}

/// How a replica replaces its primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailoverMode {
    /// With the agreement of the primary.
    Agreed,
    /// Without the primary, but with the votes of the other primaries.
    Forced,
    /// Without any votes.
    Takeover,
}

impl Servers {
    /// Starts the servers of a topology, each behind a proxy.
    pub(crate) fn start(topology: Topology, runtime: &Handle) -> Result<Self> {
        let network = Network::new();
        let count = match topology {
            Topology::Single => 1,
            Topology::Sentinel => sentinel::SERVERS,
            Topology::Cluster => cluster::NODES,
            Topology::Managed => managed::SERVERS,
        };
        let mut options = Vec::new();
        for index in 0..count {
            let (port, announced) = (free_port()?, free_port()?);
            let index = u8::try_from(index)?;
            runtime.block_on(network.add_proxy(index, announced, port))?;
            let server_options = ServerOptions { port: Some(port), announce: Some(announced), ..ServerOptions::default() };
            // Every change is on disk before it is answered, so a killed server loses nothing that it confirmed.
            let server_options = server_options.with(&["appendonly", "yes"]).with(&["appendfsync", "always"]);
            options.push(server_options.with(&["bind-source-addr", &source_address(Endpoint::Server(index)).to_string()]));
        }
        let set = match topology {
            Topology::Single => {
                ServerSet::Single(Box::new(Server::start_with(options.pop().context("a topology has servers")?)?))
            }
            Topology::Sentinel => {
                // Sentinels connect from an address other than 127.0.0.1. Protected mode would reject it, and other
                // Sentinels would take it for the address at which they can be reached.
                let sentinel_options = ServerOptions::default().with(&["protected-mode", "no"]);
                let sentinel_options = sentinel_options.with(&["sentinel", "announce-ip", "127.0.0.1"]);
                let sentinel_options =
                    sentinel_options.with(&["bind-source-addr", &source_address(Endpoint::Sentinel).to_string()]);
                // Sentinels notice a failed primary as soon as possible. They may then also replace a server that has
                // just taken over, which is one more fault.
                let sentinel_options = sentinel_options.with(&["sentinel", "down-after-milliseconds", sentinel::SERVICE, "500"]);
                ServerSet::Sentinel(Sentinel::start_each(options, &sentinel_options, Failovers::Automatic)?)
            }
            Topology::Cluster => ServerSet::Cluster(Cluster::start_each(options, Failovers::Automatic)?),
            Topology::Managed => ServerSet::Managed(Box::new(Managed::start(options)?)),
        };
        let url = if let ServerSet::Cluster(cluster) = &set {
            let seeds = cluster.nodes().get(SEEDS).unwrap_or_default();
            let seeds: Vec<_> = seeds.iter().map(|node| format!("127.0.0.1:{}", node.announced())).collect();
            format!("redis+cluster://{}", seeds.join(","))
        } else {
            set.url()
        };
        Ok(Self { set, network, url })
    }

    /// Starts servers that meet no faults. They have no proxies, write nothing to disk, and do not take the stall of a
    /// busy machine for a failure.
    ///
    /// # Errors
    /// If redis-server is not installed, or the servers do not find each other in time.
    pub fn start_without_faults(topology: Topology) -> Result<Self> {
        let set = match topology {
            Topology::Single => ServerSet::Single(Box::new(Server::start()?)),
            Topology::Managed => ServerSet::Managed(Box::new(Managed::start(vec![ServerOptions::default(); managed::SERVERS])?)),
            Topology::Sentinel => ServerSet::Sentinel(Sentinel::start()?),
            Topology::Cluster => ServerSet::Cluster(Cluster::start()?),
        };
        Ok(Self { url: set.url(), set, network: Network::new() })
    }

    /// The servers that accept writes.
    ///
    /// # Errors
    /// If no server or Sentinel tells which they are.
    pub fn primaries(&self) -> Result<Vec<&Server>> {
        match &self.set {
            ServerSet::Single(server) => Ok(vec![server]),
            ServerSet::Sentinel(set) => Ok(vec![set.primary()?]),
            ServerSet::Cluster(cluster) => cluster.primaries(),
            ServerSet::Managed(managed) => Ok(vec![managed.primary()]),
        }
    }

    /// URL of the store for clients.
    #[must_use]
    pub fn url(&self) -> String {
        self.url.clone()
    }

    pub(crate) fn cluster(&mut self) -> Result<&mut Cluster> {
        let ServerSet::Cluster(cluster) = &mut self.set else { bail!("the servers are no cluster") };
        Ok(cluster)
    }

    pub(crate) fn managed(&mut self) -> Result<&mut Managed> {
        let ServerSet::Managed(managed) = &mut self.set else { bail!("the servers are no managed store") };
        Ok(managed)
    }

    /// The ports on which the servers themselves listen, without Sentinels.
    pub(crate) fn ports(&mut self) -> Vec<u16> {
        match &mut self.set {
            ServerSet::Single(server) => vec![server.port()],
            ServerSet::Sentinel(set) => set.servers().iter().map(Server::port).collect(),
            ServerSet::Cluster(cluster) => cluster.nodes().iter().map(Server::port).collect(),
            ServerSet::Managed(managed) => managed.servers().iter().map(Server::port).collect(),
        }
    }

    /// Waits until the replicas of a key's primary have as many keys as it has. Nobody may write meanwhile.
    pub(crate) fn wait_until_replicated(&mut self, key: &str) -> Result<()> {
        let shard = self.shard(key)?;
        until("the replicas to have all keys", || {
            let sizes = shard.iter().map(|index| self.server(*index)?.command(&["DBSIZE"])).collect::<Result<Vec<u64>>>()?;
            Ok((sizes.iter().min() == sizes.iter().max()).then_some(()))
        })
    }

    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    /// The indexes of the servers that have a key, the primary first. All servers must be healthy.
    pub(crate) fn shard(&mut self, key: &str) -> Result<Vec<usize>> {
        match &mut self.set {
            ServerSet::Single(_) => Ok(vec![0]),
            ServerSet::Sentinel(set) => {
                let primary = set.primary()?.announced();
                let index = set.servers().iter().position(|server| server.announced() == primary).context("no primary")?;
                Ok(std::iter::once(index).chain((0..sentinel::SERVERS).filter(|other| *other != index)).collect())
            }
            ServerSet::Cluster(cluster) => cluster.shard_of(key),
            ServerSet::Managed(managed) => Ok(managed.shard().into()),
        }
    }

    /// The index of a Sentinel. Sentinels come after the servers that they watch.
    pub(crate) fn sentinel_index(number: usize) -> usize {
        sentinel::SERVERS + number % sentinel::SENTINELS
    }

    /// The indexes of all Sentinels, if there are any.
    pub(crate) fn sentinel_indexes(&self) -> Vec<usize> {
        match self.set {
            ServerSet::Sentinel(_) => (0..sentinel::SENTINELS).map(Self::sentinel_index).collect(),
            ServerSet::Single(_) | ServerSet::Cluster(_) | ServerSet::Managed(_) => Vec::new(),
        }
    }

    /// The server or Sentinel with this index.
    pub(crate) fn server(&mut self, index: usize) -> Result<&mut Server> {
        match &mut self.set {
            ServerSet::Single(server) => Ok(server.as_mut()),
            ServerSet::Sentinel(set) => match index.checked_sub(sentinel::SERVERS) {
                None => set.servers().get_mut(index).context("no such server"),
                Some(number) => set.sentinels().get_mut(number).context("no such Sentinel"),
            },
            ServerSet::Cluster(cluster) => cluster.nodes_mut().get_mut(index).context("no such node"),
            ServerSet::Managed(managed) => managed.servers().get_mut(index).context("no such server"),
        }
    }

    /// A text that changes each time a replica replaces the primary of a key. Fails if the primary is not known at the
    /// moment.
    pub(crate) fn primary_epoch(&mut self, key: &str) -> Result<String> {
        let index = *self.shard(key)?.first().context("no primary")?;
        match &mut self.set {
            // The primary of a managed store is replaced only by a fault, which knows whether that can lose anything.
            ServerSet::Single(_) | ServerSet::Managed(_) => Ok(String::new()),
            ServerSet::Sentinel(set) => Ok(format!("{index} {}", set.epoch()?)),
            ServerSet::Cluster(cluster) => {
                let info: String = cluster.nodes().get(index).context("no such node")?.command(&["CLUSTER", "INFO"])?;
                let epoch = info.lines().find_map(|line| line.strip_prefix("cluster_my_epoch:"));
                Ok(format!("{index} {}", epoch.context("a node has no epoch")?))
            }
        }
    }

    /// Asks for a replica to replace the primary of a key. The servers may refuse.
    pub(crate) fn failover(&mut self, key: &str, mode: FailoverMode) -> Result<()> {
        let shard = self.shard(key)?;
        match &mut self.set {
            ServerSet::Single(_) | ServerSet::Managed(_) => Ok(()),
            ServerSet::Sentinel(set) => {
                let sentinel = set.sentinels().first().context("no Sentinel")?;
                // Sentinels refuse if a failover is under way, or not needed.
                _ = sentinel.command::<String>(&["SENTINEL", "FAILOVER", sentinel::SERVICE]);
                Ok(())
            }
            ServerSet::Cluster(cluster) => {
                let replica = shard.get(1).and_then(|index| cluster.nodes().get(*index)).context("no replica")?;
                let words: &[&str] = match mode {
                    FailoverMode::Agreed => &["CLUSTER", "FAILOVER"],
                    FailoverMode::Forced => &["CLUSTER", "FAILOVER", "FORCE"],
                    FailoverMode::Takeover => &["CLUSTER", "FAILOVER", "TAKEOVER"],
                };
                _ = replica.command::<()>(words);
                Ok(())
            }
        }
    }

    /// Ends all faults, and waits until all servers are healthy. The indexes are those of the servers that may have
    /// failed.
    pub(crate) fn recover(&mut self, indexes: &[usize]) -> Result<()> {
        self.network.clear();
        // A server that changes its role closes all connections, including those of this program.
        let end = Instant::now() + RECOVERY_LIMIT;
        loop {
            match self.resume_servers(indexes).and_then(|()| with_limit(RECOVERY_LIMIT, || self.wait_until_healthy())) {
                Err(_) if Instant::now() < end => std::thread::sleep(RETRY_PAUSE),
                outcome => return outcome,
            }
        }
    }

    /// Resumes the servers with these indexes, and removes their memory limits. Servers that do not run are skipped.
    fn resume_servers(&mut self, indexes: &[usize]) -> Result<()> {
        for index in indexes {
            let is_sentinel = matches!(self.set, ServerSet::Sentinel(_)) && *index >= sentinel::SERVERS;
            let server = self.server(*index)?;
            if server.runs() {
                server.resume()?;
                if !is_sentinel {
                    server.command::<()>(&["CONFIG", "SET", "maxmemory", "0"])?;
                }
            }
        }
        Ok(())
    }

    fn wait_until_healthy(&mut self) -> Result<()> {
        match &mut self.set {
            ServerSet::Single(server) => {
                if !server.runs() {
                    server.restart()?;
                }
                until("the server to answer", || Ok(server.command::<String>(&["PING"]).ok()))?;
                Ok(())
            }
            ServerSet::Sentinel(set) => {
                set.revive()?;
                // A Sentinel that does not know the new primary yet sends clients to the old one.
                set.agree()
            }
            ServerSet::Cluster(cluster) => cluster.revive(),
            ServerSet::Managed(managed) => managed.wait_until_replica_follows(),
        }
    }
}
