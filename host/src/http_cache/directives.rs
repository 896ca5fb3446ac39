//! Reads lists, times and the directives of `Cache-Control` (RFC 9111, section 5.2) and `CDN-Cache-Control` (RFC 9213). Any bytes are allowed: what cannot be understood never
//! makes a response fresh.

use http::HeaderMap;
use http::header::{CACHE_CONTROL, CDN_CACHE_CONTROL, HeaderName, HeaderValue};
use sfv::{BareItem, Dictionary, Item, ListEntry};

/// The longest time in seconds. A longer one counts as this one (RFC 9111, section 1.2.2).
pub(super) const MAX_SECONDS: u64 = 1 << 31;

/// What a response says about its storage and reuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[allow(clippy::struct_excessive_bools, reason = "any combination of the directives is possible")]
pub(super) struct ResponseDirectives {
    /// Whether they come from `CDN-Cache-Control`, which also overrules `Expires`.
    pub(super) is_targeted: bool,
    pub(super) public: bool,
    pub(super) must_understand: bool,
    pub(super) private: bool,
    pub(super) no_store: bool,
    pub(super) no_cache: bool,
    pub(super) must_revalidate: bool,
    pub(super) proxy_revalidate: bool,
    pub(super) s_maxage: Option<Seconds>,
    pub(super) max_age: Option<Seconds>,
    pub(super) stale_while_revalidate: u64,
    pub(super) stale_if_error: u64,
}

/// What a client asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct RequestDirectives {
    pub(super) no_store: bool,
    pub(super) no_cache: bool,
    pub(super) only_if_cached: bool,
    pub(super) max_age: Option<u64>,
    pub(super) min_fresh: u64,
    pub(super) max_stale: u64,
    pub(super) stale_if_error: u64,
}

/// The time of a directive. The order is that of caution.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Seconds {
    /// It is not a number, so the response counts as stale.
    Malformed,
    Valid(u64),
}

impl ResponseDirectives {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        Self::targeted(headers).unwrap_or_else(|| {
            let mut all = Self::default();
            for (name, value) in directives(headers) {
                all.add(name, value.and_then(seconds));
            }
            all
        })
    }

    /// Those of `CDN-Cache-Control`; `None` if that is missing, empty or malformed.
    fn targeted(headers: &HeaderMap) -> Option<Self> {
        headers.get(CDN_CACHE_CONTROL)?;
        let lines: Vec<_> = headers.get_all(CDN_CACHE_CONTROL).iter().map(HeaderValue::as_bytes).collect();
        let listed: Dictionary = sfv::Parser::new(&lines.join(&b',')).parse().ok()?;
        let mut all = Self { is_targeted: true, ..Self::default() };
        for (name, value) in &listed {
            let time = match value {
                ListEntry::Item(Item { bare_item: BareItem::Boolean(false), .. }) => continue,
                ListEntry::Item(Item { bare_item: BareItem::Integer(time), .. }) => u64::try_from(i64::from(*time)).ok(),
                _ => None,
            };
            all.add(name.as_str().as_bytes(), time.map(|time| time.min(MAX_SECONDS)));
        }
        (!listed.is_empty()).then_some(all)
    }

    fn add(&mut self, name: &[u8], time: Option<u64>) {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        match name {
            // `no-cache` and `private` can name headers. Without support for that, they apply to the whole response.
            _ if is("no-store") => self.no_store = true,
            _ if is("private") => self.private = true,
            _ if is("no-cache") => self.no_cache = true,
            _ if is("public") => self.public = true,
            _ if is("must-revalidate") => self.must_revalidate = true,
            _ if is("proxy-revalidate") => self.proxy_revalidate = true,
            _ if is("must-understand") => self.must_understand = true,
            _ if is("s-maxage") => self.s_maxage = Some(Seconds::shortest(self.s_maxage, time)),
            _ if is("max-age") => self.max_age = Some(Seconds::shortest(self.max_age, time)),
            _ if is("stale-while-revalidate") => self.stale_while_revalidate = time.unwrap_or(0),
            _ if is("stale-if-error") => self.stale_if_error = time.unwrap_or(0),
            _ => {}
        }
    }

    /// Whether the response must not be served after its freshness, whatever the client accepts.
    pub(super) fn forbids_stale(&self) -> bool {
        self.no_cache || self.must_revalidate || self.proxy_revalidate
    }
}

impl RequestDirectives {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let mut all = Self::default();
        for (name, value) in directives(headers) {
            let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
            let time = value.and_then(seconds).unwrap_or(0);
            match name {
                _ if is("no-store") => all.no_store = true,
                _ if is("no-cache") => all.no_cache = true,
                _ if is("only-if-cached") => all.only_if_cached = true,
                _ if is("max-age") => all.max_age = Some(all.max_age.map_or(time, |known| known.min(time))),
                _ if is("min-fresh") => all.min_fresh = all.min_fresh.max(time),
                // Without a time, any staleness is accepted.
                _ if is("max-stale") => all.max_stale = if value.is_none() { MAX_SECONDS } else { time },
                _ if is("stale-if-error") => all.stale_if_error = time,
                _ => {}
            }
        }
        all
    }
}

impl Seconds {
    fn shortest(known: Option<Self>, time: Option<u64>) -> Self {
        let time = time.map_or(Self::Malformed, Self::Valid);
        known.map_or(time, |known| known.min(time))
    }

    /// The time for which a response is fresh.
    pub(super) fn or_stale(self) -> u64 {
        match self {
            Self::Malformed => 0,
            Self::Valid(seconds) => seconds,
        }
    }
}

/// The members of a list, which can be spread over several lines (RFC 9110, section 5.6.1). Commas within quotes separate nothing.
pub(super) fn members(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &[u8]> {
    headers.get_all(name).iter().flat_map(|line| split(line.as_bytes()))
}

/// The members of one line.
fn split(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (mut quoted, mut escaped) = (false, false);
    let members = line.split(move |byte| {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if quoted => escaped = true,
            b'"' => quoted = !quoted,
            b',' => return !quoted,
            _ => {}
        }
        false
    });
    members.map(<[u8]>::trim_ascii).filter(|member| !member.is_empty())
}

/// The names and values of all directives. A value can be quoted.
fn directives(headers: &HeaderMap) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    members(headers, CACHE_CONTROL).map(|directive| {
        let Some(equals) = directive.iter().position(|byte| *byte == b'=') else { return (directive, None) };
        let (name, value) = directive.split_at(equals);
        let value = value.get(1..).unwrap_or_default().trim_ascii();
        let unquoted = value.strip_prefix(b"\"").and_then(|value| value.strip_suffix(b"\""));
        (name.trim_ascii(), Some(unquoted.unwrap_or(value)))
    })
}

/// A number of seconds; `None` if the text has anything but digits.
pub(super) fn seconds(text: &[u8]) -> Option<u64> {
    if text.is_empty() || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    Some(text.iter().fold(0, |value, digit| (value * 10 + u64::from(digit - b'0')).min(MAX_SECONDS)))
}
