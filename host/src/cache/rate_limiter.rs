//! Rate limiters. Their keys are under the prefix of a cache, so its grants and quotas apply.

use super::metrics::Operation;
use super::{Cache, Caches, Decision, Pinned, Rate};
use crate::error::{Denied, Error, Invalid};
use crate::names::rate_key;
use crate::rate::{CheckedRate, TakeRequest};

/// What the store keeps for a key, besides the key itself.
const STATE_BYTES: usize = 12;

/// Limits a rate for each key, on all machines together. Cheap to clone.
///
/// ```
/// use bellwether::cache::Rate;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), bellwether::Error> {
/// # let caches = bellwether::Caches::new(std::sync::Arc::new(bellwether::store::memory::MemoryStore::new()));
/// let logins = caches.rate_limiter("logins", Rate::per_minute(5))?;
/// assert_eq!(logins.take("user:42", 4).await?.remaining, 1);
/// assert!(!logins.take("user:42", 5).await?.allowed);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[doc(alias("token bucket", "GCRA", "throttle"))]
pub struct RateLimiter {
    cache: Cache,
    rate: CheckedRate,
}

/// The rate in the settings of a cache.
#[derive(Debug, Clone, Copy)]
pub(super) struct RateSetting {
    pub(super) default: Option<Rate>,
    pub(super) is_pinned: bool,
}

impl Caches {
    /// Opens a rate limiter in the cache with this name. `None` is the [platform's rate](super::CacheSettings::rate). Does not access
    /// the store.
    ///
    /// Each rate has its own keys, and all versions of the cache share them. They are no entries, but [`Cache::clear`] resets them.
    /// A key expires when it is full again, whatever the cache's `expire` and `max_expire` are.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid name, and for a rate that is invalid or missing. [`Error::Denied`] if the platform pins another rate.
    pub fn rate_limiter(&self, name: &str, rate: impl Into<Option<Rate>>) -> Result<RateLimiter, Error> {
        self.cache(name).open()?.rate_limiter(rate.into())
    }
}

impl Cache {
    pub(super) fn rate_limiter(&self, own: Option<Rate>) -> Result<RateLimiter, Error> {
        let RateSetting { default, is_pinned } = self.inner.rate;
        if let Some(own) = own.filter(|own| is_pinned && Some(*own) != default) {
            let pinned = default.map_or_else(|| "none".to_owned(), |rate| rate.to_string());
            return Err(Denied::Pinned { part: Pinned::Rate.name(), pinned, wish: own.to_string() }.into());
        }
        if self.inner.pipeline.has_foreign_keys() {
            return Err(
                Invalid::Rate { why: "cannot be kept among another program's keys: use a cache without `key_prefixes`" }.into()
            );
        }
        let rate = own.or(default).ok_or(Invalid::Rate { why: "is missing: give one, or set `rate` for this cache" })?;
        Ok(RateLimiter { cache: self.clone(), rate: rate.check()? })
    }
}

impl RateLimiter {
    /// Takes `cost` units from a key if it has them, in one round trip. A key begins with its full capacity. A cost of 0 is always allowed.
    ///
    /// # Errors
    /// [`Invalid::Cost`] for a cost above the capacity, [`Error::Invalid`] and [`Error::Limit`] for an invalid key, and
    /// [`Error::Unavailable`]. The request is never sent twice: see [`Error::may_have_happened`].
    pub async fn take(&self, key: &str, cost: u32) -> Result<Decision, Error> {
        let Self { cache, rate } = self;
        let take = async {
            let (request, key) = (rate.request(cost)?, self.stored_key(key)?);
            let decide = async { Ok(rate.decision(request, cache.inner.store.take(&key, &request).await?)) };
            let decision = cache.maybe_writing(key.len() + STATE_BYTES, decide, |decision| decision.allowed && cost > 0).await?;
            cache.inner.metrics.takes[usize::from(decision.allowed)].count(1);
            Ok(decision)
        };
        cache.timed(Operation::Take, take).await
    }

    /// Decides as [`RateLimiter::take`] would, and takes nothing. Callers that peek at the same time can all be allowed.
    ///
    /// # Errors
    /// As [`RateLimiter::take`].
    pub async fn peek(&self, key: &str, cost: u32) -> Result<Decision, Error> {
        let Self { cache, rate } = self;
        let peek = async {
            let request = TakeRequest { cost: 0, ..rate.request(cost)? };
            let backlog = cache.inner.store.take(&self.stored_key(key)?, &rate.request(0)?).await.map_err(Error::not_written)?;
            Ok(rate.decision(request, backlog))
        };
        cache.timed(Operation::Peek, peek).await
    }

    /// Gives a key its full capacity.
    ///
    /// # Errors
    /// As [`RateLimiter::take`].
    pub async fn reset(&self, key: &str) -> Result<(), Error> {
        let reset = async { self.cache.inner.store.ensure_deleted(&[self.stored_key(key)?]).await.map(drop) };
        self.cache.timed(Operation::Reset, reset).await
    }

    /// The decision about a key that has its full capacity.
    pub(super) fn when_full(&self) -> Result<Decision, Error> {
        Ok(self.rate.decision(self.rate.request(0)?, 0))
    }

    fn stored_key(&self, key: &str) -> Result<String, Error> {
        let pipeline = &self.cache.inner.pipeline;
        pipeline.check_key(key, None)?;
        Ok(rate_key(&pipeline.key_prefix, self.rate, key))
    }
}
