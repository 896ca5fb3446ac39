//! The trace of a request: its span, and the `traceparent` that its handler and the access log get.

use std::hash::{BuildHasher as _, RandomState};

use http::{HeaderName, HeaderValue, Request, StatusCode};
use opentelemetry_http::HeaderExtractor;
use tracing::Span;
use tracing::field::Empty;

use crate::traces;

/// The span of a request, and its `traceparent`. The fields have the names of OpenTelemetry's conventions. The query and the
/// headers are left out, because they can have secrets.
pub(super) fn begin<B>(request: &mut Request<B>) -> (Span, HeaderValue) {
    let span = tracing::debug_span!(
        "request",
        otel.kind = "server",
        http.request.method = request.method().as_str(),
        url.path = request.uri().path(),
        http.response.status_code = Empty,
        otel.status_code = Empty,
    );
    if traces::are_exported() {
        traces::continue_trace(&span, &HeaderExtractor(request.headers()));
        // So the spans of a handler that exports its own are below this one.
        span.in_scope(|| traces::add_headers(request.headers_mut()));
        return (span, traceparent(request));
    }
    let trace = traceparent(request);
    traces::continue_trace(&span, &HeaderExtractor(request.headers()));
    (span, trace)
}

pub(super) fn end(span: &Span, status: StatusCode) {
    span.record("http.response.status_code", i64::from(status.as_u16()));
    if status.is_server_error() {
        span.record("otel.status_code", "error");
    }
}

/// The request's `traceparent`. If it has none, it gets one, by which its log entries and those of further services can be found.
fn traceparent<B>(request: &mut Request<B>) -> HeaderValue {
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
