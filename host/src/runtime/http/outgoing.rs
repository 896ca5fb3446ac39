//! The HTTP requests that guests send: only to the hosts of their policy, over connections that are used again.

use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use http::uri::{Authority, Scheme};
use http::{Request, Response};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{HttpConnector, capture_connection};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::crypto::{CryptoProvider, ring};
use tokio::time::{Sleep, sleep, timeout};
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpHooks};

use crate::account::{Account, MemoryShare};
use crate::runtime::{AllowedHost, GuestPolicy};

/// The connections of all guests of a runtime.
#[derive(Debug, Default)]
pub(crate) struct HttpClient(OnceLock<Option<Client<HttpsConnector<HttpConnector>, WasiBody>>>);

/// The time for a connection, and for the beginning of a response. A guest can ask for less, and for the response for twice as much.
const TIMEOUT: Duration = Duration::from_mins(1);

/// What a request counts for until its reply has been read: about the buffer of its connection.
const REQUEST_BYTES: u32 = 512 << 10;

/// The most unused connections to one host.
const IDLE_CONNECTIONS: usize = 128;

impl HttpClient {
    /// `None` if the cryptography provider of the program supports no version of TLS.
    fn client(&self) -> Option<Client<HttpsConnector<HttpConnector>, WasiBody>> {
        let connect = || {
            let mut http = HttpConnector::new();
            http.enforce_http(false);
            http.set_connect_timeout(Some(TIMEOUT));
            http.set_nodelay(true);
            let https =
                HttpsConnectorBuilder::new().with_tls_config(tls()?).https_or_http().enable_all_versions().wrap_connector(http);
            Some(
                Client::builder(TokioExecutor::new())
                    .pool_timer(TokioTimer::new())
                    .pool_idle_timeout(Duration::from_secs(30))
                    .pool_max_idle_per_host(IDLE_CONNECTIONS)
                    .http2_initial_stream_window_size(REQUEST_BYTES)
                    // Tenants share connections. Replies that one does not read must not use up the window of all.
                    .http2_initial_connection_window_size(1 << 30)
                    .build(https),
            )
        };
        self.0.get_or_init(connect).clone()
    }
}

/// Trusts the certificates that the system trusts.
fn tls() -> Option<rustls::ClientConfig> {
    let mut trusted = rustls::RootCertStore::empty();
    let found = rustls_native_certs::load_native_certs();
    for why in &found.errors {
        tracing::warn!("a certificate of the system cannot be read: {why}");
    }
    trusted.add_parsable_certificates(found.certs);
    #[allow(deprecated, reason = "the other provider compiles C for minutes, and a program can install it as its default")]
    let provider = CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(ring::default_provider()));
    let config = rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.inspect_err(|why| tracing::warn!("guests cannot send HTTP requests: {why}")).ok()?;
    Some(config.with_root_certificates(trusted).with_no_client_auth())
}

/// What one guest may send.
#[derive(Debug)]
pub(crate) struct Outgoing {
    client: Arc<HttpClient>,
    /// `None` for all hosts.
    hosts: Option<Vec<AllowedHost>>,
    /// `None` if it is not metered.
    account: Option<Arc<Account>>,
    /// Each open request has a clone.
    open: Option<Arc<()>>,
    max_open: u64,
}

/// Counts a request as open until it is dropped.
struct OpenRequest {
    _count: Arc<()>,
    _memory: Option<MemoryShare>,
}

impl Outgoing {
    pub(crate) fn new(client: Arc<HttpClient>, policy: &GuestPolicy, account: &Arc<Account>) -> Self {
        Self {
            client,
            hosts: (!policy.grant.network).then(|| policy.hosts.clone()),
            account: account.is_metered().then(|| Arc::clone(account)),
            open: None,
            max_open: policy.limits.host_memory() / u64::from(REQUEST_BYTES),
        }
    }

    /// Whether a request or its reply is still under way.
    pub(crate) fn has_open_request(&self) -> bool {
        self.open.as_ref().is_some_and(|open| Arc::strong_count(open) > 1)
    }

    /// A further request does not wait, because the guest may read no reply before it has them all.
    fn open_request(&mut self) -> Result<Arc<OpenRequest>, String> {
        let (open, max) = (self.open.get_or_insert_default(), self.max_open);
        if Arc::strong_count(open) as u64 > max {
            return Err(format!("the guest has {max} open requests: read or drop their replies, or raise `memory`"));
        }
        let mut memory = self.account.as_ref().map(Account::memory_share);
        if let Some(memory) = &mut memory {
            memory.grow(REQUEST_BYTES.into()).map_err(|quota| quota.to_string())?;
        }
        Ok(Arc::new(OpenRequest { _count: Arc::clone(open), _memory: memory }))
    }

    fn allows(&self, authority: &Authority, scheme: Option<&Scheme>) -> bool {
        let port = authority.port_u16().unwrap_or(if scheme == Some(&Scheme::HTTP) { 80 } else { 443 });
        self.hosts.as_ref().is_none_or(|hosts| hosts.iter().any(|host| host.is(authority.host(), port)))
    }
}

type Sent = (Response<WasiBody>, Box<dyn Future<Output = Result<(), Error>> + Send>);

impl WasiHttpHooks for Outgoing {
    fn send_request(
        &mut self,
        request: Request<WasiBody>,
        options: Option<RequestOptions>,
        _: Box<dyn Future<Output = Result<(), Error>> + Send>,
    ) -> Box<dyn Future<Output = Result<Sent, Error>> + Send> {
        let allowed = request.uri().authority().is_some_and(|authority| self.allows(authority, request.uri().scheme()));
        if !allowed {
            return Box::new(std::future::ready(Err(Error::HttpRequestDenied)));
        }
        let Some(client) = self.client.client() else {
            return Box::new(std::future::ready(Err(Error::ConfigurationError)));
        };
        let open = match self.open_request() {
            Ok(open) => open,
            // No other code has a text that could name the limit.
            Err(why) => return Box::new(std::future::ready(Err(Error::InternalError(Some(why))))),
        };
        let options = options.unwrap_or_default();
        let mut request = request.map(|body| Transfer::wrap(body, Arc::clone(&open), None));
        let mut connection = capture_connection(&mut request);
        let late = async move {
            // This includes TLS, because a server can accept a connection and never begin it.
            let connected = async { drop(connection.wait_for_connection_metadata().await) };
            if timeout(options.connect_timeout.unwrap_or(TIMEOUT).min(TIMEOUT), connected).await.is_err() {
                return Error::ConnectionTimeout;
            }
            sleep(options.first_byte_timeout.unwrap_or(TIMEOUT).min(2 * TIMEOUT)).await;
            Error::ConnectionReadTimeout
        };
        Box::new(async move {
            let response = match select(client.request(request), pin!(late)).await {
                Either::Left((Ok(response), _)) => response,
                Either::Left((Err(why), _)) => {
                    tracing::debug!("a guest's request failed: {why:?}");
                    return Err(if why.is_connect() { Error::ConnectionRefused } else { Error::HttpProtocolError });
                }
                Either::Right((why, _)) => return Err(why),
            };
            let done: Box<dyn Future<Output = Result<(), Error>> + Send> = Box::new(std::future::ready(Ok(())));
            Ok((response.map(|body| Transfer::wrap(body.map_err(Error::from), open, options.between_bytes_timeout)), done))
        })
    }

    fn p2_outgoing_body_chunk_size(&mut self) -> usize {
        bellwether_wasi::BODY_CHUNK
    }

    fn p3_outgoing_body_chunk_size(&mut self) -> usize {
        bellwether_wasi::BODY_CHUNK
    }
}

/// The body of a request or of its reply. The request is open until both have ended.
struct Transfer<B> {
    body: B,
    open: Option<Arc<OpenRequest>>,
    between_bytes: Option<Duration>,
    /// Runs while the reader waits for a frame.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<B: Body<Data = Bytes, Error = Error> + Unpin + Send + 'static> Transfer<B> {
    fn wrap(body: B, open: Arc<OpenRequest>, between_bytes: Option<Duration>) -> WasiBody {
        Self { body, open: Some(open), between_bytes, timer: None }.boxed_unsync()
    }
}

impl<B: Body<Data = Bytes, Error = Error> + Unpin> Body for Transfer<B> {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            self.timer = None;
            if frame.is_none() {
                self.open = None;
            }
            return Poll::Ready(frame);
        }
        let Some(time) = self.between_bytes else { return Poll::Pending };
        ready!(self.timer.get_or_insert_with(|| Box::pin(sleep(time))).as_mut().poll(cx));
        Poll::Ready(Some(Err(Error::ConnectionReadTimeout)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
