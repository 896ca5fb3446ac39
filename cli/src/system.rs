//! What Linux and macOS do differently for this program. The rest is in the library's module of this name.

use std::io;
use std::os::unix::net::SocketAddr;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit of open files as far as this process may. A shell on macOS starts with 256.
pub(crate) fn raise_descriptor_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If the system refuses, the present limit holds.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// The address of a socket that has no file.
pub(crate) fn abstract_socket(name: &str) -> io::Result<SocketAddr> {
    cfg_select! {
        target_os = "linux" => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name),
        _ => Err(io::Error::new(io::ErrorKind::Unsupported, format!("only Linux has sockets such as @{name}"))),
    }
}
