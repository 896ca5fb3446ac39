//! The calls of a tenant's guests: they wait for their turn, compute within its quotas, and end with it.

use std::pin::Pin;
use std::sync::atomic::{Ordering::SeqCst, fence};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::Tenant;
use crate::account::{Account, Holding, TenantQuotas, Turns};
use crate::runtime::GuestError;

/// The running calls of a tenant.
pub(in crate::runtime) struct Calls {
    turns: Turns,
    running: TaskTracker,
}

/// A call counts as running until this is dropped.
pub(in crate::runtime) struct Turn {
    _permit: Option<OwnedSemaphorePermit>,
    _token: TaskTrackerToken,
}

impl Calls {
    pub(super) fn new(quotas: &TenantQuotas) -> Self {
        Self { turns: Turns::new(quotas.calls.unwrap_or(usize::MAX)), running: TaskTracker::new() }
    }

    pub(super) fn set_quotas(&self, quotas: &TenantQuotas) {
        self.turns.resize(quotas.calls.unwrap_or(usize::MAX));
    }

    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    pub(super) async fn ended(&self) {
        // Not sooner: a closed tracker notifies after each call.
        self.running.close();
        self.running.wait().await;
    }
}

impl Tenant {
    /// Waits until a call of this guest may begin.
    pub(in crate::runtime) async fn admit(&self, guest: &str) -> Result<Turn, GuestError> {
        let account = &self.state.account;
        let permit = match self.state.calls.turns.take().now_or_never() {
            Some(permit) => permit,
            // Boxed, so that calls that need not wait stay small.
            None => Some(Box::pin(wait_for_turn(account, &self.state.calls.turns, guest)).await?),
        };
        let turn = Turn { _permit: permit, _token: self.state.calls.running.token() };
        let open = account.check_open().and_then(|()| self.runtime.tenants.check_running(account.id()));
        open.map_err(|why| GuestError::closed(guest, why))?;
        account.check_processor_time().map_err(|quota| GuestError::quota(guest, quota))?;
        account.count_call();
        Ok(turn)
    }

    /// The turn of a start in advance, which is no call.
    pub(in crate::runtime) fn background_turn(&self) -> Turn {
        Turn { _permit: None, _token: self.state.account.cleanup_token() }
    }
}

async fn wait_for_turn(account: &Account, turns: &Turns, guest: &str) -> Result<OwnedSemaphorePermit, GuestError> {
    let TenantQuotas { calls, wait, .. } = account.quotas();
    match account.while_open(timeout(wait, turns.take())).await {
        Ok(Ok(Some(permit))) => Ok(permit),
        Ok(_) => Err(GuestError::quota(guest, account.refusal("calls", format!("{} calls", calls.unwrap_or(0)), None))),
        Err(why) => Err(GuestError::closed(guest, why)),
    }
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
    _turn: Turn,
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
        let own = Some(Work { future, pause: None, _turn: turn });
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
        self.future.as_mut().poll(cx)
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
