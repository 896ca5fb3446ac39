//! What only the HTTP cache needs of a cache.

use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::{Cache, CacheBuilder, Caches, Key, Pinned, StageChoice, Vacancy};
use crate::error::{Error, Limit};

impl Caches {
    /// Begins to open a cache of responses.
    pub(crate) fn responses(&self, name: &str) -> CacheBuilder {
        // Responses know for how long they can be served when they are stale. Without a version, an invalidation reaches the responses
        // of all releases.
        let (cache, policy) = (self.cache(name).version("").herd(None).serializer("cbor"), self.policy_of(name));
        if self.meant_compressor(name).is_none() {
            // Most responses are compressed already, or small.
            return cache.compressor(StageChoice::None);
        }
        if policy.pins(Pinned::ReadsCompressors) || policy.named.is_some_and(|own| own.reads_compressors.is_some()) {
            return cache;
        }
        // Other releases store responses without a compressor, whatever the settings say.
        let mut reads = policy.enveloped(|it| it.reads_compressors.clone()).unwrap_or_default();
        if !reads.contains(&StageChoice::None) {
            reads.push(StageChoice::None);
        }
        cache.reads_compressors(reads)
    }
}

impl Cache {
    /// Claims an entry even if it has a fresh value, for a computation that began at `began`. `None` if another caller is computing
    /// it.
    pub(crate) async fn claim_early(&self, key: &str, content: Option<&[u8]>, began: Instant) -> Result<Option<Vacancy>, Error> {
        let key = self.stored_key((key, self.parse_content(content)?.as_ref())).await?;
        Ok(self.claim_at_once(&key, u64::MAX).await?.map(|vacancy| vacancy.begun_at(began)))
    }

    /// Deletes an entry even if the tenant's requests are spent, for a caller that could not report the refusal.
    pub(crate) async fn delete_without_charge(&self, key: Key<'_>) -> Result<bool, Error> {
        self.delete_in(&self.inner.store.prepaid(), key).await
    }

    /// Starts a task that [`Caches::wait_idle`] waits for. Without a runtime, the task is dropped.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Ok(runtime) = Handle::try_current() {
            self.inner.ongoing.claims.background.spawn(task, &runtime);
        }
    }

    /// How long an entry is kept that asks for this time.
    pub(crate) fn within_max_expire(&self, time: Duration) -> Duration {
        self.inner.expiry.within_max(time)
    }

    /// Whether to log an error. A tenant with a spent quota would otherwise log one for each request.
    pub(crate) fn is_warning_due(&self, error: &Error) -> bool {
        let repeats = matches!(error, Error::Denied(_) | Error::Limit(Limit::Quota(_)));
        !repeats || self.inner.warnings.without_store.record().is_some()
    }

    /// The store's clock, in milliseconds since 1970.
    pub(crate) fn store_now(&self) -> u64 {
        self.inner.store.now()
    }
}
