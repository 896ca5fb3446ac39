//! One server: who it is, all connections to it, and its state.
//!
//! Every connection is opened here, and says whom it has reached before it is used. So all of them lead to the same server, and
//! move together when the address leads to another. The rules are in [`state`], and the work in the background is in [`probes`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use super::connection::backlog::{Backlog, Lane, Turn};
use super::connection::connector::{Connector, Purpose};
use super::connection::request_error::RequestError;
use super::connection::{Connection, OpenConnection, Opened, Path, PushHandler};
use super::metrics;
use super::sentinel::Sentinels;
use super::topology::survey::Survey;
use crate::store::sending::in_queue;
use crate::telemetry::fallback::Fallback;
use crate::util::lock;

pub(super) mod probes;
mod state;

pub(super) use state::WriteAdmission;
use state::{Arrival, Condition, ServerState};

/// A server that an address, the Sentinels or a cluster name.
#[derive(derive_more::Debug)]
#[debug("Server({connector:?})")]
pub(crate) struct Server {
    pub(crate) connector: Connector,
    /// How long a reply may take.
    timeout: Duration,
    authority: Authority,
    /// For the callers, and for renewals.
    requests: [Requests; 2],
    locks: Connection,
    /// Whether requests for locks take that connection.
    are_locks_apart: AtomicBool,
    subscriptions: Connection,
    /// For `WAIT`, which blocks its connection: one for the callers, and one for renewals.
    waits: [Connection; 2],
    /// What is known about its replicas.
    pub(crate) survey: Survey,
    known: Mutex<Known>,
    /// Whether its condition is another than up. Most requests read only this.
    has_trouble: AtomicBool,
    is_probed: AtomicBool,
    follower: OnceLock<AbortHandle>,
}

/// Who can tell that another server has taken the place of this one.
pub(crate) enum Authority {
    /// The address of the store, by where a new connection leads.
    Address,
    /// These Sentinels.
    Sentinels(Arc<Sentinels>),
    /// The other nodes of its cluster, which this function asks.
    Cluster(Box<dyn Fn() + Send + Sync>),
    /// Nobody: it is a replica or a Sentinel.
    None,
}

/// A connection for requests, and the callers that wait for it.
struct Requests {
    connection: Connection,
    /// One for each [`Lane`].
    backlogs: [Backlog; 3],
}

/// The state and the connections are under one lock, so that no connection to a former server is overlooked.
#[derive(Default)]
struct Known {
    state: ServerState,
    connections: Vec<Weak<OpenConnection>>,
    /// Until when locks take the shared connection, because theirs could not be opened.
    locks_shared_until: Option<Instant>,
}

impl Server {
    /// Not connected yet. A reply may take `timeout`.
    pub(crate) fn new(connector: Connector, timeout: Duration, authority: Authority) -> Arc<Self> {
        let home = connector.home().clone();
        let backlog = |_| Backlog::new(home.clone());
        let requests = |path| Requests { connection: Connection::new(path, &home), backlogs: std::array::from_fn(backlog) };
        Arc::new(Self {
            connector,
            timeout,
            authority,
            requests: [Path::Shared, Path::Renewals].map(requests),
            locks: Connection::new(Path::Locks, &home),
            are_locks_apart: AtomicBool::new(false),
            subscriptions: Connection::new(Path::Shared, &home),
            waits: [Path::Shared, Path::Renewals].map(|path| Connection::new(path, &home)),
            survey: Survey::default(),
            known: Mutex::default(),
            has_trouble: AtomicBool::new(false),
            is_probed: AtomicBool::new(false),
            follower: OnceLock::new(),
        })
    }

    /// The Sentinels that name it, if there are any.
    pub(crate) fn sentinels(&self) -> Option<&Arc<Sentinels>> {
        if let Authority::Sentinels(sentinels) = &self.authority { Some(sentinels) } else { None }
    }

    /// The connection for requests, if it is open.
    pub(crate) fn open(&self, path: Path) -> Option<Arc<OpenConnection>> {
        self.connection(path).open()
    }

    /// A connection for the requests of callers, if one is open.
    pub(crate) fn open_for_callers(&self) -> Option<Arc<OpenConnection>> {
        self.open(Path::Shared).or_else(|| self.locks.open())
    }

    /// Whether the shared connection has an abandoned write of an entry. If so, that connection goes on although its runtime idles.
    pub(crate) fn drives_abandoned_entry_write(&self) -> bool {
        let has_write = self.open(Path::Shared).is_some_and(|live| live.socket.has_abandoned_entry_write());
        if has_write {
            self.connector.home().leave_idle_runtime();
        }
        has_write
    }

    fn connection(&self, path: Path) -> &Connection {
        if self.is_apart(path) { &self.locks } else { &path.of(&self.requests).connection }
    }

    fn is_apart(&self, path: Path) -> bool {
        path == Path::Locks && self.are_locks_apart.load(Ordering::Relaxed)
    }

    /// Gives locks their own connection if requests for entries are on their way, and returns whether they have it. They keep it,
    /// so that their requests stay in order.
    pub(crate) fn keep_locks_apart(&self) -> bool {
        if !self.is_apart(Path::Locks)
            && Path::Shared.of(&self.requests).backlogs.iter().any(Backlog::is_in_use)
            && lock(&self.known).locks_shared_until < Some(Instant::now())
        {
            self.are_locks_apart.store(true, Ordering::Relaxed);
        }
        self.is_apart(Path::Locks)
    }

    /// The number of the connection that a request sent now would use.
    pub(crate) fn number(&self, path: Path) -> u64 {
        self.connection(path).number()
    }

    /// The connection for requests, opened if needed.
    pub(crate) async fn connect(self: &Arc<Self>, path: Path, deadline: Instant) -> Opened {
        if self.is_apart(path)
            && let Some(shared) = self.open(Path::Shared)
        {
            // A server can serve open connections and refuse new ones.
            match self.connect_beside(&shared, deadline).await {
                Some(Ok(live)) => return Ok(live),
                other => {
                    tracing::debug!(fault = ?other.and_then(Result::err), "no connection for locks yet: using the shared one");
                }
            }
            Fallback::SharedLockRequest.count();
            lock(&self.known).locks_shared_until = Some(Instant::now() + self.timeout);
            self.are_locks_apart.store(false, Ordering::Relaxed);
        }
        self.connect_by(self.connection(path), None, deadline).await
    }

    /// The connection for locks. `None` if it is slow to open; the attempt continues then.
    async fn connect_beside(self: &Arc<Self>, shared: &OpenConnection, deadline: Instant) -> Option<Opened> {
        let (server, progress, began) = (Arc::clone(self), shared.socket.progress(), Instant::now());
        let dial = move |number| server.dial_at_home(number).boxed();
        match self.locks.connect(deadline.min(began + self.timeout / 8), dial.clone()).await {
            // Only a server that answers is worth more time. With a silent one, the wait would add to the request's time-out.
            None if shared.socket.progress() != progress => {
                self.locks.connect(deadline.min(began + self.timeout / 2), dial).await
            }
            opened => opened,
        }
    }

    /// The connection for `WAIT`, if it is open.
    pub(crate) fn open_for_wait(&self, path: Path) -> Option<Arc<OpenConnection>> {
        path.of(&self.waits).open()
    }

    /// The connection for `WAIT`, opened if needed.
    pub(crate) async fn connect_for_wait(self: &Arc<Self>, path: Path, deadline: Instant) -> Opened {
        self.connect_by(path.of(&self.waits), None, deadline).await
    }

    /// The connection for subscriptions, opened if needed. A new one gives its messages to `on_push`.
    pub(crate) async fn connect_subscriptions(self: &Arc<Self>, on_push: PushHandler, deadline: Instant) -> Opened {
        self.connect_by(&self.subscriptions, Some(on_push), deadline).await
    }

    /// A new connection for tracking, which lasts as long as the caller keeps it.
    pub(crate) async fn connect_tracking(self: &Arc<Self>, on_push: PushHandler, deadline: Instant) -> Opened {
        self.connect_by(&Connection::new(Path::Shared, self.connector.home()), Some(on_push), deadline).await
    }

    async fn connect_by(self: &Arc<Self>, connection: &Connection, on_push: Option<PushHandler>, deadline: Instant) -> Opened {
        let server = Arc::clone(self);
        let dial = move |number| server.dial(number, Purpose { on_push, ..Purpose::default() }).boxed();
        connection.connect(deadline, dial).await.unwrap_or_else(|| Err(self.connector.too_slow(self.timeout)))
    }

    /// Opens a connection that the home drives, also for a caller on the threads for guests or renewals.
    async fn dial_at_home(self: Arc<Self>, number: u64) -> Opened {
        let dial = Arc::clone(&self).dial(number, Purpose::default());
        let Some(home) = self.connector.home().present().filter(|home| home.id() != Handle::current().id()) else {
            return dial.await;
        };
        let dialed = timeout(self.timeout, home.spawn(dial)).await;
        dialed.ok().and_then(Result::ok).unwrap_or_else(|| Err(self.connector.too_slow(self.timeout)))
    }

    /// Opens a connection, and compares whom it has reached with the server of the others.
    async fn dial(self: Arc<Self>, number: u64, purpose: Purpose) -> Opened {
        let (attempt, preferred) = {
            let state = &mut lock(&self.known).state;
            (state.begin_attempt(), state.identity().and_then(|identity| identity.peer))
        };
        let listens = purpose.on_push.is_some();
        let dialed = self.connector.connect(&Purpose { preferred, ..purpose }).await?;
        let live = OpenConnection::new(dialed, number, self.timeout, self.connector.home().clone());
        let has_primary = self.open_for_callers().is_some_and(|shared| !shared.identity().is_replica);
        let arrival = self.change(|Known { state, connections, .. }| {
            let arrival = state.connected(attempt, live.identity(), has_primary, Instant::now());
            if arrival == Arrival::Moved {
                // What the former server has yet to say must not grant or end a lock.
                connections.drain(..).filter_map(|other| other.upgrade()).for_each(|other| other.reset());
            }
            connections.retain(|other| other.strong_count() > 0);
            connections.push(Arc::downgrade(&live));
            arrival
        });
        let server = &self.connector.target;
        match arrival {
            Arrival::Same => {}
            Arrival::Moved => tracing::info!(%server, "another server answers at this address: all connections move to it"),
            Arrival::Stray => return Err(RequestError::Lost(format!("{server} has led to another server than the one in use"))),
        }
        if listens {
            live.keep_alive();
        }
        probes::follow(&self);
        Ok(live)
    }

    /// Makes all requests and listeners take new connections, because the server may no longer be the primary.
    pub(crate) fn reconnect(&self) {
        for live in self.connections() {
            live.close();
        }
    }

    fn connections(&self) -> Vec<Arc<OpenConnection>> {
        lock(&self.known).connections.iter().filter_map(Weak::upgrade).filter(|live| !live.is_closed()).collect()
    }

    /// Waits until this many requests may be sent. Also returns from when their time counts: a backlog costs them none, unless it
    /// came from an outage.
    pub(crate) async fn turn(self: &Arc<Self>, path: Path, lane: Lane, requests: usize) -> (Turn<'_>, Instant) {
        let (backlog, arrived) = (&path.of(&self.requests).backlogs[lane as usize], Instant::now());
        if let Some(turn) = backlog.free_turn(requests) {
            return (turn, arrived);
        }
        let server = Arc::downgrade(self);
        let barrier = move || {
            let server = server.upgrade();
            async move {
                let Some(server) = server else { return };
                if let Ok(live) = server.connect(path, Instant::now() + server.timeout).await {
                    let _ = live.send(&redis::cmd("PING"), Instant::now() + server.timeout).await;
                }
            }
            .boxed()
        };
        // Boxed, because nearly all calls do not need it.
        let turn = in_queue(Box::pin(backlog.turn(requests, barrier))).await;
        (turn, if self.is_down() { arrived } else { Instant::now() })
    }

    pub(crate) fn has_waiting_claims(&self, path: Path) -> bool {
        path.of(&self.requests).backlogs[Lane::Claims as usize].has_waiters()
    }

    pub(crate) fn is_down(&self) -> bool {
        self.has_trouble.load(Ordering::Relaxed) && matches!(lock(&self.known).state.condition(), Condition::Down { .. })
    }

    /// The error with which this many requests that began at `begun` fail at once, if the server is down.
    pub(crate) fn refusal(self: &Arc<Self>, begun: Instant, requests: usize) -> Option<RequestError> {
        let fault = lock(&self.known).state.refusal(begun, Instant::now(), &self.connector.target)?;
        metrics::refused(&self.connector.target, requests);
        probes::recover(self);
        Some(fault)
    }

    /// Whether to send a write that began at `begun`.
    pub(crate) fn admit_write(&self, begun: Instant) -> WriteAdmission {
        if self.has_trouble.load(Ordering::Relaxed) { lock(&self.known).state.admit_write(begun) } else { WriteAdmission::Sent }
    }

    /// Records a request that could not be sent, or got no sign of life.
    pub(crate) fn failed(self: &Arc<Self>, fault: &RequestError) {
        metrics::failed(&self.connector.target, fault);
        // A server can serve open connections and refuse new ones.
        if self.open(Path::Shared).is_none() {
            self.change(|known| known.state.failed(fault, Instant::now()));
        }
    }

    /// Records a request that has run out of time. `is_silent` if the server gave no sign of life either.
    pub(crate) fn timed_out(self: &Arc<Self>, is_silent: bool) {
        let fault = RequestError::TimedOut(self.timeout);
        if is_silent { self.failed(&fault) } else { metrics::failed(&self.connector.target, &fault) }
    }

    /// Whether to wait for the end of a temporary state that the server has just reported.
    pub(crate) fn waits(&self) -> bool {
        lock(&self.known).state.waits(Instant::now(), self.timeout)
    }

    /// Whether there ever was a connection.
    pub(crate) fn was_connected(&self) -> bool {
        lock(&self.known).state.identity().is_some()
    }

    /// When it was last started again, as far as that is known.
    pub(crate) fn restarted_at(&self) -> Option<Instant> {
        lock(&self.known).state.restarted_at()
    }

    /// Applies an event, and acts on a new condition.
    fn change<T>(self: &Arc<Self>, event: impl FnOnce(&mut Known) -> T) -> T {
        let (mut known, server) = (lock(&self.known), &self.connector.target);
        let before = known.state.condition().clone();
        let outcome = event(&mut known);
        let after = known.state.condition();
        match (&before, after) {
            (Condition::Down { .. }, Condition::Down { .. }) => {}
            (_, Condition::Down { why, .. }) => {
                metrics::down(server, true);
                tracing::warn!(%server, %why, "a server of the store is down: reconnecting in the background");
            }
            (Condition::Down { since, .. }, _) => {
                metrics::down(server, false);
                tracing::info!(%server, downtime = ?since.elapsed(), "the server of the store is up again");
            }
            (Condition::Up, Condition::WritesPaused { .. }) => tracing::warn!(%server, "a server of the store holds back writes"),
            _ => {}
        }
        self.has_trouble.store(!matches!(after, Condition::Up), Ordering::SeqCst);
        drop(known);
        probes::recover(self);
        outcome
    }
}

impl Drop for Server {
    /// A node that has left the cluster no longer counts as down.
    fn drop(&mut self) {
        if let Some(follower) = self.follower.get() {
            follower.abort();
        }
        if self.is_down() {
            let server = &self.connector.target;
            metrics::down(server, false);
            tracing::info!(%server, "a server that was down is no longer needed: another has taken over, or the store was closed");
        }
    }
}
