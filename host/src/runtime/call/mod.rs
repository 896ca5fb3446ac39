//! Takes a call of a guest from its admission to its result. Programs, plugins and HTTP handlers all take these steps:
//!
//! 1. [`Loaded::admit`] waits for a *turn*, the permit of the tenant's quota `calls`. The deadline begins then. An HTTP request
//!    brings its permit of `http_concurrency` along. A call is refused here if its guest is overloaded.
//! 2. [`Loaded::reserve`] waits until the process has the capacity for an instance. A call skips this if it finds an instance.
//! 3. [`Loaded::run`] runs the guest within the tenant's quotas. The [`scheduler`] orders the calls that compute.
//!
//! A [`Call`] owns all its [`Permits`]. Its caller can stop polling at any point, and others must not wait for these permits then. So
//! the deadline and the removal of the tenant close a call from outside: by [`Permits::wait`] in a queue, and by [`supervisor`] later.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tracing::{Instrument as _, Span};

use self::compute_threads::{Run, at_home};
use self::context::CallContext;
use self::meter::Meters;
use self::permits::Permits;
use self::scheduler::Treatment;
use self::supervisor::{Deadline, Supervisor};
use super::instance::Capacity;
use super::load::Loaded;
use super::load::code::GuestCode;
use super::{CallMeter, GuestError, GuestRun, metrics};
use crate::account::Account;
use crate::engine::budget::{Amount, BUDGET, Purpose};
use crate::engine::{MemoryPool, PoolPermit};
use crate::spans;

pub mod call_macro;
pub(super) mod compute_threads;
pub(super) mod context;
pub(super) mod meter;
pub(super) mod permits;
pub(super) mod relay;
pub(super) mod scheduler;
pub(super) mod supervisor;

/// The most calls around a call. It ends a recursion also in a tenant without quotas.
const MAX_DEPTH: usize = 64;

/// How long a refusal for overload takes. Callers that try again without a pause would otherwise keep the threads that serve everybody
/// busy, and these come before all guests that compute.
const REFUSING: Duration = Duration::from_millis(100);

/// The most hosts that the log names for a missed deadline.
const NAMED_UPSTREAMS: usize = 5;

/// The right of guest code to run, and the parts of the policy that were read when it got that right.
pub(crate) struct Call {
    context: Arc<CallContext>,
    pub(super) deadline: Option<Deadline>,
    pub(super) reuse: u32,
    pub(super) fits_pool: bool,
    /// Whether its instance has to outlive a refusal. Overload can then refuse it only in its admission.
    pub(super) keeps_instance: bool,
    /// Whether that instance has a lock or a claim from an earlier call.
    pub(super) holds_locks: bool,
    /// Each takes a descriptor in each instance.
    directories: u64,
    permits: Permits,
}

/// What a call does with its instance. It owns that instance.
type Work<R> = BoxFuture<'static, Result<R, GuestError>>;

/// Step 1: admission.
impl Loaded {
    /// Waits until a call may begin.
    pub(super) fn admit(&self, run: &GuestRun) -> impl Future<Output = Result<Call, GuestError>> {
        self.admit_with(run, Permits::default(), || false)
    }

    /// The same for a request, or for an instance that may hold a lock. `is_holder` is asked only if no turn is free, or in overload.
    pub(super) async fn admit_with(
        &self,
        run: &GuestRun,
        mut permits: Permits,
        is_holder: impl Fn() -> bool,
    ) -> Result<Call, GuestError> {
        let (account, turns, outer) = (self.account(), &self.tenant.state.calls, self.outer_call()?);
        let turn = match permits::take_turn(turns, outer.as_deref(), &is_holder) {
            Ok(turn) => turn,
            // Boxed here and below, so that calls that need not wait stay small.
            Err(queues) => Box::pin(permits.wait_for_turn(self, run, queues, outer.clone())).await?,
        };
        permits.occupy(turn, turns, outer.as_deref());
        // A shutdown lets running calls finish, and they need their inner calls for that.
        let running = || if outer.is_some() { Ok(()) } else { self.tenant.runtime.tenants.check_running(account.id()) };
        account.check_open().and_then(|()| running()).map_err(|why| self.closed(why))?;
        account.check_processor_time().map_err(|quota| GuestError::quota(&self.name, quota))?;
        if outer.is_none()
            && let Some(limit) = self.hopeless_deadline(run)
            && !is_holder()
        {
            drop(permits);
            return Err(Box::pin(self.refuse(limit)).await);
        }
        account.count_call();
        let call = self.begin(run, outer, permits, Meters::current());
        call.context.meters.count_call();
        Ok(call)
    }

    /// The time limit of a new call, if that call would start too late.
    fn hopeless_deadline(&self, run: &GuestRun) -> Option<Duration> {
        self.placement.would_queue().then(|| self.deadline(run))?.filter(|limit| self.placement.queue.refuses(*limit))
    }

    async fn refuse(&self, limit: Duration) -> GuestError {
        let why = self.placement.queue.refusal();
        metrics::count_refused(&why);
        at_home(|| tokio::time::sleep(REFUSING.min(limit / 10))).await;
        why
    }

    /// Admits a trial start or a start in advance, which needs no turn. `meter` is a further limit.
    pub(super) fn admit_start(&self, run: &GuestRun, outer: Option<Arc<CallContext>>, meter: Option<&CallMeter>) -> Call {
        self.begin(run, outer, Permits::without_turn(self.account()), Meters::default().and(meter))
    }

    /// The call that this thread works for, if it may have another one inside it.
    pub(super) fn outer_call(&self) -> Result<Option<Arc<CallContext>>, GuestError> {
        match CallContext::current() {
            Some(outer) if outer.depth() > MAX_DEPTH => Err(GuestError::TooDeep { guest: self.name.to_string(), max: MAX_DEPTH }),
            outer => Ok(outer),
        }
    }

    fn begin(&self, run: &GuestRun, outer: Option<Arc<CallContext>>, permits: Permits, meters: Meters) -> Call {
        let policy = self.tenant.current_policy();
        let limits = run.former_limits_over(&policy);
        let own = limits.processor_time.map(CallMeter::with_processor_time);
        let meters = meters.and(outer.iter().flat_map(|outer| outer.meters.all())).and(&own);
        Call {
            context: CallContext::new(self, outer, &permits, meters),
            deadline: limits.deadline.map(Deadline::after),
            reuse: policy.reuse,
            fits_pool: MemoryPool::allows(limits.memory, limits.table),
            keeps_instance: false,
            holds_locks: false,
            directories: policy.grant.directories.len() as u64,
            permits,
        }
    }
}

/// Step 2: the capacity for an instance.
impl Loaded {
    /// `pooled` is for code of the pool. Only a guest with functions of the platform `calls_others`.
    pub(super) async fn reserve(
        &self,
        call: &mut Call,
        code: &GuestCode,
        pooled: Option<PoolPermit>,
        calls_others: bool,
    ) -> Result<Capacity, GuestError> {
        let purpose = Purpose::Call { tenant: self.account().number, depth: call.context.depth() as u64 - 1, calls_others };
        let need = need(call, pooled.is_none().then_some(code));
        match self.free_capacity(purpose, need) {
            Some(capacity) => Ok(Capacity { pooled, ..capacity }),
            None => Box::pin(call.permits.wait_for_capacity(self, call.deadline, purpose, need, pooled)).await,
        }
    }

    /// The same for a start in advance, if there is plenty.
    pub(super) fn reserve_warm(&self, call: &Call, code: &GuestCode) -> Option<Capacity> {
        self.free_capacity(Purpose::Warm { tenant: self.account().number }, need(call, Some(code)))
    }

    fn free_capacity(&self, purpose: Purpose, need: Amount) -> Option<Capacity> {
        Some(Capacity { _slot: self.tenant.runtime.slots.try_take()?, share: BUDGET.try_draw(purpose, need).ok()?, pooled: None })
    }
}

/// What an instance takes of the budget. The memories and stacks of the pool are counted already.
fn need(call: &Call, on_demand: Option<&GuestCode>) -> Amount {
    on_demand.map(|code| code.component.instance_need()).unwrap_or_default() + Amount::DESCRIPTOR * call.directories
}

/// Step 3: the run.
impl Loaded {
    /// Runs guest code until it returns, or until its deadline. While it computes, it is kept away from the threads that serve everybody.
    pub(super) fn run<R: Send + 'static>(&self, call: Call, work: Work<R>) -> impl Future<Output = Result<R, GuestError>> {
        self.run_in(self.span(), call, work)
    }

    /// The same for a caller that has more to record in the [`Loaded::span`].
    pub(super) fn run_in<R: Send + 'static>(
        &self,
        span: Span,
        call: Call,
        work: Work<R>,
    ) -> impl Future<Output = Result<R, GuestError>> {
        let step = spans::RunningStep::of(&span);
        metrics::counted(self.drive(span, call, work)).inspect(move |end| step.end(end))
    }

    /// The same for what metrics do not count as a run, such as a start in advance.
    pub(super) fn run_uncounted<R: Send + 'static>(
        &self,
        call: Call,
        work: Work<R>,
    ) -> impl Future<Output = Result<R, GuestError>> {
        let span = self.span();
        self.drive(span.clone(), call, work).inspect(move |end| spans::record(&span, end))
    }

    fn drive<R: Send + 'static>(&self, span: Span, call: Call, work: Work<R>) -> impl Future<Output = Result<R, GuestError>> {
        let (deadline, is_measured) = (call.deadline, !call.context.meters.is_empty());
        let is_awaited = call.context.depth() > 1 || call.permits.turn.is_none();
        let treatment = Treatment {
            deadline: deadline.map(|deadline| deadline.at),
            is_awaited,
            may_hold_locks: call.holds_locks,
            refusal: if is_awaited || call.keeps_instance { None } else { Some(Err) },
        };
        let running = RunningCall { work, call, account: Arc::clone(self.account()) }.instrument(span);
        let run = Run::new(Box::pin(running), treatment, Arc::clone(&self.placement), self.tenant.runtime.ending_guests.clone());
        Supervisor { guest: &self.name, deadline, account: Some(self.account()), is_measured }.watch(run)
    }
}

/// A call with its instance, which computes on its tenant's account. Dropping this frees all that the call has.
struct RunningCall<R> {
    work: Work<R>,
    /// Dropped after the instance, whose releases are then under way.
    call: Call,
    account: Arc<Account>,
}

/// The instance still has its requests at this time. [`GuestError::Deadline`] has no room for them, because programs name all its
/// fields.
impl<R> Drop for RunningCall<R> {
    fn drop(&mut self) {
        let mut upstreams = self.call.context.upstreams.members();
        if !upstreams.is_empty() && self.call.deadline.is_some_and(Deadline::has_passed) {
            upstreams.sort_unstable();
            upstreams.dedup();
            upstreams.truncate(NAMED_UPSTREAMS);
            tracing::warn!(
                tenant = self.account.label(),
                guest = self.call.context.caller.guest(),
                "a call has missed its deadline with an open request to {}",
                upstreams.join(" and ")
            );
        }
    }
}

impl<R> Future for RunningCall<R> {
    type Output = Result<R, GuestError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { work, call: Call { context, .. }, account } = self.get_mut();
        let check_open = || account.check_open().map_err(|why| GuestError::closed(context.caller.guest(), why));
        check_open()?;
        account.check_processor_time().map_err(|quota| GuestError::quota(context.caller.guest(), quota))?;
        let _measured = account.measure();
        // A removal during the poll is also the cause of a trap.
        context.compute(|| work.as_mut().poll(cx))?.map_err(|why| check_open().err().unwrap_or(why))
    }
}
