//! A primary with two replicas, monitored by three Sentinels.

use std::collections::HashMap;

use anyhow::{Context, Result, ensure};

use crate::failovers::{Failovers, NEVER_DOWN};
use crate::server::{Server, ServerOptions};
use crate::wait::{until, until_settled};

/// The name of the primary in the Sentinels' configuration.
pub const SERVICE: &str = "main";

/// The number of Redis servers.
pub const SERVERS: usize = 3;

/// The number of Sentinels.
pub const SENTINELS: usize = 3;

/// A primary, two replicas and three Sentinels.
#[derive(Debug)]
pub struct Sentinel {
    servers: Vec<Server>,
    sentinels: Vec<Server>,
    failovers: Failovers,
}

impl Sentinel {
    /// Starts all servers, and waits until the Sentinels know each other and the replicas. They have only
    /// [manual](Failovers::Manual) failovers.
    ///
    /// # Errors
    /// If redis-server is not installed, or the servers do not find each other in time.
    pub fn start() -> Result<Self> {
        Self::start_each(vec![ServerOptions::default(); SERVERS], &ServerOptions::default(), Failovers::Manual)
    }

    /// Starts servers whose Sentinels notice dead servers, and replace a dead primary.
    ///
    /// # Errors
    /// As [`Sentinel::start`].
    pub fn start_with_failovers() -> Result<Self> {
        Self::start_each(vec![ServerOptions::default(); SERVERS], &ServerOptions::default(), Failovers::Automatic)
    }

    /// Starts them with different configuration for each server, of which the first is the primary, and for the Sentinels. The
    /// Sentinels' options replace those set here.
    ///
    /// # Errors
    /// If redis-server is not installed, or the servers do not find each other in time.
    pub fn start_each(options: Vec<ServerOptions>, watching: &ServerOptions, failovers: Failovers) -> Result<Self> {
        ensure!(options.len() == SERVERS, "there are {SERVERS} servers");
        let mut servers: Vec<Server> = Vec::new();
        for options in options {
            let replica_of = servers.first().map(Server::announced);
            servers.push(Server::start_with(ServerOptions { replica_of, ..options })?);
        }
        let primary = servers.first().context("no server")?;
        // A Sentinel asks the primary for its replicas at the start, and then only every 10 s.
        until("the replicas to connect", || Ok((primary.info("connected_slaves")? == 2).then_some(())))?;
        let port = primary.announced().to_string();
        let (down_after, failover_timeout) = match failovers {
            // Nobody would repeat a manual failover that has run out of time.
            Failovers::Manual => (NEVER_DOWN, "30000"),
            // Sentinels connect to a new primary within a second. With a shorter time, they often replace a primary that has just
            // been promoted, because they consider it down before their first attempt to connect.
            Failovers::Automatic => ("1500", "2000"),
        };
        let mut options = ServerOptions::default()
            .with(&["sentinel", "monitor", SERVICE, "127.0.0.1", &port, "2"])
            .with(&["sentinel", "down-after-milliseconds", SERVICE, down_after])
            .with(&["sentinel", "failover-timeout", SERVICE, failover_timeout]);
        options.config.extend(watching.config.iter().cloned());
        let options = ServerOptions { config: options.config, ..watching.clone() };
        let sentinels = (0..SENTINELS).map(|_| Server::start_in(Some("--sentinel"), options.clone())).collect::<Result<_>>()?;
        let set = Self { servers, sentinels, failovers };
        until_settled("the Sentinels to know each other and the replicas", || {
            for sentinel in &set.sentinels {
                let known: HashMap<String, String> = sentinel.command(&["SENTINEL", "MASTER", SERVICE])?;
                let is = |name: &str, count: &str| known.get(name).is_some_and(|value| value == count);
                if !(is("num-slaves", "2") && is("num-other-sentinels", "2") && is("flags", "master")) {
                    return Ok(None);
                }
            }
            set.replicated()
        })?;
        Ok(set)
    }

    /// The address for opening a store.
    #[must_use]
    pub fn url(&self) -> String {
        let hosts: Vec<_> = self.sentinels.iter().map(|sentinel| format!("127.0.0.1:{}", sentinel.port())).collect();
        format!("redis+sentinel://{}/{SERVICE}", hosts.join(","))
    }

    /// The server that the Sentinels consider the primary.
    ///
    /// # Errors
    /// If no Sentinel answers.
    pub fn primary(&self) -> Result<&Server> {
        let port = self.primary_port()?;
        self.servers.iter().find(|server| server.announced() == port).context("the primary is not one of these servers")
    }

    /// The Redis servers, for killing or pausing them.
    pub fn servers(&mut self) -> &mut [Server] {
        &mut self.servers
    }

    /// The replicas of the primary.
    ///
    /// # Errors
    /// If no Sentinel answers.
    pub fn replicas(&self) -> Result<Vec<&Server>> {
        let port = self.primary_port()?;
        Ok(self.servers.iter().filter(|server| server.announced() != port).collect())
    }

    /// The Sentinels, for killing or pausing them.
    pub fn sentinels(&mut self) -> &mut [Server] {
        &mut self.sentinels
    }

    /// Kills the primary, and waits until the Sentinels have promoted a replica.
    ///
    /// # Errors
    /// If they have no automatic failovers, or promote none in time.
    pub fn kill_primary(&mut self) -> Result<()> {
        ensure!(self.failovers == Failovers::Automatic, "no replica would take over: use `Sentinel::start_with_failovers`");
        let port = self.primary_port()?;
        for server in self.servers.iter_mut().filter(|server| server.announced() == port) {
            server.kill();
        }
        self.wait_for_another(port)
    }

    /// Replaces the primary while it works, and waits until the old one is a replica.
    ///
    /// # Errors
    /// If the failover does not finish in time.
    pub fn failover(&mut self) -> Result<()> {
        let port = self.replace_primary()?;
        self.wait_for_another(port)
    }

    /// Waits until all other servers replicate the Sentinels' primary.
    ///
    /// # Errors
    /// If they do not do so in time.
    pub fn follow(&self) -> Result<()> {
        until_settled("the replicas to follow", || self.replicated())
    }

    /// Replaces the primary while it works, and waits only until all Sentinels name the new one. The old primary still acts as
    /// one for some 10 s, until the Sentinels reconfigure it. Returns its port.
    ///
    /// # Errors
    /// If the Sentinels do not agree in time.
    pub fn replace_primary(&self) -> Result<u16> {
        let port = self.primary_port()?;
        until("the Sentinels to begin a failover", || {
            // The Sentinels reject a failover while they are still examining a replica.
            Ok(self.sentinels.first().context("no Sentinel")?.command::<String>(&["SENTINEL", "FAILOVER", SERVICE]).ok())
        })?;
        until("all Sentinels to name another primary", || {
            Ok((self.sentinels.iter().filter(|sentinel| sentinel.runs()).count() == self.primary_ports().count()
                && self.primary_ports().all(|named| named != port))
            .then_some(()))
        })?;
        Ok(port)
    }

    /// Waits until all Sentinels name the same primary. A Sentinel that has missed a failover sends clients to the old primary.
    /// If that was restarted in the meantime, it accepts them with an empty database.
    ///
    /// # Errors
    /// If they do not agree in time.
    pub fn agree(&self) -> Result<()> {
        until("the Sentinels to agree", || {
            let mut ports = self.primary_ports();
            let first = ports.next();
            Ok((first.is_some() && ports.all(|port| Some(port) == first)).then_some(()))
        })
    }

    /// The epoch of the last failover that all Sentinels know.
    ///
    /// # Errors
    /// If a Sentinel does not answer, the epochs differ, or a failover is in progress.
    pub fn epoch(&self) -> Result<String> {
        let mut epochs = self.sentinels.iter().map(|sentinel| {
            let mut known: HashMap<String, String> = sentinel.command(&["SENTINEL", "MASTER", SERVICE])?;
            ensure!(!known.contains_key("failover-state"), "a failover is in progress");
            known.remove("config-epoch").context("a Sentinel reports no epoch")
        });
        let first = epochs.next().context("no Sentinel")??;
        for epoch in epochs {
            ensure!(epoch? == first, "the Sentinels do not agree");
        }
        Ok(first)
    }

    /// Restarts all servers and Sentinels that were killed. The Sentinels turn the servers into replicas.
    ///
    /// # Errors
    /// If one does not start.
    pub fn revive(&mut self) -> Result<()> {
        self.sentinels.iter_mut().filter(|sentinel| !sentinel.runs()).try_for_each(Server::restart)?;
        self.servers.iter_mut().filter(|server| !server.runs()).try_for_each(Server::restart)?;
        self.follow()
    }

    fn wait_for_another(&self, old: u16) -> Result<()> {
        until_settled("another primary", || {
            let port = self.primary_port()?;
            if port == old {
                return Ok(None);
            }
            // Until it is reconfigured, the old primary accepts writes, which are then lost.
            self.replicated()
        })
    }

    fn replicated(&self) -> Result<Option<()>> {
        // A server that is changing its role closes its connections.
        let up = |server: &Server| {
            let info = server.command::<String>(&["INFO", "replication"]);
            info.is_ok_and(|info| info.contains("master_link_status:up"))
        };
        let port = self.primary_port()?;
        for server in self.servers.iter().filter(|server| server.runs() && server.announced() != port) {
            if !up(server) {
                return Ok(None);
            }
        }
        Ok(Some(()))
    }

    fn primary_port(&self) -> Result<u16> {
        self.primary_ports().next().context("no Sentinel answers")
    }

    /// The port of the primary according to each Sentinel that answers.
    fn primary_ports(&self) -> impl Iterator<Item = u16> {
        let asked = self.sentinels.iter().filter(|sentinel| sentinel.runs());
        let named = asked
            .filter_map(|sentinel| sentinel.command::<(String, u16)>(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE]).ok());
        named.map(|(_, port)| port)
    }
}
