//! The permits of a call, and the queues in which it waits for them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use tokio::sync::oneshot::{self, Receiver};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::compute_threads::at_home;
use super::context::CallContext;
use super::supervisor::Deadline;
use crate::account::Account;
use crate::account::turns::{Permit, Rank, Turns};
use crate::clock::after;
use crate::engine::PoolPermit;
use crate::engine::budget::{Amount, BUDGET, Purpose};
use crate::runtime::instance::Capacity;
use crate::runtime::load::Loaded;
use crate::runtime::tenant::held::Held;
use crate::runtime::{GuestError, GuestRun};

/// How long a turn is kept for an inner call that is not polled. A guest's imports are not polled while it computes or pauses.
const COLLECTING: Duration = Duration::from_secs(1);

/// What a call holds until it ends. Its instance has the [`Capacity`], because an instance can serve further calls.
#[derive(Default)]
pub(crate) struct Permits {
    pub(super) turn: Option<Arc<OccupiedTurn>>,
    /// One of `http_concurrency`.
    #[cfg(feature = "http")]
    request: Option<Permit>,
    /// Lets the removal of the tenant wait for code that has no turn of its own.
    removal: Option<TaskTrackerToken>,
}

/// A turn is taken until its call has ended, and the inner calls of the same tenant too.
pub(super) struct OccupiedTurn {
    _permit: Permit,
    _of_lender: Option<Arc<Self>>,
}

/// A turn, or the queues from which the call can get one. There is at least one queue.
pub(super) fn take_turn(
    turns: &Arc<Turns>,
    outer: Option<&CallContext>,
    is_holder: impl FnOnce() -> bool,
) -> Result<Permit, Vec<Receiver<Permit>>> {
    let borrowed = match outer.and_then(|outer| outer.loan_in(turns)).map(|loan| loan.take(Rank::Outer)) {
        Some(Ok(permit)) => return Ok(permit),
        borrowed => borrowed.and_then(Result::err),
    };
    let own = turns.take(if outer.is_some() { Rank::Inner } else { Rank::Outer });
    let own = own.or_else(|queue| if is_holder() { turns.take(Rank::Needed) } else { Err(queue) });
    own.map_err(|queue| borrowed.into_iter().chain([queue]).collect())
}

impl Permits {
    pub(super) fn without_turn(account: &Account) -> Self {
        Self { removal: Some(account.cleanup_token()), ..Self::default() }
    }

    /// The first permit of an HTTP request. `None` if its handler has too many for as long as it may wait.
    #[cfg(feature = "http")]
    pub(crate) async fn of_request(
        loaded: &Loaded,
        run: &GuestRun,
        requests: &Arc<Turns>,
        concurrency: usize,
        wait: Duration,
    ) -> Option<Self> {
        // The requests that have the permits may wait for the call around this one. The tenant's quotas bound such calls.
        let (rank, mut permits) = (if CallContext::is_running_here() { Rank::Needed } else { Rank::Outer }, Self::default());
        permits.request = Some(match requests.take_within(concurrency, rank) {
            Ok(permit) => permit,
            Err(queue) => {
                let (queue, limit) = (async move { Ok(timeout(wait, queue).await) }, loaded.deadline(run));
                Box::pin(permits.wait(loaded, queue, move || limit.map(Deadline::after))).await.ok()?.ok()?.ok()?
            }
        });
        Some(permits)
    }

    pub(super) fn occupy(&mut self, turn: Permit, turns: &Arc<Turns>, outer: Option<&CallContext>) {
        self.turn = Some(Arc::new(OccupiedTurn { _permit: turn, _of_lender: outer.and_then(|outer| outer.turn_in(turns)) }));
        self.removal = outer.map(|_| turns.token());
    }

    pub(super) async fn wait_for_turn(
        &mut self,
        loaded: &Loaded,
        run: &GuestRun,
        queues: Vec<Receiver<Permit>>,
        outer: Option<Arc<CallContext>>,
    ) -> Result<Permit, GuestError> {
        let (this, is_inner) = (loaded.clone(), outer.is_some());
        let queue = async move {
            let around = outer.iter().flat_map(|outer| outer.occupied_turns());
            let _blocked: Vec<_> =
                around.filter(|turns| !Arc::ptr_eq(turns, &this.tenant.state.calls)).map(Turns::blocked).collect();
            let turn = timeout(this.account().quotas().wait, select_all(queues)).await;
            turn.ok().and_then(|(turn, ..)| turn.ok()).ok_or_else(|| no_turn(&this))
        };
        let kept = if is_inner { Some(COLLECTING) } else { loaded.deadline(run) };
        match self.wait(loaded, queue, move || kept.map(Deadline::after)).await {
            Err(GuestError::Deadline { .. }) if is_inner => Err(no_turn(loaded)),
            turn => turn,
        }
    }

    pub(super) async fn wait_for_capacity(
        &mut self,
        loaded: &Loaded,
        deadline: Option<Deadline>,
        purpose: Purpose,
        need: Amount,
        pooled: Option<PoolPermit>,
    ) -> Result<Capacity, GuestError> {
        const NO_SLOT: &str =
            "all reserved instances are in use: raise `reserve_instances`, or limit the `calls` and `memory` of tenants";
        let (this, wait) = (loaded.clone(), loaded.account().quotas().wait);
        let end = move || deadline.iter().map(|deadline| deadline.at).fold(after(Instant::now(), wait), Instant::min);
        let queue = async move {
            let slot = this.tenant.runtime.slots.take().await.ok_or_else(|| GuestError::start(&this.name, NO_SLOT))?;
            let share =
                BUDGET.wait(purpose, need, end).await.map_err(|why| GuestError::NoRoom { guest: this.name.to_string(), why })?;
            Ok(Capacity { pooled, share, _slot: slot })
        };
        self.wait(loaded, queue, move || deadline).await
    }

    /// Waits in a queue, on a task. If the caller stops polling, these permits and the new one are still freed: by a refusal, by the
    /// removal of the tenant, or at the `deadline`, which is asked for when the queue has answered.
    pub(super) async fn wait<T: Send + 'static>(
        &mut self,
        loaded: &Loaded,
        queue: impl Future<Output = Result<T, GuestError>> + Send + 'static,
        deadline: impl FnOnce() -> Option<Deadline> + Send + 'static,
    ) -> Result<T, GuestError> {
        let held = Held::new(loaded.account(), (None, std::mem::take(self)));
        let (this, theirs, (answered, is_answered)) = (loaded.clone(), Arc::downgrade(&held), oneshot::channel());
        let answer = move |answer: Result<T, GuestError>| {
            theirs
                .upgrade()?
                .with(|held| if answer.is_ok() { held.0 = Some(answer) } else { *held = (Some(answer), Self::default()) })
        };
        let waiting = async move {
            let granted = this.account().while_open(queue).await.unwrap_or_else(|why| Err(this.closed(why)));
            let deadline = deadline().filter(|_| granted.is_ok());
            answer(granted);
            let _ = answered.send(());
            if let Some(deadline) = deadline {
                sleep_until(deadline.at).await;
                answer(Err(deadline.error(&this.name)));
            }
        };
        let _task = AbortOnDropHandle::new(at_home(|| tokio::spawn(waiting)));
        let _ = is_answered.await;
        let (granted, permits) = held.take().map_err(|why| loaded.closed(why))?;
        *self = permits;
        granted.unwrap_or_else(|| Err(GuestError::start(&loaded.name, "the tokio runtime in which it waited has ended")))
    }
}

fn no_turn(loaded: &Loaded) -> GuestError {
    let calls = loaded.account().quotas().calls.unwrap_or(0);
    GuestError::quota(&loaded.name, loaded.account().refusal("calls", format!("{calls} calls"), None))
}
