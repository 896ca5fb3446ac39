//! The network between clients, servers and Sentinels: a TCP proxy in front of every server, which can delay, slow down,
//! hold back, reset or redirect connections.
//!
//! Everything runs on one machine, so a proxy identifies who connects by the source address. Clients connect from
//! 127.0.0.1, and the servers and the Sentinels from addresses of their own. A server can therefore be cut off from its
//! peers but not from clients.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bellwether_tests::server::BUS;
use tokio::net::TcpListener;
use tokio::sync::watch;

mod proxy;

/// A process that connects to servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Endpoint {
    /// A client of the store.
    Client,
    /// The server with this index.
    Server(u8),
    /// Any of the Sentinels.
    Sentinel,
}

/// What a proxy does with a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Effect {
    /// Data passes.
    #[default]
    None,
    /// Data is held back until the effects change, and then delivered, as TCP does after a partition.
    Hold,
    /// Data is delayed. For clients, a connection gets the whole delay, half of it, or none.
    Delay(Duration),
    /// Each direction of a connection has this delay, and carries this many bytes a second.
    Narrow(Duration, u32),
    /// The connection is reset after this many more bytes of replies, usually in the middle of one.
    Reset(u32),
    /// About half of the connections are reset. The others continue, and new ones are held back.
    Halve,
}

/// The connections that an effect applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Connections to this server.
    To(u8),
    /// Connections from other servers and Sentinels to this server.
    FromPeersTo(u8),
    /// Connections from clients to this server.
    FromClientsTo(u8),
    /// Connections from clients to any server.
    FromClients,
    /// Connections from this server to others.
    From(u8),
    /// Connections from Sentinels to any server.
    FromSentinels,
    /// Connections from other servers to this server. Its replicas get their changes through them.
    FromServersTo(u8),
}

impl Traffic {
    fn includes(self, from: Endpoint, to: u8) -> bool {
        match self {
            Self::To(server) => server == to,
            Self::FromPeersTo(server) => server == to && from != Endpoint::Client,
            Self::FromClientsTo(server) => server == to && from == Endpoint::Client,
            Self::FromClients => from == Endpoint::Client,
            Self::From(server) => from == Endpoint::Server(server),
            Self::FromSentinels => from == Endpoint::Sentinel,
            Self::FromServersTo(server) => server == to && matches!(from, Endpoint::Server(_)),
        }
    }
}

/// An address that leads clients to another server than its own. Open connections stay where they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Redirect {
    /// The port of a proxy.
    pub(crate) address: u16,
    /// The index of the server whose effects apply.
    pub(crate) server: u8,
    /// The port on which the other server listens.
    pub(crate) port: u16,
}

/// The current effects. The first one that applies to a connection counts.
#[derive(Debug, Clone, Default)]
struct NetworkConditions(Arc<[(Traffic, Effect)]>);

impl NetworkConditions {
    fn effect(&self, from: Endpoint, to: u8) -> Effect {
        self.0.iter().find(|(traffic, _)| traffic.includes(from, to)).map_or(Effect::None, |(_, effect)| *effect)
    }
}

/// All proxies. Clones control the same ones.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    conditions: watch::Sender<NetworkConditions>,
    redirect: watch::Sender<Option<Redirect>>,
}

impl Network {
    /// A network without effects.
    pub(crate) fn new() -> Self {
        Self { conditions: watch::Sender::new(NetworkConditions::default()), redirect: watch::Sender::new(None) }
    }

    /// Starts the proxy of a server at `announced_port`, and another one for the port of its cluster bus.
    pub(crate) async fn add_proxy(&self, server: u8, announced_port: u16, server_port: u16) -> Result<()> {
        for offset in [0, BUS] {
            let listener = TcpListener::bind(("127.0.0.1", announced_port + offset)).await?;
            tokio::spawn(self.proxy(server, server_port + offset).serve(listener));
        }
        Ok(())
    }

    fn proxy(&self, server: u8, server_port: u16) -> proxy::Proxy {
        proxy::Proxy { server, server_port, conditions: self.conditions.subscribe(), redirect: self.redirect.subscribe() }
    }

    /// Replaces the current redirect. It is no effect, so it outlasts [`Self::clear`].
    pub(crate) fn redirect(&self, redirect: Option<Redirect>) {
        self.redirect.send_replace(redirect);
    }

    /// Replaces the current effects.
    pub(crate) fn set(&self, effects: &[(Traffic, Effect)]) {
        self.conditions.send_replace(NetworkConditions(effects.into()));
    }

    /// Ends all effects.
    pub(crate) fn clear(&self) {
        self.set(&[]);
    }
}

/// The address from which an endpoint connects.
pub(crate) fn source_address(endpoint: Endpoint) -> Ipv4Addr {
    match endpoint {
        Endpoint::Client => Ipv4Addr::LOCALHOST,
        Endpoint::Server(index) => Ipv4Addr::new(127, 0, 1, index.saturating_add(1)),
        Endpoint::Sentinel => Ipv4Addr::new(127, 0, 2, 1),
    }
}

fn endpoint(source_address: IpAddr) -> Endpoint {
    match source_address {
        IpAddr::V4(address) => match address.octets() {
            [127, 0, 1, index] => Endpoint::Server(index.saturating_sub(1)),
            [127, 0, 2, _] => Endpoint::Sentinel,
            _ => Endpoint::Client,
        },
        IpAddr::V6(_) => Endpoint::Client,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    #[test]
    fn proxy_identifies_endpoints_by_their_address() {
        for expected in [Endpoint::Client, Endpoint::Server(0), Endpoint::Server(8), Endpoint::Sentinel] {
            assert_eq!(endpoint(source_address(expected).into()), expected);
        }
    }

    /// Starts an echo server behind a proxy, and returns the port of the proxy.
    async fn echo(network: &Network) -> u16 {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server_port = server.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = server.accept().await {
                tokio::spawn(async move {
                    let (mut read, mut write) = stream.split();
                    _ = tokio::io::copy(&mut read, &mut write).await;
                });
            }
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let announced_port = listener.local_addr().unwrap().port();
        tokio::spawn(network.proxy(0, server_port).serve(listener));
        announced_port
    }

    async fn call(stream: &mut TcpStream, text: &[u8]) -> std::io::Result<Vec<u8>> {
        stream.write_all(text).await?;
        let mut answer = vec![0; text.len()];
        stream.read_exact(&mut answer).await?;
        Ok(answer)
    }

    #[tokio::test]
    async fn proxy_delivers_delayed_data_when_the_fault_ends() {
        let network = Network::new();
        let mut stream = TcpStream::connect(("127.0.0.1", echo(&network).await)).await.unwrap();
        assert_eq!(call(&mut stream, b"one").await.unwrap(), b"one");
        network.set(&[(Traffic::To(1), Effect::Reset(0)), (Traffic::To(0), Effect::Hold)]);
        let mut waiting = Box::pin(call(&mut stream, b"two"));
        let early = tokio::time::timeout(Duration::from_millis(50), &mut waiting).await;
        assert!(early.is_err());
        network.clear();
        assert_eq!(waiting.await.unwrap(), b"two");
    }

    #[tokio::test]
    async fn proxy_resets_in_the_middle_of_a_reply() {
        let network = Network::new();
        let mut stream = TcpStream::connect(("127.0.0.1", echo(&network).await)).await.unwrap();
        call(&mut stream, b"one").await.unwrap();
        network.set(&[(Traffic::FromClientsTo(0), Effect::Reset(5))]);
        stream.write_all(b"twelve bytes").await.unwrap();
        let mut got = Vec::new();
        // A reset may discard the data before it.
        let ended = stream.read_to_end(&mut got).await;
        assert!(ended.is_err() || got == b"twelv", "{got:?}");
    }

    #[tokio::test]
    async fn narrow_link_delivers_all_bytes_at_its_rate() {
        let network = Network::new();
        let mut stream = TcpStream::connect(("127.0.0.1", echo(&network).await)).await.unwrap();
        network.set(&[(Traffic::FromClients, Effect::Narrow(Duration::from_millis(20), 200_000))]);
        let (began, bytes) = (std::time::Instant::now(), (0..=250).cycle().take(40_000).collect::<Vec<u8>>());
        assert_eq!(call(&mut stream, &bytes).await.unwrap(), bytes);
        assert!(began.elapsed() >= Duration::from_millis(240), "{:?}", began.elapsed());
    }

    #[tokio::test]
    async fn redirect_moves_new_connections_and_leaves_open_ones() {
        let network = Network::new();
        let address = echo(&network).await;
        let mut open = TcpStream::connect(("127.0.0.1", address)).await.unwrap();
        call(&mut open, b"one").await.unwrap();
        let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
        network.redirect(Some(Redirect { address, server: 1, port: other.local_addr().unwrap().port() }));
        let mut new = TcpStream::connect(("127.0.0.1", address)).await.unwrap();
        let (mut accepted, _) = other.accept().await.unwrap();
        accepted.write_all(b"new").await.unwrap();
        assert_eq!(call(&mut new, b"two").await.unwrap(), b"new");
        assert_eq!(call(&mut open, b"two").await.unwrap(), b"two");
    }

    #[tokio::test]
    async fn halve_resets_one_of_two_client_connections() {
        let network = Network::new();
        let announced_port = echo(&network).await;
        let mut streams = [
            TcpStream::connect(("127.0.0.1", announced_port)).await.unwrap(),
            TcpStream::connect(("127.0.0.1", announced_port)).await.unwrap(),
        ];
        for stream in &mut streams {
            call(stream, b"one").await.unwrap();
        }
        network.set(&[(Traffic::FromPeersTo(0), Effect::Hold), (Traffic::FromClientsTo(0), Effect::Halve)]);
        let [first, second] = &mut streams;
        let (first, second) = tokio::join!(call(first, b"two"), call(second, b"two"));
        assert_ne!(first.is_ok(), second.is_ok());
    }
}
