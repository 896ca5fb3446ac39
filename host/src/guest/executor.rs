//! Keeps the calls of a guest going while the guest is not polled.
//!
//! wasmtime does not poll host functions while the guest computes. Nor is a guest polled while its tenant pauses, or while its caller
//! does something else. A call with several steps would stand still between them, and keep others waiting.
//!
//! So a call that lasts longer than an epoch is *detached*: it moves to a task. Shorter calls are awaited in place, because waking a
//! second task would cost as much as the call.
//!
//! All calls of a guest share one task, the [`CallExecutor`]. A task for each call would be most of the cost of a call: a thousand calls
//! would mean a thousand tasks that wake one by one, whereas one task finds many calls answered each time it wakes.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Waker};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::runtime::{Handle, Id};
use tracing::Instrument as _;

use super::convert::Failure;
use super::quota::CallShare;
use crate::account::Account;
use crate::engine::{EpochTicker, ShortWork};
use crate::error::Error;
use crate::util::lock;

/// Why a call has no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum CallAborted {
    #[error("it panicked")]
    Panicked,
    #[error("the tokio runtime it ran on has ended")]
    RuntimeEnded,
}

/// Runs `work` here, and on the executor's task once it is detached. Dropping the
/// result also drops the work. Box a large future before: it is moved several times.
///
/// # Errors
/// If the work panicked after its first poll, or the task's tokio runtime has ended.
async fn run_call<F>(executor: &CallExecutor, mut work: F) -> Result<F::Output, CallAborted>
where
    F: Future<Output: Send> + Send + Unpin + 'static,
{
    // A call that sends nothing to a server completes in one poll, and a task would be most of its cost.
    let first = std::future::poll_fn(|cx| {
        // Whatever the call starts, such as the renewal of a lock, belongs to that runtime.
        let _home = executor.distant_home().map(Handle::enter);
        Poll::Ready(Pin::new(&mut work).poll(cx))
    });
    if let Poll::Ready(answer) = first.await {
        return Ok(answer);
    }
    let mut executor = executor.clone();
    if executor.0.home.is_none() {
        executor.move_here();
    }
    let state = Mutex::new(CallState::Running { work: work.in_current_span(), caller: None, executor: None });
    let call = Arc::new(SharedCall { state, is_detached: AtomicBool::new(false), executor });
    match &call.executor.0.ticker {
        Some(ticker) => ticker.watch(Arc::downgrade(&call) as Weak<dyn ShortWork>),
        None => call.detach(),
    }
    CallResult(call).await
}

/// A call that has to wait. The caller and the executor share it, so that a caller that goes away can drop the work itself, at once. The executor
/// would drop it some time later, and code that waits for everything that a guest left behind, such as its guards, would miss it.
struct SharedCall<F: Future> {
    state: Mutex<CallState<F>>,
    is_detached: AtomicBool,
    executor: CallExecutor,
}

impl<F: Future<Output: Send> + Send + Unpin + 'static> SharedCall<F> {
    fn detach(self: &Arc<Self>) {
        let ExecutorParts { task, home, account, .. } = &*self.executor.0;
        if let Some(home) = home
            && !self.is_detached.swap(true, SeqCst)
        {
            task.spawn(Box::pin(CallWork(Arc::clone(self))), home, account.as_ref());
        }
    }
}

impl<F: Future<Output: Send> + Send + Unpin + 'static> ShortWork for SharedCall<F> {
    fn has_lasted(self: Arc<Self>) {
        self.detach();
    }
}

enum CallState<F: Future> {
    Running { work: F, caller: Option<Waker>, executor: Option<Waker> },
    Done(Result<F::Output, CallAborted>),
    Taken,
}

/// The caller's side of a call.
struct CallResult<F: Future>(Arc<SharedCall<F>>);

/// The executor's side of a detached call.
struct CallWork<F: Future>(Arc<SharedCall<F>>);

impl<F: Future<Output: Send> + Send + Unpin + 'static> Future for CallResult<F> {
    type Output = Result<F::Output, CallAborted>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if self.0.executor.distant_home().is_some() {
            self.0.detach();
        }
        let mut state = lock(&self.0.state);
        if let CallState::Running { work, caller, .. } = &mut *state {
            // Without a waker of the caller, the first poll has only just ended.
            let is_due = caller.is_some() && !self.0.is_detached.load(SeqCst);
            set_waker(caller, cx);
            let answer = if is_due { std::task::ready!(poll_work(work, cx)) } else { return Poll::Pending };
            *state = CallState::Done(answer);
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
        let left = std::mem::replace(&mut *lock(&self.0.state), CallState::Taken);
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
        let mut shared = lock(&self.0.state);
        if let CallState::Running { work, executor, .. } = &mut *shared {
            set_waker(executor, cx);
            let answer = std::task::ready!(poll_work(work, cx));
            finish(shared, answer);
        }
        Poll::Ready(())
    }
}

impl<F: Future> Drop for CallWork<F> {
    fn drop(&mut self) {
        let shared = lock(&self.0.state);
        if matches!(*shared, CallState::Running { .. }) {
            finish(shared, Err(CallAborted::RuntimeEnded));
        }
    }
}

/// After a panic the work has to be dropped.
fn poll_work<F: Future + Unpin>(work: &mut F, cx: &mut Context<'_>) -> Poll<Result<F::Output, CallAborted>> {
    catch_unwind(AssertUnwindSafe(|| Pin::new(work).poll(cx).map(Ok))).unwrap_or(Poll::Ready(Err(CallAborted::Panicked)))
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
pub(super) struct CallExecutor(Arc<ExecutorParts>);

/// Behind one pointer of the instance, so that a call writes to no count that other threads use.
#[derive(Debug, Clone, Default)]
pub(super) struct ExecutorParts {
    task: Arc<TaskPlace>,
    /// Detaches the calls that last. Without it, all calls that wait are detached.
    pub(super) ticker: Option<Arc<EpochTicker>>,
    /// Where the task runs; `None`: in the runtime that polls the guest. That can be one with a low priority.
    home: Option<Handle>,
    /// Pays for the processor time of the task. The task never pauses for it, because its calls would be late.
    pub(super) account: Option<Arc<Account>>,
}

/// The last task of an executor.
#[derive(Debug, Default)]
struct TaskPlace(Mutex<Option<ExecutorTask>>);

/// A task that is running or has ended.
#[derive(Debug)]
struct ExecutorTask {
    runtime: Id,
    inbox: Arc<Mutex<Inbox>>,
}

/// New futures for the task.
#[derive(Default, derive_more::Debug)]
#[debug("Inbox(new: {:?}, closed: {closed:?})", self.new.len())]
struct Inbox {
    new: Vec<BoxFuture<'static, ()>>,
    waker: Option<Waker>,
    /// Whether the task has ended.
    closed: bool,
}

impl CallExecutor {
    /// The part of [`Call::perform`](super::call::Call::perform) that is compiled once for each type of answer, and not for each function.
    /// The common work of several calls has no `share`, so its caller has to keep theirs.
    pub(super) async fn perform<A: Send + 'static>(
        self,
        share: Option<CallShare>,
        work: BoxFuture<'static, Result<A, Error>>,
    ) -> Result<A, Failure> {
        let pause = || self.account().iter().for_each(|account| account.pause_shortly());
        pause();
        // The share is returned together with the answer, because the answer uses memory of the host until the guest takes it.
        let work = work.map(|answer| (answer, share));
        let aborted = |why| Failure::Trap(wasmtime::Error::new(why).context("the host aborted a call"));
        let (answer, _share) = run_call(&self, work).await.map_err(aborted)?;
        pause();
        Ok(answer?)
    }

    /// Runs everything in the current tokio runtime, wherever the guest is polled. Without one, as [`CallExecutor::default`].
    pub(super) fn here() -> Self {
        Self(Arc::new(ExecutorParts { home: Handle::try_current().ok(), ..ExecutorParts::default() }))
    }

    /// Runs everything from now on in the current tokio runtime.
    pub(super) fn move_here(&mut self) {
        self.parts().home = Handle::try_current().ok();
    }

    /// For changes, which apply to later calls.
    pub(super) fn parts(&mut self) -> &mut ExecutorParts {
        Arc::make_mut(&mut self.0)
    }

    pub(super) fn account(&self) -> Option<&Arc<Account>> {
        self.0.account.as_ref()
    }

    /// Its tokio runtime, if this thread is in another one. A guest that computes has moved to threads with a low priority.
    fn distant_home(&self) -> Option<&Handle> {
        self.0.home.as_ref().filter(|home| !Handle::try_current().is_ok_and(|here| here.id() == home.id()))
    }
}

impl TaskPlace {
    /// Runs a future. It is dropped unfinished if the tokio runtime ends.
    fn spawn(&self, work: BoxFuture<'static, ()>, runtime: &Handle, account: Option<&Arc<Account>>) {
        let mut task = lock(&self.0);
        // A future from one runtime must not depend on another runtime, which may no longer be driven.
        if let Some(task) = task.as_ref().filter(|task| task.runtime == runtime.id())
            && let mut inbox = lock(&task.inbox)
            && !inbox.closed
        {
            inbox.new.push(work);
            let waker = inbox.waker.take();
            drop(inbox);
            waker.into_iter().for_each(Waker::wake);
            return;
        }
        let inbox = Arc::new(Mutex::new(Inbox { new: vec![work], ..Inbox::default() }));
        *task = Some(ExecutorTask { runtime: runtime.id(), inbox: Arc::clone(&inbox) });
        drop(task);
        runtime.spawn(InboxReceiver(inbox).run(account.cloned()));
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

    use tokio::sync::{mpsc, oneshot};

    use super::*;

    impl CallExecutor {
        fn spawn(&self, work: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
            self.0.task.spawn(Box::pin(work), runtime, None);
        }
    }

    fn boxed_call<T: Send + 'static>(
        executor: &CallExecutor,
        work: impl Future<Output = T> + Send + 'static,
    ) -> futures_util::future::LocalBoxFuture<'_, Result<T, CallAborted>> {
        Box::pin(run_call(executor, Box::pin(work)))
    }

    #[tokio::test]
    async fn call_that_is_ready_at_once_needs_no_task() {
        let here = std::thread::current().id();
        assert_eq!(run_call(&CallExecutor::default(), std::future::ready(std::thread::current().id())).await.unwrap(), here);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn call_continues_while_the_guest_does_not_poll() {
        let (first, second) = (oneshot::channel::<()>(), oneshot::channel());
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let executor = CallExecutor::default();
        let mut work = boxed_call(&executor, async move {
            first.1.await.unwrap();
            sender.send(()).unwrap();
            second.1.await.unwrap()
        });
        assert!(futures_util::poll!(work.as_mut()).is_pending());
        first.0.send(()).unwrap();
        receiver.recv().await.unwrap();
        second.0.send(7).unwrap();
        assert_eq!(work.await.unwrap(), 7);
    }

    #[tokio::test]
    async fn call_is_awaited_in_place_until_it_has_lasted() {
        let mut executor = CallExecutor::here();
        executor.parts().ticker = Some(Arc::new(EpochTicker::start("ticker", Vec::new()).unwrap()));
        let task = || Box::pin(tokio::task::yield_now().map(|()| tokio::task::try_id()));
        let mut in_place = 0;
        for _ in 0..100 {
            in_place += u32::from(run_call(&executor, task()).await.unwrap().is_none());
        }
        assert!(in_place > 50, "{in_place}");

        let (done, is_done) = oneshot::channel();
        let mut unpolled = Box::pin(run_call(&executor, task().map(|task| done.send(task))));
        assert!(futures_util::poll!(unpolled.as_mut()).is_pending());
        assert!(is_done.await.unwrap().is_some());
        unpolled.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn call_without_a_caller_is_dropped_at_once() {
        let held = Arc::new(());
        let theirs = Arc::clone(&held);
        let executor = CallExecutor::default();
        let mut work = boxed_call(&executor, async move {
            std::future::pending::<()>().await;
            drop(theirs);
        });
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
        let mut work = boxed_call(&executor, async move {
            gone.await.unwrap();
            theirs
        });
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
        let mut work = boxed_call(&executor, async move {
            gone.await.unwrap();
            panic!("on purpose")
        });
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
