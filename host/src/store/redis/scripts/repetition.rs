//! Whether each request may be repeated, and why a late copy of it does no harm.
//!
//! A request without a reply may have been carried out. It may also arrive at any later time, even after its connection was reset.
//! `cargo xtask search` tests these reasons.

use super::entry_script::EntryScript;
use super::request::{Argument, LeaseChange, Request};
use crate::store::WriteCondition;

/// What follows when the reply to a request is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repetition {
    /// The store sends it again.
    Same,
    /// It fails as early as another would be repeated. Its caller asks again with a new claim.
    WithNewClaim,
    /// It fails, and the error says that it may have happened. There is only one copy, so it happens at most once.
    Never,
}

#[allow(clippy::match_same_arms, reason = "each request has its own reason")]
impl Request<'_> {
    pub(crate) fn repetition(&self) -> Repetition {
        use Repetition::{Never, Same, WithNewClaim};
        match self {
            // They only read.
            Self::Get(_)
            | Self::Start(..)
            | Self::Length(_)
            | Self::Exists(_)
            | Self::ServerId(_)
            | Self::Count(_)
            | Self::Inspect(_)
            | Self::FindWrongType(_)
            | Self::Run(.., Argument::None)
            | Self::Entry(EntryScript::Ttl(_)) => Same,
            // Nobody reads its key.
            Self::Probe => Same,

            // While the token holds the lock, a copy keeps the fence and does not shorten the lease. Before, it acts for a caller
            // that still waits. The token ends by a release, an adoption or a break, whose pinned note refuses the copy from then on.
            // If a copy takes the lock after the lease has ended, the guard notices the new fence.
            Self::Run(.., Argument::Queueing(..)) | Self::AcquireAll { .. } => Same,
            // An adoption needs the old token to hold the lock, and the new one not to be released.
            Self::Run(.., Argument::Token(_)) => Same,
            // They end only the hold of one token, which never holds the lock again. A note gives a repetition the first answer.
            Self::Run(.., Argument::Next(..)) | Self::Break(..) => Same,
            // It consists of attempts or of releases.
            Self::Batch(_) => Same,
            // They need the token to hold the lock, and never shorten the lease.
            Self::Run(.., Argument::Lease(LeaseChange::Renew(_) | LeaseChange::Confirm(_))) => Same,
            // A second copy would add its time again. A late one only makes the lease longer.
            Self::Run(.., Argument::Lease(LeaseChange::Extend(_))) => Never,
            // A late one undoes an extension. Until the answer comes, the guard therefore relies on only one lease at a time.
            Self::Run(.., Argument::Lease(LeaseChange::Reset(_))) => Never,
            // A late reservation ends by itself, and no other attempt can complete it. A late fence is not above the present one.
            Self::Step(..) => Same,
            // A message only makes a waiter report that it is ready, or read its entry again.
            Self::Publish(..) => Same,
            // A repetition would be out of date. The waiter counts a full grant from before its report, however late that arrives.
            Self::Ready(..) => Never,

            // A late copy can put the claim back after a deletion, so no value is ever computed under it. It ends with its lease.
            Self::SetNew(..) | Self::Entry(EntryScript::Claim(..)) => WithNewClaim,
            // They need the entry to have the claim, which never comes back once it is gone.
            Self::Entry(EntryScript::Fill(fill, _)) if matches!(fill.replaces, WriteCondition::Claimed(_)) => Same,
            Self::Entry(EntryScript::FillMany(..) | EntryScript::Renew(_) | EntryScript::Abandon(..)) => Same,
            // It deletes only the entry that its caller has read.
            Self::Entry(EntryScript::Discard(..)) => Same,
            // A second copy could undo another client's write, or count twice.
            Self::Set(..) | Self::Entry(EntryScript::Fill(..) | EntryScript::Take(..)) => Never,
            // A second copy would count twice. It changes `created`, so a swap that has read the entry before it fails.
            Self::Entry(EntryScript::Increment(..)) => Never,
            // A second copy could undo the expiry of a later write. So can a late one, as a late set replaces its value.
            Self::Entry(EntryScript::Touch(..)) => Never,
            // A second copy would report a conflict with the first, and the caller would apply its change twice. A late one needs the
            // entry to be as it was read.
            Self::Entry(EntryScript::Swap(..)) => Never,
            // A second copy would have another answer. A late one only causes misses.
            Self::Entry(EntryScript::Delete(..) | EntryScript::Invalidate(_)) => Never,
            // A second copy could bring a generation back after its end. A late one begins a generation that no entry has.
            Self::Entry(EntryScript::Tag(_)) => Never,
        }
    }
}
