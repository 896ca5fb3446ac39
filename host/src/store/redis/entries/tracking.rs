//! Reports changes of entries that this process has copies of, by client tracking of Redis in broadcasting mode. See
//! <https://redis.io/docs/latest/develop/reference/client-side-caching/>.
//!
//! Everything that is tracked in a store shares one connection to each primary, separate from those for requests. So a change may
//! be reported before or after the reply to an earlier request, and a near cache has to handle both.

use std::collections::{BTreeSet, HashMap};
use std::future::pending;
use std::mem::DropGuard;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{select_all, try_join_all};
use redis::{PushInfo, PushKind, Value};
use tokio::runtime::{Handle, Id};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::store::InvalidationListener;
use crate::store::redis::connection::deadline::in_time;
use crate::store::redis::connection::request_error::{RequestError, reply_error, utf8};
use crate::store::redis::connection::{OpenConnection, Socket};
use crate::store::redis::server::Server;
use crate::store::redis::topology::Topology;
use crate::store::redis::topology::role::Role;
use crate::store::redis::topology::slots::{Shard, shards};
use crate::util::lock;
use crate::util::migrating_task::{self, MigratingTask};

/// The shortest and the longest pause before another attempt to track; doubled each time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(25), Duration::from_secs(1));

/// The pause after the server has refused to track. The user may be given the right in the meantime.
const REFUSED: Duration = Duration::from_secs(30);

/// The tracked entries of a store. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Tracker({:?})", self.0.topology)]
pub(crate) struct Tracker(Arc<Inner>);

struct Inner {
    topology: Topology,
    timeout: Duration,
    tracked: Mutex<Tracked>,
    /// Notified when there is something new to track, or nothing any longer.
    changed: Notify,
    /// Whether the log has the warning that the server refuses to track.
    warned: AtomicBool,
}

#[derive(Default)]
struct Tracked {
    listeners: HashMap<u64, TrackedEntries>,
    next: u64,
    /// Whether the task is running.
    runs: bool,
}

/// Entries with a common prefix, and the listener that has copies of them.
#[derive(Clone)]
struct TrackedEntries {
    prefix: String,
    listener: Arc<dyn InvalidationListener>,
}

impl Tracker {
    /// Tracks nothing at first. A server has `timeout` for a reply.
    pub(crate) fn new(topology: Topology, timeout: Duration) -> Self {
        Self(Arc::new(Inner {
            topology,
            timeout,
            tracked: Mutex::default(),
            changed: Notify::new(),
            warned: AtomicBool::new(false),
        }))
    }

    /// Tracks the entries whose keys begin with `prefix`, until the result is dropped.
    pub(crate) fn track(&self, prefix: &str, listener: Arc<dyn InvalidationListener>) -> Box<dyn Send + Sync> {
        let runtime = self.0.topology.home().runtime();
        let (number, starts) = {
            let mut tracked = lock(&self.0.tracked);
            let number = tracked.next;
            tracked.next += 1;
            tracked.listeners.insert(number, TrackedEntries { prefix: prefix.to_owned(), listener });
            (number, !std::mem::replace(&mut tracked.runs, true))
        };
        if starts {
            migrating_task::start(self, runtime);
        }
        self.0.changed.notify_one();
        Box::new(DropGuard::new(Arc::downgrade(&self.0), move |inner| {
            if let Some(inner) = inner.upgrade() {
                lock(&inner.tracked).listeners.remove(&number);
                inner.changed.notify_one();
            }
        }))
    }
}

impl Inner {
    /// What is tracked now. `None` ends the task.
    fn all(&self) -> Option<HashMap<u64, TrackedEntries>> {
        let mut tracked = lock(&self.tracked);
        tracked.runs = !tracked.listeners.is_empty();
        tracked.runs.then(|| tracked.listeners.clone())
    }

    /// One of the servers, for the log.
    fn server(&self) -> String {
        self.topology.known_primaries().first().map_or_default(|connection| connection.connector.target.to_string())
    }

    /// Handles a push message.
    fn on_push(&self, push: &PushInfo) {
        if push.kind != PushKind::Invalidate {
            return;
        }
        let listeners: Vec<_> = lock(&self.tracked).listeners.values().cloned().collect();
        let Some(Value::Array(keys)) = push.data.first() else {
            // All keys were deleted, or may have been.
            return listeners.iter().for_each(|entries| entries.listener.all_changed());
        };
        // Keys of this crate are always text.
        for key in keys.iter().filter_map(utf8) {
            let concerned = listeners.iter().filter(|entries| key.starts_with(&entries.prefix));
            concerned.for_each(|entries| entries.listener.changed(key));
        }
    }
}

impl Tracked {
    /// Whether exactly these are tracked.
    fn is_same(&self, listeners: &HashMap<u64, TrackedEntries>) -> bool {
        self.listeners.len() == listeners.len() && self.listeners.keys().all(|number| listeners.contains_key(number))
    }
}

impl MigratingTask for Tracker {
    fn run(self) -> impl Future<Output = ()> + Send + 'static {
        keep_tracking(self.0)
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        self.0.topology.home().spawn_on(work, runtime);
    }

    fn another(&self, ended: &[Id]) -> Option<Handle> {
        let listeners: Vec<_> = lock(&self.0.tracked).listeners.values().map(|entries| entries.listener.clone()).collect();
        // Before tracking begins again and copies are trusted.
        for listener in &listeners {
            listener.doubt();
        }
        let mut tracked = lock(&self.0.tracked);
        let another = self.0.topology.home().present().filter(|home| !ended.contains(&home.id()));
        tracked.runs = another.is_some();
        drop(tracked);
        if another.is_none() {
            for listener in &listeners {
                listener.ended();
            }
        }
        another
    }
}

/// Tracks while there is something to track.
async fn keep_tracking(inner: Arc<Inner>) {
    let mut pause = PAUSES.0;
    while let Some(mut listeners) = inner.all() {
        let mut changes = inner.topology.changes();
        match start_tracking(&inner, &listeners).await {
            Ok(mut session) => {
                pause = PAUSES.0;
                session.extend_trust(&inner);
                for TrackedEntries { listener, .. } in listeners.values() {
                    listener.trust();
                }
                loop {
                    let next = tokio::select! {
                        biased;
                        () = session.until_stale(&inner, &mut changes) => None,
                        next = session.successor(&inner, &mut listeners) => next,
                    };
                    let Some(next) = next else { break };
                    session = next;
                }
                for TrackedEntries { listener, .. } in listeners.values() {
                    listener.doubt();
                }
            }
            Err(fault) => {
                let refused = fault.is_withheld();
                if refused && !inner.warned.swap(true, Ordering::Relaxed) {
                    let why = fault.into_error(&inner.server(), "");
                    tracing::warn!(%why, "near caches keep no copies, and every read goes to the store: the server does not track changes (CLIENT TRACKING)");
                } else {
                    tracing::debug!(?fault, "changes of entries are not tracked: near caches keep no copies");
                }
                tokio::select! {
                    () = sleep(if refused { REFUSED } else { pause }) => {}
                    () = inner.changed.notified() => {}
                }
                pause = PAUSES.1.min(pause * 2);
            }
        }
    }
}

/// How often servers and Sentinels are asked for the current primaries. A primary that was demoted, or does not know that it was
/// replaced, still serves connected clients.
const CHECK: Duration = Duration::from_secs(1);

/// Connections over which all primaries report changes.
struct TrackingSession {
    feeds: Vec<Feed>,
    /// The primaries according to all nodes of a cluster.
    owners: Option<Owners>,
}

/// The connection over which one primary reports changes.
struct Feed {
    primary: Arc<Server>,
    live: Arc<OpenConnection>,
    /// The time before which it has reported all changes.
    heard: Mutex<Instant>,
}

/// Turns on tracking at all primaries. Fails if a server is not a primary, so that the caller pauses before it tries again.
async fn start_tracking(inner: &Arc<Inner>, listeners: &HashMap<u64, TrackedEntries>) -> Result<TrackingSession, RequestError> {
    let began = Instant::now();
    let deadline = began + inner.timeout;
    let primaries = inner.topology.primaries(deadline).await?;
    let mut command = redis::cmd("CLIENT");
    command.arg("TRACKING").arg("ON").arg("BCAST");
    for prefix in outermost(listeners.values().map(|entries| entries.prefix.as_str())) {
        command.arg("PREFIX").arg(prefix);
    }
    let feeds = primaries.into_iter().map(|primary| {
        let (inner, command) = (Arc::downgrade(inner), &command);
        async move {
            let on_push = move |push: &PushInfo, _: &Socket| {
                if let Some(inner) = inner.upgrade() {
                    inner.on_push(push);
                }
            };
            let live = primary.connect_tracking(Arc::new(on_push), deadline).await?;
            match live.send(command, deadline).await? {
                Value::Okay => {}
                other => return Err(reply_error("a confirmation", &other)),
            }
            if !is_primary(&live, deadline).await? {
                return Err(RequestError::Unreachable(format!("{} is not a primary", primary.connector.target)));
            }
            if let (Some(sentinels), Some(run_id)) = (primary.sentinels(), &live.identity().run_id)
                && !sentinels.agrees_on(run_id).await
            {
                return Err(RequestError::Unreachable("the Sentinels are replacing the primary, or have done so".into()));
            }
            Ok(Feed { primary, live, heard: Mutex::new(began) })
        }
    });
    let feeds = try_join_all(feeds).await?;
    let owners = match &inner.topology {
        Topology::One(_) => None,
        Topology::Many(_) => Some(agreed_owners(&feeds, deadline).await?),
    };
    Ok(TrackingSession { feeds, owners })
}

/// The prefixes that do not begin with another one: servers refuse prefixes that overlap.
fn outermost<'a>(prefixes: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut prefixes: Vec<_> = prefixes.collect();
    prefixes.sort_unstable();
    let mut kept: Vec<&str> = Vec::new();
    for prefix in prefixes {
        if kept.last().is_none_or(|last| !prefix.starts_with(last)) {
            kept.push(prefix);
        }
    }
    kept
}

impl TrackingSession {
    /// Waits until other entries have to be tracked, and starts a session for them while this one still reports. So a cache that
    /// comes or goes costs the others no copies. `None` if nothing is left to track, or if changes may have been missed.
    async fn successor(&self, inner: &Arc<Inner>, listeners: &mut HashMap<u64, TrackedEntries>) -> Option<Self> {
        // Caches that come in quick succession share one new connection.
        let earliest = Instant::now() + PAUSES.0;
        while lock(&inner.tracked).is_same(listeners) {
            inner.changed.notified().await;
        }
        sleep_until(earliest).await;
        let wanted = Some(lock(&inner.tracked).listeners.clone()).filter(|wanted| !wanted.is_empty())?;
        let next = start_tracking(inner, &wanted).await.ok()?;
        // These replies arrive after the reports of all changes from before the new session.
        let deadline = Instant::now() + inner.timeout;
        let are_primaries = try_join_all(self.feeds.iter().map(|feed| is_primary(&feed.live, deadline))).await.ok()?;
        // A connection to a server that was replaced is closed.
        let are_open = !self.feeds.iter().any(|feed| feed.live.is_closed());
        let same_servers = are_open && self.are_same(next.feeds.iter().map(|feed| &feed.primary)) && self.owners == next.owners;
        if !same_servers || are_primaries.contains(&false) {
            return None;
        }
        next.extend_trust(inner);
        // In this order, because a listener can return under a new number.
        listeners.iter().filter(|(number, _)| !wanted.contains_key(number)).for_each(|(_, old)| old.listener.doubt());
        wanted.iter().filter(|(number, _)| !listeners.contains_key(number)).for_each(|(_, new)| new.listener.trust());
        *listeners = wanted;
        Some(next)
    }

    /// Lets copies be served until the next reply of a feed is overdue.
    fn extend_trust(&self, inner: &Inner) {
        let Some(heard) = self.feeds.iter().map(|feed| *lock(&feed.heard)).min() else {
            return;
        };
        let listeners: Vec<_> = lock(&inner.tracked).listeners.values().map(|entries| Arc::clone(&entries.listener)).collect();
        for listener in listeners {
            listener.trust_until(heard + CHECK + inner.timeout);
        }
    }

    /// Returns when changes may be missed.
    async fn until_stale(&self, inner: &Inner, changes: &mut Option<watch::Receiver<()>>) {
        let closed = select_all(self.feeds.iter().map(|feed| Box::pin(feed.live.closed())));
        let (mut closed, mut primary_changed) = (pin!(closed), pin!(self.primary_changed(inner)));
        loop {
            tokio::select! {
                _ = &mut closed => return,
                is_replaced = &mut primary_changed => {
                    // A demoted server still serves old values to connected clients. The nodes of a cluster redirect them.
                    if let (true, Topology::One(primary)) = (is_replaced, &inner.topology) {
                        primary.server.reconnect();
                    }
                    return;
                }
                () = Topology::changed(changes) => {
                    if !self.are_same(inner.topology.known_primaries().iter()) {
                        return;
                    }
                }
            }
        }
    }

    /// Returns when one of the servers is no longer a primary, may not be one, or names other primaries. Each is asked separately,
    /// so that a silent one does not hide the others. False if it is only silent.
    async fn primary_changed(&self, inner: &Inner) -> bool {
        let watch = async |feed: &Feed| loop {
            sleep(CHECK).await;
            let asked = Instant::now();
            let deadline = asked + inner.timeout;
            // This limit does not wait for the driver. It bounds stale reads, and a wrong alarm only ends copies.
            match in_time(deadline, pin!(self.is_still_primary(feed, deadline))).await {
                // The reply comes after the reports of all earlier changes.
                Some(Ok(true)) => {
                    *lock(&feed.heard) = asked;
                    self.extend_trust(inner);
                }
                Some(Ok(false)) => return true,
                Some(Err(_)) | None => {
                    feed.live.close();
                    return false;
                }
            }
        };
        let silent_or_replica = select_all(self.feeds.iter().map(|feed| Box::pin(watch(feed))));
        tokio::select! {
            (is_replaced, ..) = silent_or_replica => is_replaced,
            () = self.sentinel_objects() => true,
        }
    }

    /// Whether a server is still a primary and, in a cluster, names the same primaries as before.
    async fn is_still_primary(&self, feed: &Feed, deadline: Instant) -> Result<bool, RequestError> {
        if !is_primary(&feed.live, deadline).await? {
            return Ok(false);
        }
        match &self.owners {
            None => Ok(true),
            Some(agreed) => Ok(owners(&view(feed, deadline).await?) == *agreed),
        }
    }

    /// Returns when a Sentinel no longer names the single server as the primary.
    async fn sentinel_objects(&self) {
        let [Feed { primary, live, .. }] = self.feeds.as_slice() else { return pending().await };
        match (primary.sentinels(), &live.identity().run_id) {
            (Some(sentinels), Some(run_id)) => sentinels.until_one_says(|named| !named.names(run_id), CHECK).await,
            _ => pending().await,
        }
    }

    fn are_same<'a>(&self, mut primaries: impl ExactSizeIterator<Item = &'a Arc<Server>>) -> bool {
        primaries.len() == self.feeds.len()
            && primaries.all(|primary| self.feeds.iter().any(|feed| Arc::ptr_eq(&feed.primary, primary)))
    }
}

/// Whether a server still considers itself a primary. If it does not report its role, it is taken for one.
async fn is_primary(feed: &OpenConnection, deadline: Instant) -> Result<bool, RequestError> {
    Ok(!matches!(Role::of(feed, deadline).await?, Role::Replica))
}

/// The ids of all nodes that have slots, as the nodes of a cluster report them. A primary that is cut off from the other nodes but not from
/// clients does not know that another has taken its place. The others do.
type Owners = BTreeSet<String>;

/// The owners that all of these primaries agree on. Fails if they disagree, or name a node that is not tracked.
async fn agreed_owners(feeds: &[Feed], deadline: Instant) -> Result<Owners, RequestError> {
    let views = try_join_all(feeds.iter().map(|feed| view(feed, deadline))).await?;
    consensus(&views, |shard| feeds.iter().any(|feed| feed.primary.connector.endpoint() == Some(&shard.primary)))
}

async fn view(Feed { primary, live, .. }: &Feed, deadline: Instant) -> Result<Vec<Shard>, RequestError> {
    shards(&live.send(redis::cmd("CLUSTER").arg("SLOTS"), deadline).await?, primary.connector.endpoint())
}

fn owners(view: &[Shard]) -> Owners {
    view.iter().map(|shard| shard.id.clone()).collect()
}

fn consensus(views: &[Vec<Shard>], is_followed: impl Fn(&Shard) -> bool) -> Result<Owners, RequestError> {
    let disagree = || RequestError::Unreachable("the nodes do not agree on the owners of the slots".into());
    let mut all = views.iter().map(|view| owners(view));
    let first = all.next().ok_or_else(disagree)?;
    // Nodes can be configured to announce different addresses. At least the node that the map is from announces those that are
    // tracked.
    let known = views.iter().any(|view| view.iter().all(&is_followed));
    if known && all.all(|other| other == first) { Ok(first) } else { Err(disagree()) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use crate::store::address::Endpoint;

    use super::*;

    #[test]
    fn tracking_omits_prefixes_that_begin_with_another() {
        assert_eq!(outermost(["b:", "a:b:", "a:", "a:", "ab:"].into_iter()), ["a:", "ab:", "b:"]);
        assert_eq!(outermost(["", "a:"].into_iter()), [""]);
        assert!(outermost(std::iter::empty()).is_empty());
    }

    /// A node's view of the slot owners: their ids and announced hosts.
    fn view(nodes: &[(&str, &str)]) -> Vec<Shard> {
        let shard = |(id, host): &(&str, &str)| Shard {
            slots: 0..=0,
            primary: Endpoint { host: (*host).into(), port: 1 },
            id: (*id).into(),
            replicas: Vec::new(),
            replica_ids: Vec::new(),
        };
        nodes.iter().map(shard).collect()
    }

    #[test]
    fn tracking_needs_nodes_that_agree_on_tracked_owners() {
        let followed = |shard: &Shard| ["a", "b"].contains(&shard.primary.host.as_str());
        let of = |views: &[Vec<Shard>]| consensus(views, followed).ok().map(|owners| owners.into_iter().collect::<Vec<_>>());
        let both = view(&[("1", "a"), ("2", "b"), ("1", "a")]);
        assert_eq!(of(&[both.clone(), both.clone()]).unwrap(), ["1", "2"]);
        let replaced = view(&[("1", "a"), ("3", "c")]);
        assert_eq!(of(&[both.clone(), replaced.clone()]), None, "one of them has not heard of it");
        assert_eq!(of(&[replaced.clone(), replaced]), None, "one is not followed");
        let other_names = view(&[("1", "x"), ("2", "y")]);
        assert_eq!(of(&[other_names.clone(), both]).unwrap(), ["1", "2"], "one calls them by other names");
        assert_eq!(of(&[other_names]), None);
        assert_eq!(of(&[]), None);
    }
}
