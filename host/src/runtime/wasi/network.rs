//! The network of guests: the hosts to which they may connect, and the names that they may look up.
//!
//! A guest first looks a name up, and then connects to an address. The host cannot tell from an address which names it has. So it answers only
//! lookups of allowed names, and remembers the answers: these are the addresses to which the guest may connect.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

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

use crate::runtime::allowed_host::{AllowedHost, Host};
use crate::runtime::instance::state;
use crate::runtime::policy::GuestPolicy;
use crate::runtime::tenant::LivePolicy;
use crate::util::lock;

/// The most lookups that one guest can have under way. Each of them occupies a thread.
const LOOKUPS: usize = 8;

/// The same for a guest that may look up any name.
const LOOKUPS_OF_ANY_NAME: usize = 32;

/// The most bytes of a name, which its lookup keeps. DNS allows 253 characters.
const NAME_BYTES: usize = 1_024;

/// The most addresses of allowed names that are remembered for one run.
const FOUND: usize = 10_000;

/// What the sockets of one instance may reach by its current policy, and what they have reached.
#[derive(Debug)]
pub(crate) struct Sockets {
    policy: Arc<LivePolicy>,
    reached: Mutex<Reached>,
}

#[derive(Debug, Default)]
struct Reached {
    /// The addresses that the guest has found, by their allowed names and patterns.
    found: HashMap<Host, HashSet<IpAddr>>,
    /// The entries of policies that have allowed a connection.
    hosts: Vec<AllowedHost>,
    /// Whether a socket has needed the grant `network`.
    whole_network: bool,
}

impl Reached {
    /// Remembers an address of a name. Returns whether the guest may learn it: a pattern does not show what is inside.
    fn add(&mut self, policy: &GuestPolicy, name: &str, address: IpAddr) -> bool {
        let mut is_shown = policy.grant.network || name.parse::<IpAddr>().is_ok();
        let hosts = policy.hosts.iter().map(|allowed| &allowed.host);
        for host in hosts.filter(|host| host.has_name(name) && host.reach().includes(address)) {
            is_shown = true;
            if !host.has_address(address) && self.found.values().map(HashSet::len).sum::<usize>() < FOUND {
                self.found.entry(host.clone()).or_default().insert(address.to_canonical());
            }
        }
        is_shown
    }

    /// Decides about the use of an address, and remembers what has allowed it.
    fn permit(&mut self, policy: &GuestPolicy, address: SocketAddr, purpose: SocketAddrUse) -> bool {
        let ip = address.ip().to_canonical();
        let leads_there = |allowed: &&AllowedHost| {
            allowed.has_port(address.port())
                && (allowed.host.has_address(ip) || self.found.get(&allowed.host).is_some_and(|found| found.contains(&ip)))
        };
        match (purpose, policy.hosts.iter().find(leads_there)) {
            // Each connect asks for this first. It does not let a guest listen.
            (SocketAddrUse::TcpBind, _) if address.ip().is_unspecified() && address.port() == 0 => true,
            (SocketAddrUse::TcpConnect, Some(host)) => {
                if !self.hosts.contains(host) {
                    self.hosts.push(host.clone());
                }
                true
            }
            _ => self.permit_all(policy),
        }
    }

    fn permit_all(&mut self, policy: &GuestPolicy) -> bool {
        self.whole_network |= policy.grant.network;
        policy.grant.network
    }

    /// Describes something that the guest has reached, and that this policy does not allow.
    fn withdrawn(&self, policy: &GuestPolicy) -> Option<String> {
        if policy.grant.network {
            return None;
        }
        let lost = self.hosts.iter().find(|reached| !policy.hosts.iter().any(|allowed| allowed.covers(reached)));
        lost.map(|host| format!("the host {host}")).or_else(|| self.whole_network.then(|| "the network".to_owned()))
    }
}

impl Sockets {
    /// Whether the guest may look this up.
    fn has_name(&self, name: &str) -> bool {
        may_look_up(&self.policy.current(), name)
    }

    /// See [`Reached::add`].
    fn add(&self, name: &str, address: IpAddress) -> bool {
        let address = match address {
            IpAddress::Ipv4(bytes) => <[u8; 4]>::from(bytes).into(),
            IpAddress::Ipv6(parts) => <[u16; 8]>::from(parts).into(),
        };
        self.with(|reached, policy| reached.add(policy, name, address))
    }

    /// See [`Reached::withdrawn`].
    pub(crate) fn withdrawn(&self, policy: &GuestPolicy) -> Option<String> {
        lock(&self.reached).withdrawn(policy)
    }

    fn with<R>(&self, decide: impl FnOnce(&mut Reached, &GuestPolicy) -> R) -> R {
        // The policy is read under the lock. So the check after a change sees every connection that the former policy allowed.
        let mut reached = lock(&self.reached);
        decide(&mut reached, &self.policy.current())
    }
}

/// An address is its own answer, without a lookup.
fn may_look_up(policy: &GuestPolicy, name: &str) -> bool {
    policy.grant.network || name.parse::<IpAddr>().is_ok() || policy.hosts.iter().any(|allowed| allowed.host.has_name(name))
}

/// The network of one instance.
#[derive(Debug, Default)]
pub(crate) struct NetworkAccess {
    /// Whether it has started with the grant `network`.
    is_whole: bool,
    /// `None` if it has started without any host, or if the runtime allows no sockets. The WASI context then allows nothing.
    pub(crate) sockets: Option<Arc<Sockets>>,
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

    /// Gives an instance the network of its policy.
    pub(crate) fn grant(live: &Arc<LivePolicy>, at_start: &GuestPolicy, wasi: &mut WasiCtxBuilder) -> Self {
        let is_whole = at_start.grant.network;
        if !is_whole && at_start.hosts.is_empty() {
            return Self::default();
        }
        let sockets = Arc::new(Sockets { policy: Arc::clone(live), reached: Mutex::default() });
        let checked = Arc::clone(&sockets);
        wasi.allow_tcp(true).allow_udp(is_whole).allow_ip_name_lookup(true).socket_addr_check(move |address, purpose| {
            Box::pin(std::future::ready(checked.with(|reached, policy| reached.permit(policy, address, purpose))))
        });
        Self { is_whole, sockets: Some(sockets), ..Self::default() }
    }

    /// Whether a new socket may use every address without further checks. The instance then depends on the grant `network`.
    pub(crate) fn uses_whole(&self) -> bool {
        self.sockets.as_ref().is_some_and(|sockets| sockets.with(Reached::permit_all))
    }
}

/// Puts lookups of allowed names in the place of wasmtime's, which know only all names or none.
pub(crate) fn add_to_linker(linker: &mut Linker<state::Host>) -> wasmtime::Result<()> {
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
pub(crate) struct Lookups<'a> {
    pub(crate) sockets: WasiSocketsCtxView<'a>,
    pub(crate) access: &'a mut NetworkAccess,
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
async fn look_up(store: &Accessor<state::Host, HasLookups>, name: String) -> Result<Vec<IpAddress>, SocketError> {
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
        found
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
        if self.access.sockets.as_ref().is_some_and(|allowed| !allowed.has_name(&name)) {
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
        let allowed = self.access.sockets.as_ref().zip(self.access.streams.get(&stream.rep()));
        loop {
            let address = self.sockets.resolve_next_address(Resource::new_borrow(stream.rep()))?;
            if allowed.zip(address).is_none_or(|((allowed, (name, _)), address)| allowed.add(name, address)) {
                return Ok(address);
            }
        }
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
        let allowed = store.with(|mut access| access.get().access.sockets.clone());
        if allowed.as_ref().is_some_and(|allowed| !allowed.has_name(&name)) {
            return Ok(Err(p3::ErrorCode::AccessDenied));
        }
        let mut found = match look_up(store, name.clone()).await {
            Ok(found) => found,
            Err(why) => {
                return Ok(Err(match why.downcast()? {
                    ErrorCode::InvalidArgument => p3::ErrorCode::InvalidArgument,
                    ErrorCode::PermanentResolverFailure => p3::ErrorCode::PermanentResolverFailure,
                    _ => p3::ErrorCode::NameUnresolvable,
                }));
            }
        };
        found.retain(|address| allowed.as_ref().is_none_or(|allowed| allowed.add(&name, *address)));
        let convert = |address| match address {
            IpAddress::Ipv4(bytes) => types::IpAddress::Ipv4(bytes),
            IpAddress::Ipv6(parts) => types::IpAddress::Ipv6(parts),
        };
        // WASI 0.3 promises at least one address.
        Ok(if found.is_empty() { Err(p3::ErrorCode::NameUnresolvable) } else { Ok(found.into_iter().map(convert).collect()) })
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
    fn allowed_addresses_are_those_of_looked_up_names() {
        let (policy, mut reached) = (allowing(&["api.example.com:80", "10.0.0.7:*"]), Reached::default());
        assert!(may_look_up(&policy, "API.example.com.") && may_look_up(&policy, "192.0.2.1"));
        assert!(!may_look_up(&policy, "example.com") && !may_look_up(&policy, "a.api.example.com"));
        assert!(!reached.permit(&policy, "192.0.2.1:80".parse().unwrap(), SocketAddrUse::TcpConnect));
        reached.add(&policy, "api.example.com.", "192.0.2.1".parse().unwrap());
        reached.add(&policy, "192.0.2.2", "192.0.2.2".parse().unwrap());
        let mut permits = |address: &str, purpose| reached.permit(&policy, address.parse().unwrap(), purpose);
        for (address, may) in [
            ("192.0.2.1:80", true),
            ("192.0.2.1:81", false),
            ("192.0.2.2:80", false),
            ("10.0.0.7:9", true),
            ("10.0.0.8:9", false),
            ("[::ffff:10.0.0.7]:9", true),
        ] {
            assert_eq!(permits(address, SocketAddrUse::TcpConnect), may, "{address}");
        }
        assert!(permits("0.0.0.0:0", SocketAddrUse::TcpBind));
        assert!(!permits("10.0.0.7:9", SocketAddrUse::TcpBind));
        assert!(!permits("0.0.0.0:0", SocketAddrUse::TcpListen));
        assert!(!permits("10.0.0.7:9", SocketAddrUse::UdpSend));
    }

    #[test]
    fn pattern_lets_sockets_find_and_reach_only_public_addresses() {
        let address = |text: &str| text.parse::<SocketAddr>().unwrap();
        let (public, unknown, inside) = (address("1.1.1.1:80"), address("8.8.8.8:80"), address("[::ffff:10.0.0.7]:80"));
        for (pattern, has_any_name) in [("*.example.com:80", false), ("*:80", true)] {
            let (policy, mut reached) = (allowing(&[pattern]), Reached::default());
            assert_eq!((may_look_up(&policy, "a.example.com"), may_look_up(&policy, "other.test")), (true, has_any_name));
            assert_eq!([public, inside].map(|found| reached.add(&policy, "a.example.com", found.ip())), [true, false]);
            let permitted =
                [public, unknown, inside, address("1.1.1.1:81")].map(|to| reached.permit(&policy, to, SocketAddrUse::TcpConnect));
            assert_eq!(permitted, [true, has_any_name, false, false], "{pattern}");
            assert!(!reached.permit(&policy, public, SocketAddrUse::UdpSend));
            assert_eq!(
                (reached.withdrawn(&allowing(&["*:*"])), reached.withdrawn(&allowing(&["*.test:80"])).is_some()),
                (None, true)
            );
        }
        let (both, mut reached) = (allowing(&["*.example.com:80", "a.example.com:81"]), Reached::default());
        assert!(reached.add(&both, "a.example.com", inside.ip()) && !reached.permit(&both, inside, SocketAddrUse::TcpConnect));
        assert!(reached.permit(&both, address("10.0.0.7:81"), SocketAddrUse::TcpConnect));
    }

    #[test]
    fn withdrawn_host_concerns_only_an_instance_that_has_reached_it() {
        let (both, mut reached) = (allowing(&["a.test:80", "b.test:80"]), Reached::default());
        let (a, b): (SocketAddr, SocketAddr) = ("192.0.2.1:80".parse().unwrap(), "192.0.2.2:80".parse().unwrap());
        reached.add(&both, "a.test", a.ip());
        reached.add(&both, "b.test", b.ip());
        assert!(reached.permit(&both, a, SocketAddrUse::TcpConnect));
        let only_a = allowing(&["a.test:*"]);
        assert!(!reached.permit(&only_a, b, SocketAddrUse::TcpConnect), "its address is known, but no longer allowed");
        assert_eq!(reached.withdrawn(&only_a), None);
        assert_eq!(reached.withdrawn(&allowing(&["b.test:80"])).unwrap(), "the host a.test:80");

        let mut whole = allowing(&[]);
        whole.grant.network = true;
        assert!(reached.permit(&whole, b, SocketAddrUse::UdpSend) && reached.withdrawn(&whole).is_none());
        assert_eq!(reached.withdrawn(&both).unwrap(), "the network");
    }

    fn allowing(hosts: &[&str]) -> GuestPolicy {
        hosts.iter().fold(GuestPolicy::default(), |policy, host| policy.allow(host.parse().unwrap()))
    }
}
