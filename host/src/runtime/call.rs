//! The call that this thread works for. Functions of the platform learn their caller from it, and the calls that they make are
//! inner calls of it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use super::call_meter::CallMeter;
use super::call_turns::CallTurns;
use super::compute_threads::Clock;
use super::error::GuestError;
use crate::guest::Caller;

tokio::task_local! {
    static CALL: Arc<Call>;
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
pub(super) struct Call {
    pub(super) caller: Caller,
    /// That of the platform, which inner calls get too.
    pub(super) meter: Option<CallMeter>,
    /// That of the policy's `processor_time`.
    own_meter: Option<CallMeter>,
    /// Where it has its turn. A start without a call has none.
    turns: Option<Arc<CallTurns>>,
    inner_calls: AtomicUsize,
}

/// A call's turn is lent to inner calls until all its loans are dropped.
pub(super) struct Loan(Arc<Call>);

impl Call {
    pub(super) fn new(
        caller: Caller,
        turns: Option<&Arc<CallTurns>>,
        meter: Option<CallMeter>,
        processor_time: Option<Duration>,
    ) -> Arc<Self> {
        let own_meter = processor_time.map(CallMeter::with_processor_time);
        Arc::new(Self { caller, meter, own_meter, turns: turns.cloned(), inner_calls: AtomicUsize::new(0) })
    }

    /// The call whose guest is being polled on this thread.
    pub(super) fn current() -> Option<Arc<Self>> {
        CALL.try_with(Arc::clone).ok()
    }

    pub(super) fn is_running_here() -> bool {
        CALL.try_with(|_| ()).is_ok()
    }

    pub(super) fn lend(self: Arc<Self>) -> Loan {
        if let Some(turns) = &self.turns {
            turns.lend(&self.inner_calls);
        }
        Loan(self)
    }

    /// Lets its guest compute, unless its processor time is spent.
    pub(super) fn compute<T>(self: &Arc<Self>, poll: impl FnOnce() -> T) -> Result<T, GuestError> {
        let meters = || self.meter.iter().chain(&self.own_meter);
        if let Some(max) = meters().find_map(CallMeter::spent) {
            return Err(GuestError::ProcessorTime { guest: self.caller.guest().to_owned(), max });
        }
        // The clock needs system calls, which most calls can do without.
        let clock = meters().next().map(|_| Clock::of_thread());
        let polled = CALL.sync_scope(Arc::clone(self), poll);
        if let Some(time) = clock.map(Clock::elapsed) {
            meters().for_each(|meter| meter.count_processor_time(time));
        }
        Ok(polled)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Some(turns) = &self.0.turns {
            turns.take_back(&self.0.inner_calls);
        }
    }
}
