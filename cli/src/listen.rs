//! What the server of guests and the server of metrics have in common.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

/// Reads an address to listen on.
pub(crate) fn address(text: &str) -> Result<SocketAddr, String> {
    let mut found = text.to_socket_addrs().map_err(|why| format!("{why}: write HOST:PORT"))?;
    found.next().ok_or_else(|| "it has no address: write HOST:PORT".to_owned())
}

/// Listens with the longest queue that the system allows. A client that finds the queue full tries again only after a second.
pub(crate) fn bind(address: SocketAddr) -> std::io::Result<std::net::TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    socket2::SockRef::from(&listener).listen(i32::MAX)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Waits for a client. Can be dropped without losing one.
pub(crate) async fn next_connection<T, F: Future<Output = std::io::Result<T>>>(accept: impl Fn() -> F) -> T {
    loop {
        match accept().await {
            Ok(accepted) => return accepted,
            Err(why) => tracing::warn!("cannot accept a connection: {why}"),
        }
        // The system has no files left. Some are closed in time.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
