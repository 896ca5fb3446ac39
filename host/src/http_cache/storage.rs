//! Whether a response can be stored and given to others (RFC 9111, section 3). Pure functions of the two heads.

use http::header::{
    AGE, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, COOKIE, DATE, HeaderName, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION,
    SET_COOKIE, TE, TRAILER, TRANSFER_ENCODING, UPGRADE, VARY,
};
use http::{HeaderMap, StatusCode};

use super::date;
use super::directives::{RequestDirectives, ResponseDirectives, Seconds, members};
use super::freshness::{has_validator, is_failure, lifetime};
use super::vary::Vary;
use crate::names::check_tags;

/// What is needed to store a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Storable {
    /// The request headers on which the response depends.
    pub(super) varies_on: Vec<HeaderName>,
    pub(super) tags: Vec<String>,
    /// See [`allows_cookies`].
    pub(super) allows_cookies: bool,
}

/// The reason why a response is not shared that does not [allow cookies](allows_cookies).
pub(super) const FOR_COOKIE: &str = "cookie";

/// The status codes that answer one request or concern one client, whatever their headers say (RFC 9110; RFC 6585).
const NEVER_STORED: [StatusCode; 10] = [
    StatusCode::PARTIAL_CONTENT,
    StatusCode::NOT_MODIFIED,
    StatusCode::REQUEST_TIMEOUT,
    StatusCode::PRECONDITION_FAILED,
    StatusCode::RANGE_NOT_SATISFIABLE,
    StatusCode::MISDIRECTED_REQUEST,
    StatusCode::PRECONDITION_REQUIRED,
    StatusCode::TOO_MANY_REQUESTS,
    StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
    StatusCode::NETWORK_AUTHENTICATION_REQUIRED,
];

/// Headers that concern only one connection, in addition to those that `Connection` names.
const HOP_BY_HOP: [HeaderName; 9] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// The names of tags, separated by commas and by spaces.
const CACHE_TAG: HeaderName = HeaderName::from_static("cache-tag");
const SURROGATE_KEY: HeaderName = HeaderName::from_static("surrogate-key");

/// Checks whether the response to a GET can be given to others. If not, the error is one word for the reason. `has_page` is
/// whether it would take the place of a page which others are still served.
pub(super) fn check(
    request: &HeaderMap,
    status: StatusCode,
    headers: &HeaderMap,
    received: u64,
    has_page: bool,
) -> Result<Storable, &'static str> {
    let directives = ResponseDirectives::of(headers);
    let is_unknown = status.canonical_reason().is_none();
    if status.is_informational() || NEVER_STORED.contains(&status) || directives.must_understand && is_unknown {
        return Err("status");
    }
    // Beside `must-understand`, `no-store` is for caches that do not know that directive.
    if directives.no_store && !directives.must_understand || RequestDirectives::of(request).no_store {
        return Err("no-store");
    }
    if directives.private {
        return Err("private");
    }
    // It has to be confirmed for each request.
    if directives.no_cache && (!has_validator(headers) || is_failure(status)) {
        return Err("no-cache");
    }
    // A date alone does not tell one user's page from another's.
    if directives.no_cache && !directives.public && request.contains_key(COOKIE) {
        return Err("no-cache");
    }
    // The RFC allows it, and one forgotten `private` would hand out sessions.
    if headers.contains_key(SET_COOKIE) {
        return Err("set-cookie");
    }
    if request.contains_key(AUTHORIZATION) && !is_public(&directives) {
        return Err("authorization");
    }
    if lifetime(headers, &directives, received).is_none() && directives.stale_while_revalidate == 0 && !directives.no_cache {
        return Err("no-lifetime");
    }
    let Vary::On(varies_on) = Vary::of(headers) else { return Err("vary") };
    let allows_cookies = allows_cookies(headers);
    if request.contains_key(COOKIE) && !allows_cookies {
        return Err(FOR_COOKIE);
    }
    match tags(headers).ok_or("tags")? {
        // The request of one client may have caused these.
        _ if has_page && is_failure(status) => Err("error"),
        _ if has_page && directives.no_cache => Err("no-cache"),
        tags => Ok(Storable { varies_on, tags, allows_cookies }),
    }
}

/// Whether a stored response can answer this request. A client with a cookie may have another page than a client without one.
pub(super) fn suits(request: &HeaderMap, stored: &HeaderMap) -> bool {
    !request.contains_key(COOKIE) || allows_cookies(stored)
}

/// Whether a response says that it is for all clients, or for all with the same cookies. The RFC does not ask for that, and one
/// forgotten `private` would give a client's page to others.
fn allows_cookies(headers: &HeaderMap) -> bool {
    is_public(&ResponseDirectives::of(headers))
        || members(headers, VARY).any(|name| name.eq_ignore_ascii_case(COOKIE.as_str().as_bytes()))
}

/// Whether a response says that it is for all clients. The RFC also counts `must-revalidate`, which personal pages often have.
fn is_public(directives: &ResponseDirectives) -> bool {
    directives.public || matches!(directives.s_maxage, Some(Seconds::Valid(_)))
}

/// The tags of a response; `None` if there are too many, or if one is too long. Then a purge could miss the response.
pub(super) fn tags(headers: &HeaderMap) -> Option<Vec<String>> {
    let listed = members(headers, CACHE_TAG);
    let spaced = headers.get_all(SURROGATE_KEY).iter().flat_map(|line| line.as_bytes().split(u8::is_ascii_whitespace));
    let tags: Result<Vec<_>, _> = listed.chain(spaced.filter(|tag| !tag.is_empty())).map(std::str::from_utf8).collect();
    check_tags(tags.ok()?).ok()
}

/// Removes the headers that are not stored, and notes when the response was received if it has no date.
pub(super) fn prepare(headers: &mut HeaderMap, received: u64) {
    let named: Vec<_> = members(headers, CONNECTION).filter_map(|name| HeaderName::from_bytes(name).ok()).collect();
    // The length is that of the stored body, and the age is calculated.
    for name in named.iter().chain(&HOP_BY_HOP).chain(&[CONTENT_LENGTH, AGE]) {
        headers.remove(name);
    }
    if !headers.contains_key(DATE)
        && let Some(date) = date::write(received / 1000)
    {
        // Fails only for a head with 32,768 headers.
        let _ = headers.try_insert(DATE, date);
    }
}
