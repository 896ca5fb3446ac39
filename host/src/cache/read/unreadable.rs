//! Entries that a lookup cannot read: which of them are replaced, and how one caller among all processes gets to do that.

use std::time::Duration;

use bytes::Bytes;

use crate::cache::Cache;
use crate::cache::claim::ask::{ClaimReply, Claimant, Expected, Question};
use crate::cache::claim::lease::ClaimLease;
use crate::cache::update::counter;
use crate::clock::{MAX_TIME, Millis};
use crate::envelope::{Claim, EntryHeader, EntryOrigin, Envelope, PayloadKind, StageId, key_id};
use crate::error::{Corrupt, Error, Invalid, StageFault, StageKind};
use crate::store::{Replacement, SwapRequest};

/// The longest lease that is taken from a damaged entry. Its header can be damaged too, and show a claim that nobody has.
const LONGEST_DOUBTFUL_LEASE: Duration = Duration::from_mins(5);

/// A longer payload is no counter, whichever stages wrote it.
const LONGEST_COUNTER: usize = 256;

/// What becomes of an entry that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Replace,
    Keep,
    KeepCounter,
}

impl Cache {
    /// What a lookup may do with an entry that it cannot read because of this error.
    pub(super) async fn verdict_on(&self, key: &str, stored: &Bytes, error: &Error) -> Verdict {
        if !self.is_at_fault(stored, error) {
            Verdict::Keep
        } else if self.is_counter(key, stored, error).await {
            Verdict::KeepCounter
        } else {
            Verdict::Replace
        }
    }

    /// Whether the entry is an integer that was not computed. No computation can bring it back.
    async fn is_counter(&self, key: &str, stored: &Bytes, error: &Error) -> bool {
        let pipeline = &self.inner.pipeline;
        let opened = match error {
            // A counter of `wasi:keyvalue` or of another program.
            Error::Corrupt(Corrupt::Foreign { .. }) => return counter::read_payload(stored, StageId::NONE).is_some(),
            Error::Corrupt(Corrupt::NotAuthentic { .. }) => None,
            _ if key_id(stored).is_some() => pipeline.unseal(key, stored.clone()).ok(),
            // Also for a cache that refuses plain entries.
            _ => Envelope::open(key, stored.clone()).ok(),
        };
        let Some((envelope, payload)) = opened else { return false };
        if envelope.holds != PayloadKind::Value || envelope.took > 0 || payload.len() > LONGEST_COUNTER {
            return false;
        }
        if matches!(error, Error::Invalid(Invalid::Type { .. }) | Error::Corrupt(Corrupt::OtherType { .. })) {
            let value = pipeline.decode(key, stored.clone()).await;
            // A stage that fails now leaves the question open, so the entry stays.
            return value.ok().is_none_or(|value| counter::read(&value, envelope.serializer == StageId::NONE).is_some());
        }
        !envelope.compressed && counter::read_payload(&payload, envelope.serializer).is_some()
    }

    /// Whether the entry is at fault for this error. It stays if other readers, or this one a moment later, may read it.
    fn is_at_fault(&self, stored: &[u8], error: &Error) -> bool {
        match error {
            // A newer release wrote it, or it is the entry of another key, or other processes may have its encryption key.
            Error::Corrupt(
                Corrupt::UnknownEncryptionKey { .. }
                | Corrupt::Version { .. }
                | Corrupt::Flags { .. }
                | Corrupt::Tags { .. }
                | Corrupt::OtherKey { .. },
            ) => false,
            Error::Corrupt(Corrupt::OtherStage { .. }) => !self.has_newer_stage(stored),
            Error::Corrupt(_) | Error::Invalid(Invalid::Type { .. } | Invalid::Cbor { .. }) => true,
            Error::Stage(stage) => matches!(stage.why, StageFault::Refused(_) | StageFault::Trapped(_) | StageFault::NotCbor(_)),
            _ => false,
        }
    }

    /// Whether the entry was written by a stage that is built into a newer release.
    fn has_newer_stage(&self, stored: &[u8]) -> bool {
        let is_newer = |kind, id: StageId| id.is_built_in() && self.inner.pipeline.stages.name_of(kind, id).is_none();
        EntryOrigin::at(stored).is_some_and(|origin| {
            is_newer(StageKind::Serializer, origin.serializer) || is_newer(StageKind::Compressor, origin.compressor)
        })
    }

    /// Puts a placeholder in the place of an entry that is still exactly as it was read, and returns whether it did.
    pub(in crate::cache) async fn put_placeholder(
        &self,
        key: &str,
        seen: Option<&Bytes>,
        claim: Claim,
        lease: Millis,
    ) -> Result<bool, Error> {
        let new = Replacement::NewExpiry { bytes: &Envelope::vacant(claim).seal(&[])?, due: None, kept: Some(lease) };
        Ok(self.inner.store.swap(&[SwapRequest { key, seen, is_exact: true, new, if_held: None }]).await?.is_empty())
    }
}

impl Claimant<'_> {
    /// `None` if the entry has changed, or if another caller computes its value: the entry is then to be looked up again.
    pub(super) async fn claim_unreadable(self, key: &str, stored: Bytes) -> Result<Option<ClaimLease>, Error> {
        let (store, seen) = (&self.cache.inner.store, Some(&stored));
        // A refresh in progress keeps its claim and its lease, so that it stays the only computation.
        let longest = || if Envelope::open(key, stored.clone()).is_ok() { MAX_TIME } else { LONGEST_DOUBTFUL_LEASE };
        if let Some(EntryHeader { claim: Some(claim), expires: Some(lease_end), .. }) =
            EntryHeader::read(&stored).filter(EntryHeader::is_leased)
            && let Ok(left) = Millis::new("lease", Duration::from_millis(lease_end.saturating_sub(store.now())).min(longest()))
        {
            return self.cache.put_placeholder(key, seen, claim, left).await.map(|_| None);
        }
        let reply = self.ask_one(key, Question { expected: Expected::Unreadable, seen, ..Question::default() }).await?;
        Ok(if let ClaimReply::Claimed(lease) = reply { Some(lease) } else { None })
    }
}
