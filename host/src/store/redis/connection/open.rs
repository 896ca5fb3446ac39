//! An open connection: sends requests, and decides when their replies are too late.
//!
//! A server answers the requests of a connection in their order. So a request has its whole time again whenever an earlier reply
//! arrives: a slow link or a long queue delays it, and only a silent server fails it.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, PushInfo, RedisResult, Value};
use tokio::sync::watch;
use tokio::time::Instant;

use super::connector::Dialed;
use super::deadline::{Allowance, STEP};
use super::identity::Identity;
use super::request_error::RequestError;
use super::socket::Socket;
use crate::clock::millis;
use crate::store::address::Endpoint;
use crate::store::home::Home;
use crate::store::redis::locks::eviction::EvictionCheck;
use crate::store::redis::server::{Server, probes};

/// How long a connection may be idle, in ms, before it is checked: firewalls and load balancers forget idle connections after some
/// minutes without notice.
const IDLE: u64 = 30_000;

/// The precision of the time of the last request, in ms. Recording it each time would be slow where all threads use the same
/// connection.
const GRAIN: u64 = 1_000;

/// Handles push messages of a connection. It must not block.
pub(crate) type PushHandler = Arc<dyn Fn(&PushInfo, &Socket) + Send + Sync>;

/// A connection that is open, or was a moment ago.
pub(crate) struct OpenConnection {
    connection: MultiplexedConnection,
    pub(crate) socket: Arc<Socket>,
    endpoint: Endpoint,
    identity: Identity,
    number: u64,
    home: Home,
    timeout: Duration,
    opened: Instant,
    /// When the last request was sent, in ms after opening.
    used: AtomicU64,
    /// The progress of the socket at the last silence that was examined.
    examined: AtomicU64,
    silence: watch::Sender<Option<Silence>>,
    /// Whether a `PING` follows an abandoned write.
    is_pinged: AtomicBool,
    /// Whether the server has refused `CLIENT NO-TOUCH`. Each further attempt would count in its ACL log.
    lacks_no_touch: AtomicBool,
    eviction: EvictionCheck,
}

/// The server answers over another connection, but has not over this one.
#[derive(Debug, Clone, Copy)]
struct Silence {
    /// The progress of the socket at that time.
    progress: u64,
    /// Whether it carries out writes there too.
    takes_writes: bool,
}

/// What a request does, as far as it matters when its reply is late.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "the properties are independent")]
pub(crate) struct Effect {
    /// It must not arrive after later requests.
    pub(crate) writes: bool,
    /// It writes an entry, so it may belong to the hold of a lock.
    pub(crate) writes_entry: bool,
    /// A server that pauses writes holds it back, as it does with every script.
    pub(crate) can_be_paused: bool,
    /// It can be sent again over another connection.
    pub(crate) is_repeatable: bool,
}

impl Effect {
    /// That of two requests in one pipeline.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            writes: self.writes || other.writes,
            writes_entry: self.writes_entry || other.writes_entry,
            can_be_paused: self.can_be_paused || other.can_be_paused,
            is_repeatable: self.is_repeatable && other.is_repeatable,
        }
    }
}

/// The wait for one reply.
struct Wait<'a> {
    live: &'a OpenConnection,
    allowance: Allowance,
    /// For how long no bytes have moved.
    quiet: Duration,
}

impl OpenConnection {
    /// A reply may take `timeout`.
    pub(crate) fn new(dialed: Dialed, number: u64, timeout: Duration, home: Home) -> Arc<Self> {
        let Dialed { connection, socket, endpoint, identity } = dialed;
        let (opened, used, is_pinged) = (Instant::now(), AtomicU64::new(0), AtomicBool::new(false));
        let (examined, silence) = (AtomicU64::new(u64::MAX), watch::Sender::new(None));
        Arc::new(Self {
            connection,
            socket,
            endpoint,
            identity,
            number,
            home,
            timeout,
            opened,
            used,
            examined,
            silence,
            is_pinged,
            lacks_no_touch: AtomicBool::new(false),
            eviction: EvictionCheck::new(opened),
        })
    }

    /// The number that tells it from all other connections for requests.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// The address that it was opened to.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Whom it has reached.
    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Whether its server may delete locks.
    pub(crate) fn eviction(&self) -> &EvictionCheck {
        &self.eviction
    }

    /// Whether `CLIENT NO-TOUCH` is worth sending.
    pub(crate) fn may_have_no_touch(&self) -> bool {
        self.identity.has_no_touch && !self.lacks_no_touch.load(Ordering::Relaxed)
    }

    /// Records that the server has refused `CLIENT NO-TOUCH`.
    pub(crate) fn forgo_no_touch(&self) {
        self.lacks_no_touch.store(true, Ordering::Relaxed);
    }

    /// Sends one command and waits for its reply, which may be an error reply.
    pub(crate) async fn send(&self, command: &Cmd, deadline: Instant) -> Result<Value, RequestError> {
        self.in_time(pin!(self.reply_to(command)), deadline).await
    }

    /// Sends many commands at once and waits for all replies.
    pub(crate) async fn send_all(&self, commands: &Pipeline, deadline: Instant) -> Result<Vec<Value>, RequestError> {
        self.send_expecting(commands, commands.len(), deadline).await
    }

    /// The same for commands of which only `count` have a reply.
    pub(crate) async fn send_expecting(
        &self,
        commands: &Pipeline,
        count: usize,
        deadline: Instant,
    ) -> Result<Vec<Value>, RequestError> {
        self.in_time(pin!(self.replies_to(commands, count)), deadline).await
    }

    /// Like [`Self::send`], for a request of a caller. The server examines a late reply. If this connection is the cause, a request
    /// that can be repeated fails early as [lost](RequestError::Lost).
    pub(crate) async fn ask(
        self: &Arc<Self>,
        server: &Arc<Server>,
        command: &Cmd,
        effect: Effect,
    ) -> Result<Value, RequestError> {
        self.follow_abandoned_write(server);
        self.exchange(server, pin!(self.reply_to(command)), effect).await
    }

    /// The same for many commands at once.
    pub(crate) async fn ask_all(
        self: &Arc<Self>,
        server: &Arc<Server>,
        commands: &Pipeline,
        effect: Effect,
    ) -> Result<Vec<Value>, RequestError> {
        self.follow_abandoned_write(server);
        self.exchange(server, pin!(self.replies_to(commands, commands.len())), effect).await
    }

    async fn reply_to(&self, command: &Cmd) -> RedisResult<Value> {
        let mut connection = self.connection.clone();
        self.socket.unless_driver_ended(pin!(connection.send_packed_command(command))).await
    }

    async fn replies_to(&self, commands: &Pipeline, count: usize) -> RedisResult<Vec<Value>> {
        let mut connection = self.connection.clone();
        self.socket.unless_driver_ended(pin!(connection.send_packed_commands(commands, 0, count))).await
    }

    async fn in_time<T>(
        &self,
        mut reply: Pin<&mut impl Future<Output = RedisResult<T>>>,
        deadline: Instant,
    ) -> Result<T, RequestError> {
        let mut wait = Wait { live: self, allowance: Allowance::until(deadline), quiet: Duration::ZERO };
        let has_time = wait.allowance.left() > overdue_after(self.timeout) / 2;
        let mut reply_so_far = wait.first_step(reply.as_mut()).await;
        while reply_so_far.is_none() && !wait.allowance.is_over() {
            reply_so_far = wait.next_step(reply.as_mut()).await;
        }
        // What is left of a caller's time says nothing about the connection.
        if reply_so_far.is_some() || has_time { self.settle(reply_so_far) } else { Err(RequestError::TimedOut(self.timeout)) }
    }

    async fn exchange<T>(
        self: &Arc<Self>,
        server: &Arc<Server>,
        mut reply: Pin<&mut impl Future<Output = RedisResult<T>>>,
        effect: Effect,
    ) -> Result<T, RequestError> {
        let request = self.socket.request(effect);
        let mut wait = Wait { live: self, allowance: Allowance::of(self.timeout), quiet: Duration::ZERO };
        let reply = match wait.first_step(reply.as_mut()).await {
            // Boxed, because nearly all replies come much earlier.
            None => Box::pin(self.late(server, wait, reply, effect)).await,
            reply => self.settle(reply),
        };
        reply.inspect(|_| request.answered())
    }

    /// Waits for a late reply.
    async fn late<T>(
        self: &Arc<Self>,
        server: &Arc<Server>,
        mut wait: Wait<'_>,
        mut reply: Pin<&mut impl Future<Output = RedisResult<T>>>,
        effect: Effect,
    ) -> Result<T, RequestError> {
        let (mut news, overdue) = (self.silence.subscribe(), overdue_after(self.timeout));
        loop {
            let progress = self.socket.progress();
            let silence = news.borrow_and_update().filter(|silence| silence.progress == progress);
            let can_move = effect.is_repeatable && silence.is_some_and(|silence| silence.takes_writes || !effect.can_be_paused);
            // To abandon a write resets the socket.
            let harms_others = effect.writes && self.socket.has_unrepeatable_write();
            if can_move && (wait.allowance.is_over() || self.is_closed() && !harms_others) {
                self.close();
                return Err(RequestError::Lost(format!("{} answers, but not over this connection", self.endpoint)));
            }
            if wait.allowance.is_over() {
                self.close();
                break server.timed_out(wait.quiet >= overdue && silence.is_none());
            }
            if wait.quiet >= overdue && self.examined.swap(progress, Ordering::AcqRel) != progress {
                probes::examine(server, self, progress, Instant::now() + wait.allowance.left());
            }
            let step = tokio::select! {
                biased;
                step = wait.next_step(reply.as_mut()) => step,
                _ = news.changed() => None,
            };
            match step {
                None => {}
                // Another request has run out of time a moment earlier, and closed the socket.
                Some(Err(_)) if wait.quiet >= overdue && wait.allowance.left() <= STEP && !self.is_silent() => break,
                reply => return self.settle(reply),
            }
        }
        self.settle(None)
    }

    /// Sends a `PING` behind an abandoned write, and waits for its reply. Callers with short time-outs of their own give up before
    /// any reply is late, and would never notice paused writes.
    fn follow_abandoned_write(self: &Arc<Self>, server: &Arc<Server>) {
        if self.socket.has_abandoned_write() && !self.is_pinged.swap(true, Ordering::AcqRel) {
            let (live, server) = (Arc::clone(self), server.clone());
            self.home.keep(move || async move {
                let (ping, effect) = (redis::cmd("PING"), Effect::default());
                let _ = live.exchange(&server, pin!(live.reply_to(&ping)), effect).await;
                live.is_pinged.store(false, Ordering::Release);
            });
        }
    }

    /// Records that the server answers over another connection, and whether it `takes_writes` there. Returns false if bytes have
    /// moved here since `progress`. Otherwise requests take a new connection, unless that would fail writes which still have time.
    pub(crate) fn give_up(&self, progress: u64, takes_writes: bool) -> bool {
        if self.socket.progress() != progress || self.socket.has_input() {
            return false;
        }
        if !self.socket.has_abandoned_write() || takes_writes && !self.socket.has_unrepeatable_write() {
            self.close();
        }
        self.silence.send_replace(Some(Silence { progress, takes_writes }));
        true
    }

    /// Whether it was given up, because the server answered only over another connection.
    pub(crate) fn is_silent(&self) -> bool {
        self.silence.borrow().is_some()
    }

    /// Whether the connection was idle for so long before `now` that its other end may be gone.
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        let now = millis(now.saturating_duration_since(self.opened));
        let since = now.saturating_sub(self.used.load(Ordering::Relaxed));
        if (GRAIN..IDLE).contains(&since) {
            self.used.store(now, Ordering::Relaxed);
        }
        since >= IDLE
    }

    /// Whether the other end is still there. If it does not answer soon, the connection takes no more requests.
    pub(crate) async fn is_there(&self) -> bool {
        let now = Instant::now();
        let answers = self.send(&redis::cmd("PING"), now + overdue_after(self.timeout)).await.is_ok();
        if answers {
            self.used.store(millis(now.saturating_duration_since(self.opened)), Ordering::Relaxed);
        }
        answers
    }

    /// Sends a `PING` now and then: a connection that only listens would never notice that its other end is gone.
    pub(crate) fn keep_alive(self: &Arc<Self>) {
        let (live, socket) = (Arc::downgrade(self), Arc::clone(&self.socket));
        self.home.keep(move || keep_alive(live, socket));
    }

    /// How long it has been open.
    pub(crate) fn age(&self) -> Duration {
        self.opened.elapsed()
    }

    /// The other end of a late connection may be gone, so the next caller opens a new one. Callers that still wait for a reply keep
    /// this one.
    fn settle<T>(&self, reply: Option<RedisResult<T>>) -> Result<T, RequestError> {
        let fault = match reply {
            Some(Ok(reply)) => return Ok(reply),
            Some(Err(error)) => RequestError::Lost(error.to_string()),
            None => RequestError::TimedOut(self.timeout),
        };
        self.close();
        Err(fault)
    }

    /// Makes it take no more requests.
    pub(crate) fn close(&self) {
        self.socket.close();
    }

    /// Gives it up if the server has closed it. A request that cannot be repeated would fail there for no reason.
    pub(crate) fn close_if_ended(&self) {
        if self.socket.has_ended() {
            self.close();
        }
    }

    /// Closes it, and drops the replies and messages that are on their way.
    pub(crate) fn reset(&self) {
        self.close();
        self.socket.reset();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.socket.closed.initialized()
    }

    /// Returns when the connection can no longer be used.
    pub(crate) async fn closed(&self) {
        self.socket.closed.wait().await;
    }
}

impl Wait<'_> {
    /// Sends the request, which wakes the driver. All requests have the same first timer, because tokio wakes its own driver by a
    /// system call for each one that is shorter.
    fn first_step<F: Future>(&mut self, reply: Pin<&mut F>) -> impl Future<Output = Option<F::Output>> {
        self.step(overdue_after(self.live.timeout), self.live.socket.driver.turns(), reply)
    }

    fn next_step<F: Future>(&mut self, reply: Pin<&mut F>) -> impl Future<Output = Option<F::Output>> {
        self.step(STEP, self.live.socket.driver.wake(), reply)
    }

    async fn step<F: Future>(&mut self, length: Duration, turns: u64, reply: Pin<&mut F>) -> Option<F::Output> {
        let socket = &self.live.socket;
        let (progress, elements) = (socket.progress(), socket.elements());
        let is_behind = || (socket.driver.turns() == turns || socket.has_input()) && socket.driver.will_run();
        let counted = match self.allowance.step(length, reply, is_behind).await {
            Ok(reply) => return Some(reply),
            Err(counted) => counted,
        };
        self.quiet = if socket.progress() == progress { self.quiet + counted } else { Duration::ZERO };
        if socket.elements() != elements {
            // The last element can have come at the beginning of the step.
            self.allowance = Allowance::of(self.live.timeout.saturating_sub(counted / 2));
        }
        None
    }
}

/// After how long a reply is late that may take `timeout`: well before the time is over, so that some is left, but not so early
/// that a busy machine may be the cause.
pub(crate) fn overdue_after(timeout: Duration) -> Duration {
    const LIMITS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(1));
    (timeout / 4).clamp(LIMITS.0, LIMITS.1).min(timeout)
}

async fn keep_alive(live: Weak<OpenConnection>, socket: Arc<Socket>) {
    const PAUSE: Duration = Duration::from_secs(3);
    let ping = redis::cmd("PING");
    loop {
        tokio::select! {
            () = socket.closed.wait() => return,
            () = tokio::time::sleep(PAUSE) => {}
        }
        let Some(live) = live.upgrade() else { return };
        if live.send(&ping, Instant::now() + live.timeout).await.is_err() {
            return;
        }
    }
}

impl Drop for OpenConnection {
    /// Replies that nobody waits for must not fill the link.
    fn drop(&mut self) {
        if self.is_closed() {
            self.socket.reset();
        }
    }
}
