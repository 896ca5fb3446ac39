//! Serves callers while the store is unavailable: from old copies in this process, or by computing values that are not stored.

use std::time::Duration;

use bytes::Bytes;

use super::Cache;
use super::faults::{is_full, is_outage};
use super::near::NearCache;
use crate::error::Error;

/// What a cache does while its store is unavailable or an entry cannot be read, and how long readers wait for a refresh.
/// [`CacheSettings`](super::CacheSettings) describe the parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, educe::Educe)]
#[educe(Default)]
pub(crate) struct OutageRules {
    #[educe(Default = true)]
    pub(crate) computes: bool,
    #[educe(Default = true)]
    pub(crate) replaces_unreadable: bool,
    pub(crate) stale_copies: Duration,
    pub(crate) soft_timeout: Duration,
    #[educe(Default = Duration::from_mins(5))]
    pub(crate) refresh_timeout: Duration,
}

impl OutageRules {
    /// How old a copy can be that is served in place of the store; `None` if none is.
    pub(super) fn max_copy_age(self) -> Option<Duration> {
        Some(self.stale_copies).filter(|age| !age.is_zero())
    }
}

impl Cache {
    /// A copy in this process that can be served in place of the entry, after the store failed with `error`.
    pub(super) fn outage_copy(&self, near: &NearCache, key: &str, error: &Error) -> Option<Bytes> {
        // A store that is full can still be read.
        if !is_outage(error) || is_full(error) {
            return None;
        }
        let value = near.get_old(key, self.inner.outage.max_copy_age()?)?;
        self.warn_without_store(error);
        self.inner.metrics.outage_copies.count(1);
        Some(value)
    }
}
