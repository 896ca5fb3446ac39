//! A guest's handle of its output, for WASI 0.2 and 0.3. The guest has to wait only for a standard stream of this process.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::AsyncWrite;
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamError, StreamResult};

use super::GuestOutput;
use crate::runtime::wasi::std_stream::{BACKLOG, BUFFER, Until};
use crate::util::lock;

/// The most bytes that a guest can write in one call.
const CHUNK: usize = 64 << 10;

type Waiting = Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>;

pub(super) struct Writer {
    target: GuestOutput,
    waiting: Option<(Until, Waiting)>,
    /// Whether the guest was told that the stream is ready. That holds even if others have filled the backlog since.
    has_turn: bool,
    /// The bytes that the guest was promised for its next write.
    permit: usize,
    /// Whether the guest has to wait until everything has been written before it writes again.
    flushing: bool,
}

impl Writer {
    pub(super) fn new(target: GuestOutput) -> Self {
        Self { target, waiting: None, has_turn: false, permit: 0, flushing: false }
    }

    /// Returns how many bytes it took. Lines take the host's time, so it takes only a chunk of them at once.
    fn accept(&self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = bytes.get(..CHUNK).unwrap_or(bytes);
        match &self.target {
            GuestOutput::Memory(buffer) => {
                lock(buffer).keep(bytes);
                return Ok(bytes.len());
            }
            GuestOutput::Lines(lines) | GuestOutput::Std { lines: Some(lines), .. } => lines.write(chunk)?,
            GuestOutput::Std { output, .. } => output.send(Bytes::copy_from_slice(chunk))?,
        }
        Ok(chunk.len())
    }

    fn poll(&mut self, cx: &mut Context<'_>, until: Until) -> Poll<io::Result<()>> {
        let GuestOutput::Std { output, .. } = &self.target else { return Poll::Ready(Ok(())) };
        let mut waiting: Waiting = match self.waiting.take() {
            Some((awaited, waiting)) if awaited == until => waiting,
            _ => {
                let output = Arc::clone(output);
                Box::pin(async move { output.wait(until).await })
            }
        };
        let polled = waiting.as_mut().poll(cx);
        self.waiting = polled.is_pending().then_some((until, waiting));
        polled.map(|answer| answer.or_else(|why| self.target.unless_ignored(why)))
    }
}

impl AsyncWrite for Writer {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll(cx, Until::Room))?;
        Poll::Ready(self.accept(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, Until::Written)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

impl OutputStream for Writer {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        let no_room = || StreamError::Trap(wasmtime::Error::msg("the guest wrote without asking for room"));
        let GuestOutput::Std { output, lines, .. } = &self.target else {
            let taken = self.accept(&bytes).map_err(failed)?;
            return if taken < bytes.len() { Err(no_room()) } else { Ok(()) };
        };
        // A guest that asks several handles for room before it writes to them gets more than there is, but not without end.
        let overflows = output.unwritten() > 4 * BUFFER;
        let is_promised = bytes.len() <= std::mem::take(&mut self.permit);
        let fits = BACKLOG.has_room() && (lines.is_none() || bytes.len() <= CHUNK);
        if overflows || !(is_promised || fits) {
            return Err(no_room());
        }
        if let Some(lines) = lines { lines.write(&bytes) } else { output.send(bytes) }.map_err(failed)
    }

    fn flush(&mut self) -> StreamResult<()> {
        self.flushing = true;
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        let GuestOutput::Std { output, .. } = &self.target else { return Ok(CHUNK) };
        match output.is(if self.flushing { Until::Written } else { Until::Room }) {
            Err(why) => self.target.unless_ignored(why).map_err(failed)?,
            Ok(true) if self.has_turn || BACKLOG.has_room() => {}
            Ok(_) => return Ok(0),
        }
        (self.flushing, self.has_turn, self.permit) = (false, false, CHUNK);
        Ok(CHUNK)
    }
}

/// The error for the guest. Guests know a closed pipe by one of its own.
fn failed(why: io::Error) -> StreamError {
    if why.kind() == io::ErrorKind::BrokenPipe { StreamError::Closed } else { StreamError::LastOperationFailed(why.into()) }
}

#[wasmtime_wasi::async_trait]
impl Pollable for Writer {
    async fn ready(&mut self) {
        let GuestOutput::Std { output, .. } = &self.target else { return };
        // The guest learns of an error from `check_write`.
        if self.flushing {
            let _ = output.wait(Until::Written).await;
        }
        self.has_turn = output.wait(Until::Room).await.is_ok();
    }
}
