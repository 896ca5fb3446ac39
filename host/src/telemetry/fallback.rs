//! Counts the ways in which locks and caches carry on when something fails.
//!
//! A fallback hides a fault from callers, and so from tests and operators too. While servers are healthy, none is used.

use crate::telemetry::recorders::to_recorders;

const FALLBACKS: &str = "bellwether_fallbacks_total";

/// A slower or weaker way to a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::IntoStaticStr)]
#[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only a store on Redis has connections"))]
#[strum(serialize_all = "snake_case")]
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
        let kind: &str = self.into();
        to_recorders! {
            describe_counter!(FALLBACKS, Unit::Count, "uses of a fallback, of which there are none while servers are healthy");
            counter!(FALLBACKS, "kind" => kind).increment(1);
        }
    }
}
