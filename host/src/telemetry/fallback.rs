//! Counts the ways in which locks and caches carry on when something fails.
//!
//! A fallback hides a fault from callers, and so from tests and operators too. While servers are healthy, none is used.

use crate::telemetry::recorders::to_recorders;

const FALLBACKS: &str = "bellwether_fallbacks_total";

/// A slower or weaker way to a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only a store on Redis has connections"))]
pub(crate) enum Fallback {
    /// A connection was opened in place of an earlier one.
    Reconnect,
    /// A subscription was lost while somebody waited on it.
    Resubscribe,
    /// A renewal used the shared connection, because the separate ones did not work.
    SharedRenewal,
    /// Requests for locks stayed on the shared connection, because theirs could not be opened.
    SharedLockRequest,
    /// A connection logged in with earlier credentials, because their source was slow or failed.
    LastCredentials,
    /// An operation on a lock went key by key, because its slot was half moved.
    MovingSlot,
    /// A waiter got a lock by polling, and no notification came.
    LockPoll,
    /// A waiter found a value by polling, and no notification came.
    CachePoll,
    /// A value was computed without the store.
    ComputeWithoutStore,
    /// A caller computed a value itself, because it had waited for `max_wait`.
    MaxWait,
    /// A computed value was returned, but could not be stored.
    NotStored,
    /// The lease of a claim ended before its caller was done.
    ExpiredClaim,
    /// An entry that could not be read counted as a miss.
    UnreadableEntry,
    /// An outage has failed a deletion, which the process repeats.
    RepeatedDeletion,
    /// A failed deletion could not be repeated.
    LostDeletion,
}

impl Fallback {
    /// Records one use.
    pub(crate) fn count(self) {
        let kind = match self {
            Self::Reconnect => "reconnect",
            Self::Resubscribe => "resubscribe",
            Self::SharedRenewal => "shared_renewal",
            Self::SharedLockRequest => "shared_lock_request",
            Self::LastCredentials => "last_credentials",
            Self::MovingSlot => "moving_slot",
            Self::LockPoll => "lock_poll",
            Self::CachePoll => "cache_poll",
            Self::ComputeWithoutStore => "compute_without_store",
            Self::MaxWait => "max_wait",
            Self::NotStored => "not_stored",
            Self::ExpiredClaim => "expired_claim",
            Self::UnreadableEntry => "unreadable_entry",
            Self::RepeatedDeletion => "repeated_deletion",
            Self::LostDeletion => "lost_deletion",
        };
        to_recorders! {
            describe_counter!(FALLBACKS, Unit::Count, "uses of a fallback, of which there are none while servers are healthy");
            counter!(FALLBACKS, "kind" => kind).increment(1);
        }
    }
}
