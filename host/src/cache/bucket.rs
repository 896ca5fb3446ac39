//! Buckets: caches with the plain values that other programs store, for the interfaces `wasi:keyvalue`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::budget::metered_store::NUMBER;
use super::budget::read_memory::Reservation;
use super::metrics::Operation;
use super::pipeline::check_size;
use super::version::split_version;
use super::{Cache, Caches, EnvelopeChoice, StageChoice};
use crate::error::{Error, Invalid, limited};
use crate::glob::Glob;
use crate::store::browse::{Browse, ScannedEntry};
use crate::store::{Counter, IncrementRequest, Replacement};

/// A part of a bucket's keys. They are in the order of their digests, so a number says where the next page begins, without anything that the
/// host would have to remember.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct KeyPage {
    pub(crate) keys: Vec<String>,
    /// Where the next page begins; `None`: this is the last one.
    pub(crate) next: Option<u64>,
}

/// The first keys after a place, of all keys that are added.
struct FirstKeys {
    after: Option<u64>,
    most: usize,
    by_digest: BTreeMap<u64, BTreeSet<String>>,
    count: usize,
    bytes: usize,
    /// Whether there are more than these.
    more: bool,
}

/// The most bytes of the keys of one page, unless a single key has more.
const PAGE_BYTES: usize = 4 << 20;

impl Caches {
    /// Opens a cache of which keys and values are stored as they are. Of its other settings, those for its name apply.
    pub(crate) fn bucket(&self, name: &str) -> Result<Cache, Error> {
        let none: [StageChoice; 0] = [];
        let bucket = self
            .cache(name)
            // A bucket holds data that nobody computes again, so a new release must not hide it.
            .version("")
            .herd(None)
            .identity(StageChoice::None)
            .serializer(StageChoice::None)
            .compressor(StageChoice::None)
            .reads_serializers(none.clone())
            .reads_compressors(none)
            .envelope(EnvelopeChoice::None)
            .open()?;
        // An error would lock guests out of the plain values that the bucket has.
        if let Some(compressor) = self.meant_compressor(name)
            && self.warnings.buckets.is_first(name)
        {
            tracing::warn!(
                "the bucket {name:?} stores its values as they are, without the compressor {compressor}: let the guest open it as a cache, or accept that with `compressor = \"none\"` in [caches.{name:?}]"
            );
        }
        Ok(bucket)
    }
}

/// For buckets.
impl Cache {
    /// The keys after this place, as many as fit into a page. Walks over all keys of the store, in batches that keep it responsive.
    pub(crate) async fn keys_after(&self, after: Option<u64>) -> Result<KeyPage, Error> {
        let (hint, matches) = self.inner.pipeline.key_filter(Glob::any());
        let matches = |rest: &str| matches(rest) && split_version(rest).1.is_empty();
        let prefix = &self.inner.pipeline.key_prefix;
        let which = Browse { prefix, hint: &hint, chosen: &matches, closely: 0 };
        let mut first = FirstKeys::after(after, self.inner.pipeline.limits.batch_entries);
        let mut collect = |batch: Vec<ScannedEntry>| {
            for ScannedEntry { key, .. } in batch {
                first.add(self.inner.pipeline.original_key(key.get(prefix.len()..).unwrap_or_default()).0);
            }
            ControlFlow::Continue(())
        };
        self.inner.store.browse(which, &mut collect).await?;
        Ok(first.into_page())
    }

    /// Adds to an entry that is a decimal number. One that does not exist counts as 0, and lives for as long as the cache's default says from
    /// then on. The store adds the number itself, so a busy counter has no conflicts.
    pub(crate) async fn increment_in_store(&self, key: &str, by: i64) -> Result<i64, Error> {
        let increment = async {
            let kept = self.inner.expiry.exact_lifetime(None)?.kept;
            let key = [self.stored_key((key, None)).await?];
            self.count_bytes(key.iter().map(|key| key.len() + NUMBER))?;
            let _invalidation = self.invalidate_local(&key, String::as_str);
            let [key] = &key;
            let sum = self.inner.store.increment(&IncrementRequest { key, by, counter: Counter::Bare, kept }).await?;
            sum.ok_or_else(|| Invalid::NotANumber { key: key.clone() }.into())
        };
        self.timed(Operation::Set, increment).await
    }

    /// The bytes of an entry, from the store itself and not from a copy in this process. For a guest they count as memory until they are
    /// dropped.
    pub(crate) async fn stored_bytes(&self, key: &str) -> Result<Option<Bytes>, Error> {
        let read = async {
            let key = self.stored_key((key, None)).await?;
            let mut reserved = Reservation::of(self.inner.read_memory.as_ref());
            let stored = self.fetch_reserved(&key, &mut reserved).await?;
            Ok(stored.map(|stored| reserved.keep_stale(stored)).transpose()?)
        };
        self.timed(Operation::Get, read).await
    }

    /// Sets an entry if its bytes are still those in `seen`, and returns whether it did.
    pub(crate) async fn replace(&self, key: &str, seen: Option<&Bytes>, value: Bytes) -> Result<bool, Error> {
        let replace = async {
            check_size(limited::VALUE, value.len(), self.inner.pipeline.limits.value_bytes)?;
            let kept = self.inner.expiry.lifetime(None)?.kept;
            let key = self.stored_key((key, None)).await?;
            self.swap(&self.inner.store, &key, seen, Replacement::NewExpiry { bytes: &value, due: None, kept }, None).await
        };
        self.timed(Operation::Set, replace).await
    }
}

impl FirstKeys {
    fn after(after: Option<u64>, most: usize) -> Self {
        Self { after, most: most.max(1), by_digest: BTreeMap::new(), count: 0, bytes: 0, more: false }
    }

    fn add(&mut self, key: String) {
        let digest = digest(&key);
        let is_before = self.after.is_some_and(|after| digest <= after);
        let is_beyond = self.more && self.by_digest.last_key_value().is_none_or(|(last, _)| digest > *last);
        if is_before || is_beyond {
            return;
        }
        let bytes = key.len();
        // A scan can return a key twice.
        if self.by_digest.entry(digest).or_default().insert(key) {
            self.count += 1;
            self.bytes += bytes;
        }
        while (self.count > self.most || self.bytes > PAGE_BYTES) && self.by_digest.len() > 1 {
            let Some((_, keys)) = self.by_digest.pop_last() else { return };
            self.count -= keys.len();
            self.bytes -= keys.iter().map(String::len).sum::<usize>();
            self.more = true;
        }
    }

    fn into_page(self) -> KeyPage {
        let next = self.by_digest.last_key_value().map(|(last, _)| *last).filter(|_| self.more);
        KeyPage { keys: self.by_digest.into_values().flatten().collect(), next }
    }
}

fn digest(key: &str) -> u64 {
    let digest: [u8; 32] = Sha256::digest(key).into();
    digest.first_chunk().map_or(0, |first| u64::from_be_bytes(*first))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;
    use std::time::Duration;

    use super::super::{CacheSettings, Ttl};
    use super::*;
    use crate::store::memory::MemoryStore;

    fn caches() -> Caches {
        Caches::new(Arc::new(MemoryStore::new()))
    }

    #[test]
    fn key_pages_have_every_key_once() {
        let keys: BTreeSet<String> = (0..1_000).map(|n| format!("key-{n}")).collect();
        let (mut found, mut after, mut pages) = (Vec::new(), None, 0);
        loop {
            let mut first = FirstKeys::after(after, 300);
            // A scan has no order, and can repeat itself.
            keys.iter().rev().chain(&keys).for_each(|key| first.add(key.clone()));
            let page = first.into_page();
            assert!(page.keys.len() <= 300);
            found.extend(page.keys);
            pages += 1;
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        assert_eq!((pages, found.len()), (4, 1_000));
        assert_eq!(found.into_iter().collect::<BTreeSet<_>>(), keys);
    }

    #[test]
    fn key_page_is_limited_in_bytes_but_never_empty() {
        let mut first = FirstKeys::after(None, 300);
        (0..10).for_each(|n| first.add(format!("{n}").repeat(PAGE_BYTES / 2 + 1)));
        let page = first.into_page();
        assert!(page.keys.len() == 1 && page.next.is_some());
    }

    #[tokio::test]
    async fn bucket_has_plain_values_and_the_expiry_of_its_name() {
        let minute = Duration::from_mins(1);
        let settings = CacheSettings::default().expire(minute).serializer("json").reads_serializers(["cbor"]);
        let bucket = caches().with_settings("b", settings).unwrap().bucket("b").unwrap();
        bucket.set_bytes("a:1", b"plain", None).await.unwrap();
        let key = bucket.entry_key("a:1").await.unwrap();
        assert_eq!(bucket.inner.store.get(&key).await.unwrap().unwrap(), "plain");
        assert!(matches!(bucket.ttl("a:1").await.unwrap(), Ttl::Remaining(left) if left <= minute));
        bucket.increment_in_store("n", 5).await.unwrap();
        assert!(matches!(bucket.ttl("n").await.unwrap(), Ttl::Remaining(left) if left <= minute));
        assert!(bucket.replace("c", None, Bytes::from_static(b"1")).await.unwrap());
        assert!(matches!(bucket.ttl("c").await.unwrap(), Ttl::Remaining(left) if left <= minute));
        let keys: BTreeSet<_> = bucket.keys_after(None).await.unwrap().keys.into_iter().collect();
        assert_eq!(keys, ["a:1", "c", "n"].map(str::to_owned).into());
    }

    #[tokio::test]
    async fn bucket_value_is_replaced_unless_it_has_changed() {
        let bucket = caches().bucket("b").unwrap();
        let seen = bucket.stored_bytes("a").await.unwrap();
        assert_eq!(seen, None);
        assert!(bucket.replace("a", None, Bytes::from_static(b"1")).await.unwrap());
        assert!(!bucket.replace("a", None, Bytes::from_static(b"2")).await.unwrap());
        let seen = bucket.stored_bytes("a").await.unwrap();
        assert!(bucket.replace("a", seen.as_ref(), Bytes::from_static(b"2")).await.unwrap());
        assert!(!bucket.replace("a", seen.as_ref(), Bytes::from_static(b"3")).await.unwrap());
        assert_eq!(bucket.get_bytes("a").await.unwrap().unwrap(), "2");
    }

    #[tokio::test]
    async fn bucket_counts_in_64_bits() {
        let bucket = caches().bucket("b").unwrap();
        assert_eq!(bucket.increment_in_store("n", i64::MAX).await.unwrap(), i64::MAX);
        let is_refused = |sum| matches!(sum, Err(Error::Invalid(Invalid::NotANumber { .. })));
        assert!(is_refused(bucket.increment_in_store("n", 1).await));
        assert_eq!(bucket.increment_in_store("n", -1).await.unwrap(), i64::MAX - 1);
        for text in ["", "+1", "01", "1.5", "one"] {
            bucket.set_bytes("text", text.as_bytes(), None).await.unwrap();
            assert!(is_refused(bucket.increment_in_store("text", 1).await), "{text:?}");
        }
    }
}
