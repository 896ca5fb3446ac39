//! What the cache does with a request: a pure function of its head.

use http::Method;
use http::header::{IF_MATCH, IF_UNMODIFIED_SINCE, RANGE, UPGRADE};
use http::request::Parts;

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
