//! No fallback is used while servers are healthy.

use crate::history::{History, Host};

/// The counters that have to stay 0: a name, and a part of its labels.
const FORBIDDEN: [(&str, &str); 9] = [
    ("bellwether_fallbacks_total", ""),
    ("bellwether_store_failures_total", ""),
    ("bellwether_store_refused_total", ""),
    ("bellwether_lock_lost_total", ""),
    ("bellwether_lock_quorum_failures_total", ""),
    ("bellwether_lock_renewals_total", "outcome=\"failed\""),
    ("bellwether_lock_renewals_total", "outcome=\"lost\""),
    ("bellwether_cache_errors_total", ""),
    ("bellwether_cache_reads_total", "outcome=\"outage_"),
];

pub(super) fn check(history: &History) -> Vec<String> {
    history.own_hosts().flat_map(|(number, host)| used(*number, host)).collect()
}

/// A line for each forbidden counter of a host that is not 0.
pub(crate) fn used(number: u32, host: &Host) -> impl Iterator<Item = String> {
    let is_forbidden = |counter: &str| FORBIDDEN.iter().any(|(name, label)| counter.starts_with(name) && counter.contains(label));
    let used = host.counters.iter().filter(move |(counter, count)| **count > 0 && is_forbidden(counter));
    used.map(move |(counter, count)| format!("process {number}: {counter} is {count}"))
}
