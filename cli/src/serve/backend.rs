//! Sends the imports of a plugin to the backend of its platform.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bellwether::config::ImportsConfig;
use bellwether::runtime::JsonPlatform;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Uri, header};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::Handle;

use super::listener::Duplex;
use crate::traces;

/// How long a connection is kept without a request. A request that meets a closing connection cannot be sent again, so this is less than
/// the 2 s of Gunicorn, which are the shortest default of the common servers.
const IDLE: Duration = Duration::from_millis(1500);

const TENANT: HeaderName = HeaderName::from_static("bellwether-tenant");

/// What is escaped in the id of a tenant.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

type Pool = Client<Connector, Full<Bytes>>;

/// The backend of one guest.
pub(super) struct Backend {
    pool: Pool,
    /// The start of each request's address.
    url: String,
    headers: HeaderMap,
}

/// The same for one call.
struct BackendOfCall {
    backend: Arc<Backend>,
    headers: HeaderMap,
}

impl Backend {
    /// `None` if its token cannot be read. Guests with the same address share their connections, also after a reload.
    pub(super) fn new(config: &ImportsConfig, tenant: &str) -> Option<Arc<Self>> {
        static POOLS: Mutex<BTreeMap<Option<PathBuf>, Pool>> = Mutex::new(BTreeMap::new());
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(TENANT, utf8_percent_encode(tenant, ESCAPED).to_string().try_into().ok()?);
        if let Some(token) = config.token.as_ref().ok()? {
            let mut value = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
        }
        let new = || {
            let connector = Connector { home: Handle::current(), socket: config.socket.clone() };
            Client::builder(connector.clone()).pool_idle_timeout(IDLE).pool_timer(TokioTimer::new()).build(connector)
        };
        let pool = POOLS.lock().entry(config.socket.clone()).or_insert_with(new).clone();
        Some(Arc::new(Self { pool, url: format!("http://{}{}", config.authority, config.path), headers }))
    }

    /// The platform for a call that has this id, and these headers in its request.
    pub(super) fn for_call(self: &Arc<Self>, id: (HeaderName, HeaderValue), of_request: &HeaderMap) -> Arc<dyn JsonPlatform> {
        let mut headers = self.headers.clone();
        headers.insert(id.0, id.1);
        for name in ["traceparent", "tracestate"].map(HeaderName::from_static) {
            headers.extend(of_request.get_all(&name).iter().map(|value| (name.clone(), value.clone())));
        }
        Arc::new(BackendOfCall { backend: Arc::clone(self), headers })
    }
}

impl JsonPlatform for BackendOfCall {
    /// The pool sends a request again only if no byte of it was written.
    fn ask(&self, function: &str, arguments: Bytes) -> BoxStream<'static, Result<Bytes, String>> {
        let request = Request::post(format!("{}{function}", self.backend.url)).body(Full::new(arguments));
        let sent = request.map(|mut request| {
            request.headers_mut().clone_from(&self.headers);
            traces::add_headers(request.headers_mut());
            self.backend.pool.request(request)
        });
        let reply = async move {
            let response = sent.map_err(|why| causes(&why))?.await.map_err(|why| causes(&why))?;
            if !response.status().is_success() {
                return Err(format!("it has answered with the status {}", response.status()));
            }
            Ok(response.into_body().into_data_stream().map_err(|why| causes(&why)))
        };
        reply.try_flatten_stream().boxed()
    }
}

fn causes(error: &(dyn Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| (*error).source()).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Connects and runs connections in the server's own runtime. A guest that computes has moved to threads with a low priority.
#[derive(Clone)]
struct Connector {
    home: Handle,
    socket: Option<PathBuf>,
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Connector {
    fn execute(&self, future: F) {
        self.home.spawn(future);
    }
}

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Duplex>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let socket = self.socket.clone();
        let connecting = self.home.spawn(async move {
            if let Some(path) = socket {
                return Ok(TokioIo::new(Box::new(UnixStream::connect(path).await?) as Box<dyn Duplex>));
            }
            let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
            let stream = TcpStream::connect((host, url.port_u16().unwrap_or(80))).await?;
            stream.set_nodelay(true).map(|()| TokioIo::new(Box::new(stream) as _))
        });
        Box::pin(async { connecting.await? })
    }
}

impl Connection for Box<dyn Duplex> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
