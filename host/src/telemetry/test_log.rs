//! The warnings of the log, for tests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::{self, Write as _};
use std::sync::{Arc, Mutex};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

/// Collects the warnings of this thread, until it is dropped.
pub(crate) struct TestLog {
    lines: Lines,
    _installed: (Dispatch, DefaultGuard),
}

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<String>>>);

impl TestLog {
    pub(crate) fn install() -> Self {
        // With one subscriber in the process, the first thread to reach an event would decide for all whether it is of interest.
        let (other, lines) = (Dispatch::new(Lines::default()), Lines::default());
        Self { _installed: (other, tracing::subscriber::set_default(lines.clone())), lines }
    }

    /// The warnings with this text since the last call, each with its fields.
    pub(crate) fn take(&self, text: &str) -> Vec<String> {
        self.lines.0.lock().unwrap().drain(..).filter(|line| line.contains(text)).collect()
    }
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| write!(line, " {field}={value:?}").unwrap());
        self.0.lock().unwrap().push(line);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
