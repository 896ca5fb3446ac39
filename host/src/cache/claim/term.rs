//! The term of one claim: when it is renewed, until when it lasts, and why it has expired. It has no clock and no store.

use std::time::Duration;

use tokio::time::Instant;

use crate::cache::tags::TAG_LEASE;
use crate::clock::after;
use crate::error::Error;
use crate::util::backoff::back_off;

#[derive(Debug, Default)]
pub(super) struct Term {
    lease: Duration,
    /// From when the store counts the present lease, at the earliest; `None` before the claim is sent.
    began: Option<Instant>,
    /// `None` while a renewal is under way, and after the last one.
    next_renewal: Option<Instant>,
    /// No renewal is sent from this time on, because the caller may never run again; `None`: the caller has its vacancy.
    wanted_until: Option<Instant>,
    /// Whether the last renewal was left out for that reason.
    was_skipped: bool,
    pub(super) reply: Reply,
    /// Until when the store serves the stale value; `None`: no end, or no such value.
    pub(super) stale_until: Option<Instant>,
    /// Whether the last renewal was to put a placeholder in the place of that value.
    is_stale_replaced: bool,
    pub(super) tags_due: Option<Instant>,
    /// How many renewals have failed in a row, and the last error.
    failures: Option<(u32, Error)>,
    /// When a renewal found the claim gone.
    lost_at: Option<Instant>,
    /// Whether it was answered or released.
    pub(super) has_ended: bool,
}

/// What the process knows of the store's reply to the claim.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Reply {
    /// The request may still be on its way.
    #[default]
    Unknown,
    /// A renewal has found the claim at this time.
    Unread(Instant),
    Read,
}

/// A renewal that is to be sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Renewal {
    sent: Instant,
    pub(super) reply: Reply,
    pub(super) serves_stale: bool,
    pub(super) has_tags: bool,
}

impl Term {
    pub(super) fn new(lease: Duration) -> Self {
        Self { lease, ..Self::default() }
    }

    /// Begins the lease, unless it has begun.
    pub(super) fn sent(&mut self, now: Instant) {
        if self.began.is_none() {
            (self.began, self.next_renewal) = (Some(now), Some(after(now, self.lease / 3)));
        }
    }

    pub(super) fn renew_until(&mut self, end: Option<Instant>, now: Instant) {
        self.wanted_until = end;
        if std::mem::take(&mut self.was_skipped) {
            self.next_renewal = Some(now);
        }
    }

    /// When to call [`Term::begin_renewal`].
    pub(super) fn due(&self) -> Option<Instant> {
        let next = self.next_renewal.filter(|_| !self.has_ended)?;
        let others = [self.stale_until.filter(|_| !self.is_stale_replaced), self.tags_due.filter(|_| !self.was_skipped)];
        Some(others.into_iter().flatten().fold(next, Instant::min))
    }

    pub(super) fn begin_renewal(&mut self, now: Instant) -> Option<Renewal> {
        self.next_renewal.take().filter(|_| !self.has_ended)?;
        // Earlier renewals have made the stale value last, so it is replaced in any case.
        let ends_stale = !self.is_stale_replaced && !self.serves_stale(now);
        self.was_skipped = !ends_stale && self.wanted_until.is_some_and(|end| now >= end);
        if self.was_skipped {
            self.next_renewal = self.lasts_until(now).then(|| after(now, self.lease / 3));
            return None;
        }
        let has_tags = self.tags_due.is_some_and(|due| due <= now);
        if has_tags {
            self.tags_due = Some(after(now, TAG_LEASE.duration() / 3));
        }
        self.is_stale_replaced = !self.serves_stale(now);
        Some(Renewal { sent: now, reply: self.reply, serves_stale: !self.is_stale_replaced, has_tags })
    }

    /// `found`: whether the entry had the claim.
    pub(super) fn end_renewal(&mut self, renewal: Renewal, found: Result<bool, Error>, now: Instant, random: u64) {
        self.next_renewal = Some(after(renewal.sent, self.lease / 3));
        match found {
            Ok(true) => {
                (self.began, self.failures) = (Some(renewal.sent), None);
                if self.reply == Reply::Unknown {
                    self.reply = Reply::Unread(now);
                }
            }
            Ok(false) if renewal.reply != Reply::Unknown => (self.lost_at, self.next_renewal) = (Some(now), None),
            // The renewal has a connection of its own, and has overtaken the claim.
            Ok(false) if self.lasts_until(now) => self.began = Some(renewal.sent),
            Ok(false) => {}
            Err(error) => {
                let failures = self.failures.take().map_or(1, |(count, _)| count.saturating_add(1));
                self.next_renewal = Some(after(now, back_off(failures, random).min(self.lease / 3)));
                self.failures = Some((failures, error));
            }
        }
    }

    pub(super) fn serves_stale(&self, now: Instant) -> bool {
        self.stale_until.is_none_or(|end| end > now)
    }

    /// Whether the lease surely runs at this time.
    pub(super) fn lasts_until(&self, time: Instant) -> bool {
        self.began.is_none_or(|began| time < after(began, self.lease))
    }

    /// Why the lease is over; `None` if it runs, or if a write has ended the claim before.
    pub(super) fn expiry(&self, now: Instant) -> Option<String> {
        (!self.lasts_until(self.lost_at.unwrap_or(now))).then(|| match &self.failures {
            Some((_, error)) => format!("its renewal has failed: {error}"),
            None if self.next_renewal.is_none() && !self.was_skipped && self.lost_at.is_none() => {
                "its renewal is still under way".to_owned()
            }
            None => "this process is late: give it more processors or less work, and keep polling its calls".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn renewal_that_overtakes_its_claim_does_not_end_the_renewals() {
        let mut term = Term::new(Duration::from_secs(9));
        term.sent(Instant::now());
        for (reply, goes_on) in [(Reply::Unknown, true); 4].into_iter().chain([(Reply::Read, true), (Reply::Read, false)]) {
            let now = term.due().unwrap();
            let renewal = term.begin_renewal(now).unwrap();
            term.reply = reply;
            term.end_renewal(renewal, Ok(false), now, 0);
            assert_eq!((term.due().is_some(), term.expiry(now)), (goes_on, None));
        }
    }
}
