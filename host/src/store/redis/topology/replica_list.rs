//! The list of the replicas of a primary that is not part of a cluster.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::replica_set::{ReplicaServers, ReplicaSet, Source};
use super::role::Role;
use crate::store::address::Endpoint;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::connection::{OpenConnection, Path};
use crate::store::redis::sentinel::reply::{self, KnownReplicas, PrimaryStatus};
use crate::store::redis::server::{Authority, Server};

/// How long a replica that has left still counts as one that does not hold a lock, if there are no Sentinels to ask what became of
/// it. The time begins when it is first missed: a process that was idle cannot know that it left earlier.
pub(super) const RECENTLY_LEFT: Duration = Duration::from_mins(1);

/// The shortest and the longest pause between two requests for the list of replicas. It doubles as long as there is no answer: each
/// process that has a lock to confirm asks all Sentinels each time.
const RESTS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(250));

/// The replicas at the time of the request.
struct Listing {
    live: Arc<OpenConnection>,
    asked: Instant,
    /// The run id of the primary.
    run_id: String,
    /// The replicas that the primary names.
    following: Vec<Endpoint>,
    /// Those that the Sentinels name, or why none of them answers. `None` without Sentinels.
    reported: Option<Result<KnownReplicas, RequestError>>,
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
    servers: ReplicaServers,
    seen: SeenReplicas,
    /// What the Sentinels said last, and the run id of the primary that it was about.
    reported: Option<(String, KnownReplicas)>,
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
        path.spawn_for_all(self.0.primary.connector().home(), async move {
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
        let target = &self.0.primary.connector().target;
        let following = async {
            match Role::of(&live, self.0.primary.connector().endpoint(), deadline).await? {
                Role::Primary(replicas) => replicas,
                Role::Replica => {
                    // The next connection may lead to the new primary.
                    self.0.primary.reconnect();
                    Err(RequestError::Unreachable(format!("{target} is not a primary")))
                }
                Role::Unknown(refusal) => Err(RequestError::Answer(refusal)),
            }
        };
        let reports = async {
            let Some(sentinels) = self.0.primary.sentinels() else { return Ok(None) };
            Ok(Some(sentinels.reports().await))
        };
        // In parallel, because a lock may be waiting for the list.
        let (following, reports) = tokio::try_join!(following, reports)?;
        let run_id = live.identity().required_run_id()?.to_owned();
        let reported = match reports.map(|reports| Ok(reply::primary_status(&reports?, &run_id, live.endpoint()))) {
            None => None,
            Some(Ok(PrimaryStatus::Primary(known))) => Some(Ok(known)),
            // The connection stays open, because there is no other server to use.
            Some(Ok(PrimaryStatus::Unsettled)) => {
                self.cache().reported = None;
                return Err(RequestError::Unreachable(format!("{target} is not known to all of its Sentinels yet")));
            }
            Some(Ok(PrimaryStatus::Replaced)) => {
                self.cache().reported = None;
                // The next connection may lead to the new primary.
                self.0.primary.reconnect();
                return Err(RequestError::Unreachable(format!("{target} has been replaced")));
            }
            Some(Err(fault @ (RequestError::Unreachable(_) | RequestError::Lost(_) | RequestError::TimedOut(_)))) => {
                Some(Err(fault))
            }
            Some(Err(fault)) => return Err(fault),
        };
        Ok(Listing { live, asked, run_id, following, reported })
    }

    /// Applies the result of a refresh. Returns how long to wait before the next one.
    fn apply(&self, outcome: Result<Listing, RequestError>) -> Duration {
        let mut cache = self.cache();
        // The other path has been faster with a later request.
        if let (Ok(listing), Some((live, known))) = (&outcome, &cache.known)
            && known.asked > listing.asked
            && !live.is_closed()
        {
            return rest(0);
        }
        let is_answered = outcome.as_ref().is_ok_and(|listing| !matches!(listing.reported, Some(Err(_))));
        cache.failures = if is_answered { 0 } else { cache.failures.saturating_add(1) };
        match outcome.and_then(|listing| Ok((cache.addresses(&listing)?, listing))) {
            Ok(((replicas, source), Listing { live, asked, .. })) => {
                let connector = self.0.primary.connector();
                let new = |endpoint| Server::new(connector.to(endpoint), self.0.timeout, Authority::None);
                let replicas: Arc<[_]> = replicas.iter().map(|replica| cache.servers.get(replica, new)).collect();
                cache.servers.retain(|server| replicas.iter().any(|kept| Arc::ptr_eq(kept, server)));
                let given_up = if let Source::Sentinels { given_up, .. } = &source { given_up.len() } else { 0 };
                cache.most = cache.most.max(replicas.len() + given_up);
                let replica_set = ReplicaSet { replicas, source: Arc::new(source), most: cache.most, asked };
                (cache.known, cache.fault) = (Some((live, replica_set)), None);
            }
            Err(fault) => {
                tracing::debug!(?fault, "the primary did not report its replicas");
                (cache.known, cache.fault) = (None, Some(fault));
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
    /// The addresses of the replicas that count.
    fn addresses(&mut self, listing: &Listing) -> Result<(Vec<Endpoint>, Source), RequestError> {
        let Listing { run_id, following, .. } = listing;
        let (known, is_new) = match &listing.reported {
            None => return Ok(self.seen.update(run_id, following, listing.asked)),
            Some(Ok(known)) => (&mut self.reported.insert((run_id.clone(), known.clone())).1, true),
            Some(Err(fault)) => match &mut self.reported {
                Some((primary, known)) if primary == run_id => (known, false),
                _ => return Err(fault.clone()),
            },
        };
        if !is_new {
            known.in_service.append(&mut known.given_up);
        }
        // Sentinels look for new replicas only every 10 s.
        for replica in following {
            if !known.in_service.contains(replica) && !known.given_up.contains(replica) {
                known.in_service.push(replica.clone());
            }
        }
        let KnownReplicas { in_service, given_up, aliases } = known.clone();
        Ok((in_service, if is_new { Source::Sentinels { given_up, aliases } } else { Source::SilentSentinels { aliases } }))
    }
}

/// The replicas that primaries have named: for each, the run id of the last one that did, and when it was first missed.
#[derive(Default)]
struct SeenReplicas(HashMap<Endpoint, (String, Option<Instant>)>);

impl SeenReplicas {
    /// The replicas that follow the primary with this run id at `now`, and those that did until recently: a replica may leave because
    /// it becomes the primary.
    fn update(&mut self, run_id: &str, following: &[Endpoint], now: Instant) -> (Vec<Endpoint>, Source) {
        self.0.retain(|_, (_, missed)| now.saturating_duration_since(*missed.get_or_insert(now)) < RECENTLY_LEFT);
        self.0.extend(following.iter().map(|replica| (replica.clone(), (run_id.to_owned(), None))));
        let inherited = self.0.iter().filter(|(_, (primary, _))| primary != run_id).map(|(replica, _)| replica.clone()).collect();
        (self.0.keys().cloned().collect(), Source::Primary { inherited })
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
        f.debug_struct("ReplicaCache").field("servers", &self.servers).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_that_has_left_counts_for_a_minute_after_it_was_first_missed() {
        let (mut seen, now) = (SeenReplicas::default(), Instant::now());
        let both = [1, 2].map(|port| Endpoint { host: "a".into(), port });
        let mut count = |following, time| seen.update("primary", following, now + time).0.len();
        assert_eq!(count(&both, Duration::ZERO), 2);
        assert_eq!(count(&both[..1], 10 * RECENTLY_LEFT), 2, "the process was idle");
        assert_eq!(count(&both[..1], 10 * RECENTLY_LEFT + RECENTLY_LEFT / 2), 2);
        assert_eq!(count(&both[..1], 11 * RECENTLY_LEFT), 1);
    }

    #[test]
    fn replica_refreshes_slow_down_after_failures() {
        let millis: Vec<_> = [0, 1, 2, 3, 4, 5, 6, u32::MAX].into_iter().map(|failures| rest(failures).as_millis()).collect();
        assert_eq!(millis, [20, 20, 40, 80, 160, 250, 250, 250]);
    }
}
