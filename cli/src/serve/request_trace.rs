//! The span of a request, by OpenTelemetry's conventions for HTTP servers.

use std::net::SocketAddr;

use bellwether::spans;
use bellwether::spans::http::{method_names, protocol_version, redacted_query, server_address};
use http::uri::Authority;
use http::{HeaderValue, Request, StatusCode};
use tracing::Span;
use tracing::field::Empty;

use crate::traces;

/// The span of a request, and the `traceparent` for the access log. The forwarded headers must have been checked.
///
/// Without an export, the handler gets no `traceparent` but the caller's. An invented one would tell further services not to sample.
pub(super) fn begin<B>(request: &mut Request<B>, client: SocketAddr, route: Option<&str>) -> (Span, Option<HeaderValue>) {
    let span = if traces::are_exported() {
        exported_span(request, client, route)
    } else {
        tracing::debug_span!(
            "request",
            http.request.method = request.method().as_str(),
            url.path = request.uri().path(),
            http.response.status_code = Empty,
        )
    };
    let given = traces::continue_request(&span, request.headers_mut());
    if span.is_disabled() {
        return (span, given);
    }
    // So the spans of a handler that exports its own are below this one.
    span.in_scope(|| traces::add_headers(request.headers_mut()));
    let logged = traces::traceparent(&span).or(given);
    (span, logged)
}

/// Records the head of the response.
pub(super) fn end(span: &Span, status: StatusCode) {
    // Even a disabled span would search for its fields by name.
    if span.is_disabled() {
        return;
    }
    span.record("http.response.status_code", i64::from(status.as_u16()));
    if status.as_u16() >= 500 {
        spans::fail(span, status.as_str());
    }
}

fn exported_span<B>(request: &Request<B>, client: SocketAddr, route: Option<&str>) -> Span {
    let (names, server) = (method_names(request.method()), server(request));
    let route = route.map(|route| if route.is_empty() { "/" } else { route });
    let (scheme, port) = if header(request, "x-forwarded-proto") == Some("https") { ("https", 443) } else { ("http", 80) };
    // A client behind a proxy has no port, and is not the peer.
    let peer = (client.port() != 0).then_some(client);
    tracing::debug_span!(
        "request",
        otel.name = route.map_or_else(|| names.span.to_owned(), |route| format!("{} {route}", names.span)),
        otel.kind = "server",
        http.request.method = names.method,
        http.request.method_original = names.original,
        http.route = route,
        url.scheme = scheme,
        url.path = request.uri().path(),
        url.query = request.uri().query().map(redacted_query),
        server.address = server.as_ref().map(|server| server_address(server.host())),
        server.port = server.as_ref().map(|server| i64::from(server.port_u16().unwrap_or(port))),
        client.address = %client.ip().to_canonical(),
        network.peer.address = peer.map(|peer| display(peer.ip().to_canonical())),
        network.peer.port = peer.map(|peer| i64::from(peer.port())),
        network.protocol.version = protocol_version(request.version()),
        user_agent.original = header(request, "user-agent"),
        http.response.status_code = Empty,
        "error.type" = Empty,
        otel.status_code = Empty,
    )
}

/// The host that the client has asked for.
fn server<B>(request: &Request<B>) -> Option<Authority> {
    let first = |name| header(request, name)?.split(',').next();
    let mut forwarded = first("forwarded").unwrap_or_default().split(';').filter_map(|pair| pair.trim().split_once('='));
    let forwarded = forwarded.find(|(key, _)| key.eq_ignore_ascii_case("host")).map(|(_, host)| host.trim_matches('"'));
    let named = [forwarded, first("x-forwarded-host"), request.uri().authority().map(Authority::as_str), first("host")];
    named.into_iter().flatten().find_map(|host| host.trim().parse().ok())
}

fn header<'a, B>(request: &'a Request<B>, name: &str) -> Option<&'a str> {
    request.headers().get(name)?.to_str().ok()
}
