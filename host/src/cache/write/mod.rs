//! Writes entries. If the handle was asked to compute a value, the next write of it answers that claim.

use std::time::Duration;

use bytes::Bytes;
use foldhash::{HashSet, HashSetExt as _};
use serde::Serialize;
use tokio::time::Instant;

use super::claim::answer::{Answer, AnswerOptions, AnsweredClaim, Payload};
use super::claim::pending::PendingClaim;
use super::contract::{self, WriteOptions};
use super::freshness::EntryLifetime;
use super::key::KeyParts;
use super::metrics::Operation;
use super::ordered_futures::OrderedFutures;
use super::pipeline::EncodedValue;
use super::{CHUNK_ENTRIES, Cache, Inner, Key};
use crate::cbor;
use crate::envelope::{Envelope, Tag};
use crate::error::Error;
use crate::store::{ClaimRenewal, Entry, FillRequest, WriteCondition};

mod delete;

impl Cache {
    /// Stores a value for `expire`; `None`: for as long as the cache's default says.
    ///
    /// With herd protection, the first set after a [`Cache::get`] that was to compute the value answers that request, however
    /// late. It does not replace a value that another client has set since, and is discarded if a tag of the stale value was
    /// invalidated since. An entry that was deleted meanwhile stays deleted, unless the answer comes after the times of
    /// [`Herd`](super::Herd). Sets by clones of the handle count as well, in whichever task: see [`Cache::get`]. A set that follows
    /// its task's own deletion or invalidation through this handle is stored.
    ///
    /// # Errors
    /// [`Invalid::Type`](crate::error::Invalid::Type) if the value cannot be CBOR, [`Error::Invalid`] for an invalid key or expiry,
    /// [`Error::Limit`] for a key or value that is too large, [`Error::Denied`] for an expiry that is pinned to another value,
    /// [`Error::Unavailable`], and [`Error::Stage`] if a stage fails.
    pub async fn set<T: Serialize + ?Sized>(
        &self,
        key: impl Into<Key<'_>>,
        value: &T,
        expire: Option<Duration>,
    ) -> Result<(), Error> {
        let entry = (key.into(), self.value_to_cbor(value)?);
        contract::set(self, [entry], None, WriteOptions::expiring(expire)).await.map(drop)
    }

    /// Stores many values. If a key occurs several times, its last value counts. After an error, some may have been stored.
    ///
    /// # Errors
    /// [`crate::error::Limit::Count`] for too many entries, [`crate::error::Limit::Size`] for more than
    /// [`super::CacheLimits::batch_bytes`] of values, and those of [`Cache::set`].
    pub async fn set_many<'k, K: Into<Key<'k>>, T: Serialize>(
        &self,
        entries: impl IntoIterator<Item = (K, T)>,
        expire: Option<Duration>,
    ) -> Result<(), Error> {
        let entries = entries.into_iter().map(|(key, value)| Ok((key.into(), self.value_to_cbor(&value)?)));
        let entries = self.collect_batch(entries)?.into_iter().collect::<Result<Vec<(Key<'_>, Bytes)>, Error>>()?;
        contract::set(self, entries, None, WriteOptions::expiring(expire)).await.map(drop)
    }

    /// Stores bytes as they are, as a CBOR byte string.
    ///
    /// # Errors
    /// Those of [`Cache::set`].
    pub async fn set_bytes(&self, key: impl Into<Key<'_>>, bytes: &[u8], expire: Option<Duration>) -> Result<(), Error> {
        contract::set(self, [(key.into(), cbor::wrap_bytes(bytes).into())], None, WriteOptions::expiring(expire)).await.map(drop)
    }

    /// Returns false if the value answered a claim and was discarded.
    pub(super) async fn write(&self, key: KeyParts<'_>, value: Bytes, expire: Option<Duration>) -> Result<bool, Error> {
        let write = async {
            let lifetime = self.inner.expiry.lifetime(expire)?;
            let key = self.stored_key(key).await?;
            if let Some(claim) = &self.pending_claim(&key, Instant::now()) {
                let (claim, mut result) = (AnsweredClaim::OfGet(claim), Ok(false));
                let answer = Answer { key: &key, claim, payload: Payload::Cbor(&value), lifetime, result: &mut result };
                let options = AnswerOptions { tags: &self.tags, kept: lifetime.kept, ..AnswerOptions::default() };
                // Boxed here and below, so that a plain set does not reserve room for this future.
                return Box::pin(self.answer(vec![answer], options)).await.and(result);
            }
            let tags = self.tag_snapshot(&self.tags, lifetime.kept).await?.tags;
            let value = self.inner.pipeline.encode(value).await?;
            self.store(vec![self.fill_request(key, value, lifetime, 0, &tags)?]).await.map(|()| true)
        };
        self.timed(Operation::Set, write).await
    }

    /// [`Cache::write`] for many values.
    pub(super) async fn write_many<'k>(
        &self,
        values: impl Iterator<Item = (KeyParts<'k>, Bytes)>,
        expire: Option<Duration>,
    ) -> Result<Vec<bool>, Error> {
        let longest = self.inner.expiry.longest(expire)?;
        // Without entries, no tag has to be stored.
        if values.size_hint().1 == Some(0) {
            return Ok(Vec::new());
        }
        // One snapshot for all entries, so that the store is asked once.
        let snapshot = self.tag_snapshot(&self.tags, longest).await?;
        let mut entries = Vec::with_capacity(values.size_hint().0);
        let mut bytes = 0;
        for (key, value) in values {
            tokio::task::consume_budget().await;
            self.add_size(&mut bytes, &value)?;
            let key = self.stored_key(key).await?;
            // Each entry gets a lifetime of its own, so that jitter spreads the expiries.
            let lifetime = self.inner.expiry.lifetime(expire)?;
            entries.push((key, value, lifetime, entries.len()));
        }
        let (count, now) = (entries.len(), Instant::now());
        // Of several values for one key, only the last is sent, because the requests of one call run concurrently.
        if entries.iter().map(|(key, ..)| key).collect::<HashSet<_>>().len() < entries.len() {
            let mut later = HashSet::new();
            entries.reverse();
            entries.retain(|(key, ..)| later.insert(key.clone()));
            entries.reverse();
        }
        // All values are encoded before the first is stored, so that an invalid one leaves nothing half done.
        let mut encoded = Vec::with_capacity(entries.len());
        for (key, value, lifetime, position) in entries {
            tokio::task::consume_budget().await;
            encoded.push((self.pending_claim(&key, now), key, self.inner.pipeline.encode(value).await?, lifetime, position));
        }
        if encoded.iter().any(|(claim, ..)| claim.is_some()) {
            let mut results = vec![Ok(true); count];
            let mut places = results.iter_mut().enumerate();
            let answers = encoded.iter().filter_map(|(claim, key, value, lifetime, position)| {
                let (_, result) = places.find(|(place, _)| place == position)?;
                let claim = claim.as_ref().map_or(AnsweredClaim::None, AnsweredClaim::OfGet);
                Some(Answer { key, claim, payload: Payload::Encoded(value), lifetime: *lifetime, result })
            });
            let options = AnswerOptions { tags: &self.tags, snapshot: Some(&snapshot), ..AnswerOptions::default() };
            Box::pin(self.answer(answers.collect(), options)).await?;
            return results.into_iter().collect();
        }
        let (mut encoded, mut requests) = (encoded.into_iter(), OrderedFutures::default());
        while encoded.len() > 0 {
            let mut fills = Vec::with_capacity(encoded.len().min(CHUNK_ENTRIES));
            for (_, key, value, lifetime, _) in encoded.by_ref().take(CHUNK_ENTRIES) {
                tokio::task::consume_budget().await;
                fills.push(self.fill_request(key, value, lifetime, 0, &snapshot.tags)?);
            }
            requests.push(self.store(fills));
        }
        requests.all().await.into_iter().collect::<Result<(), _>>().map(|()| vec![true; count])
    }

    /// The claim that a write of this entry answers.
    fn pending_claim(&self, key: &str, now: Instant) -> Option<PendingClaim> {
        if self.inner.expiry.rules.has_herd() { self.inner.pending_claims.get(key, now) } else { None }
    }

    /// Returns what an update calls when it has changed the entry. That answers the claim which this handle has now, as a set does, so
    /// the handle's next set takes effect.
    pub(super) fn claim_answer<'a>(&'a self, key: &'a str) -> impl FnOnce() + use<'a> {
        let claim = self.pending_claim(key, Instant::now()).map(|pending| pending.claim);
        move || claim.into_iter().for_each(|claim| self.inner.pending_claims.remove(key, claim))
    }

    /// Follows a touch. A claim that the entry still has goes on protecting the handle's next set, and a lost one must not discard it.
    pub(super) async fn forget_lost_claim(&self, key: &str) {
        let Some(PendingClaim { claim, .. }) = self.pending_claim(key, Instant::now()) else { return };
        // The renewal of a touched claim changes nothing.
        let renewal = ClaimRenewal { key, claim, lease: self.inner.expiry.rules.lease(), serves: true };
        if self.inner.store.free.renew_claim(renewal).await == Ok(false) {
            self.inner.pending_claims.remove(key, claim);
        }
    }

    /// The request that stores a value in any case. `took`: how long its computation took, in milliseconds; 0: unknown.
    pub(super) fn fill_request(
        &self,
        key: String,
        value: EncodedValue,
        lifetime: EntryLifetime,
        took: u32,
        tags: &[Tag],
    ) -> Result<FillRequest, Error> {
        let now = self.inner.store.now();
        // The store replaces this by a time of its own clock.
        let expires = lifetime.due.map(|due| now.saturating_add(due.millis()));
        let timed = Envelope { created: now, expires, took, ..Envelope::default() };
        let bytes = self.inner.pipeline.wrap(&key, value, timed, tags)?;
        Ok(FillRequest {
            entry: Entry { key, bytes },
            replaces: WriteCondition::Anything,
            due: lifetime.due,
            kept: lifetime.kept,
            if_current: Vec::new(),
        })
    }

    /// Sends entries that answer no claim.
    async fn store(&self, fills: Vec<FillRequest>) -> Result<(), Error> {
        let Some(kept) = fills.first().map(|first| first.kept) else { return Ok(()) };
        self.count_entries(fills.iter().map(|fill| &fill.entry))?;
        let Inner { store, metrics, .. } = &*self.inner;
        if fills.iter().all(|fill| fill.due.is_none() && fill.kept == kept) {
            let entries: Vec<_> = fills.into_iter().map(|fill| fill.entry).collect();
            let _invalidation = self.invalidate_local(&entries, |entry| &entry.key);
            store.set(&entries, kept).await?;
            metrics.written(entries.len(), entries.iter().map(|entry| entry.bytes.len()).sum());
            return Ok(());
        }
        let _invalidation = self.invalidate_local(&fills, |fill| &fill.entry.key);
        let outcomes = store.fill(&fills).await;
        let sizes =
            fills.iter().zip(&outcomes).filter(|(_, stored)| **stored == Ok(true)).map(|(fill, _)| fill.entry.bytes.len());
        if let count @ 1.. = sizes.clone().count() {
            metrics.written(count, sizes.sum());
        }
        outcomes.into_iter().try_for_each(|stored| stored.map(drop))
    }
}
