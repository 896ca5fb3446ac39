//! Lines that wait for a thread to write them. If nobody reads a log, further lines are left out, and the program goes on.

use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};

/// The most bytes that wait in one queue.
const MAX_BYTES: usize = 16 << 20;

/// A line counts for at least this much. So the limit of lines, which tracing-appender has, is never reached.
const LEAST_LINE: usize = 256;

/// The longest wait for the queue to empty. It may never do so while other threads log.
const PATIENCE: Duration = Duration::from_secs(1);

/// Clones share the queue.
#[derive(Clone)]
pub(crate) struct LogQueue {
    lines: NonBlocking,
    backlog: Arc<Backlog>,
}

#[derive(Default)]
struct Backlog {
    bytes: AtomicUsize,
    waiters: Mutex<()>,
    emptied: Condvar,
}

impl LogQueue {
    /// Dropping the guard writes what is left.
    pub(crate) fn start(thread: &str, stream: impl Write + Send + 'static) -> (Self, WorkerGuard) {
        let backlog = Arc::<Backlog>::default();
        let builder = NonBlockingBuilder::default().thread_name(thread).buffered_lines_limit(MAX_BYTES / LEAST_LINE + 2);
        let (lines, written) = builder.finish(Written { stream, backlog: Arc::clone(&backlog) });
        (Self { lines, backlog }, written)
    }

    pub(crate) fn push(&self, line: &[u8]) {
        let with_line = |waiting| (waiting < MAX_BYTES).then_some(waiting + line.len().max(LEAST_LINE));
        if !line.is_empty() && self.backlog.bytes.try_update(Relaxed, Relaxed, with_line).is_ok() {
            // Only a thread that has ended refuses lines.
            let _ = self.lines.clone().write_all(line);
        }
    }

    /// Blocks the thread until the lines are written, or for [`PATIENCE`].
    pub(crate) fn wait_until_written(&self) {
        let Backlog { bytes, waiters, emptied } = &*self.backlog;
        if let Ok(waiters) = waiters.lock() {
            drop(emptied.wait_timeout_while(waiters, PATIENCE, |()| bytes.load(Relaxed) > 0));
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
    backlog: Arc<Backlog>,
}

impl<W: Write> Write for Written<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let written = self.stream.write_all(line);
        let size = line.len().max(LEAST_LINE);
        if self.backlog.bytes.fetch_sub(size, Relaxed) == size {
            // A waiter has the mutex between its check and its sleep.
            drop(self.backlog.waiters.lock());
            self.backlog.emptied.notify_all();
        }
        written.map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::thread;

    use super::*;

    /// More than a pipe takes, so that the thread has to wait for the reader.
    const LONG_LINE: usize = 2 << 20;

    #[test]
    fn log_queue_waits_until_its_lines_are_written() -> io::Result<()> {
        let (mut reader, writer) = io::pipe()?;
        let (queue, _written) = LogQueue::start("test", writer);
        queue.push(&vec![0; LONG_LINE]);
        thread::spawn(move || reader.read_to_end(&mut Vec::new()));
        queue.wait_until_written();
        assert_eq!(queue.backlog.bytes.load(Relaxed), 0);
        Ok(())
    }

    #[test]
    fn log_queue_gives_up_waiting_for_an_unread_log() -> io::Result<()> {
        let (reader, writer) = io::pipe()?;
        let (queue, _written) = LogQueue::start("test", writer);
        queue.push(&vec![0; LONG_LINE]);
        queue.wait_until_written();
        assert_eq!(queue.backlog.bytes.load(Relaxed), LONG_LINE);
        drop(reader);
        Ok(())
    }
}
