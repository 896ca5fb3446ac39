//! Checks whether the server may delete locks when its memory is full. Managed services do so by default.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::Value;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::store::redis::connection::OpenConnection;
use crate::store::redis::connection::request_error::{RequestError, lines};
use crate::store::redis::sentinel::reply::fields;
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
pub(super) async fn policy(topology: &Topology, timeout: Duration) -> Result<Option<String>, RequestError> {
    let deadline = Instant::now() + timeout;
    for live in topology.known_primaries().iter().filter_map(|server| server.open(topology.path())) {
        if let Some(policy) = settings(&live, deadline).await?.evicting() {
            return Ok(Some(policy));
        }
    }
    Ok(None)
}

/// The memory settings of a server, as far as it reports them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Settings {
    policy: Option<String>,
    most: Option<u64>,
}

/// Asks for both settings with `INFO`, and if it does not have them, with `CONFIG`. Services often lack one of the two.
async fn settings(live: &OpenConnection, deadline: Instant) -> Result<Settings, RequestError> {
    match lines(&live.send(redis::cmd("INFO").arg("memory"), deadline).await?, "information on memory") {
        Ok(text) => match Settings::of(text.lines().filter_map(|line| line.trim_end().split_once(':')), "maxmemory_policy") {
            Settings { policy: None, .. } => {}
            settings => return Ok(settings),
        },
        Err(fault) if fault.is_withheld() => {}
        Err(fault) => return Err(fault),
    }
    match live.send(redis::cmd("CONFIG").arg("GET").arg("maxmemory*"), deadline).await? {
        Value::ServerError(error) if RequestError::Answer(error.clone()).is_withheld() => Ok(Settings::default()),
        reply => {
            let fields = fields(&reply)?;
            Ok(Settings::of(fields.iter().map(|(name, value)| (name.as_str(), value.as_str())), "maxmemory-policy"))
        }
    }
}

impl Settings {
    fn of<'a>(fields: impl Iterator<Item = (&'a str, &'a str)>, policy: &str) -> Self {
        let mut settings = Self::default();
        for (name, value) in fields {
            match name {
                "maxmemory" => settings.most = value.parse().ok(),
                name if name == policy => settings.policy = Some(value.to_owned()),
                _ => {}
            }
        }
        settings
    }

    /// The policy, if it may delete locks. `volatile-*` is no better than `allkeys-*`: a lease is a time to live.
    fn evicting(self) -> Option<String> {
        // Without a limit the memory is never full. A service has a limit even if it does not report it.
        self.policy.filter(|policy| policy != "noeviction" && self.most != Some(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_is_reported_for_all_policies_but_noeviction_if_limited() {
        let of = |policy: &str, most: &str| {
            let fields = [("used_memory", "7"), ("maxmemory", most), ("maxmemory_policy", policy)];
            Settings::of(fields.into_iter(), "maxmemory_policy").evicting()
        };
        for policy in ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-ttl"] {
            assert_eq!(of(policy, "1000000").as_deref(), Some(policy));
            assert_eq!(of(policy, "").as_deref(), Some(policy), "the limit is not told");
            assert_eq!(of(policy, "0"), None);
        }
        assert_eq!(of("noeviction", "1000000"), None);
        assert_eq!(Settings::default().evicting(), None);
    }
}
