//! One connection to a server, and its version of HTTP.
//!
//! A connection has one request at a time, also over HTTP/2. So no request waits for a stream or a window that another has taken.

use std::sync::Arc;

use http::header::{CONTENT_TYPE, HOST, TE, TRAILER};
use http::uri::Scheme;
use http::{HeaderValue, Method, Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper::rt::Executor as _;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use wasmtime_wasi_http::WasiBody;

use super::frames::{Frames, MAX_ROOM, ROOM};
use super::open_request::REQUEST_BYTES;
use crate::account::{Account, charged};
use crate::runtime::http::HeadLimits;
use crate::util::link::Link;

/// The version of HTTP that a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    Http1,
    Http2,
}

impl Version {
    /// HTTP/2 only for gRPC and trailers. Without TLS, a server cannot say that it lacks HTTP/2, so only gRPC gets it there.
    pub(super) fn of<B>(request: &Request<B>) -> Self {
        let text = |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let is = |part: &str, word| part.trim().eq_ignore_ascii_case(word);
        let is_grpc = text(CONTENT_TYPE).split(['+', ';']).next().is_some_and(|it| is(it, "application/grpc"));
        let has_trailers = request.headers().contains_key(TRAILER) || text(TE).split(',').any(|it| is(it, "trailers"));
        if is_grpc || has_trailers && request.uri().scheme() == Some(&Scheme::HTTPS) { Self::Http2 } else { Self::Http1 }
    }
}

/// Dropping it lets the server receive what was sent, and then ends the connection.
#[derive(Debug)]
pub(super) struct Connection {
    sender: Sender,
    /// Ends the connection at once. hyper would first send what it has buffered, which never ends if the server does not read.
    pub(super) closing: CancellationToken,
}

#[derive(Debug)]
enum Sender {
    /// Requests that a proxy reads have to name their host.
    Http1 {
        sender: http1::SendRequest<WasiBody>,
        is_proxied: bool,
    },
    Http2 {
        sender: http2::SendRequest<WasiBody>,
        frames: Arc<Frames>,
    },
}

impl Connection {
    /// `beside` runs for as long as the connection does. It sends no pings: one that waits behind a slow upload, or for a busy
    /// server, would end a request within its timeouts.
    pub(super) async fn open(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        (version, is_proxied): (Version, bool),
        account: Arc<Account>,
        beside: impl Future<Output = ()> + Send + 'static,
    ) -> hyper::Result<Self> {
        let tasks = Tasks { account, closing: CancellationToken::new() };
        let sender = if version == Version::Http2 {
            let (frames, mut builder) = (Arc::<Frames>::default(), http2::Builder::new(tasks.clone()));
            builder.max_header_list_size(HeadLimits::ON_THE_WIRE).initial_stream_window_size(REQUEST_BYTES - ROOM);
            // The crate h2 ends a connection whose unread frames take half of this window.
            builder.initial_connection_window_size(4 * MAX_ROOM);
            let (sender, running) = builder.handshake(TokioIo::new(Link { stream, watcher: Arc::clone(&frames) })).await?;
            tasks.execute(async {
                tokio::select! { _ = running => {}, () = beside => {} }
            });
            Sender::Http2 { sender, frames }
        } else {
            let mut builder = http1::Builder::new();
            builder.max_headers(HeadLimits::FIELDS).max_header_size(HeadLimits::ON_THE_WIRE as usize);
            let (sender, running) = builder.handshake(TokioIo::new(stream)).await?;
            tasks.execute(async {
                tokio::select! { _ = running => {}, () = beside => {} }
            });
            Sender::Http1 { sender, is_proxied }
        };
        Ok(Self { sender, closing: tasks.closing })
    }

    /// The error has the request if nothing of it was sent.
    #[allow(clippy::result_large_err, reason = "it is hyper's own, and has the request")]
    pub(super) async fn send(
        &mut self,
        mut request: Request<WasiBody>,
    ) -> Result<Response<Incoming>, TrySendError<Request<WasiBody>>> {
        match &mut self.sender {
            Sender::Http2 { sender, .. } => sender.try_send_request(request).await,
            Sender::Http1 { sender, is_proxied } => {
                write_target(&mut request, *is_proxied);
                sender.try_send_request(request).await
            }
        }
    }

    /// `None` for HTTP/1.1.
    pub(super) fn frames(&self) -> Option<Arc<Frames>> {
        if let Sender::Http2 { frames, .. } = &self.sender { Some(Arc::clone(frames)) } else { None }
    }

    pub(super) fn is_ready(&self) -> bool {
        match &self.sender {
            Sender::Http1 { sender, .. } => sender.is_ready(),
            Sender::Http2 { sender, .. } => sender.is_ready(),
        }
    }
}

/// Gives a request the header `Host` and the target of HTTP/1.1 (RFC 9112, section 3.2).
fn write_target(request: &mut Request<WasiBody>, is_proxied: bool) {
    let uri = request.uri().clone();
    let Some(authority) = uri.authority() else { return };
    let usual_port = if uri.scheme() == Some(&Scheme::HTTP) { 80 } else { 443 };
    let host = if authority.port_u16() == Some(usual_port) { authority.host() } else { authority.as_str() };
    if let (Ok(host), Ok(entry)) = (HeaderValue::from_str(host), request.headers_mut().try_entry(HOST)) {
        // Fails only beyond the limit of fields.
        let _ = entry.or_try_insert(host);
    }
    if request.method() == Method::CONNECT {
        *request.uri_mut() = authority.clone().into();
    } else if !is_proxied {
        *request.uri_mut() = uri.path_and_query().cloned().map_or_default(Uri::from);
    }
}

/// Runs the tasks of a connection on its tenant's account. They encrypt, decrypt and parse all that its guests exchange.
#[derive(Clone)]
struct Tasks {
    account: Arc<Account>,
    closing: CancellationToken,
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Tasks {
    fn execute(&self, task: F) {
        tokio::spawn(charged(Some(Arc::clone(&self.account)), self.closing.clone().run_until_cancelled_owned(task)));
    }
}
