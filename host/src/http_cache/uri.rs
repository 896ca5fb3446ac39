//! The canonical form of a URI, by which lookups, purges and invalidations find its responses (RFC 9110, section 4.2.3).
//!
//! The key of all entries of a URI is its canonical host, path and query. Within that key, each scheme and each spelling has responses
//! of its own: a handler may answer `/%61` otherwise than `/a`, and must not decide by that what others get.

use std::borrow::Cow;
use std::fmt::Write as _;

use axum::extract::{NestedPath, OriginalUri};
use http::header::{CONTENT_LOCATION, FORWARDED, HOST, HeaderName, LOCATION};
use http::request::Parts;
use http::uri::{Authority, Scheme};
use http::{HeaderMap, HeaderValue, Request, Uri};

const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// The URI of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    /// The first slash ends the host, so different URIs have different keys.
    pub(super) key: String,
    pub(super) is_https: bool,
    /// Host, path and query as the client wrote them, if that differs from the key. Further lines have what else
    /// tells the handler which page is meant.
    pub(super) spelling: Option<String>,
}

/// The names of the query parameters that do not change a response. One that ends in `*` stands for all that begin so.
#[derive(Debug, Clone, Default)]
pub(super) struct IgnoredParameters(pub(super) Vec<String>);

impl Target {
    /// `None` if the host is unclear, or if there is no path.
    pub(super) fn of(request: &Parts, ignored: &IgnoredParameters) -> Option<Self> {
        let Parts { uri, headers, extensions, .. } = request;
        let mut hosts = headers.get_all(HOST).iter();
        let header = hosts.next().map(HeaderValue::to_str).transpose().ok()?;
        let host = uri.authority().map(Authority::as_str).or(header);
        // Nobody knows which one the handler uses.
        if hosts.next().is_some() || header.zip(host).is_some_and(|(header, host)| !header.eq_ignore_ascii_case(host)) {
            return None;
        }
        let scheme = extensions.get::<Scheme>().or(uri.scheme());
        let is_https = scheme == Some(&Scheme::HTTPS);
        if !host.is_none_or(is_host)
            || !uri.path().starts_with('/')
            || !is_https && scheme.is_some_and(|other| *other != Scheme::HTTP)
        {
            return None;
        }
        let (host, path) = (host.unwrap_or_default(), ignored.remove_from(uri.path_and_query()?.as_str()));
        // `Router::nest` has cut off the start of the path.
        let whole = extensions.get::<NestedPath>().and_then(|_| extensions.get::<OriginalUri>()).map(|original| original.path());
        let written = match whole {
            Some(whole) => join(host, &[whole, path.get(uri.path().len()..).unwrap_or_default()].concat()),
            None => join(host, &path),
        };
        let (key, mut spelling) = match canonical(&written, is_https) {
            Some(key) if key != written => (key, Some(written)),
            _ => (written, None),
        };
        let rewritten = whole.filter(|whole| uri.path() != "/" && !whole.ends_with(uri.path())).map(|_| uri.path().as_bytes());
        let others = forwarded_hosts(headers).filter(|(_, other)| !other.eq_ignore_ascii_case(host.as_bytes()));
        for (what, text) in rewritten.map(|path| ("path", path)).into_iter().chain(others) {
            // Writing to a text cannot fail.
            let _ = write!(spelling.get_or_insert_with(|| key.clone()), "\n{what} {}", text.escape_ascii());
        }
        Some(Self { key, is_https, spelling })
    }

    /// The keys of the URIs that an answered unsafe request has changed (RFC 9111, section 4.4): its own, and those on the same host to
    /// which the response refers.
    pub(super) fn changed(&self, response: &HeaderMap, ignored: &IgnoredParameters) -> Vec<String> {
        let mut keys = vec![self.key.clone()];
        for name in [LOCATION, CONTENT_LOCATION] {
            let reference = response.get(name).and_then(|uri| str::from_utf8(uri.as_bytes()).ok());
            keys.extend(reference.and_then(|reference| self.resolve(reference, ignored)).filter(|key| !keys.contains(key)));
        }
        keys
    }

    /// The key of a reference that is relative to this URI, unless it leads to another host (RFC 3986, section 5.2).
    fn resolve(&self, reference: &str, ignored: &IgnoredParameters) -> Option<String> {
        let ((host, path), scheme) = (split_host(&self.key), if self.is_https { "https:" } else { "http:" });
        let path = path.split('?').next()?;
        let whole = match reference.as_bytes() {
            _ if reference.split(['/', '?', '#']).next()?.contains(':') => reference.to_owned(),
            [b'/', b'/', ..] => format!("{scheme}{reference}"),
            [b'/', ..] => return Some(key(host, reference, self.is_https, ignored)),
            [b'?', ..] => return Some(key(host, &format!("{path}{reference}"), self.is_https, ignored)),
            [] | [b'#', ..] => return None,
            _ => return Some(key(host, &format!("{}/{reference}", path.rsplit_once('/')?.0), self.is_https, ignored)),
        };
        key_of_text(&whole, ignored).ok().filter(|key| split_host(key).0 == host)
    }
}

/// The hosts that proxies have named, each after its source. Web frameworks prefer them to `Host`, and do not say so in `Vary`.
fn forwarded_hosts(headers: &HeaderMap) -> impl Iterator<Item = (&'static str, &[u8])> {
    let lines = |name: HeaderName| headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    let parameters = lines(FORWARDED).flat_map(|line| line.split(|byte| matches!(byte, b',' | b';')));
    let standard = parameters.filter_map(|parameter| {
        let (name, value) = parameter.split_at_checked(parameter.iter().position(|byte| *byte == b'=')?)?;
        name.trim_ascii().eq_ignore_ascii_case(b"host").then_some(("forwarded", value.get(1..)?.trim_ascii()))
    });
    lines(X_FORWARDED_HOST).map(|host| ("x-forwarded", host)).chain(standard)
}

/// The key of a URI as people write it, with or without a scheme. An error says why no request can have it.
pub(super) fn key_of_text(uri: &str, ignored: &IgnoredParameters) -> Result<String, &'static str> {
    let uri = uri.trim();
    // A path or a query can have another URI in it.
    let (scheme, rest) = uri.split_once("://").filter(|(scheme, _)| !scheme.contains(['/', '?', '#'])).unwrap_or(("http", uri));
    let is_https = scheme.eq_ignore_ascii_case("https");
    let (host, path) = split_host(rest);
    if !is_https && !scheme.eq_ignore_ascii_case("http") {
        Err("has a scheme that is not cached: write https:// or http://")
    } else if host.is_empty() && !uri.starts_with('/') {
        Err(NO_HOST)
    } else if !host.is_empty() && !is_host(host) {
        Err("has an invalid host: write it as clients send it, in ASCII and without a user")
    } else {
        Ok(key(host, path, is_https, ignored))
    }
}

pub(super) const NO_HOST: &str = "has no host: write it as https://example.com/path";

fn key(host: &str, path: &str, is_https: bool, ignored: &IgnoredParameters) -> String {
    let written = join(host, &ignored.remove_from(path.split('#').next().unwrap_or_default()));
    canonical(&written, is_https).unwrap_or(written)
}

/// Whether a text has only the characters of a host and a port (RFC 3986, section 3.2.2).
fn is_host(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~%!$&'()*+,;=:[]".contains(&byte))
}

/// The host with which a text begins, and all that follows it.
fn split_host(uri: &str) -> (&str, &str) {
    uri.split_at(uri.find(['/', '?', '#']).unwrap_or(uri.len()))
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

/// The canonical form of a host with its path and query. `None` for most that have it already.
fn canonical(written: &str, is_https: bool) -> Option<String> {
    let (host, rest) = split_host(written);
    let without_port = host.strip_suffix(if is_https { ":443" } else { ":80" }).or(host.strip_suffix(':'));
    if without_port.is_none() && rest.bytes().all(is_allowed) && !rest.contains("/.") && !rest.ends_with('?') {
        return None;
    }
    let rest = canonical_escapes(rest);
    let (path, query) = rest.split_once('?').unwrap_or((&rest, ""));
    Some([without_port.unwrap_or(host), &without_dot_segments(path), if query.is_empty() { "" } else { "?" }, query].concat())
}

/// Whether a byte of a path or a query needs no escape.
fn is_allowed(byte: u8) -> bool {
    is_unreserved(byte) || matches!(byte, b'/' | b'?' | b':' | b'@' | b'!' | b'$' | b'&'..=b',' | b';' | b'=' | b'[' | b']')
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~')
}

/// Escapes what needs it, with capital digits, and nothing that means the same without an escape.
fn canonical_escapes(text: &str) -> String {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let (mut rest, mut out) = (text.as_bytes(), String::with_capacity(text.len()));
    while let [first, after @ ..] = rest {
        let escaped = after.first_chunk().filter(|_| *first == b'%');
        let escaped = escaped.and_then(|[high, low]| u8::try_from(digit(high)? * 16 + digit(low)?).ok());
        let byte = escaped.unwrap_or(*first);
        if is_unreserved(byte) || escaped.is_none() && is_allowed(byte) {
            out.push(byte.into());
        } else {
            // Writing to a text cannot fail.
            let _ = write!(out, "%{byte:02X}");
        }
        rest = after.get(if escaped.is_some() { 2 } else { 0 }..).unwrap_or_default();
    }
    out
}

fn without_dot_segments(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(kept.pop()),
            segment => kept.push(segment),
        }
    }
    kept.extend((path.ends_with("/.") || path.ends_with("/..")).then_some(""));
    format!("/{}", kept.join("/"))
}

impl IgnoredParameters {
    /// A path and its query without these parameters.
    fn remove_from<'a>(&self, path: &'a str) -> Cow<'a, str> {
        let Some((before, query)) = (!self.0.is_empty()).then(|| path.split_once('?')).flatten() else { return path.into() };
        let is_ignored = |parameter: &&str| {
            let name = parameter.split('=').next().unwrap_or_default();
            self.0.iter().any(|known| known.strip_suffix('*').map_or(name == known, |start| name.starts_with(start)))
        };
        match query.split('&').filter(|parameter| !is_ignored(parameter)).collect::<Vec<_>>().as_slice() {
            [] => before.into(),
            kept => format!("{before}?{}", kept.join("&")).into(),
        }
    }

    /// Removes them from a request whose response is for all, so that one client's parameters are in no page of another.
    pub(super) fn hide<B>(&self, request: &mut Request<B>) {
        self.hide_in(request.uri_mut());
        if let Some(OriginalUri(original)) = request.extensions_mut().get_mut() {
            self.hide_in(original);
        }
    }

    fn hide_in(&self, uri: &mut Uri) {
        let Some(written) = uri.path_and_query().map(http::uri::PathAndQuery::as_str) else { return };
        let path = self.remove_from(written);
        if path.len() < written.len() {
            let mut parts = uri.clone().into_parts();
            parts.path_and_query = path.parse().ok();
            // A part of a valid URI is valid.
            *uri = Uri::from_parts(parts).unwrap_or_default();
        }
    }
}
