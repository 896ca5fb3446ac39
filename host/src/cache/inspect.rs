//! Shows what a cache contains, for its operators. Nothing here changes the cache.
//!
//! [`Cache::list`] and [`Cache::stats`] walk over all keys of the store, in batches that keep it responsive.

use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher as _;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join;

use super::budget::metered_store::MeteredStore;
use super::freshness::is_stale;
use super::metrics::Operation;
use super::{Cache, Key, Ttl};
use crate::envelope::{EntryHeader, EntryOrigin, KeyId, has_no_value, key_id};
use crate::error::{Error, StageKind};
use crate::glob::Glob;
use crate::names::is_entry;
use crate::store::browse::{Browse, ScannedDetails, ScannedEntry};

/// An entry that was read by [`Cache::peek_cbor`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peeked {
    /// Its value, as CBOR.
    pub value: Bytes,
    /// Whether the value is stale: the next reader with herd protection is to compute a fresh one, or one is being computed
    /// already.
    pub due: bool,
}

/// How long an entry lives. Without herd protection both times are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lifetime {
    /// How much longer its value is fresh. Zero: it is stale, and the next reader is to compute a fresh one, or one is being
    /// computed already. `None`: until the entry is deleted.
    pub fresh: Option<Duration>,
    /// How much longer it is stored, as by [`Cache::ttl`]: a stale value can be served while a fresh one is computed. `None`:
    /// until it is deleted.
    pub kept: Option<Duration>,
}

/// Entries of a cache.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Listing {
    /// The entries, sorted by key. Some may have no value: see [`FoundEntry::has_value`].
    pub entries: Vec<FoundEntry>,
    /// Whether there are more than the requested number.
    pub more: bool,
}

/// An entry of a cache, as it was found in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundEntry {
    /// Its key. With an identity that is not built in, the text that this identity returned.
    pub key: String,
    /// The digest of its content, if it has content and the identity is `default`.
    pub content: Option<String>,
    /// The store's key.
    pub stored: String,
    /// Its details, if they were read.
    pub about: Option<EntryDetails>,
    /// How long it lives; `None` if it has no value, or its details were not read.
    pub lifetime: Option<Lifetime>,
}

impl FoundEntry {
    /// Whether it has a value. A placeholder or a failure has none, and does not exist for readers.
    #[must_use]
    pub fn has_value(&self) -> bool {
        !self.about.as_ref().is_some_and(|about| matches!(about.form, EntryForm::Vacant | EntryForm::Failed))
    }
}

/// The size, expiry and format of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntryDetails {
    /// How many bytes are stored, envelope and payload together.
    pub bytes: u64,
    /// How much longer it is stored; `None`: until it is deleted.
    pub expires: Option<Duration>,
    /// Its format.
    pub form: EntryForm,
}

/// The format in which an entry is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryForm {
    /// With an envelope.
    Enveloped {
        /// The serializer that wrote it, `none` for none; `None` for one that is not registered here.
        serializer: Option<String>,
        /// The compressor, likewise, even if it left the value uncompressed.
        compressor: Option<String>,
        /// Whether the value is compressed.
        compressed: bool,
        /// When it was written, in milliseconds since 1970 by the writer's clock.
        created: u64,
        /// Its tags. If one of them was invalidated, the entry does not exist for readers.
        tags: Vec<String>,
    },
    /// A placeholder for a value that is being computed.
    Vacant,
    /// The failure of a computation, for as long as it is not repeated.
    Failed,
    /// Without an envelope: a bare payload in a cache without envelopes; in any other cache an entry that it cannot read.
    Bare,
}

/// Totals of a cache.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Stats {
    /// How many entries there are. One that is written or deleted meanwhile may be counted or not. Outside the sample, this
    /// includes placeholders, failures, and entries of other programs.
    pub entries: u64,
    /// How many of them are in the sample; everything from `bytes` to `key_ids` is about those.
    pub looked_at: u64,
    /// Their size in bytes, envelopes and payloads together, without keys and the server's overhead.
    pub bytes: u64,
    /// The size of the largest one, and its key in the store.
    pub largest: Option<(u64, String)>,
    /// How many have a time to live; the others stay until they are deleted.
    pub expiring: u64,
    /// How many were written by each serializer; `unknown` for those that are not registered here.
    pub serializers: BTreeMap<String, u64>,
    /// How many were written by each compressor, likewise.
    pub compressors: BTreeMap<String, u64>,
    /// How many are compressed, of those with an envelope.
    pub compressed: u64,
    /// How many have no envelope.
    pub bare: u64,
    /// How many values each encryption key has. The other values are plain. Counting them needs no keys.
    pub key_ids: BTreeMap<KeyId, u64>,
    /// How many placeholders for values that are being computed were found in the sample, in addition to the entries.
    pub vacant: u64,
    /// How many failures of computations, likewise.
    pub failed: u64,
}

/// For how many entries [`Cache::stats`] detects that a scan returns them twice, as it can while a server's hash table grows or
/// the server is replaced. Beyond that, such an entry counts twice.
const MAX_DEDUPLICATED: usize = 1 << 20;

impl Cache {
    /// Returns the value of an entry as CBOR, and whether it is stale. Has no side effects: it takes no claim, fills no near
    /// cache, and leaves entries that were invalidated by a tag, which it does not return, for the next reader to delete.
    ///
    /// # Errors
    /// As [`Cache::get`].
    pub async fn peek_cbor(&self, key: &str, content: Option<&[u8]>) -> Result<Option<Peeked>, Error> {
        let key = Key::new(key, self.parse_content(content)?);
        let peek = async { self.peek_stored(&self.inner.store, &self.stored_key(key.parts()).await?).await };
        self.timed(Operation::Get, peek).await
    }

    /// [`Cache::peek_cbor`] for an entry from [`Cache::list`], whose key and content need not be known. `None` also for an entry of
    /// another cache. Like the listing, the read does not count as a use of the entry when a server chooses what to evict.
    ///
    /// # Errors
    /// As [`Cache::get`].
    pub async fn peek_entry(&self, entry: &FoundEntry) -> Result<Option<Peeked>, Error> {
        let pipeline = &self.inner.pipeline;
        if !entry.stored.strip_prefix(&pipeline.key_prefix).is_some_and(|rest| is_entry(rest) && pipeline.owns(rest)) {
            return Ok(None);
        }
        self.timed(Operation::Get, self.peek_stored(&self.inner.store.untouching(), &entry.stored)).await
    }

    async fn peek_stored(&self, store: &MeteredStore, key: &str) -> Result<Option<Peeked>, Error> {
        let stored = store.get(key).await?.filter(|stored| !has_no_value(stored));
        let valid = match stored {
            Some(stored) if self.is_invalidated_at(store, &stored).await? => None,
            stored => stored,
        };
        let Some(stored) = valid else {
            self.inner.metrics.misses.count(1);
            return Ok(None);
        };
        self.inner.metrics.served(&stored);
        let (now, header) = (self.inner.store.now(), EntryHeader::read(&stored).filter(|_| self.has_envelope()));
        let due = header.is_some_and(|header| is_stale(header, now));
        Ok(Some(Peeked { value: self.inner.pipeline.decode(key, stored).await?, due }))
    }

    /// Returns how much longer the value of an entry is fresh, and how much longer the entry is stored; `None` if there is no
    /// such entry. Reads the entry, so it costs more than [`Cache::ttl`].
    ///
    /// # Errors
    /// As [`Cache::exists`].
    pub async fn lifetime(&self, key: impl Into<Key<'_>>) -> Result<Option<Lifetime>, Error> {
        let key = key.into();
        let lifetime = async {
            let key = self.stored_key(key.parts()).await?;
            let (stored, (ttl, _)) = try_join(self.inner.store.get(&key), self.inner.store.ttl_and_tags(&key)).await?;
            match stored {
                Some(stored) if !self.is_invalidated(&stored).await? => Ok(self.entry_lifetime(&stored, ttl)),
                _ => Ok(None),
            }
        };
        self.timed(Operation::Ttl, lifetime).await
    }

    /// The lifetime of an entry that begins with these bytes, unless it has no value.
    fn entry_lifetime(&self, stored: &[u8], ttl: Ttl) -> Option<Lifetime> {
        let header = EntryHeader::read(stored).filter(|_| self.has_envelope());
        if header.is_some() && has_no_value(stored) {
            return None;
        }
        let now = self.inner.store.now();
        let kept = match ttl {
            Ttl::Absent => return None,
            Ttl::Persistent => None,
            Ttl::Remaining(left) => Some(left),
        };
        let due = match header {
            Some(header) if header.is_leased() => Some(Duration::ZERO),
            Some(EntryHeader { expires: Some(expires), .. }) => Some(Duration::from_millis(expires.saturating_sub(now))),
            _ => None,
        };
        let fresh = due.into_iter().chain(kept).min();
        Some(Lifetime { fresh, kept })
    }

    /// Lists at most `limit` entries with a key that matches the [pattern](Glob) and any content. The list includes placeholders,
    /// failures, and entries that were invalidated by a tag and are still in the store.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid pattern, [`Error::Limit`] for one that is too long, and [`Error::Unavailable`].
    pub async fn list(&self, pattern: &str, limit: usize) -> Result<Listing, Error> {
        let (hint, matches) = self.inner.pipeline.key_filter(Glob::new(pattern)?);
        let which = Browse { prefix: &self.inner.pipeline.key_prefix, hint: &hint, chosen: &matches, closely: u64::MAX };
        let mut found = BTreeMap::new();
        let mut collect = |batch: Vec<ScannedEntry>| {
            found.extend(batch.into_iter().map(|scanned| (scanned.key, scanned.about)));
            if found.len() > limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        self.wait_for_fills().await;
        self.inner.store.browse(which, &mut collect).await?;
        let more = found.len() > limit;
        Ok(Listing {
            entries: found.into_iter().take(limit).map(|(key, details)| self.found_entry(key, details)).collect(),
            more,
        })
    }

    /// Counts all entries, including those that were invalidated by a tag and are still in the store, and reads the details of
    /// about `sample` of them. Servers return keys in the order of a hash, so the first ones are a fair sample.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub async fn stats(&self, sample: u64) -> Result<Stats, Error> {
        let matches = |rest: &str| is_entry(rest) && self.inner.pipeline.owns(rest);
        let which = Browse { prefix: &self.inner.pipeline.key_prefix, hint: &Glob::any(), chosen: &matches, closely: sample };
        let mut stats = Stats::default();
        let mut counted = HashSet::new();
        let hasher = RandomState::new();
        let mut count = |batch: Vec<ScannedEntry>| {
            for ScannedEntry { key, about } in batch {
                if counted.len() < MAX_DEDUPLICATED && !counted.insert(hasher.hash_one(&key)) {
                    continue;
                }
                match about {
                    Some(details) => self.add_to_stats(&mut stats, key, &details),
                    None => stats.entries += 1,
                }
            }
            ControlFlow::Continue(())
        };
        self.wait_for_fills().await;
        self.inner.store.browse(which, &mut count).await?;
        Ok(stats)
    }

    fn add_to_stats(&self, stats: &mut Stats, key: String, details: &ScannedDetails) {
        if let Some(id) = key_id(&details.head).filter(|_| !has_no_value(&details.head)) {
            *stats.key_ids.entry(id).or_default() += 1;
        }
        let EntryDetails { bytes, expires, form } = self.entry_details(details);
        match form {
            EntryForm::Vacant => {
                stats.vacant += 1;
                return;
            }
            EntryForm::Failed => {
                stats.failed += 1;
                return;
            }
            EntryForm::Bare => stats.bare += 1,
            EntryForm::Enveloped { serializer, compressor, compressed, .. } => {
                stats.compressed += u64::from(compressed);
                for (counts, name) in [(&mut stats.serializers, serializer), (&mut stats.compressors, compressor)] {
                    *counts.entry(name.unwrap_or_else(|| "unknown".to_owned())).or_default() += 1;
                }
            }
        }
        stats.entries += 1;
        stats.looked_at += 1;
        stats.bytes += bytes;
        stats.expiring += u64::from(expires.is_some());
        if stats.largest.as_ref().is_none_or(|(largest, _)| bytes > *largest) {
            stats.largest = Some((bytes, key));
        }
    }

    fn found_entry(&self, stored: String, details: Option<ScannedDetails>) -> FoundEntry {
        let rest = stored.get(self.inner.pipeline.key_prefix.len()..).unwrap_or_default();
        let (key, content) = self.inner.pipeline.original_key(rest);
        let lifetime = details.as_ref().and_then(|details| self.entry_lifetime(&details.head, details.ttl));
        FoundEntry { key, content, about: details.map(|details| self.entry_details(&details)), lifetime, stored }
    }

    fn entry_details(&self, details: &ScannedDetails) -> EntryDetails {
        let expires = match details.ttl {
            Ttl::Remaining(left) => Some(left),
            Ttl::Absent | Ttl::Persistent => None,
        };
        let name = |kind, id| self.inner.pipeline.stages.name_of(kind, id).map(str::to_owned);
        let form = match EntryOrigin::at(&details.head) {
            None => EntryForm::Bare,
            Some(origin) if origin.vacant => EntryForm::Vacant,
            Some(origin) if origin.failed => EntryForm::Failed,
            Some(origin) => EntryForm::Enveloped {
                serializer: name(StageKind::Serializer, origin.serializer),
                compressor: name(StageKind::Compressor, origin.compressor),
                compressed: origin.compressed,
                created: origin.created,
                tags: details.tags.clone(),
            },
        };
        EntryDetails { bytes: details.bytes, expires, form }
    }
}
