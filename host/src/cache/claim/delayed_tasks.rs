//! Tasks that begin after a delay, and are nearly always cancelled before.
//!
//! Most values are computed long before their claim is renewed for the first time. A task for each would wake the thread for
//! renewals twice, which costs as much as a request. So the tasks wait in a list, and one timer on that thread starts those that
//! become due.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use tokio::runtime::{Handle, Id};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::clock::MAX_TIME;
use crate::util::lock;

/// The tasks that wait to begin. Cheap to clone.
#[derive(Clone, Default)]
pub(in crate::cache) struct DelayedTasks(Arc<Mutex<Schedule>>);

/// A task that is cancelled when this is dropped.
pub(in crate::cache) struct DelayedTask(Kind);

enum Kind {
    Listed(DelayedTasks, TaskKey),
    Spawned(AbortOnDropHandle<()>),
}

/// When a task is due, and its number.
type TaskKey = (Instant, u64);

#[derive(Default)]
struct Schedule {
    waiting: BTreeMap<TaskKey, BoxFuture<'static, ()>>,
    begun: HashMap<TaskKey, AbortOnDropHandle<()>>,
    last_number: u64,
    /// The runtime of all listed tasks: the first one that was asked for.
    runtime: Option<Id>,
    /// The timer, and when it looks at the list next.
    timer: Option<(AbortOnDropHandle<()>, Instant)>,
}

impl DelayedTasks {
    /// Runs a task on `runtime` after a delay.
    pub(in crate::cache) fn spawn(
        &self,
        delay: Duration,
        runtime: &Handle,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> DelayedTask {
        // The caller's own runtime needs no waking, and its clock may be paused.
        let is_own = Handle::try_current().is_ok_and(|own| own.id() == runtime.id());
        let mut schedule = lock(&self.0);
        if is_own || *schedule.runtime.get_or_insert(runtime.id()) != runtime.id() {
            drop(schedule);
            return DelayedTask(Kind::Spawned(AbortOnDropHandle::new(runtime.spawn(async move {
                sleep(delay).await;
                task.await;
            }))));
        }
        let due = Instant::now() + delay.min(MAX_TIME);
        schedule.last_number += 1;
        let key = (due, schedule.last_number);
        schedule.waiting.insert(key, Box::pin(task));
        if schedule.timer.as_ref().is_none_or(|(_, next)| due < *next) {
            schedule.timer = Some((AbortOnDropHandle::new(runtime.spawn(begin_due_tasks(Arc::downgrade(&self.0), due))), due));
        }
        DelayedTask(Kind::Listed(self.clone(), key))
    }
}

impl DelayedTask {
    pub(in crate::cache) fn cancel(&self) {
        match &self.0 {
            Kind::Spawned(task) => task.abort(),
            Kind::Listed(tasks, key) => {
                let mut schedule = lock(&tasks.0);
                let waiting = schedule.waiting.remove(key);
                if waiting.is_none() && !schedule.begun.is_empty() {
                    schedule.begun.remove(key);
                }
                // What the task owns can have delayed tasks of its own.
                drop(schedule);
            }
        }
    }
}

impl Drop for DelayedTask {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// The timer. It ends when it finds the list empty.
async fn begin_due_tasks(schedule: Weak<Mutex<Schedule>>, mut next: Instant) {
    loop {
        sleep(next.saturating_duration_since(Instant::now())).await;
        let Some(schedule) = schedule.upgrade() else { return };
        let schedule = &mut *lock(&schedule);
        // A timer for an earlier task may have replaced this one a moment ago.
        let Some((_, promised)) = schedule.timer.as_mut().filter(|(timer, _)| timer.abort_handle().id() == tokio::task::id())
        else {
            return;
        };
        let later = schedule.waiting.split_off(&(Instant::now(), u64::MAX));
        for (key, task) in std::mem::replace(&mut schedule.waiting, later) {
            schedule.begun.insert(key, AbortOnDropHandle::new(tokio::spawn(task)));
        }
        let Some(((due, _), _)) = schedule.waiting.first_key_value() else {
            schedule.timer = None;
            return;
        };
        (next, *promised) = (*due, *due);
    }
}

impl fmt::Debug for DelayedTasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelayedTasks").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::mpsc;

    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn other_runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap()
    }

    #[test]
    fn delayed_task_begins_on_time_behind_a_later_one() {
        let (runtime, tasks, (begun, numbers)) = (other_runtime(), DelayedTasks::default(), mpsc::channel());
        let spawn = |number: u32, delay| {
            let begun = begun.clone();
            tasks.spawn(delay, runtime.handle(), async move { begun.send(number).unwrap() })
        };
        for round in 0..50 {
            let _late = (round % 2 == 0).then(|| spawn(0, HOUR));
            let asked = Instant::now();
            let _soon = [spawn(1, Duration::from_millis(1)), spawn(2, Duration::from_millis(3))];
            assert_eq!([(); 2].map(|()| numbers.recv().unwrap()).iter().sum::<u32>(), 3);
            assert!(asked.elapsed() >= Duration::from_millis(3));
        }
        let schedule = lock(&tasks.0);
        assert!(schedule.waiting.is_empty() && schedule.begun.is_empty());
    }

    #[test]
    fn delayed_task_ends_when_it_is_dropped() {
        let (runtime, tasks) = (other_runtime(), DelayedTasks::default());
        for delay in [Duration::ZERO, HOUR] {
            let (alive, signs) = mpsc::channel();
            let task = tasks.spawn(delay, runtime.handle(), async move {
                alive.send(()).unwrap();
                std::future::pending::<()>().await;
                drop(alive);
            });
            if delay.is_zero() {
                signs.recv().unwrap();
            }
            drop(task);
            assert!(signs.recv().is_err());
        }
    }
}
