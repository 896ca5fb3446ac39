//! Reads a sample of a cache's entries.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use bellwether::Error;
use bellwether::cache::{Cache, FoundEntry};
use bellwether::envelope::{self, Digest, Envelope, Tag};
use bellwether::store::Store;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};

use crate::failure::Failure;
use crate::output::progress_bar;

/// The most bytes of values that are kept.
const MAX_BYTES: usize = 128 << 20;

/// How many entries are read at once: few, because the server has other clients.
const AT_ONCE: usize = 16;

/// How much longer an encrypted payload is.
const NONCE_AND_AUTHENTICATOR: usize = 40;

pub(super) struct Sample {
    /// How many entries the cache has.
    pub(super) entries: u64,
    pub(super) training: Vec<Entry>,
    /// As many others.
    pub(super) measured: Vec<Entry>,
    /// How many could not be read, and the error of the first.
    pub(super) unreadable: Option<(usize, Error)>,
}

pub(super) struct Entry {
    pub(super) found: FoundEntry,
    /// As CBOR.
    pub(super) value: Bytes,
    /// `None` without an envelope.
    wrapping: Option<Wrapping>,
}

/// The parts of an envelope that stay when the serializer or the compressor changes. They decide how large it is.
struct Wrapping {
    envelope: Envelope,
    tags: Vec<Tag>,
    key: Option<Digest>,
    /// The bytes that encryption adds.
    added: u64,
}

impl Sample {
    pub(super) async fn take(cache: &Cache, store: &dyn Store, size: usize) -> Result<Self, Failure> {
        let bar = progress_bar("counting entries", size);
        let entries = cache.stats(0).await?.entries;
        let mut listed = cache.list("*", size).await?.entries;
        listed.retain(FoundEntry::has_value);
        // The list is sorted by key. In another order, every start of it is a fair sample.
        let order = BuildHasherDefault::<DefaultHasher>::default();
        listed.sort_by_cached_key(|entry| order.hash_one(&entry.stored));
        bar.set_message("reading entries");
        bar.set_length(listed.len() as u64);

        let mut reads = stream::iter(listed).map(|found| Entry::read(cache, store, found)).buffered(AT_ONCE);
        let (mut all, mut bytes, mut unreadable) = (Vec::new(), 0, None);
        while bytes < MAX_BYTES
            && let Some(read) = reads.next().await
        {
            bar.inc(1);
            match read {
                Ok(Some(entry)) => {
                    bytes += entry.value.len();
                    all.push(entry);
                }
                // It has expired meanwhile.
                Ok(None) => {}
                Err(why @ (Error::Unavailable(_) | Error::Denied(_))) => return Err(why.into()),
                Err(why) => unreadable.get_or_insert((0, why)).0 += 1,
            }
        }
        let measured = all.split_off(all.len() / 2);
        Ok(Self { entries, training: all, measured, unreadable })
    }
}

impl Entry {
    async fn read(cache: &Cache, store: &dyn Store, found: FoundEntry) -> Result<Option<Self>, Error> {
        let Some(peeked) = cache.peek_entry(&found).await? else { return Ok(None) };
        let mut wrapping = None;
        if cache.has_envelope() {
            let Some(stored) = store.get(&found.stored).await? else { return Ok(None) };
            let (tags, digests) = (envelope::tags(&stored), envelope::digests(&stored));
            let (envelope, payload) = Envelope::open(&found.stored, stored.clone())?;
            let mut added = 0;
            if envelope::key_id(&stored).is_some() {
                let plain_header = envelope.seal_with_digests(digests, &tags, &[])?.len();
                added = (stored.len() - payload.len() + NONCE_AND_AUTHENTICATOR).saturating_sub(plain_header) as u64;
            }
            wrapping = Some(Wrapping { envelope, tags, key: digests.key, added });
        }
        Ok(Some(Self { found, value: peeked.value, wrapping }))
    }

    /// The size that this entry would have with other stages. `trial` is its value as those have stored it.
    pub(super) fn size_as(&self, trial: Bytes) -> Result<u64, Error> {
        let Some(Wrapping { envelope, tags, key, added }) = &self.wrapping else { return Ok(trial.len() as u64) };
        let mut digests = envelope::digests(&trial);
        digests.key = *key;
        let (_, payload) = Envelope::open(&self.found.stored, trial)?;
        Ok(envelope.seal_with_digests(digests, tags, &payload)?.len() as u64 + added)
    }

    pub(super) fn expires(&self) -> bool {
        self.found.about.as_ref().is_some_and(|about| about.expires.is_some())
    }
}
