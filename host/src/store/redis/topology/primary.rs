//! The primary of a store that is not a cluster.

use std::sync::Arc;
use std::time::Duration;

use super::replica_list::ReplicaList;
use crate::store::redis::connection::Path;
use crate::store::redis::connection::connector::Connector;
use crate::store::redis::sentinel::Sentinels;
use crate::store::redis::server::{Authority, Server};

/// The primary and its replicas, as one path reaches them. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Primary {
    pub(crate) server: Arc<Server>,
    pub(super) replicas: ReplicaList,
    pub(super) path: Path,
}

impl Primary {
    /// The server that a connector leads to. It has `timeout` for a reply.
    pub(crate) fn new(connector: Connector, timeout: Duration) -> Self {
        let authority =
            Sentinels::of(&connector, timeout).map_or(Authority::Address, |found| Authority::Sentinels(Arc::new(found)));
        let server = Server::new(connector, timeout, authority);
        Self { replicas: ReplicaList::new(Arc::clone(&server), timeout), server, path: Path::Shared }
    }
}
