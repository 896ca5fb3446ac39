//! Lines that wait for a thread to write them. If nobody reads a log, further lines are left out, and the program goes on.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};

/// The most bytes that wait in one queue.
const MAX_BYTES: usize = 16 << 20;

/// A line counts for at least this much. So the limit of lines, which tracing-appender has, is never reached.
const LEAST_LINE: usize = 256;

/// Clones share the queue.
#[derive(Clone)]
pub(crate) struct LogQueue {
    lines: NonBlocking,
    waiting: Arc<AtomicUsize>,
}

impl LogQueue {
    /// Dropping the guard writes what is left.
    pub(crate) fn start(thread: &str, stream: impl Write + Send + 'static) -> (Self, WorkerGuard) {
        let waiting = Arc::<AtomicUsize>::default();
        let builder = NonBlockingBuilder::default().thread_name(thread).buffered_lines_limit(MAX_BYTES / LEAST_LINE + 2);
        let (lines, written) = builder.finish(Written { stream, waiting: Arc::clone(&waiting) });
        (Self { lines, waiting }, written)
    }

    pub(crate) fn push(&self, line: &[u8]) {
        let with_line = |waiting| (waiting < MAX_BYTES).then_some(waiting + line.len().max(LEAST_LINE));
        if !line.is_empty() && self.waiting.try_update(Relaxed, Relaxed, with_line).is_ok() {
            // Only a thread that has ended refuses lines.
            let _ = self.lines.clone().write_all(line);
        }
    }
}

impl Write for LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The thread's end of a queue. It gets one whole line at a time.
struct Written<W> {
    stream: W,
    waiting: Arc<AtomicUsize>,
}

impl<W: Write> Write for Written<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let written = self.stream.write_all(line);
        self.waiting.fetch_sub(line.len().max(LEAST_LINE), Relaxed);
        written.map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
