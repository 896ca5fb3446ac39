//! The network of guests: the hosts to which they may connect, and the names that they may look up.
//!
//! A guest first looks a name up, and then connects to an address. The host cannot tell from an address which names it has. So it answers only
//! lookups of allowed names, and remembers the answers: these are the addresses to which the guest may connect.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::FutureExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use wasmtime::component::{Accessor, HasData, Linker, Resource};
use wasmtime_wasi::WasiCtxBuilder;
use wasmtime_wasi::p2::bindings::sockets::instance_network::Host as _;
use wasmtime_wasi::p2::bindings::sockets::ip_name_lookup::{self as p2, IpAddress, Network, Pollable, ResolveAddressStream};
use wasmtime_wasi::p2::bindings::sockets::network::{self, ErrorCode};
use wasmtime_wasi::p2::{Pollable as _, SocketError};
use wasmtime_wasi::p3::bindings::sockets::ip_name_lookup as p3;
use wasmtime_wasi::p3::bindings::sockets::types;
use wasmtime_wasi::sockets::{SocketAddrUse, WasiSocketsCtxView};

use super::policy::GuestPolicy;
use super::state;
use crate::error::{Error, Invalid};

/// A host and a port to which a guest may connect by TCP: `api.example.com:443`, `10.0.0.7:*`, `[2001:db8::7]:8080`. The port `*` is any port.
///
/// A guest connects to an address, not to a name. It may connect to the addresses that it got by looking up an allowed name, for as long as it
/// runs. So the DNS of that name decides which addresses the guest can reach, also inside of your network. And a guest can
/// reach other names with the same address, as on a shared load balancer.
///
/// Other names cannot be looked up. A lookup of an allowed name tells its name servers that and when a guest asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedHost {
    host: Host,
    /// `None` for any port.
    port: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Host {
    Name(String),
    Address(IpAddr),
}

impl FromStr for AllowedHost {
    type Err = Error;

    /// Reads `HOST:PORT`.
    ///
    /// # Errors
    /// [`Invalid::Config`] for any other text. It says what to write.
    fn from_str(text: &str) -> Result<Self, Error> {
        parse(text).map_err(|why| Invalid::Config { what: format!("the allowed host {text:?}"), why: why.to_owned() }.into())
    }
}

fn parse(text: &str) -> Result<AllowedHost, &'static str> {
    const PORT: &str = "has no port: write HOST:443, or HOST:* for any port";
    if text.contains("://") || text.contains('/') {
        return Err("is a URL or a path: write only its host and port, such as api.example.com:443");
    }
    if text.parse::<Ipv6Addr>().is_ok() {
        return Err("is an IPv6 address without a port: write [ADDRESS]:443, or [ADDRESS]:* for any port");
    }
    let (host, port) = text.rsplit_once(':').ok_or(PORT)?;
    let port = match port {
        "" => return Err(PORT),
        "*" => None,
        port => match port.parse() {
            Ok(0) | Err(_) => return Err("has no valid port: write a number from 1 to 65535, or * for any port"),
            Ok(port) => Some(port),
        },
    };
    let host = if let Some(address) = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        let address = address.parse::<Ipv6Addr>().map_err(|_| "has no valid IPv6 address between [ and ]")?;
        Host::Address(IpAddr::from(address).to_canonical())
    } else if let Ok(address) = host.parse() {
        Host::Address(address)
    } else if host.contains('*') {
        return Err(
            "has a pattern, which would let a guest look up any name under it, and so send data to its name servers: list each name",
        );
    } else if is_name(host.strip_suffix('.').unwrap_or(host)) {
        Host::Name(host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase())
    } else {
        return Err("has no valid host name: use letters, digits, `-`, `_` and `.`, and write other names in punycode (xn--…)");
    };
    Ok(AllowedHost { host, port })
}

fn is_name(host: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.len() < 64 && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    // A last label of digits would be an unusual form of an IPv4 address, such as 10.1.
    let last = host.rsplit('.').next().unwrap_or_default();
    host.len() < 255 && host.split('.').all(is_label) && !last.bytes().all(|byte| byte.is_ascii_digit())
}

impl fmt::Display for AllowedHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Name(name) => f.write_str(name)?,
            Host::Address(IpAddr::V4(address)) => write!(f, "{address}")?,
            Host::Address(IpAddr::V6(address)) => write!(f, "[{address}]")?,
        }
        match self.port {
            None => f.write_str(":*"),
            Some(port) => write!(f, ":{port}"),
        }
    }
}

impl AllowedHost {
    /// Whether this is the host, given by name or address as in a URL, with that port.
    #[cfg(feature = "http")]
    pub(super) fn is(&self, host: &str, port: u16) -> bool {
        let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host).parse::<IpAddr>();
        let same = match (&self.host, address) {
            (Host::Address(own), Ok(address)) => *own == address.to_canonical(),
            _ => self.has_name(host),
        };
        same && self.port.is_none_or(|own| own == port)
    }

    fn has_name(&self, name: &str) -> bool {
        matches!(&self.host, Host::Name(own) if own.eq_ignore_ascii_case(name.strip_suffix('.').unwrap_or(name)))
    }
}

/// The most lookups that one guest can have under way. Each of them occupies a thread.
const LOOKUPS: usize = 8;

/// The same for a guest that may look up any name.
const LOOKUPS_OF_ANY_NAME: usize = 32;

/// The most bytes of a name, which its lookup keeps. DNS allows 253 characters.
const NAME_BYTES: usize = 1_024;

/// The most addresses of allowed names that are remembered for one run.
const FOUND: usize = 10_000;

/// The allowed hosts of one run, and the addresses that it has found for them.
#[derive(Debug)]
struct Allowed {
    hosts: Vec<AllowedHost>,
    /// With the allowed port; `None` for any port.
    found: Mutex<HashSet<(IpAddr, Option<u16>)>>,
}

impl Allowed {
    fn new(hosts: Vec<AllowedHost>) -> Arc<Self> {
        let addresses = hosts.iter().filter_map(|host| match host.host {
            Host::Address(address) => Some((address, host.port)),
            Host::Name(_) => None,
        });
        let found = Mutex::new(addresses.collect());
        Arc::new(Self { hosts, found })
    }

    /// Whether the guest may look this up. An address is its own answer, without a lookup.
    fn has_name(&self, name: &str) -> bool {
        name.parse::<IpAddr>().is_ok() || self.hosts.iter().any(|host| host.has_name(name))
    }

    /// Remembers an address of a name.
    fn add(&self, name: &str, address: IpAddr) {
        let mut found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        for host in self.hosts.iter().filter(|host| host.has_name(name)) {
            if found.len() < FOUND {
                found.insert((address.to_canonical(), host.port));
            }
        }
    }

    fn has_address(&self, address: SocketAddr) -> bool {
        let ip = address.ip().to_canonical();
        let found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        found.contains(&(ip, None)) || found.contains(&(ip, Some(address.port())))
    }

    fn permits(&self, address: SocketAddr, purpose: SocketAddrUse) -> bool {
        match purpose {
            // Each connect asks for this first. It does not let a guest listen.
            SocketAddrUse::TcpBind => address.ip().is_unspecified() && address.port() == 0,
            SocketAddrUse::TcpConnect => self.has_address(address),
            _ => false,
        }
    }
}

/// What a run may look up.
#[derive(Debug, Default)]
pub(super) struct NetworkAccess {
    /// Whether it has the grant `network`.
    pub(super) is_whole: bool,
    /// `None` if the WASI context decides: it allows all names or none.
    allowed: Option<Arc<Allowed>>,
    /// The names and turns of the lookups whose addresses a guest of WASI 0.2 can read, by the number of their stream.
    streams: HashMap<u32, (String, OwnedSemaphorePermit)>,
    turns: Option<Arc<Semaphore>>,
}

impl NetworkAccess {
    /// The turns of its lookups.
    fn turns(&mut self) -> Arc<Semaphore> {
        let most = if self.is_whole { LOOKUPS_OF_ANY_NAME } else { LOOKUPS };
        Arc::clone(self.turns.get_or_insert_with(|| Arc::new(Semaphore::new(most))))
    }

    /// Gives a guest the network of its policy.
    pub(super) fn grant(policy: &GuestPolicy, wasi: &mut WasiCtxBuilder) -> Self {
        if policy.grant.network {
            // `inherit_network` alone allows all addresses, but neither protocol.
            wasi.inherit_network().allow_tcp(true).allow_udp(true).allow_ip_name_lookup(true);
            return Self { is_whole: true, ..Self::default() };
        }
        if policy.hosts.is_empty() {
            return Self::default();
        }
        let allowed = Allowed::new(policy.hosts.clone());
        let checked = Arc::clone(&allowed);
        wasi.allow_tcp(true).allow_ip_name_lookup(true).socket_addr_check(move |address, purpose| {
            let permitted = checked.permits(address, purpose);
            Box::pin(std::future::ready(permitted))
        });
        Self { allowed: Some(allowed), ..Self::default() }
    }
}

/// Puts lookups of allowed names in the place of wasmtime's, which know only all names or none.
pub(super) fn add_to_linker(linker: &mut Linker<state::Host>) -> wasmtime::Result<()> {
    linker.allow_shadowing(true);
    p2::add_to_linker::<_, HasLookups>(linker, state::GuestState::lookups)?;
    p3::add_to_linker::<_, HasLookups>(linker, state::GuestState::lookups)?;
    linker.allow_shadowing(false);
    Ok(())
}

/// The type by which the bindings find [`Lookups`].
struct HasLookups;

impl HasData for HasLookups {
    type Data<'a> = Lookups<'a>;
}

/// Wasmtime's implementation of lookups, and the names that are allowed.
pub(super) struct Lookups<'a> {
    pub(super) sockets: WasiSocketsCtxView<'a>,
    pub(super) access: &'a mut NetworkAccess,
}

/// Keeps the turn until the lookup ends. Its thread goes on even if the guest stops waiting.
fn finish(mut lookup: ResolveAddressStream, turn: OwnedSemaphorePermit) -> JoinHandle<ResolveAddressStream> {
    wasmtime_wasi::runtime::with_ambient_tokio_runtime(|| {
        tokio::spawn(async move {
            lookup.ready().await;
            drop(turn);
            lookup
        })
    })
}

/// Looks a name up for WASI 0.3. It uses a lookup of WASI 0.2, because only that can outlive a cancelled call.
async fn look_up(store: &Accessor<state::Host, HasLookups>, name: String) -> Result<Vec<types::IpAddress>, SocketError> {
    let turn = store.with(|mut access| access.get().access.turns()).acquire_owned().await.map_err(SocketError::trap)?;
    let lookup = store.with(|mut access| {
        let mut sockets = access.get().sockets;
        let network = sockets.instance_network().map_err(SocketError::trap)?;
        let stream = p2::Host::resolve_addresses(&mut sockets, Resource::new_borrow(network.rep()), name);
        sockets.table.delete(network)?;
        Ok::<_, SocketError>(sockets.table.delete(stream?)?)
    })?;
    let lookup = finish(lookup, turn).await.map_err(SocketError::trap)?;
    store.with(|mut access| {
        let mut sockets = access.get().sockets;
        let stream = sockets.table.push(lookup)?;
        let next =
            || p2::HostResolveAddressStream::resolve_next_address(&mut sockets, Resource::new_borrow(stream.rep())).transpose();
        let found: Result<Vec<_>, SocketError> = std::iter::from_fn(next).collect();
        sockets.table.delete(stream)?;
        let convert = |address| match address {
            IpAddress::Ipv4(bytes) => types::IpAddress::Ipv4(bytes),
            IpAddress::Ipv6(parts) => types::IpAddress::Ipv6(parts),
        };
        Ok(found?.into_iter().map(convert).collect())
    })
}

// The errors of lookups need this interface. Guests get wasmtime's own.
impl network::Host for Lookups<'_> {
    fn convert_error_code(&mut self, error: SocketError) -> wasmtime::Result<ErrorCode> {
        self.sockets.convert_error_code(error)
    }

    fn network_error_code(&mut self, error: Resource<wasmtime::Error>) -> wasmtime::Result<Option<ErrorCode>> {
        self.sockets.network_error_code(error)
    }
}

impl network::HostNetwork for Lookups<'_> {
    fn drop(&mut self, this: Resource<Network>) -> wasmtime::Result<()> {
        network::HostNetwork::drop(&mut self.sockets, this)
    }
}

impl p2::Host for Lookups<'_> {
    fn resolve_addresses(
        &mut self,
        network: Resource<Network>,
        name: String,
    ) -> Result<Resource<ResolveAddressStream>, SocketError> {
        if name.len() > NAME_BYTES {
            return Err(ErrorCode::InvalidArgument.into());
        }
        if self.access.allowed.as_ref().is_some_and(|allowed| !allowed.has_name(&name)) {
            return Err(ErrorCode::AccessDenied.into());
        }
        let turn = self.access.turns().try_acquire_owned().map_err(|_| ErrorCode::TemporaryResolverFailure)?;
        let stream = self.sockets.resolve_addresses(network, name.clone())?;
        self.access.streams.insert(stream.rep(), (name, turn));
        Ok(stream)
    }
}

impl p2::HostResolveAddressStream for Lookups<'_> {
    fn resolve_next_address(&mut self, stream: Resource<ResolveAddressStream>) -> Result<Option<IpAddress>, SocketError> {
        let name = self.access.streams.get(&stream.rep());
        let address = self.sockets.resolve_next_address(stream)?;
        if let (Some(allowed), Some((name, _)), Some(address)) = (&self.access.allowed, name, &address) {
            allowed.add(
                name,
                match *address {
                    IpAddress::Ipv4(bytes) => <[u8; 4]>::from(bytes).into(),
                    IpAddress::Ipv6(parts) => <[u16; 8]>::from(parts).into(),
                },
            );
        }
        Ok(address)
    }

    fn subscribe(&mut self, stream: Resource<ResolveAddressStream>) -> wasmtime::Result<Resource<Pollable>> {
        self.sockets.subscribe(stream)
    }

    fn drop(&mut self, stream: Resource<ResolveAddressStream>) -> wasmtime::Result<()> {
        let known = self.access.streams.remove(&stream.rep());
        let mut lookup = self.sockets.table.delete(stream)?;
        let has_ended = lookup.ready().now_or_never().is_some();
        if let (false, Some((_, turn))) = (has_ended, known) {
            finish(lookup, turn);
        }
        Ok(())
    }
}

impl p3::Host for Lookups<'_> {}

impl p3::HostWithStore<state::Host> for HasLookups {
    async fn resolve_addresses(
        store: &Accessor<state::Host, Self>,
        name: String,
    ) -> wasmtime::Result<Result<Vec<types::IpAddress>, p3::ErrorCode>> {
        if name.len() > NAME_BYTES {
            return Ok(Err(p3::ErrorCode::InvalidArgument));
        }
        let allowed = store.with(|mut access| access.get().access.allowed.clone());
        if allowed.as_ref().is_some_and(|allowed| !allowed.has_name(&name)) {
            return Ok(Err(p3::ErrorCode::AccessDenied));
        }
        let found = match look_up(store, name.clone()).await {
            Ok(found) => Ok(found),
            Err(why) => Err(match why.downcast()? {
                ErrorCode::InvalidArgument => p3::ErrorCode::InvalidArgument,
                ErrorCode::PermanentResolverFailure => p3::ErrorCode::PermanentResolverFailure,
                _ => p3::ErrorCode::NameUnresolvable,
            }),
        };
        let Some(allowed) = allowed else { return Ok(found) };
        for address in found.iter().flatten() {
            allowed.add(
                &name,
                match *address {
                    types::IpAddress::Ipv4(bytes) => <[u8; 4]>::from(bytes).into(),
                    types::IpAddress::Ipv6(parts) => <[u16; 8]>::from(parts).into(),
                },
            );
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn lookup_keeps_its_turn_until_its_thread_is_free() {
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let _entered = runtime.enter();
        // No lookup can end while this has the only thread.
        let (release, wait) = std::sync::mpsc::channel::<()>();
        runtime.spawn_blocking(move || wait.recv());
        let mut wasi = WasiCtxBuilder::new().allow_ip_name_lookup(true).build();
        let mut table = wasmtime::component::ResourceTable::new();
        let mut access = NetworkAccess { is_whole: true, ..NetworkAccess::default() };
        let turns = access.turns();
        let mut lookups = Lookups { sockets: WasiSocketsCtxView { ctx: wasi.sockets(), table: &mut table }, access: &mut access };
        let mut starts = || {
            let network = lookups.sockets.instance_network().unwrap();
            let stream = p2::Host::resolve_addresses(&mut lookups, network, "localhost".to_owned());
            stream.is_ok_and(|stream| p2::HostResolveAddressStream::drop(&mut lookups, stream).is_ok())
        };
        assert_eq!((0..100).filter(|_| starts()).count(), LOOKUPS_OF_ANY_NAME);
        drop(release);
        drop(runtime.block_on(turns.acquire()));
        assert!(starts());
    }

    #[test]
    fn allowed_host_is_a_name_or_an_address_with_a_port() {
        for (text, shown) in [
            ("API.example.com:443", "api.example.com:443"),
            ("localhost:*", "localhost:*"),
            ("10.0.0.7:80", "10.0.0.7:80"),
            ("[2001:DB8::7]:8080", "[2001:db8::7]:8080"),
            ("[::ffff:10.0.0.7]:80", "10.0.0.7:80"),
        ] {
            assert_eq!(text.parse::<AllowedHost>().unwrap().to_string(), shown);
        }
        for (text, remedy) in [
            ("api.example.com", "HOST:443"),
            ("api.example.com:", "HOST:443"),
            ("https://api.example.com:443", "only its host and port"),
            ("api.example.com:443/v1", "only its host and port"),
            ("*.example.com:443", "list each name"),
            ("api.example.com:https", "from 1 to 65535"),
            ("api.example.com:0", "from 1 to 65535"),
            ("::1", "[ADDRESS]:443"),
            ("[10.0.0.7]:80", "IPv6"),
            (":443", "host name"),
            ("10.1:443", "host name"),
            ("bücher.example:443", "punycode"),
        ] {
            let why = text.parse::<AllowedHost>().unwrap_err().to_string();
            assert!(why.contains(text) && why.contains(remedy), "{why}");
        }
    }

    #[test]
    fn allowed_addresses_are_those_of_looked_up_names() {
        let allowed = Allowed::new(["api.example.com:80", "10.0.0.7:*"].map(|host| host.parse().unwrap()).into());
        let connects = |address: &str| allowed.permits(address.parse().unwrap(), SocketAddrUse::TcpConnect);
        assert!(allowed.has_name("API.example.com.") && allowed.has_name("192.0.2.1"));
        assert!(!allowed.has_name("example.com") && !allowed.has_name("a.api.example.com"));
        assert!(!connects("192.0.2.1:80"));
        allowed.add("api.example.com.", "192.0.2.1".parse().unwrap());
        allowed.add("192.0.2.2", "192.0.2.2".parse().unwrap());
        for (address, may) in [
            ("192.0.2.1:80", true),
            ("192.0.2.1:81", false),
            ("192.0.2.2:80", false),
            ("10.0.0.7:9", true),
            ("10.0.0.8:9", false),
            ("[::ffff:10.0.0.7]:9", true),
        ] {
            assert_eq!(connects(address), may, "{address}");
        }
        assert!(allowed.permits("0.0.0.0:0".parse().unwrap(), SocketAddrUse::TcpBind));
        assert!(!allowed.permits("10.0.0.7:9".parse().unwrap(), SocketAddrUse::TcpBind));
        assert!(!allowed.permits("0.0.0.0:0".parse().unwrap(), SocketAddrUse::TcpListen));
        assert!(!allowed.permits("10.0.0.7:9".parse().unwrap(), SocketAddrUse::UdpSend));
    }
}
