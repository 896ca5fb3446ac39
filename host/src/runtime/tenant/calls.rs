//! The calls of a tenant's guests: they wait for their turn, compute within its quotas, and end with it.

use std::pin::Pin;
use std::sync::atomic::{Ordering::SeqCst, fence};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::{BoxFuture, select_all};
use futures_util::task::AtomicWaker;
use tokio::sync::oneshot::Receiver;
use tokio::time::timeout;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::Tenant;
use crate::account::turns::{Permit, Rank, Turns};
use crate::account::{Account, Holding};
use crate::engine::MemoryPool;
use crate::runtime::call::{Call, OccupiedTurn};
use crate::runtime::call_meter::Meters;
use crate::runtime::deadline::{Deadline, wait_on_task};
use crate::runtime::loaded::Loaded;
use crate::runtime::{CallMeter, GuestError, GuestRun};

/// The most calls around a call. It ends a recursion also in a tenant without quotas.
const MAX_DEPTH: usize = 64;

/// How long a turn is kept for an inner call whose caller is not polled.
const COLLECTING: Duration = Duration::from_secs(1);

/// The right of guest code to run, and the parts of the policy that were read when it got that right.
pub(in crate::runtime) struct Turn {
    pub(in crate::runtime) call: Arc<Call>,
    pub(in crate::runtime) deadline: Option<Deadline>,
    pub(in crate::runtime) reuse: u32,
    pub(in crate::runtime) fits_pool: bool,
    /// Each takes a descriptor in each instance.
    pub(in crate::runtime) directories: u64,
    pub(in crate::runtime) occupied: Option<Arc<OccupiedTurn>>,
    /// A request's place in `http_concurrency`. It goes along through each wait, so that the deadline frees it too.
    pub(in crate::runtime) http_place: Option<Permit>,
    /// Lets a removal wait for code that may have no turn of its own.
    _token: Option<TaskTrackerToken>,
}

impl Loaded {
    /// Waits until a call may begin.
    pub(in crate::runtime) fn admit(&self, run: &GuestRun) -> impl Future<Output = Result<Turn, GuestError>> {
        self.admit_instance(run, None, || false)
    }

    /// The same for a request, or for an instance that may hold a lock. `is_holder` is asked only if no turn is free.
    pub(in crate::runtime) async fn admit_instance(
        &self,
        run: &GuestRun,
        http_place: Option<Permit>,
        is_holder: impl FnOnce() -> bool,
    ) -> Result<Turn, GuestError> {
        let (account, turns, guest, outer) = (self.account(), &self.tenant.state.calls, &*self.name, Call::current());
        self.check_depth(outer.as_deref())?;
        let (permit, http_place) = match take_turn(turns, outer.as_deref(), is_holder) {
            Ok(permit) => (permit, http_place),
            // Boxed, so that calls that need not wait stay small.
            Err(places) => Box::pin(self.queue_for_turn(run, places, outer.clone(), http_place)).await?,
        };
        let token = outer.as_ref().map(|_| turns.token());
        // A shutdown lets running calls finish, and they need their inner calls for that.
        let running = || if outer.is_some() { Ok(()) } else { self.tenant.runtime.tenants.check_running(account.id()) };
        account.check_open().and_then(|()| running()).map_err(|why| GuestError::closed(guest, why))?;
        account.check_processor_time().map_err(|quota| GuestError::quota(guest, quota))?;
        account.count_call();
        let turn = Turn { http_place, _token: token, ..self.turn(run, outer, Some(permit), Meters::current()) };
        turn.call.meters.count_call();
        Ok(turn)
    }

    /// The turn of a start in advance, which is no call.
    pub(in crate::runtime) fn background_turn(&self, run: &GuestRun) -> Turn {
        Turn { _token: Some(self.account().cleanup_token()), ..self.turn(run, None, None, Meters::default()) }
    }

    /// The turn of the start that a load tries, which is no call either. `meter` is a further limit.
    pub(in crate::runtime) fn trial_turn(&self, run: &GuestRun, meter: Option<&CallMeter>) -> Result<Turn, GuestError> {
        let outer = Call::current();
        self.check_depth(outer.as_deref())?;
        Ok(Turn { _token: Some(self.account().cleanup_token()), ..self.turn(run, outer, None, Meters::default().and(meter)) })
    }

    /// The time limit that a call would get now.
    pub(in crate::runtime) fn deadline(&self, run: &GuestRun) -> Option<Duration> {
        run.former_limits_over(&self.tenant.current_policy()).deadline
    }

    fn check_depth(&self, outer: Option<&Call>) -> Result<(), GuestError> {
        if outer.is_some_and(|outer| outer.depth() > MAX_DEPTH) {
            return Err(GuestError::TooDeep { guest: self.name.to_string(), max: MAX_DEPTH });
        }
        Ok(())
    }

    fn turn(&self, run: &GuestRun, outer: Option<Arc<Call>>, permit: Option<Permit>, meters: Meters) -> Turn {
        let policy = self.tenant.current_policy();
        let limits = run.former_limits_over(&policy);
        let own = limits.processor_time.map(CallMeter::with_processor_time);
        let meters = meters.and(outer.iter().flat_map(|outer| outer.meters.all())).and(&own);
        let (call, occupied) = Call::begin(self, outer, permit, meters);
        Turn {
            call,
            deadline: limits.deadline.map(Deadline::after),
            reuse: policy.reuse,
            fits_pool: MemoryPool::allows(limits.memory, limits.table),
            directories: policy.grant.directories.len() as u64,
            occupied,
            http_place: None,
            _token: None,
        }
    }

    /// A call that is not polled keeps its turn only until its deadline. A guest's imports are not polled while it computes or pauses,
    /// so an inner call has less time.
    async fn queue_for_turn(
        &self,
        run: &GuestRun,
        places: Vec<Receiver<Permit>>,
        outer: Option<Arc<Call>>,
        http_place: Option<Permit>,
    ) -> Result<(Permit, Option<Permit>), GuestError> {
        let deadline = self.deadline(run).filter(|_| outer.is_none());
        let (this, kept) = (self.clone(), deadline.or(outer.as_ref().map(|_| COLLECTING)));
        let wait = async move { Ok((this.wait_for_turn(places, outer.as_deref()).await?, http_place)) };
        let Some(kept) = kept else { return wait.await };
        let turn = wait_on_task(wait, move || Deadline::after(kept).at);
        turn.await.unwrap_or_else(|| {
            Err(deadline.map_or_else(|| self.without_turn(), |limit| Deadline::after(limit).error(&self.name)))
        })
    }

    fn without_turn(&self) -> GuestError {
        let calls = self.account().quotas().calls.unwrap_or(0);
        GuestError::quota(&self.name, self.account().refusal("calls", format!("{calls} calls"), None))
    }

    async fn wait_for_turn(&self, places: Vec<Receiver<Permit>>, outer: Option<&Call>) -> Result<Permit, GuestError> {
        let (account, guest, turns) = (self.account(), &*self.name, &self.tenant.state.calls);
        let of_others = outer.into_iter().flat_map(Call::occupied_turns).filter(|other| !Arc::ptr_eq(other, turns));
        let _blocked: Vec<_> = of_others.map(Turns::blocked).collect();
        match account.while_open(timeout(account.quotas().wait, select_all(places))).await {
            Ok(Ok((Ok(permit), ..))) => Ok(permit),
            Ok(_) => Err(self.without_turn()),
            Err(why) => Err(GuestError::closed(guest, why)),
        }
    }
}

/// A turn, or the places in the queues from which the call can get one. There is at least one place.
fn take_turn(
    turns: &Arc<Turns>,
    outer: Option<&Call>,
    is_holder: impl FnOnce() -> bool,
) -> Result<Permit, Vec<Receiver<Permit>>> {
    let borrowed = match outer.and_then(|outer| outer.loan_in(turns)).map(|loan| loan.take(Rank::Outer)) {
        Some(Ok(permit)) => return Ok(permit),
        borrowed => borrowed.and_then(Result::err),
    };
    let own = turns.take(if outer.is_some() { Rank::Inner } else { Rank::Outer });
    let own = own.or_else(|place| if is_holder() { turns.take(Rank::Needed) } else { Err(place) });
    own.map_err(|place| borrowed.into_iter().chain([place]).collect())
}

/// Guest code that runs on a tenant's account.
pub(in crate::runtime) struct Charged<R> {
    account: Arc<Account>,
    guest: Arc<str>,
    /// The work, until it has to wait for the first time. Most short calls never do, and so are never shared.
    own: Option<Work<R>>,
    shared: Option<Arc<SharedWork<R>>>,
}

struct Work<R> {
    future: BoxFuture<'static, Result<R, GuestError>>,
    pause: Option<BoxFuture<'static, ()>>,
    /// Dropped after the instance, whose releases are then under way.
    turn: Turn,
}

/// Work that the account can end, even if its caller no longer polls it.
struct SharedWork<R> {
    work: Mutex<Option<Work<R>>>,
    caller: AtomicWaker,
}

impl<R> Charged<R> {
    pub(in crate::runtime) fn new(
        tenant: &Tenant,
        guest: &Arc<str>,
        turn: Turn,
        future: BoxFuture<'static, Result<R, GuestError>>,
    ) -> Self {
        let own = Some(Work { future, pause: None, turn });
        Self { account: Arc::clone(&tenant.state.account), guest: Arc::clone(guest), own, shared: None }
    }
}

impl<R> Work<R> {
    fn poll(&mut self, account: &Arc<Account>, guest: &str, cx: &mut Context<'_>) -> Poll<Result<R, GuestError>> {
        account.check_open().map_err(|why| GuestError::closed(guest, why))?;
        if self.pause.is_none() && account.must_pause() {
            let account = Arc::clone(account);
            self.pause = Some(Box::pin(async move { account.pause().await }));
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        account.check_processor_time().map_err(|quota| GuestError::quota(guest, quota))?;
        let _measured = account.measure();
        self.turn.call.compute(|| self.future.as_mut().poll(cx))?
    }
}

impl<R: 'static> Future for Charged<R> {
    type Output = Result<R, GuestError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { account, guest, own, shared } = &mut *self;
        let polled = match (own.take(), &*shared) {
            (Some(mut work), _) => {
                let polled = work.poll(account, guest, cx);
                if polled.is_pending() {
                    let shared = shared.insert(Arc::new(SharedWork { work: Mutex::new(Some(work)), caller: AtomicWaker::new() }));
                    shared.caller.register(cx.waker());
                    account.hold(shared);
                }
                polled
            }
            (None, Some(shared)) => {
                shared.caller.register(cx.waker());
                let mut work = shared.work.lock().unwrap_or_else(PoisonError::into_inner);
                work.as_mut().map_or(Poll::Pending, |work| work.poll(account, guest, cx))
            }
            (None, None) => Poll::Pending,
        };
        if matches!(polled, Poll::Ready(Ok(_))) {
            return polled;
        }
        // The account may have been closed during the poll. That is then also the cause of a trap.
        fence(SeqCst);
        account.check_open().map_err(|why| GuestError::closed(guest, why))?;
        polled
    }
}

impl<R> Drop for Charged<R> {
    fn drop(&mut self) {
        // The account may have a reference at this moment, and the work must not outlive its caller.
        if let Some(shared) = &self.shared {
            *shared.work.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
    }
}

impl<R> Holding for SharedWork<R> {
    fn close(&self) {
        // Work that is being polled ends at its next epoch.
        if let Ok(mut work) = self.work.try_lock() {
            *work = None;
        }
        self.caller.wake();
    }
}
