//! The rates and the answers of rate limiters.

use std::time::Duration;

/// How fast each key of a [`RateLimiter`](crate::RateLimiter) gains units, and how many it can save.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub struct Rate {
    pub(crate) count: u32,
    pub(crate) period: Duration,
    pub(crate) capacity: u32,
}

/// The answer of a [`RateLimiter`](crate::RateLimiter).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "a refusal is no error: look at `allowed`"]
#[non_exhaustive]
pub struct Decision {
    /// Whether the key had the units. A refusal takes none.
    pub allowed: bool,
    /// The whole units that the key has after the call.
    pub remaining: u32,
    /// How long it takes until the key has the units for this cost, rounded up to milliseconds. Zero if the call is allowed.
    pub retry_after: Duration,
    /// How long it takes after the call until the key has its full capacity, rounded up to milliseconds.
    pub full_after: Duration,
}

impl Rate {
    /// `count` units in each `period`, spread evenly. The capacity is `count` too. The period counts in whole milliseconds.
    pub const fn new(count: u32, period: Duration) -> Self {
        Self { count, period, capacity: count }
    }

    /// `count` units in each second.
    pub const fn per_second(count: u32) -> Self {
        Self::new(count, Duration::from_secs(1))
    }

    /// `count` units in each minute.
    pub const fn per_minute(count: u32) -> Self {
        Self::new(count, Duration::from_mins(1))
    }

    /// Sets how many units a key can save, and so spend at once.
    pub const fn capacity(self, capacity: u32) -> Self {
        Self { capacity, ..self }
    }
}

impl Decision {
    /// [`Decision::retry_after`] in whole seconds, rounded up, for the HTTP header `Retry-After`.
    #[must_use]
    pub fn retry_after_seconds(&self) -> u64 {
        crate::time::millis(self.retry_after).div_ceil(1_000)
    }
}
