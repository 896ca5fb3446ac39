//! The output of guests.
//!
//! [`Capture`] takes the place of wasmtime-wasi's `MemoryOutputPipe`, in which output beyond the limit is an error for the guest. Here it is
//! counted and discarded.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::io::AsyncWrite;
use wasmtime_wasi::cli::{IsTerminal, StdoutStream};
use wasmtime_wasi::p2::OutputStream;

use self::lines::{Lines, Receiver, Sink};
use self::writer::Writer;
use super::std_stream::{StdOutput, StdStream, Until};
use crate::util::lock;

mod lines;
mod writer;

pub use lines::OutputLine;

/// Where a guest's standard output or standard error goes.
#[derive(Debug, Clone, Default)]
pub enum Output {
    /// The output is discarded.
    #[default]
    Null,
    /// To the same stream of this process. While nobody reads that, the guest waits, and nothing else does.
    Inherit,
    /// Where the capture says, such as into memory.
    Capture(Capture),
}

impl Output {
    /// The stream of a run; `None` if its output is discarded. `stream` is that of this process.
    pub(crate) fn open(&self, stream: StdStream, tenant: &Arc<str>, guest: &Arc<str>) -> Option<GuestOutput> {
        Some(match self {
            Self::Null => return None,
            Self::Inherit => GuestOutput::Std { output: StdOutput::new(stream), lines: None, ignore_closed_pipe: false },
            Self::Capture(Capture(Target::Memory(buffer))) => GuestOutput::Memory(Arc::clone(buffer)),
            Self::Capture(Capture(Target::Std(output))) => {
                GuestOutput::Std { output: Arc::clone(output), lines: None, ignore_closed_pipe: true }
            }
            Self::Capture(Capture(Target::Lines(receiver))) => {
                let (receiver, tenant, guest) = (Arc::clone(receiver), Arc::clone(tenant), Arc::clone(guest));
                let sink = Sink::Platform { receiver, tenant, guest, is_stderr: matches!(stream, StdStream::Stderr) };
                GuestOutput::Lines(Lines::new(sink))
            }
            Self::Capture(Capture(Target::StderrLines { mark })) => {
                let output = StdOutput::new(StdStream::Stderr);
                let lines = Some(Lines::new(Sink::Std { output: Arc::clone(&output), mark: Arc::clone(mark) }));
                GuestOutput::Std { output, lines, ignore_closed_pipe: true }
            }
        })
    }
}

/// Keeps output in memory. Clones share the memory: give one clone to the run, and read the output from another.
///
/// Output beyond the limit is counted and discarded.
///
/// [`Capture::stdout`], [`Capture::stderr`] and [`Capture::stderr_lines`] keep nothing; they write to the streams of this process.
#[derive(Debug, Clone)]
pub struct Capture(Target);

#[derive(Debug, Clone)]
enum Target {
    Memory(Arc<Mutex<Buffer>>),
    Std(Arc<StdOutput>),
    Lines(Arc<Receiver>),
    StderrLines { mark: Arc<str> },
}

#[derive(Debug)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    max: usize,
    lost: u64,
}

impl Default for Capture {
    /// Keeps up to 16 MiB.
    fn default() -> Self {
        Self::new(16 << 20)
    }
}

impl Capture {
    /// Keeps up to `max` bytes.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self(Target::Memory(Arc::new(Mutex::new(Buffer { bytes: Vec::new(), max, lost: 0 }))))
    }

    /// Writes to the standard output of this process, as [`Output::Inherit`] does, but handles a reader that has gone away. The guest gets no
    /// error then, because most guests would panic; [`Capture::reader_left`] returns instead.
    #[must_use]
    pub fn stdout() -> Self {
        Self(Target::Std(StdOutput::new(StdStream::Stdout)))
    }

    /// Does the same as [`Capture::stdout`] for the standard error.
    #[must_use]
    pub fn stderr() -> Self {
        Self(Target::Std(StdOutput::new(StdStream::Stderr)))
    }

    /// Writes whole lines to the standard error of this process, so that those of several instances do not mix. Each begins with
    /// `mark`. Unless that is empty, control characters are escaped.
    ///
    /// The lines are those of [`GuestRun::output_lines`](crate::runtime::GuestRun::output_lines). While nobody reads them, the guest waits.
    /// If the reader has gone away, they are discarded.
    #[must_use]
    pub fn stderr_lines(mark: &str) -> Self {
        Self(Target::StderrLines { mark: mark.into() })
    }

    pub(crate) fn lines(receive: impl Fn(&OutputLine<'_>) + Send + Sync + 'static) -> Self {
        Self(Target::Lines(Arc::new(Receiver(AssertUnwindSafe(Box::new(receive))))))
    }

    /// Waits until the guest writes to a stream whose reader has gone away, as with `| head`. Never returns for output that is kept in
    /// memory or written as lines.
    pub async fn reader_left(&self) {
        if let Target::Std(output) = &self.0
            && output.wait(Until::Failed).await.is_err_and(|why| why.kind() == io::ErrorKind::BrokenPipe)
        {
            return;
        }
        std::future::pending::<()>().await;
    }

    /// The output so far.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        self.buffer().map_or_default(|buffer| buffer.bytes.clone())
    }

    /// The output so far as text, with `�` in place of invalid UTF-8.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes()).into_owned()
    }

    /// The number of bytes that were discarded because of the limit.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.buffer().map_or(0, |buffer| buffer.lost)
    }

    fn buffer(&self) -> Option<MutexGuard<'_, Buffer>> {
        match &self.0 {
            Target::Memory(buffer) => Some(lock(buffer)),
            _ => None,
        }
    }
}

impl Buffer {
    fn keep(&mut self, bytes: &[u8]) {
        let room = self.max.saturating_sub(self.bytes.len());
        let (fits, rest) = bytes.split_at(room.min(bytes.len()));
        self.bytes.extend_from_slice(fits);
        self.lost += rest.len() as u64;
    }
}

/// One of the two streams that a run prints to.
#[derive(Debug, Clone)]
pub(crate) enum GuestOutput {
    Memory(Arc<Mutex<Buffer>>),
    /// To the platform's function.
    Lines(Arc<Lines>),
    Std {
        output: Arc<StdOutput>,
        /// The way to `output`, if that gets whole lines.
        lines: Option<Arc<Lines>>,
        /// Whether the guest gets no error when nobody reads its output any longer.
        ignore_closed_pipe: bool,
    },
}

impl GuestOutput {
    /// Marks the lines from now on as those of this call.
    pub(crate) fn begin_call(&self, call: u64) {
        if let Self::Lines(lines) = self {
            lines.begin_call(call);
        }
    }

    /// Delivers a last line without an end, so that the next call does not continue it.
    pub(crate) fn end_line(&self) -> io::Result<()> {
        match self {
            Self::Lines(lines) | Self::Std { lines: Some(lines), .. } => lines.finish(),
            _ => Ok(()),
        }
    }

    /// Waits until everything has been written. Call it after the instance has ended.
    ///
    /// # Errors
    /// The first error of a write.
    pub(crate) async fn written(&self) -> io::Result<()> {
        self.end_line()?;
        let Self::Std { output, .. } = self else { return Ok(()) };
        output.wait(Until::Written).await.or_else(|why| self.unless_ignored(why))
    }

    /// The error of a write, unless it is a closed pipe that this output ignores.
    fn unless_ignored(&self, why: io::Error) -> io::Result<()> {
        let ignores_closed_pipe = matches!(self, Self::Std { ignore_closed_pipe: true, .. });
        if ignores_closed_pipe && why.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(why) }
    }
}

impl IsTerminal for GuestOutput {
    fn is_terminal(&self) -> bool {
        matches!(self, Self::Std { output, lines, .. } if output.stream.is_terminal() && !lines.as_deref().is_some_and(Lines::is_marked))
    }
}

impl StdoutStream for GuestOutput {
    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(Writer::new(self.clone()))
    }

    // The default implementation is a task, which may not have written everything when the guest ends.
    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(Writer::new(self.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capture_keeps_output_up_to_its_limit_and_counts_the_rest() {
        let capture = Capture::new(5);
        for bytes in [b"abc".as_slice(), b"defg"] {
            capture.buffer().into_iter().for_each(|mut buffer| buffer.keep(bytes));
        }
        assert_eq!((capture.text().as_str(), capture.lost()), ("abcde", 2));
    }
}
