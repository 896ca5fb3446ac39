//! The arithmetic of rate limits: the generic cell rate algorithm (GCRA), in whole numbers.
//!
//! The state of a key is its *backlog*: the time until it has its full capacity again. Times are counted in *ticks*, of which a
//! microsecond has as many as the rate's count. So one unit is a whole number of ticks at every rate, and nothing drifts.

use std::time::Duration;

use crate::clock::{MAX_TIME, Millis};
use crate::error::Invalid;

/// How fast each key of a [`RateLimiter`](crate::cache::RateLimiter) gains units, and how many it can save.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[must_use]
#[display("{} in {:?} with a capacity of {}", self.count, self.period, self.capacity)]
pub struct Rate {
    count: u32,
    period: Duration,
    capacity: u32,
}

/// The answer of a [`RateLimiter`](crate::cache::RateLimiter).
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

/// A rate that can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CheckedRate {
    pub(crate) count: u32,
    pub(crate) period: Millis,
    pub(crate) capacity: u32,
}

/// A request to add to the backlog of a key, which is the time until the key has its full capacity again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TakeRequest {
    /// The ticks of one microsecond, at least 1.
    pub ticks: u32,
    /// The ticks to add.
    pub cost: u128,
    /// The largest backlog to which they are added.
    pub tolerance: u128,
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

    pub(crate) fn check(self) -> Result<CheckedRate, Invalid> {
        let rate = CheckedRate { count: self.count, period: Millis::new("period", self.period)?, capacity: self.capacity };
        if rate.count == 0 || rate.capacity == 0 {
            return Err(Invalid::Rate { why: "has a count or a capacity of 0: give at least 1" });
        }
        // This also keeps all numbers exact in Lua.
        if rate.ticks(rate.capacity) > MAX_TIME.as_micros() * u128::from(rate.count) {
            return Err(Invalid::Rate {
                why: "needs over 100 years to fill its capacity: raise the count, or lower the capacity",
            });
        }
        Ok(rate)
    }
}

impl Decision {
    /// [`Decision::retry_after`] in whole seconds, rounded up, for the HTTP header `Retry-After`.
    #[must_use]
    pub fn retry_after_seconds(&self) -> u64 {
        crate::clock::millis(self.retry_after).div_ceil(1_000)
    }
}

impl CheckedRate {
    pub(crate) fn request(self, cost: u32) -> Result<TakeRequest, Invalid> {
        let rest = self.capacity.checked_sub(cost).ok_or(Invalid::Cost { cost, capacity: self.capacity })?;
        Ok(TakeRequest { ticks: self.count, cost: self.ticks(cost), tolerance: self.ticks(rest) })
    }

    /// What the store has decided for a key that had this backlog.
    pub(crate) fn decision(self, request: TakeRequest, backlog: u128) -> Decision {
        let allowed = backlog <= request.tolerance;
        let after = if allowed { backlog + request.cost } else { backlog };
        Decision {
            allowed,
            remaining: u32::try_from(self.ticks(self.capacity).saturating_sub(after) / self.ticks(1)).unwrap_or(self.capacity),
            retry_after: self.time(backlog.saturating_sub(request.tolerance)),
            full_after: self.time(after),
        }
    }

    /// The time until a backlog has shrunk by this much.
    fn time(self, ticks: u128) -> Duration {
        Duration::from_millis(u64::try_from(ticks.div_ceil(u128::from(self.count) * 1_000)).unwrap_or(u64::MAX))
    }

    /// The time in which a key gains this many units.
    fn ticks(self, units: u32) -> u128 {
        self.period.duration().as_micros() * u128::from(units)
    }
}
