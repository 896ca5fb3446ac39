//! Answers claims with values or failures. Every answer passes through [`Cache::answer`].

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::lease::ClaimLease;
use super::pending::PendingClaim;
use super::rotation::Rotation;
use crate::cache::freshness::EntryLifetime;
use crate::cache::metrics::Operation;
use crate::cache::ordered_futures::OrderedFutures;
use crate::cache::pipeline::EncodedValue;
use crate::cache::tags::{TagPreconditions, TagSnapshot};
use crate::cache::update::counter;
use crate::cache::{CHUNK_CLAIMS, CHUNK_ENTRIES, Cache, Vacancy};
use crate::clock::{Millis, millis};
use crate::envelope::{DEFAULT_EXPIRY, Digests, Envelope, Tag};
use crate::error::Error;
use crate::names::tag_key;
use crate::store::{ClaimRelease, Entry, FillRequest, WriteCondition};

pub(in crate::cache) struct Answer<'a> {
    pub(in crate::cache) key: &'a str,
    pub(in crate::cache) claim: AnsweredClaim<'a>,
    pub(in crate::cache) payload: Payload<'a>,
    pub(in crate::cache) lifetime: EntryLifetime,
    /// Gets whether it was stored. After an error, the claim can be answered again.
    pub(in crate::cache) result: &'a mut Result<bool, Error>,
}

#[derive(Clone, Copy)]
pub(in crate::cache) enum AnsweredClaim<'a> {
    OfLookup(&'a ClaimLease, &'a Vacancy),
    OfGet(&'a PendingClaim),
    /// A plain set, which shares the request of the answers in its call.
    None,
}

pub(in crate::cache) enum Payload<'a> {
    Cbor(&'a Bytes),
    Encoded(&'a EncodedValue),
    Failure(Envelope, &'a str),
}

/// What all answers of a call have in common.
#[derive(Clone, Copy, Default)]
pub(in crate::cache) struct AnswerOptions<'a> {
    pub(in crate::cache) tags: &'a [String],
    /// Their state, if the call has read it at its beginning.
    pub(in crate::cache) snapshot: Option<&'a TagSnapshot>,
    /// The longest time for which one of the entries is kept.
    pub(in crate::cache) kept: Option<Millis>,
    /// As what the request counts in metrics and traces, unless its call counts as a whole.
    pub(in crate::cache) operation: Option<Operation>,
}

impl Cache {
    /// Stores the answers whose claims and tags are still valid, and releases the claims of the others. Sets the result of each, and
    /// fails as well if the tags cannot be read.
    pub(in crate::cache) async fn answer(&self, mut answers: Vec<Answer<'_>>, options: AnswerOptions<'_>) -> Result<(), Error> {
        let (mut is_prepaid, mut chunk_size, mut known) = (true, CHUNK_ENTRIES, Vec::new());
        for Answer { claim, .. } in &answers {
            is_prepaid &= claim.lease().is_some_and(|lease| lease.is_prepaid.swap(false, Ordering::Relaxed));
            chunk_size = claim.lease().map_or(chunk_size, |_| CHUNK_CLAIMS);
            known.extend(claim.preconditions().tags_except(options.tags));
        }
        // Boxed here and below, so that a plain answer does not reserve room for these futures.
        if is_prepaid && !options.tags.is_empty() && Box::pin(self.answer_if_current(&mut answers, options)).await {
            return Ok(());
        }
        let (mut tags, mut outdated) = (Arc::default(), Vec::new());
        if !options.tags.is_empty() || !known.is_empty() {
            let payer = if is_prepaid { self.inner.store.prepaid() } else { self.inner.store.clone() };
            let names = if options.snapshot.is_some() { &[] } else { options.tags };
            let read = Box::pin(self.read_tags(&payer, names, options.kept, known)).await;
            let (snapshot, others) =
                read.inspect_err(|error| answers.iter_mut().for_each(|answer| *answer.result = Err(error.clone())))?;
            let snapshot = options.snapshot.unwrap_or(&snapshot);
            let invalidated =
                answers.extract_if(.., |answer| !answer.claim.preconditions().hold(options.tags, snapshot, &others));
            // The next caller computes these values from the present data.
            outdated.extend(invalidated.map(|answer| async move {
                answer.voided().await;
                *answer.result = self.abandon(&answer).await.map(|_| false).inspect(|_| self.end_claim(&answer, false));
            }));
            tags = Arc::clone(&snapshot.tags);
        }
        if answers.len() <= chunk_size {
            let requests = self.answer_requests(&mut answers, &tags).await;
            self.send_answers(&mut answers, requests, options.operation).await;
        } else {
            Box::pin(async {
                let mut sent = OrderedFutures::default();
                for chunk in answers.chunks_mut(chunk_size) {
                    let requests = self.answer_requests(chunk, &tags).await;
                    sent.send(self.send_answers(chunk, requests, options.operation)).await;
                }
                while sent.next().await.is_some() {}
            })
            .await;
        }
        join_all(outdated).await;
        Ok(())
    }

    /// Lets the request of a single answer check and prolong its tags, which saves the round trip that reads them. Returns false if
    /// that is not possible.
    async fn answer_if_current(&self, answers: &mut [Answer<'_>], options: AnswerOptions<'_>) -> bool {
        let ([Answer { claim, .. }], store, prefix) = (&*answers, &self.inner.store, &self.inner.pipeline.key_prefix) else {
            return false;
        };
        let known = &claim.preconditions().known;
        // A refused value must not count against a quota, and a pending invalidation has to come first.
        let is_possible = self.has_all_keys() && !self.limits_writes() && store.deletions.is_empty();
        if !is_possible || !known.iter().map(|tag| &tag.name).eq(options.tags) {
            return false;
        }
        let mut requests = self.answer_requests(answers, known).await;
        for request in &mut requests {
            request.if_current = known.iter().map(|tag| (tag_key(prefix, &tag.name), tag.generation)).collect();
        }
        self.send_answers(answers, requests, options.operation).await
    }

    /// One request for each answer whose result is no error afterwards.
    async fn answer_requests(&self, answers: &mut [Answer<'_>], tags: &[Tag]) -> Vec<FillRequest> {
        let mut requests = Vec::with_capacity(answers.len());
        for answer in &mut *answers {
            *answer.result = self.answer_request(answer, tags).await.map(|request| requests.push(request)).map(|()| false);
        }
        // The quota admits a call's sets together, and the fills of vacancies one by one.
        if answers.iter().all(|answer| answer.claim.lease().is_none())
            && !requests.is_empty()
            && let Err(error) = self.count_entries(requests.iter().map(|request| &request.entry))
        {
            for answer in answers {
                *answer.result = Err(error.clone().into());
            }
            requests.clear();
        }
        requests
    }

    async fn answer_request(&self, answer: &Answer<'_>, tags: &[Tag]) -> Result<FillRequest, Error> {
        let (pipeline, key, lifetime) = (&self.inner.pipeline, answer.key.to_owned(), answer.lifetime);
        let (replaces, took) = match answer.claim {
            AnsweredClaim::OfLookup(lease, _) => (WriteCondition::Claimed(lease.claim), millis_since(lease.requested_at)),
            AnsweredClaim::OfGet(pending) => {
                (pending.write_condition(Instant::now()), pending.preconditions.began.map_or(0, millis_since))
            }
            AnsweredClaim::None => (WriteCondition::Anything, 0),
        };
        // A time of 0 marks a counter, so a computed value that could be taken for one has at least 1 ms. Any other saves the field.
        let needs_time = !matches!(answer.claim, AnsweredClaim::None)
            && (lifetime.due.is_some()
                || matches!(answer.payload, Payload::Cbor(value) if counter::read(value, pipeline.serializer.is_none()).is_some()));
        let took = if lifetime.is_default { DEFAULT_EXPIRY } else { took.max(needs_time.into()) };
        let request = match answer.payload {
            Payload::Cbor(value) => self.fill_request(key, pipeline.encode(value.clone()).await?, lifetime, took, tags)?,
            Payload::Encoded(value) => self.fill_request(key, value.clone(), lifetime, took, tags)?,
            Payload::Failure(envelope, why) => {
                let entry = Entry { bytes: pipeline.seal(&key, envelope, Digests::default(), tags, why.as_bytes())?, key };
                FillRequest { entry, replaces, due: None, kept: lifetime.kept, if_current: Vec::new() }
            }
        };
        answer.claim.lease().map_or(Ok(()), |_| self.count_entries(std::iter::once(&request.entry)))?;
        Ok(FillRequest { replaces, ..request })
    }

    /// Returns false if the store has turned out not to take an entry and its tags in one request. Nothing has happened then.
    async fn send_answers(&self, answers: &mut [Answer<'_>], requests: Vec<FillRequest>, operation: Option<Operation>) -> bool {
        if requests.is_empty() {
            return true;
        }
        let is_value = |answer: &Answer<'_>| !matches!(answer.payload, Payload::Failure(..));
        let _invalidation = answers.iter().any(is_value).then(|| self.invalidate_local(&requests, |fill| &fill.entry.key));
        let mut outcomes = Vec::new();
        let fill = async {
            outcomes = self.inner.store.fill(&requests).await;
            outcomes.first().cloned().transpose()
        };
        _ = if let Some(operation) = operation { self.timed(operation, fill).await } else { fill.await };
        let checks_tags = requests.iter().any(|request| !request.if_current.is_empty());
        if checks_tags && outcomes == [Ok(false)] && !self.has_all_keys() {
            return false;
        }
        let mut refused = Vec::new();
        for ((answer, request), outcome) in answers.iter_mut().filter(|answer| answer.result.is_ok()).zip(&requests).zip(outcomes)
        {
            *answer.result = outcome;
            let (answer, is_value) = (&*answer, is_value(answer));
            match answer.result {
                Ok(true) if is_value => {
                    self.inner.metrics.written(1, request.entry.bytes.len());
                    self.end_claim(answer, true);
                }
                Ok(false) => refused.push(async move {
                    answer.voided().await;
                    // An invalidated tag leaves the claim in the entry, and so does an update of the stale value.
                    let lease = answer.claim.lease();
                    if (checks_tags || lease.is_none_or(|lease| lease.stale.is_some())) && self.abandon(answer).await.is_err() {
                        lease.inspect(|lease| lease.release());
                    }
                    is_value.then(|| self.end_claim(answer, false))
                }),
                _ => {}
            }
        }
        join_all(refused).await;
        true
    }

    async fn abandon(&self, answer: &Answer<'_>) -> Result<bool, Error> {
        match answer.claim {
            AnsweredClaim::OfLookup(lease, _) => lease.abandon(None).await,
            AnsweredClaim::OfGet(pending) => {
                self.inner.store.free.release_claim(ClaimRelease::of(answer.key, pending.claim)).await
            }
            AnsweredClaim::None => Ok(false),
        }
    }

    fn end_claim(&self, answer: &Answer<'_>, is_stored: bool) {
        match answer.claim {
            AnsweredClaim::OfLookup(lease, vacancy) => {
                if is_stored {
                    vacancy.place.change(|record| record.rotation = Rotation::default());
                } else {
                    self.count_if_expired(lease, "its value is not stored");
                }
                lease.end();
            }
            AnsweredClaim::OfGet(pending) => self.inner.pending_claims.remove(answer.key, pending.claim),
            AnsweredClaim::None => return,
        }
        self.inner.metrics.fills[usize::from(is_stored)].count(1);
    }
}

impl Answer<'_> {
    async fn voided(&self) {
        if let AnsweredClaim::OfLookup(_, vacancy) = self.claim {
            vacancy.voided(&self.payload).await;
        }
    }
}

impl<'a> AnsweredClaim<'a> {
    fn lease(self) -> Option<&'a ClaimLease> {
        if let Self::OfLookup(lease, _) = self { Some(lease) } else { None }
    }

    fn preconditions(self) -> &'a TagPreconditions {
        match self {
            Self::OfLookup(_, Vacancy { preconditions, .. }) | Self::OfGet(PendingClaim { preconditions, .. }) => preconditions,
            Self::None => const { &TagPreconditions { began: None, known: Vec::new() } },
        }
    }
}

/// The time of a computation, as its envelope has it.
pub(super) fn millis_since(began: Instant) -> u32 {
    u32::try_from(millis(began.elapsed())).unwrap_or(u32::MAX)
}
