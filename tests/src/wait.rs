//! Waits for other processes.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// How long tests wait for anything.
pub const PATIENCE: Duration = Duration::from_secs(30);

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
    let end = Instant::now() + PATIENCE;
    loop {
        if let Some(answer) = question()? {
            return Ok(answer);
        }
        if Instant::now() > end {
            bail!("timed out after {PATIENCE:?} waiting for {what}");
        }
        std::thread::sleep(pause);
    }
}
