//! Asks the store for claims. Every claim of a cache passes through [`Claimant::ask_without_tags`].

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{FutureExt as _, join_all};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::lease::ClaimLease;
use super::record::ComputeOutcome;
use crate::cache::budget::read_memory::{ReadMemory, Reservation};
use crate::cache::tags::InvalidatedEntry;
use crate::cache::{Cache, Vacancy};
use crate::envelope::Claim;
use crate::error::{Error, Invalid, Unavailable, UnavailableReason};
use crate::store::sending::{pipelined, when_sent};
use crate::store::{ClaimOutcome, ClaimRequest, DiscardRequest, Presence};

/// A call that asks for claims.
#[derive(Clone, Copy)]
pub(in crate::cache) struct Claimant<'a> {
    pub(in crate::cache) cache: &'a Cache,
    /// What the call can use for entries that arrive; `None`: without a limit.
    pub(in crate::cache) memory: Option<&'a Arc<ReadMemory>>,
    /// For how long its claims are renewed at least, while nobody polls it.
    pub(in crate::cache) patience: Duration,
    /// Its only entry, if that has to be deleted first.
    pub(in crate::cache) invalidated: Option<&'a InvalidatedEntry>,
}

/// How entries are claimed.
#[derive(Clone, Copy, Default)]
pub(in crate::cache) struct Question<'a> {
    pub(in crate::cache) expected: Expected,
    /// The entry as it was read.
    pub(in crate::cache) seen: Option<&'a Bytes>,
    /// How many milliseconds before its expiry the entry is due.
    pub(in crate::cache) early: u64,
    /// The size of the largest entry that the reply may have; `None`: any.
    pub(in crate::cache) largest: Option<usize>,
}

/// What a claim will probably find under its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::cache) enum Expected {
    /// Nothing, as a moment ago. Such a claim is cheaper.
    Nothing,
    /// Its read is still under way, and tells what is there. So only a missing entry is claimed, and the caller pays only then.
    Unknown,
    /// A value, a placeholder, or whatever else.
    #[default]
    Anything,
    /// The value that a get has seen. Its caller may never set a new one, so the claim has no placeholder and no renewals.
    DueValue,
    /// Exactly the unreadable bytes that were seen. A placeholder replaces them.
    Unreadable,
}

pub(in crate::cache) enum ClaimReply {
    /// The caller is to compute the value.
    Claimed(ClaimLease),
    /// The entry has a value.
    Hit(Bytes),
    /// There is no value, and another caller's lease lasts for this long.
    Busy(Duration),
    /// The entry has a value for which the caller has no memory now.
    TooLarge,
    /// While the caller waited, a computation in this process had a result that the store does not keep.
    Shared(ComputeOutcome),
}

impl Cache {
    /// Claims an entry without a read before, if it is missing or due within `early` milliseconds. `key` is the store's.
    pub(in crate::cache) async fn claim_at_once(&self, key: &str, early: u64) -> Result<Option<Vacancy>, Error> {
        let claimant = Claimant { cache: self, memory: None, patience: Duration::ZERO, invalidated: None };
        let ClaimReply::Claimed(lease) = claimant.claim(key, Question { early, ..Question::default() }).await? else {
            return Ok(None);
        };
        let tags = self.hold_tags(&self.inner.store).await?;
        Ok(Some(Vacancy::new(self.clone(), lease, &tags, self.inner.ongoing.in_process.now()).delivered()))
    }
}

impl Claimant<'_> {
    /// Claims entries, and asks once more for those whose replies were lost. Dropping this releases the claims.
    pub(in crate::cache) async fn ask(self, keys: &[&str], question: Question<'_>) -> Vec<Result<ClaimReply, Error>> {
        if self.cache.tags.is_empty() || question.expected != Expected::Nothing {
            return self.ask_without_tags(keys, question).await;
        }
        // Boxed, so that claims without tags do not reserve room for this future.
        let mut claim = self.ask_with_tags(keys, question).boxed();
        if let (Some(entry), [key]) = (self.invalidated, keys) {
            let mut delete = Box::pin(self.cache.delete_before_claim(key, entry));
            if let ((), Some(replies)) = pipelined(delete.as_mut(), Pin::new(&mut claim), |()| true).await {
                return replies;
            }
        }
        claim.await
    }

    /// Also reads the tags for the computation, in the same round trip. The first claim gets them.
    async fn ask_with_tags(self, keys: &[&str], question: Question<'_>) -> Vec<Result<ClaimReply, Error>> {
        // Tags count as written, and a caller that gets no claim must not pay for them.
        if self.cache.limits_writes() {
            return self.ask_without_tags(keys, question).await;
        }
        let prepaid = self.cache.inner.store.prepaid();
        let is_claimed = |reply: &Result<ClaimReply, Error>| matches!(reply, Ok(ClaimReply::Claimed(_)));
        let (claim, tags) = (pin!(self.ask_without_tags(keys, question)), pin!(self.cache.hold_tags(&prepaid)));
        let (mut replies, tags) = pipelined(claim, tags, |replies| replies.iter().any(is_claimed)).await;
        if let Some(Ok(ClaimReply::Claimed(lease))) = replies.iter_mut().find(|reply| is_claimed(reply)) {
            // A claim outlives a broken connection, so its tags are read again.
            lease.tags = tags.filter(|tags| !tags.as_ref().is_err_and(is_disconnected)).map(Box::new);
        }
        replies
    }

    pub(in crate::cache) async fn ask_without_tags(
        self,
        keys: &[&str],
        question: Question<'_>,
    ) -> Vec<Result<ClaimReply, Error>> {
        let (mut replies, lost) = self.request(keys, question).await;
        if !lost.is_empty() {
            // Boxed, because few claims need it.
            Box::pin(self.ask_again(lost, question, &mut replies)).await;
        }
        replies
    }

    pub(in crate::cache) async fn ask_one(self, key: &str, question: Question<'_>) -> Result<ClaimReply, Error> {
        self.ask(&[key], question).await.pop().unwrap_or(Ok(ClaimReply::Busy(Duration::ZERO)))
    }

    /// Claims the entry of a lookup, which gets no value that a tag has invalidated. Memory is reserved for an entry that arrives.
    pub(in crate::cache) async fn claim(self, key: &str, question: Question<'_>) -> Result<ClaimReply, Error> {
        let (cache, mut reserved) = (self.cache, Reservation::of(self.memory));
        loop {
            let largest = reserved.reserve_for_claim(question.seen, cache.largest_entry());
            let mut lease = match self.ask_one(key, Question { largest, ..question }).await? {
                ClaimReply::Claimed(lease) => lease,
                ClaimReply::Hit(stored) if cache.is_invalidated(&stored).await? => {
                    cache.inner.store.discard(DiscardRequest::of(key, &stored)).await?;
                    continue;
                }
                reply => return Ok(reply),
            };
            if let Some(mut stale) = lease.stale.take() {
                if !cache.is_invalidated(&stale.bytes).await? {
                    stale.bytes = reserved.keep_stale_of_claim(stale.bytes, question.seen)?;
                    lease.stale = Some(stale);
                } else if !lease.store.free.renew_claim(lease.renewal(false)).await? {
                    lease.end();
                    continue;
                }
            }
            return Ok(ClaimReply::Claimed(lease));
        }
    }

    /// A lost request can still arrive, even after a deletion, so no value may be computed under its claim. That claim is released
    /// first, because it would make the entry look busy.
    async fn ask_again(self, lost: Vec<(usize, ClaimLease)>, question: Question<'_>, replies: &mut [Result<ClaimReply, Error>]) {
        let releases: Vec<_> = lost
            .into_iter()
            .map(|(position, lease)| async move { lease.abandon(None).await.ok().map(|_| (position, lease.key.clone())) })
            .collect();
        let freed: Vec<_> = join_all(releases).await.into_iter().flatten().collect();
        let keys: Vec<_> = freed.iter().map(|(_, key)| &**key).collect();
        if keys.is_empty() {
            return;
        }
        for (reply, (position, _)) in self.request(&keys, question).await.0.into_iter().zip(&freed) {
            if let Some(place) = replies.get_mut(*position) {
                *place = reply;
            }
        }
    }

    /// One request with a new claim. Also returns the claims whose connection broke, with their positions.
    async fn request(self, keys: &[&str], question: Question<'_>) -> (Vec<Result<ClaimReply, Error>>, Vec<(usize, ClaimLease)>) {
        let mut lost = Vec::new();
        let request = match self.new_request(question, keys.len()) {
            Ok(request) => request,
            Err(error) => return (keys.iter().map(|_| Err(error.clone())).collect(), lost),
        };
        let may_be_stale = question.expected == Expected::Anything;
        let leases: Vec<_> = keys.iter().map(|key| ClaimLease::new(self.cache, key, &request, may_be_stale)).collect();
        // Three renewals, so the claim of a caller that nobody polls ends after two leases.
        let patience = self.patience.max(request.lease.duration() / 6 * 7);
        let renew = |lease: &ClaimLease| {
            if request.cold {
                lease.renew_for(patience, Instant::now());
            }
        };
        let outcomes = when_sent(pin!(self.send(keys, question, &request)), || leases.iter().for_each(renew)).await;
        let replies = outcomes.into_iter().zip(leases).enumerate().map(|(position, (outcome, mut lease))| {
            let unclaimed = match outcome {
                Ok(ClaimOutcome::Yours { stale }) => {
                    self.cache.warn_if_late(lease.read_reply(stale));
                    renew(&lease);
                    return Ok(ClaimReply::Claimed(lease));
                }
                Ok(ClaimOutcome::Hit(stored)) => Ok(ClaimReply::Hit(stored)),
                Ok(ClaimOutcome::Busy { lease_left }) => Ok(ClaimReply::Busy(lease_left)),
                Ok(ClaimOutcome::Absent | ClaimOutcome::Exists) => Ok(ClaimReply::Busy(Duration::ZERO)),
                Ok(ClaimOutcome::TooLarge(_)) => Ok(ClaimReply::TooLarge),
                Err(error) if is_disconnected(&error) => {
                    lost.push((position, lease));
                    return Err(error);
                }
                Err(error) if error.may_have_happened() => return Err(error),
                Err(error) => Err(error),
            };
            lease.end();
            unclaimed
        });
        (replies.collect(), lost)
    }

    fn new_request(
        self,
        Question { expected, seen, early, largest }: Question<'_>,
        entries: usize,
    ) -> Result<ClaimRequest, Error> {
        let (lease, cold) = (self.cache.inner.expiry.rules.lease(), expected != Expected::DueValue);
        if cold && Handle::try_current().is_err() {
            return Err(Invalid::NoRuntime.into());
        }
        let presence = match expected {
            Expected::Unknown => Presence::OnlyMissing,
            _ if expected == Expected::Nothing || entries > 1 => Presence::ProbablyMissing,
            _ => Presence::Any,
        };
        Ok(ClaimRequest { claim: Claim::random()?, lease, cold, early, seen: seen.cloned(), largest, presence })
    }

    async fn send(self, keys: &[&str], question: Question<'_>, request: &ClaimRequest) -> Vec<Result<ClaimOutcome, Error>> {
        if question.expected == Expected::Unknown {
            return self.cache.inner.store.prepaid().claim(keys, request).await;
        }
        let ([key], Expected::Unreadable) = (keys, question.expected) else {
            return self.cache.inner.store.claim(keys, request).await;
        };
        let replaced = self.cache.put_placeholder(key, question.seen, request.claim, request.lease).await;
        vec![replaced.map(|is_replaced| if is_replaced { ClaimOutcome::Yours { stale: None } } else { ClaimOutcome::Absent })]
    }
}

fn is_disconnected(error: &Error) -> bool {
    matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::Disconnected(_), .. }))
}
