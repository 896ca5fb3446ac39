//! Writes what guests print to the standard streams of this process.
//!
//! A write blocks while nobody reads the other end, for example behind `| less` or a log collector that hangs. So all writes are made by one
//! thread, and guests wait for it as they wait for any other call. Their deadlines keep working meanwhile, and so does the rest of the
//! process. One thread for both streams keeps their lines in the order in which they were printed.

use std::io::{self, Write};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, LazyLock, Mutex, mpsc};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::AsyncWrite;
use tokio::sync::Notify;
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamError, StreamResult};

use super::output::lines::Lines;
use crate::util::lock;

/// The most bytes that a guest can write in one call.
pub(crate) const CHUNK: usize = 64 << 10;

/// From this many unwritten bytes on, the guest has to wait.
const BUFFER: usize = 256 << 10;

/// From this many bytes in the backlog on, all guests have to wait.
const MAX_BACKLOG: u64 = 16 << 20;

/// About the memory that a chunk takes besides its bytes.
const CHUNK_OVERHEAD: u64 = 256;

/// If a write takes this long, its stream counts as unread.
const STALLED: Duration = Duration::from_secs(2);

/// The output of all guests that the thread has not written yet. It outlives their instances, so it needs a bound of its own.
pub(crate) static BACKLOG: Backlog = Backlog::new();

pub(crate) struct Backlog {
    added: AtomicU64,
    removed: AtomicU64,
    progress: Notify,
}

impl Backlog {
    const fn new() -> Self {
        Self { added: AtomicU64::new(0), removed: AtomicU64::new(0), progress: Notify::const_new() }
    }

    /// Waits until the output so far has been written, or nobody reads it.
    pub(crate) async fn drain(&self) {
        let added = self.added.load(SeqCst);
        loop {
            let progress = self.progress.notified();
            if self.removed.load(SeqCst) >= added || tokio::time::timeout(STALLED, progress).await.is_err() {
                return;
            }
        }
    }

    fn has_room(&self) -> bool {
        self.added.load(SeqCst).saturating_sub(self.removed.load(SeqCst)) < MAX_BACKLOG
    }

    fn add(&self, bytes: usize) {
        self.added.fetch_add(bytes as u64 + CHUNK_OVERHEAD, SeqCst);
    }

    fn remove(&self, bytes: usize) {
        self.removed.fetch_add(bytes as u64 + CHUNK_OVERHEAD, SeqCst);
        self.progress.notify_waiters();
    }
}

/// A standard stream of this process.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StdStream {
    Stdout,
    Stderr,
}

impl StdStream {
    pub(crate) fn is_terminal(self) -> bool {
        match self {
            Self::Stdout => io::IsTerminal::is_terminal(&io::stdout()),
            Self::Stderr => io::IsTerminal::is_terminal(&io::stderr()),
        }
    }

    fn write_all(self, bytes: &[u8]) -> io::Result<()> {
        fn write_to(mut stream: impl Write, bytes: &[u8]) -> io::Result<()> {
            stream.write_all(bytes)?;
            stream.flush()
        }
        match self {
            Self::Stdout => write_to(io::stdout().lock(), bytes),
            Self::Stderr => write_to(io::stderr().lock(), bytes),
        }
    }
}

/// What one guest prints to a standard stream. Clones share the buffer.
#[derive(Debug, Clone)]
pub(crate) struct StdOutput {
    stream: StdStream,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Notified after each write.
    progress: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The bytes that the thread has not written yet.
    unwritten: usize,
    /// The first error of a write. What comes after it is discarded.
    failed: Option<io::ErrorKind>,
}

/// What a caller waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Until {
    /// There is room for more.
    Room,
    /// Everything has been written.
    Written,
    /// A write has failed.
    Failed,
}

/// A piece of output on its way to the thread.
struct Chunk {
    output: StdOutput,
    bytes: Bytes,
}

/// Starts the thread. The error is that of the system, which has no thread left.
static THREAD: LazyLock<Result<mpsc::Sender<Chunk>, io::ErrorKind>> = LazyLock::new(|| {
    let (sender, receiver) = mpsc::channel::<Chunk>();
    let write = move || {
        for Chunk { output, bytes } in receiver {
            let written = if output.failure().is_none() { output.stream.write_all(&bytes) } else { Ok(()) };
            output.end_write(bytes.len(), written);
        }
    };
    let thread = std::thread::Builder::new().name("bellwether-output".to_owned()).spawn(write);
    thread.map(|_| sender).map_err(|why| why.kind())
});

impl StdOutput {
    pub(crate) fn new(stream: StdStream) -> Self {
        Self { stream, shared: Arc::default() }
    }

    pub(crate) fn is_terminal(&self) -> bool {
        self.stream.is_terminal()
    }

    /// Waits until everything has been written.
    ///
    /// # Errors
    /// The first error of a write.
    pub(crate) async fn written(&self) -> io::Result<()> {
        self.wait(Until::Written).await
    }

    /// Waits until a write fails.
    pub(crate) async fn failed(&self) -> io::ErrorKind {
        let failed = self.wait(Until::Failed).await;
        failed.map_or_else(|why| why.kind(), |()| io::ErrorKind::Other)
    }

    /// The first error of a write.
    pub(crate) fn failure(&self) -> Option<io::ErrorKind> {
        lock(&self.shared.state).failed
    }

    /// Gives bytes to the thread. Callers should wait for room before.
    pub(crate) fn send(&self, bytes: Bytes) -> io::Result<()> {
        if bytes.is_empty() || self.failure().is_some() {
            return Ok(());
        }
        let sender = THREAD.as_ref().map_err(|why| io::Error::from(*why))?;
        lock(&self.shared.state).unwritten += bytes.len();
        BACKLOG.add(bytes.len());
        // The thread never ends, because the sender is static.
        sender.send(Chunk { output: self.clone(), bytes }).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn end_write(&self, count: usize, written: io::Result<()>) {
        let mut state = lock(&self.shared.state);
        state.unwritten = state.unwritten.saturating_sub(count);
        state.failed = state.failed.or(written.err().map(|why| why.kind()));
        drop(state);
        BACKLOG.remove(count);
        self.shared.progress.notify_waiters();
    }

    /// A caller that leaves while nobody reads leaves no waker behind.
    async fn wait(&self, until: Until) -> io::Result<()> {
        loop {
            let (own, any) = (self.shared.progress.notified(), BACKLOG.progress.notified());
            if !self.is(until)? {
                own.await;
            } else if until == Until::Room && !BACKLOG.has_room() {
                any.await;
            } else {
                return Ok(());
            }
        }
    }

    /// Looks at this output alone, and not at the backlog.
    fn is(&self, until: Until) -> io::Result<bool> {
        let state = lock(&self.shared.state);
        match (state.failed, until) {
            (Some(why), _) => Err(why.into()),
            (None, Until::Room) => Ok(state.unwritten < BUFFER),
            (None, Until::Written) => Ok(state.unwritten == 0),
            (None, Until::Failed) => Ok(false),
        }
    }
}

type Waiting = Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>;

/// A guest's handle of its output.
pub(crate) struct StdWriter {
    output: StdOutput,
    /// The way to `output`, if that gets whole lines.
    lines: Option<Arc<Lines>>,
    waiting: Option<(Until, Waiting)>,
    /// Whether the guest was told that the stream is ready. That holds even if others have filled the backlog since.
    has_turn: bool,
    /// The bytes that the guest was promised for its next write.
    permit: usize,
    /// Whether the guest has to wait until everything has been written before it writes again.
    flushing: bool,
    /// Whether output that nobody reads any longer is discarded without an error.
    ignore_closed_pipe: bool,
}

impl StdWriter {
    pub(crate) fn new(output: StdOutput, lines: Option<Arc<Lines>>, ignore_closed_pipe: bool) -> Self {
        Self { output, lines, waiting: None, has_turn: false, permit: 0, flushing: false, ignore_closed_pipe }
    }

    fn send(&self, bytes: Bytes) -> io::Result<()> {
        match &self.lines {
            Some(lines) => lines.write(&bytes),
            None => self.output.send(bytes),
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>, until: Until) -> Poll<io::Result<()>> {
        let mut waiting: Waiting = match self.waiting.take() {
            Some((awaited, waiting)) if awaited == until => waiting,
            _ => {
                let output = self.output.clone();
                Box::pin(async move { output.wait(until).await })
            }
        };
        let polled = waiting.as_mut().poll(cx);
        self.waiting = polled.is_pending().then_some((until, waiting));
        polled.map(|answer| match answer {
            Err(why) if self.ignores(why.kind()) => Ok(()),
            answer => answer,
        })
    }

    fn ignores(&self, why: io::ErrorKind) -> bool {
        self.ignore_closed_pipe && why == io::ErrorKind::BrokenPipe
    }

    fn awaits(&self) -> Until {
        if self.flushing { Until::Written } else { Until::Room }
    }
}

impl AsyncWrite for StdWriter {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll(cx, Until::Room))?;
        let count = bytes.len().min(CHUNK);
        let sent = self.send(Bytes::copy_from_slice(bytes.get(..count).unwrap_or(bytes)));
        Poll::Ready(sent.map(|()| count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, Until::Written)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

impl OutputStream for StdWriter {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        // A guest that asks several handles for room before it writes to them gets more than there is, but not without end.
        let overflows = lock(&self.output.shared.state).unwritten > 4 * BUFFER;
        let is_promised = bytes.len() <= std::mem::take(&mut self.permit);
        let fits = BACKLOG.has_room() && (self.lines.is_none() || bytes.len() <= CHUNK);
        if overflows || !(is_promised || fits) {
            return Err(no_room());
        }
        self.send(bytes).map_err(failed)
    }

    fn flush(&mut self) -> StreamResult<()> {
        self.flushing = true;
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        match self.output.is(self.awaits()) {
            Err(why) if !self.ignores(why.kind()) => return Err(failed(why)),
            Ok(is_ready) if !(is_ready && (self.has_turn || BACKLOG.has_room())) => return Ok(0),
            _ => {}
        }
        (self.flushing, self.has_turn, self.permit) = (false, false, CHUNK);
        Ok(CHUNK)
    }
}

pub(crate) fn no_room() -> StreamError {
    StreamError::Trap(wasmtime::Error::msg("the guest wrote without asking for room"))
}

/// The error for the guest. Guests know a closed pipe by one of its own.
fn failed(why: io::Error) -> StreamError {
    if why.kind() == io::ErrorKind::BrokenPipe { StreamError::Closed } else { StreamError::LastOperationFailed(why.into()) }
}

#[wasmtime_wasi::async_trait]
impl Pollable for StdWriter {
    async fn ready(&mut self) {
        // The guest learns of an error from `check_write`.
        if self.flushing {
            let _ = self.output.written().await;
        }
        self.has_turn = self.output.wait(Until::Room).await.is_ok();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn backlog_has_no_room_from_its_bound_on() {
        let backlog = Backlog::new();
        while backlog.has_room() {
            backlog.add(1);
        }
        assert!(backlog.added.load(SeqCst) <= MAX_BACKLOG + CHUNK_OVERHEAD);
        backlog.remove(1);
        assert!(backlog.has_room());
    }

    #[tokio::test(start_paused = true)]
    async fn backlog_is_awaited_while_it_is_read_and_without_later_output() {
        let backlog = Backlog::new();
        (0..5).for_each(|_| backlog.add(1));
        let mut drained = std::pin::pin!(backlog.drain());
        for _ in 0..5 {
            assert!(tokio::time::timeout(STALLED / 2, &mut drained).await.is_err());
            backlog.add(1);
            backlog.remove(1);
        }
        assert!(drained.now_or_never().is_some());
        assert!(tokio::time::timeout(STALLED * 2, backlog.drain()).await.is_ok(), "nobody reads the rest");
    }
}
