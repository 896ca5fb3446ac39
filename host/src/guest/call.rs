//! What every call of a guest does: it takes its share of the quota, and runs on its own task.
//!
//! wasmtime polls the host functions that a guest waits for only while the guest itself does not compute. A call with several steps, such
//! as a command that is sent once a connection is open, would stand still between the steps while the guest computes. By its own clock it
//! would then be late, although the store answered in time. So calls are detached from the guest: [`run_detached`] moves them to a task.
//!
//! All calls of a guest share one task, the [`CallExecutor`]. A task for each call would be most of the cost of a call: a thousand calls
//! would mean a thousand tasks that wake one by one, whereas one task finds many calls answered each time it wakes.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::runtime::{Handle, Id};
use tracing::Instrument as _;
use wasmtime::component::Resource;

use super::convert::Failure;
use super::interface::Caller;
use super::quota::{CallShare, Share};
use super::rights::Granted;
use super::view::BellwetherCtxView;
use crate::account::Account;
use crate::error::{Error, Limit};

/// A resource in the guest's table: the native object, and its share of the quota.
#[derive(Debug)]
pub struct Entry<N> {
    native: Arc<N>,
    share: Share,
}

impl<N> Entry<N> {
    pub(super) fn native(&self) -> &N {
        &self.native
    }

    /// How many resources it counts for.
    pub(super) fn share(&self) -> u64 {
        self.share.amount
    }
}

/// The resource `extension`, which no function of this version creates.
#[derive(Debug)]
pub enum Extension {}

/// What options borrow.
pub type ExtensionEntry = Entry<Extension>;

/// Quota that is reserved for a new resource. It is reserved before the store is asked, so that no lock is acquired for which there is no
/// quota.
#[derive(Debug)]
pub(super) struct Reservation(Share);

/// A call within the quota. It counts as in flight, and keeps the native object of its resource alive, until it is dropped.
pub(super) struct Call<N> {
    pub(super) native: Arc<N>,
    share: CallShare,
    executor: CallExecutor,
}

impl<N: Granted> Call<N> {
    /// Begins a call whose arguments have this many bytes.
    pub(super) fn begin(guest: &mut Caller<'_>, this: &Resource<Entry<N>>, bytes: usize) -> Result<Self, Failure> {
        guest.with(|view| Ok(Self::on(&view, view.shared(this).map_err(Failure::Trap)?, bytes)?))
    }

    /// Begins a call that the guest may also make after its grant was withdrawn, such as the release of a lock.
    pub(super) fn begin_without_grant(guest: &mut Caller<'_>, this: &Resource<Entry<N>>) -> Result<Self, Failure> {
        guest.with(|view| Ok(Self::within_quota(&view, view.shared(this).map_err(Failure::Trap)?, 0)?))
    }

    /// Begins a call that consumes its resource. The resource is removed even if the call is refused.
    pub(super) fn last(guest: &mut Caller<'_>, this: Resource<Entry<N>>, bytes: usize) -> Result<Self, Failure> {
        guest.with(|view| {
            let entry = view.table.delete(this).map_err(|why| Failure::Trap(why.into()))?;
            Ok(Self::on(&view, entry.native, bytes)?)
        })
    }

    /// Begins a call on any native object.
    pub(super) fn on(guest: &BellwetherCtxView<'_>, native: Arc<N>, bytes: usize) -> Result<Self, Error> {
        guest.ctx.check_handle(&*native)?;
        Ok(Self::within_quota(guest, native, bytes)?)
    }

    fn within_quota(guest: &BellwetherCtxView<'_>, native: Arc<N>, bytes: usize) -> Result<Self, Limit> {
        Ok(Self { native, share: guest.ctx.quota.call(bytes)?, executor: guest.ctx.executor.clone() })
    }

    /// [`Call::perform`] for a call that can wait for another holder. It ends when its grant is withdrawn.
    pub(super) async fn perform_waiting<A, F>(
        self,
        guest: &mut Caller<'_>,
        work: impl FnOnce(Arc<N>) -> F + Send + 'static,
    ) -> Result<A, Failure>
    where
        A: Send + 'static,
        F: Future<Output = Result<A, Error>> + Send + 'static,
    {
        let policy = guest.with(|view| view.ctx.rights.followed().cloned());
        self.perform(|native| async move {
            let work = pin!(work(Arc::clone(&native)));
            let Some(policy) = policy else { return work.await };
            let answer = tokio::select! {
                biased;
                answer = work => answer?,
                why = policy.withdrawn(&*native) => return Err(why.into()),
            };
            policy.check(&*native)?;
            Ok(answer)
        })
        .await
    }

    /// Charges renewals that the guest asks for to its tenant. Those of the host are free, but a guest could send these in a loop.
    pub(super) fn charge_renewals(&self, locks: usize) -> Result<(), Error> {
        self.executor.account.as_ref().map_or(Ok(()), |account| account.charge_requests(locks as u64))
    }

    /// Runs the call, which continues while the guest computes. The future is boxed at once, because every async function on the way would
    /// copy it.
    pub(super) fn perform<A, F>(self, work: impl FnOnce(Arc<N>) -> F) -> impl Future<Output = Result<A, Failure>> + Send
    where
        A: Send + 'static,
        F: Future<Output = Result<A, Error>> + Send + 'static,
    {
        let Self { native, share, executor } = self;
        perform_boxed(executor, Some(share), Box::pin(work(native)))
    }
}

/// The part of [`Call::perform`] that is compiled once for each type of answer, and not for each function.
async fn perform_boxed<A: Send + 'static>(
    executor: CallExecutor,
    share: Option<CallShare>,
    work: BoxFuture<'static, Result<A, Error>>,
) -> Result<A, Failure> {
    let pause = || executor.account.iter().for_each(|account| account.pause_shortly());
    pause();
    // The share is returned together with the answer, because the answer uses memory of the host until the guest takes it.
    let work = work.map(|answer| (answer, share));
    let aborted = |why| Failure::Trap(wasmtime::Error::new(why).context("the host aborted a call"));
    let (answer, _share) = run_detached(&executor, work).await.map_err(aborted)?;
    pause();
    Ok(answer?)
}

impl BellwetherCtxView<'_> {
    /// Reserves quota for a resource that counts as `count` resources, at least 1.
    pub(super) fn reserve(&self, count: usize) -> Result<Reservation, Failure> {
        Ok(Reservation(self.ctx.quota.resources(count.max(1))?))
    }

    /// Adds a resource to the guest's table.
    pub(super) fn insert<N: Send + Sync + 'static>(
        &mut self,
        native: N,
        reserved: Reservation,
    ) -> Result<Resource<Entry<N>>, Failure> {
        let entry = Entry { native: Arc::new(native), share: reserved.0 };
        self.table.push(entry).map_err(|why| Failure::Trap(why.into()))
    }

    /// The native object of a resource.
    pub(super) fn native<N: Send + Sync + 'static>(&self, this: &Resource<Entry<N>>) -> wasmtime::Result<&N> {
        Ok(&self.table.get(this)?.native)
    }

    /// The same for a call that waits.
    pub(super) fn shared<N: Send + Sync + 'static>(&self, this: &Resource<Entry<N>>) -> wasmtime::Result<Arc<N>> {
        Ok(Arc::clone(&self.table.get(this)?.native))
    }

    /// Removes a resource that the guest dropped.
    pub(super) fn remove<N: Send + Sync + 'static>(&mut self, this: Resource<Entry<N>>) -> wasmtime::Result<()> {
        self.table.delete(this)?;
        Ok(())
    }
}

/// Why a detached call has no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum CallAborted {
    /// The call panicked.
    #[error("it panicked")]
    Panicked,
    /// The tokio runtime of its task has ended.
    #[error("the tokio runtime it ran on has ended")]
    RuntimeEnded,
}

/// Runs `work` on the executor's task. It runs here instead if its first poll completes it, or if there is no tokio runtime. Dropping the
/// result also drops the work. Box a large future before: it is moved several times.
///
/// # Errors
/// If the work panicked on that task, or its tokio runtime has ended.
async fn run_detached<F>(executor: &CallExecutor, mut work: F) -> Result<F::Output, CallAborted>
where
    F: Future<Output: Send> + Send + Unpin + 'static,
{
    // A call that sends nothing to a server completes in one poll, and a task would be most of its cost.
    let first = std::future::poll_fn(|cx| {
        // Whatever the call starts, such as the renewal of a lock, belongs to that runtime.
        let _home = executor.home.as_ref().map(Handle::enter);
        Poll::Ready(Pin::new(&mut work).poll(cx))
    });
    if let Poll::Ready(answer) = first.await {
        return Ok(answer);
    }
    let work = work.in_current_span();
    match executor.runtime() {
        Some(runtime) => {
            let work = Arc::new(Mutex::new(CallState::Running { work, caller: None, executor: None }));
            let result = CallResult(Arc::clone(&work));
            executor.spawn(CallWork(work), &runtime);
            result.await
        }
        None => Ok(work.await),
    }
}

/// A detached call. The caller and the executor share it, so that a caller that goes away can drop the work itself, at once. The executor
/// would drop it some time later, and code that waits for everything that a guest left behind, such as its guards, would miss it.
enum CallState<F: Future> {
    Running { work: F, caller: Option<Waker>, executor: Option<Waker> },
    Done(Result<F::Output, CallAborted>),
    Taken,
}

/// The caller's side of a detached call.
struct CallResult<F: Future>(Arc<Mutex<CallState<F>>>);

/// The executor's side of a detached call.
struct CallWork<F: Future>(Arc<Mutex<CallState<F>>>);

impl<F: Future> Future for CallResult<F> {
    type Output = Result<F::Output, CallAborted>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = lock(&self.0);
        if let CallState::Running { caller, .. } = &mut *state {
            set_waker(caller, cx);
            return Poll::Pending;
        }
        match std::mem::replace(&mut *state, CallState::Taken) {
            CallState::Done(answer) => Poll::Ready(answer),
            // The only answer has already been returned.
            CallState::Running { .. } | CallState::Taken => Poll::Pending,
        }
    }
}

impl<F: Future> Drop for CallResult<F> {
    fn drop(&mut self) {
        let left = std::mem::replace(&mut *lock(&self.0), CallState::Taken);
        if let CallState::Running { work, executor, .. } = left {
            drop(work);
            // Woken so that it polls the call once more, and then removes it.
            executor.into_iter().for_each(Waker::wake);
        }
    }
}

impl<F: Future + Unpin> Future for CallWork<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut shared = lock(&self.0);
        if let CallState::Running { work, executor, .. } = &mut *shared {
            set_waker(executor, cx);
            // After a panic the work is dropped and never polled again.
            let answer = match catch_unwind(AssertUnwindSafe(|| Pin::new(work).poll(cx))) {
                Ok(Poll::Pending) => return Poll::Pending,
                Ok(Poll::Ready(answer)) => Ok(answer),
                Err(_) => Err(CallAborted::Panicked),
            };
            finish(shared, answer);
        }
        Poll::Ready(())
    }
}

impl<F: Future> Drop for CallWork<F> {
    fn drop(&mut self) {
        let shared = lock(&self.0);
        if matches!(*shared, CallState::Running { .. }) {
            finish(shared, Err(CallAborted::RuntimeEnded));
        }
    }
}

/// Stores the answer and wakes the caller.
fn finish<F: Future>(mut shared: MutexGuard<'_, CallState<F>>, answer: Result<F::Output, CallAborted>) {
    let before = std::mem::replace(&mut *shared, CallState::Done(answer));
    drop(shared);
    if let CallState::Running { caller: Some(caller), .. } = before {
        caller.wake();
    }
}

fn set_waker(waker: &mut Option<Waker>, cx: &Context<'_>) {
    match waker {
        Some(waker) => waker.clone_from(cx.waker()),
        None => *waker = Some(cx.waker().clone()),
    }
}

/// Runs futures on one task, which ends when there are none left. Clones share the task.
#[derive(Debug, Clone, Default)]
pub(super) struct CallExecutor {
    task: Arc<Mutex<Option<ExecutorTask>>>,
    /// Where the task runs; `None`: in the runtime that polls the guest. That can be one with a low priority.
    home: Option<Handle>,
    /// Pays for the processor time of the task. The task never pauses for it, because its calls would be late.
    pub(super) account: Option<Arc<Account>>,
}

/// A task that is running or has ended.
#[derive(Debug, Clone)]
struct ExecutorTask {
    runtime: Id,
    inbox: Arc<Mutex<Inbox>>,
}

/// New futures for the task.
#[derive(Default)]
struct Inbox {
    new: Vec<BoxFuture<'static, ()>>,
    waker: Option<Waker>,
    /// Whether the task has ended.
    closed: bool,
}

impl CallExecutor {
    /// [`Call::perform`] for the common work of several calls. It has no share of the quota, so it has to own those calls.
    pub(super) fn perform<A: Send + 'static>(
        self,
        work: impl Future<Output = A> + Send + 'static,
    ) -> impl Future<Output = Result<A, Failure>> + Send {
        perform_boxed(self, None, Box::pin(work.map(Ok)))
    }

    /// Runs everything in the current tokio runtime, wherever the guest is polled. Without one, as [`CallExecutor::default`].
    pub(super) fn here() -> Self {
        Self { home: Handle::try_current().ok(), ..Self::default() }
    }

    /// Runs everything from now on in the current tokio runtime.
    pub(super) fn move_here(&mut self) {
        self.home = Handle::try_current().ok();
    }

    fn runtime(&self) -> Option<Handle> {
        self.home.clone().or_else(|| Handle::try_current().ok())
    }

    /// Runs a future. It is dropped unfinished if the tokio runtime ends.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        let work: BoxFuture<'static, ()> = Box::pin(work);
        let mut task = lock(&self.task);
        // A future from one runtime must not depend on another runtime, which may no longer be driven.
        let added = match task.as_ref().filter(|task| task.runtime == runtime.id()) {
            Some(task) => task.add(work),
            None => Err(work),
        };
        let Err(work) = added else { return };
        let inbox = Arc::new(Mutex::new(Inbox { new: vec![work], ..Inbox::default() }));
        *task = Some(ExecutorTask { runtime: runtime.id(), inbox: Arc::clone(&inbox) });
        drop(task);
        runtime.spawn(InboxReceiver(inbox).run(self.account.clone()));
    }
}

impl ExecutorTask {
    /// Returns the future if the task has ended.
    fn add(&self, work: BoxFuture<'static, ()>) -> Result<(), BoxFuture<'static, ()>> {
        let mut inbox = lock(&self.inbox);
        if inbox.closed {
            return Err(work);
        }
        inbox.new.push(work);
        let waker = inbox.waker.take();
        drop(inbox);
        waker.into_iter().for_each(Waker::wake);
        Ok(())
    }
}

/// The task's side of an inbox. However the task ends, this closes the inbox and drops the futures in it.
struct InboxReceiver(Arc<Mutex<Inbox>>);

impl InboxReceiver {
    async fn run(self, account: Option<Arc<Account>>) {
        let mut running = FuturesUnordered::new();
        std::future::poll_fn(|cx| {
            let _measured = account.as_deref().and_then(Account::measure);
            self.poll(&mut running, cx)
        })
        .await;
    }

    fn poll(&self, running: &mut FuturesUnordered<BoxFuture<'static, ()>>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            running.extend(lock(&self.0).new.drain(..));
            let next = running.poll_next_unpin(cx);
            let mut inbox = lock(&self.0);
            match next {
                Poll::Ready(Some(())) => {}
                _ if !inbox.new.is_empty() => {}
                Poll::Pending => {
                    inbox.waker = Some(cx.waker().clone());
                    return Poll::Pending;
                }
                Poll::Ready(None) => {
                    inbox.closed = true;
                    return Poll::Ready(());
                }
            }
        }
    }
}

impl Drop for InboxReceiver {
    fn drop(&mut self) {
        let mut inbox = lock(&self.0);
        inbox.closed = true;
        let new = std::mem::take(&mut inbox.new);
        drop(inbox);
        drop(new);
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").field("new", &self.new.len()).field("closed", &self.closed).finish_non_exhaustive()
    }
}

/// Ignores poisoning: after a panic, the data behind these mutexes is either consistent or not used again.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

    use tokio::sync::{mpsc, oneshot};

    use super::*;

    #[tokio::test]
    async fn call_that_is_ready_at_once_needs_no_task() {
        let here = std::thread::current().id();
        assert_eq!(run_detached(&CallExecutor::default(), std::future::ready(std::thread::current().id())).await.unwrap(), here);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn call_continues_while_the_guest_does_not_poll() {
        let (first, second) = (oneshot::channel::<()>(), oneshot::channel());
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let executor = CallExecutor::default();
        let mut work = Box::pin(run_detached(
            &executor,
            Box::pin(async move {
                first.1.await.unwrap();
                sender.send(()).unwrap();
                second.1.await.unwrap()
            }),
        ));
        assert!(futures_util::poll!(work.as_mut()).is_pending());
        first.0.send(()).unwrap();
        receiver.recv().await.unwrap();
        second.0.send(7).unwrap();
        assert_eq!(work.await.unwrap(), 7);
    }

    #[tokio::test]
    async fn call_without_a_caller_is_dropped_at_once() {
        let held = Arc::new(());
        let theirs = Arc::clone(&held);
        let executor = CallExecutor::default();
        let mut work = Box::pin(run_detached(
            &executor,
            Box::pin(async move {
                std::future::pending::<()>().await;
                drop(theirs);
            }),
        ));
        assert!(futures_util::poll!(work.as_mut()).is_pending());
        tokio::task::yield_now().await;
        drop(work);
        assert_eq!(Arc::strong_count(&held), 1);
    }

    #[tokio::test]
    async fn call_result_without_a_caller_is_dropped_at_once() {
        let (go, gone) = oneshot::channel::<()>();
        let held = Arc::new(());
        let theirs = Arc::clone(&held);
        let executor = CallExecutor::default();
        let mut work = Box::pin(run_detached(
            &executor,
            Box::pin(async move {
                gone.await.unwrap();
                theirs
            }),
        ));
        assert!(futures_util::poll!(work.as_mut()).is_pending());
        go.send(()).unwrap();
        tokio::task::yield_now().await;
        assert_eq!(Arc::strong_count(&held), 2);
        drop(work);
        assert_eq!(Arc::strong_count(&held), 1);
    }

    #[tokio::test]
    async fn call_that_panics_is_an_error() {
        let (go, gone) = oneshot::channel::<()>();
        let executor = CallExecutor::default();
        let mut work = Box::pin(run_detached(
            &executor,
            Box::pin(async move {
                gone.await.unwrap();
                panic!("on purpose")
            }),
        ));
        assert!(futures_util::poll!(work.as_mut()).is_pending());
        go.send(()).unwrap();
        let answer: Result<(), CallAborted> = work.await;
        assert_eq!(answer.unwrap_err(), CallAborted::Panicked);
    }

    fn alive() -> usize {
        Handle::current().metrics().num_alive_tasks()
    }

    #[tokio::test]
    async fn executor_runs_a_thousand_futures_on_one_task() {
        let executor = CallExecutor::default();
        for _ in 0..2 {
            let (mut go, mut done) = (Vec::new(), Vec::new());
            for _ in 0..1_000 {
                let ((start, started), (end, ended)) = (oneshot::channel::<()>(), oneshot::channel());
                executor.spawn(
                    async move {
                        started.await.unwrap();
                        end.send(()).unwrap();
                    },
                    &Handle::current(),
                );
                go.push(start);
                done.push(ended);
            }
            tokio::task::yield_now().await;
            assert_eq!(alive(), 1);
            go.into_iter().rev().for_each(|go| go.send(()).unwrap());
            for done in done {
                done.await.unwrap();
            }
            while alive() > 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    #[test]
    fn executor_does_not_depend_on_another_tokio_runtime() {
        let executor = CallExecutor::default();
        let runtime = || tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (first, second) = (runtime(), runtime());
        executor.spawn(std::future::pending(), first.handle());
        let (sender, receiver) = oneshot::channel();
        executor.spawn(async { sender.send(7).unwrap() }, second.handle());
        assert_eq!(second.block_on(receiver), Ok(7), "the first runtime is not driven");
    }

    #[test]
    fn executor_drops_its_futures_with_the_tokio_runtime() {
        let executor = CallExecutor::default();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (begun, kept) = (oneshot::channel::<()>(), oneshot::channel::<()>());
        executor.spawn(
            async move {
                let _begun = begun.0;
                std::future::pending::<()>().await;
            },
            runtime.handle(),
        );
        runtime.block_on(tokio::task::yield_now());
        executor.spawn(
            async move {
                let _kept = kept.0;
            },
            runtime.handle(),
        );
        drop(runtime);
        assert!(begun.1.blocking_recv().is_err() && kept.1.blocking_recv().is_err());
    }
}
