//! Tells a busy process from one that hangs, for `/health`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use tokio::runtime::Handle;

/// The pause between two looks at the workers.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

/// After this many looks without progress, the process hangs. A clock would also count a time in which all of it was suspended.
const LOOKS: u32 = 10;

/// How many looks in a row have seen no progress. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Progress(Arc<AtomicU32>);

impl Progress {
    pub(super) fn has_stopped(&self) -> bool {
        self.0.load(Relaxed) >= LOOKS
    }

    /// Watches the workers of another runtime.
    ///
    /// An empty task shows that idle workers still react. Under load that task can wait for long. Workers then show their progress
    /// by their busy time, which they report only between tasks.
    pub(super) async fn watch(self, workers: Handle, pause: Duration) {
        let metrics = workers.metrics();
        let busy_time = || (0..metrics.num_workers()).map(|worker| metrics.worker_total_busy_duration(worker)).sum::<Duration>();
        let mut empty_task = workers.spawn(async {});
        loop {
            let before = busy_time();
            tokio::time::sleep(pause).await;
            if empty_task.is_finished() {
                empty_task = workers.spawn(async {});
            } else if busy_time() == before {
                if self.0.fetch_add(1, Relaxed) == LOOKS - 1 {
                    tracing::error!("no worker has made progress for {:?}, so /health fails: restart the process", pause * LOOKS);
                }
                continue;
            }
            self.0.store(0, Relaxed);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::sync::mpsc::channel;

    use tokio::runtime::{Builder, Runtime};
    use tokio::time::{sleep, timeout};

    use super::*;

    fn watched(workers: &Runtime) -> Progress {
        let progress = Progress::default();
        tokio::spawn(progress.clone().watch(workers.handle().clone(), Duration::from_millis(10)));
        progress
    }

    async fn until_stopped_is(progress: &Progress, wanted: bool) {
        let reached = async {
            while progress.has_stopped() != wanted {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(30), reached).await.unwrap();
    }

    #[tokio::test]
    async fn progress_stops_while_workers_block_and_returns_when_they_are_idle_or_overloaded() {
        for is_overloaded in [false, true] {
            // A busy worker never takes a task from outside.
            let workers = Builder::new_multi_thread().worker_threads(1).global_queue_interval(u32::MAX).build().unwrap();
            let ((begin, blocked), (release, released)) = (channel(), channel::<()>());
            workers.spawn(async move {
                begin.send(()).unwrap();
                let _ = released.recv();
                if is_overloaded {
                    let spin = |cx: &mut std::task::Context<'_>| {
                        cx.waker().wake_by_ref();
                        std::task::Poll::<()>::Pending
                    };
                    std::future::poll_fn(spin).await;
                }
            });
            blocked.recv().unwrap();
            let progress = watched(&workers);
            until_stopped_is(&progress, true).await;
            let waiting = workers.spawn(async {});
            drop(release);
            until_stopped_is(&progress, false).await;
            assert!(!is_overloaded || !waiting.is_finished());
            workers.shutdown_background();
        }
    }
}
