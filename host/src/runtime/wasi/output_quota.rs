//! Counts what a run prints, and keeps the end of its standard error for the message of a trap.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::io::AsyncWrite;
use wasmtime_wasi::WasiCtxBuilder;
use wasmtime_wasi::cli::{IsTerminal, StdoutStream};
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamError, StreamResult};

use crate::runtime::instance::state::Outputs;
use crate::util::lock;

/// Counts what a run prints. Clones share the count.
#[derive(Debug, Clone)]
pub(crate) struct OutputQuota(Arc<Mutex<Printed>>);

#[derive(Debug)]
struct Printed {
    max: u64,
    /// The bytes since `began`, which is at most a day ago.
    today: u64,
    began: Instant,
    exceeded: bool,
    /// Whether anything was written to the standard error.
    errors: bool,
    /// The end of the standard error of the present call.
    tail: VecDeque<u8>,
}

/// Which stream is written to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Stdout,
    Stderr,
    /// Only its end is kept. It does not count.
    DiscardedStderr,
}

/// How many bytes of the standard error are kept.
const TAIL: usize = 2 << 10;

const DAY: Duration = Duration::from_hours(24);

impl OutputQuota {
    /// Allows this many bytes a day.
    pub(crate) fn new(max: u64) -> Self {
        let printed = Printed { max, today: 0, began: Instant::now(), exceeded: false, errors: false, tail: VecDeque::new() };
        Self(Arc::new(Mutex::new(printed)))
    }

    /// Gives an instance its streams.
    pub(crate) fn connect(&self, [stdout, stderr]: &Outputs, wasi: &mut WasiCtxBuilder) {
        if let Some(stdout) = stdout {
            wasi.stdout(self.count(stdout.clone(), Kind::Stdout));
        }
        match stderr {
            Some(stderr) => wasi.stderr(self.count(stderr.clone(), Kind::Stderr)),
            None => wasi.stderr(self.count(io::empty(), Kind::DiscardedStderr)),
        };
    }

    /// Forgets the standard error of earlier calls.
    pub(crate) fn begin_call(&self) {
        lock(&self.0).tail.clear();
    }

    /// Begins to count again, for a new run. False if the last one was over its quota.
    pub(crate) fn reset(&self) -> bool {
        let mut printed = lock(&self.0);
        printed.today = 0;
        printed.tail.clear();
        !printed.exceeded
    }

    /// Allows this many bytes from now on, whatever was printed before.
    pub(crate) fn renew(&self, max: u64) {
        let mut printed = lock(&self.0);
        (printed.max, printed.today, printed.exceeded) = (max, 0, false);
    }

    /// The end of the standard error of the present call, as one line for a log.
    pub(crate) fn last_errors(&self) -> String {
        let tail = Vec::from(lock(&self.0).tail.clone());
        let (text, is_cut) = (String::from_utf8_lossy(&tail), tail.len() == TAIL);
        // The cut can be inside a character.
        let text = text.trim_start_matches(|c| is_cut && c == char::REPLACEMENT_CHARACTER);
        // The variable has no effect in a guest, and the error has the backtrace anyway.
        let lines = text.lines().filter(|line| !(line.starts_with("note: ") && line.contains("RUST_BACKTRACE")));
        let words = lines.flat_map(|line| line.split(|c: char| crate::printable::is_hidden(c) || c.is_whitespace()));
        is_cut.then_some("…").into_iter().chain(words.filter(|word| !word.is_empty())).collect::<Vec<_>>().join(" ")
    }

    /// Whether the guest wrote anything to its standard error.
    pub(crate) fn has_errors(&self) -> bool {
        lock(&self.0).errors
    }

    /// Why the run is over its quota, if it is.
    pub(crate) fn exceeded(&self) -> Option<String> {
        let printed = lock(&self.0);
        printed.exceeded.then(|| format!("it is over the {} bytes that one run may print within a day (`output`)", printed.max))
    }

    fn count<S>(&self, stream: S, kind: Kind) -> Counted<S> {
        Counted { stream, quota: self.clone(), kind }
    }

    fn add(&self, bytes: &[u8], kind: Kind) -> io::Result<()> {
        let mut printed = lock(&self.0);
        if kind != Kind::Stdout {
            let end = bytes.rchunks(TAIL).next().unwrap_or_default();
            let excess = (printed.tail.len() + end.len()).saturating_sub(TAIL);
            printed.tail.drain(..excess);
            printed.tail.extend(end);
        }
        if kind == Kind::DiscardedStderr {
            return Ok(());
        }
        printed.errors |= kind == Kind::Stderr && !bytes.is_empty();
        if printed.began.elapsed() >= DAY {
            (printed.today, printed.began) = (0, Instant::now());
        }
        printed.today = printed.today.saturating_add(bytes.len() as u64);
        printed.exceeded |= printed.today > printed.max;
        if printed.exceeded { Err(io::Error::other("the guest has printed more than it may")) } else { Ok(()) }
    }
}

/// An output stream whose bytes count against the quota of a run.
struct Counted<S> {
    stream: S,
    quota: OutputQuota,
    kind: Kind,
}

impl<S: IsTerminal> IsTerminal for Counted<S> {
    fn is_terminal(&self) -> bool {
        self.stream.is_terminal()
    }
}

impl<S: StdoutStream> StdoutStream for Counted<S> {
    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(self.quota.count(Box::into_pin(self.stream.async_stream()), self.kind))
    }

    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.quota.count(self.stream.p2_stream(), self.kind))
    }
}

impl AsyncWrite for Counted<Pin<Box<dyn AsyncWrite + Send + Sync>>> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.quota.add(&[], self.kind)?;
        let written = std::task::ready!(self.stream.as_mut().poll_write(cx, bytes))?;
        Poll::Ready(self.quota.add(bytes.get(..written).unwrap_or(bytes), self.kind).map(|()| written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_shutdown(cx)
    }
}

impl OutputStream for Counted<Box<dyn OutputStream>> {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        self.quota.add(&bytes, self.kind).map_err(|why| StreamError::Trap(why.into()))?;
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> StreamResult<()> {
        self.stream.flush()
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        self.stream.check_write()
    }
}

#[wasmtime_wasi::async_trait]
impl Pollable for Counted<Box<dyn OutputStream>> {
    async fn ready(&mut self) {
        self.stream.ready().await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn last_errors_are_one_line_of_the_present_call() {
        let quota = OutputQuota::new(1_000);
        quota.add(b"earlier", Kind::Stderr).unwrap();
        quota.begin_call();
        quota.add(b"a result", Kind::Stdout).unwrap();
        quota.add(b"\npanicked at a.rs:\r\nmy\x1b\0 mess", Kind::Stderr).unwrap();
        quota.add(b"age\nnote: run with `RUST_BACKTRACE=1` environment variable\n", Kind::Stderr).unwrap();
        assert_eq!(quota.last_errors(), "panicked at a.rs: my message");
    }

    #[test]
    fn last_errors_are_bounded_and_do_not_count_if_discarded() {
        let quota = OutputQuota::new(0);
        for text in ["start", &"ö".repeat(TAIL), "end"] {
            quota.add(text.as_bytes(), Kind::DiscardedStderr).unwrap();
        }
        assert_eq!(quota.last_errors(), format!("… {}end", "ö".repeat(TAIL / 2 - 2)));
        assert_eq!((quota.has_errors(), quota.exceeded()), (false, None));
    }
}
