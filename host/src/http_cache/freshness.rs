//! How old a response is, how long it is fresh, and whether it can answer a request (RFC 9111, section 4.2; RFC 5861). Pure functions of the
//! heads and the present time.
//!
//! Times are in milliseconds, except in headers. So a response is stale from the very moment at which its age reaches `max-age`.

use http::header::{AGE, DATE, ETAG, EXPIRES, LAST_MODIFIED};
use http::{HeaderMap, StatusCode};

use super::date;
use super::directives::{MAX_SECONDS, RequestDirectives, ResponseDirectives, members, seconds};

/// The head of a stored response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StoredHead {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    /// When the response was received, in milliseconds since 1970 by the store's clock.
    pub(super) received: u64,
    /// Its age at that time, in milliseconds.
    pub(super) initial_age: u64,
    /// If the handler's last response could not replace this one: when it is asked again for all, in milliseconds since 1970. Otherwise 0.
    pub(super) retry_at: u64,
}

/// Whether a stored response can answer a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reuse {
    Fresh,
    /// It is stale, and can be served all the same.
    Stale,
    /// It is fresh, and the client wants a newer one.
    Unwanted,
    /// The handler has to be asked.
    Expired,
    /// The handler has to confirm it for each request.
    Unconfirmed,
}

/// For how long the store keeps a response, in milliseconds from now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Keep {
    /// How long it is fresh.
    pub(super) fresh: u64,
    /// How long it can be served after that, while a new one is fetched.
    pub(super) stale: u64,
    /// How long it is kept, also to revalidate it or to stand in for an error.
    pub(super) total: u64,
}

/// The longest time for which a response is kept: 30 days.
pub(super) const MAX_KEPT: u64 = 30 * 24 * 3_600_000;

/// For how long a failure is served at most. It often has the `Cache-Control` of the page that failed.
const MAX_FAILURE: u64 = 10_000;

/// Whether a status says that the request has failed, and not that there is no such page.
pub(super) fn is_failure(status: StatusCode) -> bool {
    status.as_u16() >= 400 && !matches!(status.as_u16(), 404 | 405 | 410 | 414)
}

impl StoredHead {
    /// A response that was requested and received at these times.
    pub(super) fn new(status: StatusCode, headers: HeaderMap, requested: u64, received: u64) -> Self {
        let initial_age = initial_age(&headers, requested, received);
        Self { status, headers, received, initial_age, retry_at: 0 }
    }

    /// The age in milliseconds. A clock that was set back does not make the response younger than it was.
    pub(super) fn age(&self, now: u64) -> u64 {
        self.initial_age.saturating_add(now.saturating_sub(self.received))
    }

    /// For how much longer the response is fresh, in seconds; negative if it is stale.
    pub(super) fn ttl(&self, now: u64) -> i64 {
        let lifetime = self.lifetime(&self.directives()) / 1000;
        let signed = |seconds: u64| i64::try_from(seconds).unwrap_or(i64::MAX);
        signed(lifetime).saturating_sub(signed(self.age(now) / 1000))
    }

    /// Whether the response can answer a request that came at `asked`. One that was received since is as new as a client can want.
    pub(super) fn reuse(&self, request: &RequestDirectives, asked: u64, now: u64) -> Reuse {
        let directives = self.directives();
        if directives.no_cache {
            return Reuse::Unconfirmed;
        }
        let (age, lifetime) = (self.age(now), self.lifetime(&directives));
        let left = lifetime.saturating_sub(age);
        let too_old = request.no_cache
            || request.max_age.is_some_and(|max| age >= millis(max))
            || request.min_fresh > 0 && left < millis(request.min_fresh);
        let unwanted = too_old && self.received < asked;
        if age < lifetime {
            return if unwanted { Reuse::Unwanted } else { Reuse::Fresh };
        }
        // The request has waited for it. A response of its own would be as old by the time it arrives.
        if asked < self.received && lifetime > 0 {
            return Reuse::Stale;
        }
        let staleness = age.saturating_sub(lifetime);
        let revalidating = staleness < stale_time(&directives);
        let failed = now < self.retry_at && staleness < millis(directives.stale_if_error);
        // `s-maxage` forbids what a client accepts, and not what the response itself allows.
        let accepted = directives.s_maxage.is_none() && staleness < millis(request.max_stale);
        if !directives.forbids_stale() && !unwanted && (revalidating || failed || accepted) {
            return Reuse::Stale;
        }
        Reuse::Expired
    }

    /// Whether the response can stand in for an error of the handler.
    pub(super) fn replaces_error(&self, request: &RequestDirectives, now: u64) -> bool {
        let directives = self.directives();
        let staleness = self.age(now).saturating_sub(self.lifetime(&directives));
        let accepted = if directives.s_maxage.is_none() { millis(request.stale_if_error) } else { 0 };
        !directives.forbids_stale() && staleness < millis(directives.stale_if_error).max(accepted)
    }

    /// For how long to keep the response; `None` if it can never be served.
    pub(super) fn keep(&self, now: u64) -> Option<Keep> {
        let directives = self.directives();
        let (age, lifetime) = (self.age(now), self.lifetime(&directives));
        let fresh = lifetime.saturating_sub(age).min(MAX_KEPT);
        let staleness = age.saturating_sub(lifetime);
        let stale = stale_time(&directives).saturating_sub(staleness);
        if directives.no_cache || fresh == 0 && stale == 0 {
            return None;
        }
        // A response with a validator can be confirmed by the handler, which is cheaper than a new one. It is kept for as long again.
        let validated = if has_validator(&self.headers) { fresh } else { 0 };
        let total = fresh.saturating_add(stale.max(self.error_time_left(now)).max(validated)).clamp(1, MAX_KEPT);
        Some(Keep { fresh, stale, total })
    }

    /// Whether the handler has to confirm it for each request.
    pub(super) fn needs_confirmation(&self) -> bool {
        self.directives().no_cache
    }

    /// Whether the response would have been fresh, had it not taken this many milliseconds to make. Its date has whole seconds only.
    pub(super) fn was_fresh_before(&self, took: u64) -> bool {
        let lifetime = self.lifetime(&self.directives());
        lifetime > 0 && self.initial_age.saturating_sub(took) < lifetime + 1000
    }

    /// For how much longer the response can stand in for errors after its freshness, in milliseconds.
    pub(super) fn error_time_left(&self, now: u64) -> u64 {
        let directives = self.directives();
        let staleness = self.age(now).saturating_sub(self.lifetime(&directives));
        if directives.forbids_stale() { 0 } else { millis(directives.stale_if_error).saturating_sub(staleness).min(MAX_KEPT) }
    }

    fn lifetime(&self, directives: &ResponseDirectives) -> u64 {
        let stated = millis(lifetime(&self.headers, directives, self.received).unwrap_or(0));
        if is_failure(self.status) { stated.min(self.initial_age.saturating_add(MAX_FAILURE)) } else { stated }
    }

    /// A failure is never served stale.
    fn directives(&self) -> ResponseDirectives {
        let directives = ResponseDirectives::of(&self.headers);
        ResponseDirectives { must_revalidate: directives.must_revalidate || is_failure(self.status), ..directives }
    }
}

fn stale_time(directives: &ResponseDirectives) -> u64 {
    if directives.forbids_stale() { 0 } else { millis(directives.stale_while_revalidate) }
}

pub(super) fn has_validator(headers: &HeaderMap) -> bool {
    headers.contains_key(ETAG) || headers.contains_key(LAST_MODIFIED)
}

/// How long a response is fresh, in seconds from when it was made; `None` if it does not say so. There is no heuristic: a handler that says
/// nothing does not expect to be cached.
pub(super) fn lifetime(headers: &HeaderMap, directives: &ResponseDirectives, received: u64) -> Option<u64> {
    if let Some(time) = directives.s_maxage.or(directives.max_age) {
        return Some(time.or_stale());
    }
    headers.get(EXPIRES).filter(|_| !directives.is_targeted)?;
    // An invalid date, such as 0, is in the past.
    let expires = date::read(headers, EXPIRES).unwrap_or(0);
    Some(expires.saturating_sub(date::read(headers, DATE).unwrap_or(received / 1000)).min(MAX_SECONDS))
}

/// The age of a response when it was received, in milliseconds (RFC 9111, section 4.2.3).
fn initial_age(headers: &HeaderMap, requested: u64, received: u64) -> u64 {
    let apparent = date::read(headers, DATE).map_or(0, |date| (received / 1000).saturating_sub(date));
    // An invalid age, such as a negative one, is ignored.
    let stated = members(headers, AGE).next().and_then(seconds).unwrap_or(0);
    millis(apparent).max(millis(stated).saturating_add(received.saturating_sub(requested)))
}

fn millis(seconds: u64) -> u64 {
    seconds.saturating_mul(1000)
}
