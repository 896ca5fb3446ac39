//! A proxy that simulates faults of the network between clients and a server.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// Forwards connections to a server. Chosen connections can be silenced. The threads end with their connections.
#[derive(Debug)]
pub struct Proxy {
    port: u16,
    network: Arc<Network>,
}

#[derive(Debug)]
struct Network(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The port to which new connections are forwarded.
    behind: u16,
    lines: Vec<Line>,
    /// The pause after each 16 KiB of a connection.
    pace: Duration,
    /// How long bytes take in each direction.
    delay: Duration,
    round_trips: usize,
    /// Whether the last bytes were those of a client.
    is_sending: bool,
}

/// A connection through the proxy.
#[derive(Debug, Default)]
struct Line {
    /// The bytes that the client has sent. Tests send little.
    sent: Vec<u8>,
    silent: bool,
    loses_replies: bool,
    /// The socket to the client, while anything is forwarded.
    near: Weak<TcpStream>,
}

impl Proxy {
    /// Starts a proxy in front of a port on this machine.
    ///
    /// # Errors
    /// If no port is free.
    pub fn start(behind: u16) -> Result<Self> {
        Self::start_at(([127, 0, 0, 1], 0).into(), behind)
    }

    /// The same at a chosen address of this machine.
    ///
    /// # Errors
    /// If the address is not free.
    pub fn start_at(address: SocketAddr, behind: u16) -> Result<Self> {
        let listener = TcpListener::bind(address)?;
        let network = Arc::new(Network(Mutex::new(State { behind, ..State::default() })));
        let (port, accepting) = (listener.local_addr()?.port(), network.clone());
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                // If the server is not running, the client's connection is closed.
                let _ = accepting.connect(near);
            }
        });
        Ok(Self { port, network })
    }

    /// The port for clients.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The address for opening a store through this proxy, without a password or TLS.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Forwards new connections to another port. Existing connections stay, as when a host name changes.
    pub fn lead_to(&self, behind: u16) {
        self.network.state().behind = behind;
    }

    /// Limits each connection to about this many bytes a second, in each direction.
    pub fn throttle(&self, rate: u32) {
        self.network.state().pace = Duration::from_secs(16 * 1024) / rate;
    }

    /// Holds all bytes back for this long, in each direction, as a link to another region does.
    pub fn delay(&self, delay: Duration) {
        self.network.state().delay = delay;
    }

    /// Drops the server's replies on all present connections.
    pub fn lose_replies(&self) {
        self.network.state().lines.iter_mut().for_each(|line| line.loses_replies = true);
    }

    /// Closes all present connections.
    pub fn disconnect(&self) {
        for near in self.network.state().lines.iter().filter_map(|line| line.near.upgrade()) {
            // The client may have closed it already.
            let _ = near.shutdown(Shutdown::Both);
        }
    }

    /// For each connection so far, whether it is still open.
    #[must_use]
    pub fn connections(&self) -> Vec<bool> {
        self.network.state().lines.iter().map(|line| line.near.strong_count() > 0).collect()
    }

    /// How many bytes of clients it has forwarded.
    #[must_use]
    pub fn bytes_sent(&self) -> usize {
        self.network.state().lines.iter().map(|line| line.sent.len()).sum()
    }

    /// How often clients have sent again after a reply. With a [delay](Proxy::delay), the requests of one pipeline count once.
    #[must_use]
    pub fn round_trips(&self) -> usize {
        self.network.state().round_trips
    }

    /// Stops forwarding on all connections over which a client has sent this text, as if the other end had disappeared. New
    /// connections work.
    ///
    /// # Errors
    /// If there is no such connection that is not silent yet.
    pub fn silence(&self, words: &str) -> Result<()> {
        let mut state = self.network.state();
        let has = |line: &Line| line.sent.windows(words.len()).any(|part| part == words.as_bytes());
        let mut silenced = 0;
        for line in state.lines.iter_mut().filter(|line| !line.silent && has(line)) {
            line.silent = true;
            silenced += 1;
        }
        ensure!(silenced > 0, "no client has sent {words}");
        Ok(())
    }
}

impl Network {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connect(self: &Arc<Self>, near: TcpStream) -> Result<()> {
        let behind = self.state().behind;
        let far = TcpStream::connect(("127.0.0.1", behind))?;
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        let (near, far) = (Arc::new(near), Arc::new(far));
        let number = {
            let mut state = self.state();
            state.lines.push(Line { near: Arc::downgrade(&near), ..Line::default() });
            state.lines.len() - 1
        };
        for (from, to, sends) in [(near.clone(), far.clone(), true), (far, near, false)] {
            let network = self.clone();
            thread::spawn(move || network.pass(number, &from, &to, sends));
        }
        Ok(())
    }

    /// Forwards one direction until either end closes the connection.
    fn pass(&self, number: usize, mut from: &TcpStream, mut to: &TcpStream, sends: bool) {
        let mut buffer = [0; 16 * 1024];
        let mut late = None;
        while let Ok(size @ 1..) = from.read(&mut buffer) {
            let (bytes, delay) = (&buffer[..size], self.state().delay);
            if late.is_none() && !delay.is_zero() {
                late = LateWriter::start(to);
            }
            let mut write = || match &late {
                Some(late) => late.queue.send((Instant::now() + delay, bytes.to_vec())).is_ok(),
                None => to.write_all(bytes).is_ok(),
            };
            if self.forwards(number, bytes, sends) && !write() {
                break;
            }
            if size == buffer.len() {
                let pace = self.state().pace;
                thread::sleep(pace);
            }
        }
        if let Some(late) = late {
            late.finish();
        }
        if !self.state().lines[number].silent {
            // The other end may have closed its side already.
            let _ = to.shutdown(Shutdown::Both);
        }
    }

    /// Records the client's bytes, and returns whether to forward them.
    fn forwards(&self, number: usize, bytes: &[u8], sends: bool) -> bool {
        let mut state = self.state();
        state.round_trips += usize::from(sends && !state.is_sending);
        state.is_sending = sends;
        let line = &mut state.lines[number];
        if line.silent || line.loses_replies && !sends {
            return false;
        }
        if sends {
            line.sent.extend_from_slice(bytes);
        }
        true
    }
}

/// Writes bytes when their time has come, while later ones are on their way.
struct LateWriter {
    queue: mpsc::Sender<(Instant, Vec<u8>)>,
    thread: thread::JoinHandle<std::io::Result<()>>,
}

impl LateWriter {
    fn start(to: &TcpStream) -> Option<Self> {
        let (mut to, (queue, queued)) = (to.try_clone().ok()?, mpsc::channel::<(Instant, Vec<u8>)>());
        let thread = thread::spawn(move || {
            queued.iter().try_for_each(|(due, bytes)| {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&bytes)
            })
        });
        Some(Self { queue, thread })
    }

    /// Waits until all bytes are written, or the other end has closed the connection.
    fn finish(self) {
        drop(self.queue);
        let _ = self.thread.join();
    }
}
