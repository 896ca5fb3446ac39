//! Keeps leases: what a holder knows of its lease, the state of a held lock ([`held`]), its renewal ([`watchdog`]), and how it
//! was lost ([`loss`]).
//!
//! A lease is measured by the local monotonic clock. Every answer counts from before its request was sent, so a holder never
//! believes in a later end than the store.

use std::time::Duration;

use tokio::time::Instant;

use super::quorum::SeenLease;
use crate::clock::{Millis, after};
use crate::store::LeaseStatus;

pub(super) mod held;
pub(super) mod loss;
pub(super) mod watchdog;

/// A lease as its holder knows it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lease {
    /// The length of a full lease.
    length: Option<Millis>,
    /// When it ends; `None` if never.
    ends: Option<Instant>,
    /// When the last answer came in.
    last_answer: Instant,
    /// Whether it is a full lease. A lock that was granted by a handoff is held only for a moment, until it is confirmed.
    confirmed: bool,
    /// How much longer than until `ends` a quorum may have it.
    margin: Duration,
    /// How long the quorum took to confirm it.
    lag: Duration,
    /// Whether replicas have to confirm it, so that time which only the primary knows of does not count.
    is_replicated: bool,
    /// How many resets have had no answer. Each can cut the lease to its full length at any time.
    open_resets: u32,
    /// Whether the store has more time than the holder relies on for that reason.
    is_capped: bool,
}

/// What a lease that is renewed needs now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseAction {
    /// Nothing, ever: it has no end.
    Never,
    /// Nothing until then.
    At(Instant),
    /// A renewal to this length; `None` for no end.
    Due(Option<Millis>),
    /// It ended.
    Ended,
}

impl Lease {
    /// A lease that had `left` left at some time after `sent`.
    pub(super) fn new(length: Option<Millis>, left: Option<Duration>, sent: Instant, now: Instant) -> Self {
        Self {
            length,
            ends: left.map(|left| after(sent, left)),
            last_answer: now,
            confirmed: true,
            margin: Duration::ZERO,
            lag: Duration::ZERO,
            is_replicated: false,
            open_resets: 0,
            is_capped: false,
        }
    }

    /// A lock that was granted for `left` from some time after `sent`, and is not confirmed yet.
    pub(super) fn granted(length: Option<Millis>, left: Duration, sent: Instant, now: Instant) -> Self {
        Self { confirmed: false, ..Self::new(length, Some(left), sent, now) }
    }

    /// A lock that was granted for its full `length` some time after `sent`. `None` if that is so long ago that the holder could
    /// count on noticeably less.
    pub(super) fn granted_in_full(length: Millis, sent: Instant, now: Instant) -> Option<Self> {
        const MOST_USED: Duration = Duration::from_millis(25);
        let is_recent = now.saturating_duration_since(sent) <= MOST_USED.min(length.duration() / 100);
        is_recent.then(|| Self::new(Some(length), Some(length.duration()), sent, now))
    }

    /// The same lease as far as a quorum was seen to have it.
    pub(super) const fn cut_to(self, seen: SeenLease) -> Self {
        Self { ends: seen.ends, margin: seen.margin, lag: seen.lag, is_replicated: seen.is_replicated, ..self }
    }

    /// Whether it is a full one.
    pub(super) const fn is_confirmed(&self) -> bool {
        self.confirmed
    }

    /// Records the answer to a renewal of `sent`. Returns false if the lock is not held.
    pub(super) fn record_renewal(&mut self, status: LeaseStatus, sent: Instant, now: Instant) -> bool {
        // An answer to an earlier renewal is no newer than this one.
        self.confirmed = true;
        self.record_status(status, sent, now)
    }

    /// The length of a full lease.
    pub(super) const fn length(&self) -> Option<Millis> {
        self.length
    }

    /// When it ends; `None` if never.
    pub(super) const fn ends(&self) -> Option<Instant> {
        self.ends
    }

    /// Whether it has ended by the local clock.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.ends.is_some_and(|end| end <= now)
    }

    /// Whether one part in `parts` of a full lease has passed.
    pub(super) fn has_used(&self, parts: u32, now: Instant) -> bool {
        self.length.is_some_and(|length| self.used(now) >= length.duration() / parts)
    }

    /// How much less than a full lease is left.
    pub(super) fn used(&self, now: Instant) -> Duration {
        self.ends
            .zip(self.length)
            .map_or(Duration::ZERO, |(end, length)| after(now, length.duration()).saturating_duration_since(end))
    }

    /// Records the store's answer to a request of `sent`. Returns false if the lock is not held.
    ///
    /// If another answer arrived while this request was under way, it is not known which of the two the store served first. So
    /// the earlier end counts.
    pub(super) fn record_status(&mut self, status: LeaseStatus, sent: Instant, now: Instant) -> bool {
        let ends = match status {
            LeaseStatus::No => return false,
            LeaseStatus::Unlimited => None,
            LeaseStatus::Left(left) => Some(after(sent, left)),
        };
        let cap = self.length.filter(|length| self.open_resets > 0 && status.exceeds(*length));
        let ends = cap.map(|length| after(sent, length.duration())).or(ends);
        self.is_capped = cap.is_some();
        self.ends = match (self.ends, ends) {
            (Some(known), Some(told)) if sent < self.last_answer => Some(known.min(told)),
            (known @ Some(_), None) if sent < self.last_answer => known,
            (_, told) => told,
        };
        self.last_answer = now;
        true
    }

    /// Records at `now` that a renewal of `sent` may or may not have been done. The end may have moved to a full lease from
    /// `sent`, even if there was none before. Answers to other requests that were under way meanwhile are as uncertain as after
    /// an answer.
    pub(super) fn record_uncertain_renewal(&mut self, sent: Instant, now: Instant) {
        if let Some(length) = self.length {
            let end = after(sent, length.duration());
            self.ends = Some(self.ends.map_or(end, |known| known.min(end)));
        }
        self.last_answer = now;
    }

    /// What the lease needs at `now` if it is renewed: a full lease again when a third of it has passed.
    pub(super) fn next_action(&self, now: Instant) -> LeaseAction {
        match (self.ends, self.length) {
            (Some(ends), _) if ends <= now => LeaseAction::Ended,
            (Some(_), length) if !self.confirmed => LeaseAction::Due(length),
            (Some(ends), Some(length)) => match ends.checked_sub(length.duration() / 3 * 2) {
                Some(due) if due > now => LeaseAction::At(due),
                _ => LeaseAction::Due(Some(length)),
            },
            (None, _) | (_, None) => LeaseAction::Never,
        }
    }

    /// When to retry a renewal that failed at `now`; never after the end.
    pub(super) fn retry_at(&self, now: Instant) -> Instant {
        // A grant lasts only a moment.
        let length = self.length.filter(|_| self.confirmed).map_or(Duration::from_secs(1), Millis::duration);
        let pause = (length / 20).clamp(Duration::from_millis(1), Duration::from_secs(1));
        let retry = after(now, pause);
        self.ends.map_or(retry, |end| end.min(retry))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn lease(now: Instant) -> Lease {
        Lease::new(Some(Millis::new("lease", 30 * SECOND).unwrap()), Some(30 * SECOND), now, now)
    }

    #[test]
    fn lease_counts_from_before_the_request() {
        let sent = Instant::now();
        let mut lease = Lease::new(None, Some(10 * SECOND), sent, sent + SECOND);
        assert_eq!(lease.ends(), Some(sent + 10 * SECOND));
        assert!(lease.record_status(LeaseStatus::Left(10 * SECOND), sent + 2 * SECOND, sent + 9 * SECOND));
        assert_eq!(lease.ends(), Some(sent + 12 * SECOND));
        assert!(!lease.is_over(sent + 11 * SECOND) && lease.is_over(sent + 12 * SECOND));
        assert!(!lease.record_status(LeaseStatus::No, sent, sent));
    }

    #[test]
    fn full_grant_counts_from_the_report_and_only_while_it_is_recent() {
        let (sent, ms) = (Instant::now(), Duration::from_millis(1));
        let granted = |length, age| Lease::granted_in_full(Millis::new("lease", length).unwrap(), sent, sent + age);
        let lease = granted(30 * SECOND, 25 * ms).unwrap();
        assert!(lease.is_confirmed() && lease.ends() == Some(sent + 30 * SECOND));
        assert!(granted(30 * SECOND, 26 * ms).is_none());
        assert!(granted(SECOND, 10 * ms).is_some() && granted(SECOND, 11 * ms).is_none());
    }

    #[test]
    fn lease_is_renewed_after_a_third_and_later_if_extended() {
        let now = Instant::now();
        let mut lease = lease(now);
        assert_eq!(lease.next_action(now), LeaseAction::At(now + 10 * SECOND));
        assert!(matches!(lease.next_action(now + 10 * SECOND), LeaseAction::Due(_)));
        assert_eq!(lease.next_action(now + 30 * SECOND), LeaseAction::Ended);
        lease.record_status(LeaseStatus::Left(90 * SECOND), now, now);
        assert_eq!(lease.next_action(now), LeaseAction::At(now + 70 * SECOND), "a renewal would cut the extension short");
        lease.record_status(LeaseStatus::Unlimited, now, now);
        assert_eq!(lease.next_action(now), LeaseAction::Never);
    }

    #[test]
    fn failed_renewal_is_retried_soon_and_never_after_the_end() {
        let now = Instant::now();
        let lease = lease(now);
        assert_eq!(lease.retry_at(now + 10 * SECOND), now + 11 * SECOND);
        assert_eq!(lease.retry_at(now + 59 * SECOND / 2), now + 30 * SECOND);
    }

    #[test]
    fn uncertain_renewal_can_only_shorten_the_lease() {
        let now = Instant::now();
        let mut lease = lease(now);
        lease.record_uncertain_renewal(now + 10 * SECOND, now + 11 * SECOND);
        assert_eq!(lease.ends(), Some(now + 30 * SECOND));
        lease.record_status(LeaseStatus::Left(90 * SECOND), now + 11 * SECOND, now + 12 * SECOND);
        lease.record_uncertain_renewal(now + 12 * SECOND, now + 13 * SECOND);
        assert_eq!(lease.ends(), Some(now + 42 * SECOND));
        lease.record_status(LeaseStatus::Unlimited, now + 13 * SECOND, now + 14 * SECOND);
        lease.record_uncertain_renewal(now + 14 * SECOND, now + 15 * SECOND);
        assert_eq!(lease.ends(), Some(now + 44 * SECOND), "it may have one now");
    }

    /// A request to reset the lease or to add to it, whose answer may be lost. Times are in ms.
    #[derive(Debug, Clone)]
    struct Request {
        extend: Option<u64>,
        sent: u64,
        there: u64,
        back: u64,
        fate: Fate,
    }

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Fate {
        Answered,
        AnswerLost,
        NeverMet,
    }

    fn request() -> impl Strategy<Value = Request> {
        let fate = prop_oneof![2 => Just(Fate::Answered), 1 => Just(Fate::AnswerLost), 1 => Just(Fate::NeverMet)];
        let parts = (proptest::option::of(1..100_000_u64), 0..5_000_u64, 0..5_000_u64, 0..5_000_u64, fate);
        parts.prop_map(|(extend, sent, there, back, fate)| Request { extend, sent, there, back, fate })
    }

    proptest! {
        /// Requests overlap, the server serves them in any order or never, and the answers arrive in any order or are lost. The
        /// holder never believes in a later end than the server.
        #[test]
        fn lease_of_the_holder_never_ends_after_that_of_the_store(requests in proptest::collection::vec(request(), 2..5)) {
            let start = Instant::now();
            let at = |ms: u64| start + Duration::from_millis(ms);
            let (mut view, mut end) = (lease(start), at(30_000));
            let mut met: Vec<_> = requests.iter().collect();
            met.sort_by_key(|request| request.sent + request.there);
            let mut heard = Vec::new();
            for request in met {
                let when = request.sent + request.there;
                if request.fate != Fate::NeverMet {
                    end = request.extend.map_or(at(when) + 30 * SECOND, |by| end + Duration::from_millis(by));
                }
                heard.push((when + request.back, request, end - at(when)));
            }
            heard.sort_by_key(|(came, ..)| *came);
            for (came, request, left) in heard {
                let (sent, came) = (at(request.sent), at(came));
                match (request.fate, request.extend) {
                    (Fate::Answered, None) => prop_assert!(view.record_renewal(LeaseStatus::Left(left), sent, came)),
                    (Fate::Answered, Some(_)) => prop_assert!(view.record_status(LeaseStatus::Left(left), sent, came)),
                    (_, None) => view.record_uncertain_renewal(sent, came),
                    // Time that may have been added is not counted on.
                    (_, Some(_)) => {}
                }
            }
            prop_assert!(view.ends().unwrap() <= end);
        }
    }
}
