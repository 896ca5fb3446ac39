//! The span of a guest's request, and the headers that carry its trace to the next service.

use std::panic::AssertUnwindSafe;

use http::{HeaderMap, Request, Response, Uri};
use tracing::Span;
use tracing::field::Empty;
use wasmtime_wasi_http::Error;

use super::open_request::host_and_port;
use crate::spans::http::{REDACTED, method_names, protocol_version, redacted_query, server_address};
use crate::spans::{self, step_span};

/// The platform's function that adds the headers. It must not cost the builder its unwind safety.
#[derive(derive_more::Debug)]
#[debug("TraceHeaders")]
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

/// The fields follow OpenTelemetry's conventions for HTTP clients. A disabled span computes none of them.
pub(super) fn span<B>(request: &Request<B>, tenant: Option<&str>) -> Span {
    let (target, names) = (|| host_and_port(request.uri()), || method_names(request.method()));
    step_span!(
        DEBUG,
        "outgoing_request",
        tenant,
        otel.name = names().span,
        otel.kind = "client",
        http.request.method = names().method,
        http.request.method_original = names().original,
        server.address = target().map(|(host, _)| server_address(host)),
        server.port = target().map(|(_, port)| i64::from(port)),
        url.full = redacted_url(request.uri()),
        http.request.resend_count = Empty,
        http.response.status_code = Empty,
        network.protocol.version = Empty,
    )
}

/// The path is hidden too, because that of a webhook is a secret.
fn redacted_url(uri: &Uri) -> String {
    let authority = uri.authority().map_or("", http::uri::Authority::as_str);
    let (user, server) = authority.rsplit_once('@').map_or(("", authority), |(_, server)| ("REDACTED:REDACTED@", server));
    let path = if uri.path().len() > 1 { REDACTED } else { "" };
    let query = uri.query().map_or_default(|query| format!("?{}", redacted_query(query)));
    format!("{}://{user}{server}/{path}{query}", uri.scheme_str().unwrap_or("https"))
}

/// Records how often the request that is being sent has failed.
pub(super) fn record_resend(count: u32) {
    Span::current().record("http.request.resend_count", i64::from(count));
}

/// Records how the request was answered.
pub(super) fn record<B>(span: &Span, answer: Result<&Response<B>, &Error>) {
    match answer {
        Ok(response) => {
            let status = response.status();
            span.record("http.response.status_code", i64::from(status.as_u16()));
            span.record("network.protocol.version", protocol_version(response.version()));
            if status.as_u16() >= 400 {
                spans::fail(span, status.as_str());
            }
        }
        // Only the name of the error: its details can come from the server.
        Err(why) => spans::fail(span, format!("{why:?}").split(['(', ' ']).next().unwrap_or("_OTHER")),
    }
}
