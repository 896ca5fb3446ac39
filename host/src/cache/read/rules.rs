//! The rules for one entry of a get or a lookup: a state machine without clock, store or tasks.
//!
//! The state of an entry is the [`Action`] that it needs next. The driver performs the action, and reports an [`Event`].
//! `docs/design.md` has a diagram.

use bytes::Bytes;

use crate::cache::claim::ask::Expected;
use crate::cache::claim::failure_notice::is_notice;
use crate::cache::claim::record::ComputeOutcome;
use crate::cache::faults::{is_full, is_mistake, is_outage, is_refusal};
use crate::cache::freshness::{Freshness, freshness_at};
use crate::clock::Wait;
use crate::envelope::Envelope;
use crate::error::Error;

/// Why a caller reads entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cache) enum Purpose {
    /// It wants the values that there are. It claims an entry that is due, and its next set completes the refresh.
    Get,
    /// The same for independent tasks, which can end at any time. So it claims nothing, and leaves such entries to a get.
    JoinedGet,
    /// It can compute the values, and waits this long for those that others compute.
    Lookup(Wait),
}

/// What the rules depend on. It is the same for all entries of a call.
#[derive(Debug, Clone, Copy)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(super) struct Rules {
    pub(super) purpose: Purpose,
    /// Whether the call has one key.
    pub(super) is_alone: bool,
    /// Whether the call has waited for a computation that ended without a value.
    pub(super) is_retry: bool,
    /// See [`CacheSettings::compute_without_store`](crate::cache::CacheSettings::compute_without_store).
    pub(super) computes_without_store: bool,
    /// See [`CacheSettings::replace_unreadable`](crate::cache::CacheSettings::replace_unreadable).
    pub(super) replaces_unreadable: bool,
}

/// What happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    /// The entry was read, and no tag has invalidated it.
    Read(Bytes, Freshness),
    /// There is no entry, or no old copy.
    Missing,
    /// The store has recorded this call's claim.
    Claimed,
    /// The store has answered a claim or a wait with this entry.
    Served(Bytes),
    /// A computation in this process has a result that the store does not keep.
    Shared(ComputeOutcome),
    /// Another caller computes the value.
    Busy,
    /// The call has waited for `max_wait`, and has a vacancy without a claim.
    Overdue,
    /// What the call knew of the entry is out of date.
    Changed,
    /// The call has no room or no memory for the value.
    NoRoom,
    /// The call has the value or the vacancy for its caller.
    Ready,
    /// The entry is a failure with this text.
    FailureText(String),
    /// The value is of no use to this caller. `is_replaceable`: the entry is at fault for that.
    Unreadable { error: Error, is_replaceable: bool },
    /// The action failed.
    Failed(Error),
}

/// What to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    /// Read the entry. The first read of a lookup can come with its claim.
    Read,
    /// The same, after the store was too full to record a claim.
    ReadFromFull(Error),
    /// Remove the notice of a failure that was there before this caller came.
    RemoveNotice(Bytes),
    /// Claim the missing entry, in one request with the others of the call.
    ClaimMissing,
    /// Claim the entry, which is missing or has this stale value. It is due `early` milliseconds before its expiry.
    Claim { stale: Option<Bytes>, early: u64 },
    /// Turn this entry into the caller's value, or into the text of its failure.
    Decode(Bytes),
    /// Put a claim in the place of this entry.
    Replace(Bytes),
    /// Make a vacancy of the claim, unless the claim has expired.
    Begin,
    /// Wait for the value or the claim, unless the call has something else to return.
    Wait(Expected),
    /// Serve an old copy, if this error allows it. `retries`: without a copy, wait for the store.
    UseOldCopy { error: Error, retries: bool },
    /// Turn this value of another caller in this process into the caller's.
    UseShared(Bytes),
    /// Make a vacancy without the store, unless another caller in this process has one.
    BeginHere { is_retry: bool },
    /// Wait for that caller, unless the call has something else to return.
    WaitHere,
    /// Make a vacancy without the store that excludes nobody.
    BeginUnshared,
    /// Nothing: this is the result.
    End(End),
}

/// The result for an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum End {
    Hit,
    /// A get has found nothing.
    Miss,
    /// The caller is to compute the value.
    Compute,
    /// The caller has to ask again.
    Busy,
    /// The computation has failed with this text.
    Failed(String),
    Error(Error),
}

/// How far the reading of one entry has come.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) action: Action,
    replacements: u8,
    /// Whether the call goes on without the entry, because it can neither read nor replace it.
    pub(super) has_kept_unreadable: bool,
    /// Whether it has waited for the store after an error.
    has_retried: bool,
}

/// How often one lookup tries to replace an unreadable entry. Others can keep writing entries that it cannot read.
const MAX_REPLACEMENTS: u8 = 3;

impl Progress {
    pub(super) fn new() -> Self {
        Self::at(Action::Read)
    }

    /// For an entry that has no key in the store, because of `error`. Without a key, nobody can share its value.
    pub(super) fn without_key(rules: Rules, error: Error) -> Self {
        let computes = rules.computes_in_outage() && !is_mistake(&error);
        Self::at(if computes { Action::BeginUnshared } else { Action::End(End::Error(error)) })
    }

    /// For an entry that needs no action, because it has a valid copy in this process.
    pub(super) fn ended(end: End) -> Self {
        Self::at(Action::End(end))
    }

    fn at(action: Action) -> Self {
        Self { action, replacements: 0, has_kept_unreadable: false, has_retried: false }
    }

    /// Whether the call has tried to replace the entry.
    pub(super) fn was_unreadable(&self) -> bool {
        self.replacements > 0
    }

    /// Takes the answer to the present action. An event that is no answer to it changes nothing.
    pub(super) fn step(&mut self, rules: Rules, key: &str, event: Event) {
        use {Action as A, Event as E};
        let is_lookup = rules.wait().is_some();
        self.action = match (std::mem::replace(&mut self.action, A::Read), event) {
            (A::Read, E::Read(stored, freshness)) => rules.after_read(key, stored, freshness),
            (A::Read | A::RemoveNotice(_), E::Missing) => rules.after_miss(),
            (A::ReadFromFull(_), E::Read(stored, freshness)) if freshness != Freshness::Absent => rules.serve(key, stored),
            (A::ReadFromFull(error), E::Read(..) | E::Missing) => A::UseOldCopy { error, retries: false },

            (A::Decode(_) | A::UseOldCopy { .. } | A::UseShared(_), E::Ready) => A::End(End::Hit),
            (A::Decode(_), E::FailureText(why)) if is_lookup => A::End(End::Failed(why)),
            (A::Decode(stored), E::Unreadable { error, is_replaceable }) => {
                self.after_unreadable(rules, is_replaceable.then_some(stored), error)
            }

            (A::Claim { .. }, E::Claimed) if !is_lookup => A::End(End::Compute),
            (A::Read | A::ClaimMissing | A::Claim { .. } | A::Replace(_) | A::Wait(_), E::Claimed) if is_lookup => A::Begin,
            (A::Begin | A::BeginHere { .. } | A::BeginUnshared, E::Ready) | (A::Wait(_) | A::WaitHere, E::Overdue) => {
                A::End(End::Compute)
            }
            (A::Claim { .. } | A::Wait(_), E::Served(stored)) => rules.serve(key, stored),
            // A store that is full or read-only cannot record a claim, but it did return the entry.
            (A::Claim { stale: Some(stale), .. }, E::Failed(error)) if is_outage(&error) => A::Decode(stale),
            // For a get, what it has read still counts as the answer.
            (A::Claim { stale: Some(stale), .. }, E::Changed) if !is_lookup => A::Decode(stale),
            (A::ClaimMissing | A::Claim { .. }, E::Busy) => rules.while_busy(),
            (A::Claim { .. } | A::Replace(_) | A::Begin, E::Changed) => A::Read,
            // The wait has ended before its deadline, so the next error of the store may begin another.
            (A::Wait(_), E::Changed) => {
                self.has_retried = false;
                A::Read
            }
            (A::Claim { .. } | A::Wait(_), E::Failed(error)) if is_lookup && is_full(&error) => A::ReadFromFull(error),

            (A::Wait(_), E::Busy)
            | (A::Read | A::ReadFromFull(_) | A::Decode(_) | A::UseOldCopy { .. } | A::UseShared(_), E::NoRoom) => {
                A::End(End::Busy)
            }
            (A::Wait(_) | A::WaitHere, E::Shared(ComputeOutcome::Value(value))) => A::UseShared(value),
            (A::Wait(_) | A::WaitHere, E::Shared(ComputeOutcome::Failed(why))) => A::End(End::Failed(why)),
            // The other caller's value cannot be passed on, or has another type.
            (A::Wait(_) | A::WaitHere, E::Shared(ComputeOutcome::Unshareable)) | (A::UseShared(_), E::Unreadable { .. }) => {
                if rules.wait() == Some(Wait::Forever) {
                    A::BeginUnshared
                } else {
                    A::Read
                }
            }

            (A::UseOldCopy { error, retries }, E::Missing | E::Unreadable { .. }) => rules.without_store(error, retries),
            (A::BeginHere { .. }, E::Busy) => A::WaitHere,
            (A::WaitHere, E::Changed) => A::BeginHere { is_retry: true },

            (action, E::Failed(error)) if !matches!(action, A::End(_)) => self.after_error(rules, &action, error),
            (action, _) => action,
        };
    }

    /// `replaceable`: the entry, if it is at fault.
    fn after_unreadable(&mut self, rules: Rules, replaceable: Option<Bytes>, error: Error) -> Action {
        if rules.wait().is_none() || !rules.replaces_unreadable || is_refusal(&error) {
            return Action::End(End::Error(error));
        }
        if let Some(stored) = replaceable.filter(|_| self.replacements < MAX_REPLACEMENTS) {
            self.replacements += 1;
            Action::Replace(stored)
        } else {
            self.has_kept_unreadable = true;
            Action::UseOldCopy { error, retries: false }
        }
    }

    fn after_error(&mut self, rules: Rules, failed: &Action, error: Error) -> Action {
        if is_mistake(&error) {
            return Action::End(End::Error(error));
        }
        if rules.purpose == Purpose::JoinedGet {
            return Action::End(End::Busy);
        }
        // A wait has tried until its deadline already.
        let has_tried = self.has_retried || matches!(failed, Action::Wait(_));
        let retries = error.is_transient() && matches!(rules.wait(), Some(Wait::UpTo(_))) && !has_tried;
        self.has_retried |= retries;
        Action::UseOldCopy { error, retries }
    }
}

impl Rules {
    /// The wait of a lookup; `None` for a get.
    pub(super) fn wait(self) -> Option<Wait> {
        if let Purpose::Lookup(wait) = self.purpose { Some(wait) } else { None }
    }

    /// A claim waits while the server has paused writes, so a lookup with a deadline reads first.
    pub(super) fn may_claim_ahead(self) -> bool {
        matches!(self.wait(), Some(Wait::None | Wait::Forever))
    }

    /// Only a caller that waits for ever needs a value in any case.
    fn computes_in_outage(self) -> bool {
        self.wait() == Some(Wait::Forever) && self.computes_without_store
    }

    fn after_read(self, key: &str, stored: Bytes, freshness: Freshness) -> Action {
        match (freshness, self.purpose) {
            (Freshness::Fresh, _) => Action::Decode(stored),
            (Freshness::Due { .. }, Purpose::JoinedGet) => Action::End(End::Busy),
            (Freshness::Due { early }, _) => Action::Claim { stale: Some(stored), early },
            // A notice is for the callers that have waited.
            (Freshness::Failed, Purpose::Lookup(_)) if !self.is_retry && is_notice(&stored) => Action::RemoveNotice(stored),
            (Freshness::Failed | Freshness::Absent, _) => self.without_value(key, stored, freshness),
        }
    }

    /// For an entry that is not to be claimed, however old it is.
    fn serve(self, key: &str, stored: Bytes) -> Action {
        match freshness_at(&stored, 0, |_| 0) {
            // Another caller refreshes the entry, or the store has decided that it is not due.
            Freshness::Fresh | Freshness::Due { .. } => Action::Decode(stored),
            freshness => self.without_value(key, stored, freshness),
        }
    }

    /// For a placeholder or a failure.
    fn without_value(self, key: &str, stored: Bytes, freshness: Freshness) -> Action {
        if self.wait().is_none() {
            return Action::End(End::Miss);
        }
        match Envelope::open(key, stored.clone()) {
            Ok(_) if freshness != Freshness::Failed => self.while_busy(),
            // A damaged value can look like a placeholder, for which this caller would wait for ever.
            _ => Action::Decode(stored),
        }
    }

    fn after_miss(self) -> Action {
        match self.wait() {
            None => Action::End(End::Miss),
            Some(_) if !self.is_alone => Action::ClaimMissing,
            Some(Wait::None) => Action::Claim { stale: None, early: 0 },
            // Of the callers in this process that wait, one at a time claims.
            Some(_) => Action::Wait(Expected::Nothing),
        }
    }

    fn while_busy(self) -> Action {
        match self.wait() {
            None => Action::End(End::Miss),
            Some(Wait::None) => Action::End(End::Busy),
            Some(_) => Action::Wait(Expected::Anything),
        }
    }

    /// Neither the entry nor a copy can be used, because of `error`.
    fn without_store(self, error: Error, retries: bool) -> Action {
        if retries {
            Action::Wait(Expected::Anything)
        } else if self.computes_in_outage() {
            Action::BeginHere { is_retry: false }
        } else {
            Action::End(End::Error(error))
        }
    }
}

#[cfg(test)]
mod tests;
