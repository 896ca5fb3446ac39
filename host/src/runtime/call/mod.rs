//! Takes a call of a guest from its admission to its result. Programs, plugins and HTTP handlers all take these steps:
//!
//! 1. [`Loaded::admit`] waits until the call may begin. The deadline begins then. [`admission`] has the order of the limits.
//! 2. [`Loaded::reserve`] waits until the process has the capacity for an instance. A call skips this if it finds an instance.
//! 3. [`Loaded::run`] runs the guest within the tenant's quotas. The [scheduler](super::cpu::scheduler) orders the calls that compute.
//!
//! A [`Call`] owns all its [`Permits`]. Its caller can stop polling at any point, and others must not wait for these permits then. So
//! the deadline and the removal of the tenant close a call from outside: by [`permits`] in a queue, and by [`supervisor`] later.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tracing::{Instrument as _, Span};

use self::context::CallContext;
use self::permits::Permits;
use self::ranking::{Ranking, Shedding};
use self::refusal::Refusal;
use self::supervisor::{Deadline, Returned, Supervisor};
use super::cpu::route::Route;
use super::cpu::scheduler::{Attendance, Refuse, TimeLimits, Treatment};
use super::cpu::threads::Run;
use super::loaded::Loaded;
use super::{GuestError, metrics};
use crate::account::Account;
use crate::lock::overload::call::TimedCall as _;
use crate::spans;

mod admission;
pub mod call_macro;
pub(super) mod capacity;
pub(super) mod context;
pub(super) mod meter;
mod permits;
pub(super) mod ranking;
pub(super) mod refusal;
pub(super) mod relay;
#[cfg(test)]
mod simulation;
pub(super) mod supervisor;

/// The most hosts that the log names for a missed deadline.
const NAMED_UPSTREAMS: usize = 5;

/// The right of guest code to run, and the parts of the policy that were read when it got that right.
pub(crate) struct Call {
    pub(super) context: Arc<CallContext>,
    deadline: Option<Deadline>,
    ranking: Ranking,
    route: Route,
    /// The client, if the call is an HTTP request.
    pub(super) attendance: Option<Arc<Attendance>>,
    pub(super) reuse: u32,
    pub(super) fits_pool: bool,
    /// Each takes a descriptor in each instance.
    directories: u64,
    permits: Permits,
}

/// What a call does with its instance. It owns that instance.
type Work<R> = BoxFuture<'static, Result<R, GuestError>>;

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

    fn drive<R: Send + 'static>(&self, span: Span, mut call: Call, work: Work<R>) -> impl Future<Output = Result<R, GuestError>> {
        let (deadline, is_measured) = (call.deadline, !call.context.meters.is_empty());
        let Ranking { is_awaited, holds_locks, shedding, http_response, reporting, .. } = call.ranking;
        let ranked = call.ranking.deadline.and(deadline);
        let limits = TimeLimits { deadline: ranked.map(|it| it.at), response: http_response.map(|it| Deadline::after(it).at) };
        let earlier = limits.in_order().next().filter(|_| shedding == Shedding::UntilItRuns);
        let refusal = earlier.map(|(limit, _)| -> Refuse<_> {
            Box::new(move |account, guest| Err(Refusal::overload(guest, account, limit, reporting).error))
        });
        let (attendance, route) = (call.attendance.take(), call.route);
        let treatment = Treatment { limits, attendance, route, is_awaited, may_hold_locks: holds_locks, refusal };
        let running = RunningCall { work, call, account: Arc::clone(self.account()), has_begun: false }.instrument(span);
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
    has_begun: bool,
}

/// Only the log can name the open requests: the caller can get its error before or after the instance ends.
impl<R> Drop for RunningCall<R> {
    fn drop(&mut self) {
        self.call.context.report_end(false);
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
    type Output = Result<Returned<R>, GuestError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { work, call: Call { context, .. }, account, has_begun } = self.get_mut();
        let check_open = || account.check_open().map_err(|why| GuestError::closed(context.caller.guest(), why));
        check_open()?;
        let spent = |quota| GuestError::quota(context.caller.guest(), quota).with_call_begun(*has_begun);
        account.check_processor_time().map_err(spent)?;
        *has_begun = true;
        let _measured = account.measure();
        // A removal during the poll is also the cause of a trap.
        let end = context.compute(|| work.as_mut().poll(cx))?.map_err(|why| check_open().err().unwrap_or(why));
        end.map_ok(|value| {
            context.report_end(true);
            Returned { value, was_open: account.check_open().is_ok() }
        })
    }
}
