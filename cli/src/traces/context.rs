//! W3C Trace Context: how a trace comes from a caller, and goes on to the next service.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry::Context;
use opentelemetry::propagation::{Injector, TextMapPropagator as _};
use opentelemetry::trace::TraceContextExt as _;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// False if `OTEL_PROPAGATORS` turns this off.
pub(super) static IS_PROPAGATED: AtomicBool = AtomicBool::new(true);

/// Makes a new span a part of the trace in a request's headers, and returns the caller's `traceparent`. One that is malformed or
/// repeated is removed with its `tracestate`.
pub(crate) fn continue_request(span: &Span, headers: &mut HeaderMap) -> Option<HeaderValue> {
    let mut given = headers.get_all(TRACEPARENT).iter();
    let parent = given.next()?.clone();
    if given.next().is_some() || !is_valid(parent.as_bytes()) {
        headers.remove(TRACEPARENT);
        headers.remove(TRACESTATE);
        return None;
    }
    if !span.is_disabled() {
        let states: Vec<_> = headers.get_all(TRACESTATE).iter().filter_map(|state| state.to_str().ok()).collect();
        set_parent(span, parent.to_str().unwrap_or_default(), &states.join(","));
    }
    Some(parent)
}

/// Makes a new span a part of the trace in the variables of this process.
pub(super) fn continue_process(span: &Span) {
    let [parent, state] = ["TRACEPARENT", "TRACESTATE"].map(|name| std::env::var(name).unwrap_or_default());
    if is_valid(parent.trim().as_bytes()) {
        set_parent(span, &parent, &state);
    }
}

fn set_parent(span: &Span, parent: &str, state: &str) {
    if IS_PROPAGATED.load(Relaxed) {
        let given = HashMap::from([(TRACEPARENT.to_string(), parent.to_owned()), (TRACESTATE.to_string(), state.to_owned())]);
        // This fails if only the log has the span.
        let _ = span.set_parent(TraceContextPropagator::new().extract_with_context(&Context::new(), &given));
    }
}

/// Names the current span as the parent of a request. A span that is not exported would leave a gap in the trace.
pub(crate) fn add_headers(headers: &mut HeaderMap) {
    if super::are_exported() && IS_PROPAGATED.load(Relaxed) {
        TraceContextPropagator::new().inject(&mut Headers(headers));
    }
}

/// The ids of a span in the form of a `traceparent`, if it has any.
pub(crate) fn traceparent(span: &Span) -> Option<HeaderValue> {
    let context = span.context();
    let span = context.span();
    let ids = Some(span.span_context()).filter(|ids| ids.is_valid())?;
    format!("00-{}-{}-{:02x}", ids.trace_id(), ids.span_id(), ids.trace_flags()).try_into().ok()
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

/// Unlike the injector of OpenTelemetry, this sends no empty `tracestate`, and does not panic if the map is full.
struct Headers<'a>(&'a mut HeaderMap);

impl Injector for Headers<'_> {
    fn set(&mut self, name: &str, value: String) {
        let Ok(name) = HeaderName::try_from(name) else { return };
        match HeaderValue::try_from(value) {
            Ok(value) if !value.is_empty() => drop(self.0.try_insert(name, value)),
            _ => drop(self.0.remove(name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
