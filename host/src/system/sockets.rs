//! The options and states of sockets that not every system has.

use std::io;
use std::time::Duration;

use redis::io::tcp::socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// Keeps the system from taking megabytes at once, so that a slow receiver shows its progress.
///
/// # Errors
/// On other systems than Linux. The connection works without.
pub fn limit_unsent_bytes(socket: &TcpStream) -> io::Result<()> {
    cfg_select! {
        any(target_os = "linux", target_os = "android") => SockRef::from(socket).set_tcp_notsent_lowat(128 << 10),
        _ => {
            let _ = socket;
            Err(io::ErrorKind::Unsupported.into())
        }
    }
}

/// Whether the other end has closed a socket. Linux and macOS tell that even if its last bytes are unread: TLS ends with a message.
pub(crate) fn has_ended(socket: &SockRef<'_>) -> bool {
    cfg_select! {
        any(target_os = "linux", target_os = "macos") => {
            use rustix::event::{PollFd, PollFlags, Timespec, poll};
            // macOS adds `HUP` to `IN` as soon as the other end sends no more.
            let wanted = cfg_select! {
                target_os = "linux" => PollFlags::RDHUP,
                _ => PollFlags::IN,
            };
            let mut polled = [PollFd::new(&**socket, wanted)];
            poll(&mut polled, Some(&Timespec::default())).is_ok() && !(polled[0].revents() - PollFlags::IN).is_empty()
        }
        _ => {
            let peeked = socket.peek(&mut [std::mem::MaybeUninit::uninit()]);
            peeked.map_or_else(|why| why.kind() != io::ErrorKind::WouldBlock, |bytes| bytes == 0)
        }
    }
}

/// Detects within half a minute that the other end of an idle connection is gone. It also keeps firewalls and load balancers from
/// dropping the connection, which they do after some minutes without packets.
pub(crate) fn keepalive() -> TcpKeepalive {
    let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(15));
    #[cfg(any(target_os = "linux", target_os = "android", target_os = "macos", target_os = "ios", target_os = "freebsd"))]
    let keepalive = keepalive.with_interval(Duration::from_secs(5)).with_retries(3);
    keepalive
}
