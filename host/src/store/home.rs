//! Decides which tokio runtime runs the tasks that all callers of a store depend on, such as the drivers of its connections.
//!
//! A caller can only rely on its own runtime, because any other may end or idle. So the *home* of these tasks is the runtime of the
//! callers while they have only one, and their requests need no second thread. If that runtime has ended, the next caller's takes
//! its place. Once callers come from two runtimes that both exist, the tasks move to the *shared thread* for good. They also move
//! if a runtime idles with a write that others wait for. That is not the thread for renewals, which must not wait for large values.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard};
use std::task::Poll;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::runtime::{Handle, Id, RuntimeFlavor};
use tokio::task::unconstrained;

use super::renewal_thread;
use crate::util::lock;
use crate::util::migrating_task::{self, MigratingTask};
use crate::util::weak_set::WeakSet;

static SHARED_THREAD: OnceLock<Option<Handle>> = OnceLock::new();

/// The runtime of the threads for guests. They work for the callers, so they do not count as a second runtime.
pub(crate) static GUEST_THREADS: OnceLock<Id> = OnceLock::new();

/// The home of some tasks. Clones share it.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("Home")]
pub(crate) struct Home(Arc<Inner>);

#[derive(Default)]
struct Inner {
    /// The first caller's runtime. Its calls never move anything, so they need no lock.
    first: OnceLock<Id>,
    runtime: RwLock<Option<Handle>>,
    /// The tasks on a runtime of callers.
    tasks: WeakSet<Work>,
}

/// The work of a task, which can be taken from a runtime that does not run.
type Work = Mutex<Option<BoxFuture<'static, ()>>>;

impl Home {
    /// Makes sure that the tasks run for the caller. It has to come before the caller looks at what they have done.
    pub(crate) fn enter(&self) {
        let Ok(caller) = Handle::try_current() else { return };
        let id = caller.id();
        let serves = |home: &Handle| home.id() == id || is_lasting(home.id());
        if self.0.first.get() == Some(&id) || works_for_callers(id) || self.read().as_ref().is_some_and(serves) {
            return;
        }
        let mut home = self.0.runtime.write().unwrap_or_else(PoisonError::into_inner);
        match &*home {
            Some(present) if serves(present) => {}
            Some(present) if !has_ended(present) => self.move_to_shared_thread(&mut home),
            _ => {
                *home = Some(caller);
                self.0.first.get_or_init(|| id);
            }
        }
    }

    /// Makes sure that the tasks run although no caller does.
    #[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only a store on Redis has tasks of its own"))]
    pub(crate) fn leave_idle_runtime(&self) {
        let mut home = self.0.runtime.write().unwrap_or_else(PoisonError::into_inner);
        if home.as_ref().is_some_and(|present| may_idle(present) && !has_ended(present)) {
            self.move_to_shared_thread(&mut home);
        }
    }

    fn move_to_shared_thread(&self, home: &mut Option<Handle>) {
        let Some(shared) = shared_thread() else { return };
        *home = Some(shared.clone());
        let tasks = self.0.tasks.members();
        // Not here, because the work may need a mutex of the caller when it is dropped.
        shared.spawn(async move { tasks.into_iter().map(Task).for_each(drop) });
    }

    /// The runtime for a task that the caller starts. Like `tokio::spawn`, it needs a caller that is in a runtime.
    pub(crate) fn runtime(&self) -> Handle {
        self.enter();
        let caller = Handle::current();
        self.present().filter(|_| !works_for_callers(caller.id())).unwrap_or(caller)
    }

    /// The runtime that is the home now. It may have ended.
    pub(crate) fn present(&self) -> Option<Handle> {
        self.read().clone()
    }

    /// Starts a task on a runtime that [`Self::runtime`] has named. A move drops the task, as the end of that runtime would.
    pub(crate) fn spawn_on(&self, work: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        if is_lasting(runtime.id()) {
            runtime.spawn(work);
            return;
        }
        let task = Task(Arc::new(Mutex::new(Some(work.boxed()))));
        // In this order, so that a move in between finds the task.
        self.0.tasks.insert(Arc::downgrade(&task.0));
        if self.present().is_some_and(|home| home.id() == runtime.id()) {
            runtime.spawn(poll_fn(move |cx| lock(&task.0).as_mut().map_or(Poll::Ready(()), |work| work.poll_unpin(cx))));
        }
    }

    /// Runs a task that begins again after a move.
    pub(crate) fn keep<F: Future<Output = ()> + Send + 'static>(&self, work: impl FnOnce() -> F + Clone + Send + 'static) {
        self.keep_or(work, || ());
    }

    /// The same. If the task ends with its runtime, `give_up` runs before another runtime can enter. It must not use this home.
    pub(crate) fn keep_or<F: Future<Output = ()> + Send + 'static>(
        &self,
        work: impl FnOnce() -> F + Clone + Send + 'static,
        give_up: impl Fn() + Clone + Send + 'static,
    ) {
        migrating_task::start(&Kept { home: self.clone(), work, give_up }, self.runtime());
    }

    fn read(&self) -> RwLockReadGuard<'_, Option<Handle>> {
        self.0.runtime.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether this is a runtime of the library, which neither ends nor idles.
pub(crate) fn is_lasting(runtime: Id) -> bool {
    is_shared_thread(runtime) || works_for_callers(runtime)
}

/// Whether a runtime runs only while its caller waits for it. One with several threads can only be late.
pub(crate) fn may_idle(runtime: &Handle) -> bool {
    runtime.runtime_flavor() == RuntimeFlavor::CurrentThread && !is_lasting(runtime.id())
}

pub(crate) fn is_shared_thread(runtime: Id) -> bool {
    matches!(SHARED_THREAD.get(), Some(Some(shared)) if shared.id() == runtime)
}

/// Whether a program with one runtime has this one too.
fn works_for_callers(runtime: Id) -> bool {
    renewal_thread::is(runtime) || GUEST_THREADS.get() == Some(&runtime)
}

pub(crate) fn shared_thread() -> Option<&'static Handle> {
    let warn = |why: &std::io::Error| tracing::warn!(%why, "no thread for a store that runtimes share: raise `ulimit -u`");
    let shared = SHARED_THREAD.get_or_init(|| renewal_thread::start("bellwether-store").inspect_err(warn).ok());
    shared.as_ref().or_else(|| renewal_thread::runtime())
}

/// A runtime cancels new tasks from before it drops the first of those that it has.
fn has_ended(runtime: &Handle) -> bool {
    matches!(unconstrained(runtime.spawn(async {})).now_or_never(), Some(Err(_)))
}

/// Dropping it drops the work.
struct Task(Arc<Work>);

impl Drop for Task {
    fn drop(&mut self) {
        let work = lock(&self.0).take();
        drop(work);
    }
}

#[derive(Clone)]
struct Kept<W, G> {
    home: Home,
    work: W,
    give_up: G,
}

impl<W, F, G> MigratingTask for Kept<W, G>
where
    W: FnOnce() -> F + Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
    G: Fn() + Clone + Send + 'static,
{
    fn run(self) -> impl Future<Output = ()> + Send + 'static {
        (self.work)()
    }

    fn another(&self, ended: &[Id]) -> Option<Handle> {
        let home = self.home.read();
        let another = home.clone().filter(|home| !ended.contains(&home.id()));
        if another.is_none() {
            (self.give_up)();
        }
        another
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        self.home.spawn_on(work, runtime);
    }
}
