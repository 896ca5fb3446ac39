//! The permits of a call, and the queues in which it waits for them.

use std::sync::Arc;

use futures_util::future::select_all;
use tokio::sync::oneshot::{self, Receiver};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::capacity::{Capacity, Slots};
use super::context::CallContext;
use super::ranking::{Origin, Ranking, RequestLimits};
use super::refusal::{Reason, Refusal};
use super::supervisor::Deadline;
use crate::account::Account;
use crate::account::turns::{Permit, Rank, Turns};
use crate::clock::after;
use crate::engine::PoolPermit;
use crate::engine::budget::{Amount, ProcessBudget, Purpose};
use crate::runtime::cpu::threads::at_home;
use crate::runtime::tenant::held::Held;

/// The limits that the calls of a guest share with others. The simulation has them without a component.
pub(super) trait SharedLimits: Clone + Send + Sync + 'static {
    fn guest(&self) -> &Arc<str>;
    fn account(&self) -> &Arc<Account>;
    fn calls(&self) -> &Arc<Turns>;
    fn slots(&self) -> &Slots;
    fn budget(&self) -> &'static ProcessBudget;
}

/// What a call holds until it ends. Its instance has the [`Capacity`], because an instance can serve further calls.
#[derive(Default)]
pub(super) struct Permits {
    pub(super) turn: Option<Arc<OccupiedTurn>>,
    /// One of `http_concurrency`.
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
fn take_turn(turns: &Arc<Turns>, rank: Rank, outer: Option<&CallContext>) -> Result<Permit, Vec<Receiver<Permit>>> {
    let borrowed = match outer.and_then(|outer| outer.loan_in(turns)).map(|loan| loan.take(Rank::Outer)) {
        Some(Ok(permit)) => return Ok(permit),
        borrowed => borrowed.and_then(Result::err),
    };
    turns.take(rank).map_err(|queue| borrowed.into_iter().chain([queue]).collect())
}

/// The capacity for an instance, if it is free now.
pub(super) fn free_capacity(limits: &impl SharedLimits, purpose: Purpose, need: Amount) -> Option<Capacity> {
    Some(Capacity { _slot: limits.slots().try_take()?, share: limits.budget().try_draw(purpose, need).ok()?, pooled: None })
}

impl Permits {
    /// Takes the permits of `http_concurrency` and `calls`, as far as the call needs them. Returns whether it had to wait.
    pub(super) async fn take_turns(
        &mut self,
        limits: &impl SharedLimits,
        origin: Origin<'_>,
        ranking: &Ranking,
        outer: Option<&Arc<CallContext>>,
    ) -> Result<bool, Refusal> {
        let Some(rank) = ranking.turn else {
            self.removal = Some(limits.account().cleanup_token());
            return Ok(false);
        };
        let (turns, mut has_waited) = (limits.calls(), false);
        if let Origin::Request(requests) = origin {
            self.request = Some(match requests.turns.take_within(requests.concurrency, ranking.request) {
                Ok(permit) => permit,
                Err(queue) => {
                    has_waited = true;
                    // Boxed here and below, so that calls that need not wait stay small.
                    Box::pin(self.wait_for_request(limits, requests, ranking, queue)).await?
                }
            });
        }
        let turn = match take_turn(turns, rank, outer.map(Arc::as_ref)) {
            Ok(turn) => turn,
            Err(queues) => {
                has_waited = true;
                Box::pin(self.wait_for_turn(limits, ranking, queues, outer.cloned())).await?
            }
        };
        self.turn = Some(Arc::new(OccupiedTurn { _permit: turn, _of_lender: outer.and_then(|outer| outer.turn_in(turns)) }));
        self.removal = outer.map(|_| turns.token());
        Ok(has_waited)
    }

    async fn wait_for_request(
        &mut self,
        limits: &impl SharedLimits,
        requests: &RequestLimits<'_>,
        ranking: &Ranking,
        queue: Receiver<Permit>,
    ) -> Result<Permit, Refusal> {
        let (wait, kept) = (requests.wait, ranking.uncollected);
        let queue = async move { Ok(timeout(wait, queue).await) };
        if let Ok(Ok(Ok(permit))) = self.wait(limits, queue, move || kept.map(Deadline::after)).await {
            return Ok(permit);
        }
        limits.account().check_open().map_err(|why| Refusal::closed(limits.guest(), why))?;
        Err(Refusal::http_concurrency(limits.guest(), requests.concurrency))
    }

    async fn wait_for_turn(
        &mut self,
        limits: &impl SharedLimits,
        ranking: &Ranking,
        queues: Vec<Receiver<Permit>>,
        outer: Option<Arc<CallContext>>,
    ) -> Result<Permit, Refusal> {
        let (this, kept) = (limits.clone(), ranking.uncollected);
        let queue = async move {
            let around = outer.iter().flat_map(|outer| outer.occupied_turns());
            let _blocked: Vec<_> = around.filter(|turns| !Arc::ptr_eq(turns, this.calls())).map(Turns::blocked).collect();
            let turn = timeout(this.account().quotas().wait, select_all(queues)).await;
            turn.ok().and_then(|(turn, ..)| turn.ok()).ok_or_else(|| Refusal::calls(this.guest(), this.account()))
        };
        match self.wait(limits, queue, move || kept.map(Deadline::after)).await {
            // The time that has passed was not its deadline.
            Err(Refusal { reason: Reason::NotPolled, .. }) if ranking.is_nested => {
                Err(Refusal::calls(limits.guest(), limits.account()))
            }
            turn => turn,
        }
    }

    pub(super) async fn wait_for_capacity(
        &mut self,
        limits: &impl SharedLimits,
        deadline: Option<Deadline>,
        purpose: Purpose,
        need: Amount,
        pooled: Option<PoolPermit>,
    ) -> Result<Capacity, Refusal> {
        let (this, wait) = (limits.clone(), limits.account().quotas().wait);
        let end = move || deadline.iter().map(|deadline| deadline.at).fold(after(Instant::now(), wait), Instant::min);
        let queue = async move {
            let slot = this.slots().take().await.ok_or_else(|| Refusal::reserve_instances(this.guest()))?;
            let share = this.budget().wait(purpose, need, end).await.map_err(|why| Refusal::process_budget(this.guest(), why))?;
            Ok(Capacity { pooled, share, _slot: slot })
        };
        self.wait(limits, queue, move || deadline).await
    }

    /// Waits in a queue, on a task. If the caller stops polling, these permits and the new one are still freed: by a refusal, by the
    /// removal of the tenant, or at the `deadline`, which is asked for when the queue has answered.
    async fn wait<T: Send + 'static>(
        &mut self,
        limits: &impl SharedLimits,
        queue: impl Future<Output = Result<T, Refusal>> + Send + 'static,
        deadline: impl FnOnce() -> Option<Deadline> + Send + 'static,
    ) -> Result<T, Refusal> {
        let held = Held::new(limits.account(), (None, std::mem::take(self)));
        let (this, theirs, (answered, is_answered)) = (limits.clone(), Arc::downgrade(&held), oneshot::channel());
        let answer = move |answer: Result<T, Refusal>| {
            theirs
                .upgrade()?
                .with(|held| if answer.is_ok() { held.0 = Some(answer) } else { *held = (Some(answer), Self::default()) })
        };
        let waiting = async move {
            let granted = this.account().while_open(queue).await.unwrap_or_else(|why| Err(Refusal::closed(this.guest(), why)));
            let deadline = deadline().filter(|_| granted.is_ok());
            answer(granted);
            let _ = answered.send(());
            if let Some(deadline) = deadline {
                sleep_until(deadline.at).await;
                answer(Err(Refusal::not_polled(this.guest(), deadline)));
            }
        };
        let _task = AbortOnDropHandle::new(at_home(|| tokio::spawn(waiting)));
        let _ = is_answered.await;
        let (granted, permits) = held.take().map_err(|why| Refusal::closed(limits.guest(), why))?;
        *self = permits;
        granted.unwrap_or_else(|| Err(Refusal::tokio_ended(limits.guest())))
    }
}
