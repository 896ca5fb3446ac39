//! Sends one HTTP request, directly or through a proxy.
//!
//! This is hyper's client, because reqwest has no stable way to take [our rule of trust](crate::tls). Its own rule refuses most
//! certificates that are trusted themselves.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, AUTHORIZATION, PROXY_AUTHORIZATION, USER_AGENT};
use http::uri::Scheme;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV4, SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tower_service::Service;
use url::Url;

use super::faults;
use crate::error::RegistryFault;
use crate::util::link::{IsProxied, Link};

/// It includes the proxy's answer, and the handshake of TLS.
const CONNECT_TIME: Duration = Duration::from_secs(10);
const KEEPALIVE: Duration = Duration::from_secs(15);
const AGENT: &str = concat!("bellwether/", env!("CARGO_PKG_VERSION"));

pub(super) struct Client {
    pool: legacy::Client<Connector, Full<Bytes>>,
    proxies: Arc<Matcher>,
}

/// A request that can be sent several times.
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) url: Url,
    pub(super) headers: Vec<(HeaderName, String)>,
    pub(super) body: Bytes,
    /// Whether the body must not follow a redirect to another host. The header `Authorization` never does.
    pub(super) has_secret_body: bool,
}

pub(super) struct Response {
    pub(super) url: Url,
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Incoming,
}

/// A request that got no response.
pub(super) struct Unanswered {
    pub(super) fault: RegistryFault,
    /// Whether its connection has ended before the response. Another connection may work.
    pub(super) is_cut_off: bool,
}

impl Client {
    pub(super) fn new(tls: ClientConfig, proxies: Matcher) -> Self {
        let (tls, proxies) = (Arc::new(tls), Arc::new(proxies));
        let route = Route { tls: Arc::clone(&tls), proxies: Arc::clone(&proxies) };
        let connector = Connector(HttpsConnector::from((route, tls)));
        Self { pool: legacy::Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector), proxies }
    }

    /// Follows no redirect.
    pub(super) async fn send(&self, request: &Request) -> Result<Response, Unanswered> {
        let malformed = || Unanswered { fault: faults::misbehaves("it names a malformed address"), is_cut_off: false };
        let (message, url) = (self.message(request).ok_or_else(malformed)?, &request.url);
        let proxy = self.proxies.intercept(message.uri());
        let response = self.pool.request(message).await.map_err(|why| Unanswered {
            fault: proxy
                .map_or_else(|| faults::of_connection(&why, url), |it| faults::of_proxied_connection(&why, url, it.uri())),
            is_cut_off: !why.is_connect() && faults::is_cut_off(&why),
        })?;
        let (head, body) = response.into_parts();
        Ok(Response { url: url.clone(), status: head.status, headers: head.headers, body })
    }

    fn message(&self, Request { method, url, headers, body, .. }: &Request) -> Option<http::Request<Full<Bytes>>> {
        let uri: Uri = url.as_str().parse().ok().filter(|_| matches!(url.scheme(), "http" | "https"))?;
        let mut all = own_headers();
        for (name, value) in headers {
            let mut value = HeaderValue::from_str(value).ok()?;
            value.set_sensitive(name == AUTHORIZATION);
            all.append(name, value);
        }
        all.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        // In a tunnel, the proxy's credentials would reach the host.
        let proxy = self.proxies.intercept(&uri).filter(|_| url.scheme() == "http");
        all.extend(proxy.and_then(|proxy| Some((PROXY_AUTHORIZATION, proxy.basic_auth()?.clone()))));
        let mut message = http::Request::new(Full::new(body.clone()));
        (*message.method_mut(), *message.uri_mut(), *message.headers_mut()) = (method.clone(), uri, all);
        Some(message)
    }
}

fn own_headers() -> HeaderMap {
    HeaderMap::from_iter([(USER_AGENT, HeaderValue::from_static(AGENT))])
}

impl Request {
    /// Credentials in the URL become a header.
    pub(super) fn new(method: Method, mut url: Url) -> Self {
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (user, password) = (decoded(url.username()), decoded(url.password().unwrap_or_default()));
        // These fail only for a URL that cannot have credentials.
        let _ = (url.set_username(""), url.set_password(None));
        let request = Self { method, url, headers: Vec::new(), body: Bytes::new(), has_secret_body: false };
        if user.is_empty() && password.is_empty() { request } else { request.basic_auth(&user, &password) }
    }

    pub(super) fn header(mut self, name: HeaderName, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(super) fn basic_auth(self, user: &str, password: &str) -> Self {
        self.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
    }
}

type ConnectError = Box<dyn std::error::Error + Send + Sync>;

/// A connection to a host or to a proxy. Only the latter can have TLS at this level.
type Stream = TokioIo<Link<TokioIo<MaybeHttpsStream<TokioIo<TcpStream>>>, IsProxied>>;

/// Opens a complete connection within [`CONNECT_TIME`].
#[derive(Clone)]
struct Connector(HttpsConnector<Route>);

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<Stream>;
    type Error = ConnectError;
    type Future = BoxFuture<'static, Result<Self::Response, ConnectError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let connecting = timeout(CONNECT_TIME, self.0.call(target));
        Box::pin(async { connecting.await.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "operation timed out"))? })
    }
}

/// Connects to a host, or to the proxy for it.
#[derive(Clone)]
struct Route {
    tls: Arc<ClientConfig>,
    proxies: Arc<Matcher>,
}

impl Service<Uri> for Route {
    type Response = Stream;
    type Error = ConnectError;
    type Future = BoxFuture<'static, Result<Stream, ConnectError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        Box::pin(self.clone().connect(target))
    }
}

impl Route {
    async fn connect(self, target: Uri) -> Result<Stream, ConnectError> {
        // The requests that a proxy reads have to name their host.
        let link = |stream, is_proxied| -> Stream {
            TokioIo::new(Link { stream: TokioIo::new(stream), watcher: IsProxied(is_proxied) })
        };
        let Some(proxy) = self.proxies.intercept(&target) else { return Ok(link(tcp().call(target).await?.into(), false)) };
        let (address, mut to_proxy) = (proxy.uri().clone(), HttpsConnector::from((tcp(), self.tls)));
        Ok(match proxy.uri().scheme_str() {
            Some(scheme @ ("socks4" | "socks4a")) => {
                let mut socks = SocksV4::new(address, tcp());
                let target = if scheme == "socks4" { resolved(&target, SocketAddr::is_ipv4).await? } else { target };
                link(socks.call(target).await?.into(), false)
            }
            Some(scheme @ ("socks5" | "socks5h")) => {
                let mut socks = SocksV5::new(address, tcp());
                let target = if scheme == "socks5" { resolved(&target, |_| true).await? } else { target };
                if let Some((user, password)) = proxy.raw_auth() {
                    socks = socks.with_auth(user.to_owned(), password.to_owned());
                }
                link(socks.call(target).await?.into(), false)
            }
            _ if target.scheme() == Some(&Scheme::HTTP) => link(to_proxy.call(address).await?, true),
            _ => {
                let tunnel = Tunnel::new(address, to_proxy).with_headers(own_headers());
                link(proxy.basic_auth().cloned().into_iter().fold(tunnel, Tunnel::with_auth).call(target).await?, false)
            }
        })
    }
}

/// The target with an address in place of its name. The connectors for SOCKS would block the thread to find that.
async fn resolved(target: &Uri, is_usable: fn(&SocketAddr) -> bool) -> Result<Uri, ConnectError> {
    let (scheme, host) = (target.scheme_str().unwrap_or("https"), target.host().unwrap_or_default());
    let port = target.port_u16().unwrap_or(if scheme == "http" { 80 } else { 443 });
    let address = lookup_host(format!("{host}:{port}")).await?.filter(is_usable).min_by_key(SocketAddr::is_ipv6);
    let address = address.ok_or_else(|| io::Error::other("the host has no address that the proxy can use"))?;
    Ok(format!("{scheme}://{address}").parse()?)
}

/// A dead connection ends long before the transfer's time does.
fn tcp() -> HttpConnector {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    // The addresses of a host share this time, so one that is silent leaves some for the next.
    tcp.set_connect_timeout(Some(CONNECT_TIME));
    tcp.set_keepalive(Some(KEEPALIVE));
    tcp.set_keepalive_interval(Some(KEEPALIVE));
    tcp.set_keepalive_retries(Some(3));
    #[cfg(target_os = "linux")]
    tcp.set_tcp_user_timeout(Some(2 * KEEPALIVE));
    tcp
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;
    use crate::tls::{self, Trust};

    /// The head of the request that a proxy with a password gets for this URL.
    async fn seen_by_proxy(url: &str) -> Vec<String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxies = Matcher::builder().all(format!("http://a:b@{}", listener.local_addr().unwrap())).build_lossy();
        let proxy = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let head = BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            stream.write_all(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n").unwrap();
            head
        });
        let _ = client(proxies).send(&get(url)).await;
        proxy.join().unwrap()
    }

    fn client(proxies: Matcher) -> Client {
        Client::new(tls::client(Trust::default()).unwrap().with_no_client_auth(), proxies)
    }

    fn get(url: &str) -> Request {
        Request::new(Method::GET, url.parse().unwrap())
    }

    #[tokio::test]
    async fn proxy_gets_its_password_and_sees_only_plain_requests() {
        for (scheme, first) in
            [("http", "GET http://registry.test/v2/ HTTP/1.1"), ("https", "CONNECT registry.test:443 HTTP/1.1")]
        {
            let head = seen_by_proxy(&format!("{scheme}://c:%64@registry.test/v2/")).await;
            let has = |wanted| head.iter().any(|line| line.eq_ignore_ascii_case(wanted));
            assert!(head[0] == first && has("proxy-authorization: Basic YTpi"), "{head:?}");
            assert_eq!(has("authorization: Basic Yzpk"), scheme == "http", "{head:?}");
        }
    }

    #[tokio::test]
    async fn proxy_that_is_down_is_named_in_place_of_the_registry() {
        // A socket that does not listen keeps its port from other programs.
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let proxy = closed.local_addr().unwrap();
        for url in ["http://registry.test/", "https://registry.test/"] {
            let client = client(Matcher::builder().all(format!("http://ann:secret@{proxy}")).build_lossy());
            let Unanswered { fault, is_cut_off } = client.send(&get(url)).await.err().unwrap();
            let text = fault.to_string();
            assert!(text.contains(&format!("the proxy {proxy}")) && fault.is_transient() && !is_cut_off, "{text}");
            assert!(!text.contains("registry") && !text.contains("secret"), "{text}");
        }
    }

    #[test]
    fn request_in_a_tunnel_lacks_the_password_of_the_proxy() {
        let client = client(Matcher::builder().all("http://a:b@proxy.test").build_lossy());
        assert!(!client.message(&get("https://registry.test/")).unwrap().headers().contains_key(PROXY_AUTHORIZATION));
        assert!(client.message(&get("ftp://registry.test/")).is_none());
    }
}
