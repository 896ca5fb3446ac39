//! The values of the fields that the spans of HTTP servers and clients share.

use std::sync::LazyLock;

use http::{Method, Version};

/// What stands for a part of a URL that can be a secret.
pub(crate) const REDACTED: &str = "REDACTED";

/// A method as spans name it. Unknown ones are grouped, because a client can invent any number of them.
#[derive(Debug, Clone, Copy)]
pub struct MethodNames<'a> {
    /// The beginning of the span's name.
    pub span: &'a str,
    /// `http.request.method`.
    pub method: &'a str,
    /// `http.request.method_original`.
    pub original: Option<&'a str>,
}

/// The names of a method.
#[must_use]
pub fn method_names(method: &Method) -> MethodNames<'_> {
    static KNOWN: LazyLock<String> = LazyLock::new(|| {
        let chosen = std::env::var("OTEL_INSTRUMENTATION_HTTP_KNOWN_METHODS").ok().filter(|list| !list.trim().is_empty());
        chosen.unwrap_or_else(|| "GET,POST,PUT,DELETE,HEAD,PATCH,OPTIONS,QUERY,CONNECT,TRACE".to_owned())
    });
    let method = method.as_str();
    if KNOWN.split(',').any(|known| known.trim() == method) {
        MethodNames { span: method, method, original: None }
    } else {
        MethodNames { span: "HTTP", method: "_OTHER", original: (method != "_OTHER").then_some(method) }
    }
}

/// `network.protocol.version`.
#[must_use]
pub fn protocol_version(version: Version) -> Option<&'static str> {
    match version {
        Version::HTTP_10 => Some("1.0"),
        Version::HTTP_11 => Some("1.1"),
        Version::HTTP_2 => Some("2"),
        _ => None,
    }
}

/// `server.address`, which has no brackets around an address of IPv6.
#[must_use]
pub fn server_address(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// A query with its keys only. The host cannot know which values are secrets.
#[must_use]
pub fn redacted_query(query: &str) -> String {
    let redact = |part: &str| match part.trim_end_matches('=').split_once('=') {
        Some((key, _)) => format!("{key}={REDACTED}"),
        None if part.is_empty() => String::new(),
        // This can be a token, also with the padding of Base64.
        None => REDACTED.to_owned(),
    };
    query.split('&').map(redact).collect::<Vec<_>>().join("&")
}
