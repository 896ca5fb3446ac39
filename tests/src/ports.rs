//! Free ports that no other test process has used.
//!
//! A client can outlive its test: it repeats a release until the lease ends, although its server was killed. Another process must not
//! start a server on that port meanwhile. So a process reserves ports in blocks, and keeps them until it ends.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{LazyLock, Mutex, PoisonError};

use anyhow::{Context, Result};
use socket2::{Domain, Socket, Type};

use crate::server::BUS;

/// These ports and those of their buses are below the range for outgoing connections, which could take them at any time.
const FIRST: u16 = 10_000;
const BLOCKS: u16 = 200;
const BLOCK: u16 = 50;

/// A process with this many blocks uses its ports again, and leaves the other blocks to other processes.
const MAX_BLOCKS: usize = 100;

/// Returns a free port. The port 10,000 above it is free too, for the bus of a cluster node.
///
/// # Errors
/// If there is none.
pub fn free_port() -> Result<u16> {
    // Neighbouring processes begin far apart, so a process seldom follows one that has just ended.
    static PORTS: LazyLock<Mutex<Ports>> = LazyLock::new(|| Mutex::new(Ports::new(std::process::id().wrapping_mul(61))));
    PORTS.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// The ports of one process.
#[derive(Debug)]
pub struct Ports {
    first_block: u16,
    /// The first port of each block, and the UDP socket on that port which reserves the block.
    blocks: Vec<(u16, UdpSocket)>,
    taken: usize,
}

impl Ports {
    /// Ports whose search begins at the block with this number.
    #[must_use]
    pub fn new(block: u32) -> Self {
        Self { first_block: u16::try_from(block % u32::from(BLOCKS)).unwrap_or(0), blocks: Vec::new(), taken: 0 }
    }

    /// Returns the next free port.
    ///
    /// # Errors
    /// If there is none.
    pub fn take(&mut self) -> Result<u16> {
        let mut ports = std::iter::from_fn(|| self.next()).take(2000);
        ports.find(|port| try_port(*port).is_ok() && try_port(port + BUS).is_ok()).context("no port is free")
    }

    fn next(&mut self) -> Option<u16> {
        let (block, offset) = (self.taken / usize::from(BLOCK), self.taken % usize::from(BLOCK));
        if block == self.blocks.len() && block < MAX_BLOCKS {
            let mut firsts = (0..BLOCKS).map(|step| FIRST + (self.first_block + step) % BLOCKS * BLOCK);
            self.blocks.extend(firsts.find_map(|port| Some((port, UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?))));
        }
        self.taken += 1;
        let (first, _) = self.blocks.get(block.checked_rem(self.blocks.len())?)?;
        Some(first + u16::try_from(offset).ok()?)
    }
}

/// Does not listen: a child that another thread starts meanwhile has a copy of the socket for a moment, which would keep the port.
fn try_port(port: u16) -> std::io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())
}
