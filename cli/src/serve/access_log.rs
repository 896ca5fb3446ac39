//! A line for each request.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Uri, Version};
use http_body::{Body, Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use tracing::{Level, Span};
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};

use crate::{json_log, output};

/// The access log. A thread of its own writes it, and leaves lines out if nobody reads them: requests are answered all the same.
#[derive(Clone)]
pub(super) struct AccessLog {
    lines: NonBlocking,
    /// Writes what is left when the last clone is dropped.
    _written: Arc<WorkerGuard>,
}

impl AccessLog {
    pub(super) fn start() -> Self {
        let (lines, written) = NonBlockingBuilder::default().thread_name("bellwether-access").finish(io::stdout());
        Self { lines, _written: Arc::new(written) }
    }

    /// The line of a request, which is printed when the response has ended.
    pub(super) fn entry<B>(&self, client: SocketAddr, request: &Request<B>, trace: HeaderValue) -> Entry {
        let request = Box::new((request.method().clone(), request.uri().clone(), request.version()));
        Entry { log: self.clone(), client, request, trace, status: 0, bytes: 0, began: Instant::now() }
    }
}

/// A line of the access log.
pub(super) struct Entry {
    log: AccessLog,
    client: SocketAddr,
    /// Boxed, because every response has room for an entry.
    request: Box<(Method, Uri, Version)>,
    trace: HeaderValue,
    pub(super) status: u16,
    bytes: u64,
    began: Instant,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Self { log, client, request, trace, status, bytes, began } = self;
        let ((method, uri, version), took) = (&**request, began.elapsed().as_secs_f64());
        let trace = trace.to_str().unwrap_or_default();
        let line = if output::is_json() {
            let fields = json_log::fields([
                ("client", client.to_string().into()),
                ("method", method.as_str().into()),
                ("uri", uri.to_string().into()),
                ("version", format!("{version:?}").into()),
                ("status", (*status).into()),
                ("bytes", (*bytes).into()),
                ("seconds", took.into()),
                ("trace_id", trace.split('-').nth(1).into()),
            ]);
            json_log::line(Level::INFO, fields)
        } else {
            let now = httpdate::fmt_http_date(SystemTime::now());
            format!("{client} [{now}] \"{method} {uri} {version:?}\" {status} {bytes} {took:.6} {trace}\n")
        };
        // Only a thread that has ended refuses lines.
        let _ = log.lines.write_all(line.as_bytes());
    }
}

pub(super) type AnyBody = UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

/// A response's body, whose end completes the entry.
pub(super) struct LoggedBody {
    pub(super) body: AnyBody,
    pub(super) log: Option<Entry>,
    /// That of the request, so that the warning about a body that breaks off is in its trace.
    pub(super) span: Span,
}

impl Body for LoggedBody {
    type Data = <AnyBody as Body>::Data;
    type Error = <AnyBody as Body>::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let Self { body, log, span } = &mut *self;
        let frame = ready!(span.in_scope(|| pin!(body).poll_frame(cx)));
        if let (Some(Ok(frame)), Some(log)) = (&frame, log) {
            log.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
