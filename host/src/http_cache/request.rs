//! What the cache does with a request: a pure function of its head.

use http::header::{CONTENT_LOCATION, HOST, IF_MATCH, IF_UNMODIFIED_SINCE, LOCATION, RANGE, UPGRADE};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Uri};

use super::directives::RequestDirectives;

/// What to do with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Plan {
    /// The handler answers it, for the reason that this word names.
    Bypass(&'static str),
    /// The handler answers it, and what is stored for the URI ends.
    Invalidate,
    /// A stored response can answer it. If there is none, the response to it is for all, and others wait for it.
    Share,
    /// A stored response can answer it. If there is none, the handler answers this request alone.
    Read,
}

impl Plan {
    pub(super) fn of(request: &Parts, has_body: bool, directives: &RequestDirectives) -> Self {
        let Parts { method, headers, .. } = request;
        match *method {
            Method::GET | Method::HEAD => {}
            Method::OPTIONS | Method::TRACE | Method::CONNECT => return Self::Bypass("method"),
            // The response to a POST is never stored.
            _ => return Self::Invalidate,
        }
        if headers.contains_key(UPGRADE) {
            return Self::Bypass("upgrade");
        }
        // The response may depend on it.
        if has_body {
            return Self::Bypass("body");
        }
        if headers.contains_key(IF_MATCH) || headers.contains_key(IF_UNMODIFIED_SINCE) {
            return Self::Bypass("precondition");
        }
        // The response to a HEAD has no body, and that to a range is a part of one.
        if method == Method::HEAD || headers.contains_key(RANGE) || directives.no_store || directives.only_if_cached {
            return Self::Read;
        }
        Self::Share
    }
}

/// The key of a URI's entries: host, path and query. `None` if the host is unclear, or if there is no path.
///
/// The first slash of a key ends the host, so different URIs have different keys.
pub(super) fn key(uri: &Uri, headers: &HeaderMap) -> Option<String> {
    let mut hosts = headers.get_all(HOST).iter();
    let header = hosts.next().map(HeaderValue::to_str).transpose().ok()?;
    let host = uri.authority().map(Authority::as_str).or(header);
    // Nobody knows which one the handler uses.
    if hosts.next().is_some() || header.zip(host).is_some_and(|(header, host)| !header.eq_ignore_ascii_case(host)) {
        return None;
    }
    if !host.is_none_or(is_host) || !uri.path().starts_with('/') {
        return None;
    }
    Some(join(host.unwrap_or_default(), uri.path_and_query()?.as_str()))
}

/// Whether a text has only the characters of a host and a port (RFC 3986, section 3.2.2).
fn is_host(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~%!$&'()*+,;=:[]".contains(&byte))
}

/// The key of the entries of a URI with a host, and with or without a scheme.
pub(super) fn key_of_text(uri: &str) -> String {
    let (host, path) = split_host(without_scheme(uri).unwrap_or(uri));
    join(host, path)
}

/// What follows `scheme://` at the start of a URI. A path or a query can have another URI in it.
fn without_scheme(uri: &str) -> Option<&str> {
    uri.split_once("://").filter(|(scheme, _)| !scheme.contains(['/', '?', '#'])).map(|(_, rest)| rest)
}

/// The host with which a text begins, and the path and query after it.
fn split_host(uri: &str) -> (&str, &str) {
    let uri = uri.split_once('#').map_or(uri, |(uri, _)| uri);
    uri.split_at(uri.find(['/', '?']).unwrap_or(uri.len()))
}

fn join(host: &str, path: &str) -> String {
    let mut key = String::with_capacity(host.len() + 1 + path.len());
    key.push_str(host);
    key.make_ascii_lowercase();
    if !path.starts_with('/') {
        key.push('/');
    }
    key.push_str(path);
    key
}

/// The keys of the URIs that an answered unsafe request has changed (RFC 9111, section 4.4): its own, and those on the same host to which the
/// response refers with a whole path.
pub(super) fn changed(request: &str, response: &HeaderMap) -> Vec<String> {
    let (host, _) = split_host(request);
    let mut keys = vec![request.to_owned()];
    for name in [LOCATION, CONTENT_LOCATION] {
        let Some(uri) = response.get(name).and_then(|uri| str::from_utf8(uri.as_bytes()).ok()) else { continue };
        let path = match without_scheme(uri).or_else(|| uri.strip_prefix("//")).map(split_host) {
            Some((named, path)) if named.eq_ignore_ascii_case(host) => path,
            None if uri.starts_with('/') => split_host(uri).1,
            _ => continue,
        };
        let key = join(host, path);
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    keys
}
