//! Finds the server that is responsible for a key.

use std::borrow::Cow;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::Instant;

use super::connection::Path;
use super::connection::request_error::{ANNOUNCE, RequestError, is_crowded};
use super::server::Server;
use crate::store::home::Home;

pub(super) mod cluster;
mod poll;
pub(super) mod primary;
mod readings;
mod replica_set;
pub(super) mod replicas;
mod replication;
pub(super) mod role;
mod roster;
mod shard_members;
mod shortcut;
pub(super) mod slots;
pub(super) mod survey;

use cluster::Cluster;
use primary::Primary;
use slots::redirection;

/// The servers of a store. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) enum Topology {
    /// One server at a time.
    One(Primary),
    /// The nodes of a cluster, each with a part of the keys.
    Many(Cluster),
}

/// What to do with a request after an error.
#[derive(Debug)]
pub(super) enum RetryAction {
    /// Give up: the error is final.
    None,
    /// Send it to that server, which has the key now. If it is still `importing` the slot: only this once, after `ASKING`.
    Ask { to: Arc<Server>, importing: bool },
    /// Send it again over a new connection, which may lead to another server. If it does not, retry in a moment.
    Reconnect,
    /// Retry in a moment.
    Wait,
    /// Retry in a moment, unless the server has been in this temporary state for long.
    Endure,
}

impl Topology {
    /// The server that has a key, as far as known. Borrowed if there is only one server, because reference counting is slow when
    /// all threads count the same server.
    pub(super) fn owner(&self, key: &str) -> Cow<'_, Arc<Server>> {
        match self {
            Self::One(primary) => Cow::Borrowed(&primary.server),
            Self::Many(cluster) => Cow::Owned(cluster.owner(key)),
        }
    }

    /// All servers that have keys. A cluster is asked for its map first.
    pub(super) async fn primaries(&self, deadline: Instant) -> Result<Vec<Arc<Server>>, RequestError> {
        if let Self::Many(cluster) = self {
            cluster.refresh(deadline).await?;
        }
        Ok(self.known_primaries())
    }

    /// The same as far as known, without asking the servers.
    pub(super) fn known_primaries(&self) -> Vec<Arc<Server>> {
        match self {
            Self::One(primary) => vec![primary.server.clone()],
            Self::Many(cluster) => cluster.known_primaries(),
        }
    }

    /// The cluster, if it is one.
    pub(super) fn cluster(&self) -> Option<&Cluster> {
        if let Self::Many(cluster) = self { Some(cluster) } else { None }
    }

    /// Where the tasks of its store run.
    pub(super) fn home(&self) -> &Home {
        match self {
            Self::One(primary) => primary.server.connector.home(),
            Self::Many(cluster) => cluster.home(),
        }
    }

    /// The connections that its requests take.
    pub(super) fn path(&self) -> Path {
        match self {
            Self::One(primary) => primary.path,
            Self::Many(cluster) => cluster.path(),
        }
    }

    /// The same servers, over other connections.
    pub(super) fn over(&self, path: Path) -> Self {
        match self {
            Self::One(primary) => Self::One(Primary { path, ..primary.clone() }),
            Self::Many(cluster) => Self::Many(cluster.over(path)),
        }
    }

    /// Returns when a key may have moved to another server. Never returns if there is only one server.
    pub(super) async fn changed(changes: &mut Option<watch::Receiver<()>>) {
        if let Some(changes) = changes
            && changes.changed().await.is_ok()
        {
            return;
        }
        std::future::pending::<()>().await;
    }

    /// The receiver for [`Self::changed`].
    pub(super) fn changes(&self) -> Option<watch::Receiver<()>> {
        self.cluster().map(Cluster::changes)
    }

    /// The command that publishes to a channel.
    pub(super) fn publish(&self) -> &'static str {
        match self {
            Self::One(_) => "PUBLISH",
            // `PUBLISH` would go to every node of the cluster; this goes only to those that have the lock's slot.
            Self::Many(_) => "SPUBLISH",
        }
    }

    /// Adds to a connection error what to change in the cluster's settings, if they may be the cause.
    pub(super) fn explained(&self, fault: RequestError, server: &Server) -> RequestError {
        match (self, fault) {
            (Self::Many(cluster), RequestError::Unreachable(why)) if !server.was_connected() && !cluster.is_seed(server) => {
                RequestError::Unreachable(format!(
                    "{why}; the cluster names this address: if it cannot be reached from here at all, set {ANNOUNCE} of that node"
                ))
            }
            (_, fault) => fault,
        }
    }

    /// What to do about an error of a request to this server. The request had no effect there, unless the connection was lost.
    pub(super) fn advice(&self, fault: &RequestError, server: &Server) -> RetryAction {
        match self {
            Self::One(_) => match (fault.code(), fault) {
                // The server is no longer the primary. The name or Sentinel that led to it leads to another by now, or soon: a
                // managed service finishes a failover before it updates the name. NOAUTH: a connection whose login has expired has
                // to be replaced.
                ("READONLY" | "NOAUTH", _) => RetryAction::Reconnect,
                ("LOADING" | "MASTERDOWN", _) => RetryAction::Endure,
                (_, RequestError::Unreachable(why)) if is_crowded(why) || has_hung_up(why) => RetryAction::Wait,
                _ => RetryAction::None,
            },
            Self::Many(cluster) => {
                let redirected = |importing| {
                    let RequestError::Answer(error) = fault else { return None };
                    let (slot, to) = redirection(error.details()?, server.connector.endpoint())?;
                    let node = if importing { cluster.importing(&to) } else { cluster.moved(slot, &to) };
                    Some(RetryAction::Ask { to: cluster.redirect(slot, node), importing })
                };
                match (fault.code(), fault) {
                    (code @ ("MOVED" | "ASK"), _) => redirected(code == "ASK").unwrap_or(RetryAction::Wait),
                    ("TRYAGAIN", _) => RetryAction::Wait,
                    ("NOAUTH", _) => RetryAction::Reconnect,
                    ("CLUSTERDOWN" | "LOADING" | "MASTERDOWN" | "READONLY", _) => {
                        cluster.request_refresh();
                        RetryAction::Endure
                    }
                    (_, RequestError::Unreachable(_)) => {
                        cluster.request_refresh();
                        RetryAction::Wait
                    }
                    (_, RequestError::Lost(_) | RequestError::TimedOut(_)) => {
                        cluster.request_refresh();
                        RetryAction::None
                    }
                    _ => RetryAction::None,
                }
            }
        }
    }
}

/// Whether the server closed the connection before it was of use. One that has as many connections as it takes says so and hangs up. If the
/// client notices the hang-up first, the message is lost. Other connections end soon.
fn has_hung_up(why: &str) -> bool {
    let why = why.to_lowercase();
    why.contains("reset by peer") || why.contains("broken pipe")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::store::StoreBuilder;
    use crate::store::address::Address;
    use crate::store::redis::connection::connector::Connector;

    #[test]
    fn crowded_server_is_asked_again_and_one_that_is_down_is_not() {
        let Address::Redis(address) = Address::parse("redis://host", None, false).unwrap() else {
            panic!("it is a Redis server")
        };
        let connector = Connector::new(&address, &StoreBuilder::new("")).unwrap();
        let topology = Topology::One(Primary::new(connector, Duration::from_secs(1)));
        let waits =
            |why: &str| matches!(topology.advice(&RequestError::Unreachable(why.into()), &topology.owner("")), RetryAction::Wait);
        for why in ["host: ERR max number of clients reached", "host: Connection reset by peer (os error 104)", "Broken pipe"] {
            assert!(waits(why), "{why}");
        }
        assert!(!waits("host: Connection refused (os error 111)"));
    }
}
