//! A line for each request, and the trace by which its log entries can be found.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request};
use http_body::{Body, Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};

/// The request's `traceparent`. If it has none, it gets one, by which its log entries and those of further services can be found.
pub(super) fn trace<B>(request: &mut Request<B>) -> HeaderValue {
    const NAME: HeaderName = HeaderName::from_static("traceparent");
    if let Some(given) = request.headers().get(NAME).filter(|given| given.to_str().is_ok()) {
        return given.clone();
    }
    // Each state has other keys, which come from the system once for each thread. Only zero is not allowed.
    let random = RandomState::new();
    let [high, low, parent] = [0, 1, 2].map(|part| random.hash_one(part) | 1);
    let trace = HeaderValue::try_from(format!("00-{high:016x}{low:016x}-{parent:016x}-00"));
    trace.inspect(|trace| drop(request.headers_mut().insert(NAME, trace.clone()))).unwrap_or(HeaderValue::from_static("-"))
}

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
        let (method, uri, version) = (request.method(), request.uri(), request.version());
        let request = format!("\"{method} {uri} {version:?}\"");
        Entry { log: self.clone(), client, request, trace, status: 0, bytes: 0, began: Instant::now() }
    }
}

/// A line of the access log.
pub(super) struct Entry {
    log: AccessLog,
    client: SocketAddr,
    request: String,
    trace: HeaderValue,
    pub(super) status: u16,
    bytes: u64,
    began: Instant,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Self { log, client, request, trace, status, bytes, began } = self;
        let (now, took) = (httpdate::fmt_http_date(SystemTime::now()), began.elapsed().as_secs_f64());
        let trace = trace.to_str().unwrap_or_default();
        let line = format!("{client} [{now}] {request} {status} {bytes} {took:.6} {trace}\n");
        // Only a thread that has ended refuses lines.
        let _ = log.lines.write_all(line.as_bytes());
    }
}

pub(super) type AnyBody = UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

/// A response's body, whose end completes the entry.
pub(super) struct LoggedBody {
    pub(super) body: AnyBody,
    pub(super) log: Option<Entry>,
}

impl Body for LoggedBody {
    type Data = <AnyBody as Body>::Data;
    type Error = <AnyBody as Body>::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let frame = ready!(pin!(&mut self.body).poll_frame(cx));
        if let (Some(Ok(frame)), Some(log)) = (&frame, &mut self.log) {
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
