//! How guests connect: to a host or to its proxy, and with TLS.

use std::sync::{Arc, OnceLock};

use http::uri::Scheme;
use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use rustls::AlertDescription::NoApplicationProtocol;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use tower_service::Service as _;

use super::connection::Version;
use super::resolver::{LookUp, Resolver, look_up};
use super::socket::Socket;
use super::{PlatformLayer, TraceHeaders};
use crate::runtime::allowed_host::Reach;

pub(super) type BoxError = Box<dyn std::error::Error + Send + Sync>;

type Stream = Either<Socket, Box<TlsStream<Socket>>>;

/// The names of the versions in TLS.
const HTTP_1: &[u8] = b"http/1.1";
const HTTP_2: &[u8] = b"h2";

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
    pub(super) fn connector(&self, reach: Reach) -> Option<Connector> {
        let tls = self.tls.get_or_init(tls).clone()?;
        Some(Connector { resolver: Resolver::new(reach, self.look_up), proxies: Arc::clone(&self.proxies), tls })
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
    Some(Arc::new(
        config.inspect_err(|why| tracing::warn!("guests cannot send HTTP requests: {why}")).ok()?.with_no_client_auth(),
    ))
}

/// A proxy that is not reached by plain HTTP.
#[derive(Debug, thiserror::Error)]
#[error("the proxy {0} is not supported: name one with http://, which also carries HTTPS")]
pub(super) struct UnsupportedProxy(Uri);

/// Connects to the hosts within one reach.
#[derive(Debug)]
pub(super) struct Connector {
    resolver: Resolver,
    proxies: Arc<Matcher>,
    tls: Arc<rustls::ClientConfig>,
}

impl Connector {
    /// A connection, its version, and whether a proxy reads its requests. `None` if the server has to be offered HTTP/2 too.
    pub(super) async fn connect(
        &self,
        target: &Uri,
        version: Version,
        offers_http2: bool,
    ) -> Result<Option<(Stream, (Version, bool))>, BoxError> {
        let (socket, is_proxied) = self.connect_tcp(target).await?;
        if target.scheme() == Some(&Scheme::HTTP) {
            return Ok(Some((Either::Left(socket), (if is_proxied { Version::Http1 } else { version }, is_proxied))));
        }
        let name = ServerName::try_from(target.host().unwrap_or_default().trim_matches(['[', ']']).to_owned())?;
        let offered = offers_http2.then_some(HTTP_2).into_iter().chain([HTTP_1]).map(<[u8]>::to_vec).collect();
        let stream = match TlsConnector::from(Arc::clone(&self.tls)).with_alpn(offered).connect(name, socket).await {
            Err(why)
                if !offers_http2
                    && why.get_ref().and_then(|it| it.downcast_ref())
                        == Some(&rustls::Error::AlertReceived(NoApplicationProtocol)) =>
            {
                return Ok(None);
            }
            stream => Box::new(stream?),
        };
        let version = match stream.get_ref().1.alpn_protocol() {
            // Some servers of HTTP/2 send no alert.
            None if !offers_http2 => return Ok(None),
            Some(HTTP_2) => Version::Http2,
            _ => Version::Http1,
        };
        Ok(Some((Either::Right(stream), (version, false))))
    }

    async fn connect_tcp(&self, target: &Uri) -> Result<(Socket, bool), BoxError> {
        let (resolver, proxy, target) = (self.resolver.clone(), self.proxies.intercept(target), target.clone());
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
        Ok((Socket::new(stream.into_inner()), is_proxied))
    }
}
