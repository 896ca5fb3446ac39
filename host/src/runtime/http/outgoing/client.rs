//! The connections of each tenant: to its hosts, or to a proxy.

use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use http::uri::{Authority, Scheme};
use http::{HeaderValue, Uri};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioIo, TokioTimer};
use tower_service::Service;
use wasmtime_wasi_http::WasiBody;

use super::connect_timeout::TimedConnector;
use super::open_request::REQUEST_BYTES;
use super::resolver::{LookUp, Resolver, look_up};
use super::socket::Socket;
use super::streams::{LimitReader, POOLS, Stream, Streams, limit_reader};
use super::{PlatformLayer, TraceHeaders};
use crate::account::{Account, Holding, charged};
use crate::runtime::allowed_host::Reach;
use crate::util::lock;
use crate::util::weak_map::WeakMap;

/// The most unused connections of a tenant to one host.
const IDLE_CONNECTIONS: usize = 128;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

pub(super) type Pool = Client<TimedConnector<TlsConnector>, WasiBody>;

/// The ways to send a request.
#[derive(Debug)]
pub(super) struct Pools {
    account: Arc<Account>,
    connector: TlsConnector,
    /// Only servers of HTTP/2 with many requests need more than the first.
    shared: [OnceLock<Pool>; POOLS],
    single_use: OnceLock<Pool>,
}

impl Pools {
    /// The pool that has room for a request to this target, and the stream that the request takes there.
    pub(super) fn choose(&self, target: &Uri) -> (&Pool, Option<Stream>) {
        match self.connector.streams(target).map(Streams::open) {
            None => (self.shared(0), None),
            Some(Some(stream)) => (self.shared(stream.pool), Some(stream)),
            Some(None) => (self.single_use(), None),
        }
    }

    pub(super) fn shared(&self, number: usize) -> &Pool {
        self.shared[number].get_or_init(|| self.new_pool(IDLE_CONNECTIONS))
    }

    /// Keeps no connection. A server that has closed one idle connection has often closed the others too.
    pub(super) fn single_use(&self) -> &Pool {
        self.single_use.get_or_init(|| self.new_pool(0))
    }

    /// It sends no pings. One that waits behind a slow upload, or for a busy server, would end requests within their timeouts.
    fn new_pool(&self, idle_connections: usize) -> Pool {
        Client::builder(TenantExecutor(Arc::clone(&self.account)))
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(Duration::from_secs(30))
            .pool_max_idle_per_host(idle_connections)
            .http2_initial_stream_window_size(REQUEST_BYTES)
            // Replies that one call does not read must not use up the window of the tenant's other calls.
            .http2_initial_connection_window_size(1 << 30)
            .build(TimedConnector(self.connector.clone()))
    }
}

/// The connections of one tenant. A server limits the streams of a connection, so a tenant could block others on a shared one.
#[derive(Debug)]
pub(crate) struct Connections {
    pub(super) account: Arc<Account>,
    /// For each [`Reach`], so that a pattern gets no connection that an exact name has opened. `None` before the first request,
    /// and after the tenant's removal.
    pools: Mutex<[Option<Arc<Pools>>; 2]>,
}

impl Connections {
    pub(crate) fn new(account: &Arc<Account>) -> Arc<Self> {
        Arc::new(Self { account: Arc::clone(account), pools: Mutex::default() })
    }

    /// `None` as [`HttpClient::tls`].
    pub(super) fn pools(self: &Arc<Self>, client: &HttpClient, reach: Reach) -> Option<Arc<Pools>> {
        let (tls, mut all) = (client.tls()?, lock(&self.pools));
        let kept = &mut all[usize::from(reach == Reach::Public)];
        if let Some(pools) = kept {
            return Some(Arc::clone(pools));
        }
        let connector = Connector { resolver: Resolver::new(reach, client.look_up), proxies: Arc::clone(&client.proxies) };
        let connector = TlsConnector { https: HttpsConnector::from((connector, Arc::clone(tls))), servers: Arc::default() };
        let pools =
            Pools { account: Arc::clone(&self.account), connector, shared: Default::default(), single_use: OnceLock::new() };
        let pools = Arc::clone(kept.insert(Arc::new(pools)));
        drop(all);
        self.account.hold(self);
        Some(pools)
    }
}

impl Holding for Connections {
    fn close(&self) {
        *lock(&self.pools) = [None, None];
    }
}

/// Runs the tasks of a tenant's connections on its account. They encrypt, decrypt and parse all that its guests exchange.
#[derive(Clone)]
struct TenantExecutor(Arc<Account>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for TenantExecutor {
    fn execute(&self, task: F) {
        tokio::spawn(charged(Some(Arc::clone(&self.0)), task));
    }
}

/// How the guests of a runtime connect.
#[derive(Debug)]
pub(crate) struct HttpClient {
    pub(super) proxies: Arc<Matcher>,
    pub(super) look_up: LookUp,
    tls: OnceLock<Option<Arc<rustls::ClientConfig>>>,
    pub(super) trace_headers: Option<TraceHeaders>,
    pub(super) layer: Option<PlatformLayer>,
}

impl HttpClient {
    /// `uses_proxies`: whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` count.
    pub(crate) fn new(uses_proxies: bool, trace_headers: Option<TraceHeaders>, layer: Option<PlatformLayer>) -> Self {
        let proxies = Arc::new(if uses_proxies { Matcher::from_env() } else { Matcher::builder().build_lossy() });
        Self { proxies, look_up, tls: OnceLock::new(), trace_headers, layer }
    }

    /// `None` if the cryptography provider of the program supports no version of TLS.
    fn tls(&self) -> Option<&Arc<rustls::ClientConfig>> {
        self.tls.get_or_init(tls).as_ref()
    }

    /// The credentials that a request has to show to its proxy. One in a tunnel has none, because they would reach its host.
    pub(super) fn proxy_authorization(&self, uri: &Uri) -> Option<HeaderValue> {
        self.proxies.intercept(uri).filter(|_| uri.scheme() == Some(&Scheme::HTTP))?.basic_auth().cloned()
    }
}

/// Trusts the certificates that the system trusts.
fn tls() -> Option<Arc<rustls::ClientConfig>> {
    let trust = crate::tls::Trust::of_system().inspect_err(|why| tracing::warn!("a guest's HTTPS request {why}"));
    let config = crate::tls::client(trust.unwrap_or_default());
    let mut config =
        config.inspect_err(|why| tracing::warn!("guests cannot send HTTP requests: {why}")).ok()?.with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Some(Arc::new(config))
}

/// A proxy that is not reached by plain HTTP.
#[derive(Debug, thiserror::Error)]
#[error("the proxy {0} is not supported: name one with http://, which also carries HTTPS")]
pub(super) struct UnsupportedProxy(Uri);

/// Adds TLS to a connection, and learns how many streams its server allows.
#[derive(Debug, Clone)]
pub(super) struct TlsConnector {
    https: HttpsConnector<Connector>,
    servers: Arc<WeakMap<Authority, Streams>>,
}

impl TlsConnector {
    /// `None` without TLS, which HTTP/2 needs here.
    fn streams(&self, target: &Uri) -> Option<Arc<Streams>> {
        Some(self.servers.join(target.authority().filter(|_| target.scheme() == Some(&Scheme::HTTPS))?.clone()))
    }
}

impl Service<Uri> for TlsConnector {
    type Response = TokioIo<LimitReader<TokioIo<MaybeHttpsStream<TokioIo<Socket>>>>>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.https.poll_ready(cx)
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let streams = self.streams(&target).unwrap_or_default();
        Box::pin(self.https.call(target).map_ok(|stream| TokioIo::new(limit_reader(TokioIo::new(stream), streams))))
    }
}

/// Connects to a host, or to the proxy for it.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    resolver: Resolver,
    proxies: Arc<Matcher>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Socket>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let (resolver, proxy) = (self.resolver.clone(), self.proxies.intercept(&target));
        Box::pin(async move {
            // The platform has chosen its proxy, which is usually inside.
            let resolver = if proxy.is_some() { resolver.for_proxy_to(&target).await? } else { resolver };
            let mut tcp = HttpConnector::new_with_resolver(resolver);
            tcp.enforce_http(false);
            tcp.set_nodelay(true);
            let (stream, is_proxied) = match proxy {
                None => (tcp.call(target).await?, false),
                Some(proxy) if proxy.uri().scheme() != Some(&Scheme::HTTP) => {
                    return Err(UnsupportedProxy(proxy.uri().clone()).into());
                }
                Some(proxy) if target.scheme() == Some(&Scheme::HTTP) => (tcp.call(proxy.uri().clone()).await?, true),
                Some(proxy) => {
                    let tunnel = Tunnel::new(proxy.uri().clone(), tcp);
                    (proxy.basic_auth().cloned().into_iter().fold(tunnel, Tunnel::with_auth).call(target).await?, false)
                }
            };
            Ok(TokioIo::new(Socket::new(stream.into_inner(), is_proxied)))
        })
    }
}
