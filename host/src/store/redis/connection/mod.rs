//! A connection to one server that is shared by all callers and opened again when it is lost.

use std::fmt;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, PushInfo, PushKind, Value};
use tokio::sync::Notify;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use super::metrics;
use crate::clock::millis;
use crate::fallback::Fallback;
use crate::store::address::Endpoint;

pub(super) mod backlog;
pub(super) mod connector;
mod credentials;
pub(super) mod deadline;
pub(super) mod health;
mod login;
pub(super) mod request_error;
mod socket;
mod stream;
mod tls;
mod write_pause;

use backlog::{Backlog, Lane};
use connector::{Connector, Dialed};
use deadline::{BackgroundTask, own_delay};
use health::ServerHealth;
use request_error::RequestError;
use socket::{InFlight, Socket};
use write_pause::WritePause;

/// How long a connection may be idle, in ms, before it is checked: firewalls and load balancers forget idle connections after some
/// minutes without notice.
const IDLE: u64 = 30_000;

/// The precision of the time of the last request, in ms. Recording it each time would be slow where all threads use the same
/// connection.
const GRAIN: u64 = 1_000;

/// A connection to one server that is opened when it is needed. At most one is open or being opened at a time.
pub(super) struct Connection {
    connector: Connector,
    on_push: Option<PushHandler>,
    monitor: Option<ConnectionMonitor>,
    timeout: Duration,
    state: RwLock<State>,
    /// The number of the last attempt to connect.
    number: AtomicU64,
    /// Used only if there is no connection or no reply.
    health: Mutex<ServerHealth>,
    /// Whether there ever was a connection.
    reached: AtomicBool,
    write_pause: Arc<WritePause>,
    calls: Backlog,
    claims: Backlog,
}

/// How many of them were made. Each numbers its attempts in a range of its own.
static CONNECTIONS: AtomicU64 = AtomicU64::new(0);

/// Handles push messages of a connection. It must not block.
pub(super) type PushHandler = Arc<dyn Fn(&PushInfo, &ClosedFlag) + Send + Sync>;

/// Returns when a connection should take no more requests. It runs as long as the connection and must not keep it open.
pub(super) type ConnectionMonitor = Arc<dyn Fn(Arc<OpenConnection>) -> BoxFuture<'static, ()> + Send + Sync>;

/// An attempt to connect that many callers can wait for.
type Attempt = Shared<BoxFuture<'static, Result<Arc<OpenConnection>, RequestError>>>;

enum State {
    Idle,
    /// The attempt, when it began, and the task that makes it.
    Opening(Attempt, Instant, Arc<BackgroundTask>),
    Open(Arc<OpenConnection>),
}

/// A connection that is open, or was a moment ago.
pub(super) struct OpenConnection {
    connection: MultiplexedConnection,
    socket: Arc<Socket>,
    endpoint: Endpoint,
    number: u64,
    closed: Arc<ClosedFlag>,
    timeout: Duration,
    /// See [`overdue_after`].
    overdue_after: Duration,
    opened: Instant,
    /// When the last request was sent, in ms after opening.
    used: AtomicU64,
    /// Whether a late reply is being investigated.
    examined: AtomicBool,
    /// Set when the server answers over another connection but not over this one.
    silent: ClosedFlag,
}

/// Whether a connection can no longer be used.
#[derive(Default)]
pub(super) struct ClosedFlag {
    flag: AtomicBool,
    notify: Notify,
    /// The socket to retire before any request takes another connection.
    socket: OnceLock<Arc<Socket>>,
}

/// What a request does, as far as it matters when its reply is late.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It reads little, and can be sent again over another connection.
    Reads,
    /// It reads so much that it may just be slow.
    ReadsMuch,
    /// It must not arrive after later requests.
    Writes,
}

impl Connection {
    /// Not connected yet. `timeout` is how long a reply may take. It is used in error messages only: callers bring deadlines.
    pub(super) fn new(connector: Connector, timeout: Duration, on_push: Option<PushHandler>) -> Self {
        let number = AtomicU64::new(CONNECTIONS.fetch_add(1, Ordering::Relaxed) << 32);
        let (state, health, reached) = (RwLock::new(State::Idle), Mutex::default(), AtomicBool::new(false));
        let (write_pause, calls, claims) = (Arc::default(), Backlog::default(), Backlog::default());
        Self { connector, on_push, monitor: None, timeout, state, number, health, reached, write_pause, calls, claims }
    }

    /// The same, with a monitor that decides when an open connection has to be replaced.
    pub(super) fn with_monitor(mut self, monitor: Option<ConnectionMonitor>) -> Self {
        self.monitor = monitor;
        self
    }

    /// How it connects.
    pub(super) fn connector(&self) -> &Connector {
        &self.connector
    }

    /// The health of the server.
    pub(super) fn health(&self) -> MutexGuard<'_, ServerHealth> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The requests for entries that wait for their turn.
    pub(super) fn backlog(&self, lane: Lane) -> &Backlog {
        match lane {
            Lane::Calls => &self.calls,
            Lane::Claims => &self.claims,
        }
    }

    /// Whether there ever was a connection.
    pub(super) fn was_connected(&self) -> bool {
        self.reached.load(Ordering::Relaxed)
    }

    /// Records that the server answered a check.
    pub(super) fn answered(&self) {
        let downtime = self.health().answered(Instant::now());
        if let Some(downtime) = downtime {
            let server = &self.connector.target;
            metrics::down(server, false);
            tracing::info!(%server, ?downtime, "the server of the store is up again");
        }
    }

    /// The connection, if it is open.
    pub(super) fn open(&self) -> Option<Arc<OpenConnection>> {
        match &*self.state.read().unwrap_or_else(PoisonError::into_inner) {
            State::Open(live) if !live.closed.is() => Some(live.clone()),
            _ => None,
        }
    }

    /// Gives the connection up if the server has closed it. A request that cannot be repeated would fail there for no reason.
    pub(super) fn close_if_ended(&self) {
        if let Some(live) = self.open().filter(|live| live.socket.has_ended()) {
            live.close();
        }
    }

    /// The number of the connection that a request sent now would use. If it is not open, that is the number of the next attempt.
    /// No two connections have the same.
    pub(super) fn number(&self) -> u64 {
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        let number = self.number.load(Ordering::Relaxed);
        match &*state {
            State::Open(live) if !live.closed.is() => live.number,
            State::Opening(attempt, ..) if is_under_way(attempt) => number,
            _ => number + 1,
        }
    }

    /// The connection, opened if needed. All callers wait for the same attempt, which continues if they give up.
    pub(super) async fn connect(&self, deadline: Instant) -> Result<Arc<OpenConnection>, RequestError> {
        if let Some(live) = self.open() {
            return Ok(live);
        }
        let begun = Instant::now();
        loop {
            let (attempt, since, task) = self.attempt();
            let opened = task.in_time(deadline, pin!(attempt)).await;
            let opened = opened.unwrap_or_else(|_| Err(self.connector.too_slow(self.timeout)));
            self.conclude();
            // The failure of an earlier attempt does not tell whether a new one would fail.
            if opened.is_ok() || since >= begun || Instant::now() >= deadline {
                return opened;
            }
        }
    }

    /// After how long an attempt counts as stuck because its runtime has stopped.
    fn stuck(&self) -> Duration {
        self.timeout.saturating_mul(3).max(Duration::from_secs(30))
    }

    /// Stores the result of the attempt.
    fn conclude(&self) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        if let State::Opening(attempt, ..) = &*state
            && let Some(done) = attempt.peek()
        {
            self.reached.fetch_or(done.is_ok(), Ordering::Relaxed);
            *state = done.clone().map_or(State::Idle, State::Open);
        }
    }

    /// The current attempt, or a new one, when it began, and its task.
    fn attempt(&self) -> (Attempt, Instant, Arc<BackgroundTask>) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        match &*state {
            State::Open(live) if !live.closed.is() => {
                return (std::future::ready(Ok(live.clone())).boxed().shared(), Instant::now(), Arc::default());
            }
            State::Opening(attempt, since, task) if is_under_way(attempt) && since.elapsed() < self.stuck() => {
                return (attempt.clone(), *since, task.clone());
            }
            _ => {}
        }
        let number = self.number.fetch_add(1, Ordering::Relaxed) + 1;
        let (connector, on_push, timeout) = (self.connector.clone(), self.on_push.clone(), self.timeout);
        let monitor = self.monitor.clone();
        if matches!(*state, State::Open(_)) {
            Fallback::Reconnect.count();
        }
        // A task of its own, because the first caller may be gone before the others have their answer.
        let task = Arc::new(BackgroundTask::on(self.connector.runtime()));
        let own = task.clone();
        let opened = self.connector.spawn(async move {
            let live = own.run(OpenConnection::open(&connector, number, timeout, on_push)).await?;
            if let Some(monitor) = monitor {
                tokio::spawn(watch_over(live.closed.clone(), monitor(live.clone())));
            }
            Ok(live)
        });
        let attempt = async move {
            opened.await.unwrap_or_else(|why| Err(RequestError::Unreachable(format!("the attempt to connect ended: {why}"))))
        };
        let attempt = attempt.boxed().shared();
        let since = Instant::now();
        *state = State::Opening(attempt.clone(), since, task.clone());
        (attempt, since, task)
    }
}

impl OpenConnection {
    async fn open(
        connector: &Connector,
        number: u64,
        timeout: Duration,
        on_push: Option<PushHandler>,
    ) -> Result<Arc<Self>, RequestError> {
        let closed = Arc::new(ClosedFlag::default());
        let on_drop = CloseOnDrop(closed.clone());
        let handler = on_push.clone();
        let Dialed { connection, socket, endpoint } = connector
            .connect(Arc::new(move |push| {
                if push.kind == PushKind::Disconnection {
                    on_drop.closed().close();
                } else if let Some(handler) = &handler {
                    handler(&push, on_drop.closed());
                }
            }))
            .await?;
        closed.socket.get_or_init(|| socket.clone());
        let overdue_after = overdue_after(timeout);
        let (opened, used, examined, silent) = (Instant::now(), AtomicU64::new(0), AtomicBool::new(false), ClosedFlag::default());
        let live = Arc::new(Self {
            connection,
            socket,
            endpoint,
            number,
            closed,
            timeout,
            overdue_after,
            opened,
            used,
            examined,
            silent,
        });
        if on_push.is_some() {
            tokio::spawn(keep_alive(Arc::downgrade(&live), live.closed.clone()));
        }
        Ok(live)
    }

    /// The number that identifies it among all connections of this process.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// The server that it is connected to.
    pub(super) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Sends one command and waits for its reply, which may be an error reply.
    pub(super) async fn send(&self, command: &Cmd, deadline: Instant) -> Result<Value, RequestError> {
        self.settle(self.socket.driver.in_time(deadline, pin!(self.reply_to(command))).await)
    }

    /// Sends many commands at once and waits for all replies.
    pub(super) async fn send_all(&self, commands: &Pipeline, deadline: Instant) -> Result<Vec<Value>, RequestError> {
        self.send_expecting(commands, commands.len(), deadline).await
    }

    /// The same for commands of which only `count` have a reply.
    pub(super) async fn send_expecting(
        &self,
        commands: &Pipeline,
        count: usize,
        deadline: Instant,
    ) -> Result<Vec<Value>, RequestError> {
        let (mut replies, mut deadline) = (pin!(self.replies_to(commands, count)), deadline);
        // The same first timer as for other requests: tokio wakes its driver by a system call for each one that is shorter.
        let overdue = Instant::now() + self.overdue_after;
        if overdue < deadline {
            if let Ok(replies) = timeout_at(overdue, replies.as_mut()).await {
                return self.settle(Ok(replies));
            }
            deadline += own_delay(overdue);
        }
        self.settle(self.socket.driver.in_time(deadline, replies).await)
    }

    /// Like [`Self::send`], for a request that began at `begun` and has the full time for its reply. A late reply is investigated
    /// in the background. If the connection is the cause, a read-only command is sent again over a new one, and the first answer
    /// counts.
    pub(super) async fn ask(
        self: &Arc<Self>,
        owner: &Arc<Connection>,
        command: &Cmd,
        begun: Instant,
        effect: Effect,
    ) -> Result<Value, RequestError> {
        let request = self.begin(owner, effect);
        let mut reply = pin!(self.reply_to(command));
        let overdue = Instant::now().max(begun + self.overdue_after);
        if let Ok(reply) = timeout_at(overdue, reply.as_mut()).await {
            return self.settle(Ok(reply)).inspect(|_| request.answered());
        }
        let deadline = begun + self.timeout + own_delay(overdue);
        let again = async |live: Arc<Self>| live.send(command, deadline).await;
        // Boxed, because nearly all replies come much earlier.
        Box::pin(self.late(owner, request, reply, deadline, (effect == Effect::Reads).then_some(again))).await
    }

    /// The same for many commands at once. They are sent at `sent` and have until `deadline`.
    pub(super) async fn ask_all(
        self: &Arc<Self>,
        owner: &Arc<Connection>,
        commands: &Pipeline,
        (sent, deadline): (Instant, Instant),
        effect: Effect,
    ) -> Result<Vec<Value>, RequestError> {
        let request = self.begin(owner, effect);
        let mut replies = pin!(self.replies_to(commands, commands.len()));
        let overdue = deadline.min(sent + self.overdue_after).max(sent);
        if let Ok(replies) = timeout_at(overdue, replies.as_mut()).await {
            return self.settle(Ok(replies)).inspect(|_| request.answered());
        }
        let deadline = deadline + own_delay(overdue);
        let again = async |live: Arc<Self>| live.send_all(commands, deadline).await;
        Box::pin(self.late(owner, request, replies, deadline, (effect == Effect::Reads).then_some(again))).await
    }

    async fn reply_to(&self, command: &Cmd) -> redis::RedisResult<Value> {
        let mut connection = self.connection.clone();
        self.socket.unless_driver_ended(pin!(connection.send_packed_command(command))).await
    }

    async fn replies_to(&self, commands: &Pipeline, count: usize) -> redis::RedisResult<Vec<Value>> {
        let mut connection = self.connection.clone();
        self.socket.unless_driver_ended(pin!(connection.send_packed_commands(commands, 0, count))).await
    }

    /// Records a request that is about to be sent.
    fn begin(self: &Arc<Self>, owner: &Arc<Connection>, effect: Effect) -> InFlight<'_> {
        // Callers with short time-outs of their own give up before any reply is late, and would never notice paused writes.
        if self.socket.has_abandoned_write() {
            self.examine(owner, Instant::now() + self.timeout);
        }
        self.socket.request(effect == Effect::Writes)
    }

    /// Waits for a late reply.
    async fn late<T>(
        self: &Arc<Self>,
        owner: &Arc<Connection>,
        request: InFlight<'_>,
        reply: Pin<&mut impl Future<Output = redis::RedisResult<T>>>,
        deadline: Instant,
        again: Option<impl AsyncFnOnce(Arc<Self>) -> Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        self.examine(owner, deadline);
        let progress = self.socket.progress();
        let reply = pin!(async { reply.await.inspect(|_| request.answered()) });
        match self.first_reply(owner, reply, deadline, again).await {
            // Another request has timed out a moment earlier, and closed the socket.
            Err(RequestError::Lost(_)) if Instant::now() + self.timeout / 10 >= deadline => {
                Err(RequestError::TimedOut(self.timeout))
            }
            Err(fault @ RequestError::TimedOut(_)) if self.socket.progress() != progress => {
                // The link is too slow for this request, but the server is not down.
                owner.answered();
                Err(fault)
            }
            reply => reply,
        }
    }

    /// The reply, or that to the same request over a new connection if this one is silent.
    async fn first_reply<T>(
        self: &Arc<Self>,
        owner: &Arc<Connection>,
        mut reply: Pin<&mut impl Future<Output = redis::RedisResult<T>>>,
        deadline: Instant,
        again: Option<impl AsyncFnOnce(Arc<Self>) -> Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        let Some(again) = again else { return self.settle(self.socket.driver.in_time(deadline, reply).await) };
        tokio::select! {
            biased;
            reply = self.socket.driver.in_time(deadline, reply.as_mut()) => return self.settle(reply),
            () = self.silent.wait() => {}
        }
        let mut second = pin!(async { again(owner.connect(deadline).await?).await });
        let mut first = pin!(self.socket.driver.in_time(deadline, reply));
        tokio::select! {
            reply = first.as_mut() => match self.settle(reply) {
                // The second has the same deadline. It has to close its connection too, or requests would wait behind its reply.
                Err(fault @ RequestError::TimedOut(_)) => second.await.or(Err(fault)),
                reply => reply,
            },
            reply = second.as_mut() => match reply {
                Ok(reply) => Ok(reply),
                Err(_) => self.settle(first.await),
            },
        }
    }

    /// Finds out in the background why a reply is late: whether the server still answers, and whether it does over this connection.
    /// If it does not, requests use another connection.
    fn examine(self: &Arc<Self>, owner: &Arc<Connection>, deadline: Instant) {
        if self.examined.swap(true, Ordering::AcqRel) {
            return;
        }
        let (live, connector, owner) = (Arc::clone(self), &owner.connector, Arc::clone(owner));
        connector.spawn(async move {
            if live.is_alive(deadline).await {
                owner.answered();
                live.examined.store(false, Ordering::Release);
            } else if owner.connect(Instant::now() + live.timeout).await.is_ok() {
                owner.answered();
                live.silent.close();
                drop(live);
                owner.probe_writes(deadline).await;
            }
        });
    }

    /// Whether it answers a `PING`, or bytes move until it is closed for another reason. Otherwise it takes no more requests.
    async fn is_alive(&self, deadline: Instant) -> bool {
        let ping = redis::cmd("PING");
        let mut reply = pin!(self.reply_to(&ping));
        loop {
            let progress = self.socket.progress();
            match self.socket.driver.in_time(Instant::now() + self.overdue_after, reply.as_mut()).await {
                // The reply is behind large values.
                Err(_) if self.socket.progress() != progress => {
                    if self.closed.is() {
                        return true;
                    }
                }
                // Replacing it would reset its socket, and fail other writes that still have time.
                Err(_) if self.socket.has_abandoned_write() && Instant::now() < deadline => {}
                reply => return self.settle(reply).is_ok(),
            }
        }
    }

    /// Whether the connection was idle for so long before `now` that its other end may be gone.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        let now = millis(now.saturating_duration_since(self.opened));
        let since = now.saturating_sub(self.used.load(Ordering::Relaxed));
        if (GRAIN..IDLE).contains(&since) {
            self.used.store(now, Ordering::Relaxed);
        }
        since >= IDLE
    }

    /// Whether the other end is still there. If it does not answer soon, the connection takes no more requests.
    pub(super) async fn is_there(&self) -> bool {
        let now = Instant::now();
        let answers = self.send(&redis::cmd("PING"), now + self.overdue_after).await.is_ok();
        if answers {
            self.used.store(millis(now.saturating_duration_since(self.opened)), Ordering::Relaxed);
        }
        answers
    }

    /// How long it has been open.
    pub(super) fn age(&self) -> Duration {
        self.opened.elapsed()
    }

    /// The other end of a late connection may be gone, so the next caller opens a new one. Callers that still wait for a reply keep
    /// this one.
    fn settle<T>(&self, reply: Result<redis::RedisResult<T>, Elapsed>) -> Result<T, RequestError> {
        let fault = match reply {
            Ok(Ok(reply)) => return Ok(reply),
            Ok(Err(error)) => RequestError::Lost(error.to_string()),
            Err(_) => RequestError::TimedOut(self.timeout),
        };
        self.closed.close();
        Err(fault)
    }

    /// Makes it take no more requests.
    pub(super) fn close(&self) {
        self.closed.close();
    }

    /// Returns when the connection can no longer be used.
    pub(super) async fn closed(&self) {
        self.closed.wait().await;
    }
}

/// After how long a reply is late that may take `timeout`: well before the time is over, so that some is left, but not so early
/// that a busy machine may be the cause.
pub(super) fn overdue_after(timeout: Duration) -> Duration {
    const LIMITS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(1));
    (timeout / 4).clamp(LIMITS.0, LIMITS.1).min(timeout)
}

/// Whether an attempt is in progress, or has led to an open connection.
fn is_under_way(attempt: &Attempt) -> bool {
    !attempt.peek().is_some_and(|done| done.as_ref().map_or(true, |live| live.closed.is()))
}

/// Sends a `PING` now and then: a subscribed connection only listens, so nothing else would notice that its other end is gone.
async fn keep_alive(live: std::sync::Weak<OpenConnection>, closed: Arc<ClosedFlag>) {
    const PAUSE: Duration = Duration::from_secs(3);
    let ping = redis::cmd("PING");
    loop {
        tokio::select! {
            () = closed.wait() => return,
            () = tokio::time::sleep(PAUSE) => {}
        }
        let Some(live) = live.upgrade() else { return };
        if live.send(&ping, Instant::now() + live.timeout).await.is_err() {
            return;
        }
    }
}

/// Closes a connection when its monitor returns.
async fn watch_over(closed: Arc<ClosedFlag>, monitor: BoxFuture<'static, ()>) {
    tokio::select! {
        () = closed.wait() => {}
        () = monitor => closed.close(),
    }
}

/// Closes a connection when it is dropped together with the task that reads from it. That task ends with the runtime where the
/// connection was opened.
struct CloseOnDrop(Arc<ClosedFlag>);

impl CloseOnDrop {
    fn closed(&self) -> &ClosedFlag {
        &self.0
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl ClosedFlag {
    fn is(&self) -> bool {
        self.flag.load(Ordering::Acquire)
    }

    /// Marks the connection as closed.
    pub(super) fn close(&self) {
        if let Some(socket) = self.socket.get() {
            socket.retire();
        }
        self.flag.store(true, Ordering::Release);
        self.notify.notify_waiters();
    }

    async fn wait(&self) {
        let mut notified = pin!(self.notify.notified());
        // Enabled before the flag is read, so that no close is missed.
        notified.as_mut().enable();
        if !self.is() {
            notified.await;
        }
    }
}

impl Drop for OpenConnection {
    /// Replies that nobody waits for must not fill the link.
    fn drop(&mut self) {
        if self.closed.is() {
            self.socket.reset();
        }
    }
}

impl Drop for Connection {
    /// A node that has left the cluster no longer counts as down.
    fn drop(&mut self) {
        if self.health().is_down() {
            let server = &self.connector.target;
            metrics::down(server, false);
            tracing::info!(%server, "a server that was down is no longer needed: another has taken over, or the store was closed");
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("connector", &self.connector).finish_non_exhaustive()
    }
}
