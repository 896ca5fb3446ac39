//! The real servers that all runs of a search share. Each run has a prefix of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use bellwether::store::{Store, StoreBuilder};
use bellwether_tests::{Cluster, Server, ServerOptions};

use super::cache_calls::CacheCall;
use super::scenarios::{Scenario, Servers, Step};
use super::scripts::Scripts;

/// The hash tag of the slot that is half moved.
const MOVING: &str = "{moving}";

pub(super) struct Stores {
    pub(super) scripts: Arc<Scripts>,
    single: Backend,
    /// For runs that scan. The keys of all other runs would make their requests many.
    scanned: Backend,
    cluster: Backend,
    runs: AtomicU64,
    _servers: ([Server; 3], Cluster),
}

/// The servers of one store.
pub(super) struct Backend {
    scheme: &'static str,
    /// Clients begin with the first.
    pub(super) ports: Vec<u16>,
    /// The store without a proxy.
    pub(super) observer: Arc<dyn Store>,
}

impl Stores {
    pub(super) async fn start() -> Result<Self> {
        let primary = Server::start_with(ServerOptions::default().with(&["repl-diskless-sync-delay", "0"]))?;
        let replica = Server::start_with(ServerOptions { replica_of: Some(primary.port()), ..ServerOptions::default() })?;
        let (scanned, cluster) = (Server::start()?, Cluster::start()?);
        cluster.begin_move(MOVING)?;
        redis::pipe().set("replicated", "").cmd("WAIT").arg(1).arg(0).exec(&mut primary.connection()?)?;
        Ok(Self {
            scripts: Arc::new(Scripts::read()?),
            single: Backend::open("redis", vec![primary.port(), replica.port()], primary.url()).await?,
            scanned: Backend::open("redis", vec![scanned.port()], scanned.url()).await?,
            cluster: Backend::open("redis+cluster", cluster.nodes().iter().map(Server::port).collect(), cluster.url()).await?,
            runs: AtomicU64::new(0),
            _servers: ([primary, replica, scanned], cluster),
        })
    }

    /// The servers and the prefix for a new run.
    pub(super) fn place_of(&self, scenario: &Scenario) -> (&Backend, String) {
        let (backend, tag) = match scenario.servers {
            Servers::Single if scenario.steps.iter().any(|step| matches!(step, Step::Cache(_, CacheCall::Clear))) => {
                (&self.scanned, "")
            }
            Servers::Single => (&self.single, ""),
            Servers::Cluster => (&self.cluster, "{resting}"),
            Servers::MovingSlot => (&self.cluster, MOVING),
        };
        (backend, format!("{tag}run-{}:", self.runs.fetch_add(1, Ordering::Relaxed)))
    }
}

impl Backend {
    async fn open(scheme: &'static str, ports: Vec<u16>, url: String) -> Result<Self> {
        Ok(Self { scheme, ports, observer: StoreBuilder::new(url).open().await? })
    }

    /// The address for a client that reaches the servers at other ports.
    pub(super) fn url(&self, port_of: impl Fn(u16) -> u16) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.ports.first().copied().map_or(0, port_of))
    }
}
