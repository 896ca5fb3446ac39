//! Reads entries. With herd protection, a read can find that its caller is to compute the value.

use std::collections::hash_map::Entry as MapEntry;

use bytes::Bytes;
use foldhash::{HashMap, HashMapExt as _, HashSet};
use futures_util::future::try_join_all;
use serde::de::DeserializeOwned;

use super::budget::read_memory::Reservation;
use super::claim::pending::ClaimGuard;
use super::freshness::{Freshness, freshness_at};
use super::key::KeyParts;
use super::metrics::Operation;
use super::ordered_futures::OrderedFutures;
use super::outage::is_outage;
use super::{CHUNK_ENTRIES, Cache, Key, Ttl};
use crate::backoff::random;
use crate::cbor;
use crate::envelope::{Claim, EntryHeader};
use crate::error::{Error, Invalid};
use crate::store::{ClaimOutcome, ClaimRequest};

#[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only guests have a queue of gets"))]
pub(super) mod burst;
pub(super) mod long_wait;
pub(super) mod lookup;
mod lookup_many;
pub(super) mod miss_streak;
mod unreadable;

/// The value that was read, or the claim that was made so that the reader computes it, or neither.
pub(super) type Read = (Option<Bytes>, Option<Box<ClaimGuard>>);

/// The values that were read, and the claims that were made so that the reader computes some of them.
type ReadMany = (Vec<Option<Bytes>>, Vec<ClaimGuard>);

impl Cache {
    /// Returns the value of an entry; `None` if there is none. A null is a value: read an `Option` to tell it from a missing
    /// entry.
    ///
    /// With herd protection, `None` can also mean that the entry has a stale value and the caller is to compute a fresh one, and
    /// [`Cache::set`] it. A handle and its clones count as one caller there. Tasks that share a handle should use
    /// [`Cache::lookup`] or [`Cache::get_or_try_insert_with`], which give each its own [`Vacancy`](super::Vacancy).
    ///
    /// # Errors
    /// [`Invalid::Type`] if the value is not a `T`, and those of [`Cache::get_cbor`].
    pub async fn get<T: DeserializeOwned>(&self, key: impl Into<Key<'_>>) -> Result<Option<T>, Error> {
        let value = self.read(&key.into()).await?;
        value.map(|value| self.value_from_cbor(&value)).transpose()
    }

    /// Returns the values of many entries, in the order of the keys.
    ///
    /// # Errors
    /// [`crate::error::Limit::Count`] for too many keys, [`crate::error::Limit::Size`] for more than
    /// [`super::CacheLimits::batch_bytes`] of values, and those of [`Cache::get`]; one unreadable entry fails the whole call.
    pub async fn get_many<'k, T: DeserializeOwned, K: Into<Key<'k>>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<T>>, Error> {
        let keys = self.collect_batch(keys.into_iter().map(Into::into))?;
        self.read_many(keys.iter().map(Key::parts), |value| self.value_from_cbor(&value)).await
    }

    /// Returns the bytes of an entry that was set by [`Cache::set_bytes`], or of any CBOR byte string; `None` if there is no
    /// entry.
    ///
    /// # Errors
    /// [`Invalid::NotByteString`] for any other value, and those of [`Cache::get_cbor`].
    pub async fn get_bytes(&self, key: impl Into<Key<'_>>) -> Result<Option<Bytes>, Error> {
        let value = self.read(&key.into()).await?;
        value.map(|value| cbor::unwrap_bytes(&value).ok_or_else(|| Invalid::NotByteString.into())).transpose()
    }

    /// Returns the value of an entry as CBOR; `None` if there is none.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid key or content, [`Error::Limit`] for one that is too large, [`Error::Unavailable`],
    /// [`Error::Stage`] if a stage fails, and [`Error::Corrupt`] if the entry cannot be read.
    pub async fn get_cbor(&self, key: &str, content: Option<&[u8]>) -> Result<Option<Bytes>, Error> {
        self.read(&Key::new(key, self.parse_content(content)?)).await
    }

    /// Returns the values of many entries as CBOR, in the order of the keys.
    ///
    /// # Errors
    /// [`crate::error::Limit::Count`] for too many keys, [`crate::error::Limit::Size`] for more than
    /// [`super::CacheLimits::batch_bytes`] of values, and those of [`Cache::get_cbor`]; one unreadable entry fails the whole
    /// call.
    pub async fn get_many_cbor(&self, keys: &[String], content: Option<&[u8]>) -> Result<Vec<Option<Bytes>>, Error> {
        self.check_count(keys.len())?;
        let content = self.parse_content(content)?;
        self.read_many(keys.iter().map(|key| (key.as_str(), content.as_ref())), Ok).await
    }

    /// Whether an entry exists. One that was invalidated by a tag does not; the next reader deletes it.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid key, [`Error::Limit`] for one that is too large, [`Error::Unavailable`], and
    /// [`Error::Stage`] if the identity fails.
    pub async fn exists(&self, key: impl Into<Key<'_>>) -> Result<bool, Error> {
        let key = key.into();
        let exists = async { Ok(self.read_ttl(&key).await? != Ttl::Absent) };
        self.timed(Operation::Exists, exists).await
    }

    /// How much longer the store keeps an entry.
    ///
    /// # Errors
    /// As [`Cache::exists`].
    pub async fn ttl(&self, key: impl Into<Key<'_>>) -> Result<Ttl, Error> {
        let key = key.into();
        self.timed(Operation::Ttl, self.read_ttl(&key)).await
    }

    async fn read_ttl(&self, key: &Key<'_>) -> Result<Ttl, Error> {
        let (ttl, tags) = self.inner.store.left(&self.stored_key(key.parts()).await?).await?;
        // An entry without an envelope has no tags, even if its bytes look as if it had.
        let tags = if self.has_envelope() { tags } else { Vec::new() };
        Ok(if self.any_invalidated(&tags).await? { Ttl::Absent } else { ttl })
    }

    async fn read(&self, key: &Key<'_>) -> Result<Option<Bytes>, Error> {
        let (value, claim) = self.read_or_claim(key, &mut Reservation::default()).await?;
        if let Some(claim) = claim {
            self.accept_claim(*claim);
        }
        Ok(value)
    }

    pub(super) async fn read_or_claim(&self, key: &Key<'_>, reserved: &mut Reservation) -> Result<Read, Error> {
        let read = async {
            let key = self.stored_key(key.parts()).await?;
            let Some(near) = self.near_cache() else {
                let stored = self.fetch(&key, reserved).await?;
                return self.decode_or_claim(&key, stored, reserved).await;
            };
            match near.get(&key) {
                Some(value) => {
                    self.inner.metrics.hit(0);
                    Ok((Some(value), None))
                }
                // Boxed, so that reads without a near cache do not reserve room for this future.
                None => match Box::pin(self.read_and_copy(&near, &key, reserved)).await {
                    Err(error) => self.outage_copy(&key, &error).map(|value| (Some(value), None)).ok_or(error),
                    read => read,
                },
            }
        };
        self.timed(Operation::Get, read).await
    }

    /// The value in what was read from the store, or the claim that was made to refresh it.
    pub(super) async fn decode_or_claim(
        &self,
        key: &str,
        stored: Option<Bytes>,
        reserved: &mut Reservation,
    ) -> Result<Read, Error> {
        match self.serve_or_claim(key, stored).await? {
            (Some(stored), _) => {
                let value = self.inner.pipeline.decode(key, stored).await?;
                reserved.shrink(value.len());
                Ok((Some(value), None))
            }
            // A claim keeps the stale value until it is delivered.
            none => Ok(none),
        }
    }

    async fn read_many<'k, T>(
        &self,
        keys: impl Iterator<Item = KeyParts<'k>>,
        convert: impl Fn(Bytes) -> Result<T, Error>,
    ) -> Result<Vec<Option<T>>, Error> {
        let (values, claims) = self.read_or_claim_many(keys, &mut Reservation::default()).await?;
        let values = values.into_iter().map(|value| value.map(&convert).transpose()).collect::<Result<_, Error>>()?;
        // Nothing fails from here on, so the caller learns which values it is to compute.
        for claim in claims {
            self.accept_claim(claim);
        }
        Ok(values)
    }

    async fn read_or_claim_many<'k>(
        &self,
        keys: impl Iterator<Item = KeyParts<'k>>,
        reserved: &mut Reservation,
    ) -> Result<ReadMany, Error> {
        self.timed(Operation::GetMany, self.read_in_chunks(keys, reserved)).await
    }

    async fn read_in_chunks<'k>(
        &self,
        keys: impl Iterator<Item = KeyParts<'k>>,
        reserved: &mut Reservation,
    ) -> Result<ReadMany, Error> {
        let keys = self.stored_keys(keys).await?;
        if keys.is_empty() {
            return Ok((Vec::new(), Vec::new()));
        }
        let (distinct, positions) = deduplicate(keys);
        let mut fetched = if reserved.is_limited() {
            Some(Box::pin(self.fetch_many_reserved(&distinct, reserved)).await?.into_iter())
        } else {
            None
        };
        let mut requests = OrderedFutures::default();
        for keys in distinct.chunks(CHUNK_ENTRIES) {
            let fetched = fetched.as_mut().map(|fetched| fetched.by_ref().take(keys.len()).collect());
            requests.push(async move { (keys, self.read_chunk(keys, fetched).await) });
        }
        let (mut values, mut claims) = (Vec::with_capacity(distinct.len()), Vec::new());
        let mut bytes = 0;
        while let Some((keys, read)) = requests.next().await {
            let (entries, claimed) = read?;
            claims.extend(claimed);
            for (key, stored) in keys.iter().zip(entries) {
                tokio::task::consume_budget().await;
                values.push(match stored {
                    Some(stored) => {
                        let value = self.inner.pipeline.decode(key, stored).await?;
                        self.add_size(&mut bytes, &value)?;
                        Some(value)
                    }
                    None => None,
                });
            }
        }
        if claims.is_empty() {
            reserved.shrink(bytes);
        }
        let Some(positions) = positions else { return Ok((values, claims)) };
        let values: Vec<_> = positions.iter().map(|position| values.get(*position).cloned().flatten()).collect();
        let mut bytes = 0;
        values.iter().flatten().try_for_each(|value| self.add_size(&mut bytes, value))?;
        Ok((values, claims))
    }

    /// Reads some entries, unless they were fetched before.
    async fn read_chunk(&self, keys: &[String], fetched: Option<Vec<Option<Bytes>>>) -> Result<ReadMany, Error> {
        let stored = match fetched {
            Some(fetched) => fetched,
            None => self.inner.store.get_many(keys).await?,
        };
        self.drop_expired_copies(keys.iter());
        self.serve_or_claim_many(keys, stored).await
    }

    /// The entry to serve of what was read from the store; `None` if there is none, or if the reader is to compute the value,
    /// which comes with the claim that was made.
    async fn serve_or_claim(&self, key: &str, stored: Option<Bytes>) -> Result<Read, Error> {
        let stored = self.validate(key, stored).await?;
        match (self.freshness_for_get(stored.as_deref()), stored) {
            // Boxed for the same reason as in `validate`.
            (Freshness::Due { early }, Some(stored)) => {
                let (served, claim) = Box::pin(self.claim_refresh(key, stored, early)).await?;
                Ok((served, claim.map(Box::new)))
            }
            (Freshness::Fresh, stored) => Ok((self.count_read(stored), None)),
            _ => Ok((self.count_read(None), None)),
        }
    }

    /// [`Cache::serve_or_claim`] for many entries.
    async fn serve_or_claim_many(&self, keys: &[String], stored: Vec<Option<Bytes>>) -> Result<ReadMany, Error> {
        let mut entries = self.validate_many(keys, stored).await?;
        let mut due = Vec::new();
        for (key, entry) in keys.iter().zip(&mut entries) {
            match self.freshness_for_get(entry.as_deref()) {
                Freshness::Fresh => *entry = self.count_read(entry.take()),
                Freshness::Absent | Freshness::Failed => *entry = self.count_read(None),
                Freshness::Due { early } => due.push(async move {
                    let Some(stored) = entry.take() else { return Ok(None) };
                    let (served, claim) = self.claim_refresh(key, stored, early).await?;
                    *entry = served;
                    Ok::<_, Error>(claim)
                }),
            }
        }
        let claims = try_join_all(due).await?.into_iter().flatten().collect();
        Ok((entries, claims))
    }

    /// Counts a read in the metrics, and returns the entry.
    pub(super) fn count_read(&self, served: Option<Bytes>) -> Option<Bytes> {
        let metrics = &self.inner.metrics;
        match &served {
            Some(bytes) if EntryHeader::read(bytes).is_some_and(|header| header.claim.is_some()) => metrics.stale(bytes.len()),
            Some(bytes) => metrics.hit(bytes.len()),
            None => metrics.miss(),
        }
        served
    }

    /// Whether what was read can be served, or is due to be computed again.
    pub(super) fn freshness(&self, stored: Option<&[u8]>) -> Freshness {
        // The clock is not free, and only values with an expiry in their envelope need it.
        let has_expiry = stored.and_then(EntryHeader::read).is_some_and(|header| header.expires.is_some());
        freshness_at(stored, if has_expiry { self.inner.store.now() } else { 0 }, |took| {
            self.inner.expiry.rules.early(took, random())
        })
    }

    /// [`Cache::freshness`] for a plain read, for which nothing is ever due without herd protection.
    pub(super) fn freshness_for_get(&self, stored: Option<&[u8]>) -> Freshness {
        if self.inner.expiry.rules.has_herd() { self.freshness(stored) } else { freshness_at(stored, 0, |_| 0) }
    }

    /// Claims an entry that is due. Returns the claim, or the entry to serve if another caller has the claim.
    async fn claim_refresh(&self, key: &str, stored: Bytes, early: u64) -> Result<(Option<Bytes>, Option<ClaimGuard>), Error> {
        let request = ClaimRequest {
            claim: Claim::random()?,
            lease: self.inner.expiry.rules.lease(),
            cold: false,
            early,
            seen: Some(stored.clone()),
        };
        let guard = self.claim_guard(key, request);
        let outcome = match self.claim_read(key, guard.request()).await {
            Ok(Ok(outcome)) => Ok(outcome),
            // It was replaced since this call read it. What was read still counts as the answer.
            Ok(Err(_)) => {
                guard.disarm();
                return Ok((self.count_read(Some(stored)), None));
            }
            Err(error) => Err(error),
        };
        let served = match outcome {
            Ok(ClaimOutcome::Yours { stale }) => {
                self.inner.metrics.claim();
                return Ok((None, Some(guard.claimed(stale.as_ref(), &stored))));
            }
            // The claim may have been made: dropping the guard releases it.
            Err(error) if error.may_have_happened() => {
                if !is_outage(&error) {
                    return Err(error);
                }
                Some(stored)
            }
            // The entry may have been replaced since it was read, and its successor may be invalidated or a failure.
            Ok(ClaimOutcome::Hit(bytes)) => {
                guard.disarm();
                let same = EntryHeader::identity(&bytes) == EntryHeader::identity(&stored);
                let valid = if same { Some(bytes) } else { self.validate(key, Some(bytes)).await? };
                valid.filter(|bytes| freshness_at(Some(bytes), 0, |_| 0) == Freshness::Fresh)
            }
            Ok(ClaimOutcome::Absent | ClaimOutcome::Busy { .. }) => {
                guard.disarm();
                None
            }
            Err(error) => {
                guard.disarm();
                // A store that is full or read-only cannot record a claim, but it did return the entry.
                if !is_outage(&error) {
                    return Err(error);
                }
                Some(stored)
            }
        };
        Ok((self.count_read(served), None))
    }
}

/// The distinct keys, and for each original key the position of its distinct one; `None` if all were distinct. Otherwise one
/// large entry that is requested many times would also be sent many times, before its size could be counted.
fn deduplicate(keys: Vec<String>) -> (Vec<String>, Option<Vec<usize>>) {
    // The usual case, in which no key has to be copied.
    if keys.iter().collect::<HashSet<_>>().len() == keys.len() {
        return (keys, None);
    }
    let mut distinct = Vec::with_capacity(keys.len());
    let mut known = HashMap::with_capacity(keys.len());
    let positions = keys.into_iter().map(|key| match known.entry(key) {
        MapEntry::Occupied(known) => *known.get(),
        MapEntry::Vacant(new) => {
            distinct.push(new.key().clone());
            *new.insert(distinct.len() - 1)
        }
    });
    let positions = positions.collect();
    (distinct, Some(positions))
}

/// The result of a read for a guest, which may be gone before it gets it. [`UndeliveredRead::take`] delivers it; only then is the
/// guest responsible for the values that it is to compute. Dropping the result leaves them to the next reader. Until either
/// happens, the result counts as memory that the guest uses.
#[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only guests need it"))]
pub(crate) struct UndeliveredRead<T> {
    value: T,
    claims: Option<(Cache, Vec<ClaimGuard>)>,
    reserved: Reservation,
}

#[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only guests need it"))]
impl<T> UndeliveredRead<T> {
    pub(super) fn new(value: T, cache: &Cache, claims: Vec<ClaimGuard>, reserved: Reservation) -> Self {
        let claims = (!claims.is_empty()).then(|| (cache.clone(), claims));
        Self { value, claims, reserved }
    }

    pub(crate) fn take(self) -> T {
        self.take_reserved().0
    }

    /// The same for a result that is copied to the guest later: see [`Reservation::attach`].
    pub(crate) fn take_reserved(self) -> (T, Reservation) {
        let Self { value, claims, reserved } = self;
        if let Some((cache, claims)) = claims {
            for claim in claims {
                cache.accept_claim(claim);
            }
        }
        (value, reserved)
    }
}

#[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only guests need it"))]
impl Cache {
    /// [`Cache::get_cbor`] for a guest.
    pub(crate) async fn get_undelivered(
        &self,
        key: &str,
        content: Option<&[u8]>,
    ) -> Result<UndeliveredRead<Option<Bytes>>, Error> {
        let mut reserved = self.reservation();
        let (value, claim) = self.read_or_claim(&Key::new(key, self.parse_content(content)?), &mut reserved).await?;
        Ok(UndeliveredRead::new(value, self, claim.into_iter().map(|claim| *claim).collect(), reserved))
    }

    /// [`Cache::get_many_cbor`] for a guest.
    pub(crate) async fn get_many_undelivered(
        &self,
        keys: &[String],
        content: Option<&[u8]>,
    ) -> Result<UndeliveredRead<Vec<Option<Bytes>>>, Error> {
        self.check_count(keys.len())?;
        let content = self.parse_content(content)?;
        let keys = keys.iter().map(|key| (key.as_str(), content.as_ref()));
        let mut reserved = self.reservation();
        let (values, claims) = self.read_or_claim_many(keys, &mut reserved).await?;
        Ok(UndeliveredRead::new(values, self, claims, reserved))
    }
}
