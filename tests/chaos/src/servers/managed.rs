//! A primary and a replica behind one address, as a provider runs them.
//!
//! The address is the proxy of the first server. When it moves, new connections reach the other server, and open ones
//! stay where they are, as with a name in the DNS.

use anyhow::{Result, bail};
use bellwether_tests::{Server, ServerOptions, until};

use crate::network::{Network, Redirect};

/// How many servers there are.
pub(super) const SERVERS: usize = 2;

/// The two servers.
#[derive(Debug)]
pub(crate) struct Managed {
    servers: [Server; SERVERS],
    /// Whether the second server is the primary.
    swapped: bool,
}

impl Managed {
    /// Starts the servers, and waits until the second follows the first.
    pub(super) fn start(options: Vec<ServerOptions>) -> Result<Self> {
        let Ok([first, second]) = <[_; SERVERS]>::try_from(options) else { bail!("a managed store has {SERVERS} servers") };
        let managed = Self { servers: [Server::start_with(first)?, Server::start_with(second)?], swapped: false };
        managed.wait_until_replica_follows()?;
        Ok(managed)
    }

    /// The port that clients connect to.
    pub(super) fn address(&self) -> u16 {
        self.servers[0].announced()
    }

    /// The indexes of the primary and the replica.
    pub(super) fn shard(&self) -> [usize; SERVERS] {
        [usize::from(self.swapped), usize::from(!self.swapped)]
    }

    pub(super) fn servers(&mut self) -> &mut [Server] {
        &mut self.servers
    }

    pub(super) fn primary(&self) -> &Server {
        &self.servers[usize::from(self.swapped)]
    }

    fn replica(&self) -> &Server {
        &self.servers[usize::from(!self.swapped)]
    }

    /// Lets the servers swap their roles. The primary waits for the replica to catch up, so no write is lost.
    pub(crate) fn swap_roles(&mut self) -> Result<()> {
        self.primary().command::<()>(&["FAILOVER"])?;
        self.swapped = !self.swapped;
        until("the servers to swap their roles", || {
            let old: String = self.replica().command(&["INFO", "replication"])?;
            Ok((old.contains("role:slave") && old.contains("master_failover_state:no-failover")).then_some(()))
        })
    }

    /// Makes the replica a primary. The old primary does not learn of it.
    pub(crate) fn promote_replica(&mut self) -> Result<()> {
        self.replica().command::<()>(&["REPLICAOF", "NO", "ONE"])?;
        self.swapped = !self.swapped;
        Ok(())
    }

    /// Points the address at the primary.
    pub(crate) fn move_address(&self, network: &Network) {
        network.redirect(Some(Redirect { address: self.address(), server: self.swapped.into(), port: self.primary().port() }));
    }

    /// Tells the other server to follow the primary, and waits until it does.
    pub(super) fn wait_until_replica_follows(&self) -> Result<()> {
        self.replica().command::<String>(&["REPLICAOF", "127.0.0.1", &self.primary().announced().to_string()])?;
        until("the replica to follow", || {
            let primary: String = self.primary().command(&["INFO", "replication"])?;
            let replica: String = self.replica().command(&["INFO", "replication"])?;
            Ok((primary.contains("state=online") && replica.contains("master_link_status:up")).then_some(()))
        })
    }
}
