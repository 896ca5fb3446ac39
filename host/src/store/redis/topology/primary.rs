//! The primary of a store that is not a cluster.

use std::sync::Arc;
use std::time::Duration;

use crate::store::redis::connection::Path;
use crate::store::redis::connection::connector::Connector;
use crate::store::redis::sentinel::Sentinels;
use crate::store::redis::server::{Authority, Server};

/// The primary, as one path reaches it. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Primary {
    pub(crate) server: Arc<Server>,
    pub(super) path: Path,
}

impl Primary {
    /// The server that a connector leads to. It has `timeout` for a reply.
    pub(crate) fn new(connector: Connector, timeout: Duration) -> Self {
        let authority =
            Sentinels::of(&connector, timeout).map_or(Authority::Address, |found| Authority::Sentinels(Arc::new(found)));
        Self { server: Server::new(connector, timeout, authority), path: Path::Shared }
    }
}
