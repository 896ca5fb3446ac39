//! The list of the replicas of a primary that is not part of a cluster.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::replicas::{ReplicaConnections, ReplicaSet};
use super::role::Role;
use crate::store::address::Endpoint;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::connection::{OpenConnection, Path};
use crate::store::redis::sentinel::reply::{self, PrimaryStatus};
use crate::store::redis::server::{Authority, Server};

/// How long a replica that has left still counts as one that does not hold a lock, if there are no Sentinels to ask what became of
/// it.
const RECENTLY_LEFT: Duration = Duration::from_mins(1);

/// The shortest and the longest pause between two requests for the list of replicas. It doubles as long as there is no answer: each
/// process that has a lock to confirm asks all Sentinels each time.
const RESTS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(250));

/// The replicas at the time of the request.
struct Listing {
    live: Arc<OpenConnection>,
    asked: Instant,
    replicas: Vec<Endpoint>,
    /// The number of replicas including those that are out of service.
    listed: usize,
}

/// The replicas of the server that a connection leads to. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaList(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    primary: Arc<Server>,
    timeout: Duration,
    cache: Mutex<ReplicaCache>,
    /// For each path, because the runtime of the shared one may be blocked.
    refreshing: [AtomicBool; 2],
    /// Changes after each refresh of the replicas.
    refreshed: watch::Sender<()>,
}

#[derive(Default)]
struct ReplicaCache {
    /// The replicas of the server behind this connection.
    known: Option<(Arc<OpenConnection>, ReplicaSet)>,
    connections: ReplicaConnections,
    /// When each replica was last listed, to any connection of the store.
    seen: HashMap<Endpoint, Instant>,
    most: usize,
    /// The last error of a refresh, and how many failed in a row.
    fault: Option<RequestError>,
    failures: u32,
}

impl ReplicaList {
    /// The replicas of this server. Each server has `timeout` for a reply.
    pub(super) fn new(primary: Arc<Server>, timeout: Duration) -> Self {
        let (cache, refreshing, refreshed) = (Mutex::default(), Default::default(), watch::Sender::new(()));
        Self(Arc::new(Inner { primary, timeout, cache, refreshing, refreshed }))
    }

    /// Its replicas, if they are known. All open connections lead to the same server, so the list lasts as long as its connection.
    pub(super) fn replica_set(&self) -> Option<Result<ReplicaSet, RequestError>> {
        let cache = self.cache();
        match &cache.known {
            Some((live, replica_set)) if !live.is_closed() => Some(Ok(replica_set.clone())),
            _ => cache.fault.clone().map(Err),
        }
    }

    /// Changes after each refresh of the replicas.
    pub(crate) fn refreshed(&self) -> watch::Receiver<()> {
        self.0.refreshed.subscribe()
    }

    /// Refreshes the list of replicas in the background, unless a refresh is running.
    pub(crate) fn request_refresh(&self, path: Path) {
        if path.of(&self.0.refreshing).swap(true, Ordering::AcqRel) {
            return;
        }
        let refreshing = ReplicaRefresh { list: self.clone(), path, answered: false };
        path.spawn(async move {
            let mut refreshing = refreshing;
            let outcome = refreshing.list.ask(path).await;
            let rest = refreshing.list.apply(outcome);
            refreshing.answered = true;
            tokio::time::sleep(rest).await;
        });
    }

    async fn ask(&self, path: Path) -> Result<Listing, RequestError> {
        let asked = Instant::now();
        let deadline = asked + self.0.timeout;
        let live = self.0.primary.connect(path, deadline).await?;
        let following = match Role::of(&live, self.0.primary.connector().endpoint(), deadline).await? {
            Role::Primary(replicas) => replicas?,
            Role::Replica => {
                // The next connection may lead to the new primary.
                self.0.primary.reconnect();
                return Err(RequestError::Unreachable(format!("{} is not a primary", self.0.primary.connector().target)));
            }
            Role::Unknown(refusal) => return Err(RequestError::Answer(refusal)),
        };
        let (replicas, listed) = match self.0.primary.sentinels() {
            None => {
                let replicas = self.cache().seen(following, asked);
                let listed = replicas.len();
                (replicas, listed)
            }
            Some(sentinels) => {
                let reports = sentinels.reports().await;
                let target = &self.0.primary.connector().target;
                match reply::primary_status(&reports?, live.identity().required_run_id()?, live.endpoint()) {
                    PrimaryStatus::Primary { replicas, listed } => (replicas, listed),
                    // The connection stays open, because there is no other server to use.
                    PrimaryStatus::Unsettled => {
                        return Err(RequestError::Unreachable(format!("{target} is not known to all of its Sentinels yet")));
                    }
                    PrimaryStatus::Replaced => {
                        // The next connection may lead to the new primary.
                        self.0.primary.reconnect();
                        return Err(RequestError::Unreachable(format!("{target} has been replaced")));
                    }
                }
            }
        };
        Ok(Listing { live, asked, replicas, listed })
    }

    /// Applies the result of a refresh. Returns how long to wait before the next one.
    fn apply(&self, outcome: Result<Listing, RequestError>) -> Duration {
        let mut cache = self.cache();
        match outcome {
            Ok(Listing { live, asked, replicas, listed }) => {
                let connector = self.0.primary.connector();
                let new = |endpoint| Server::new(connector.to(endpoint), self.0.timeout, Authority::None);
                let replicas: Arc<[_]> = replicas.iter().map(|replica| cache.connections.get(replica, new)).collect();
                cache.connections.retain(|connection| replicas.iter().any(|kept| Arc::ptr_eq(kept, connection)));
                cache.most = cache.most.max(listed);
                let replica_set = ReplicaSet { replicas, most: cache.most, asked };
                (cache.known, cache.fault, cache.failures) = (Some((live, replica_set)), None, 0);
            }
            Err(fault) => {
                tracing::debug!(?fault, "the primary did not report its replicas");
                cache.fault = Some(fault);
                cache.failures = cache.failures.saturating_add(1);
            }
        }
        let rest = rest(cache.failures);
        drop(cache);
        self.0.refreshed.send_replace(());
        rest
    }

    fn cache(&self) -> MutexGuard<'_, ReplicaCache> {
        self.0.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReplicaCache {
    /// The replicas that are listed at `now`, and those that were until recently: a replica may leave because it becomes the
    /// primary.
    fn seen(&mut self, following: Vec<Endpoint>, now: Instant) -> Vec<Endpoint> {
        let seen = &mut self.seen;
        seen.extend(following.into_iter().map(|endpoint| (endpoint, now)));
        seen.retain(|_, seen| now.saturating_duration_since(*seen) < RECENTLY_LEFT);
        seen.keys().cloned().collect()
    }
}

/// How long to wait after this many failed refreshes in a row.
fn rest(failures: u32) -> Duration {
    RESTS.0.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(RESTS.1)
}

/// A refresh in progress, or the pause after it. It ends with its runtime; then others may refresh.
struct ReplicaRefresh {
    list: ReplicaList,
    path: Path,
    answered: bool,
}

impl Drop for ReplicaRefresh {
    fn drop(&mut self) {
        self.path.of(&self.list.0.refreshing).store(false, Ordering::Release);
        if !self.answered {
            // Callers that wait for the result have to refresh again.
            self.list.0.refreshed.send_replace(());
        }
    }
}

impl std::fmt::Debug for ReplicaCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplicaCache").field("links", &self.connections).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_refreshes_slow_down_after_failures() {
        let millis: Vec<_> = [0, 1, 2, 3, 4, 5, 6, u32::MAX].into_iter().map(|failures| rest(failures).as_millis()).collect();
        assert_eq!(millis, [20, 20, 40, 80, 160, 250, 250, 250]);
    }
}
