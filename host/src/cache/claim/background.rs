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
use crate::util::supervisor::{Duty, Phase, Supervisor, TASK_PATIENCE};

/// The tasks of one store's caches.
#[derive(Debug, Default)]
pub(in crate::cache) struct Background {
    /// Releases and fills.
    repeatable: TaskTracker,
    /// Other tasks, by the call of `wait_idle` after which they began. In a busy process, they never end all at once.
    rounds: Mutex<Vec<TaskTracker>>,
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
        let token = self.join_round();
        runtime.spawn(task.map(|()| drop(token)));
    }

    fn join_round(&self) -> TaskTrackerToken {
        let mut rounds = lock(&self.rounds);
        if let Some(open) = rounds.last().filter(|round| !round.is_closed()) {
            return open.token();
        }
        rounds.retain(|round| !round.is_empty());
        rounds.push_mut(TaskTracker::new()).token()
    }

    /// Runs `first` on the caller's runtime, and `again` elsewhere if that runtime stops before. `again` is dropped after the work.
    pub(in crate::cache) fn supervise(
        &self,
        (work, store): (Work, &dyn Store),
        first: impl Future<Output = ()> + Send + 'static,
        again: impl Future<Output = ()> + Send + 'static,
        caller: &Handle,
    ) {
        let repetition = Repetition { work, run: self.repeatable.track_future(again).boxed() };
        let supervised = self.supervisor.supervise(repetition, TASK_PATIENCE, store.renewal_runtime(caller));
        if work == Work::Fill && !home::may_idle(caller) {
            // A repeated fill moves the store's connections for good, which a service that is only late must not pay for.
            supervised.ticket().set_phase(Phase::Resting);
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

    /// Waits for the tasks that are under way, and for those that they start.
    pub(in crate::cache) async fn wait_idle(&self) {
        // Twice, because a request to the handler of an HTTP cache starts a task that stores its response.
        for _ in 0..2 {
            let rounds = lock(&self.rounds).iter().inspect(|round| _ = round.close()).cloned().collect::<Vec<_>>();
            for round in rounds {
                round.wait().await;
            }
        }
        // A closed tracker accepts new tasks. It only means that `wait` returns when there are none.
        self.repeatable.close();
        self.repeatable.wait().await;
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
