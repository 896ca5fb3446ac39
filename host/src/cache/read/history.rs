//! What the last lookups of a handle tell the next ones. It saves requests.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicUsize};

/// How many of the last 32 lookups have to miss. If each misses by chance, a handle that misses half of them is above this nineteen
/// times out of twenty, and one that misses a fifth once out of fifty.
const FREQUENT: u32 = 12;

/// One bit for each of the last lookups. It is set if the lookup has got the claim of a key that did not exist.
#[derive(Debug, Default)]
pub(in crate::cache) struct RecentMisses(AtomicU32);

impl RecentMisses {
    pub(super) fn record(&self, is_miss: bool) {
        let before = self.0.load(Relaxed);
        let now = before << 1 | u32::from(is_miss);
        // Hits on all threads pass here, and a write would take the cache line from the others.
        if now != before {
            self.0.store(now, Relaxed);
        }
    }

    pub(super) fn are_frequent(&self) -> bool {
        self.0.load(Relaxed).count_ones() >= FREQUENT
    }

    /// For a store that has not answered a claim. It can still have hits.
    pub(super) fn forget(&self) {
        self.0.store(0, Relaxed);
    }
}

/// How many entries a lookup reads first; 0: all.
///
/// A lookup that has no room for all its values reports the others as busy, and its caller asks again. Without a window, each of these
/// calls would read all that are left. A call with room for more than the window goes on reading, if its guest has memory
/// for that at once.
#[derive(Debug, Default)]
pub(in crate::cache) struct ReadWindow(AtomicUsize);

impl ReadWindow {
    pub(super) fn get(&self) -> usize {
        Some(self.0.load(Relaxed)).filter(|entries| *entries > 0).unwrap_or(usize::MAX)
    }

    /// Notes that a call had room for this many entries. The window is a little larger, because sizes vary.
    pub(super) fn narrow(&self, entries: usize) {
        self.0.store(entries.saturating_add(entries / 8 + 1), Relaxed);
    }

    /// Notes that a call had room for all its entries.
    pub(super) fn open(&self) {
        self.0.store(0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misses_are_frequent_if_every_second_lookup_misses_and_not_if_every_third() {
        for (every, expected) in [(1, true), (2, true), (3, false), (10, false)] {
            let misses = RecentMisses::default();
            for lookup in 0..1_000 {
                misses.record(lookup % every == 0);
                assert!(lookup < 32 || misses.are_frequent() == expected, "every {every}, lookup {lookup}");
            }
            (0..21).for_each(|_| misses.record(false));
            assert!(!misses.are_frequent());
        }
    }
}
