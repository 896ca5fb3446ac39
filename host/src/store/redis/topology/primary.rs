//! The primary of a store that is not a cluster, and its replicas.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::time::Instant;

use super::replicas::{ReplicaConnections, ReplicaSet};
use super::role::Role;
use crate::store::address::Endpoint;
use crate::store::redis::connection::connector::Connector;
use crate::store::redis::connection::request_error::{RequestError, lines, unexpected_reply};
use crate::store::redis::connection::{Connection, ConnectionMonitor, OpenConnection};
use crate::store::redis::sentinel::Sentinels;
use crate::store::redis::sentinel::reply::{self, PrimaryStatus};

/// How long a replica that has left still counts as one that does not hold a lock, if there are no Sentinels to ask what became of
/// it.
const RECENTLY_LEFT: Duration = Duration::from_mins(1);

/// How often each Sentinel is asked whether the primary has been replaced.
const CHECK: Duration = Duration::from_secs(1);

/// The shortest and the longest pause between two requests for the list of replicas. It doubles as long as there is no answer: each
/// process that has a lock to confirm asks all Sentinels each time.
const RESTS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(250));

/// The replicas at the time of the request.
struct ReplicaList {
    live: Arc<OpenConnection>,
    asked: Instant,
    replicas: Vec<Endpoint>,
    /// The number of replicas including those that are out of service.
    listed: usize,
}

/// The primary. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Primary(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    connection: Arc<Connection>,
    /// The Sentinels that name the primary, unless the address does.
    sentinels: Option<Arc<Sentinels>>,
    timeout: Duration,
    cache: Mutex<ReplicaCache>,
    refreshing: AtomicBool,
    /// Changes after each refresh of the replicas.
    refreshed: watch::Sender<()>,
}

#[derive(Default)]
struct ReplicaCache {
    /// The replicas of the server behind this connection.
    known: Option<(Arc<OpenConnection>, ReplicaSet)>,
    connections: ReplicaConnections,
    /// When each replica was last listed, to any connection of the store.
    seen: Arc<Mutex<HashMap<Endpoint, Instant>>>,
    most: usize,
    /// The last error of a refresh, and how many failed in a row.
    fault: Option<RequestError>,
    failures: u32,
}

impl Primary {
    /// The server that a connector leads to. It has `timeout` for a reply.
    pub(crate) fn new(connector: Connector, timeout: Duration) -> Self {
        let sentinels = Sentinels::of(&connector, timeout).map(Arc::new);
        let connection =
            Arc::new(Connection::new(connector, timeout, None).with_monitor(sentinels.as_ref().map(primary_monitor)));
        let (cache, refreshing, refreshed) = (Mutex::default(), AtomicBool::new(false), watch::Sender::new(()));
        Self(Arc::new(Inner { connection, sentinels, timeout, cache, refreshing, refreshed }))
    }

    /// Makes both count the replicas that either has seen. A renewal must not overlook one that has left since the acquire.
    pub(crate) fn share_seen_replicas(&self, other: &Self) {
        other.cache().seen = Arc::clone(&self.cache().seen);
    }

    /// The Sentinels that name the primary, if there are any.
    pub(crate) fn sentinels(&self) -> Option<&Sentinels> {
        self.0.sentinels.as_deref()
    }

    /// Monitors connections to the primary, which have to be replaced after a failover.
    pub(crate) fn monitor(&self) -> Option<ConnectionMonitor> {
        self.0.sentinels.as_ref().map(primary_monitor)
    }

    /// The connection to it.
    pub(crate) fn connection(&self) -> &Arc<Connection> {
        &self.0.connection
    }

    /// Whether requests go to the server with this run id. A connection that leads to another server is closed.
    pub(crate) async fn leads_to(&self, run_id: &str) -> bool {
        // The next connection is checked the next time.
        let Some(live) = self.0.connection.open() else { return true };
        match self::run_id(&live, Instant::now() + self.0.timeout).await {
            Ok(led_to) if led_to != run_id => {
                live.close();
                false
            }
            // A connection that does not answer gives no stale values.
            _ => true,
        }
    }

    /// Its replicas, if they are known. Another connection may lead to another server with other replicas.
    pub(super) fn replica_set(&self) -> Option<Result<ReplicaSet, RequestError>> {
        let open = self.0.connection.open();
        let cache = self.cache();
        match (&cache.known, open) {
            (Some((live, replica_set)), Some(open)) if Arc::ptr_eq(live, &open) => Some(Ok(replica_set.clone())),
            _ => cache.fault.clone().map(Err),
        }
    }

    /// Changes after each refresh of the replicas.
    pub(crate) fn refreshed(&self) -> watch::Receiver<()> {
        self.0.refreshed.subscribe()
    }

    /// Refreshes the list of replicas in the background, unless a refresh is running.
    pub(crate) fn request_refresh(&self) {
        if self.0.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let refreshing = ReplicaRefresh { primary: self.clone(), answered: false };
        self.0.connection.connector().spawn(async move {
            let mut refreshing = refreshing;
            let outcome = refreshing.primary.ask().await;
            let rest = refreshing.primary.apply(outcome);
            refreshing.answered = true;
            tokio::time::sleep(rest).await;
        });
    }

    async fn ask(&self) -> Result<ReplicaList, RequestError> {
        let asked = Instant::now();
        let deadline = asked + self.0.timeout;
        let live = self.0.connection.connect(deadline).await?;
        let following = match Role::of(&live, self.0.connection.connector().endpoint(), deadline).await? {
            Role::Primary(replicas) => replicas?,
            Role::Replica => {
                // The next connection may lead to the new primary.
                live.close();
                return Err(RequestError::Unreachable(format!("{} is not a primary", self.0.connection.connector().target)));
            }
            Role::Unknown(refusal) => return Err(RequestError::Answer(refusal)),
        };
        let (replicas, listed) = match self.sentinels() {
            None => {
                let replicas = self.cache().seen(following, asked);
                let listed = replicas.len();
                (replicas, listed)
            }
            Some(sentinels) => {
                // In parallel, because slow Sentinels must not use up the server's time.
                let (reports, run_id) = tokio::join!(sentinels.reports(), run_id(&live, deadline));
                let target = &self.0.connection.connector().target;
                match reply::primary_status(&reports?, &run_id?, live.endpoint()) {
                    PrimaryStatus::Primary { replicas, listed } => (replicas, listed),
                    // The connection stays open, because there is no other server to use.
                    PrimaryStatus::Unsettled => {
                        return Err(RequestError::Unreachable(format!("{target} is not known to all of its Sentinels yet")));
                    }
                    PrimaryStatus::Replaced => {
                        // The next connection may lead to the new primary.
                        live.close();
                        return Err(RequestError::Unreachable(format!("{target} has been replaced")));
                    }
                }
            }
        };
        Ok(ReplicaList { live, asked, replicas, listed })
    }

    /// Applies the result of a refresh. Returns how long to wait before the next one.
    fn apply(&self, outcome: Result<ReplicaList, RequestError>) -> Duration {
        let mut cache = self.cache();
        match outcome {
            Ok(ReplicaList { live, asked, replicas, listed }) => {
                let connector = self.0.connection.connector();
                let new = |endpoint| Connection::new(connector.to(endpoint), self.0.timeout, None);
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
    fn seen(&self, following: Vec<Endpoint>, now: Instant) -> Vec<Endpoint> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.extend(following.into_iter().map(|endpoint| (endpoint, now)));
        seen.retain(|_, seen| now.saturating_duration_since(*seen) < RECENTLY_LEFT);
        seen.keys().cloned().collect()
    }
}

/// How long to wait after this many failed refreshes in a row.
fn rest(failures: u32) -> Duration {
    RESTS.0.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(RESTS.1)
}

/// The run id of the server behind a connection, which Sentinels report too.
pub(crate) async fn run_id(live: &OpenConnection, deadline: Instant) -> Result<String, RequestError> {
    let reply = live.send(redis::cmd("INFO").arg("server"), deadline).await?;
    let text = lines(&reply, "information on a server")?;
    let id = text.lines().find_map(|line| line.strip_prefix("run_id:")).map(|id| id.trim().to_owned());
    id.ok_or_else(|| unexpected_reply("information on a server", &reply))
}

/// After a manual failover the old primary serves connected clients for about 10 s, until the Sentinels demote it. What is written
/// to it meanwhile is lost.
fn primary_monitor(sentinels: &Arc<Sentinels>) -> ConnectionMonitor {
    let sentinels = Arc::clone(sentinels);
    Arc::new(move |live: Arc<OpenConnection>| {
        let (sentinels, endpoint) = (Arc::clone(&sentinels), live.endpoint().clone());
        async move {
            // Without the right to ask for the run id, only the address is compared.
            let run_id = run_id(&live, Instant::now() + sentinels.timeout()).await.ok();
            drop(live);
            sentinels.replaced(&endpoint, run_id.as_deref(), CHECK).await;
        }
        .boxed()
    })
}

/// A refresh in progress, or the pause after it. It ends with its runtime; then others may refresh.
struct ReplicaRefresh {
    primary: Primary,
    answered: bool,
}

impl Drop for ReplicaRefresh {
    fn drop(&mut self) {
        self.primary.0.refreshing.store(false, Ordering::Release);
        if !self.answered {
            // Callers that wait for the result have to refresh again.
            self.primary.0.refreshed.send_replace(());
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
