//! Records the events of a client on standard output.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::clock::now;
use crate::history::{Event, EventKind, Record};

/// Starts the logs of all attempts of one process. Clones share the numbers of the attempts.
#[derive(Debug, Clone)]
pub(super) struct EventLog {
    process: u32,
    attempts: Arc<AtomicU64>,
}

/// Records the events of one attempt.
#[derive(Debug)]
pub(super) struct AttemptLog {
    process: u32,
    attempt: u64,
    locks: Vec<String>,
}

impl EventLog {
    pub(super) fn new(process: u32) -> Self {
        Self { process, attempts: Arc::default() }
    }

    /// Starts the log of a new attempt on these locks.
    pub(super) fn start_attempt(&self, locks: Vec<String>) -> AttemptLog {
        AttemptLog { process: self.process, attempt: self.attempts.fetch_add(1, Ordering::Relaxed), locks }
    }
}

impl AttemptLog {
    /// Records an event that happens now.
    pub(super) fn record(&self, kind: &EventKind) {
        self.record_at(now(), kind);
    }

    /// Records an event that happened at `at`, once for each lock.
    pub(super) fn record_at(&self, at: u64, kind: &EventKind) {
        let event =
            |lock: &String| Event { at, process: self.process, attempt: self.attempt, lock: lock.clone(), kind: kind.clone() };
        record(self.locks.iter().map(event).map(Record::Lock));
    }

    pub(super) fn locks(&self) -> &[String] {
        &self.locks
    }

    /// The requests that write to the register, one for each lock.
    pub(super) fn register_requests(&self, fence: u64) -> impl Iterator<Item = String> {
        self.locks.iter().map(move |lock| format!("{} {} {lock} {fence}\n", self.process, self.attempt))
    }
}

/// Writes a line for each record, and all lines at once. A killed process therefore leaves at most one incomplete line
/// behind.
pub(super) fn record(records: impl IntoIterator<Item = Record>) {
    let mut lines = Vec::new();
    for record in records {
        if serde_json::to_writer(&mut lines, &record).is_ok() {
            lines.push(b'\n');
        }
    }
    // A write fails only if the harness is gone. This process is then about to exit too.
    let _ = std::io::stdout().lock().write_all(&lines);
}
