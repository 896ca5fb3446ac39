//! Notices a cache whose lookups all miss, as after a start or with keys that are always new.
//!
//! Such a cache claims entries without reading them first, which saves a round trip. A claim of an entry that exists changes nothing,
//! and the lookup goes on as usual. That costs two more round trips, so one lookup that finds anything ends the streak.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;

use super::lookup::is_endless;
use crate::cache::Cache;
use crate::cache::claim::vacancy::ClaimLease;

/// How many lookups in a row have to miss. At a hit rate of a half, a streak begins before one of 65,000 lookups.
const LONG: u8 = 16;

/// The number of lookups in a row that found nothing, and got the claims of all their entries.
#[derive(Debug, Default)]
pub(in crate::cache) struct MissStreak(AtomicU8);

impl MissStreak {
    pub(in crate::cache) fn record(&self, is_miss: bool) {
        let before = self.0.load(Relaxed);
        let now = if is_miss { LONG.min(before + 1) } else { 0 };
        // Hits on all threads pass here, and a write would take the cache line from the others.
        if now != before {
            self.0.store(now, Relaxed);
        }
    }

    fn is_long(&self) -> bool {
        self.0.load(Relaxed) >= LONG
    }
}

impl Cache {
    /// Whether a lookup is to claim before it reads. One with a deadline does not, because a claim waits while writes are paused.
    pub(in crate::cache) fn expects_miss(&self, wait: Duration) -> bool {
        self.inner.miss_streak.is_long() && (wait.is_zero() || is_endless(wait))
    }

    /// Claims an entry if the store has nothing under its key. An error is left to the read: a store that is full or read-only still
    /// has hits.
    pub(in crate::cache) async fn claim_unread(&self, key: &str) -> Option<Box<ClaimLease>> {
        let claim = async {
            let request = self.claim_request(None).ok()?;
            self.inner.flights.claim_missing(&self.inner.store, &[key], &request).await.ok()?.pop()?.ok()?
        };
        let lease = claim.await;
        self.inner.miss_streak.record(lease.is_some());
        lease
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
