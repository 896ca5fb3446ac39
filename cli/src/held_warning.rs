//! Holds back the warning that guests starve, until a command turns out to fail.
//!
//! A job that succeeds on a busy machine was only slow. Any line on its stderr would make cron send a mail, and fail many scripts.

use std::sync::{Mutex, PoisonError};

use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::writer::{EitherWriter, MutexGuardWriter};

use crate::log_queue::LogQueue;

const STARVATION: &str = "bellwether::runtime::call::starvation";

static HELD: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// Where the log writes. It holds only the first warning, so a command that runs for long shows the later ones.
pub(crate) struct LogWriter {
    pub(crate) stderr: LogQueue,
    pub(crate) holds_warning: bool,
}

impl MakeWriter<'_> for LogWriter {
    type Writer = EitherWriter<LogQueue, MutexGuardWriter<'static, Vec<u8>>>;

    fn make_writer(&self) -> Self::Writer {
        EitherWriter::A(self.stderr.clone())
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self::Writer {
        let is_held = self.holds_warning && event.target() == STARVATION && HELD.lock().is_ok_and(|held| held.is_empty());
        if is_held { EitherWriter::B(HELD.make_writer()) } else { self.make_writer() }
    }
}

/// The warning as the log has formatted it, or an empty text.
pub(crate) fn text() -> String {
    String::from_utf8_lossy(&HELD.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
}
