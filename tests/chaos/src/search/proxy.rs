//! The proxy between the clients of one run and the real servers. It gives each message the fate that the schedule names.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::frames;
use super::schedule::{Fate, Fault, Message, NOTIFICATION};
use super::scripts::Scripts;
use crate::clock;

/// What the connections of a run share.
pub(super) struct Proxy {
    /// The prefix of the run's keys. Handshakes and probes do not have it, and meet no fault.
    prefix: String,
    faults: Vec<Fault>,
    scripts: Arc<Scripts>,
    connections: AtomicUsize,
    pub(super) stage: watch::Sender<Stage>,
    pub(super) traffic: watch::Sender<Traffic>,
}

/// How far the run has come.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Stage {
    pub(super) step: usize,
    /// Whether all requests wait, so that no lease is renewed.
    pub(super) is_frozen: bool,
}

/// What the proxy has seen.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// The messages that can meet a fault, each with its step.
    pub(super) messages: Vec<(Message, usize)>,
    /// How many faults have met their message.
    pub(super) faults_met: usize,
    connections: BTreeMap<usize, Status>,
}

/// What a connection waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Status {
    /// `None` once the client's side has ended.
    client: Option<usize>,
    awaits_server: bool,
    /// The step before which its messages go on, if some wait.
    held_until: Option<usize>,
    last_request: u64,
}

impl Traffic {
    /// Whether the servers have answered everything that they are to get by this step.
    pub(super) fn is_settled(&self, step: usize) -> bool {
        self.connections.values().all(|status| !status.awaits_server && status.held_until.is_none_or(|until| until > step))
    }

    /// The last step that a client's connections wait for. Only those count that have had a request since this time.
    pub(super) fn holds_up(&self, client: usize, since: u64) -> usize {
        let own = self.connections.values().filter(|status| status.client == Some(client) && status.last_request >= since);
        own.filter_map(|status| status.held_until).max().unwrap_or(0)
    }
}

/// The port of each server, and the port at which one client reaches it.
pub(super) type Ports = Arc<BTreeMap<u16, u16>>;

impl Proxy {
    pub(super) fn new(prefix: &str, faults: &[Fault], scripts: Arc<Scripts>) -> Arc<Self> {
        let (connections, stage, traffic) = Default::default();
        Arc::new(Self { prefix: prefix.to_owned(), faults: faults.to_vec(), scripts, connections, stage, traffic })
    }

    /// Serves one client in front of these servers, for as long as the tasks run.
    pub(super) async fn listen(self: &Arc<Self>, client: usize, servers: &[u16], tasks: &mut JoinSet<()>) -> Result<Ports> {
        let (mut listeners, mut ports) = (Vec::new(), BTreeMap::new());
        for server in servers {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let port = listener.local_addr()?.port();
            ensure!(
                port.ilog10() == server.ilog10(),
                "port {port} cannot replace {server} in a reply: raise ip_local_port_range"
            );
            ports.insert(*server, port);
            listeners.push((listener, *server));
        }
        let ports = Arc::new(ports);
        for (listener, server) in listeners {
            let (proxy, ports) = (Arc::clone(self), Arc::clone(&ports));
            tasks.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((near, _)) = listener.accept().await {
                    connections.spawn(Connection::serve(Arc::clone(&proxy), client, Arc::clone(&ports), near, server));
                }
            });
        }
        Ok(ports)
    }

    /// Records a message, and returns its fate if it meets a fault.
    fn fate(&self, client: usize, name: String) -> Option<Fate> {
        let (step, mut fate) = (self.stage.borrow().step, None);
        self.traffic.send_modify(|traffic| {
            let number = 1 + traffic.messages.iter().filter(|(other, _)| other.client == client && other.name == name).count();
            let message = Message { client, name, number };
            fate = self.faults.iter().find_map(|fault| match fault {
                Fault::Message(target, fate) if *target == message => Some(*fate),
                _ => None,
            });
            traffic.faults_met += usize::from(fate.is_some());
            traffic.messages.push((message, step));
        });
        fate
    }
}

/// A connection of a client, and the proxy's connection to the server. Messages keep their order in each direction.
struct Connection {
    proxy: Arc<Proxy>,
    number: usize,
    client: usize,
    ports: Ports,
    near: Option<TcpStream>,
    far: TcpStream,
    /// Each with the fate of its reply.
    requests: VecDeque<(Queued, Option<Fate>)>,
    /// The fates of the replies that the server owes.
    owed: VecDeque<Option<Fate>>,
    replies: VecDeque<Queued>,
    /// The step before which its first request goes on.
    opens_at: usize,
    last_request: u64,
}

/// A message in the proxy.
struct Queued {
    /// `None` if the connection ends in its place.
    bytes: Option<Vec<u8>>,
    until: usize,
}

impl Queued {
    fn new(bytes: Vec<u8>, fate: Option<Fate>) -> Self {
        match fate {
            Some(Fate::Lost(until)) => Self { bytes: None, until },
            Some(Fate::Late(until) | Fate::LateAfterReset(until)) => Self { bytes: Some(bytes), until },
            Some(Fate::ReplyLost(_) | Fate::ReplyLate(_)) | None => Self { bytes: Some(bytes), until: 0 },
        }
    }
}

impl Connection {
    async fn serve(proxy: Arc<Proxy>, client: usize, ports: Ports, near: TcpStream, server: u16) -> Result<()> {
        let far = TcpStream::connect(("127.0.0.1", server)).await?;
        for stream in [&near, &far] {
            stream.set_nodelay(true)?;
            // Closing is a reset then, which also leaves no port in use.
            stream.set_zero_linger()?;
        }
        let (number, opens_at) = (proxy.connections.fetch_add(1, Ordering::Relaxed), proxy.traffic.borrow().holds_up(client, 0));
        let (requests, owed, replies, last_request) = Default::default();
        Self { proxy, number, client, ports, near: Some(near), far, requests, owed, replies, opens_at, last_request }.run().await
    }

    async fn run(mut self) -> Result<()> {
        let mut stage = self.proxy.stage.subscribe();
        let (mut from_client, mut from_server) = (Vec::with_capacity(4096), Vec::with_capacity(4096));
        while self.near.is_some() || !self.requests.is_empty() || !self.owed.is_empty() {
            tokio::select! {
                Some(read) = async { Some(self.near.as_mut()?.read_buf(&mut from_client).await) } => {
                    self.near.take_if(|_| !matches!(read, Ok(1..)));
                }
                read = self.far.read_buf(&mut from_server) => ensure!(read? > 0, "the server has closed the connection"),
                changed = stage.changed() => changed?,
            }
            while let Some(request) = frames::take(&mut from_client) {
                self.on_request(request);
            }
            while let Some(message) = frames::take(&mut from_server) {
                self.on_server_message(message);
            }
            let now = *stage.borrow_and_update();
            self.deliver(now).await?;
            self.report();
        }
        Ok(())
    }

    fn on_request(&mut self, request: Vec<u8>) {
        let words = frames::words(&request);
        let name = self.proxy.scripts.name(&words);
        let can_fail = words.iter().any(|word| word.contains(&self.proxy.prefix) || word == "replication");
        let fate = can_fail.then(|| self.proxy.fate(self.client, name)).flatten();
        self.near.take_if(|_| matches!(fate, Some(Fate::LateAfterReset(_))));
        let of_reply = match fate {
            Some(Fate::ReplyLost(step)) => Some(Fate::Lost(step)),
            Some(Fate::ReplyLate(step)) => Some(Fate::Late(step)),
            _ => None,
        };
        self.requests.push_back((Queued::new(request, fate.or(Some(Fate::Late(self.opens_at)))), of_reply));
        self.last_request = clock::now();
    }

    fn on_server_message(&mut self, message: Vec<u8>) {
        let is_notification =
            message.starts_with(b">") && frames::words(&message).first().is_some_and(|kind| !kind.ends_with("subscribe"));
        let fate =
            if is_notification { self.proxy.fate(self.client, NOTIFICATION.into()) } else { self.owed.pop_front().flatten() };
        self.replies.push_back(Queued::new(self.with_own_ports(message), fate));
    }

    /// Makes the addresses in a reply lead to the proxy, so that replicas and other nodes are behind it too.
    fn with_own_ports(&self, reply: Vec<u8>) -> Vec<u8> {
        let Some(text) = std::str::from_utf8(&reply).ok().filter(|text| text.contains("127.0.0.1")) else { return reply };
        let with_own_port = |part: &str| {
            [":", "\r\n:", "\r\n$5\r\n", ",port="].into_iter().find_map(|separator| {
                let rest = part.strip_prefix(separator)?;
                let (port, rest) = rest.split_at(rest.find(|letter: char| !letter.is_ascii_digit())?);
                Some(format!("{separator}{}{rest}", self.ports.get(&port.parse().ok()?)?))
            })
        };
        let parts: Vec<_> = text.split("127.0.0.1").map(|part| with_own_port(part).unwrap_or_else(|| part.to_owned())).collect();
        parts.join("127.0.0.1").into_bytes()
    }

    async fn deliver(&mut self, Stage { step, is_frozen }: Stage) -> Result<()> {
        while let Some((request, of_reply)) = self.requests.pop_front_if(|(request, _)| request.until <= step && !is_frozen) {
            if let Some(bytes) = request.bytes {
                self.far.write_all(&bytes).await?;
                self.owed.push_back(of_reply);
            } else {
                self.near = None;
                self.requests.clear();
            }
        }
        while let Some(reply) = self.replies.pop_front_if(|reply| reply.until <= step) {
            let is_sent = match (&mut self.near, reply.bytes) {
                (Some(near), Some(bytes)) => near.write_all(&bytes).await.is_ok(),
                _ => false,
            };
            self.near.take_if(|_| !is_sent);
        }
        Ok(())
    }

    fn report(&self) {
        let first = [self.requests.front().map(|(request, _)| request), self.replies.front()];
        let status = Status {
            client: self.near.as_ref().map(|_| self.client),
            awaits_server: !self.owed.is_empty(),
            held_until: first.into_iter().flatten().map(|message| message.until).min(),
            last_request: self.last_request,
        };
        self.proxy.traffic.send_if_modified(|traffic| traffic.connections.insert(self.number, status) != Some(status));
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.proxy.traffic.send_modify(|traffic| _ = traffic.connections.remove(&self.number));
    }
}
