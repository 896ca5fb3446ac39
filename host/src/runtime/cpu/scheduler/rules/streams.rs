//! What a guest's queue knows of its streams: requests without a deadline that do most of their work after their response has begun.
//!
//! No time limit bounds that work, so it is no backlog. It still must not starve other requests, or grow until no stream ends.

use std::time::Duration;

use super::{MOMENT, PATIENCE, Time};

/// How far the streams or the other calls can get ahead in the line.
const LEAD: Duration = MOMENT.saturating_mul(4);

#[derive(Debug, Default)]
pub(super) struct Streams {
    /// The time that the line has given to streams, and to other calls.
    own_time: Duration,
    other_time: Duration,
    /// When the streams that were admitted would end, one after the other.
    promised_until: Time,
    /// How long those in the queue still need. The others are pausing.
    queued: Duration,
    /// Clients give up their streams after this time. `None` once the streams have caught up.
    patience: Option<Duration>,
    /// The time of the most expensive stream since clients gave up. Refusals keep such streams out of the queue, so the queue cannot tell it.
    longest: Duration,
}

impl Streams {
    /// Whether streams come before the other calls in the line. Both get half of its time.
    pub(super) fn are_next(&self) -> bool {
        self.own_time <= self.other_time
    }

    pub(super) fn charge(&mut self, is_stream: bool, used: Duration) {
        let (charged, other) =
            if is_stream { (&mut self.own_time, &mut self.other_time) } else { (&mut self.other_time, &mut self.own_time) };
        *charged += used;
        *other = charged.saturating_sub(LEAD).max(*other);
    }

    pub(super) fn set_queued(&mut self, time: Duration) {
        self.queued = time;
    }

    /// Whether the queue has more work of streams than a person waits for. Round robin would then end none of them for long.
    pub(super) fn are_standing(&self) -> bool {
        self.queued > PATIENCE
    }

    /// A client has given up a stream that was waiting for threads, `after` this time. Below the capacity, that changes nothing.
    pub(super) fn count_loss(&mut self, after: Duration, now: Time) {
        if self.wait(now) > after.max(PATIENCE / 2) {
            (self.patience, self.promised_until) = (Some(after), now + after.min(PATIENCE));
        }
    }

    /// Whether a new stream is admitted, which takes the guest for this `time`.
    pub(super) fn admit(&mut self, time: Duration, now: Time) -> bool {
        let wait = self.wait(now);
        self.patience.take_if(|_| wait.is_zero());
        self.longest = if self.patience.is_some() { self.longest.max(time) } else { time };
        // A stream also pauses and shares its time. With a third of the patience, clients still give up.
        let admits = time <= self.longest / 4 || self.patience.is_none_or(|patience| wait <= patience / 4);
        // Cancelled streams have made the promise too long. A stream that pauses for longer than this is a feed.
        let latest = now + self.queued + PATIENCE;
        self.promised_until = (self.promised_until.max(now) + time * admits.into()).min(latest);
        admits
    }

    fn wait(&self, now: Time) -> Duration {
        self.promised_until.saturating_sub(now).max(self.queued)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn streams_that_were_cancelled_long_ago_cause_no_refusal() {
        let mut streams = Streams::default();
        assert!((0..1_000).all(|_| streams.admit(SECOND, Time::ZERO)));
        streams.count_loss(SECOND, 60 * SECOND);
        assert!(streams.admit(SECOND, 60 * SECOND));
    }
}
