//! The span of a guest's request, and the headers that carry its trace to the next service.

use std::fmt;
use std::panic::AssertUnwindSafe;

use http::{HeaderMap, Request, StatusCode};
use tracing::Span;
use tracing::field::Empty;
use wasmtime_wasi_http::Error;

use super::host_and_port;

/// The platform's function that adds the headers. It must not cost the builder its unwind safety.
pub(crate) struct TraceHeaders(AssertUnwindSafe<Box<AddHeaders>>);

type AddHeaders = dyn Fn(&mut HeaderMap) + Send + Sync;

impl TraceHeaders {
    pub(crate) fn new(add: impl Fn(&mut HeaderMap) + Send + Sync + 'static) -> Self {
        Self(AssertUnwindSafe(Box::new(add)))
    }

    pub(super) fn add(&self, span: &Span, headers: &mut HeaderMap) {
        span.in_scope(|| (*self.0)(headers));
    }
}

impl fmt::Debug for TraceHeaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TraceHeaders")
    }
}

/// The fields have the names of OpenTelemetry's conventions. The path is left out, because that of a webhook is a secret.
pub(super) fn span<B>(request: &Request<B>, tenant: Option<&str>) -> Span {
    let target = host_and_port(request.uri());
    tracing::debug_span!(
        "outgoing_request",
        tenant,
        otel.kind = "client",
        http.request.method = request.method().as_str(),
        server.address = target.map(|(host, _)| host),
        server.port = target.map(|(_, port)| i64::from(port)),
        http.response.status_code = Empty,
        "error.type" = Empty,
        otel.status_code = Empty,
    )
}

/// Records how the request was answered.
pub(super) fn record(span: &Span, answer: Result<StatusCode, &Error>) {
    match answer {
        Ok(status) => span.record("http.response.status_code", i64::from(status.as_u16())),
        // Only the name of the error: its details can come from the server.
        Err(why) => span.record("error.type", format!("{why:?}").split(['(', ' ']).next()),
    };
    if !answer.is_ok_and(|status| status.as_u16() < 400) {
        span.record("otel.status_code", "error");
    }
}
