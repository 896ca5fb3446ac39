//! The duty to compute one entry, and the three ways in which it ends: a value, a failure, or a release.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::answer::{Answer, AnswerOptions, AnsweredClaim, Payload, millis_since};
use super::failure_notice::{NOTICE_TIME, notice};
use super::in_process::Place;
use super::lease::ClaimLease;
use super::record::{ComputeOutcome, Moment};
use crate::cache::Cache;
use crate::cache::faults::is_outage;
use crate::cache::freshness::EntryLifetime;
use crate::cache::metrics::Operation;
use crate::cache::pipeline::check_cbor;
use crate::cache::tags::{TAG_LEASE, TagPreconditions};
use crate::clock::Millis;
use crate::envelope::{Envelope, PayloadKind, Tag, has_no_value, tags};
use crate::error::{Error, Invalid};
use crate::names::check_tags;

/// The duty to compute one entry, which one caller among all processes has at a time. It lasts until it is filled, failed or
/// dropped; after a drop, another caller is asked to compute the value. If its process dies, that happens when the claim's lease
/// ends: after [`Herd::extend_timeout`](crate::cache::Herd::extend_timeout), or 10 s without herd protection.
///
/// While the store is unavailable, a lookup without a deadline returns a vacancy that is exclusive only in this process: see
/// [`Vacancy::is_claimed`].
///
/// A dropped vacancy is released in the background. Await [`Caches::wait_idle`](crate::Caches::wait_idle) before the process exits.
#[derive(derive_more::Debug)]
#[debug("Vacancy({lease:?})")]
pub struct Vacancy {
    pub(in crate::cache) cache: Cache,
    /// The claim in the store; `None` if the store does not know the vacancy.
    pub(in crate::cache) lease: Option<ClaimLease>,
    pub(super) preconditions: TagPreconditions,
    /// The exclusive right to compute the value in this process.
    pub(in crate::cache) place: Place,
    /// Whether its caller has waited for another computation, which ended without a value.
    pub(in crate::cache) is_retry: bool,
    /// Whether its caller has waited for `max_wait`, and another caller has the claim.
    pub(in crate::cache) is_stand_in: bool,
    /// How long its caller has waited for it.
    pub(in crate::cache) waited: Duration,
    /// Whether its answer has data from before the vacancy. If that answer is voided, it is right for no waiter.
    pub(super) has_older_data: AtomicBool,
    /// Whether its process steps back when it is dropped, if its result has decided that.
    pub(super) steps_back: OnceLock<bool>,
}

/// How much of an error's text is stored, in bytes.
const MAX_ERROR_TEXT: usize = 1024;

impl Vacancy {
    /// A vacancy whose tags were read with the claim or after it.
    pub(in crate::cache) fn new(cache: Cache, lease: ClaimLease, known: &[Tag], call: Moment) -> Self {
        let (mut known, now) = (known.to_vec(), Instant::now());
        lease.begin(&cache, now);
        let stale_tags = lease.stale.as_ref().map_or_default(|stale| tags(&stale.bytes));
        known.extend(stale_tags.into_iter().filter(|tag| !cache.tags.contains(&tag.name)));
        let place = cache.inner.ongoing.in_process.begin(Arc::clone(&lease.key), lease.claim, call);
        let mut vacancy = Self::without_claim(cache, place, false);
        vacancy.preconditions = TagPreconditions { began: Some(now), known };
        vacancy.lease = Some(lease);
        vacancy
    }

    /// A vacancy that the store does not know about.
    pub(in crate::cache) fn without_claim(cache: Cache, place: Place, is_retry: bool) -> Self {
        let preconditions = TagPreconditions { began: Some(Instant::now()), known: Vec::new() };
        Self {
            cache,
            lease: None,
            preconditions,
            place,
            is_retry,
            is_stand_in: false,
            waited: Duration::ZERO,
            has_older_data: false.into(),
            steps_back: OnceLock::new(),
        }
    }

    #[cfg(feature = "component")]
    pub(crate) fn cache(&self) -> &Cache {
        &self.cache
    }

    /// Whether the store recorded the claim. If not, the store was unavailable, the entry could not be used, or the caller has waited
    /// for [`max_wait`](crate::cache::CacheSettings::max_wait). Others may then compute the same value, and this one is not stored.
    #[must_use]
    pub fn is_claimed(&self) -> bool {
        self.lease.is_some()
    }

    /// Stores the value for `expire`, and wakes all callers that wait for it. `None` is the cache's
    /// [`expire`](crate::cache::CacheSettings::expire), or 24 hours if that is left out.
    ///
    /// Returns false, and does not store the value, if the entry was deleted or set meanwhile, if one of its tags or of the stale
    /// value's was invalidated meanwhile, if the store lost the entry, or if the vacancy is not [claimed](Vacancy::is_claimed).
    /// The waiters in this process still get the value if their calls began before the vacancy did.
    ///
    /// # Errors
    /// Those of [`Cache::set`]. After [`Error::Unavailable`] it is not known whether the value was stored; after any other error
    /// it was not.
    pub async fn fill<T: Serialize + ?Sized>(self, value: &T, expire: Option<Duration>) -> Result<bool, Error> {
        self.fill_tagged(value, expire, None::<&str>).await
    }

    /// [`Vacancy::fill`] with tags that became known during the computation, in addition to those of the cache on which the
    /// lookup was made ([`Cache::with_tags`]).
    ///
    /// Whether such a tag was invalidated during the computation is decided by time, on the clock of the server that has the tag.
    /// An invalidation can be missed if that clock is set forward meanwhile, or if the store evicts fresh keys. Tags that are
    /// known beforehand are better given to the cache: they are compared by generation, which has neither problem. The value of a
    /// computation that took over an hour is not stored.
    ///
    /// # Errors
    /// Those of [`Vacancy::fill`], and those of [`Cache::with_tags`] for invalid tags.
    pub async fn fill_tagged<T: Serialize + ?Sized, S: AsRef<str>>(
        self,
        value: &T,
        expire: Option<Duration>,
        tags: impl IntoIterator<Item = S>,
    ) -> Result<bool, Error> {
        let tags: Vec<_> = tags.into_iter().map(|tag| tag.as_ref().to_owned()).collect();
        let fill = async { self.fill_one(self.encode(value)?, expire, &tags).await };
        self.end_with(fill.await).await
    }

    /// Stores a value with further tags. That can be repeated after an error; after an answer it returns false.
    pub(in crate::cache) async fn fill_one(
        &self,
        value: Bytes,
        expire: Option<Duration>,
        tags: &[String],
    ) -> Result<bool, Error> {
        let cache = &self.cache;
        let all_tags = (!tags.is_empty()).then(|| check_tags(cache.tags.iter().chain(tags))).transpose();
        let all_tags = all_tags.inspect_err(|error| cache.count_not_stored(error))?;
        let lifetime = cache.inner.expiry.for_computed(expire).lifetime(expire);
        self.fill_for(value, lifetime, all_tags.as_deref().unwrap_or(&cache.tags)).await
    }

    /// [`Vacancy::fill`] for many vacancies, in one pipeline for each server. Returns the result of each, in their order: one value
    /// that cannot be stored does not keep the others from it.
    pub async fn fill_many<T: Serialize>(
        fills: impl IntoIterator<Item = (Self, T)>,
        expire: Option<Duration>,
    ) -> Vec<Result<bool, Error>> {
        let encode = |(vacancy, value): (Self, T)| {
            let value = vacancy.encode(&value);
            (vacancy, value)
        };
        let encoded: Vec<_> = fills.into_iter().map(encode).collect();
        let fills: Vec<_> = encoded.iter().filter_map(|(vacancy, value)| Some((vacancy, value.clone().ok()?))).collect();
        let mut filled = Self::fill_list(&fills, expire, &[]).await.into_iter();
        let result = |(_, value): &(Self, Result<Bytes, Error>)| value.clone().and_then(|_| filled.next().unwrap_or(Ok(false)));
        let results: Vec<_> = encoded.iter().map(result).collect();
        Self::end_all(&encoded, &results).await;
        results
    }

    /// [`Vacancy::fill_one`] for many vacancies.
    pub(in crate::cache) async fn fill_list(
        fills: &[(&Self, Bytes)],
        expire: Option<Duration>,
        tags: &[String],
    ) -> Vec<Result<bool, Error>> {
        let mut results = vec![Ok(false); fills.len()];
        let (mut rest, mut open) = (fills, &mut results[..]);
        while let Some((first, _)) = rest.first() {
            let cache = &first.cache;
            let is_alike = |other: &Cache| Arc::ptr_eq(&cache.inner, &other.inner) && cache.tags == other.tags;
            let count = rest.iter().take_while(|(vacancy, _)| is_alike(&vacancy.cache)).count();
            let (Some(fills), Some(results)) = (rest.split_off(..count), open.split_off_mut(..count)) else { break };
            match check_tags(cache.tags.iter().chain(tags)) {
                Ok(tags) => {
                    let rules = cache.inner.expiry.for_computed(expire);
                    let kept = rules.longest(expire);
                    let options =
                        AnswerOptions { tags: &tags, kept: kept.clone().unwrap_or_default(), ..AnswerOptions::default() };
                    // Each entry gets a lifetime of its own, so that jitter spreads the expiries.
                    let lifetime = || rules.lifetime(expire);
                    let fill = async { cache.fill_vacancies(fills, results, &lifetime, options).await.and(kept) };
                    _ = cache.timed(Operation::FillMany, fill).await;
                }
                Err(error) => {
                    cache.count_not_stored(&error);
                    results.fill(Err(error));
                }
            }
        }
        results
    }

    /// The computed value as CBOR.
    pub(in crate::cache) fn encode<T: Serialize + ?Sized>(&self, value: &T) -> Result<Bytes, Error> {
        self.cache.value_to_cbor(value).inspect_err(|error| self.not_shared(error))
    }

    async fn fill_for(&self, value: Bytes, lifetime: Result<EntryLifetime, Error>, tags: &[String]) -> Result<bool, Error> {
        let options = AnswerOptions {
            tags,
            kept: lifetime.as_ref().ok().and_then(|it| it.kept),
            snapshot: None,
            operation: Some(Operation::Fill),
        };
        let mut result = Ok(false);
        self.cache.fill_vacancies(&[(self, value)], std::slice::from_mut(&mut result), &|| lifetime.clone(), options).await?;
        result
    }

    /// Counts a value that cannot be stored, and gives it to the callers in this process that wait for it. They would otherwise
    /// compute it one after another, each with the same error.
    async fn not_stored(&self, value: Bytes, tags: &[String], error: &Error) {
        let Ok(value) = check_cbor(&self.cache.inner.pipeline.stages, value).await else { return self.not_shared(error) };
        self.cache.count_not_stored(error);
        self.place.finish(Some(ComputeOutcome::Value(value.clone())));
        // A store that does not answer is not asked again: its waiters find that out themselves.
        let is_away = is_outage(error) && error.is_transient();
        if is_away || self.lease.is_none() {
            return;
        }
        _ = self.steps_back.set(true);
        // An invalidation can end during the check, which therefore proves nothing for later calls.
        let check = self.cache.inner.ongoing.in_process.place(self.place.key.clone()).id;
        if self.place.change(|record| record.flight.waiters > 0) && self.is_current(tags).await == Ok(true) {
            self.place.change(|record| record.share_with_earlier(check, ComputeOutcome::Value(value)));
        } else {
            self.share_with_earlier(&Payload::Cbor(&value)).await;
        }
    }

    /// Counts a value that can be neither stored nor passed on. The waiters in this process compute theirs at once, not in turn.
    pub(crate) fn not_shared(&self, error: &Error) {
        self.cache.count_not_stored(error);
        self.place.finish(Some(ComputeOutcome::Unshareable));
        if self.lease.as_ref().is_some_and(|lease| !lease.has_ended()) {
            self.place.change(|record| record.share_in_flight(ComputeOutcome::Unshareable));
        }
    }

    /// Whether the entry still has the claim, and no tag was invalidated during the computation.
    async fn is_current(&self, tags: &[String]) -> Result<bool, Error> {
        let Some(lease) = &self.lease else { return Ok(false) };
        Ok(self.cache.tags_if_unchanged(tags, Some(TAG_LEASE), &self.preconditions).await?.is_some()
            && self.cache.inner.store.free.renew_claim(lease.renewal(lease.serves_stale())).await?)
    }

    /// Gives the value to the callers in this process that wait for it while the store is unavailable.
    async fn share_value(&self, value: &Bytes) -> Result<(), Error> {
        // The value can come from a guest, and is passed on to other callers.
        let checked = check_cbor(&self.cache.inner.pipeline.stages, value.clone());
        let value = checked.await.map_err(|why| Invalid::Cbor { what: "value", why })?;
        self.place.finish(Some(ComputeOutcome::Value(value)));
        Ok(())
    }

    /// Reports that the computation failed, and lets [`CacheSettings`](crate::cache::CacheSettings) decide what follows, as
    /// [`Cache::get_or_try_insert_with`] does: either nobody tries again for the time that it sets, as after [`Vacancy::fail`],
    /// or the next caller tries at once. If this caller has itself waited for a computation that gave no value, all callers that
    /// still wait get [`Found::Failed`](crate::cache::Found::Failed), so that they do not try one after another.
    ///
    /// Returns the value to use in place of the error, if the settings allow one: the stale value, or the entry's new value if it
    /// was set meanwhile.
    ///
    /// # Errors
    /// [`Error::Unavailable`] and [`Error::Limit`] as by [`Vacancy::fail`]: the failure may then not be recorded, and the next
    /// caller tries at once. Those of [`Cache::get`] if the value cannot be read.
    pub async fn computation_failed<T: DeserializeOwned>(self, why: &str) -> Result<Option<T>, Error> {
        let (_, value) = self.end_with(self.report_failure(why).await).await?;
        value.map(|value| self.cache.value_from_cbor(&value)).transpose()
    }

    /// Reports a failure as the settings say. Returns false if the entry was set or deleted meanwhile, and the value to use in place
    /// of the error.
    pub(in crate::cache) async fn report_failure(&self, why: &str) -> Result<(bool, Option<Bytes>), Error> {
        let (is_current, stale) = self.record_as_tuned(why).await?;
        let Some(lease) = self.lease.as_ref().filter(|_| self.cache.inner.expiry.rules.serves_stale_on_error()) else {
            return Ok((is_current, None));
        };
        let stored = if is_current { stale.cloned() } else { self.current_entry(lease).await? };
        let Some(stored) = stored else { return Ok((is_current, None)) };
        Ok((is_current, Some(self.cache.inner.pipeline.decode(&lease.key, stored).await?)))
    }

    /// Whether the store has its claim, and no stale value.
    pub(in crate::cache) fn is_placeholder(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.stale.is_none())
    }

    /// For the moment at which the caller gets it. From then on, the caller decides how long it lasts.
    pub(in crate::cache) fn delivered(self) -> Self {
        self.lease.iter().for_each(ClaimLease::keep);
        self
    }

    /// Records a failure if the settings have a pause for it. Returns false if the claim was void, and the stale entry.
    async fn record_as_tuned(&self, why: &str) -> Result<(bool, Option<&Bytes>), Error> {
        let rules = &self.cache.inner.expiry.rules;
        if rules.cache_failures.is_some() {
            self.share_failure(why);
        } else {
            self.fail_waiters(why).await;
        }
        let lease = self.lease.as_ref().filter(|lease| !lease.has_ended());
        let Some((lease, retry_after)) = lease.zip(rules.retry_after()) else { return Ok((true, None)) };
        let (tenant, cache) = (self.cache.tenant(), self.cache.name());
        let stale = match self.stale_entry().await {
            Ok(stale) => stale,
            // The failure is recorded as if the stale value were valid: its next reader checks its tags, too.
            Err(error) => {
                if let Err(unrecorded) = self.record_failure(lease, why, retry_after, true).await {
                    tracing::warn!(tenant, cache, error = %unrecorded, "a failed computation is not recorded");
                }
                return Err(error);
            }
        };
        if stale.is_none() && rules.cache_failures.is_none() {
            return Ok((true, None));
        }
        match (self.record_failure(lease, why, retry_after, stale.is_some()).await, stale) {
            (Err(error), Some((key, stored))) if rules.serves_stale_on_error() => {
                tracing::warn!(tenant, key, %error, "a failed computation is not recorded");
                Ok((true, Some(stored)))
            }
            (recorded, stale) => Ok((recorded?, stale.map(|(_, stored)| stored))),
        }
    }

    /// Reports that the value cannot be computed, and why, so that nobody tries again for `expire`. Meanwhile, other callers get
    /// the stale value if there is one that was not invalidated by a tag. Otherwise lookups get the text, of which at most 1 KiB
    /// is stored, and other reads find nothing. Returns false if the entry was deleted or set meanwhile, or if a tag was
    /// invalidated. The failure has the tags of the lookup, and lasts at most as long as a pinned expiry or `max_expire`.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a time of under 1 ms, [`Error::Unavailable`], [`Error::Limit`] if the store is full.
    pub async fn fail(&self, why: &str, expire: Duration) -> Result<bool, Error> {
        let retry_after = Millis::new("expire", expire)?;
        let retry_after = self.cache.inner.expiry.bound().map_or(retry_after, |most| most.min(retry_after));
        self.share_failure(why);
        let Some(lease) = self.lease.as_ref().filter(|lease| !lease.has_ended()) else { return Ok(false) };
        let has_stale = self.stale_entry().await?.is_some();
        self.record_failure(lease, why, retry_after, has_stale).await
    }

    /// Gives the failure to the callers in all processes that wait for the value, unless this was the first attempt.
    pub(in crate::cache) async fn fail_waiters(&self, why: &str) {
        // A second failure ends the wait of all processes, so they need not take turns.
        _ = self.steps_back.set(false);
        if !self.is_retry {
            return;
        }
        self.share_failure(why);
        let Some(lease) = self.lease.as_ref().filter(|lease| !lease.has_ended()) else { return };
        // Nobody waits while there is a stale value.
        if lease.serves_stale() {
            return;
        }
        let envelope = notice(self.cache.inner.store.now(), millis_since(lease.requested_at));
        let stored = async { self.store_failure(lease, envelope, why, Millis::new("expire", NOTICE_TIME)?).await };
        match stored.await {
            // The claim was void, so later callers wait for another computation.
            Ok(false) => return,
            Ok(true) => lease.end(),
            Err(error) => tracing::debug!(cache = self.cache.name(), %error, "other processes do not learn of a failure"),
        }
        self.place.change(|record| record.share_in_flight(ComputeOutcome::Failed(truncate(why).to_owned())));
    }

    /// Gives the failure to the callers in this process that wait for the value while the store is unavailable.
    fn share_failure(&self, why: &str) {
        self.place.finish(Some(ComputeOutcome::Failed(truncate(why).to_owned())));
    }

    /// Has the store refuse claims of the entry for a while. Meanwhile it serves the stale value if there is one, or else the
    /// text.
    async fn record_failure(&self, lease: &ClaimLease, why: &str, retry_after: Millis, has_stale: bool) -> Result<bool, Error> {
        let store = &self.cache.inner.store;
        let recorded = if has_stale {
            lease.abandon(Some(retry_after)).await?
        } else {
            let envelope = Envelope { holds: PayloadKind::Failure, created: store.now(), ..Envelope::default() };
            self.store_failure(lease, envelope, why, retry_after).await?
        };
        lease.end();
        Ok(recorded)
    }

    /// A failure has the tags of the lookup, so that an invalidation ends it as it ends a value.
    async fn store_failure(&self, lease: &ClaimLease, envelope: Envelope, why: &str, kept: Millis) -> Result<bool, Error> {
        let (claim, payload) = (AnsweredClaim::OfLookup(lease, self), Payload::Failure(envelope, truncate(why)));
        let (kept, mut result) = (Some(kept), Ok(false));
        let answer = Answer { key: &lease.key, claim, payload, lifetime: EntryLifetime::exact(kept), result: &mut result };
        Box::pin(self.cache.answer(vec![answer], AnswerOptions { tags: &self.cache.tags, kept, ..AnswerOptions::default() }))
            .await?;
        result
    }

    /// The entry as other callers get it now, after another claim or value has replaced this claim.
    async fn current_entry(&self, lease: &ClaimLease) -> Result<Option<Bytes>, Error> {
        let key = &lease.key;
        let stored = self.cache.inner.store.get(key).await?.filter(|stored| !has_no_value(stored));
        self.cache.validate(key, stored).await
    }

    /// The store's key of the entry, and the stale value as it is stored, if it can still be served.
    pub(in crate::cache) async fn stale_entry(&self) -> Result<Option<(&str, &Bytes)>, Error> {
        let Some(lease) = &self.lease else { return Ok(None) };
        let Some(stale) = lease.stale.as_ref().filter(|_| lease.serves_stale()) else { return Ok(None) };
        let invalidated = self.cache.is_invalidated(&stale.bytes).await?;
        Ok((!invalidated).then_some((&*lease.key, &stale.bytes)))
    }
}

impl Cache {
    /// Fills vacancies of this handle, as [`Cache::answer`] does. Callers in this process also get the values that are not stored.
    async fn fill_vacancies(
        &self,
        fills: &[(&Vacancy, Bytes)],
        results: &mut [Result<bool, Error>],
        lifetime: &(dyn Fn() -> Result<EntryLifetime, Error> + Sync),
        options: AnswerOptions<'_>,
    ) -> Result<(), Error> {
        let (mut answers, mut unshared) = (Vec::with_capacity(fills.len()), Vec::new());
        for (position, ((vacancy, value), result)) in fills.iter().zip(&mut *results).enumerate() {
            if vacancy.lease.as_ref().is_some_and(ClaimLease::has_ended) {
                continue;
            }
            let Ok(lifetime) = lifetime().map_err(|error| *result = Err(error)) else { continue };
            if (vacancy.lease.is_none() || vacancy.place.change(|record| record.has_waiters_of(vacancy.place.id)))
                && let Err(error) = vacancy.share_value(value).await
            {
                *result = Err(error);
                unshared.push(position);
            } else if let Some(lease) = &vacancy.lease {
                // Without a claim, nobody knows whether the entry has changed since, so the value must not replace it.
                let claim = AnsweredClaim::OfLookup(lease, vacancy);
                answers.push(Answer { key: &lease.key, claim, payload: Payload::Cbor(value), lifetime, result });
            }
        }
        let answered = if answers.is_empty() { Ok(()) } else { self.answer(answers, options).await };
        let mut unstored = Vec::new();
        for (position, ((vacancy, value), result)) in fills.iter().zip(&*results).enumerate() {
            let error = result.as_ref().err().filter(|_| unshared.binary_search(&position).is_err());
            unstored.extend(error.map(|error| vacancy.not_stored(value.clone(), options.tags, error)));
        }
        join_all(unstored).await;
        answered
    }
}

/// For values that know how long they can be served when they are stale, such as HTTP responses.
#[cfg(feature = "http-cache")]
impl Vacancy {
    /// Notes that the computation began before the claim: tags that were invalidated since count.
    pub(crate) fn begun_at(mut self, began: Instant) -> Self {
        self.preconditions.began = Some(began);
        self.note_older_data();
        self.delivered()
    }

    /// Returns a function that stops the renewals of the claim after a time. It is for a task that may stand still.
    pub(crate) fn renewal_limit(&self) -> impl FnOnce(Duration) + Send + Sync + use<> {
        let claim = self.lease.as_deref().cloned();
        move |time| claim.iter().for_each(|claim| claim.stop_renewals_after(time))
    }

    /// Notes that the answer has data from before the vacancy, such as the stale value.
    pub(crate) fn note_older_data(&self) {
        self.has_older_data.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// The stale value as CBOR, if there is one.
    pub(crate) async fn stale_cbor(&self) -> Result<Option<Bytes>, Error> {
        match self.stale_entry().await? {
            Some((key, stored)) => self.cache.inner.pipeline.decode(key, stored.clone()).await.map(Some),
            None => Ok(None),
        }
    }

    /// Has the other callers get the stale value for at most `time` longer. After that, they wait for the new one.
    pub(crate) fn limit_stale(&mut self, time: Duration) {
        if let Some(lease) = &mut self.lease {
            lease.limit_stale(time);
        }
    }

    /// [`Vacancy::fill_tagged_cbor`] with a value that is due after one time and kept for another, whatever the cache's options
    /// say. Only `max_expire` shortens both.
    pub(crate) async fn fill_kept(&self, value: Bytes, due: Duration, kept: Duration, tags: &[String]) -> Result<bool, Error> {
        let [due, kept] = [due, kept].map(|time| self.cache.within_max_expire(time));
        let due = Some(Millis::new("expire", due)?);
        self.fill_for(value, Ok(EntryLifetime { due, kept: Some(Millis::new("expire", kept)?), is_default: false }), tags).await
    }
}

/// The part of an error's text that is stored.
fn truncate(why: &str) -> &str {
    why.get(..why.floor_char_boundary(MAX_ERROR_TEXT)).unwrap_or_default()
}
