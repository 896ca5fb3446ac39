//! Claims that plain reads make. With herd protection, [`Cache::get`] returns `None` for an entry that is due, and its caller is
//! to set a fresh value.
//!
//! A claim is held by a [`ClaimGuard`] until the reader has its result, and by [`PendingClaims`] until the value is set.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task;
use tokio::time::Instant;

use super::lease::ClaimLease;
use crate::cache::Cache;
use crate::cache::tags::TagPreconditions;
use crate::clock::after;
use crate::envelope::{Claim, Tag, tags};
use crate::store::WriteCondition;
use crate::util::lock;

/// A claim that is released if this is dropped: the reader does not know about the claim then, and nobody else would be asked to
/// compute the value before the claim's lease ends. Without a tokio runtime to release it in, it does end that way.
pub(in crate::cache) struct ClaimGuard {
    lease: ClaimLease,
    pending: PendingClaim,
}

impl Cache {
    /// Holds the claim of a get, which has read the entry `seen`.
    pub(in crate::cache) fn guard_claim(&self, mut lease: ClaimLease, seen: &[u8]) -> ClaimGuard {
        self.inner.metrics.claims.count(1);
        let (known, kept) = lease.stale.take().map_or_else(|| (tags(seen), None), |stale| (tags(&stale.bytes), stale.kept));
        let memory = self.inner.expiry.rules.memory();
        // The store measured `kept` after the request was sent, so the entry does not expire before this.
        let may_expire_at = after(lease.requested_at, kept.map_or(memory, |kept| kept.min(memory)));
        let preconditions = TagPreconditions { began: Some(lease.requested_at), known };
        // The tasks of a guest count as one caller.
        let task = task::try_id().filter(|_| self.inner.read_memory.is_none());
        ClaimGuard { pending: PendingClaim { claim: lease.claim, may_expire_at, preconditions, task, is_deleted: false }, lease }
    }

    /// Records a claim after its reader has got the result: the reader's next set answers it.
    pub(in crate::cache) fn accept_claim(&self, ClaimGuard { lease, pending }: ClaimGuard) {
        self.inner.pending_claims.insert(&lease.key, pending);
        lease.end();
    }

    /// Forgets the claims of this handle, as its drop would. The set of a later run is no answer to them.
    #[cfg(feature = "component")]
    pub(crate) fn forget_claims(&self) {
        *lock(&self.inner.pending_claims.claims) = ClaimsByKey::default();
    }
}

/// The claims that a handle has not answered yet, by the store's keys. Only the latest are remembered; for a forgotten one, the
/// set is a normal set.
pub(in crate::cache) struct PendingClaims {
    max: usize,
    claims: Mutex<ClaimsByKey>,
}

/// A claim that a handle has not answered yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cache) struct PendingClaim {
    pub(in crate::cache) claim: Claim,
    /// From when on the stale value may have expired in the store. Before this, a missing entry was deleted on purpose.
    pub(in crate::cache) may_expire_at: Instant,
    /// When it was claimed, and the tags of the stale value.
    pub(super) preconditions: TagPreconditions,
    /// The task that has got it, if the handle's callers can be told apart.
    task: Option<task::Id>,
    /// Whether another task has deleted or invalidated the entry through this handle. Only a set of `task` is an answer then.
    is_deleted: bool,
}

#[derive(Debug, Default)]
struct ClaimsByKey {
    /// Each claim with its number.
    by_key: HashMap<Arc<str>, (u64, PendingClaim)>,
    /// The keys by number, so the oldest claim comes first.
    by_age: BTreeMap<u64, Arc<str>>,
    next_number: u64,
}

/// How many claims are remembered at least.
const MIN_CLAIMS: usize = 4096;

/// How late an answer can be. A set after that is not related to the claim: its caller gave up long ago.
const MAX_DELAY: Duration = Duration::from_hours(1);

impl PendingClaims {
    /// Room for all claims that one call can make, which has up to `batch` entries.
    pub(in crate::cache) fn new(batch: usize) -> Self {
        Self { max: batch.max(MIN_CLAIMS), claims: Mutex::default() }
    }

    /// Remembers a claim. If there are too many, the oldest is forgotten.
    pub(in crate::cache) fn insert(&self, key: &str, claim: PendingClaim) {
        let mut claims = lock(&self.claims);
        claims.remove(key);
        if claims.by_key.len() >= self.max
            && let Some((_, oldest)) = claims.by_age.pop_first()
        {
            claims.by_key.remove(&oldest);
        }
        let (key, number) = (Arc::<str>::from(key), claims.next_number);
        claims.next_number = number.wrapping_add(1);
        claims.by_age.insert(number, key.clone());
        claims.by_key.insert(key, (number, claim));
    }

    /// The claim of an entry, unless it is so old that nobody can still be computing the value.
    pub(in crate::cache) fn get(&self, key: &str, now: Instant) -> Option<PendingClaim> {
        let claims = lock(&self.claims);
        let claim = claims.by_key.get(key).map(|(_, claim)| claim);
        claim.filter(|claim| now < after(claim.may_expire_at, MAX_DELAY) && (!claim.is_deleted || claim.is_callers())).cloned()
    }

    /// Notes that the caller deletes these entries. Its next set follows the deletion, so it has to be stored.
    pub(in crate::cache) fn note_deleted(&self, keys: &[String]) {
        let mut claims = lock(&self.claims);
        for key in keys {
            if claims.by_key.get_mut(key.as_str()).is_some_and(|(_, claim)| claim.ends_with_deletion()) {
                claims.remove(key);
            }
        }
    }

    /// The same for the entries that match by their keys and the tags of their stale values.
    pub(in crate::cache) fn note_deleted_where(&self, matches: impl Fn(&str, &[Tag]) -> bool) {
        let ClaimsByKey { by_key, by_age, .. } = &mut *lock(&self.claims);
        let ended = by_key.extract_if(|key, (_, claim)| matches(key, &claim.preconditions.known) && claim.ends_with_deletion());
        for (_, (number, _)) in ended {
            by_age.remove(&number);
        }
    }

    /// Forgets a claim that was answered, unless the entry has another one by now.
    pub(in crate::cache) fn remove(&self, key: &str, claim: Claim) {
        let mut claims = lock(&self.claims);
        if claims.by_key.get(key).is_some_and(|(_, pending)| pending.claim == claim) {
            claims.remove(key);
        }
    }
}

impl ClaimsByKey {
    fn remove(&mut self, key: &str) {
        if let Some((number, _)) = self.by_key.remove(key) {
            self.by_age.remove(&number);
        }
    }
}

impl PendingClaim {
    fn is_callers(&self) -> bool {
        self.task.is_none() || self.task == task::try_id()
    }

    /// Records a deletion by the caller. The claim of another task goes on, because that task may be computing from older data.
    fn ends_with_deletion(&mut self) -> bool {
        self.is_deleted = true;
        self.is_callers()
    }

    /// Under which condition the answer is stored.
    pub(in crate::cache) fn write_condition(&self, now: Instant) -> WriteCondition {
        if now < self.may_expire_at { WriteCondition::Claimed(self.claim) } else { WriteCondition::ClaimedOrNothing(self.claim) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn claim(now: Instant) -> PendingClaim {
        PendingClaim {
            claim: Claim::random().unwrap(),
            may_expire_at: now + 2 * SECOND,
            preconditions: TagPreconditions::default(),
            task: None,
            is_deleted: false,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pending_claim_is_answered_once() {
        let (claims, now) = (PendingClaims::new(0), Instant::now());
        let claim = claim(now);
        claims.insert("a", claim.clone());
        assert_eq!(claims.get("b", now), None);
        let pending = claims.get("a", now).unwrap();
        assert_eq!((super::super::answer::millis_since(now - SECOND), pending), (1000, claim.clone()));
        claims.remove("a", Claim::random().unwrap());
        assert_eq!(claims.get("a", now), Some(claim.clone()), "that was the answer to another claim");
        claims.remove("a", claim.claim);
        assert_eq!(claims.get("a", now), None);
    }

    #[test]
    fn late_answer_fills_a_missing_entry() {
        let now = Instant::now();
        let claim = claim(now);
        assert_eq!(claim.write_condition(now + SECOND), WriteCondition::Claimed(claim.claim));
        assert_eq!(claim.write_condition(now + 2 * SECOND), WriteCondition::ClaimedOrNothing(claim.claim));
        let claims = PendingClaims::new(0);
        claims.insert("a", claim.clone());
        assert_eq!(claims.get("a", now + SECOND + MAX_DELAY), Some(claim));
        assert_eq!(claims.get("a", now + 2 * SECOND + MAX_DELAY), None, "nobody is still computing it");
    }

    #[test]
    fn pending_claims_are_bounded() {
        let max = MIN_CLAIMS + 1;
        let (claims, now) = (PendingClaims::new(max), Instant::now());
        let claim = claim(now);
        for n in 0..max {
            claims.insert(&n.to_string(), claim.clone());
        }
        claims.remove("0", claim.claim);
        claims.insert("1", claim.clone());
        claims.insert("one more", claim.clone());
        assert!(claims.get("2", now).is_some(), "a claim that replaces another needs no room");
        claims.insert("too many", claim.clone());
        let (one, oldest) = (claims.get("1", now).is_some(), claims.get("2", now));
        assert_eq!((one, oldest), (true, None), "a renewed claim is not the oldest");
        let claims = lock(&claims.claims);
        assert_eq!((claims.by_key.len(), claims.by_age.len()), (max, max));
    }
}
