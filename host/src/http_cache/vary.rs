//! Which request headers select a response (RFC 9111, section 4.1), and where the responses to one URI are stored.
//!
//! The first entry of a URI has the URI as its key. It is a response, or it names the headers that select one. Then the values of these headers
//! are part of the key of the next entry, which can again name further headers. So requests that need different responses never wait for the
//! same computation. The key also has random bits from the entry before: when that is deleted, nothing finds the others.

use http::HeaderMap;
use http::header::{ACCEPT_ENCODING, ACCEPT_LANGUAGE, HeaderName, VARY};

use super::directives::{members, split};
use crate::cbor;

/// The content of `Vary`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Vary {
    /// On more than headers, or on too many.
    Anything,
    /// On these headers, in alphabetical order.
    On(Vec<HeaderName>),
}

/// The most headers on which a response can depend.
const MAX_NAMES: usize = 32;

/// How many entries lead to a response. More than two are needed only if responses to one URI name different headers.
const MAX_DEPTH: u8 = 4;

impl Vary {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let mut names = Vec::new();
        for member in members(headers, VARY) {
            match HeaderName::from_bytes(member) {
                Ok(name) if names.contains(&name) => {}
                // `*` is a valid name.
                Ok(name) if name != "*" && names.len() < MAX_NAMES => names.push(name),
                _ => return Self::Anything,
            }
        }
        names.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        Self::On(names)
    }
}

/// Where the response to a request is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    /// The key of all entries of a URI.
    pub(super) key: String,
    /// What tells them apart, as CBOR.
    pub(super) content: Option<Vec<u8>>,
    /// The headers whose values are in the content.
    selected_by: Vec<HeaderName>,
    depth: u8,
}

impl Place {
    /// The first entry of a URI. Requests with credentials have one of their own, so that nobody else waits to find out whether their
    /// responses can be shared.
    pub(super) fn first(key: String, authorized: bool) -> Self {
        Self { key, content: authorized.then(|| cbor::wrap_bytes(b"authorized")), selected_by: Vec::new(), depth: 1 }
    }

    pub(super) fn is_first(&self) -> bool {
        self.depth == 1
    }

    /// Whether all requests that lead here have the same values of these headers.
    pub(super) fn is_selected_by(&self, names: &[HeaderName]) -> bool {
        names.iter().all(|name| self.selected_by.contains(name))
    }

    /// The entry for a request after one that names further headers; `None` if there are too many.
    pub(super) fn next(&self, names: &[HeaderName], random: &[u8], request: &HeaderMap) -> Option<Self> {
        let mut selected_by = self.selected_by.clone();
        selected_by.extend(names.iter().filter(|name| !self.selected_by.contains(name)).cloned());
        if selected_by.len() > MAX_NAMES || self.depth >= MAX_DEPTH {
            return None;
        }
        selected_by.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        let mut content = random.to_vec();
        for name in &selected_by {
            select(name, request, &mut content);
        }
        Some(Self { key: self.key.clone(), content: Some(cbor::wrap_bytes(&content)), selected_by, depth: self.depth + 1 })
    }
}

/// Appends all lines of a header. No name or value has a line feed, so different headers never give the same bytes.
fn select(name: &HeaderName, request: &HeaderMap, content: &mut Vec<u8>) {
    content.push(b'\n');
    content.extend_from_slice(name.as_str().as_bytes());
    // In these two, neither case nor spaces around separators matter, and clients differ in both.
    let normalized = *name == ACCEPT_ENCODING || *name == ACCEPT_LANGUAGE;
    for line in request.get_all(name) {
        content.extend_from_slice(b"\n:");
        if normalized {
            for member in split(line.as_bytes()) {
                for (at, part) in member.split(|byte| *byte == b';').enumerate() {
                    content.extend((at > 0).then_some(b';'));
                    content.extend(part.trim_ascii().iter().map(u8::to_ascii_lowercase));
                }
                content.push(b',');
            }
        } else {
            content.extend_from_slice(line.as_bytes());
        }
    }
}
