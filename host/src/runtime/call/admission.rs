//! Admits a call, or refuses it. It passes the limits in this order, each as its [`Ranking`] says:
//!
//! 1. `http_concurrency`, if it is a request.
//! 2. The tenant's quota `calls`. The deadline begins with that permit, which is called a *turn*.
//! 3. Load shedding. The [scheduler](crate::runtime::cpu::scheduler) can also refuse the call later, until it runs.
//! 4. `reserve_instances` and the budget of the process, in [`Loaded::reserve`]. A call skips them if it finds an instance.

use std::sync::Arc;
use std::time::Duration;

use super::Call;
use super::capacity::{Capacity, Slots};
use super::context::CallContext;
use super::meter::Meters;
use super::permits::{Permits, SharedLimits, free_capacity};
use super::ranking::{Origin, Ranking, Shedding};
use super::refusal::{Refusal, Reporting};
use super::supervisor::Deadline;
use crate::account::Account;
use crate::account::turns::Turns;
use crate::engine::budget::{Amount, BUDGET, ProcessBudget, Purpose};
use crate::engine::{MemoryPool, PoolPermit};
use crate::runtime::cpu::route::Route;
use crate::runtime::cpu::scheduler::{Limit, TimeLimits};
use crate::runtime::cpu::threads::at_home;
use crate::runtime::loaded::{GuestCode, Loaded};
use crate::runtime::{CallMeter, GuestError, GuestPolicy, metrics};

/// The most calls around a call. It ends a recursion also in a tenant without quotas.
const MAX_DEPTH: usize = 64;

/// How long a refusal for overload takes. Callers that try again without a pause would otherwise keep the threads that serve everybody
/// busy, and these come before all guests that compute.
const REFUSING: Duration = Duration::from_millis(100);

impl Loaded {
    /// Waits until guest code may begin. A start never waits.
    pub(crate) async fn admit(&self, origin: Origin<'_>, route: Route) -> Result<Call, Refusal> {
        let outer = CallContext::current().filter(|_| !matches!(origin, Origin::WarmStart));
        let depth = outer.as_deref().map_or(0, CallContext::depth);
        let rank = |policy: &GuestPolicy| Ranking::of(origin, depth, policy.call_limits.deadline);
        let mut policy = self.tenant.current_policy();
        let (mut ranking, mut permits) = (rank(&policy), Permits::default());
        if depth > MAX_DEPTH {
            return Err(self.report(Refusal::depth(&self.name, MAX_DEPTH), &ranking));
        }
        if permits.take_turns(self, origin, &ranking, outer.as_ref()).await.map_err(|why| self.report(why, &ranking))? {
            // The policy may have changed during the wait.
            policy = self.tenant.current_policy();
            ranking = rank(&policy);
        }
        if ranking.turn.is_some() {
            self.check_tenant(&ranking).map_err(|why| self.report(why, &ranking))?;
        }
        if let Some((limit, time)) = self.hopeless_limit(&ranking, route) {
            drop(permits);
            // Boxed, so that calls that need not wait stay small.
            return Err(Box::pin(self.shed(limit, time, ranking.reporting)).await);
        }
        let limits = policy.call_limits;
        let meters = match origin {
            Origin::TrialStart { processor_time, .. } => {
                Meters::default().and(&processor_time.map(CallMeter::with_processor_time))
            }
            Origin::WarmStart => Meters::default(),
            Origin::Run | Origin::Call | Origin::Instance { .. } | Origin::Request(_) => Meters::current(),
        };
        let own = limits.processor_time.map(CallMeter::with_processor_time);
        let meters = meters.and(outer.iter().flat_map(|outer| outer.meters.all())).and(&own);
        if ranking.turn.is_some() {
            self.account().count_call();
            meters.count_call();
        }
        let deadline = ranking.deadline.or(origin.default_deadline(&limits)).map(Deadline::after);
        Ok(Call {
            context: CallContext::new(self, outer, &permits, meters, deadline.map(|deadline| deadline.at)),
            deadline,
            ranking,
            route,
            attendance: None,
            reuse: policy.reuse,
            fits_pool: MemoryPool::allows(limits.memory, limits.table),
            directories: policy.grant.directories.len() as u64,
            permits,
        })
    }

    /// Waits for the capacity for an instance. `pooled` is for code of the pool. Only a guest with functions of the platform
    /// `calls_others`.
    pub(crate) async fn reserve(
        &self,
        call: &mut Call,
        code: &GuestCode,
        pooled: Option<PoolPermit>,
        calls_others: bool,
    ) -> Result<Capacity, GuestError> {
        let purpose = Purpose::Call { tenant: self.account().number, depth: call.ranking.depth, calls_others };
        let need = need(call, pooled.is_none().then_some(code));
        if let Some(capacity) = free_capacity(self, purpose, need) {
            return Ok(Capacity { pooled, ..capacity });
        }
        let capacity = Box::pin(call.permits.wait_for_capacity(self, call.deadline, purpose, need, pooled)).await;
        capacity.map_err(|why| self.report(why, &call.ranking).error)
    }

    /// The capacity for a start in advance, if the process has plenty.
    pub(crate) fn reserve_warm(&self, call: &Call, code: &GuestCode) -> Option<Capacity> {
        free_capacity(self, Purpose::Warm { tenant: self.account().number }, need(call, Some(code)))
    }

    fn check_tenant(&self, ranking: &Ranking) -> Result<(), Refusal> {
        let account = self.account();
        let running = || if ranking.is_nested { Ok(()) } else { self.tenant.runtime.tenants.check_running(account.id()) };
        account.check_open().and_then(|()| running()).map_err(|why| Refusal::closed(&self.name, why))?;
        account.check_processor_time().map_err(|quota| Refusal::processor_time(&self.name, quota))
    }

    /// The time limit that a new call would miss, and the time that the call has.
    fn hopeless_limit(&self, ranking: &Ranking, route: Route) -> Option<(Limit, Duration)> {
        let limits = TimeLimits { deadline: ranking.deadline, response: ranking.http_response };
        let (_, time) = limits.in_order().next().filter(|_| ranking.shedding != Shedding::Never)?;
        Some((self.placement.refuses(limits, route)?, time))
    }

    async fn shed(&self, limit: Limit, time: Duration, reporting: Reporting) -> Refusal {
        let refusal = Refusal::overload(&self.name, Some(self.account()), limit, reporting);
        metrics::count_refused(&refusal.error);
        at_home(|| tokio::time::sleep(REFUSING.min(time / 10))).await;
        refusal
    }

    fn report(&self, refusal: Refusal, ranking: &Ranking) -> Refusal {
        refusal.report(self.account().label(), &self.name, ranking.reporting)
    }
}

/// What an instance takes of the budget. The memories and stacks of the pool are counted already.
fn need(call: &Call, on_demand: Option<&GuestCode>) -> Amount {
    on_demand.map_or_default(|code| code.component.instance_need()) + Amount::DESCRIPTOR * call.directories
}

impl SharedLimits for Loaded {
    fn guest(&self) -> &Arc<str> {
        &self.name
    }

    fn account(&self) -> &Arc<Account> {
        &self.tenant.state.account
    }

    fn calls(&self) -> &Arc<Turns> {
        &self.tenant.state.calls
    }

    fn slots(&self) -> &Slots {
        &self.tenant.runtime.slots
    }

    fn budget(&self) -> &'static ProcessBudget {
        &BUDGET
    }
}
