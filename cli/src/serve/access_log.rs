//! A line for each request.

use std::fmt::Write as _;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use http::{HeaderValue, Method, Request, Uri, Version};
use tracing::Level;
use tracing_appender::non_blocking::WorkerGuard;

use crate::log_queue::LogQueue;
use crate::{json_log, output};

/// The access log. A thread of its own writes it, and leaves lines out if nobody reads them: requests are answered all the same.
#[derive(Clone)]
pub(super) struct AccessLog {
    lines: LogQueue,
    /// Writes what is left when the last clone is dropped.
    _written: Arc<WorkerGuard>,
}

impl AccessLog {
    pub(super) fn start() -> Self {
        let (lines, written) = LogQueue::start("bellwether-access", io::stdout());
        Self { lines, _written: Arc::new(written) }
    }

    /// The line of a request, which is printed when the response has ended.
    pub(super) fn entry<B>(&self, client: SocketAddr, request: &Request<B>, trace: Option<HeaderValue>) -> Entry {
        let request = (request.method().clone(), request.uri().clone(), request.version());
        Entry { log: self.clone(), client, request, trace, status: 0, bytes: 0, began: Instant::now() }
    }
}

/// A line of the access log.
pub(super) struct Entry {
    log: AccessLog,
    client: SocketAddr,
    request: (Method, Uri, Version),
    trace: Option<HeaderValue>,
    pub(super) status: u16,
    pub(super) bytes: u64,
    began: Instant,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Self { log, client, request, trace, status, bytes, began } = self;
        let ((method, uri, version), took) = (&*request, began.elapsed().as_secs_f64());
        let trace = trace.as_ref().and_then(|trace| trace.to_str().ok());
        let line = if output::is_json() {
            let fields = json_log::fields([
                ("client", client.to_string().into()),
                ("method", method.as_str().into()),
                ("uri", uri.to_string().into()),
                ("version", format!("{version:?}").into()),
                ("status", (*status).into()),
                ("bytes", (*bytes).into()),
                ("seconds", took.into()),
                ("trace_id", trace.and_then(|trace| trace.split('-').nth(1)).into()),
            ]);
            json_log::line(Level::INFO, fields)
        } else {
            let (now, trace) = (httpdate::fmt_http_date(SystemTime::now()), trace.unwrap_or("-"));
            let (uri, trace) = (escaped(&uri.to_string()), escaped(trace));
            format!("{client} [{now}] \"{method} {uri} {version:?}\" {status} {bytes} {took:.6} {trace}\n")
        };
        log.lines.push(line.as_bytes());
    }
}

/// Writes quotes, backslashes and all that is not ASCII as nginx does, such as `\x22`.
fn escaped(text: &str) -> String {
    text.bytes().fold(String::with_capacity(text.len()), |mut shown, byte| {
        if byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\') {
            shown.push(byte.into());
        } else {
            _ = write!(shown, "\\x{byte:02X}");
        }
        shown
    })
}
