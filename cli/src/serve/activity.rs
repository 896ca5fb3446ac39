//! Notices a client that stands still: before its request, in its upload, or in its download.
//!
//! A handler that takes long is no fault of the client. So a connection ends only if all its requests wait for the client, and
//! nothing has moved.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Request, Version};
use http_body::{Body, Frame, SizeHint};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::listener::Duplex;

/// How often a connection is looked at within its time.
const LOOKS: u32 = 10;

/// HTTP/2 writes up to this much without any part of a body.
const CONTROL_BYTES: usize = 256;

/// What happens on one connection.
#[derive(Default)]
pub(super) struct Activity {
    /// Whether anything has moved since the last look.
    has_moved: AtomicBool,
    /// The requests whose responses have not ended.
    open: AtomicUsize,
    /// The bodies that wait for the client.
    waiting: AtomicUsize,
    /// Otherwise small writes show nothing, because the answers to pings are among them.
    is_http1: AtomicBool,
    /// Neither is set before the first request.
    is_http2: AtomicBool,
    has_stalled: AtomicBool,
}

impl Activity {
    /// Returns when the client has stood still for this time.
    pub(super) async fn stalled(&self, time: Duration) {
        let mut still = 0;
        while still < LOOKS {
            tokio::time::sleep(time / LOOKS).await;
            let waits = self.waiting.load(Relaxed) >= self.open.load(Relaxed);
            still = if self.has_moved.swap(false, Relaxed) || !waits { 0 } else { still + 1 };
        }
        self.has_stalled.store(true, Relaxed);
    }

    /// Whether [`Activity::stalled`] has returned.
    pub(super) fn has_stalled(&self) -> bool {
        self.has_stalled.load(Relaxed)
    }

    /// Returns when the connection can be closed without crossing a request: after this time without one. HTTP/2 need not wait,
    /// because it tells its client which requests were not begun.
    pub(super) async fn rested(&self, time: Duration) {
        let mut still = 0;
        while still < LOOKS && !time.is_zero() && !self.is_http2.load(Relaxed) {
            tokio::time::sleep(time / LOOKS).await;
            still = if self.open.load(Relaxed) == 0 { still + 1 } else { 0 };
        }
    }

    /// Watches the body of a request. The request is open until the second part of the result is dropped.
    pub(super) fn begin<B>(self: &Arc<Self>, request: Request<B>) -> (Request<Watched<B>>, Watch) {
        let version = if request.version() == Version::HTTP_2 { &self.is_http2 } else { &self.is_http1 };
        version.store(true, Relaxed);
        self.has_moved.store(true, Relaxed);
        self.open.fetch_add(1, Relaxed);
        let watch = |is_response| Watch { activity: Arc::clone(self), is_response, waits: false };
        (request.map(|body| watch(false).over(body)), watch(true))
    }

    fn wrote(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let least = if self.is_http1.load(Relaxed) { 0 } else { CONTROL_BYTES };
        if matches!(written, Poll::Ready(Ok(bytes)) if bytes > least) {
            self.has_moved.store(true, Relaxed);
        }
        written
    }
}

/// The part that one body has in the activity of its connection.
pub(super) struct Watch {
    activity: Arc<Activity>,
    is_response: bool,
    waits: bool,
}

impl Watch {
    pub(super) fn over<B>(mut self, body: B) -> Watched<B> {
        // The server asks for the first part of a response only if the client has room for it.
        self.set_waiting(self.is_response);
        Watched { body, watch: self }
    }

    fn set_waiting(&mut self, waits: bool) {
        match (std::mem::replace(&mut self.waits, waits), waits) {
            (false, true) => drop(self.activity.waiting.fetch_add(1, Relaxed)),
            (true, false) => drop(self.activity.waiting.fetch_sub(1, Relaxed)),
            _ => {}
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.set_waiting(false);
        if self.is_response {
            self.activity.open.fetch_sub(1, Relaxed);
        }
    }
}

/// The body of a request or of a response.
pub(super) struct Watched<B> {
    body: B,
    watch: Watch,
}

impl<B: Body + Unpin> Body for Watched<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        let watch = &mut self.watch;
        if frame.is_ready() {
            watch.activity.has_moved.store(true, Relaxed);
        }
        // A response waits until the client has taken the part that it gave, and a request until the client sends one.
        watch.set_waiting(frame.is_ready() == watch.is_response);
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A connection whose writes count as movement: a slow client can take minutes for one large part of a body.
pub(super) struct WatchedStream {
    stream: Box<dyn Duplex>,
    activity: Arc<Activity>,
}

impl WatchedStream {
    pub(super) fn new(stream: Box<dyn Duplex>, activity: Arc<Activity>) -> Self {
        Self { stream, activity }
    }
}

impl AsyncRead for WatchedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for WatchedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.activity.wrote(written)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.activity.wrote(written)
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
