//! Background tasks that outlive their runtime: if it ends, they continue in another one.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use tokio::runtime::{Handle, Id};

/// The work of such a task. Several clients rely on it, and one task at a time does it.
pub(crate) trait MigratingTask: Clone + Send + 'static {
    /// Does the work. It has to cope with any state in which a previous task was interrupted.
    fn run(self) -> impl Future<Output = ()> + Send + 'static;

    /// The runtime of another client that relies on the work, except for `ended` ones. If there is none, the implementation has to remember
    /// that the task has stopped, so that the next client starts it again.
    fn another(&self, ended: &[Id]) -> Option<Handle>;

    /// Gives the work to a runtime. If the work is dropped, that runtime counts as ended.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        runtime.spawn(work);
    }
}

/// The states of a start. Spawning: the task is being given to a runtime, which drops it at once if the runtime has ended. Spawned: that is
/// done. Dropped: the runtime has dropped the task.
const SPAWNING: u8 = 0;
const SPAWNED: u8 = 1;
const DROPPED: u8 = 2;

/// Starts a task on `runtime`, or on another one if that has ended. Do not call it while holding a mutex that [`MigratingTask::another`]
/// locks.
pub(crate) fn start<T: MigratingTask>(task: &T, runtime: Handle) {
    start_on(task, Some(runtime), Vec::new());
}

fn start_on<T: MigratingTask>(task: &T, mut runtime: Option<Handle>, mut ended: Vec<Id>) {
    while let Some(on) = runtime {
        let state = Arc::new(AtomicU8::new(SPAWNING));
        let unfinished =
            DropGuard::new((task.clone(), on.id(), Arc::clone(&state)), |(task, on, state)| restart(&task, on, &state));
        let running = task.clone().run();
        let work = async move {
            // Dropped after the work.
            let unfinished = unfinished;
            running.await;
            DropGuard::dismiss(unfinished);
        };
        task.spawn(work, &on);
        if state.compare_exchange(SPAWNING, SPAWNED, Ordering::AcqRel, Ordering::Acquire).is_ok() {
            return;
        }
        ended.push(on.id());
        runtime = task.another(&ended);
    }
}

/// Restarts the unfinished work that the runtime `on` has dropped.
fn restart<T: MigratingTask>(task: &T, on: Id, state: &AtomicU8) {
    // If the runtime drops the task during `start_on`, the loop there continues. Otherwise the recursion could be as deep as there are
    // runtimes.
    if state.compare_exchange(SPAWNING, DROPPED, Ordering::AcqRel, Ordering::Acquire).is_err() {
        let ended = vec![on];
        start_on(task, task.another(&ended), ended);
    }
}
