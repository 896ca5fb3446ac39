//! Counts entries by their cache, version, key and stages. It reads only their headers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures_util::TryStreamExt as _;

use super::Inventory;
use super::owners::{OwnedCache, Verdict};
use super::scan::read_heads;
use crate::cache::CHUNK_ENTRIES;
use crate::cache::version::version_of;
use crate::envelope::{Digest, KeyId, StageId, Stamp};
use crate::error::{Error, StageKind};

/// Enough for a header with a few tags.
const USUAL_HEADER: usize = 192;

/// One cache under one prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredCache {
    /// Its whole prefix.
    pub prefix: String,
    /// Its name.
    pub name: String,
    /// The tenants that may use it. There are none for a cache of the platform.
    pub tenants: Vec<String>,
    /// Whether the inventory has its owner. Otherwise `tenants` follow from the prefix, and the states from the platform's settings.
    pub has_known_owner: bool,
    /// Whether it is known to be an HTTP cache.
    pub is_http: bool,
    /// Its entries. Those that a tag has invalidated count while they are stored. Placeholders and failures do not.
    pub groups: Vec<EntryGroup>,
}

/// The entries of a cache that have the same version, key and stages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntryGroup {
    /// The [version](crate::cache::CacheSettings::version) of the cache, or an empty text.
    pub version: String,
    /// How they are stored.
    pub format: StoredFormat,
    /// Their number.
    pub entries: u64,
    /// The size of their envelopes and payloads.
    pub bytes: u64,
}

/// How an entry is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredFormat {
    /// The encryption key; `None` for a plain entry.
    pub key_id: Option<KeyId>,
    /// `None` without an envelope of a known version.
    pub serializer: Option<StoredStage>,
    /// Likewise.
    pub compressor: Option<StoredStage>,
    /// What its owner makes of the header. A damaged payload does not show here.
    pub state: EntryState,
}

/// The stage that wrote an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredStage {
    /// Its id in the envelope.
    pub id: StageId,
    /// `None` if it is not registered.
    pub name: Option<String>,
    /// Built-in stages record no format, nor does a compressor that left the value as it was.
    pub format: Option<Digest>,
}

/// How an entry relates to the settings of its owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryState {
    /// It needs no rewrite.
    Current,
    /// It needs a key or a stage with which its cache only reads.
    Outdated,
    /// A read with these settings would fail with this error. A caller that chooses its own stages may still succeed.
    Unreadable(Error),
}

struct Tally {
    cache: Arc<OwnedCache>,
    first_key: String,
    entries: u64,
    bytes: u64,
}

impl StoredCache {
    /// The number of its entries.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.groups.iter().map(|group| group.entries).sum()
    }
}

impl Inventory {
    /// Lists the caches that have entries, by prefix and name. It needs no keys, and its memory grows only with the caches.
    ///
    /// It finds each entry that exists from start to end. Some can count twice while a server shrinks or fails over, or a slot moves.
    ///
    /// # Errors
    /// [`Error::Unavailable`], and those for a malformed name of a cache.
    pub async fn list(&self) -> Result<Vec<StoredCache>, Error> {
        self.list_sample(u64::MAX).await
    }

    /// [`Inventory::list`], which ends after about this many entries.
    ///
    /// # Errors
    /// As [`Inventory::list`].
    pub async fn list_sample(&self, mut sample: u64) -> Result<Vec<StoredCache>, Error> {
        let mut pages = self.scan().await?.map(|(keys, caches)| async move {
            Ok((read_heads(&self.platform.store, &keys, USUAL_HEADER).await?, keys, caches))
        });
        let mut tallies = HashMap::new();
        while sample > 0
            && let Some((heads, keys, caches)) = pages.try_next().await?
        {
            sample = sample.saturating_sub(keys.len() as u64);
            for ((head, first_key), cache) in heads.into_iter().zip(keys).zip(caches) {
                let Some(head) = head else { continue };
                let group = (Arc::as_ptr(&cache).addr(), version_of(&first_key), head.stamp);
                let tally = tallies.entry(group).or_insert(Tally { cache, first_key, entries: 0, bytes: 0 });
                tally.entries += 1;
                tally.bytes += head.size as u64;
            }
        }
        let mut found = BTreeMap::new();
        for ((_, version, stamp), Tally { cache, first_key, entries, bytes }) in tallies {
            let Some(format) = cache.format(&first_key, stamp) else { continue };
            let listed = found.entry((cache.prefix.clone(), cache.name.clone())).or_insert_with(|| cache.without_entries());
            listed.groups.push(EntryGroup { version, format, entries, bytes });
        }
        for cache in found.values_mut() {
            cache.groups.sort_by_cached_key(|EntryGroup { version, format, .. }| {
                (version.clone(), format.key_id, format!("{:?}", [&format.serializer, &format.compressor]))
            });
        }
        Ok(found.into_values().collect())
    }

    /// Counts the entries, placeholders and failures under each prefix. It reads only their keys.
    ///
    /// # Errors
    /// As [`Inventory::list`].
    pub async fn count(&self) -> Result<BTreeMap<String, u64>, Error> {
        let scan = self.scan_with(|prefix, name| self.covers(prefix, name).then(|| prefix.to_owned())).await?;
        let (mut pages, mut counts) = (scan.map(futures_util::future::ok), BTreeMap::new());
        while let Some((_, prefixes)) = pages.try_next().await? {
            for prefix in prefixes {
                *counts.entry(prefix).or_default() += 1;
            }
        }
        Ok(counts)
    }

    /// The formats of the entries with these keys in the store. `None` for one that has no value, or is left out.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub async fn formats_of(&self, keys: &[String]) -> Result<Vec<Option<StoredFormat>>, Error> {
        let mut formats = Vec::with_capacity(keys.len());
        for keys in keys.chunks(CHUNK_ENTRIES) {
            let heads = read_heads(&self.platform.store, keys, USUAL_HEADER).await?;
            formats.extend(keys.iter().zip(heads).map(|(key, head)| {
                let (prefix, name, _) = self.locate(key)?;
                self.open(prefix, &name)?.format(key, head?.stamp)
            }));
        }
        Ok(formats)
    }
}

impl OwnedCache {
    pub(super) fn format(&self, key: &str, stamp: Stamp) -> Option<StoredFormat> {
        let Verdict { owner, outdated, .. } = self.verdict(key, stamp)?;
        let state = match (outdated.key, outdated.stages) {
            (Err(why), _) | (_, Err(why)) => EntryState::Unreadable(why),
            (Ok(false), Ok(false)) => EntryState::Current,
            _ => EntryState::Outdated,
        };
        let named = |kind, id, format| {
            let name = owner.cache.as_ref().ok().and_then(|cache| cache.inner.pipeline.stages.name_of(kind, id));
            Some(StoredStage { id, name: name.map(str::to_owned), format })
        };
        match stamp {
            Stamp::Value(key_id, wrote) => Some(StoredFormat {
                key_id,
                serializer: named(StageKind::Serializer, wrote.serializer, wrote.serializer_format),
                compressor: named(StageKind::Compressor, wrote.compressor, wrote.compressor_format),
                state,
            }),
            Stamp::NoValue => None,
            // That is rather a lock with a name such as `warm-cache:pages:7` than a bucket.
            Stamp::Bare if !self.is_known && !self.prefix.ends_with([':', '/']) => None,
            Stamp::Bare | Stamp::Newer(_) => Some(StoredFormat { key_id: None, serializer: None, compressor: None, state }),
        }
    }

    fn without_entries(&self) -> StoredCache {
        StoredCache {
            prefix: self.prefix.clone(),
            name: self.name.clone(),
            tenants: self.tenants.iter().flatten().cloned().collect(),
            has_known_owner: self.is_known,
            is_http: self.handles.iter().any(|it| it.is_http),
            groups: Vec::new(),
        }
    }
}
