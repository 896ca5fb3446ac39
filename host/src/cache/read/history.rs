//! What the last lookups of a handle tell the next ones. It saves requests.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicUsize};

/// How many lookups in a row have to miss. At a hit rate of a half, a streak begins before one of 65,000 lookups.
const LONG: u8 = 16;

/// The number of lookups in a row that found nothing, and got the claims of all their entries, as after a start.
///
/// After a long streak, entries are claimed without a read, which saves a round trip. A claim of an entry that exists changes nothing,
/// and the lookup goes on as usual. That costs two more round trips, so one lookup that finds anything ends the streak.
#[derive(Debug, Default)]
pub(in crate::cache) struct MissStreak(AtomicU8);

impl MissStreak {
    pub(super) fn record(&self, is_miss: bool) {
        let before = self.0.load(Relaxed);
        let now = if is_miss { LONG.min(before + 1) } else { 0 };
        // Hits on all threads pass here, and a write would take the cache line from the others.
        if now != before {
            self.0.store(now, Relaxed);
        }
    }

    pub(super) fn is_long(&self) -> bool {
        self.0.load(Relaxed) >= LONG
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
    fn miss_streak_ends_with_one_hit_however_long_it_was() {
        let streak = MissStreak::default();
        for misses in 0..1_000 {
            assert_eq!(streak.is_long(), misses >= LONG.into());
            streak.record(true);
        }
        streak.record(false);
        streak.record(true);
        assert!(!streak.is_long());
    }
}
