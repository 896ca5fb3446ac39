//! The connection below a client of HTTP.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper_util::client::legacy::connect::{Connected, Connection};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection, and what decides about its reads or describes it.
pub(crate) struct Link<S, W> {
    pub(crate) stream: S,
    pub(crate) watcher: W,
}

pub(crate) trait Watcher {
    /// Whether the connection is to be read now.
    fn poll_wanted(&self, _cx: &Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }

    fn on_read(&self, _bytes: &[u8]) {}
}

/// Tells hyper-util whether a proxy reads the requests.
#[cfg_attr(not(feature = "oci"), allow(dead_code, reason = "only pulls use the client of hyper-util"))]
pub(crate) struct IsProxied(pub(crate) bool);

impl Watcher for IsProxied {}

impl<S> Connection for Link<S, IsProxied> {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.watcher.0)
    }
}

impl<S: AsyncRead + Unpin, W: Watcher + Unpin> AsyncRead for Link<S, W> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.watcher.poll_wanted(cx));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.watcher.on_read(buffer.filled().get(before..).unwrap_or_default());
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin, W: Unpin> AsyncWrite for Link<S, W> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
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
