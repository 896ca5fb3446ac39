//! Counts the faults that a cache hides from its callers, and logs them from time to time.

#[cfg(any(test, feature = "component"))]
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::Cache;
use super::claim::lease::ClaimLease;
use super::faults::{is_outage, is_refusal};
use crate::envelope::EntryHeader;
use crate::error::Error;
use crate::store::Watch;
use crate::telemetry::fallback::Fallback;
use crate::telemetry::long_wait::MentionedNames;
use crate::util::lock;

/// The shortest time between two warnings of one kind.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// How much later than the reply to a poll a notification can arrive, as it has a connection of its own.
const NOTIFICATION_DELAY: Duration = Duration::from_secs(2);

/// A reply that waits for its caller for this long shows that the process is late.
const LATE: Duration = Duration::from_secs(1);

/// The most names for which one kind of warning is logged. Guests choose the names.
#[cfg(any(test, feature = "component"))]
const MAX_NAMES: usize = 100;

/// Limits the warnings of all caches of a store, or of one tenant, so that its faults do not hide those of others.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    pub(super) without_store: RateLimit,
    unreadable: RateLimit,
    not_stored: RateLimit,
    late: RateLimit,
    overdue: RateLimit,
    expired: RateLimit,
    pub(super) long_waits: MentionedNames,
    /// The buckets of which the log has said that they leave out a compressor.
    #[cfg(any(test, feature = "component"))]
    pub(super) buckets: OncePerName,
    /// The tenants and caches of which the log has said that they lack a key of the platform.
    #[cfg(feature = "component")]
    pub(super) replaced_keys: OncePerName,
    /// For outages, which all tenants have at once.
    of_store: Option<Arc<Self>>,
}

/// When the last warning was logged, and how many events there have been since.
#[derive(Debug, Default)]
pub(super) struct RateLimit(Mutex<(Option<Instant>, u64)>);

/// The names for which a warning was logged.
#[cfg(any(test, feature = "component"))]
#[derive(Debug, Default)]
pub(super) struct OncePerName(Mutex<BTreeSet<String>>);

impl Warnings {
    pub(super) fn for_tenant(self: &Arc<Self>) -> Arc<Self> {
        Arc::new(Self { of_store: Some(Arc::clone(self)), ..Self::default() })
    }

    fn about(&self, error: &Error) -> &Self {
        self.of_store.as_deref().filter(|_| is_outage(error)).unwrap_or(self)
    }
}

impl RateLimit {
    /// Counts an event. If a warning is due, returns the number of events that it stands for.
    pub(super) fn record(&self) -> Option<u64> {
        let (logged_at, events) = &mut *lock(&self.0);
        *events += 1;
        if logged_at.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            return None;
        }
        *logged_at = Some(Instant::now());
        Some(std::mem::take(events))
    }
}

#[cfg(any(test, feature = "component"))]
impl OncePerName {
    pub(super) fn is_first(&self, name: &str) -> bool {
        let mut named = lock(&self.0);
        named.len() < MAX_NAMES && named.insert(name.to_owned())
    }
}

impl Cache {
    pub(super) fn warn_without_store(&self, error: &Error) {
        if let Some(reads) = self.inner.warnings.about(error).without_store.record() {
            let (tenant, cache) = (self.tenant(), self.name());
            tracing::warn!(tenant, cache, reads, %error, "the cache cannot be used: serving old copies, and computing values without storing them");
        }
    }

    pub(super) fn count_unreadable(&self, error: &Error) {
        if is_refusal(error) {
            return;
        }
        Fallback::UnreadableEntry.count();
        if let Some(reads) = self.inner.warnings.about(error).unreadable.record() {
            let (tenant, cache) = (self.tenant(), self.name());
            tracing::warn!(tenant, cache, reads, %error, "an entry cannot be read: its value is computed again");
        }
    }

    /// Leaves out the error of the read, whose advice to delete the entry would destroy the counter.
    pub(super) fn count_kept_counter(&self, key: &str) {
        Fallback::UnreadableEntry.count();
        if let Some(reads) = self.inner.warnings.unreadable.record() {
            tracing::warn!(
                tenant = self.tenant(),
                cache = self.name(),
                key,
                reads,
                "a lookup cannot read a counter, so the counter stays and the computed value is not stored: read it as an integer of 64 bits with the serializer that wrote it, or give the value another key"
            );
        }
    }

    /// `unread`: for how long the reply to a claim has waited for its caller.
    pub(super) fn warn_if_late(&self, unread: Duration) {
        if let Some(claims) = (unread >= LATE).then(|| self.inner.warnings.late.record()).flatten() {
            let (tenant, cache) = (self.tenant(), self.name());
            tracing::warn!(
                tenant,
                cache,
                claims,
                ?unread,
                "this process is late to read the replies to its claims: give it more processors or less work, and move blocking calls to `spawn_blocking`"
            );
        }
    }

    /// Counts a claim if its lease is over. `effect`: what that means for the caller.
    pub(super) fn count_if_expired(&self, lease: &ClaimLease, effect: &str) {
        let Some(why) = lease.expiry() else { return };
        Fallback::ExpiredClaim.count();
        if let Some(claims) = self.inner.warnings.expired.record() {
            tracing::warn!(tenant = self.tenant(), cache = self.name(), claims, why, "a claim has expired, so {effect}");
        }
    }

    /// `key` is the caller's.
    pub(super) fn count_overdue(&self, key: &str) {
        Fallback::MaxWait.count();
        if let Some(values) = self.inner.warnings.overdue.record() {
            let (tenant, cache) = (self.tenant(), self.name());
            tracing::warn!(
                tenant,
                cache,
                key,
                values,
                "another caller's computation takes longer than `max_wait`: computing the value here, without storing it"
            );
        }
    }

    pub(super) fn count_not_stored(&self, error: &Error) {
        Fallback::NotStored.count();
        if let Some(values) = self.inner.warnings.about(error).not_stored.record() {
            tracing::warn!(tenant = self.tenant(), cache = self.name(), values, %error, "a computed value is not stored");
        }
    }
}

/// Counts an entry that a waiter found after a pause, unless its notification is only a little slower.
pub(super) fn count_poll(stored: &Bytes, subscription: Option<Watch>) {
    // A plain set sends no notification, so none was lost.
    if EntryHeader::read(stored).is_none_or(|header| header.took == 0) {
        return;
    }
    let (Some(mut watch), Ok(runtime)) = (subscription, Handle::try_current()) else { return Fallback::CachePoll.count() };
    runtime.spawn(async move {
        if timeout(NOTIFICATION_DELAY, watch.next()).await.is_err() {
            Fallback::CachePoll.count();
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn warning_stands_for_all_events_since_the_last() {
        let limit = RateLimit::default();
        assert_eq!([(); 3].map(|()| limit.record()), [Some(1), None, None]);
        tokio::time::advance(LOG_INTERVAL).await;
        assert_eq!(limit.record(), Some(3));
    }
}
