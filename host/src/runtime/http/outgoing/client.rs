//! The connections of each tenant: to its hosts, or to a proxy.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::uri::Scheme;
use http::{HeaderValue, Uri};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tower_service::Service;
use wasmtime_wasi_http::WasiBody;

use super::connect_timeout::TimedConnector;
use super::{REQUEST_BYTES, TraceHeaders};
use crate::account::{Account, Holding, charged};
use crate::util::lock;

/// The most unused connections of a tenant to one host.
const IDLE_CONNECTIONS: usize = 128;

type TlsConnector = TimedConnector<HttpsConnector<Connector>>;

pub(super) type Pool = Client<TlsConnector, WasiBody>;

/// The two ways to send a request.
#[derive(Debug)]
pub(super) struct Pools {
    pub(super) shared: Pool,
    /// Keeps no connection. A server that has closed one idle connection has often closed the others too.
    pub(super) single_use: Pool,
}

/// The connections of one tenant. A server limits the streams of a connection, so a tenant could block others on a shared one.
#[derive(Debug)]
pub(crate) struct Connections {
    pub(super) account: Arc<Account>,
    /// `None` before its first request, and after its removal.
    pools: Mutex<Option<Arc<Pools>>>,
}

impl Connections {
    pub(crate) fn new(account: &Arc<Account>) -> Arc<Self> {
        Arc::new(Self { account: Arc::clone(account), pools: Mutex::default() })
    }

    /// `None` as [`HttpClient::connector`].
    pub(super) fn pools(self: &Arc<Self>, client: &HttpClient) -> Option<Arc<Pools>> {
        let (connector, mut kept) = (client.connector()?, lock(&self.pools));
        if let Some(pools) = &*kept {
            return Some(Arc::clone(pools));
        }
        let pool = |idle_connections| {
            Client::builder(TenantExecutor(Arc::clone(&self.account)))
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(Duration::from_secs(30))
                .pool_max_idle_per_host(idle_connections)
                .http2_initial_stream_window_size(REQUEST_BYTES)
                // Replies that one call does not read must not use up the window of the tenant's other calls.
                .http2_initial_connection_window_size(1 << 30)
                .build(connector.clone())
        };
        let pools = Arc::clone(kept.insert(Arc::new(Pools { shared: pool(IDLE_CONNECTIONS), single_use: pool(0) })));
        drop(kept);
        self.account.hold(self);
        Some(pools)
    }
}

impl Holding for Connections {
    fn close(&self) {
        *lock(&self.pools) = None;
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
    proxies: Arc<Matcher>,
    connector: OnceLock<Option<TlsConnector>>,
    pub(super) trace_headers: Option<TraceHeaders>,
}

impl HttpClient {
    /// `uses_proxies`: whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` count.
    pub(crate) fn new(uses_proxies: bool, trace_headers: Option<TraceHeaders>) -> Self {
        Self {
            proxies: Arc::new(if uses_proxies { Matcher::from_env() } else { Matcher::builder().build() }),
            connector: OnceLock::new(),
            trace_headers,
        }
    }

    /// `None` if the cryptography provider of the program supports no version of TLS.
    fn connector(&self) -> Option<&TlsConnector> {
        let build = || {
            let mut tcp = HttpConnector::new();
            tcp.enforce_http(false);
            tcp.set_nodelay(true);
            let connector = Connector { tcp, proxies: Arc::clone(&self.proxies) };
            let https = HttpsConnectorBuilder::new().with_tls_config(tls()?).https_or_http().enable_all_versions();
            Some(TimedConnector(https.wrap_connector(connector)))
        };
        self.connector.get_or_init(build).as_ref()
    }

    /// The credentials that a request has to show to its proxy. One in a tunnel has none, because they would reach its host.
    pub(super) fn proxy_authorization(&self, uri: &Uri) -> Option<HeaderValue> {
        self.proxies.intercept(uri).filter(|_| uri.scheme() == Some(&Scheme::HTTP))?.basic_auth().cloned()
    }
}

/// Trusts the certificates that the system trusts.
fn tls() -> Option<rustls::ClientConfig> {
    let trust = crate::tls::Trust::of_system().inspect_err(|why| tracing::warn!("a guest's HTTPS request {why}"));
    let config = crate::tls::client(trust.unwrap_or_default());
    Some(config.inspect_err(|why| tracing::warn!("guests cannot send HTTP requests: {why}")).ok()?.with_no_client_auth())
}

/// A proxy that is not reached by plain HTTP.
#[derive(Debug, thiserror::Error)]
#[error("the proxy {0} is not supported: name one with http://, which also carries HTTPS")]
pub(super) struct UnsupportedProxy(Uri);

/// Connects to a host, or to the proxy for it.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    tcp: HttpConnector,
    proxies: Arc<Matcher>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Link>;
    type Error = Box<dyn std::error::Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let (mut tcp, proxy) = (self.tcp.clone(), self.proxies.intercept(&target));
        Box::pin(async move {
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
            Ok(TokioIo::new(Link { stream: stream.into_inner(), is_proxied }))
        })
    }
}

/// A connection that tells the client whether a proxy reads its requests. These then have to name their host.
pub(super) struct Link {
    stream: TcpStream,
    is_proxied: bool,
}

impl Connection for Link {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied)
    }
}

impl AsyncRead for Link {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Link {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
