//! A connection that many callers share, and that is opened again when it is lost.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::store::home::Home;
use crate::telemetry::fallback::Fallback;

pub(super) mod backlog;
pub(super) mod connector;
mod credentials;
pub(super) mod deadline;
mod elements;
pub(super) mod identity;
mod login;
mod open;
mod path;
pub(super) mod request_error;
mod socket;
mod stream;
mod tls;

use deadline::BackgroundTask;
pub(super) use open::{Effect, OpenConnection, PushHandler, overdue_after};
pub(super) use path::Path;
use request_error::RequestError;
pub(super) use socket::Socket;

/// After how long an attempt counts as stuck, because its runtime has stopped.
const STUCK: Duration = Duration::from_secs(30);

/// A connection that is opened when it is needed. At most one is open or being opened at a time.
pub(super) struct Connection {
    path: Path,
    home: Home,
    state: RwLock<State>,
    /// The number of the last attempt to connect.
    number: AtomicU64,
}

/// The result of an attempt to connect.
pub(super) type Opened = Result<Arc<OpenConnection>, RequestError>;

/// An attempt to connect that many callers can wait for.
type Attempt = Shared<BoxFuture<'static, Opened>>;

/// Opens a connection with this number. It is called again if the home moves meanwhile.
pub(super) trait Dial: FnOnce(u64) -> BoxFuture<'static, Opened> + Clone + Send + 'static {}

impl<T: FnOnce(u64) -> BoxFuture<'static, Opened> + Clone + Send + 'static> Dial for T {}

enum State {
    Idle,
    /// The attempt, when it began, and the task that makes it.
    Opening(Attempt, Instant, Arc<BackgroundTask>),
    Open(Arc<OpenConnection>),
}

impl Connection {
    /// Not connected yet.
    pub(super) fn new(path: Path, home: &Home) -> Self {
        /// How many were made. Each numbers its attempts in a range of its own.
        static CONNECTIONS: AtomicU64 = AtomicU64::new(1);
        let number = AtomicU64::new(CONNECTIONS.fetch_add(1, Ordering::Relaxed) << 32);
        Self { path, home: home.clone(), state: RwLock::new(State::Idle), number }
    }

    /// The connection, if it is open.
    pub(super) fn open(&self) -> Option<Arc<OpenConnection>> {
        self.home.enter();
        match &*self.state.read().unwrap_or_else(PoisonError::into_inner) {
            State::Open(live) if !live.is_closed() => Some(live.clone()),
            _ => None,
        }
    }

    /// The number of the connection that a request sent now would use. If it is not open, that is the number of the next attempt.
    /// No two connections have the same.
    pub(super) fn number(&self) -> u64 {
        self.home.enter();
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        let number = self.number.load(Ordering::Relaxed);
        match &*state {
            State::Open(live) if !live.is_closed() => live.number(),
            State::Opening(attempt, ..) if is_under_way(attempt) => number,
            _ => number + 1,
        }
    }

    /// The connection. If needed, `dial` opens it with a number. All callers wait for the same attempt, which continues if they
    /// give up. `None` if the deadline comes first.
    pub(super) async fn connect(&self, deadline: Instant, dial: impl Dial) -> Option<Opened> {
        if let Some(live) = self.open() {
            return Some(Ok(live));
        }
        let begun = Instant::now();
        loop {
            let (attempt, since, task) = self.attempt(dial.clone(), STUCK.max(deadline.saturating_duration_since(begun)));
            let opened = task.in_time(deadline, pin!(attempt)).await;
            self.conclude();
            // The failure of an earlier attempt does not tell whether a new one would fail.
            let has_failed = opened.as_ref().is_some_and(|opened| opened.as_ref().map_or(true, |live| live.is_closed()));
            if !has_failed || since >= begun || Instant::now() >= deadline {
                return opened;
            }
        }
    }

    /// Stores the result of the attempt.
    fn conclude(&self) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        if let State::Opening(attempt, ..) = &*state
            && let Some(done) = attempt.peek()
        {
            *state = done.clone().map_or(State::Idle, State::Open);
        }
    }

    /// The current attempt, or a new one, when it began, and its task.
    fn attempt(&self, dial: impl Dial, stuck: Duration) -> (Attempt, Instant, Arc<BackgroundTask>) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        match &*state {
            State::Open(live) if !live.is_closed() => {
                return (std::future::ready(Ok(live.clone())).boxed().shared(), Instant::now(), Arc::default());
            }
            State::Opening(attempt, since, task) if is_under_way(attempt) && since.elapsed() < stuck => {
                return (attempt.clone(), *since, task.clone());
            }
            State::Open(_) => Fallback::Reconnect.count(),
            State::Opening(..) | State::Idle => {}
        }
        let number = self.number.fetch_add(1, Ordering::Relaxed) + 1;
        // A task of its own, because the first caller may be gone before the others have their answer.
        let task = Arc::new(BackgroundTask::on(self.path.runtime()));
        let (own, (report, mut opened)) = (task.clone(), mpsc::unbounded_channel());
        let open = move || async move {
            own.move_here();
            let _ = report.send(own.run(dial(number)).await);
        };
        match self.path.runtime() {
            Some(runtime) => drop(runtime.spawn(open())),
            None => self.home.keep(open),
        }
        let attempt = async move {
            opened
                .recv()
                .await
                .unwrap_or_else(|| Err(RequestError::Unreachable("the attempt to connect ended with its task".into())))
        };
        let (attempt, since) = (attempt.boxed().shared(), Instant::now());
        *state = State::Opening(attempt.clone(), since, task.clone());
        (attempt, since, task)
    }
}

/// Whether an attempt is in progress, or has led to an open connection.
fn is_under_way(attempt: &Attempt) -> bool {
    !attempt.peek().is_some_and(|done| done.as_ref().map_or(true, |live| live.is_closed()))
}
