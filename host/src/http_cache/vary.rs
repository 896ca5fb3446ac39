//! Which request headers select a response (RFC 9111, section 4.1), and where the responses to one URI are stored.
//!
//! The first entry of a URI has the URI as its key. It is a response, or it names the headers that select one. Then the values of these headers
//! are part of the key of the next entry, which can again name further headers. So requests that need different responses never wait for the
//! same computation. The key also has random bits from the entry before: when that is deleted, nothing finds the others.
//!
//! A URI has four first entries, which an invalidation deletes: see [`ROOTS`].

use http::HeaderMap;
use http::header::{ACCEPT_ENCODING, ACCEPT_LANGUAGE, COOKIE, HeaderName, VARY};

use super::directives::members;
use super::uri::Target;
use crate::cbor;

/// The content of `Vary`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Vary {
    /// On more than headers, or on too many.
    Anything,
    /// On these headers, in alphabetical order.
    On(Vec<HeaderName>),
}

/// Stands among the names of headers for whether a request has a cookie. It keeps the mark that the responses to such requests are not
/// shared away from the page for all others.
const HAS_COOKIE: HeaderName = HeaderName::from_static("bellwether-has-cookie");

/// The most headers on which a response can depend.
const MAX_NAMES: usize = 32;

/// How many entries lead to a response. More than two are needed only if responses to one URI name different headers.
const MAX_DEPTH: usize = 4;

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

    /// The same for a response that also depends on whether its request has a cookie.
    pub(super) fn and_has_cookie(self) -> Self {
        let Self::On(mut names) = self else { return self };
        names.push(HAS_COOKIE);
        names.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        names.dedup();
        Self::On(names)
    }
}

/// What tells the first entries of a URI apart. Requests with credentials have one of their own, so that nobody else waits to find out
/// whether their responses can be shared. The last is for all that are rare, and leads to an entry for each of their kinds.
const ROOTS: [Option<&[u8]>; 4] = [None, Some(b"authorized"), Some(b"https"), Some(b"other")];

/// Where the response to a request is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EntryAddress {
    /// The key of all entries of a URI.
    pub(super) key: String,
    /// What tells them apart, as CBOR.
    pub(super) content: Option<Vec<u8>>,
    /// The headers whose values are in the content.
    selected_by: Vec<HeaderName>,
    /// What has to select the response too, because the first entry does not.
    kind: Option<String>,
    /// The entries that lead here.
    parents: Vec<Parent>,
}

/// An entry that names headers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Parent {
    pub(super) content: Option<Vec<u8>>,
    pub(super) random: Vec<u8>,
    pub(super) names: Vec<HeaderName>,
}

impl EntryAddress {
    /// The first entry for a request.
    pub(super) fn first(Target { key, is_https, spelling }: Target, authorized: bool) -> Self {
        let [plain, with_credentials, secure, other] = ROOTS;
        let (root, kind) = match (is_https, authorized, spelling) {
            (false, false, None) => (plain, None),
            (false, true, None) => (with_credentials, None),
            (true, false, None) => (secure, None),
            (_, _, spelling) => (other, Some(format!("{is_https} {authorized} {}", spelling.unwrap_or_default()))),
        };
        Self { key, content: root.map(cbor::wrap_bytes), selected_by: Vec::new(), kind, parents: Vec::new() }
    }

    /// The contents of all first entries.
    pub(super) fn roots() -> [Option<Vec<u8>>; 4] {
        ROOTS.map(|root| root.map(cbor::wrap_bytes))
    }

    pub(super) fn is_first(&self) -> bool {
        self.parents.is_empty()
    }

    /// Whether all requests that lead here have the same spelling, and the same values of these headers.
    pub(super) fn is_selected_by(&self, names: &[HeaderName]) -> bool {
        !(self.is_first() && self.kind.is_some()) && names.iter().all(|name| self.selected_by.contains(name))
    }

    /// The entries that have to last as long as a response here that depends on these headers. The others may end before, so that a page
    /// which has stopped to vary is shared again.
    pub(super) fn parents_for(&self, varies_on: &[HeaderName], allows_cookies: bool) -> impl Iterator<Item = &Parent> {
        let matters = move |name: &HeaderName| varies_on.contains(name) || *name == HAS_COOKIE && !allows_cookies;
        self.parents.iter().filter(move |parent| parent.names.iter().all(matters))
    }

    /// The entry for a request after one that names further headers; `None` if there are too many.
    pub(super) fn next(&self, names: &[HeaderName], random: &[u8], request: &HeaderMap) -> Option<Self> {
        let mut selected_by = self.selected_by.clone();
        selected_by.extend(names.iter().filter(|name| !self.selected_by.contains(name)).cloned());
        if selected_by.len() > MAX_NAMES || self.parents.len() + 1 >= MAX_DEPTH {
            return None;
        }
        selected_by.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        let mut content = random.to_vec();
        content.extend(self.kind.iter().flat_map(|kind| kind.bytes()));
        for name in &selected_by {
            select(name, request, &mut content);
        }
        let mut parents = self.parents.clone();
        parents.push(Parent { content: self.content.clone(), random: random.to_vec(), names: names.to_vec() });
        Some(Self {
            key: self.key.clone(),
            content: Some(cbor::wrap_bytes(&content)),
            selected_by,
            kind: self.kind.clone(),
            parents,
        })
    }
}

/// Appends a header in a form in which equal values have equal bytes. No name or value has a line feed, so different ones never do.
fn select(name: &HeaderName, request: &HeaderMap, content: &mut Vec<u8>) {
    content.push(b'\n');
    content.extend_from_slice(name.as_str().as_bytes());
    let is_presence = *name == HAS_COOKIE;
    let is_sent = if is_presence { request.contains_key(COOKIE) } else { request.contains_key(name) };
    if !is_sent {
        return;
    }
    content.extend_from_slice(b"\n:");
    if is_presence {
        return;
    }
    if *name != ACCEPT_ENCODING && *name != ACCEPT_LANGUAGE {
        let lines: Vec<_> = request.get_all(name).iter().map(http::HeaderValue::as_bytes).collect();
        // Many handlers read only the first line of cookies, so these lines are not the same as one.
        content.extend(lines.join(if *name == COOKIE { b"\n:" } else { b", " }.as_slice()));
        return;
    }
    // In these two, neither case nor spaces around separators matter, and clients differ in both.
    let normalized = |member: &[u8]| {
        let parts: Vec<_> = member.split(|byte| *byte == b';').map(|part| part.trim_ascii().to_ascii_lowercase()).collect();
        parts.join(&b';')
    };
    let mut all: Vec<_> = members(request, name.clone()).map(normalized).collect();
    // The order of languages does matter: handlers take the first of equal weight.
    if *name == ACCEPT_ENCODING {
        all.sort_unstable();
    }
    for member in all {
        content.extend(member);
        content.push(b',');
    }
}
