//! Waits for other processes.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The one limit that ends a test that hangs. A lease or an expiry that could also end the wait has to be longer.
pub const PATIENCE: Duration = Duration::from_mins(3);

/// For what one of the product's own time-outs would also bring about. Those that a test cannot set last 30 s or longer.
pub const BEFORE_TIMEOUTS: Duration = Duration::from_secs(20);

thread_local! {
    static LIMIT: Cell<Duration> = const { Cell::new(PATIENCE) };
}

/// Gives each of the harness's waits in `work` this limit instead of [`PATIENCE`], where a longer wait breaks a rule.
pub fn with_limit<T>(limit: Duration, work: impl FnOnce() -> T) -> T {
    let before = LIMIT.replace(limit);
    let outcome = work();
    LIMIT.set(before);
    outcome
}

/// Repeats a question until it has an answer.
///
/// # Errors
/// If there is no answer within [`PATIENCE`], or the question returns an error.
pub fn until<T>(what: &str, question: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    repeat(what, Duration::from_millis(10), question)
}

/// The same with longer pauses, for a question to many servers. They need seconds to agree, and act only ten times a second.
pub(crate) fn until_settled<T>(what: &str, question: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    repeat(what, Duration::from_millis(100), question)
}

fn repeat<T>(what: &str, pause: Duration, mut question: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let limit = LIMIT.get();
    let end = Instant::now() + limit;
    loop {
        if let Some(answer) = question()? {
            return Ok(answer);
        }
        if Instant::now() > end {
            bail!("timed out after {limit:?} waiting for {what}");
        }
        std::thread::sleep(pause);
    }
}
