//! Where `serve` listens: on TCP or on a Unix socket.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use bellwether::config::HttpConfig;
use bellwether::own_files;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use crate::listen::{address, bind, next_connection};

/// Where to listen if nothing else is said.
const DEFAULT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 8080);

/// Stands for the client of a Unix socket in logs, in headers and among trusted proxies.
const UNIX_CLIENT: SocketAddr = SocketAddr::new(DEFAULT.ip(), 0);

/// The longest queue of a listener on Linux, unless the system is set otherwise.
const BACKLOG: usize = 4096;

#[derive(Debug, Clone)]
pub(super) enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

impl Address {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match text.strip_prefix("unix:") {
            Some("") => Err("it has no path: write unix:PATH".to_owned()),
            Some(path) => Ok(Self::Unix(path.into())),
            None => address(text).map(Self::Tcp).map_err(|why| format!("{why} or unix:PATH")),
        }
    }

    /// Whether only this machine can connect.
    pub(super) fn is_local(&self) -> bool {
        match self {
            Self::Tcp(address) => address.ip().to_canonical().is_loopback(),
            Self::Unix(_) => true,
        }
    }

    pub(super) fn of_config(config: &HttpConfig) -> Self {
        config.unix_socket.clone().map_or(Self::Tcp(config.listen.unwrap_or(DEFAULT)), Self::Unix)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A connection, and the address of its client.
pub(super) type Accepted = (Box<dyn Duplex>, SocketAddr);

pub(super) enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

impl Listener {
    pub(super) fn bind(address: &Address) -> io::Result<Self> {
        match address {
            Address::Tcp(address) => bind(*address).and_then(TcpListener::from_std).map(Self::Tcp),
            Address::Unix(path) => {
                own_files::remove_dead_socket(path);
                UnixListener::bind(path).map(|listener| Self::Unix(listener, path.clone()))
            }
        }
    }

    /// Where clients find it.
    pub(super) fn url(&self) -> io::Result<String> {
        match self {
            Self::Tcp(listener) => Ok(format!("http://{}", listener.local_addr()?)),
            Self::Unix(_, path) => Ok(Address::Unix(path.clone()).to_string()),
        }
    }

    /// Waits for a client. Can be dropped without losing one.
    pub(super) async fn next(&self) -> Accepted {
        match self {
            Self::Tcp(listener) => of_tcp(next_connection(|| listener.accept()).await),
            Self::Unix(listener, _) => (Box::new(next_connection(|| listener.accept()).await.0), UNIX_CLIENT),
        }
    }

    /// Closes it, and returns the connections that waited in its queue. The system would reset them, although their clients may have
    /// sent requests.
    pub(super) fn close(self) -> Vec<Accepted> {
        match self {
            Self::Tcp(listener) => {
                let Ok(listener) = listener.into_std() else { return Vec::new() };
                let queued: Vec<_> = std::iter::from_fn(|| listener.accept().ok()).take(BACKLOG).collect();
                drop(listener);
                let of_tokio =
                    |stream: std::net::TcpStream| stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream));
                queued.into_iter().filter_map(|(stream, client)| Some(of_tcp((of_tokio(stream).ok()?, client)))).collect()
            }
            Self::Unix(listener, path) => {
                let Ok(listener) = listener.into_std() else { return Vec::new() };
                let queued: Vec<_> = std::iter::from_fn(|| listener.accept().ok()).take(BACKLOG).collect();
                drop(listener);
                own_files::remove_dead_socket(&path);
                let of_tokio = |stream: std::os::unix::net::UnixStream| {
                    stream.set_nonblocking(true).and_then(|()| UnixStream::from_std(stream))
                };
                queued.into_iter().filter_map(|(stream, _)| Some((Box::new(of_tokio(stream).ok()?) as _, UNIX_CLIENT))).collect()
            }
        }
    }
}

fn of_tcp((stream, client): (TcpStream, SocketAddr)) -> Accepted {
    // Responses are written whole, so there is nothing to wait for.
    let _ = stream.set_nodelay(true);
    // Without it, the progress of a slow client only shows later.
    let _ = bellwether::system::sockets::limit_unsent_bytes(&stream);
    (Box::new(stream), client)
}
