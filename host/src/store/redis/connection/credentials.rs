//! Asks a file, a command or a function for credentials.
//!
//! The tool of a cloud can take longer than an attempt to connect may. So a query outlives the attempt, concurrent logins share it,
//! and its answer is kept for later ones.

use std::mem::DropGuard;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::request_error::RequestError;
use crate::store::address::{Credentials, CredentialsProvider, Source, decode_password, read_password};
use crate::store::{home, renewal_thread};
use crate::util::lock;

/// After this time a query may be stuck, and the next login starts another one beside it.
const ASK_AGAIN: Duration = Duration::from_secs(3);

/// After this time a query is ended, unless a login still waits for it.
const GIVE_UP: Duration = Duration::from_secs(30);

/// A source of credentials, and its last answer.
#[derive(Debug)]
pub(super) struct CredentialsSource {
    provider: CredentialsProvider,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The newest query, and when it began.
    query: Option<(watch::Sender<Option<Answer>>, Instant)>,
    /// Whether the shared thread of the stores has begun that query.
    is_query_shared: bool,
    /// The last credentials, and when they came.
    last: Option<(Credentials, Instant)>,
}

/// An error is [`RequestError::Refused`] if the source does not exist, and otherwise temporary.
type Answer = Result<Credentials, RequestError>;

impl CredentialsSource {
    pub(super) fn new(provider: &CredentialsProvider) -> Arc<Self> {
        Arc::new(Self { provider: provider.clone(), state: Mutex::default() })
    }

    pub(super) fn kind(&self) -> &Source {
        &self.provider.0
    }

    /// The answer to a query that is under way, or to a new one.
    pub(super) async fn fresh(self: &Arc<Self>) -> Answer {
        if let Source::Fixed(credentials) = self.kind() {
            return Ok(credentials.clone());
        }
        let mut query = self.query();
        let answer = query.wait_for(Option::is_some).await.ok().and_then(|answer| answer.clone());
        answer.unwrap_or_else(|| Err(self.no_answer()))
    }

    /// The last credentials with the rest of their lifetime, unless that is over.
    pub(super) fn last(&self) -> Option<Credentials> {
        let (credentials, came) = lock(&self.state).last.clone()?;
        let Some(lifetime) = credentials.valid_for else { return Some(credentials) };
        Some(credentials.valid_for(lifetime.checked_sub(came.elapsed())?))
    }

    /// Says so if logins have to wait for an answer.
    pub(super) fn delay(&self) -> Option<String> {
        let has_last = self.last().is_some();
        let is_needed = |query: &watch::Sender<Option<Answer>>| query.borrow().is_none() && !(has_last && query.is_closed());
        let waits = lock(&self.state).query.as_ref().is_some_and(|(query, _)| is_needed(query));
        waits.then(|| format!("{} has not answered yet: make it faster, or raise `connect_timeout`", self.name()))
    }

    fn query(self: &Arc<Self>) -> watch::Receiver<Option<Answer>> {
        let (mut state, runtime) = (lock(&self.state), Handle::current());
        let is_shared = home::is_shared_thread(runtime.id());
        // A query from before the store has moved may be on a runtime that idles.
        if let Some((query, began)) = &state.query
            && (state.is_query_shared || !is_shared)
            && query.borrow().is_none()
            && began.elapsed() < ASK_AGAIN
        {
            return query.subscribe();
        }
        let (answer, receiver) = watch::channel(None);
        state.query = Some((answer.clone(), Instant::now()));
        state.is_query_shared = is_shared;
        drop(state);
        // A query has an answer when it is dropped, also after a panic or with its runtime.
        let query = DropGuard::new((Arc::clone(self), answer), |(source, answer)| {
            answer.send_modify(|answer| _ = answer.get_or_insert_with(|| Err(source.no_answer())));
        });
        let query = async move {
            let (source, answer) = &*query;
            source.run_query(answer).await;
        };
        if is_shared || renewal_thread::is_current() {
            // The program's function may block.
            tokio::task::spawn_blocking(move || runtime.block_on(query));
        } else {
            runtime.spawn(query);
        }
        receiver
    }

    async fn run_query(&self, query: &watch::Sender<Option<Answer>>) {
        let mut asking = std::pin::pin!(ask(self.kind()));
        let answer = loop {
            match timeout(GIVE_UP, asking.as_mut()).await {
                Ok(answer) => break answer,
                Err(_) if query.is_closed() => return,
                Err(_) => {}
            }
        };
        if let Ok(credentials) = &answer {
            lock(&self.state).last = Some((credentials.clone(), Instant::now()));
        }
        query.send_replace(Some(answer));
    }

    fn name(&self) -> String {
        match self.kind() {
            Source::File(path) => format!("the password file {}", path.display()),
            Source::Command(words) => {
                format!("the password command {:?}", words.first().map_or_default(|word| word.to_string_lossy()))
            }
            Source::Fixed(_) | Source::Function(_) => "the function for credentials".into(),
        }
    }

    fn no_answer(&self) -> RequestError {
        RequestError::Unreachable(format!("{} ended without an answer", self.name()))
    }
}

async fn ask(source: &Source) -> Answer {
    match source {
        Source::Fixed(credentials) => Ok(credentials.clone()),
        Source::File(path) => {
            let file = path.clone();
            // The file may be on a network disk.
            let read = tokio::task::spawn_blocking(move || read(&file)).await.unwrap_or_else(|why| Err(why.to_string()));
            // A program that replaces the file may have removed the old one just now.
            read.map(Credentials::new)
                .map_err(|why| RequestError::Unreachable(format!("the password file {} {why}", path.display())))
        }
        Source::Command(words) => {
            let Some((program, arguments)) = words.split_first() else {
                return Err(RequestError::Refused("the password command is empty: give a program".into()));
            };
            let name = program.to_string_lossy();
            let run = tokio::process::Command::new(program).args(arguments).stdin(Stdio::null()).kill_on_drop(true).output();
            let done =
                run.await.map_err(|why| RequestError::Refused(format!("the password command {name:?} cannot be run: {why}")))?;
            if !done.status.success() {
                let said = String::from_utf8_lossy(&done.stderr);
                let said = said.trim().lines().next_back().unwrap_or("no error message").to_owned();
                return Err(RequestError::Unreachable(format!("the password command {name:?} failed ({}): {said}", done.status)));
            }
            match decode_password(&done.stdout).and_then(unless_empty) {
                Ok(password) => Ok(Credentials::new(password)),
                Err(why) => Err(RequestError::Unreachable(format!("what the password command {name:?} printed {why}"))),
            }
        }
        Source::Function(function) => {
            function().await.map_err(|why| RequestError::Unreachable(format!("there are no credentials: {why}")))
        }
    }
}

pub(super) fn read(path: &Path) -> Result<String, String> {
    read_password(path).and_then(unless_empty)
}

fn unless_empty(password: String) -> Result<String, String> {
    if password.is_empty() { Err("is empty: write the password into it".into()) } else { Ok(password) }
}
