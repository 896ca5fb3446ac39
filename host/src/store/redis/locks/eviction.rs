//! Checks whether the server may delete locks when its memory is full. Managed services do so by default.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::memory_policy::eviction_policy;
use crate::store::redis::topology::Topology;

/// Logs a warning if the servers may delete locks. `checked` belongs to the store, so each store checks once, in the background: after that,
/// an acquire only reads the flag.
pub(super) fn warn_once(checked: &Arc<AtomicBool>, topology: &Topology, timeout: Duration, store: &str) {
    if checked.load(Ordering::Relaxed) {
        return;
    }
    let Ok(runtime) = Handle::try_current() else { return };
    if checked.swap(true, Ordering::Relaxed) {
        return;
    }
    let checked = Arc::clone(checked);
    let (topology, store) = (topology.clone(), store.to_owned());
    runtime.spawn(async move {
        match policy(&topology, timeout).await {
            Ok(Some(policy)) => tracing::warn!(
                store,
                policy,
                "the server may delete locks that are held when its memory is full: set maxmemory-policy to noeviction, or give locks a server \
                 of their own"
            ),
            Ok(None) => {}
            Err(fault) => {
                tracing::debug!(store, ?fault, "the server did not report whether it may delete locks");
                // The next acquire checks again.
                checked.store(false, Ordering::Relaxed);
            }
        }
    });
}

/// The policy by which one of the connected servers may delete locks.
pub(in crate::store::redis) async fn policy(topology: &Topology, timeout: Duration) -> Result<Option<String>, RequestError> {
    let deadline = Instant::now() + timeout;
    for live in topology.known_primaries().iter().filter_map(|server| server.open(topology.path())) {
        if let Some(policy) = eviction_policy(&live, deadline).await? {
            return Ok(Some(policy));
        }
    }
    Ok(None)
}
