//! Looks up the hosts of requests. A connection goes only to the addresses that were checked here, so a second answer of a name
//! server cannot lead it elsewhere.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, Once};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::dns::Name;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;
use tower_service::Service;

use crate::runtime::allowed_host::Reach;

/// The most lookups that a tenant's patterns can have under way. Each occupies a thread, and a guest can choose slow names.
const LOOKUPS: usize = 32;

/// Blocks until the addresses of a name are known. Tests have their own.
pub(super) type LookUp = fn(&str) -> io::Result<Vec<SocketAddr>>;

pub(super) fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    Ok((name, 0).to_socket_addrs()?.collect())
}

#[derive(Debug, thiserror::Error)]
#[error("the host has no public address")]
pub(super) struct NotPublic;

/// Finds the addresses of a name that are within a reach.
#[derive(Debug, Clone)]
pub(super) struct Resolver {
    reach: Reach,
    look_up: LookUp,
    turns: Arc<Semaphore>,
}

impl Resolver {
    pub(super) fn new(reach: Reach, look_up: LookUp) -> Self {
        let turns = if reach == Reach::Public { LOOKUPS } else { Semaphore::MAX_PERMITS };
        Self { reach, look_up, turns: Arc::new(Semaphore::new(turns)) }
    }

    /// The resolver for the name of a proxy. The proxy can choose any address of the target, so all have to be within reach. A name
    /// that is unknown here is left to the proxy, because many networks have no other way to public names.
    pub(super) async fn for_proxy_to(self, target: &Uri) -> Result<Self, NotPublic> {
        static WARNING: Once = Once::new();
        if self.reach == Reach::Public {
            WARNING.call_once(|| {
                tracing::warn!("a proxy connects for guests whose `allow` has a pattern: have that proxy refuse addresses inside your network");
            });
            let found = self.find(target.host().unwrap_or_default().to_owned()).await.unwrap_or_default();
            if !found.iter().all(|address| self.reach.includes(address.ip())) {
                return Err(NotPublic);
            }
        }
        Ok(Self { reach: Reach::Anywhere, ..self })
    }

    async fn find(&self, name: String) -> io::Result<Vec<SocketAddr>> {
        let (turn, look_up) = (Arc::clone(&self.turns).acquire_owned().await, self.look_up);
        // A lookup that has begun goes on even if its request has ended.
        let task = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            look_up(&name)
        });
        AbortOnDropHandle::new(task).await?
    }
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let mut found = this.find(name.to_string()).await?;
            found.retain(|address| this.reach.includes(address.ip()));
            if found.is_empty() { Err(io::Error::other(NotPublic)) } else { Ok(found.into_iter()) }
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use http::Request;
    use hyper_util::client::proxy::matcher::Matcher;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use wasmtime_wasi_http::{Error, RequestOptions, WasiBody};

    use super::*;
    use crate::account::{Account, TenantQuotas};
    use crate::runtime::http::outgoing::{Connections, HttpClient, send};

    /// No test connects to the public address: it is only found, or named to a proxy.
    fn zone(name: &str) -> io::Result<Vec<SocketAddr>> {
        let addresses: &[&str] = match name {
            "inside.test" => &["127.0.0.1:0"],
            "mapped.test" => &["[::ffff:127.0.0.1]:0"],
            "mixed.test" => &["127.0.0.1:0", "1.1.1.1:0"],
            "public.test" => &["1.1.1.1:0"],
            _ => return Err(io::ErrorKind::NotFound.into()),
        };
        Ok(addresses.iter().map(|address| address.parse().unwrap()).collect())
    }

    /// The port of a server that keeps its connections, and the number of its requests.
    async fn server() -> (u16, Arc<AtomicUsize>) {
        let (listener, requests) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::<AtomicUsize>::default());
        let (port, counted) = (listener.local_addr().unwrap().port(), Arc::clone(&requests));
        tokio::spawn(async move {
            loop {
                let (mut stream, counted) = (listener.accept().await.unwrap().0, Arc::clone(&counted));
                tokio::spawn(async move {
                    while stream.read(&mut [0; 1_024]).await.is_ok_and(|bytes| bytes > 0) {
                        counted.fetch_add(1, SeqCst);
                        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
                    }
                });
            }
        });
        (port, requests)
    }

    /// Whether each request of one tenant is answered. Otherwise its address has to be prohibited.
    fn tenant(proxies: Matcher) -> impl AsyncFn(&str, Reach) -> bool {
        let mut client = HttpClient::new(false, None, None);
        (client.proxies, client.look_up) = (Arc::new(proxies), zone);
        let connections = Connections::new(&Account::new("a", TenantQuotas::default(), true, None));
        async move |url, reach| {
            let (pool, request) = (connections.pool(&client, reach).unwrap(), Request::get(url).body(WasiBody::default()));
            let sent = send(pool, request.unwrap(), RequestOptions::default(), Arc::default()).await;
            sent.inspect_err(|why| assert!(matches!(why, Error::DestinationIpProhibited), "{url}: {why}")).is_ok()
        }
    }

    #[tokio::test]
    async fn pattern_finds_only_the_public_addresses_of_a_name() {
        let found = Resolver::new(Reach::Public, zone).call("mixed.test".parse().unwrap()).await.unwrap();
        assert_eq!(found.as_slice(), zone("public.test").unwrap());
    }

    #[test]
    fn lookup_that_has_not_begun_ends_with_its_request() {
        static LOOKED_UP: AtomicUsize = AtomicUsize::new(0);
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let (_entered, (release, wait)) = (runtime.enter(), std::sync::mpsc::channel::<()>());
        runtime.spawn_blocking(move || wait.recv());
        let resolver = Resolver::new(Reach::Anywhere, |name| zone(name).inspect(|_| _ = LOOKED_UP.fetch_add(1, SeqCst)));
        let find = || resolver.find("inside.test".to_owned());
        assert!(futures_util::FutureExt::now_or_never(find()).is_none());
        drop(release);
        runtime.block_on(find()).unwrap();
        assert_eq!(LOOKED_UP.load(SeqCst), 1);
    }

    #[tokio::test]
    async fn pattern_gets_no_connection_to_an_address_inside_even_if_one_is_open() {
        let ((port, requests), is_answered) = (server().await, tenant(Matcher::builder().build_lossy()));
        assert!(is_answered(&format!("http://inside.test:{port}/"), Reach::Anywhere).await);
        for origin in ["http://inside.test", "https://inside.test", "http://mapped.test"] {
            assert!(!is_answered(&format!("{origin}:{port}/"), Reach::Public).await, "{origin}");
        }
        assert_eq!(requests.load(SeqCst), 1);
    }

    #[tokio::test]
    async fn pattern_uses_a_proxy_inside_unless_the_name_is_known_to_lead_inside() {
        let (port, requests) = server().await;
        let is_answered = tenant(Matcher::builder().all(format!("http://inside.test:{port}")).build_lossy());
        for (url, expected) in [
            ("http://public.test/", true),
            ("http://unknown.test/", true),
            ("http://mixed.test/", false),
            ("https://inside.test/", false),
        ] {
            assert_eq!(is_answered(url, Reach::Public).await, expected, "{url}");
        }
        assert_eq!(requests.load(SeqCst), 2);
    }
}
