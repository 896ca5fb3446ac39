//! When the first waiter of a queue asks the store: a pure function of what happened and when.
//!
//! It asks at once when grants begin to be received, because one may have been missed before; when the holder's lease ends; and
//! when a notification may have been lost. Otherwise it asks once in each poll interval, which also keeps the places of this
//! process in the store's queue.

use std::time::Duration;

use tokio::time::Instant;

use crate::clock::{Millis, after};
use crate::lock::options::LATE_POLL_MARGIN;
use crate::util::backoff::{back_off, jittered};

/// When to ask next.
#[derive(Debug)]
pub(super) struct PollTimer {
    due: Instant,
    /// When the holder's lease ends, according to the last answer.
    lease_ends: Option<Instant>,
    listening: bool,
    /// Until when to wait for grants to be received before asking for a place in the store's queue. A grant would be missed
    /// before.
    listening_by: Instant,
    /// Until when places in the store's queue are certain to be kept, by requests that took or kept one and were answered.
    places_until: Option<Instant>,
    /// Failures since the store's last answer.
    failures: u32,
}

/// Servers count leases in whole milliseconds, and end them late rather than early.
const LEASE_MARGIN: Duration = Duration::from_millis(2);

impl PollTimer {
    pub(super) fn new(now: Instant) -> Self {
        Self { due: now, lease_ends: None, listening: false, listening_by: now, places_until: None, failures: 0 }
    }

    /// Starts again for a new first waiter.
    pub(super) fn restart(&mut self, poll_interval: Millis, now: Instant) {
        let mut pause = after(now, poll_interval.duration());
        // The places may have been kept by a waiter with a shorter interval until now.
        if let Some(until) = self.places_until.filter(|until| *until > now) {
            pause = pause.min(until.checked_sub(LATE_POLL_MARGIN).unwrap_or(now));
        }
        // After a failure nothing else hurries the next request, so the end of the back-off has to stay.
        if self.failures > 0 {
            pause = pause.min(self.due);
        }
        self.due = self.lease_ends.filter(|end| *end > now).map_or(pause, |end| end.min(pause));
    }

    /// Records that listening for grants begins. It is expected to succeed within one interval.
    pub(super) fn begin_listening(&mut self, poll_interval: Millis, now: Instant) {
        self.listening = false;
        self.listening_by = after(now, poll_interval.duration());
    }

    /// Records whether grants are received from now on.
    pub(super) fn set_listening(&mut self, listening: bool, now: Instant) {
        self.listening = listening;
        self.listening_by = now;
        if listening {
            self.poll_now(now);
        }
    }

    pub(super) fn is_listening(&self) -> bool {
        self.listening
    }

    /// Whether to ask at once for a place in the store's queue: a grant would be received, or it took too long to find out, and
    /// the store has not failed.
    pub(super) fn may_queue(&self, now: Instant) -> bool {
        self.failures == 0 && (self.listening || self.listening_by <= now)
    }

    /// Asks now, unless the store has failed.
    pub(super) fn poll_now(&mut self, now: Instant) {
        if self.failures == 0 {
            self.due = now;
        }
    }

    /// Records that the store is asked. The next time is at most one interval later.
    pub(super) fn ask(&mut self, poll_interval: Millis, now: Instant, random: u64) {
        self.due = after(now, jittered(poll_interval.duration(), random));
    }

    /// Records that a request of `sent` took or kept a place in the store's queue. That keeps all places of this process, for at
    /// least `place_ttl`. Returns whether other places may have been lost before. A place is kept for that long from when the
    /// server did the request, which is between `sent` and the answer, and no request shortens the time that an earlier one gave.
    pub(super) fn extend_places(&mut self, sent: Instant, place_ttl: Duration, now: Instant) -> bool {
        let until = self.places_until;
        self.places_until = until.max(Some(after(sent, place_ttl)));
        until.is_some_and(|until| until < now)
    }

    /// Records that others hold the lock, for `lease_left`.
    pub(super) fn on_answer(&mut self, lease_left: Option<Duration>, now: Instant) {
        self.failures = 0;
        self.lease_ends = lease_left.map(|left| after(now, left.saturating_add(LEASE_MARGIN)));
        self.due = self.lease_ends.map_or(self.due, |end| end.min(self.due));
    }

    /// Records that the store did not answer.
    pub(super) fn on_failure(&mut self, now: Instant, random: u64) {
        self.failures = self.failures.saturating_add(1);
        self.due = after(now, back_off(self.failures, random));
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.due <= now
    }

    /// When to ask or to check next.
    pub(super) fn due(&self, now: Instant) -> Instant {
        if self.failures == 0 && !self.may_queue(now) { self.due.min(self.listening_by) } else { self.due }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn poll_timer_asks_at_the_earliest_reason() {
        let now = Instant::now();
        let poll_interval = Millis::new("retry", 4 * SECOND).unwrap();
        let mut timer = PollTimer::new(now);
        timer.begin_listening(poll_interval, now);
        timer.restart(poll_interval, now);
        assert!(!timer.is_due(now) && !timer.may_queue(now), "first it listens");
        assert_eq!(timer.due(now), now + 4 * SECOND, "but not for ever");
        timer.set_listening(true, now);
        assert!(timer.is_due(now) && timer.may_queue(now));
        timer.ask(poll_interval, now, u64::MAX);
        timer.on_answer(Some(9 * SECOND), now);
        assert_eq!(timer.due(now), now + 4 * SECOND, "the longest pause");
        timer.on_answer(Some(3 * SECOND), now);
        assert_eq!(timer.due(now), now + 3 * SECOND + LEASE_MARGIN, "the holder's lease");
    }

    #[test]
    fn poll_timer_keeps_the_back_off_for_a_waiter_whose_first_attempt_failed() {
        let now = Instant::now();
        let mut timer = PollTimer::new(now);
        timer.on_failure(now, 0);
        timer.restart(Millis::new("retry", 2 * SECOND).unwrap(), now);
        assert_eq!(timer.due(now), now + back_off(1, 0));
    }

    #[test]
    fn poll_timer_backs_off_after_failures() {
        let now = Instant::now();
        let poll_interval = Millis::new("retry", SECOND).unwrap();
        let mut timer = PollTimer::new(now);
        timer.restart(poll_interval, now);
        timer.on_failure(now, 0);
        let first = timer.due(now);
        timer.poll_now(now);
        assert!(!timer.may_queue(now) && timer.due(now) == first, "nothing hurries it");
        timer.on_failure(now, 0);
        assert!(timer.due(now) > first);
        timer.on_answer(None, now);
        assert!(timer.may_queue(now));
    }
}
