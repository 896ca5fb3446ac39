//! The keys of rate limiters.

use super::{escape_last, is_tag};
use crate::rate::CheckedRate;

/// The part of such a key after the prefix of its cache. The braces have the same purpose as in the key of a tag.
const RATE: &str = "{}rate:";

/// `entries` is the start of the keys of the cache's entries. A state has a meaning only for its own rate, so the key names the rate.
pub(crate) fn rate_key(entries: &str, CheckedRate { count, period, capacity, .. }: CheckedRate, key: &str) -> String {
    format!("{entries}{RATE}{count}/{}/{capacity}:{}", period.millis(), escape_last(key))
}

/// `rest` is a key without the start of the keys of its cache's entries.
pub(crate) fn is_rate_key(rest: &str) -> bool {
    rest.starts_with(RATE)
}

/// Whether a key of a cache belongs neither to a tag nor to a rate limiter.
pub(crate) fn is_entry(rest: &str) -> bool {
    !is_tag(rest) && !is_rate_key(rest)
}
