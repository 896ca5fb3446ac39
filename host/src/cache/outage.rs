//! Serves callers while the store is away: from old copies in this process, or by computing values that are not stored.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::claim::in_process::{ComputeOutcome, ComputePermit};
use super::read::long_wait::EntryWaiter;
use super::read::lookup::{Lookup, is_endless};
use super::{Cache, Found, Vacancy};
use crate::error::{Error, Invalid, Limit, StageFault};
use crate::fallback::Fallback;
use crate::long_wait::watch;

/// What a cache does while its store is unavailable or an entry cannot be read, and how long readers wait for a refresh.
/// [`CacheSettings`](super::CacheSettings) describe the parts.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resilience {
    pub(crate) computes: bool,
    pub(crate) replaces_unreadable: bool,
    pub(crate) stale_copies: Duration,
    pub(crate) soft_timeout: Duration,
    pub(crate) refresh_timeout: Duration,
}

impl Default for Resilience {
    fn default() -> Self {
        Self {
            computes: true,
            replaces_unreadable: true,
            stale_copies: Duration::ZERO,
            soft_timeout: Duration::ZERO,
            refresh_timeout: Duration::from_mins(5),
        }
    }
}

impl Resilience {
    /// How old a copy can be that is served in place of the store; `None` if none is.
    pub(super) fn max_copy_age(self) -> Option<Duration> {
        Some(self.stale_copies).filter(|age| !age.is_zero())
    }

    pub(super) fn replaces_unreadable(self) -> bool {
        self.replaces_unreadable
    }

    pub(super) fn soft(self) -> Duration {
        self.soft_timeout
    }

    pub(super) fn longest_refresh(self) -> Duration {
        self.refresh_timeout
    }
}

/// Whether an error means that the store cannot be used at the moment. The reason does not matter: passwords, permissions and
/// certificates change under a running service, too.
pub(super) fn is_outage(error: &Error) -> bool {
    matches!(error, Error::Unavailable(_)) || is_full(error)
}

/// Whether the call itself is wrong, whatever the state of the cache. Computing the value would hide that.
pub(super) fn is_mistake(error: &Error) -> bool {
    match error {
        Error::Invalid(invalid) => !matches!(invalid, Invalid::ForeignKey { .. } | Invalid::NotYet { .. }),
        error => is_refusal(error),
    }
}

/// Whether the caller is not served, although nothing is wrong with the store or the entry.
pub(super) fn is_refusal(error: &Error) -> bool {
    match error {
        // A value that cannot be written can still be computed and returned.
        Error::Limit(Limit::Quota(quota)) => quota.setting != "write_bytes",
        Error::Stage(stage) => matches!(stage.why, StageFault::Removed),
        error => matches!(error, Error::Denied(_)),
    }
}

/// Whether the store answers reads but has no memory left for writes.
fn is_full(error: &Error) -> bool {
    matches!(error, Error::Limit(Limit::StoreFull { .. }))
}

impl Cache {
    /// Looks an entry up in this process alone, because of `error`.
    pub(super) async fn lookup_without_store<T>(
        &self,
        lookup: Lookup<'_>,
        error: Error,
        read: &impl Fn(Bytes) -> Result<T, Error>,
    ) -> Result<Found<T>, Error> {
        if let Some(Ok(value)) = self.outage_copy(lookup.key, &error).map(read) {
            return Ok(Found::Hit(value));
        }
        self.allow_without_store(lookup.wait, error)?;
        self.refuse_recursion(lookup.key, lookup.name)?;
        let join = pin!(self.inner.in_process.join(lookup.key));
        let joined = tokio::select! {
            biased;
            closed = self.inner.store.closed() => return Err(closed),
            joined = watch(EntryWaiter::in_process(self, lookup.name), Instant::now(), join) => joined,
        };
        Ok(match joined {
            Ok(permit) => self.unclaimed(permit),
            Err(ComputeOutcome::Value(value)) => match read(value) {
                Ok(value) => {
                    self.inner.metrics.computed_without_store();
                    Found::Hit(value)
                }
                // The other caller has another type.
                Err(_) => self.unclaimed(self.inner.in_process.unshared(lookup.key)),
            },
            Err(ComputeOutcome::Unshareable) => self.unclaimed(self.inner.in_process.unshared(lookup.key)),
            Err(ComputeOutcome::Failed(why)) => Found::Failed(why),
        })
    }

    /// Has the caller compute a value whose entry has no name, because of `error`. Without a name, nobody can share it.
    pub(super) fn lookup_without_key<T>(&self, wait: Duration, error: Error) -> Result<Found<T>, Error> {
        if is_mistake(&error) {
            return Err(error);
        }
        self.allow_without_store(wait, error)?;
        Ok(self.unclaimed(self.inner.in_process.unshared("")))
    }

    /// Returns the error, unless the caller needs a value in any case and may compute it.
    pub(super) fn allow_without_store(&self, wait: Duration, error: Error) -> Result<(), Error> {
        if !is_endless(wait) || !self.inner.resilience.computes {
            return Err(error);
        }
        self.warn_without_store(&error);
        Ok(())
    }

    pub(super) fn unclaimed<T>(&self, permit: ComputePermit) -> Found<T> {
        Fallback::ComputeWithoutStore.count();
        self.inner.metrics.computed_without_store();
        Found::Vacant(Vacancy::without_claim(self.clone(), permit))
    }

    /// A copy in this process that can be served in place of the entry, after the store failed with `error`.
    pub(super) fn outage_copy(&self, key: &str, error: &Error) -> Option<Bytes> {
        // A store that is full can still be read.
        if !is_outage(error) || is_full(error) {
            return None;
        }
        let value = self.near_cache()?.get_old(key, self.inner.resilience.max_copy_age()?)?;
        self.warn_without_store(error);
        self.inner.metrics.outage_copy();
        Some(value)
    }
}
