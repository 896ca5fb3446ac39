//! Writes entries. If the handle was asked to compute a value, the next write of it answers that claim.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foldhash::{HashSet, HashSetExt as _};
use futures_util::future::{join_all, try_join_all};
use serde::Serialize;
use tokio::time::Instant;

use super::claim::pending::PendingClaim;
use super::freshness::EntryLifetime;
use super::key::KeyParts;
use super::metrics::Operation;
use super::ordered_futures::OrderedFutures;
use super::pipeline::{EncodedValue, Timestamps};
use super::tags::{TagPreconditions, TagSnapshot};
use super::{CHUNK_ENTRIES, Cache, Inner, Key};
use crate::cbor;
use crate::envelope::Tag;
use crate::error::Error;
use crate::store::{ClaimRelease, ClaimRenewal, Entry, FillRequest, WriteCondition};

mod delete;

/// Under which condition a value is written, and what its envelope says besides.
#[derive(Debug)]
pub(super) struct WritePlan {
    pub(super) condition: WriteCondition,
    /// How long the value took to compute, in milliseconds; 0: unknown.
    pub(super) took: u32,
    pub(super) tags: Arc<[Tag]>,
}

impl Cache {
    /// Stores a value for `expire`; `None`: for as long as the cache's default says.
    ///
    /// With herd protection, the first set after a [`Cache::get`] that was to compute the value answers that request, however
    /// late. It does not replace a value that another client has set since, and is discarded if a tag of the stale value was
    /// invalidated since. An entry that was deleted meanwhile, even by this handle, stays deleted, unless the answer comes after
    /// the times of [`Herd`](super::Herd). Sets by clones of the handle count as well, in whichever task: see [`Cache::get`].
    ///
    /// # Errors
    /// [`Invalid::Type`](crate::error::Invalid::Type) if the value cannot be CBOR, and those of [`Cache::set_cbor`].
    pub async fn set<T: Serialize + ?Sized>(
        &self,
        key: impl Into<Key<'_>>,
        value: &T,
        expire: Option<Duration>,
    ) -> Result<(), Error> {
        let value = self.value_to_cbor(value)?;
        self.write(&key.into(), value, expire).await.map(drop)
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
        self.write_many(entries.iter().map(|(key, value)| (key.parts(), value.clone())), expire).await.map(drop)
    }

    /// Stores bytes as they are, as a CBOR byte string.
    ///
    /// # Errors
    /// Those of [`Cache::set_cbor`].
    pub async fn set_bytes(&self, key: impl Into<Key<'_>>, bytes: &[u8], expire: Option<Duration>) -> Result<(), Error> {
        self.write(&key.into(), cbor::wrap_bytes(bytes).into(), expire).await.map(drop)
    }

    /// Stores a value that is CBOR for `expire`; `None`: for as long as the cache's default says.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid key, content, value or expiry, [`Error::Limit`] for one that is too large,
    /// [`Error::Denied`] for an expiry that is pinned to another value, [`Error::Unavailable`], and [`Error::Stage`] if a stage
    /// fails.
    #[doc(hidden)]
    pub async fn set_cbor(&self, key: &str, value: Bytes, content: Option<&[u8]>, expire: Option<Duration>) -> Result<(), Error> {
        self.write(&Key::new(key, self.parse_content(content)?), value, expire).await.map(drop)
    }

    /// Stores many values that are CBOR. If a key occurs several times, its last value counts. After an error, some may have been
    /// stored.
    ///
    /// # Errors
    /// [`crate::error::Limit::Count`] for too many entries, [`crate::error::Limit::Size`] for more than
    /// [`super::CacheLimits::batch_bytes`] of values, and those of [`Cache::set_cbor`].
    #[doc(hidden)]
    pub async fn set_many_cbor(
        &self,
        entries: Vec<(String, Bytes)>,
        content: Option<&[u8]>,
        expire: Option<Duration>,
    ) -> Result<(), Error> {
        self.check_count(entries.len())?;
        let content = self.parse_content(content)?;
        self.write_many(entries.iter().map(|(key, value)| ((key.as_str(), content.as_ref()), value.clone())), expire)
            .await
            .map(drop)
    }

    /// Returns false if the value answered a claim and was discarded.
    pub(super) async fn write(&self, key: &Key<'_>, value: Bytes, expire: Option<Duration>) -> Result<bool, Error> {
        let write = async {
            let lifetime = self.inner.expiry.lifetime(expire)?;
            let key = self.stored_key(key.parts()).await?;
            match self.plan_write(&key, lifetime).await? {
                Some(plan) => Ok(self.store(vec![self.encode(key, value, lifetime, plan).await?]).await?.is_empty()),
                None => Ok(false),
            }
        };
        self.timed(Operation::Set, write).await
    }

    /// [`Cache::write`] for many values.
    pub(super) async fn write_many<'k>(
        &self,
        values: impl Iterator<Item = (KeyParts<'k>, Bytes)>,
        expire: Option<Duration>,
    ) -> Result<Vec<bool>, Error> {
        self.timed(Operation::SetMany, self.write_in_chunks(values, expire)).await
    }

    async fn write_in_chunks<'k>(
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
        let mut are_stored = vec![true; entries.len()];
        let mut discard = |position: usize| are_stored.get_mut(position).into_iter().for_each(|is_stored| *is_stored = false);
        // Of several values for one key, only the last is sent, because the requests of one call run concurrently.
        if entries.iter().map(|(key, ..)| key).collect::<HashSet<_>>().len() < entries.len() {
            let mut later = HashSet::new();
            entries.reverse();
            entries.retain(|(key, ..)| later.insert(key.clone()));
            entries.reverse();
        }
        let keys: Vec<_> = entries.iter().map(|(key, ..)| key.as_str()).collect();
        let plans = self.plan_writes(&keys, &snapshot).await?;
        // All values are encoded before the first is stored, so that an invalid one leaves nothing half done.
        let (mut encoded, mut positions) = (Vec::with_capacity(entries.len()), Vec::with_capacity(entries.len()));
        for ((key, value, lifetime, position), plan) in entries.into_iter().zip(plans) {
            tokio::task::consume_budget().await;
            if let Some(plan) = plan {
                encoded.push((key, self.inner.pipeline.encode(value).await?, lifetime, plan));
                positions.push(position);
            } else {
                discard(position);
            }
        }
        let mut requests = OrderedFutures::default();
        let mut encoded = encoded.into_iter().peekable();
        while encoded.peek().is_some() {
            let mut fills = Vec::with_capacity(encoded.len().min(CHUNK_ENTRIES));
            for (key, value, lifetime, plan) in encoded.by_ref().take(CHUNK_ENTRIES) {
                tokio::task::consume_budget().await;
                fills.push(self.fill_request(key, value, lifetime, plan)?);
            }
            requests.push(self.store(fills));
        }
        let mut outcome = Ok(());
        for positions in positions.chunks(CHUNK_ENTRIES) {
            let Some(discarded) = requests.next().await else { break };
            outcome = outcome.and(discarded.map(|discarded| {
                discarded.into_iter().filter_map(|sent| positions.get(sent).copied()).for_each(&mut discard);
            }));
        }
        outcome.map(|()| are_stored)
    }

    /// Plans the write of one value; `None` if this handle was asked to compute the value, and a tag was invalidated meanwhile.
    async fn plan_write(&self, key: &str, lifetime: EntryLifetime) -> Result<Option<WritePlan>, Error> {
        let now = Instant::now();
        let Some(claim) = self.pending_claim(key, now) else {
            return Ok(Some(WritePlan::unclaimed(self.tag_snapshot(&self.tags, lifetime.kept).await?.tags)));
        };
        let preconditions = TagPreconditions::from(&claim);
        if let Some(tags) = self.tags_if_unchanged(&self.inner.store, &self.tags, lifetime.kept, &preconditions).await? {
            return Ok(Some(WritePlan::claimed(&claim, tags, now)));
        }
        self.release_claim(key, &claim).await?;
        Ok(None)
    }

    /// [`Cache::plan_write`] for the values of one call, given the state of its tags when it began. The other tags of stale
    /// values are read in one request.
    async fn plan_writes(&self, keys: &[&str], snapshot: &TagSnapshot) -> Result<Vec<Option<WritePlan>>, Error> {
        let now = Instant::now();
        let claims: Vec<_> = keys.iter().map(|key| self.pending_claim(key, now)).collect();
        let preconditions: Vec<_> = claims.iter().flatten().map(TagPreconditions::from).collect();
        let other_tags: Vec<_> = preconditions.iter().flat_map(|preconditions| preconditions.tags_except(&self.tags)).collect();
        let states = self.tag_states(other_tags).await?;
        let mut unchanged = preconditions.iter().map(|preconditions| {
            snapshot.satisfies(preconditions) && preconditions.tags_except(&self.tags).all(|tag| states.is_current(tag))
        });
        let (mut plans, mut releases) = (Vec::with_capacity(keys.len()), Vec::new());
        for (key, claim) in keys.iter().zip(&claims) {
            plans.push(match claim {
                None => Some(WritePlan::unclaimed(snapshot.tags.clone())),
                Some(claim) if unchanged.next() == Some(true) => Some(WritePlan::claimed(claim, snapshot.tags.clone(), now)),
                Some(claim) => {
                    releases.push(self.release_claim(key, claim));
                    None
                }
            });
        }
        try_join_all(releases).await?;
        Ok(plans)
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
        if self.inner.store.free.prolong(renewal).await == Ok(false) {
            self.inner.pending_claims.remove(key, claim);
        }
    }

    /// Releases a claim, so that another caller computes the value from the present data.
    async fn release_claim(&self, key: &str, claim: &PendingClaim) -> Result<(), Error> {
        self.inner.store.free.abandon(ClaimRelease::of(key, claim.claim)).await?;
        self.inner.metrics.filled(false);
        self.inner.pending_claims.remove(key, claim.claim);
        Ok(())
    }

    pub(super) async fn encode(
        &self,
        key: String,
        value: Bytes,
        lifetime: EntryLifetime,
        plan: WritePlan,
    ) -> Result<FillRequest, Error> {
        let value = self.inner.pipeline.encode(value).await?;
        self.fill_request(key, value, lifetime, plan)
    }

    fn fill_request(
        &self,
        key: String,
        value: EncodedValue,
        lifetime: EntryLifetime,
        plan: WritePlan,
    ) -> Result<FillRequest, Error> {
        let WritePlan { condition, took, tags } = plan;
        let now = self.inner.store.now();
        // The store replaces this by a time of its own clock.
        let expires = lifetime.due.map(|due| now.saturating_add(due.millis()));
        let timestamps = Timestamps { created: now, expires, took };
        let bytes = self.inner.pipeline.wrap(&key, value, timestamps, &tags)?;
        Ok(FillRequest { entry: Entry { key, bytes }, replaces: condition, due: lifetime.due, kept: lifetime.kept })
    }

    /// Sends entries to the store. One that answers a claim does not replace what another client has set since the claim.
    /// Returns the positions of those that were discarded.
    async fn store(&self, fills: Vec<FillRequest>) -> Result<Vec<usize>, Error> {
        let Some(kept) = fills.first().map(|first| first.kept) else { return Ok(Vec::new()) };
        self.count_entries(fills.iter().map(|fill| &fill.entry))?;
        let Inner { store, metrics, pending_claims, .. } = &*self.inner;
        if fills.iter().all(|fill| fill.due.is_none() && fill.replaces == WriteCondition::Anything && fill.kept == kept) {
            let entries: Vec<_> = fills.into_iter().map(|fill| fill.entry).collect();
            let _invalidation = self.invalidate_local(&entries);
            match &entries[..] {
                [entry] => store.set(entry, kept).await?,
                entries => store.set_many(entries, kept).await?,
            }
            metrics.written(entries.len(), entries.iter().map(|entry| entry.bytes.len()).sum());
            return Ok(Vec::new());
        }
        let _invalidation = self.invalidate_local(&fills);
        let outcomes = store.fill(&fills).await;
        let (mut count, mut bytes, mut releases) = (0, 0, Vec::new());
        for (FillRequest { entry, replaces, .. }, outcome) in fills.iter().zip(&outcomes) {
            // After an error the claim stays pending, so that the caller's next attempt answers it.
            let Ok(stored) = *outcome else { continue };
            if let Some(claim) = replaces.claim() {
                pending_claims.remove(&entry.key, claim);
                metrics.filled(stored);
                // An update of the stale value leaves the claim in the entry.
                releases.extend((!stored).then(|| store.free.abandon(ClaimRelease::of(&entry.key, claim))));
            }
            if stored {
                (count, bytes) = (count + 1, bytes + entry.bytes.len());
            }
        }
        if count > 0 {
            metrics.written(count, bytes);
        }
        // A claim that cannot be released ends with its lease.
        join_all(releases).await;
        outcomes
            .into_iter()
            .enumerate()
            .filter(|(_, stored)| *stored != Ok(true))
            .map(|(position, stored)| stored.map(|_| position))
            .collect()
    }
}

impl WritePlan {
    fn unclaimed(tags: Arc<[Tag]>) -> Self {
        Self { condition: WriteCondition::Anything, took: 0, tags }
    }

    fn claimed(claim: &PendingClaim, tags: Arc<[Tag]>, now: Instant) -> Self {
        Self { condition: claim.write_condition(now), took: claim.took(now), tags }
    }
}
