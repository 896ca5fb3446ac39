//! The TCP connection of guests' requests, with the rules for uploads and for silence that hyper lacks.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use http::Extensions;
use hyper_util::client::legacy::connect::{Connected, Connection};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::util::lock;

/// A shorter silence says nothing about a connection.
const SILENCE: Duration = Duration::from_millis(500);

pub(super) struct Socket {
    stream: TcpStream,
    /// Requests that a proxy reads have to name their host.
    is_proxied: bool,
    closing: Arc<Closing>,
    /// Whether a write has taken the reset that the reader would have got.
    is_reset: bool,
}

#[derive(Default)]
struct Closing {
    is_wanted: AtomicBool,
    writer: AtomicWaker,
    silence: Mutex<Silence>,
}

#[derive(Default)]
struct Silence {
    last_read: Option<Instant>,
    /// The beginning of the first request that was given up since then. Each request may wait for less than [`SILENCE`].
    unanswered: Option<Instant>,
}

impl Silence {
    /// Notes a request that is given up, and returns whether the connection may be lost.
    fn give_up(&mut self, began: Instant) -> bool {
        if self.last_read < Some(began) {
            self.unanswered = Some(self.unanswered.map_or(began, |first| first.min(began)));
        }
        self.unanswered.is_some_and(|first| first.elapsed() > SILENCE)
    }
}

/// Ends the use of a connection by a request that is given up. That request `began` at this time.
pub(super) fn close(connection: &Connected, began: Instant) {
    let mut extras = Extensions::new();
    connection.get_extras(&mut extras);
    let Some(closing) = extras.get::<Arc<Closing>>() else { return };
    if !connection.is_negotiated_h2() {
        // hyper would first send what it has buffered, which never ends if the server does not read.
        connection.poison();
        closing.is_wanted.store(true, SeqCst);
        closing.writer.wake();
    } else if lock(&closing.silence).give_up(began) {
        // Its other requests go on, but new ones get another connection.
        connection.poison();
    }
}

impl Socket {
    pub(super) fn new(stream: TcpStream, is_proxied: bool) -> Self {
        Self { stream, is_proxied, closing: Arc::default(), is_reset: false }
    }

    fn written(&mut self, cx: &Context<'_>, written: Poll<io::Result<usize>>, size: usize) -> Poll<io::Result<usize>> {
        match written {
            // A server can answer an upload and close without reading it. hyper would report the failed write, and miss that answer.
            Poll::Ready(Err(why)) if matches!(why.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {
                self.is_reset |= why.kind() == ErrorKind::ConnectionReset;
                Poll::Ready(Ok(size))
            }
            Poll::Pending => {
                self.closing.writer.register(cx.waker());
                if self.closing.is_wanted.load(SeqCst) { Poll::Ready(Err(ErrorKind::ConnectionAborted.into())) } else { written }
            }
            Poll::Ready(_) => written,
        }
    }
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied).extra(Arc::clone(&self.closing))
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        *lock(&self.closing.silence) = Silence { last_read: Some(Instant::now()), unanswered: None };
        // A reply without a length must not look complete.
        let is_cut = self.is_reset && buffer.filled().len() == before;
        Poll::Ready(if is_cut { Err(ErrorKind::ConnectionReset.into()) } else { Ok(()) })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.written(cx, written, bytes.len())
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.written(cx, written, parts.iter().map(|part| part.len()).sum())
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
