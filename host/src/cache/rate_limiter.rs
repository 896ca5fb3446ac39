//! Rate limiters. Their keys are under the prefix of a cache, so its grants and quotas apply.

use super::metrics::Operation;
use super::{Cache, Caches, Decision, Pinned, Rate};
use crate::error::{Denied, Error, Invalid};
use crate::names::rate_key;
use crate::rate::CheckedRate;

/// What the store keeps for a key, besides the key itself.
pub(super) const STATE_BYTES: usize = 12;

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
    /// Takes `cost` units from a key if it has them, in one round trip. A key begins with its full capacity. A cost of 0 only asks.
    ///
    /// # Errors
    /// [`Invalid::Cost`] for a cost above the capacity, [`Error::Invalid`] and [`Error::Limit`] for an invalid key, and
    /// [`Error::Unavailable`]. The request is never sent twice: see [`Error::may_have_happened`].
    pub async fn take(&self, key: &str, cost: u32) -> Result<Decision, Error> {
        let (Self { cache, rate }, inner) = (self, &*self.cache.inner);
        let take = async {
            let request = rate.request(cost)?;
            inner.pipeline.check_key(key, None)?;
            let key = rate_key(&inner.pipeline.key_prefix, *rate, key);
            cache.count_bytes(std::iter::once(key.len() + STATE_BYTES))?;
            let decision = rate.decision(request, inner.store.take(&key, &request).await?);
            inner.metrics.taken(decision.allowed);
            Ok(decision)
        };
        cache.timed(Operation::Take, take).await
    }
}
