//! The call that this thread works for. Functions of the platform learn their caller from it, and the calls that they make are
//! inner calls of it.

use std::sync::{Arc, OnceLock, Weak};

use tokio::time::Instant;

use super::meter::Meters;
use super::permits::{OccupiedTurn, Permits, SharedLimits};
use crate::account::turns::{CHAIN, Turns};
use crate::guest::Caller;
use crate::lock::overload::call::{CallWaits, TimedCall, poll_within};
use crate::runtime::cpu::time_slice::Clock;
use crate::runtime::error::GuestError;
use crate::util::weak_set::WeakSet;

tokio::task_local! {
    static CALL: Arc<CallContext>;
}

impl Caller {
    /// The tenant, the guest and the call that have called this function of the platform. It is known while the instance starts too.
    ///
    /// `None` outside of a call, and on a task or thread that the function has started: take the value along.
    #[must_use]
    pub fn current() -> Option<Self> {
        CALL.try_with(|call| call.caller.clone()).ok()
    }
}

/// One run of a program, call of a plugin, HTTP request, or start without a call.
pub(crate) struct CallContext {
    pub(crate) caller: Caller,
    /// Its own meters, and those of the calls around it.
    pub(crate) meters: Meters,
    /// The turns of all its tenant's calls.
    turns: Arc<Turns>,
    /// Its turn as a loan to inner calls.
    loan: OnceLock<Arc<Turns>>,
    occupied: Weak<OccupiedTurn>,
    outer: Option<Arc<Self>>,
    /// The hosts and ports of its open HTTP requests.
    pub(crate) upstreams: WeakSet<str>,
    deadline: Option<Instant>,
    /// Set if it is an HTTP request.
    pub(crate) response: OnceLock<Arc<dyn ResponseLimit>>,
    /// Set if a platform in another process answers its imports.
    #[cfg(feature = "http")]
    pub(crate) platform: OnceLock<Box<dyn std::any::Any + Send + Sync>>,
    lock_waits: CallWaits,
}

/// The time that a handler has for its response.
pub(crate) trait ResponseLimit: Send + Sync {
    /// When the response has to begin; `None` once it has.
    fn due(&self) -> Option<Instant>;

    fn has_client_left(&self) -> bool;
}

impl TimedCall for CallContext {
    /// An inner call ends with those around it.
    fn deadline(&self) -> Option<Instant> {
        self.chain().flat_map(|call| [call.deadline, call.response.get().and_then(|limit| limit.due())]).flatten().min()
    }

    fn waits(&self) -> &CallWaits {
        &self.lock_waits
    }

    fn is_dispensable(&self) -> Option<bool> {
        let has_left = self.chain().filter_map(|call| call.response.get()).last()?.has_client_left();
        Some(has_left && !self.chain().any(|call| call.lock_waits.has_effects()))
    }
}

impl CallContext {
    pub(super) fn new(
        limits: &impl SharedLimits,
        outer: Option<Arc<Self>>,
        permits: &Permits,
        meters: Meters,
        deadline: Option<Instant>,
    ) -> Arc<Self> {
        let (caller, turns) = (Caller::new(limits.account().id(), limits.guest()), Arc::clone(limits.calls()));
        let occupied = permits.turn.as_ref().map_or_else(Weak::new, Arc::downgrade);
        Arc::new(Self {
            caller,
            meters,
            turns,
            loan: OnceLock::new(),
            occupied,
            outer,
            upstreams: WeakSet::default(),
            deadline,
            response: OnceLock::new(),
            #[cfg(feature = "http")]
            platform: OnceLock::new(),
            lock_waits: CallWaits::default(),
        })
    }

    /// The turn of the nearest call that has one of `turns`.
    pub(super) fn turn_in(&self, turns: &Arc<Turns>) -> Option<Arc<OccupiedTurn>> {
        self.nearest_in(turns)?.occupied.upgrade()
    }

    /// The call whose guest is being polled on this thread.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CALL.try_with(Arc::clone).ok()
    }

    pub(crate) fn is_running_here() -> bool {
        CALL.try_with(|_| ()).is_ok()
    }

    /// This call and those around it, from the inside out.
    fn chain(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |call| call.outer.as_deref())
    }

    fn nearest_in(&self, turns: &Arc<Turns>) -> Option<&Self> {
        self.chain().find(|call| Arc::ptr_eq(&call.turns, turns))
    }

    /// How many calls are around an inner call of this one.
    pub(crate) fn depth(&self) -> usize {
        self.chain().count()
    }

    /// The turns that this call and those around it occupy.
    pub(crate) fn occupied_turns(&self) -> impl Iterator<Item = &Arc<Turns>> {
        self.chain().map(|call| &call.turns)
    }

    /// What an inner call of this one can borrow in place of one of `turns`: the turn of the nearest call of the same tenant. No other
    /// call can take that, so the holder of a lock never waits for those that wait for it.
    pub(crate) fn loan_in(&self, turns: &Arc<Turns>) -> Option<&Arc<Turns>> {
        let lender = self.nearest_in(turns).filter(|_| self.depth() <= CHAIN)?;
        Some(lender.loan.get_or_init(|| Turns::new(Some(1))))
    }

    /// Lets its guest compute, unless its processor time is spent.
    pub(crate) fn compute<T>(self: &Arc<Self>, poll: impl FnOnce() -> T) -> Result<T, GuestError> {
        if let Some(max) = self.meters.spent() {
            return Err(GuestError::ProcessorTime { guest: self.caller.guest().to_owned(), max });
        }
        // The clock needs system calls, which most calls can do without.
        let clock = (!self.meters.is_empty()).then(Clock::of_thread);
        let polled = CALL.sync_scope(Arc::clone(self), || poll_within(Arc::<Self>::clone(self), poll));
        if let Some(clock) = clock {
            self.meters.count_processor_time(clock.elapsed());
        }
        Ok(polled)
    }
}
