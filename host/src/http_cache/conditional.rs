//! Conditional requests: those of clients, which stored responses can answer, and those that confirm a stored response (RFC 9110, section 13;
//! RFC 9111, section 4.3).

use http::HeaderMap;
use http::header::{
    AGE, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, DATE, ETAG, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE,
    LAST_MODIFIED,
};

use super::date;
use super::directives::members;
use super::freshness::StoredHead;
use super::storage::prepare;

/// Whether the client has this response already.
pub(super) fn is_unmodified(request: &HeaderMap, response: &HeaderMap) -> bool {
    if request.contains_key(IF_NONE_MATCH) {
        let known = response.get(ETAG).map(|tag| opaque(tag.as_bytes()));
        return members(request, IF_NONE_MATCH).any(|tag| tag == b"*" || known == Some(opaque(tag)));
    }
    let since = date::read(request, IF_MODIFIED_SINCE);
    since.zip(date::read(response, LAST_MODIFIED)).is_some_and(|(since, modified)| modified <= since)
}

/// Whether a range of this response completes what the client has. Without `If-Range`, any does.
pub(super) fn continues(request: &HeaderMap, response: &HeaderMap) -> bool {
    let Some(known) = request.get(IF_RANGE) else { return true };
    if known.as_bytes().ends_with(b"\"") {
        // A weak tag is never enough for that.
        return !known.as_bytes().starts_with(b"W/") && response.get(ETAG) == Some(known);
    }
    let modified = date::read(response, LAST_MODIFIED);
    // The response can have changed twice within the second of its date.
    let certain = modified.zip(date::read(response, DATE)).is_some_and(|(modified, made)| modified < made);
    certain && date::read(request, IF_RANGE) == modified
}

/// Replaces the client's conditions by those of the stored response. Without one, the handler has to send everything, because others may need
/// it.
pub(super) fn revalidate(request: &mut HeaderMap, stored: Option<&HeaderMap>) {
    request.remove(IF_NONE_MATCH);
    request.remove(IF_MODIFIED_SINCE);
    let Some(stored) = stored else { return };
    for (validator, condition) in [(ETAG, IF_NONE_MATCH), (LAST_MODIFIED, IF_MODIFIED_SINCE)] {
        if let Some(value) = stored.get(validator) {
            // Fails only for a head with 32,768 headers. The handler then sends a whole response.
            let _ = request.try_insert(condition, value.clone());
        }
    }
}

/// The stored head after the handler has confirmed it by a 304: each header of the 304 replaces all stored lines of the same name.
pub(super) fn confirmed(stored: &StoredHead, mut update: HeaderMap, requested: u64, received: u64) -> StoredHead {
    let age = update.get(AGE).cloned();
    prepare(&mut update, received);
    without_body(&mut update);
    // The stored tag is that of the stored body. Another one would later confirm this body for a page that has changed.
    if stored.headers.contains_key(ETAG) {
        update.remove(ETAG);
    }
    let mut headers = stored.headers.clone();
    for name in update.keys() {
        headers.remove(name);
    }
    for (name, value) in &update {
        // Fails only for a head with 32,768 headers.
        let _ = headers.try_append(name.clone(), value.clone());
    }
    // The new age is part of the head only while it is read.
    if let Some(age) = age {
        let _ = headers.try_insert(AGE, age);
    }
    let mut confirmed = StoredHead::new(stored.status, headers, requested, received);
    confirmed.headers.remove(AGE);
    confirmed
}

/// Removes the headers of the body, which a 304 does not have.
pub(super) fn without_body(headers: &mut HeaderMap) {
    for name in [CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE] {
        headers.remove(name);
    }
}

/// An entity tag without the mark of a weak one, for a weak comparison.
fn opaque(tag: &[u8]) -> &[u8] {
    tag.strip_prefix(b"W/").unwrap_or(tag)
}
