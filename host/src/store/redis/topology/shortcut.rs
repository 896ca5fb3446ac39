//! Decides whether an ordinary lock is read on the replicas, in place of a `WAIT`. These are pure rules.
//!
//! `WAIT` takes two exchanges in a row: with the primary, and from there with a replica. A reading takes one. But each lock needs its own
//! reading, while all locks share a `WAIT`. So only a lone caller takes the shortcut, and `WAIT` follows if no replica shows the lock.

use std::time::Duration;

use tokio::time::Instant;

use super::roster::{MOST_AGE, RECENTLY_LEFT};

/// For how long callers count as many after two have waited for the replicas at the same time.
const CROWDED: Duration = Duration::from_millis(100);

/// After this many readings in a row without the lock, the replicas lag or refuse this client. Then only one lock in a while tries.
const MOST_MISSES: u8 = 3;

/// What the last locks of one primary have met.
#[derive(Debug, Default)]
pub(super) struct Shortcut {
    closed_until: Option<Instant>,
    misses: u8,
    connected_at: Option<Instant>,
    /// Whether the last lock that could take it has done so.
    pub(super) is_usual: bool,
}

impl Shortcut {
    /// Whether a lock may take it.
    pub(super) fn is_open(&mut self, has_company: bool, now: Instant) -> bool {
        if has_company {
            self.closed_until = self.closed_until.max(Some(now + CROWDED));
        }
        self.closed_until.is_none_or(|until| now >= until)
    }

    /// Whether to open the connections that it lacks. They may never be possible, as to replicas that are hidden.
    pub(super) fn begin_connecting(&mut self, now: Instant) -> bool {
        let is_due = self.connected_at.is_none_or(|last| now >= last + RECENTLY_LEFT);
        if is_due {
            self.connected_at = Some(now);
        }
        is_due
    }

    pub(super) fn record_hit(&mut self) {
        self.misses = 0;
    }

    pub(super) fn record_miss(&mut self, now: Instant) {
        self.misses = self.misses.saturating_add(1);
        if self.misses >= MOST_MISSES {
            self.closed_until = Some(now + MOST_AGE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortcut_closes_for_a_while_after_company_or_misses_in_a_row() {
        let (mut shortcut, now) = (Shortcut::default(), Instant::now());
        assert!(shortcut.is_open(false, now) && !shortcut.is_open(true, now) && !shortcut.is_open(false, now + CROWDED / 2));
        let now = now + CROWDED;
        for _ in 0..2 {
            shortcut.record_hit();
            (1..MOST_MISSES).for_each(|_| shortcut.record_miss(now));
            assert!(shortcut.is_open(false, now));
        }
        for now in [now, now + MOST_AGE] {
            shortcut.record_miss(now);
            assert!(!shortcut.is_open(false, now + CROWDED) && shortcut.is_open(false, now + MOST_AGE));
        }
    }
}
