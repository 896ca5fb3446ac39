//! Durations and deadlines: whole milliseconds, bounded, and without overflow.
//!
//! Nothing here reads a clock: the caller passes the current instant. Instants are tokio's, so tests can pause them.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::Invalid;

/// The longest lease, expiry or pause: 100 years. Redis counts in signed 64-bit milliseconds since 1970.
pub const MAX_TIME: Duration = Duration::from_hours(100 * 366 * 24);

/// A checked duration: whole milliseconds, from 1 ms to 100 years.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Millis(Duration);

impl Millis {
    /// Checks a duration, and cuts off fractions of a millisecond. `what` names it in the error: `lease`, `retry`, `expire` …
    ///
    /// # Errors
    /// [`Invalid::TooShort`] under 1 ms, [`Invalid::TooLong`] over 100 years.
    pub fn new(what: &'static str, given: Duration) -> Result<Self, Invalid> {
        if given > MAX_TIME {
            return Err(Invalid::TooLong { what, given });
        }
        let whole = Duration::from_millis(millis(given));
        if whole.is_zero() {
            return Err(Invalid::TooShort { what });
        }
        Ok(Self(whole))
    }

    /// This many seconds, at least one.
    pub(crate) const fn seconds(count: u32) -> Self {
        Self(Duration::from_secs(if count == 0 { 1 } else { count as u64 }))
    }

    /// The duration as a [`Duration`].
    #[must_use]
    pub const fn duration(self) -> Duration {
        self.0
    }

    /// The duration in milliseconds, at least 1.
    #[must_use]
    pub fn millis(self) -> u64 {
        millis(self.0)
    }
}

/// How long an acquire waits for a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Wait {
    /// It does not wait: there is one attempt.
    #[default]
    None,
    /// At most this long.
    UpTo(Duration),
    /// Until it has the lock.
    Forever,
}

impl Wait {
    /// When a wait that begins at `now` ends; `None` for never.
    #[must_use]
    pub fn deadline(self, now: Instant) -> Option<Instant> {
        match self {
            Self::None => Some(now),
            Self::UpTo(time) => Some(after(now, time)),
            Self::Forever => None,
        }
    }
}

/// A duration in whole milliseconds, rounded down and saturating.
#[must_use]
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A duration in whole microseconds, rounded down and saturating.
#[must_use]
pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// `now + time`, with `time` limited to [`MAX_TIME`].
#[must_use]
pub fn after(now: Instant, time: Duration) -> Instant {
    now.checked_add(time.min(MAX_TIME)).unwrap_or(now)
}
