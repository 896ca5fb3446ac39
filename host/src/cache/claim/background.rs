//! Work on claims that outlives its caller: releases, pending fills and refreshes.
//!
//! Such work begins on the caller's runtime. If that runtime idles or ends, a thread of the library repeats a release or a fill.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use foldhash::HashMap;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::store::{Store, home};
use crate::util::lock;
use crate::util::supervisor::{Duty, Supervisor, TASK_PATIENCE};

/// The tasks of one store's caches.
#[derive(Debug, Default)]
pub(in crate::cache) struct Background {
    tasks: TaskTracker,
    supervisor: Supervisor<Repetition>,
    unanswered: Releases,
}

/// The releases whose first request has no answer yet, by the store's keys.
type Releases = Arc<Mutex<HashMap<Arc<str>, TaskTracker>>>;

/// Lists such a release until it is dropped.
pub(super) struct UnansweredRelease {
    releases: Releases,
    key: Arc<str>,
    token: Option<TaskTrackerToken>,
}

/// What can be done twice without harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cache) enum Work {
    Release,
    Fill,
}

/// A second run of some work, which begins only if the first one stops.
struct Repetition {
    work: Work,
    run: BoxFuture<'static, ()>,
}

impl Background {
    /// Starts a task that [`Self::wait_idle`] waits for.
    pub(in crate::cache) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        self.tasks.spawn_on(task, runtime);
    }

    /// Runs `first` on the caller's runtime, and `again` elsewhere if that runtime stops before. `again` is dropped after the work.
    pub(in crate::cache) fn supervise(
        &self,
        (work, store): (Work, &dyn Store),
        first: impl Future<Output = ()> + Send + 'static,
        again: impl Future<Output = ()> + Send + 'static,
        caller: &Handle,
    ) {
        let repetition = Repetition { work, run: self.tasks.track_future(again).boxed() };
        let supervised = self.supervisor.supervise(repetition, TASK_PATIENCE, store.renewal_runtime(caller));
        if work == Work::Fill && !home::may_idle(caller) {
            // A repeated fill moves the store's connections for good, which a service that is only late must not pay for.
            supervised.ticket().set_resting(true);
        }
        supervised.spawn(first, caller);
    }

    pub(super) fn begin_release(&self, key: &Arc<str>) -> UnansweredRelease {
        let mut releases = lock(&self.unanswered);
        let tracker = releases.entry(Arc::clone(key)).or_default();
        tracker.close();
        UnansweredRelease { releases: Arc::clone(&self.unanswered), key: Arc::clone(key), token: Some(tracker.token()) }
    }

    /// Waits until the store has answered the releases of these entries, or has failed to, for at most `limit`.
    pub(in crate::cache) async fn wait_for_releases(&self, keys: &[impl AsRef<str>], limit: Duration) {
        let trackers: Vec<_> = {
            let releases = lock(&self.unanswered);
            keys.iter().filter_map(|key| releases.get(key.as_ref()).cloned()).collect()
        };
        // A store in memory can be read without a runtime, and so without a timer.
        if !trackers.is_empty() && Handle::try_current().is_ok() {
            // Boxed, because few calls need it.
            _ = Box::pin(timeout(limit, join_all(trackers.iter().map(TaskTracker::wait)))).await;
        }
    }

    /// Waits until no task is left.
    pub(in crate::cache) async fn wait_idle(&self) {
        // A closed tracker accepts new tasks. It only means that `wait` returns when there are none.
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Duty for Repetition {
    fn take_over(self, runtime: &Handle) {
        // The thread for renewals must not wait for large values.
        let for_values = (self.work == Work::Fill && home::is_lasting(runtime.id())).then(home::shared_thread).flatten();
        for_values.unwrap_or(runtime).spawn(self.run);
    }
}

impl Drop for UnansweredRelease {
    fn drop(&mut self) {
        drop(self.token.take());
        let mut releases = lock(&self.releases);
        if releases.get(&self.key).is_some_and(TaskTracker::is_empty) {
            releases.remove(&self.key);
        }
    }
}
