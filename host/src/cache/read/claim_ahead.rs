//! Sends the claim of a lookup right behind its read, while the handle misses often. A miss then takes two round trips.
//!
//! A hit takes no further round trip, but costs the server a `SET NX` that changes nothing. So this cannot be the rule: reads also
//! have to work while a server refuses or pauses writes.

use std::pin::{Pin, pin};
use std::time::Duration;

use foldhash::HashSet;
use futures_util::future::maybe_done;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::rules::Rules;
use crate::cache::claim::ask::{ClaimReply, Claimant, Expected, Question};
use crate::cache::claim::lease::ClaimLease;
use crate::cache::{CHUNK_CLAIMS, Cache};
use crate::store::sending::pipelined;

/// How long a call without a miss waits for the reply to its claim. That comes with the reply to the read, unless the server has
/// paused writes or claims have a queue. A claim that is given up has to be released.
const PATIENCE: Duration = Duration::from_millis(50);

impl Cache {
    /// Whether the first read of a call is to claim these entries: each with the store's key, and the caller's.
    pub(super) fn claims_ahead<'k>(&self, rules: Rules, entries: impl ExactSizeIterator<Item = (&'k str, &'k str)>) -> bool {
        // A claim with tags runs a script for each of them, which a hit must not pay for.
        let is_cheap = self.tags.is_empty() && entries.len() <= CHUNK_CLAIMS;
        if !(is_cheap && rules.may_claim_ahead() && self.inner.recent_misses.are_frequent()) {
            return false;
        }
        let (is_alone, mut known) = (entries.len() == 1, HashSet::default());
        // The callers of one process decide among themselves who claims an entry.
        let is_free = |(key, name): (&'k str, &'k str)| {
            !self.inner.ongoing.in_process.knows(key)
                && self.refuse_recursion(key, name).is_ok()
                && (is_alone || known.insert(key))
        };
        Handle::try_current().is_ok() && entries.into_iter().all(is_free)
    }

    /// Awaits the read of one entry. With its key, that is [`Cache::read_and_claim`].
    pub(super) async fn read_and_claim_one<T>(
        &self,
        read: Pin<&mut impl Future<Output = T>>,
        key: Option<&str>,
        is_miss: impl FnOnce(&T) -> bool,
    ) -> (T, Option<ClaimLease>) {
        let Some(key) = key else { return (read.await, None) };
        // Boxed, so that a handle that mostly hits does not reserve room for this future.
        let (read, mut leases) = Box::pin(self.read_and_claim(read, &[key], is_miss)).await;
        (read, leases.pop().flatten())
    }

    /// Awaits a read, and returns the claims of its missing entries in the order of the keys. The list can be shorter.
    ///
    /// A claim counts in place of what was read: the entry has gone since, or the read has found the claim's own placeholder.
    pub(super) async fn read_and_claim<T>(
        &self,
        read: Pin<&mut impl Future<Output = T>>,
        keys: &[&str],
        has_miss: impl FnOnce(&T) -> bool,
    ) -> (T, Vec<Option<ClaimLease>>) {
        let claimant = Claimant { cache: self, memory: None, patience: Duration::ZERO, invalidated: None };
        let question = Question { expected: Expected::Unknown, largest: Some(0), ..Question::default() };
        let (mut claim, mut is_sent) = (pin!(maybe_done(claimant.ask_without_tags(keys, question))), false);
        let is_needed = |read: &T| {
            is_sent = true;
            has_miss(read)
        };
        let (read, _) = pipelined(read, claim.as_mut(), is_needed).await;
        if !is_sent {
            return (read, Vec::new());
        }
        _ = timeout(PATIENCE, claim.as_mut()).await;
        let replies = claim.take_output().unwrap_or_default();
        if replies.is_empty() || replies.iter().any(Result::is_err) {
            self.inner.recent_misses.forget();
        }
        let lease = |reply| match reply {
            Ok(ClaimReply::Claimed(lease)) if lease.stale.is_none() => Some(lease),
            _ => None,
        };
        let leases: Vec<_> = replies.into_iter().map(lease).collect();
        // A tenant pays only for a claim that it would have made anyway. A refusal comes again when the call asks for that one.
        let is_paid = leases.iter().all(Option::is_none) || self.inner.store.charge_request().is_ok();
        (read, if is_paid { leases } else { Vec::new() })
    }
}
