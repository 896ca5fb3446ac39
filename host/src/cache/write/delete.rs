//! Deletes entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::cache::budget::metered_store::MeteredStore;
use crate::cache::deletions::{Deletion, Matching};
use crate::cache::metrics::Operation;
use crate::cache::pipeline::Pipeline;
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
        let delete = async { self.delete_stored(store, &[self.stored_key(key.parts()).await?]).await };
        Ok(self.count_deleted(Operation::Delete, delete).await? > 0)
    }

    /// Deletes many entries, and returns how many there were.
    ///
    /// # Errors
    /// [`crate::error::Limit::Count`] for too many keys, and those of [`Cache::exists`].
    pub async fn delete_many(&self, keys: &[String], content: Option<&[u8]>) -> Result<u64, Error> {
        let delete = async {
            self.check_count(keys.len())?;
            let (content, mut stored) = (self.parse_content(content)?, Vec::with_capacity(keys.len()));
            for key in keys {
                stored.push(self.stored_key((key, content.as_ref())).await?);
            }
            if stored.is_empty() { Ok(0) } else { self.delete_stored(&self.inner.store, &stored).await }
        };
        self.count_deleted(Operation::DeleteMany, delete).await
    }

    async fn delete_stored(&self, store: &MeteredStore, keys: &[String]) -> Result<u64, Error> {
        self.inner.pending_claims.note_deleted(keys);
        let _invalidation = self.invalidate_local(keys, String::as_str);
        store.ensure_deleted(keys).await
    }

    /// Deletes all entries of this cache with a key that matches the [pattern](Glob) and any content, and returns how many there
    /// were. Does not change tags. With an identity that is not built in, the pattern is matched against that identity's output.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid pattern, [`Error::Limit`] for one that is too long, and [`Error::Unavailable`].
    pub async fn delete_pattern(&self, pattern: &str) -> Result<u64, Error> {
        let delete = async {
            let pattern = Glob::new(pattern)?;
            let (what, (hint, _)) = (format!("pattern {pattern}"), self.inner.pipeline.key_filter(pattern.clone()));
            let scan = self.scan_of(&what, hint, move |pipeline, rest| pipeline.key_matches(&pattern, rest));
            self.inner.store.ensure(self.delete_matching(&scan), || vec![Deletion::Matching(Arc::clone(&scan))]).await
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
        let has_rate_keys = Arc::new(AtomicBool::new(false));
        let found = Arc::clone(&has_rate_keys);
        // The store would count the keys of rate limiters as entries, so they get a scan of their own.
        let rates = self.scan_of("rates", Glob::any(), |pipeline, rest| pipeline.owns(rest) && is_rate_key(rest));
        let entries = self.scan_of("entries", Glob::any(), move |pipeline, rest| {
            found.fetch_or(pipeline.owns(rest) && is_rate_key(rest), Relaxed);
            pipeline.owns(rest) && !is_rate_key(rest)
        });
        let clear = async {
            let deleted = self.delete_matching(&entries).await?;
            if has_rate_keys.load(Relaxed) {
                self.delete_matching(&rates).await?;
            }
            Ok(deleted)
        };
        let clear = self.inner.store.ensure(clear, || [&entries, &rates].map(Arc::clone).map(Deletion::Matching).into());
        Ok((self.count_deleted(Operation::Clear, clear).await?, has_rate_keys.load(Relaxed)))
    }

    /// A scan that chooses keys without the cache's prefix. `what` tells it from the other scans of this cache.
    fn scan_of(&self, what: &str, hint: Glob, chosen: impl Fn(&Pipeline, &str) -> bool + Send + Sync + 'static) -> Arc<Matching> {
        let (prefix, pipeline) = (self.inner.pipeline.key_prefix.clone(), self.inner.pipeline.clone());
        let name = format!("{:?}", (&prefix, self.name(), self.stage(StageKind::Identity), what)).into();
        Arc::new(Matching { name, prefix, hint, chosen: Box::new(move |rest| chosen(&pipeline, rest)), swept: Swept::default() })
    }

    async fn delete_matching(&self, scan: &Matching) -> Result<u64, Error> {
        self.wait_for_fills().await;
        self.inner.pending_claims.note_deleted_where(|key, _| key.strip_prefix(&scan.prefix).is_some_and(&scan.chosen));
        let _invalidation = self.invalidate_all_local();
        self.inner.store.sweep(scan).await
    }

    async fn count_deleted(&self, operation: Operation, delete: impl Future<Output = Result<u64, Error>>) -> Result<u64, Error> {
        let deleted = self.timed(operation, delete).await?;
        self.inner.metrics.deleted(deleted);
        Ok(deleted)
    }
}
