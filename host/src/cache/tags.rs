//! Tags: many entries are invalidated at once by a tag that they share.
//!
//! Each entry records the generation that each of its tags had when it was written. Invalidating a tag ends its generation. The
//! reader compares the generations, and deletes an entry that is out of date: see [`crate::envelope`]. A value is only stored if
//! none of its tags was invalidated since its computation began.
//!
//! The tags that a handle names are read *ahead*: in the round trip of its read or its claim. An entry can be newer than such a state.
//! So that state can prove an entry valid, but only a later one can prove it invalidated.

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join;
use tokio::time::Instant;

use super::Cache;
use super::budget::metered_store::MeteredStore;
use super::deletions::Deletion;
use super::metrics::Operation;
use crate::clock::Millis;
use crate::envelope::{CLAIMABLE_HEADER, Generation, Tag, TagState, is_tagged, tags};
use crate::error::{Error, Invalid};
use crate::names::{check_tag, check_tags, tag_key};
use crate::store::sending::pipelined;
use crate::store::{DiscardRequest, INVALIDATION_RETENTION, ReadLimit, TagRequest, TagVersion};

/// For how long, at least, the store keeps the generation of a tag for a computation without a renewal.
pub(super) const TAG_LEASE: Millis = Millis::seconds(60);

/// Which tags must not have been invalidated for a computed value to be stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TagPreconditions {
    /// When the computation began; `None` if that is not known. Earlier invalidations are then ignored.
    pub(super) began: Option<Instant>,
    /// The tags that were known when the computation began, with their generations.
    pub(super) known: Vec<Tag>,
}

/// The state of the tags with which values are to be set, read in one request. A later invalidation is found by the reader of the
/// entry.
#[derive(Debug)]
pub(super) struct TagSnapshot {
    pub(super) tags: Arc<[Tag]>,
    /// How long ago each tag had been invalidated.
    invalidated: Vec<Option<Duration>>,
    /// When the reply arrived, which is later than the state.
    received: Instant,
}

/// The present generations of some tags.
pub(super) struct TagStates<'t>(BTreeMap<&'t str, Option<Bytes>>);

/// An invalidated entry, which a lookup deletes in the round trip of its claim.
#[derive(Debug, Clone)]
pub(super) struct InvalidatedEntry {
    header: Bytes,
    /// The tag that the store has to check again, because it was read ahead.
    unconfirmed: Option<Tag>,
}

impl Cache {
    /// The same cache, which gives these tags to all entries that it sets, including those that the vacancies of its lookups
    /// fill. When one of its tags is [invalidated](Cache::invalidate_tag), an entry no longer exists. Duplicates and the order of
    /// tags do not matter.
    ///
    /// ```
    /// # async fn example(pages: bellwether::Cache) -> Result<(), bellwether::Error> {
    /// pages.with_tags(["user:42", "news"])?.set("home", "<h1>Welcome</h1>", None).await?;
    /// pages.invalidate_tag("user:42").await?;
    /// assert_eq!(pages.get::<String>("home").await?, None);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Invalid`] for an empty tag, and for tags in a cache without envelopes; [`Error::Limit`] for a tag of over
    /// 128 bytes, and for more than 16 tags.
    pub fn with_tags<T: AsRef<str>>(&self, tags: impl IntoIterator<Item = T>) -> Result<Self, Error> {
        let tags = check_tags(tags)?;
        if !tags.is_empty() {
            self.require_envelope("tags")?;
        }
        Ok(Self { inner: self.inner.clone(), tags: tags.into() })
    }

    /// The tags that entries are set with.
    #[must_use]
    pub fn tags(&self) -> &[String] {
        &self.tags
    }

    /// Invalidates all entries of this cache that have a tag, in one round trip, however many there are. They no longer exist,
    /// and values that are being computed are not stored if they have the tag, or if the value that they replace had it. Returns
    /// false if no entry can have had the tag. True means that one may have had it; a lookup with the tag is enough for that.
    ///
    /// # Errors
    /// [`Error::Invalid`] and [`Error::Limit`] for an invalid tag, [`Error::Invalid`] for a cache without envelopes, and
    /// [`Error::Unavailable`], after which the invalidation is repeated as for [`Cache::delete`].
    pub async fn invalidate_tag(&self, tag: &str) -> Result<bool, Error> {
        let key_prefix = &self.inner.pipeline.key_prefix;
        let invalidate = async {
            check_tag(tag)?;
            self.require_envelope("tags")?;
            self.wait_for_fills().await;
            self.inner.pending_claims.note_deleted_where(|_, tags| tags.iter().any(|known| known.name == tag));
            // Near caches have no entries with tags. Any value that is being computed may get the tag.
            let _invalidation = self.inner.ongoing.in_process.invalidate_all(key_prefix);
            let key = tag_key(key_prefix, tag);
            self.inner.store.ensure(self.end_generation(&key), || vec![Deletion::Tag(key.as_str().into())]).await
        };
        let invalidated = self.timed(Operation::InvalidateTag, invalidate).await?;
        if invalidated {
            self.inner.metrics.invalidations.count(1);
        }
        Ok(invalidated)
    }

    /// A spent `write_bytes` refuses only a tag without a key. Any other takes no further room, and its entries must not be served.
    async fn end_generation(&self, key: &str) -> Result<bool, Error> {
        let (store, mut is_within_quota) = (&self.inner.store, false);
        let invalidate = async {
            is_within_quota = true;
            store.invalidate(key).await
        };
        let answer = self.maybe_writing(key.len(), invalidate, |_| true).await;
        if is_within_quota || store.get(key).await.map_err(Error::not_written)?.is_none() {
            return answer;
        }
        store.prepaid().invalidate(key).await
    }

    pub(super) fn require_envelope(&self, what: &'static str) -> Result<(), Invalid> {
        if self.has_envelope() { Ok(()) } else { Err(Invalid::NeedsEnvelope { what }) }
    }

    /// Returns an entry unless it was invalidated by a tag, in which case it is deleted.
    pub(super) async fn validate(&self, key: &str, stored: Option<Bytes>) -> Result<Option<Bytes>, Error> {
        let Some(tagged) = stored.as_ref().filter(|stored| self.has_envelope() && is_tagged(stored)) else { return Ok(stored) };
        // Boxed, so that reads of entries without tags do not reserve room for this future.
        if !Box::pin(self.is_invalidated(tagged)).await? {
            return Ok(stored);
        }
        self.delete_invalidated(key, tagged.clone()).await;
        Ok(None)
    }

    /// Deletes an invalidated entry, so that its next reader does not have to check its tags.
    pub(super) async fn delete_invalidated(&self, key: &str, stored: Bytes) {
        if let Err(error) = self.inner.store.discard(DiscardRequest::of(key, &stored)).await {
            tracing::debug!(key, %error, "an invalidated entry could not be deleted: its next reader tries again");
        }
    }

    /// Awaits a read, and reads this handle's tags ahead. `needs_tags` says whether the read has found entries with them.
    pub(super) async fn read_with_tags<T>(
        &self,
        read: Pin<&mut impl Future<Output = T>>,
        needs_tags: impl FnOnce(&T) -> bool,
    ) -> (T, Option<Result<TagStates<'_>, Error>>) {
        if self.tags.is_empty() {
            return (read.await, None);
        }
        let (prepaid, names) = (self.inner.store.prepaid(), self.tags.iter().map(|name| (name.as_str(), None)).collect());
        let (found, states) = pipelined(read, pin!(self.fill_states(&prepaid, names)), needs_tags).await;
        (found, states.map(|states| self.inner.store.charge_request().and(states)))
    }

    /// Whether one request can use an entry and its tags.
    pub(super) fn has_all_keys(&self) -> bool {
        self.inner.store.free.locate(&self.inner.pipeline.key_prefix).has_all_keys
    }

    /// Whether an entry has exactly the tags of this handle.
    pub(super) fn names_tags_of(&self, stored: &[u8]) -> bool {
        tags(stored).iter().map(|tag| &tag.name).eq(&*self.tags)
    }

    /// For an entry whose `tag` was read ahead, and had another generation. `None` if the entry is valid after all.
    pub(super) async fn invalidated_entry(&self, stored: &[u8], tag: Tag) -> Result<Option<InvalidatedEntry>, Error> {
        let unconfirmed = self.has_all_keys().then_some(tag);
        // A copy, because no memory stays reserved for the entry.
        let header = Bytes::copy_from_slice(stored.get(..CLAIMABLE_HEADER).unwrap_or(stored));
        let is_invalidated = unconfirmed.is_some() || self.is_invalidated_after_all(stored).await?;
        Ok(is_invalidated.then_some(InvalidatedEntry { header, unconfirmed }))
    }

    /// Reads tags again that were read ahead. The first request has paid for that.
    pub(super) async fn is_invalidated_after_all(&self, stored: &[u8]) -> Result<bool, Error> {
        self.is_invalidated_at(&self.inner.store.prepaid(), stored).await
    }

    /// Deletes such an entry. If it stays, the claim finds it and checks its tags.
    pub(super) async fn delete_before_claim(&self, key: &str, InvalidatedEntry { header, unconfirmed }: &InvalidatedEntry) {
        let Some(Tag { name, generation }) = unconfirmed else { return self.delete_invalidated(key, header.clone()).await };
        let tag = tag_key(&self.inner.pipeline.key_prefix, name);
        _ = self.inner.store.discard(DiscardRequest { key, seen: header, unless_current: Some((&tag, *generation)) }).await;
    }

    /// Whether an entry was invalidated by a tag.
    pub(super) async fn is_invalidated(&self, stored: &[u8]) -> Result<bool, Error> {
        self.is_invalidated_at(&self.inner.store, stored).await
    }

    pub(super) async fn is_invalidated_at(&self, store: &MeteredStore, stored: &[u8]) -> Result<bool, Error> {
        let tags = if self.has_envelope() { tags(stored) } else { Vec::new() };
        self.any_invalidated(store, &tags).await
    }

    /// Whether one of these tags has another generation by now.
    pub(super) async fn any_invalidated(&self, store: &MeteredStore, tags: &[Tag]) -> Result<bool, Error> {
        let states = self.tag_states(store, tags).await?;
        Ok(!tags.iter().all(|tag| states.is_current(tag)))
    }

    /// Reads the present generations of these tags, each once.
    pub(super) async fn tag_states<'t>(
        &self,
        store: &MeteredStore,
        tags: impl IntoIterator<Item = &'t Tag>,
    ) -> Result<TagStates<'t>, Error> {
        let mut states = BTreeMap::new();
        states.extend(tags.into_iter().map(|tag| (tag.name.as_str(), None)));
        self.fill_states(store, states).await
    }

    async fn fill_states<'t>(
        &self,
        store: &MeteredStore,
        mut states: BTreeMap<&'t str, Option<Bytes>>,
    ) -> Result<TagStates<'t>, Error> {
        let keys: Vec<_> = states.keys().map(|name| tag_key(&self.inner.pipeline.key_prefix, name)).collect();
        if !keys.is_empty() {
            let read = store.get_many(&keys, ReadLimit::Whole).await?;
            states.values_mut().zip(read).for_each(|(state, read)| *state = read.into_bytes());
        }
        Ok(TagStates(states))
    }

    /// Reads the state of these tags, for values that are kept for this long. A tag without a generation gets one.
    pub(super) async fn tag_snapshot(&self, names: &[String], kept: Option<Millis>) -> Result<TagSnapshot, Error> {
        self.tag_snapshot_at(&self.inner.store, names, kept).await
    }

    async fn tag_snapshot_at(&self, store: &MeteredStore, names: &[String], kept: Option<Millis>) -> Result<TagSnapshot, Error> {
        let versions = if names.is_empty() {
            Vec::new()
        } else {
            let requests = self.tag_requests(names, kept)?;
            self.count_bytes(requests.iter().map(|request| request.key.len()))?;
            store.tag(&requests).await?
        };
        let tag = |(name, version): (&String, &TagVersion)| Tag { name: name.clone(), generation: version.generation };
        Ok(TagSnapshot {
            tags: names.iter().zip(&versions).map(tag).collect(),
            invalidated: versions.iter().map(|version| version.invalidated).collect(),
            received: Instant::now(),
        })
    }

    pub(super) fn tag_requests(&self, names: &[String], kept: Option<Millis>) -> Result<Vec<TagRequest>, Error> {
        let (key_prefix, fresh) = (&self.inner.pipeline.key_prefix, Generation::random()?);
        Ok(names.iter().map(|name| TagRequest { key: tag_key(key_prefix, name), fresh, kept }).collect())
    }

    /// Reads the generations of this handle's tags for computations that are about to begin.
    pub(super) async fn hold_tags(&self, store: &MeteredStore) -> Result<Arc<[Tag]>, Error> {
        if self.tags.is_empty() {
            return Ok(Arc::default());
        }
        // It is not known yet how long the values will be kept.
        Ok(Box::pin(self.tag_snapshot_at(store, &self.tags, Some(TAG_LEASE))).await?.tags)
    }

    /// Has the store keep the generations of this handle's tags for another [`TAG_LEASE`].
    pub(super) async fn renew_tags(&self) {
        let renewal = async {
            let (store, requests) = (&*self.inner.store.free, self.tag_requests(&self.tags, Some(TAG_LEASE))?);
            let first = requests.first().map_or("", |first| &first.key);
            store.renewal_store(first, TAG_LEASE.duration() / 5).await.unwrap_or(store).tag(&requests).await
        };
        if let Err(error) = renewal.await {
            tracing::debug!(cache = self.name(), %error, "the tags of a computation could not be renewed: trying again");
        }
    }

    /// The present generations of these tags, for a value that is kept for this long; `None` if a tag was invalidated since the
    /// value's computation began.
    pub(super) async fn tags_if_unchanged(
        &self,
        names: &[String],
        kept: Option<Millis>,
        preconditions: &TagPreconditions,
    ) -> Result<Option<Arc<[Tag]>>, Error> {
        if names.is_empty() && preconditions.known.is_empty() {
            return Ok(Some(Arc::default()));
        }
        let others = preconditions.tags_except(names).collect();
        let (snapshot, others) = self.read_tags(&self.inner.store, names, kept, others).await?;
        Ok(preconditions.hold(names, &snapshot, &others).then_some(snapshot.tags))
    }

    /// Reads the tags with these `names`, for values that are kept for this long, and the `others` at the same time.
    pub(super) async fn read_tags<'t>(
        &self,
        store: &MeteredStore,
        names: &[String],
        kept: Option<Millis>,
        others: Vec<&'t Tag>,
    ) -> Result<(TagSnapshot, TagStates<'t>), Error> {
        try_join(self.tag_snapshot_at(store, names, kept), self.tag_states(store, others)).await
    }
}

impl TagPreconditions {
    /// Whether no tag was invalidated during the computation. `snapshot` has those with these names.
    pub(super) fn hold(&self, names: &[String], snapshot: &TagSnapshot, others: &TagStates<'_>) -> bool {
        snapshot.satisfies(self) && self.tags_except(names).all(|tag| others.is_current(tag))
    }

    /// The known tags other than these.
    pub(super) fn tags_except<'t>(&'t self, names: &'t [String]) -> impl Iterator<Item = &'t Tag> {
        self.known.iter().filter(|tag| !names.contains(&tag.name))
    }
}

impl TagSnapshot {
    /// Whether none of the tags was invalidated since the computation began.
    pub(super) fn satisfies(&self, TagPreconditions { began, known }: &TagPreconditions) -> bool {
        let began = began.map(|began| self.received.saturating_duration_since(began));
        self.tags.iter().zip(&self.invalidated).all(|(tag, &invalidated)| {
            let known = known.iter().find(|known| known.name == tag.name).map(|known| known.generation);
            is_unchanged(TagVersion { generation: tag.generation, invalidated }, known, began)
        })
    }
}

impl TagStates<'_> {
    /// A tag of an entry that has another generation here.
    pub(super) fn changed_tag(&self, stored: &[u8]) -> Option<Tag> {
        tags(stored).into_iter().find(|tag| !self.is_current(tag))
    }

    /// Whether a tag still has the generation that an entry records. The tag must be one of those that were read.
    pub(super) fn is_current(&self, tag: &Tag) -> bool {
        is_current(tag, self.0.get(tag.name.as_str()).and_then(Option::as_deref))
    }
}

/// Whether a tag was not invalidated since a computation began: by the generation if that was known then, or else by the time.
/// `began` is how long ago it began.
fn is_unchanged(version: TagVersion, known: Option<Generation>, began: Option<Duration>) -> bool {
    match (known, began) {
        (Some(known), _) => version.generation == known,
        (None, None) => true,
        (None, Some(began)) => began < INVALIDATION_RETENTION && version.invalidated.is_none_or(|ago| ago >= began),
    }
}

/// Whether a tag still has the generation that an entry records.
fn is_current(tag: &Tag, state: Option<&[u8]>) -> bool {
    state.is_some_and(|state| TagState::read(state).generation == Some(tag.generation))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn tag_change_is_found_by_generation_or_else_by_time() {
        let [one, other] = [1, 2].map(|n| Generation::of_bytes([n; 8]).unwrap());
        let (second, later) = (Duration::from_secs(1), Duration::from_secs(2));
        let version = |invalidated| TagVersion { generation: one, invalidated };
        for began in [None, Some(second), Some(2 * INVALIDATION_RETENTION)] {
            assert!(is_unchanged(version(Some(Duration::ZERO)), Some(one), began));
            assert!(!is_unchanged(version(None), Some(other), began));
        }
        assert!(is_unchanged(version(Some(second)), None, None), "it is not known when the computation began");
        assert!(is_unchanged(version(None), None, Some(second)));
        assert!(
            is_unchanged(version(Some(later)), None, Some(second)) && is_unchanged(version(Some(second)), None, Some(second))
        );
        assert!(!is_unchanged(version(Some(second)), None, Some(later)));
        assert!(!is_unchanged(version(None), None, Some(INVALIDATION_RETENTION)), "invalidations are not remembered that long");
    }

    #[test]
    fn entry_is_current_with_the_generation_of_its_tag() {
        let generation = Generation::of_bytes([1; 8]);
        let tag = Tag { name: "a".into(), generation: generation.unwrap() };
        let state = |generation| TagState { generation, invalidated: 1 }.to_bytes();
        assert!(is_current(&tag, Some(&state(generation))));
        for other in [None, Some(&b"a stranger's"[..]), Some(&state(None)), Some(&state(Generation::of_bytes([2; 8])))] {
            assert!(!is_current(&tag, other));
        }
    }
}
