//! The socket of a connection, shared by the driver and the requests: whether bytes move, and when it has to be reset.
//!
//! A server runs the requests of one connection in their order. So a write that its caller has abandoned does no harm until later
//! requests take another connection. Then the socket is reset, which also discards what the system has not sent yet.

use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use redis::RedisResult;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, SetOnce};

use super::Effect;
use super::deadline::BackgroundTask;
use super::elements::Elements;
use super::stream::{Stream, Transport};
use crate::util::lock;

/// How many bytes the driver reads before their callers run, and it sends their next requests. If it read all replies first, the
/// server would be idle while the callers work, and they while it does.
const READ_SHARE: usize = 16 * 1024;

/// A socket and its state.
#[derive(Default)]
pub(crate) struct Socket {
    pub(super) driver: BackgroundTask,
    /// Shared, so that a reset takes effect at once, whenever the driver runs next.
    stream: Mutex<Option<Stream>>,
    /// Rises when the other end sends bytes, or makes room for more.
    progress: AtomicU64,
    /// Rises when an element of a reply is complete.
    elements: AtomicU64,
    /// Whether something was sent since the last bytes were received.
    waits: AtomicBool,
    /// How many writes were abandoned, and how many of those the server is known to be done with.
    abandoned: AtomicU64,
    passed: AtomicU64,
    /// The number of the last abandoned write that was for an entry.
    abandoned_entry: AtomicU64,
    /// How many writes are on their way that cannot be repeated.
    unrepeatable: AtomicUsize,
    /// Whether new requests take another connection.
    retired: AtomicBool,
    /// Set when the connection can no longer be used.
    pub(super) closed: SetOnce<()>,
    /// Whether the driver has ended. It drops its stream before its queue of requests.
    driver_ended: AtomicBool,
    /// How many more bytes the driver reads before other tasks run.
    readable: AtomicUsize,
    was_reset: Notify,
    tls: OnceLock<rustls::Error>,
}

/// The driver's side of a socket. Dropping it closes the socket.
pub(super) struct DriverStream {
    socket: Arc<Socket>,
    /// Whether the last write found the system's buffer full.
    was_full: bool,
    /// For reads that have to be shorter than the buffer of the driver.
    short_read: Vec<u8>,
    position: Elements,
}

/// A request without a reply. Dropping it abandons the request.
pub(super) struct InFlight<'a> {
    socket: &'a Socket,
    writes: bool,
    writes_entry: bool,
    is_unrepeatable: bool,
    abandoned_before: u64,
}

impl Socket {
    pub(super) fn new(stream: Stream) -> (Arc<Self>, DriverStream) {
        let (driver, readable) = (BackgroundTask::on(None), AtomicUsize::new(usize::MAX));
        let socket = Arc::new(Self { driver, stream: Mutex::new(Some(stream)), readable, ..Self::default() });
        (socket.clone(), DriverStream { socket, was_full: false, short_read: Vec::new(), position: Elements::default() })
    }

    /// Prepares it for a driver on the current runtime, and returns whether that is a new one.
    pub(super) fn move_here(&self) -> bool {
        let moves = self.driver.move_here();
        if moves && lock(&self.stream).as_mut().is_none_or(|stream| stream.move_here().is_err()) {
            self.reset();
        }
        moves
    }

    /// Runs the driver of this socket, which reads a share of the replies at a time.
    pub(super) async fn drive(&self, driver: impl Future<Output = ()>) {
        // Without the budget of the task, so that it sends all requests that wait, however seldom a busy runtime polls it.
        let (mut driver, mut share) = (pin!(tokio::task::unconstrained(driver)), READ_SHARE);
        let turn = |context: &mut Context<'_>| {
            self.readable.store(share, Ordering::Relaxed);
            let polled = driver.as_mut().poll(context);
            // A large value must not wait for all other tasks once for each share.
            share = if self.readable.load(Ordering::Relaxed) == 0 { share.saturating_mul(2) } else { READ_SHARE };
            polled
        };
        self.driver.run(std::future::poll_fn(turn)).await;
    }

    /// Waits for a reply, unless the driver has ended. A request that another thread queues while the driver is dropped stays in
    /// the queue, where nothing would answer it or fail it.
    pub(super) fn unless_driver_ended<T>(
        &self,
        mut reply: Pin<&mut impl Future<Output = RedisResult<T>>>,
    ) -> impl Future<Output = RedisResult<T>> {
        std::future::poll_fn(move |context| match reply.as_mut().poll(context) {
            Poll::Pending if self.driver_ended.load(Ordering::SeqCst) => {
                // The reply may be there, and only the budget of the task used up.
                let last = tokio::task::unconstrained(reply.as_mut()).now_or_never();
                Poll::Ready(last.unwrap_or_else(|| Err(io::Error::from(io::ErrorKind::BrokenPipe).into())))
            }
            polled => polled,
        })
    }

    /// Records a request that is about to be sent.
    pub(super) fn request(&self, Effect { writes, writes_entry, is_repeatable, .. }: Effect) -> InFlight<'_> {
        let is_unrepeatable = writes && !is_repeatable;
        if is_unrepeatable {
            self.unrepeatable.fetch_add(1, Ordering::Relaxed);
        }
        InFlight { socket: self, writes, writes_entry, is_unrepeatable, abandoned_before: self.abandoned.load(Ordering::SeqCst) }
    }

    /// Whether a reset would fail a write that may still succeed.
    pub(super) fn has_unrepeatable_write(&self) -> bool {
        self.unrepeatable.load(Ordering::Relaxed) > 0
    }

    /// Marks the connection as closed. The socket is retired first, before any request takes another connection.
    pub(crate) fn close(&self) {
        self.retire();
        let _ = self.closed.set(());
    }

    /// Records that new requests take another connection.
    fn retire(&self) {
        self.retired.store(true, Ordering::SeqCst);
        if self.has_abandoned_write() {
            self.reset();
        }
    }

    /// Whether the server may still run a write that nobody waits for.
    pub(crate) fn has_abandoned_write(&self) -> bool {
        self.abandoned.load(Ordering::SeqCst) > self.passed.load(Ordering::SeqCst)
    }

    /// The same for the writes of entries.
    pub(crate) fn has_abandoned_entry_write(&self) -> bool {
        self.abandoned_entry.load(Ordering::SeqCst) > self.passed.load(Ordering::SeqCst)
    }

    /// Closes it now, without sending or receiving the rest.
    pub(super) fn reset(&self) {
        if let Some(stream) = lock(&self.stream).take() {
            stream.reset();
        }
        self.was_reset.notify_one();
    }

    /// Whether the server has closed it while it was quiet. The driver learns that only when its runtime runs.
    pub(super) fn has_ended(&self) -> bool {
        !self.waits() && lock(&self.stream).as_ref().is_none_or(Stream::has_ended)
    }

    /// A number that changes while bytes move.
    pub(crate) fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    /// A number that changes while the server gets on with the requests.
    pub(super) fn elements(&self) -> u64 {
        self.elements.load(Ordering::Relaxed)
    }

    /// Whether bytes were sent, and none have arrived since.
    fn waits(&self) -> bool {
        self.waits.load(Ordering::Relaxed)
    }

    /// Whether the system has bytes that the driver has not read yet. Then this process is late, and not the server.
    pub(super) fn has_input(&self) -> bool {
        lock(&self.stream).as_ref().is_some_and(Stream::has_input)
    }

    /// The TLS error, if there was one. It may come after the handshake, if a server rejects the client's certificate.
    pub(super) fn tls_failure(&self) -> Option<&rustls::Error> {
        self.tls.get()
    }

    /// Returns after a reset. It resets the socket itself if something was sent and no bytes move for `stall_timeout`.
    pub(super) async fn ended(&self, stall_timeout: Duration) {
        loop {
            let waits_at = self.waits().then(|| self.progress());
            if tokio::time::timeout(stall_timeout, self.was_reset.notified()).await.is_ok() {
                return;
            }
            if waits_at == Some(self.progress()) && !self.has_input() {
                self.reset();
            }
        }
    }

    fn poll<T>(&self, step: impl FnOnce(Pin<&mut dyn Transport>) -> Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match &mut *lock(&self.stream) {
            Some(stream) => step(Pin::new(stream.transport())),
            None => Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, "closed after a request had no reply"))),
        }
    }
}

impl InFlight<'_> {
    /// Records that the reply has come. So the server is done with all earlier requests too.
    pub(super) fn answered(mut self) {
        self.writes = false;
        if self.abandoned_before > self.socket.passed.load(Ordering::Relaxed) {
            self.socket.passed.fetch_max(self.abandoned_before, Ordering::SeqCst);
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if self.is_unrepeatable {
            self.socket.unrepeatable.fetch_sub(1, Ordering::Relaxed);
        }
        if self.writes {
            let number = self.socket.abandoned.fetch_add(1, Ordering::SeqCst) + 1;
            if self.writes_entry {
                self.socket.abandoned_entry.fetch_max(number, Ordering::SeqCst);
            }
            if self.socket.retired.load(Ordering::SeqCst) {
                self.socket.reset();
            }
        }
    }
}

impl Drop for DriverStream {
    fn drop(&mut self) {
        self.socket.retire();
        self.socket.driver_ended.store(true, Ordering::SeqCst);
        lock(&self.socket.stream).take();
    }
}

impl AsyncRead for DriverStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { socket, short_read, position, .. } = self.get_mut();
        let filled = buffer.filled().len();
        let (readable, room) = (socket.readable.load(Ordering::Relaxed), buffer.remaining());
        if readable == 0 {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let read = if readable < room && readable <= READ_SHARE {
            short_read.resize(READ_SHARE, 0);
            let mut part = ReadBuf::new(short_read.get_mut(..readable).unwrap_or_default());
            ready!(socket.poll(|stream| stream.poll_read(context, &mut part))).map(|()| buffer.put_slice(part.filled()))
        } else {
            ready!(socket.poll(|stream| stream.poll_read(context, buffer)))
        };
        socket.readable.store(readable.saturating_sub(room - buffer.remaining()), Ordering::Relaxed);
        match &read {
            Ok(()) => {
                socket.waits.store(false, Ordering::Relaxed);
                socket.progress.fetch_add(1, Ordering::Relaxed);
                if position.pass(buffer.filled().get(filled..).unwrap_or_default()) {
                    socket.elements.fetch_add(1, Ordering::Relaxed);
                }
            }
            Err(why) => {
                if let Some(why) = why.get_ref().and_then(|why| why.downcast_ref::<rustls::Error>()) {
                    // The first error is the cause of the later ones.
                    let _ = socket.tls.set(why.clone());
                }
            }
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for DriverStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.socket.waits.store(true, Ordering::Relaxed);
        // Without the budget of the task, so that `Pending` means a full buffer.
        let write = std::future::poll_fn(|context| self.socket.poll(|stream| stream.poll_write(context, bytes)));
        let written = Pin::new(&mut tokio::task::unconstrained(write)).poll(context);
        if std::mem::replace(&mut self.was_full, written.is_pending()) && written.is_ready() {
            self.socket.progress.fetch_add(1, Ordering::Relaxed);
        }
        written
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll(|stream| stream.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll(|stream| stream.poll_shutdown(context))
    }
}

#[cfg(all(test, unix))]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn request_fails_once_the_driver_has_ended_unless_its_reply_is_there() {
        let (near, _far) = tokio::net::UnixStream::pair().unwrap();
        let (socket, driver) = Socket::new(Stream::Unix(near));
        let stranded = || socket.unless_driver_ended(pin!(pending::<RedisResult<u8>>())).now_or_never();
        assert!(stranded().is_none());
        drop(driver);
        assert!(stranded().unwrap().unwrap_err().is_connection_dropped());

        let (sender, receiver) = tokio::sync::oneshot::channel();
        sender.send(7).unwrap();
        while tokio::task::coop::has_budget_remaining() {
            tokio::task::coop::consume_budget().await;
        }
        let reply = pin!(receiver.map(|reply| Ok(reply.unwrap())));
        assert_eq!(socket.unless_driver_ended(reply).await.unwrap(), 7);
    }
}
