//! Deletes entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::cache::budget::metered_store::MeteredStore;
use crate::cache::deletions::{Deletion, Matching};
use crate::cache::metrics::Operation;
use crate::cache::{Cache, Key};
use crate::error::{Error, StageKind};
use crate::glob::Glob;
use crate::names::is_rate_key;
use crate::store::swept::Swept;

impl Cache {
    /// Deletes an entry. Returns false if there was none; one that was invalidated by a tag can still count.
    ///
    /// If an outage fails the call, or if it is dropped, this process repeats the deletion: in the background, and before it reads or
    /// writes the entry again. The error then [may have happened](Error::may_have_happened). The other deletions do the same.
    ///
    /// # Errors
    /// As [`Cache::exists`].
    pub async fn delete(&self, key: impl Into<Key<'_>>) -> Result<bool, Error> {
        self.delete_in(&self.inner.store, key.into()).await
    }

    pub(in crate::cache) async fn delete_in(&self, store: &MeteredStore, key: Key<'_>) -> Result<bool, Error> {
        let delete = async {
            let key = [self.stored_key(key.parts()).await?];
            self.inner.pending_claims.note_deleted(&key);
            let _invalidation = self.invalidate_local(&key, String::as_str);
            store.ensure_deleted(&key).await
        };
        Ok(self.count_deleted(Operation::Delete, delete).await? > 0)
    }

    /// Deletes many entries, and returns how many there were.
    ///
    /// # Errors
    /// [`crate::error::Limit::Count`] for too many keys, and those of [`Cache::exists`].
    pub async fn delete_many(&self, keys: &[String], content: Option<&[u8]>) -> Result<u64, Error> {
        let delete = async {
            self.check_count(keys.len())?;
            let content = self.parse_content(content)?;
            let keys = self.stored_keys(keys.iter().map(|key| (key.as_str(), content.as_ref()))).await?;
            if keys.is_empty() {
                return Ok(0);
            }
            self.inner.pending_claims.note_deleted(&keys);
            let _invalidation = self.invalidate_local(&keys, String::as_str);
            self.inner.store.ensure_deleted(&keys).await
        };
        self.count_deleted(Operation::DeleteMany, delete).await
    }

    /// Deletes all entries of this cache with a key that matches the [pattern](Glob) and any content, and returns how many there
    /// were. Does not change tags. With an identity that is not built in, the pattern is matched against that identity's output.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid pattern, [`Error::Limit`] for one that is too long, and [`Error::Unavailable`].
    pub async fn delete_pattern(&self, pattern: &str) -> Result<u64, Error> {
        let delete = async {
            let pattern = Glob::new(pattern)?;
            let (hint, matches) = self.inner.pipeline.key_filter(pattern.clone());
            let swept = Swept::default();
            let scan = || {
                let (pipeline, chosen) = (self.inner.pipeline.clone(), pattern.clone());
                vec![self.scan_of(&format!("pattern {pattern}"), &hint, &swept, move |rest| pipeline.key_matches(&chosen, rest))]
            };
            self.inner.store.ensure(self.delete_matching(&hint, &matches, &swept), scan).await
        };
        self.count_deleted(Operation::DeletePattern, delete).await
    }

    /// Deletes all entries of this cache, invalidates its tags, resets its rate limiters, and returns how many entries there were.
    /// Entries that are written meanwhile may stay. If a server is replaced by another meanwhile, the number is approximate.
    ///
    /// # Errors
    /// [`Error::Unavailable`]. Some of the entries may then be deleted, and the rest follows as for [`Cache::delete`].
    pub async fn clear(&self) -> Result<u64, Error> {
        Ok(self.clear_with_limiters().await?.0)
    }

    /// [`Cache::clear`], which also returns whether it has reset a rate limiter.
    #[doc(hidden)]
    pub async fn clear_with_limiters(&self) -> Result<(u64, bool), Error> {
        let (pipeline, has_rate_keys) = (&self.inner.pipeline, AtomicBool::new(false));
        let (any, swept, swept_of_rates) = (Glob::any(), Swept::default(), Swept::default());
        let clear = async {
            // The store would count the keys of rate limiters as entries, so they get a scan of their own.
            let rate_keys = |rest: &str| pipeline.owns(rest) && is_rate_key(rest);
            let others = |rest: &str| {
                has_rate_keys.fetch_or(rate_keys(rest), Relaxed);
                pipeline.owns(rest) && !is_rate_key(rest)
            };
            let deleted = self.delete_matching(&any, &others, &swept).await?;
            if has_rate_keys.load(Relaxed) {
                self.delete_matching(&any, &rate_keys, &swept_of_rates).await?;
            }
            Ok(deleted)
        };
        let scan = |what, swept, of_rates: bool| {
            let pipeline = pipeline.clone();
            self.scan_of(what, &any, swept, move |rest| pipeline.owns(rest) && is_rate_key(rest) == of_rates)
        };
        let clear = self.inner.store.ensure(clear, || vec![scan("entries", &swept, false), scan("rates", &swept_of_rates, true)]);
        Ok((self.count_deleted(Operation::Clear, clear).await?, has_rate_keys.into_inner()))
    }

    /// What repeats a scan. `what` tells it from the other scans of this cache.
    fn scan_of(&self, what: &str, hint: &Glob, swept: &Swept, chosen: impl Fn(&str) -> bool + Send + Sync + 'static) -> Deletion {
        let prefix = self.inner.pipeline.key_prefix.clone();
        let name = format!("{:?}", (&prefix, self.name(), self.stage(StageKind::Identity), what)).into();
        Deletion::Matching(Arc::new(Matching {
            name,
            prefix,
            hint: hint.clone(),
            chosen: Box::new(chosen),
            swept: swept.clone(),
        }))
    }

    /// Deletes the entries that match by their keys without the cache's prefix.
    async fn delete_matching(
        &self,
        hint: &Glob,
        matches: &(dyn Fn(&str) -> bool + Send + Sync),
        swept: &Swept,
    ) -> Result<u64, Error> {
        self.wait_for_fills().await;
        self.inner
            .pending_claims
            .note_deleted_where(|key, _| key.strip_prefix(&self.inner.pipeline.key_prefix).is_some_and(matches));
        let _invalidation = self.invalidate_all_local();
        swept.record(self.inner.store.delete_matching(&self.inner.pipeline.key_prefix, hint, matches)).await
    }

    async fn count_deleted(&self, operation: Operation, delete: impl Future<Output = Result<u64, Error>>) -> Result<u64, Error> {
        let deleted = self.timed(operation, delete).await?;
        self.inner.metrics.deleted(deleted);
        Ok(deleted)
    }
}
