//! The store holds only what was used lately.
//!
//! The number of keys rises for minutes before it levels off, and its level depends on the speed of the machine. So it is
//! compared with the number of names in use. Times to live show even in a short run what would pile up in a long one.

use std::collections::BTreeSet;

use bellwether_soak_host::protocol::{LEASE_MS, TENANTS};

use crate::history::{Call, History, MILLISECOND, StoreUsage};
use crate::settings::{EXPIRE_MS, HERD_MS, TAGS};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// How long an entry is kept at most, with a claim.
const ENTRY_MS: u64 = EXPIRE_MS + HERD_MS + LEASE_MS;

/// How long the last key of a lock is kept at most.
const LOCK_MS: u64 = LEASE_MS + 5 * MINUTE_MS;

/// How long a tag is remembered at most.
const TAG_MS: u64 = 2 * (HOUR_MS + ENTRY_MS);

/// The keys beyond one for each name: tags, and the locks and wait queues of the calls in progress.
const OTHER_KEYS: usize = TENANTS * TAGS + 32;

pub(super) fn check(history: &History) -> Vec<String> {
    // Each comparison reads all calls, so a long run has no more of them than a short one.
    let mut samples = history.store.iter().rev().step_by(history.store.len() / 20 + 1);
    let surplus = samples.find_map(|usage| surplus(&history.calls, usage));
    surplus.into_iter().chain(history.leftovers.iter().filter_map(|(key, ms)| leftover(key, *ms))).collect()
}

fn surplus(calls: &[Call], usage: &StoreUsage) -> Option<String> {
    let within =
        |ms: u64| calls.iter().filter(move |call| call.span.from <= usage.at && usage.at <= call.span.to + ms * MILLISECOND);
    let locks: BTreeSet<_> = within(LOCK_MS).filter_map(Call::lock).collect();
    let entries: BTreeSet<_> = within(ENTRY_MS).filter_map(Call::entry).collect();
    let names = locks.len() + entries.len();
    (usage.keys > (names + OTHER_KEYS) as u64)
        .then(|| format!("the store had {} keys for {names} names that were used lately", usage.keys))
}

fn leftover(key: &str, ms: Option<u64>) -> Option<String> {
    let limit = if key.contains(":{}tag:") {
        TAG_MS
    } else if key.contains(":cache:") {
        ENTRY_MS
    } else if key.contains(":bellwether:") {
        LOCK_MS
    } else {
        return Some(format!("{key} is still held after all hosts have exited"));
    };
    match ms {
        None => Some(format!("{key} never expires")),
        Some(ms) => (ms > limit).then(|| format!("{key} stays for {} s, and the limit is {} s", ms / 1_000, limit / 1_000)),
    }
}
