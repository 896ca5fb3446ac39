//! Separate connections for renewals, which the thread for renewals drives. On the shared connection, a renewal waits behind every
//! large value.

use std::time::Duration;

use tokio::time::timeout;

use super::RedisStore;
use super::topology::Topology;
use super::topology::slots::slot;
use crate::fallback::Fallback;

impl RedisStore {
    /// The store with the separate connections, unless only the shared one leads to the server of this key.
    pub(super) async fn renewal_path(&self, key: &str, patience: Duration) -> Option<&Self> {
        let renewals = self.renewals.as_deref()?;
        let topology = renewals.executor.topology();
        let shared = self.executor.topology().owner(key);
        let mut separate = topology.owner(key).clone();
        // Its map is empty at first. After a long time without renewals, it may know no node that still exists.
        if let (Topology::Many(cluster), Some(owner)) = (topology, shared.connector().endpoint())
            && separate.open().is_none()
            && separate.connector().endpoint() != Some(owner)
            && (shared.open().is_some() || cluster.known_primaries().is_empty())
        {
            separate = cluster.moved(slot(key), owner);
        }
        if separate.open().is_some() || shared.open().is_none() {
            return Some(renewals);
        }
        // A server can serve open connections and refuse new ones: it has no room for another client, or the password has changed.
        // An attempt that is only slow continues, for the next renewal.
        let (connector, deadline) = (separate.connector().clone(), self.executor.deadline());
        let attempt = connector.spawn(async move { separate.connect(deadline).await.map(drop) });
        match timeout(patience.min(self.executor.timeout() / 2), attempt).await {
            Ok(Ok(Ok(()))) => Some(renewals),
            outcome => {
                tracing::debug!(?outcome, "no connection for renewals yet: using the shared one");
                Fallback::SharedRenewal.count();
                None
            }
        }
    }
}
