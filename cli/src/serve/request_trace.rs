//! The trace of a request: its span, and the `traceparent` that its handler and the access log get.

use std::hash::{BuildHasher as _, RandomState};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, StatusCode};
use opentelemetry_http::HeaderExtractor;
use tracing::Span;
use tracing::field::Empty;

use crate::traces;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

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
    if request.headers().get(TRACEPARENT).is_some_and(|given| !is_valid(given.as_bytes())) {
        request.headers_mut().remove(TRACEPARENT);
        request.headers_mut().remove("tracestate");
    }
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
    // Even a disabled span would search for its fields by name.
    if span.is_disabled() {
        return;
    }
    span.record("http.response.status_code", i64::from(status.as_u16()));
    if status.is_server_error() {
        span.record("otel.status_code", "error");
    }
}

/// The request's `traceparent`. If it has none, it gets one, by which its log entries and those of further services can be found.
fn traceparent<B>(request: &mut Request<B>) -> HeaderValue {
    if let Some(given) = request.headers().get(TRACEPARENT) {
        return given.clone();
    }
    let trace = HeaderValue::from_maybe_shared(Bytes::from_owner(new_traceparent()));
    trace.inspect(|trace| drop(request.headers_mut().insert(TRACEPARENT, trace.clone()))).unwrap_or(HeaderValue::from_static("-"))
}

/// Begins a trace that is not sampled. `format!` would take several times as long, and most requests need a new trace.
fn new_traceparent() -> [u8; 55] {
    let mut text = *b"00-00000000000000000000000000000000-0000000000000000-00";
    // Each state has other keys, which come from the system once for each thread.
    let random = RandomState::new();
    for start in [3, 19, 36] {
        // An id must not be zero.
        let bits = random.hash_one(start) | 1;
        for (place, digit) in text[start..start + 16].iter_mut().rev().enumerate() {
            *digit = b"0123456789abcdef"[usize::from((bits >> (4 * place)).to_le_bytes()[0] & 15)];
        }
    }
    text
}

/// Whether W3C Trace Context lets a trace go on with this header. The parser of OpenTelemetry also takes ids that are too short, and
/// it allocates, which requests should not pay for while traces are off.
fn is_valid(traceparent: &[u8]) -> bool {
    let mut fields = traceparent.split(|byte| *byte == b'-');
    let is_hex = |field: &[u8]| field.iter().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    let next = |digits: usize| fields.next().filter(|field| field.len() == digits && is_hex(field));
    let [Some(version), Some(trace), Some(parent), Some(_flags)] = [2, 32, 16, 2].map(next) else { return false };
    let has_ids = [trace, parent].iter().all(|id| id.iter().any(|digit| *digit != b'0'));
    // A later version can have more fields.
    has_ids && version != b"ff" && fields.all(|field| version != b"00" && field.iter().all(u8::is_ascii_graphic))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn new_traces_are_valid_and_differ() {
        let traces: HashSet<_> = (0..1000).map(|_| new_traceparent()).collect();
        assert!(traces.iter().all(|trace| is_valid(trace) && trace.ends_with(b"-00")));
        for part in [3..19, 19..35, 36..52] {
            assert_eq!(traces.iter().map(|trace| &trace[part.clone()]).collect::<HashSet<_>>().len(), 1000);
        }
        // Samplers compare the number that begins here with their ratio.
        assert_eq!(traces.iter().map(|trace| trace[19]).collect::<HashSet<_>>().len(), 16);
    }

    #[test]
    fn traceparent_is_valid_as_the_standard_says() {
        let (trace, parent) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
        let valid = format!("00-{trace}-{parent}-01");
        let later = format!("01-{trace}-{parent}-01-more");
        assert!(is_valid(valid.as_bytes()) && is_valid(later.as_bytes()));
        for wrong in [
            String::new(),
            "00-abc-1-01".to_owned(),
            valid.to_uppercase(),
            valid.replace(trace, &"0".repeat(32)),
            valid.replace(parent, &"0".repeat(16)),
            format!("ff-{trace}-{parent}-01"),
            format!("00-{trace}-{parent}"),
            format!("{valid}-more"),
            format!("{later} and more"),
        ] {
            assert!(!is_valid(wrong.as_bytes()), "{wrong}");
        }
    }
}
