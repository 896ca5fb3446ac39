//! Writes what guests print to the standard streams of this process.
//!
//! A write blocks while nobody reads the other end, for example behind `| less` or a log collector that hangs. So all writes are made by one
//! thread, and guests wait for it as they wait for any other call. Their deadlines keep working meanwhile, and so does the rest of the
//! process. One thread for both streams keeps their lines in the order in which they were printed.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, LazyLock, Mutex, mpsc};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

use crate::util::lock;

/// From this many unwritten bytes on, the guest has to wait.
pub(super) const BUFFER: usize = 256 << 10;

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

    pub(super) fn has_room(&self) -> bool {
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
    pub(super) fn is_terminal(self) -> bool {
        match self {
            Self::Stdout => io::IsTerminal::is_terminal(&io::stdout()),
            Self::Stderr => io::IsTerminal::is_terminal(&io::stderr()),
        }
    }

    fn write_all(self, bytes: &[u8]) -> io::Result<()> {
        let stream: &mut dyn Write = match self {
            Self::Stdout => &mut io::stdout().lock(),
            Self::Stderr => &mut io::stderr().lock(),
        };
        stream.write_all(bytes)?;
        stream.flush()
    }
}

/// What one guest prints to a standard stream.
#[derive(Debug)]
pub(crate) struct StdOutput {
    pub(super) stream: StdStream,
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
pub(super) enum Until {
    /// There is room for more.
    Room,
    /// Everything has been written.
    Written,
    /// A write has failed.
    Failed,
}

/// A piece of output on its way to the thread.
type Chunk = (Arc<StdOutput>, Bytes);

/// Starts the thread. The error is that of the system, which has no thread left.
static THREAD: LazyLock<Result<mpsc::Sender<Chunk>, io::ErrorKind>> = LazyLock::new(|| {
    let (sender, receiver) = mpsc::channel::<Chunk>();
    let write = move || {
        for (output, bytes) in receiver {
            let written = if output.failure().is_none() { output.stream.write_all(&bytes) } else { Ok(()) };
            output.end_write(bytes.len(), written);
        }
    };
    let thread = std::thread::Builder::new().name("bellwether-output".to_owned()).spawn(write);
    thread.map(|_| sender).map_err(|why| why.kind())
});

impl StdOutput {
    pub(super) fn new(stream: StdStream) -> Arc<Self> {
        Arc::new(Self { stream, state: Mutex::default(), progress: Notify::new() })
    }

    pub(super) fn unwritten(&self) -> usize {
        lock(&self.state).unwritten
    }

    /// The first error of a write.
    fn failure(&self) -> Option<io::ErrorKind> {
        lock(&self.state).failed
    }

    /// Gives bytes to the thread. Callers should wait for room before.
    pub(super) fn send(self: &Arc<Self>, bytes: Bytes) -> io::Result<()> {
        if bytes.is_empty() || self.failure().is_some() {
            return Ok(());
        }
        let sender = THREAD.as_ref().map_err(|why| io::Error::from(*why))?;
        lock(&self.state).unwritten += bytes.len();
        BACKLOG.add(bytes.len());
        // The thread never ends, because the sender is static.
        sender.send((Arc::clone(self), bytes)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn end_write(&self, count: usize, written: io::Result<()>) {
        let mut state = lock(&self.state);
        state.unwritten = state.unwritten.saturating_sub(count);
        state.failed = state.failed.or(written.err().map(|why| why.kind()));
        drop(state);
        BACKLOG.remove(count);
        self.progress.notify_waiters();
    }

    /// An error is the first one of a write. A caller that leaves while nobody reads leaves no waker behind.
    pub(super) async fn wait(&self, until: Until) -> io::Result<()> {
        loop {
            let (own, any) = (self.progress.notified(), BACKLOG.progress.notified());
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
    pub(super) fn is(&self, until: Until) -> io::Result<bool> {
        let state = lock(&self.state);
        match (state.failed, until) {
            (Some(why), _) => Err(why.into()),
            (None, Until::Room) => Ok(state.unwritten < BUFFER),
            (None, Until::Written) => Ok(state.unwritten == 0),
            (None, Until::Failed) => Ok(false),
        }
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
