//! The proxy in front of one server.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Effect, Endpoint, NetworkConditions, Redirect, endpoint};

/// A proxy in front of one port of one server.
#[derive(Debug)]
pub(super) struct Proxy {
    pub(super) server: u8,
    pub(super) server_port: u16,
    pub(super) conditions: watch::Receiver<NetworkConditions>,
    pub(super) redirect: watch::Receiver<Option<Redirect>>,
}

/// One direction of a connection.
#[derive(Debug, Clone)]
struct Direction {
    from: Endpoint,
    to: u8,
    /// Number of the connection at this proxy.
    number: u32,
    replies: bool,
    conditions: watch::Receiver<NetworkConditions>,
}

/// How many different numbers [`Direction::draw`] returns.
const DRAWS: u32 = 1 << 16;

/// How many bytes a narrow link delivers at a time. Larger pieces would make it look silent in between.
const NARROW_PIECE: usize = 4096;

/// The connection has ended, or must end.
struct Closed;

impl Proxy {
    pub(super) async fn serve(self, listener: TcpListener) {
        let (mut number, address) = (0_u32, listener.local_addr().ok().map(|address| address.port()));
        loop {
            match listener.accept().await {
                Ok((stream, source)) => {
                    number = number.wrapping_add(1);
                    let from = endpoint(source.ip());
                    // Replicas would copy the data of the other server.
                    let redirect = self.redirect.borrow().filter(|to| Some(to.address) == address && from == Endpoint::Client);
                    let (to, port) = redirect.map_or((self.server, self.server_port), |to| (to.server, to.port));
                    let direction = Direction { from, to, number, replies: false, conditions: self.conditions.clone() };
                    tokio::spawn(direction.connect(stream, port));
                }
                // The process has no free file descriptors at the moment.
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        }
    }
}

impl Direction {
    async fn connect(mut self, incoming: TcpStream, server_port: u16) {
        while matches!(self.effect(), Effect::Hold | Effect::Halve) {
            if self.conditions.changed().await.is_err() {
                return;
            }
        }
        let Ok(outgoing) = TcpStream::connect(("127.0.0.1", server_port)).await else { return };
        for stream in [&incoming, &outgoing] {
            // Close with a reset, as if the machine had failed.
            if stream.set_nodelay(true).and_then(|()| stream.set_zero_linger()).is_err() {
                return;
            }
        }
        let (incoming_read, incoming_write) = incoming.into_split();
        let (outgoing_read, outgoing_write) = outgoing.into_split();
        let back = Self { replies: true, ..self.clone() };
        tokio::select! {
            _ = self.forward(incoming_read, outgoing_write) => {}
            _ = back.forward(outgoing_read, incoming_write) => {}
        }
    }

    /// A number that looks random, but stays the same for a connection. Clients that always open the same number of
    /// connections still get different ones.
    fn draw(&self) -> u32 {
        self.number.wrapping_mul(0x9E37_79B9) >> 16
    }

    fn effect(&self) -> Effect {
        self.conditions.borrow().effect(self.from, self.to)
    }

    async fn forward(mut self, mut read: OwnedReadHalf, mut write: OwnedWriteHalf) -> Result<(), Closed> {
        let mut buffer = vec![0; 16 * 1024];
        let (mut remaining, mut streams) = (None, false);
        loop {
            let size = tokio::select! {
                biased;
                changed = self.conditions.changed() => {
                    changed.map_err(|_| Closed)?;
                    remaining = None;
                    self.wait_while_held().await?;
                    continue;
                }
                size = read.read(&mut buffer) => size.map_err(|_| Closed)?,
            };
            if size == 0 {
                return Err(Closed);
            }
            let (bytes, reset) = self.apply_effect(buffer.get(..size).unwrap_or_default(), &mut remaining).await?;
            if let Effect::Narrow(delay, rate) = self.effect() {
                // The delay of bytes that follow a full buffer has passed while that was delivered.
                sleep(if streams { Duration::ZERO } else { delay }).await;
                write_slowly(&mut write, bytes, rate).await?;
            } else {
                write.write_all(bytes).await.map_err(|_| Closed)?;
            }
            streams = size == buffer.len();
            if reset {
                // The first half of the reply must arrive before the reset.
                sleep(Duration::from_millis(1)).await;
                return Err(Closed);
            }
        }
    }

    /// Waits until data may pass. Returns the part of `bytes` that passes, and whether the connection is reset after
    /// it.
    async fn apply_effect<'a>(&mut self, bytes: &'a [u8], remaining: &mut Option<u32>) -> Result<(&'a [u8], bool), Closed> {
        self.wait_while_held().await?;
        match self.effect() {
            Effect::Delay(time) => {
                // Clients get different delays, so that some of them learn of a change before others.
                let half_delays = if self.from == Endpoint::Client { self.draw() * 3 / DRAWS } else { 2 };
                sleep(time * half_delays / 2).await;
                self.wait_while_held().await?;
                Ok((bytes, false))
            }
            Effect::Reset(after) if self.replies => {
                let remaining = remaining.get_or_insert(after);
                let passes = usize::try_from(*remaining).unwrap_or(usize::MAX);
                *remaining = remaining.saturating_sub(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
                Ok(bytes.get(..passes).map_or((bytes, false), |some| (some, true)))
            }
            _ => Ok((bytes, false)),
        }
    }

    /// Waits while data is held back.
    async fn wait_while_held(&mut self) -> Result<(), Closed> {
        loop {
            match self.effect() {
                Effect::Hold => self.conditions.changed().await.map_err(|_| Closed)?,
                Effect::Halve if self.draw() >= DRAWS / 2 => return Err(Closed),
                _ => return Ok(()),
            }
        }
    }
}

/// Writes `rate` bytes a second.
async fn write_slowly(write: &mut OwnedWriteHalf, bytes: &[u8], rate: u32) -> Result<(), Closed> {
    // Each piece has its own time, so that a timer that fires late does not slow down the rest.
    let mut due = Instant::now();
    for piece in bytes.chunks(NARROW_PIECE) {
        due += Duration::from_secs(piece.len() as u64) / rate.max(1);
        sleep_until(due).await;
        write.write_all(piece).await.map_err(|_| Closed)?;
    }
    Ok(())
}
