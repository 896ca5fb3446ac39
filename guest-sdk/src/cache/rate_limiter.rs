//! Rate limiters.

use std::time::Duration;

use super::Cache;
use crate::imports::asynchronous::{argument, cache as wit};
use crate::time::millis;
use crate::{Decision, Rate, Result};

/// Limits a rate for each key, on all machines together.
///
/// ```
/// # use bellwether_guest::{Rate, RateLimiter, Result};
/// # async fn example() -> Result<()> {
/// let decision = RateLimiter::open("logins", Rate::per_minute(5))?.take("user:42", 1).await?;
/// if !decision.allowed {
///     println!("try again in {} seconds", decision.retry_after_seconds());
/// }
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct RateLimiter {
    cache: Cache,
    rate: Option<Rate>,
}

impl RateLimiter {
    /// Opens a rate limiter in the cache with this name, whose grant it needs. `None` is the platform's rate for that cache. Each rate has
    /// its own keys. Does not access the store.
    ///
    /// # Errors
    /// As [`Cache::open`]. The rate is checked by [`RateLimiter::take`].
    pub fn open(name: &str, rate: impl Into<Option<Rate>>) -> Result<Self> {
        Ok(Self { cache: Cache::open(name)?, rate: rate.into() })
    }

    /// Takes `cost` units from a key if it has them. A key begins with its full capacity. A cost of 0 is always allowed.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid) for a cost above the capacity, and for a rate that is invalid or missing;
    /// [`Error::Denied`](crate::Error::Denied) if the platform pins another rate; [`Error::Unavailable`](crate::Error::Unavailable).
    pub async fn take(&self, key: impl AsRef<str>, cost: u32) -> Result<Decision> {
        self.limit(key.as_ref(), wit::LimitAction::Take(cost)).await
    }

    /// Decides as [`RateLimiter::take`] would, and takes nothing. Callers that peek at the same time can all be allowed.
    ///
    /// # Errors
    /// As [`RateLimiter::take`].
    pub async fn peek(&self, key: impl AsRef<str>, cost: u32) -> Result<Decision> {
        self.limit(key.as_ref(), wit::LimitAction::Peek(cost)).await
    }

    /// Gives a key its full capacity.
    ///
    /// # Errors
    /// As [`RateLimiter::take`].
    pub async fn reset(&self, key: impl AsRef<str>) -> Result<()> {
        self.limit(key.as_ref(), wit::LimitAction::Reset).await.map(drop)
    }

    async fn limit(&self, key: &str, action: wit::LimitAction) -> Result<Decision> {
        let rate = self.rate.map(|Rate { count, period, capacity }| wit::Rate { count, period: millis(period), capacity });
        let options = wit::TakeOptions { rate, extension: None };
        let wit::LimitOutcome { decision, full_after } = self.cache.inner.limit(key.into(), action, argument!(options)).await?;
        let [retry_after, full_after] = [decision.retry_after, full_after].map(Duration::from_millis);
        Ok(Decision { allowed: decision.allowed, remaining: decision.remaining, retry_after, full_after })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn rate_limiter_admits_its_capacity() {
        let limiter = RateLimiter::open("logins", Rate::new(1, Duration::from_hours(1)).capacity(3)).unwrap();
        crate::testing::block_on(async {
            assert_eq!(
                limiter.take("a", 2).await,
                Ok(Decision { allowed: true, remaining: 1, retry_after: Duration::ZERO, full_after: Duration::from_hours(2) })
            );
            let refusal = limiter.take("a", 2).await.unwrap();
            assert!(!refusal.allowed && (3_500..=3_600).contains(&refusal.retry_after_seconds()), "{refusal:?}");
            assert!(matches!(limiter.take("a", 4).await, Err(crate::Error::Invalid(_))));
            assert!(limiter.peek("a", 1).await.unwrap().allowed && !limiter.peek("a", 2).await.unwrap().allowed);
            limiter.reset("a").await.unwrap();
            assert_eq!(limiter.peek("a", 3).await.unwrap().remaining, 3);
        });
    }
}
