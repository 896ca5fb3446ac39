//! The cases: each call, each holder before it, each way in which it ends, and each thing that its caller does next.

use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub(super) call: Call,
    pub(super) holder: Holder,
    pub(super) ending: Ending,
    pub(super) next: Next,
    /// After how many polls a call is dropped or parked.
    pub(super) polls: u32,
    /// How many equal calls are dropped or parked together.
    pub(super) copies: usize,
    /// When the holder lets go.
    pub(super) hold: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    Lock(LockCall),
    Cache(CacheCall),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LockCall {
    Plain,
    Try,
    Fair,
    WithoutLease,
    ShortGrant,
    Quorum,
    Read,
    Write,
    Permit,
    Multi,
    Adopt,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CacheCall {
    InsertWith,
    TryInsertWith,
    WithExpiryAndTag,
    InsertMany,
    TryInsertMany,
    FillInBackground,
    FillManyInBackground,
    RefreshMissing,
    RefreshStale,
    Lookup,
    LookupMany,
}

/// The holder of the lock or the claim when the call begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Nobody,
    SameRuntime,
    OtherRuntime,
    OtherProcess,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// The guard is released, or the value is computed.
    Value,
    /// The value is too large for the cache.
    UnstorableValue,
    /// The work fails. That drops a guard.
    Failure,
    Panic,
    /// The call's own time limit ends just as the holder lets go.
    Timeout,
    Dropped,
    Parked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    GoesOn,
    RuntimeIdles,
    RuntimeEnds,
    Exits,
    ExitsAfterWaitIdle,
}

/// What may cost a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exception {
    Kept,
    ParkedComputation,
    Exit,
}

impl CacheCall {
    fn is_batch(self) -> bool {
        matches!(self, Self::InsertMany | Self::TryInsertMany | Self::FillManyInBackground | Self::LookupMany)
    }
}

impl Exception {
    pub(super) const ALL: [Self; 3] = [Self::Kept, Self::ParkedComputation, Self::Exit];

    pub(super) fn in_manual(self) -> &'static str {
        match self {
            Self::Kept => "A guard or vacancy that is kept.",
            Self::ParkedComputation => "A parked computation.",
            Self::Exit => "An exit without `wait_idle`",
        }
    }
}

impl Case {
    /// All cases that can occur. The seed chooses their numbers.
    pub(super) fn all(seed: u64) -> Vec<Self> {
        use {CacheCall as C, Ending as E, Holder as H, LockCall as L, Next as N};
        let locks = [
            L::Plain,
            L::Try,
            L::Fair,
            L::WithoutLease,
            L::ShortGrant,
            L::Quorum,
            L::Read,
            L::Write,
            L::Permit,
            L::Multi,
            L::Adopt,
        ];
        let caches = [
            C::InsertWith,
            C::TryInsertWith,
            C::WithExpiryAndTag,
            C::InsertMany,
            C::TryInsertMany,
            C::FillInBackground,
            C::FillManyInBackground,
            C::RefreshMissing,
            C::RefreshStale,
            C::Lookup,
            C::LookupMany,
        ];
        let (mut random, mut cases) = (fastrand::Rng::with_seed(seed), Vec::new());
        for call in locks.map(Call::Lock).into_iter().chain(caches.map(Call::Cache)) {
            for holder in [H::Nobody, H::SameRuntime, H::OtherRuntime, H::OtherProcess] {
                for ending in [E::Value, E::UnstorableValue, E::Failure, E::Panic, E::Timeout, E::Dropped, E::Parked] {
                    for next in [N::GoesOn, N::RuntimeIdles, N::RuntimeEnds, N::Exits, N::ExitsAfterWaitIdle] {
                        let is_crowd = matches!((call, ending), (Call::Lock(_), E::Dropped | E::Parked)) && random.bool();
                        let (polls, hold) = (random.u32(1..=6), Duration::from_millis(random.u64(200..300)));
                        cases.push(Self { call, holder, ending, next, polls, copies: if is_crowd { 6 } else { 1 }, hold });
                    }
                }
            }
        }
        cases.retain(Self::can_occur);
        cases
    }

    fn can_occur(&self) -> bool {
        use {CacheCall as C, Ending as E, LockCall as L};
        match (self.call, self.ending) {
            (Call::Lock(_), E::UnstorableValue)
            | (Call::Lock(L::Try | L::Adopt), E::Timeout)
            | (Call::Cache(C::InsertWith | C::InsertMany), E::Failure) => false,
            (Call::Lock(L::Adopt) | Call::Cache(C::RefreshStale), _) => self.holder == Holder::Nobody,
            (Call::Lock(_) | Call::Cache(C::Lookup | C::LookupMany), E::Timeout) => self.holder != Holder::Nobody,
            (Call::Cache(call), E::Timeout) => call == C::RefreshMissing,
            _ => true,
        }
    }

    /// Why the case may cost a lease.
    pub(super) fn exception(&self) -> Option<Exception> {
        use {CacheCall as C, Ending as E};
        let is_stopped = matches!(self.ending, E::Dropped | E::Parked);
        let leaves_work = match self.call {
            Call::Lock(_) => matches!(self.ending, E::Failure | E::Panic),
            Call::Cache(C::Lookup | C::LookupMany) => self.ending == E::Panic,
            Call::Cache(C::FillInBackground | C::FillManyInBackground) => matches!(self.ending, E::Value | E::UnstorableValue),
            Call::Cache(call) => call == C::RefreshStale,
        };
        match self.call {
            // The token of the hand-over may still be valid.
            Call::Lock(LockCall::Adopt) if is_stopped => Some(Exception::Kept),
            // The call finds a free entry, and so it may have the claim.
            Call::Cache(call) if self.ending == E::Parked && (self.holder == Holder::Nobody || call.is_batch()) => {
                Some(Exception::ParkedComputation)
            }
            _ => (self.next == Next::Exits && (is_stopped || leaves_work)).then_some(Exception::Exit),
        }
    }
}
