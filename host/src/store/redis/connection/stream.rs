//! The transport of a connection: TCP, TLS over TCP, or a Unix socket.

use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::time::Duration;

use redis::io::tcp::socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout_at};
use tokio_rustls::client::TlsStream;

use super::request_error::RequestError;
use crate::store::address::Endpoint;
use crate::system::sockets;

/// The transport of a connection.
pub(super) enum Stream {
    Tcp(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    #[cfg(unix)]
    Unix(tokio::net::UnixStream),
}

/// What all transports can do.
pub(super) trait Transport: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Transport for T {}

impl Stream {
    pub(super) fn transport(&mut self) -> &mut (dyn Transport + 'static) {
        match self {
            Self::Tcp(stream) => stream,
            Self::Tls(stream) => stream,
            #[cfg(unix)]
            Self::Unix(stream) => stream,
        }
    }

    /// Has the current runtime wait for its bytes. Tokio ties a socket to one runtime, so a duplicate takes its place.
    pub(super) fn move_here(&mut self) -> io::Result<()> {
        let duplicate = self.socket().try_clone()?;
        duplicate.set_nonblocking(true)?;
        match self {
            Self::Tcp(stream) => *stream = TcpStream::from_std(duplicate.into())?,
            Self::Tls(stream) => *stream.get_mut().0 = TcpStream::from_std(duplicate.into())?,
            #[cfg(unix)]
            Self::Unix(stream) => *stream = tokio::net::UnixStream::from_std(std::os::fd::OwnedFd::from(duplicate).into())?,
        }
        Ok(())
    }

    /// Closes it, and discards what was not sent yet. After an ordinary close, the system would go on sending megabytes.
    pub(super) fn reset(self) {
        // This fails only for a socket that is broken already.
        let _ = self.socket().set_linger(Some(Duration::ZERO));
    }

    /// Whether the system knows that the other end has closed it.
    pub(super) fn has_ended(&self) -> bool {
        sockets::has_ended(&self.socket())
    }

    /// Whether bytes have arrived that nobody has read.
    pub(super) fn has_input(&self) -> bool {
        self.socket().peek(&mut [MaybeUninit::uninit()]).is_ok_and(|bytes| bytes > 0)
    }

    fn socket(&self) -> SockRef<'_> {
        match self {
            Self::Tcp(stream) => stream.into(),
            Self::Tls(stream) => stream.get_ref().0.into(),
            #[cfg(unix)]
            Self::Unix(stream) => stream.into(),
        }
    }
}

/// Connects to a Unix socket.
#[cfg_attr(not(unix), allow(clippy::unused_async, unused_variables, reason = "callers are the same on all systems"))]
pub(super) async fn unix(path: &str) -> io::Result<Stream> {
    cfg_select! {
        unix => tokio::net::UnixStream::connect(path).await.map(Stream::Unix),
        _ => Err(io::Error::new(io::ErrorKind::Unsupported, "there are no Unix sockets here: use redis://")),
    }
}

/// The addresses of a server, whose name has to be resolved by the deadline. There is at least one.
pub(super) async fn resolve(endpoint: &Endpoint, deadline: Instant) -> Result<Vec<SocketAddr>, RequestError> {
    let found = timeout_at(deadline, lookup_host((endpoint.host.as_str(), endpoint.port))).await.unwrap_or_else(|_| {
        Err(io::Error::new(io::ErrorKind::TimedOut, "the name was not resolved in time: check DNS, or raise `connect_timeout`"))
    });
    let mut addresses = Vec::new();
    for address in found.map_err(|why| RequestError::no_tcp(endpoint, &why))? {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    if addresses.is_empty() {
        return Err(RequestError::Unreachable(format!("{endpoint}: the name has no address")));
    }
    Ok(addresses)
}

/// Opens a TCP connection to one address of a server.
pub(super) async fn tcp(endpoint: &Endpoint, address: SocketAddr) -> Result<TcpStream, RequestError> {
    let failed = |why: io::Error| RequestError::no_tcp(endpoint, &why);
    let socket = TcpStream::connect(address).await.map_err(failed)?;
    // Many callers share the connection, so a small request must not wait for the reply to the previous one.
    socket.set_nodelay(true).map_err(failed)?;
    // Some systems do not support all of it, and the connection works without.
    if let Err(why) = SockRef::from(&socket).set_tcp_keepalive(&sockets::keepalive()) {
        tracing::debug!(%endpoint, %why, "no TCP keepalive");
    }
    if let Err(why) = sockets::limit_unsent_bytes(&socket) {
        tracing::debug!(%endpoint, %why, "no limit on unsent bytes");
    }
    Ok(socket)
}
