//! Separate connections for renewals, which the thread for renewals drives. On the shared connection, a renewal waits behind every
//! large value.

use tokio::time::Instant;

use super::RedisStore;
use super::connection::overdue_after;
use super::topology::Topology;
use super::topology::slots::slot;
use crate::fallback::Fallback;

impl RedisStore {
    /// The store with the separate connections, unless only the shared one leads to the server of this key.
    pub(super) async fn renewal_path(&self, key: &str) -> Option<&Self> {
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
        let patience = overdue_after(self.executor.timeout()) / 2;
        match separate.connect(Instant::now() + patience).await {
            Ok(_) => Some(renewals),
            Err(fault) => {
                tracing::debug!(?fault, "no connection for renewals yet: using the shared one");
                if !separate.is_connecting() {
                    Fallback::SharedRenewal.count();
                }
                None
            }
        }
    }
}
