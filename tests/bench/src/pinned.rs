//! Measures with the server and the client on a core each.
//!
//! The kernel runs two processes that wake each other on one core or on two, and changes that at any time. A round trip takes
//! three times as long in one case as in the other.

use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use tokio::task::JoinSet;

/// Runs `measurement` on a single-threaded runtime with a core of its own, and the server at `url` on another core. Open the
/// connections inside of it. Without a second core, or on another system than Linux, nothing is pinned.
pub(crate) fn run<T: Send>(url: &str, measurement: impl AsyncFnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
    let server = server_info(url, "process_id")?.parse()?;
    let client = || {
        let _pinned = affinity::pin(server)?;
        crate::single_threaded()?.block_on(measurement())
    };
    std::thread::scope(|scope| scope.spawn(client).join()).map_err(|_| anyhow!("a measurement panicked"))?
}

/// Runs `measurement` on a runtime with two threads. Nothing is pinned, because the server would need a third core.
pub(crate) fn run_on_two_threads<T: Send>(measurement: impl AsyncFnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
    let client = || tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?.block_on(measurement());
    std::thread::scope(|scope| scope.spawn(client).join()).map_err(|_| anyhow!("a measurement panicked"))?
}

/// Moves this thread and its later ones to the cores of the server at `url`, so that they take no time from a pinned client.
pub(crate) fn join_server(url: &str) -> anyhow::Result<()> {
    affinity::join(server_info(url, "process_id")?.parse()?)
}

/// Returns the time that `tasks` tasks need for `calls` calls each. A call gets the number of its task.
pub(crate) async fn by_tasks<F>(
    tasks: usize,
    calls: usize,
    call: impl Fn(usize) -> F + Clone + Send + 'static,
) -> anyhow::Result<Duration>
where
    F: Future<Output = anyhow::Result<()>> + Send,
{
    let start = Instant::now();
    let mut running = JoinSet::new();
    for task in 0..tasks {
        let call = call.clone();
        running.spawn(async move {
            for _ in 0..calls {
                call(task).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = running.join_next().await {
        done??;
    }
    Ok(start.elapsed())
}

/// Returns the processor time that the server at `url` has used.
pub(crate) fn server_time(url: &str) -> anyhow::Result<Duration> {
    let seconds = |field| anyhow::Ok(Duration::try_from_secs_f64(server_info(url, field)?.parse()?)?);
    Ok(seconds("used_cpu_sys")? + seconds("used_cpu_user")?)
}

/// Returns a field of `INFO`.
pub(crate) fn server_info(url: &str, field: &str) -> anyhow::Result<String> {
    let info: redis::InfoDict = redis::cmd("INFO").query(&mut redis::Client::open(url)?.get_connection()?)?;
    info.get(field).with_context(|| format!("INFO has no {field}"))
}

#[cfg(target_os = "linux")]
mod affinity {
    use anyhow::Context as _;
    use rustix::thread::{CpuSet, Pid, sched_getaffinity, sched_setaffinity};

    /// A pinned server. Dropping it gives the server its cores back.
    pub(super) struct Pinned(Pid, CpuSet);

    /// Pins this thread and the main thread of the server to different cores.
    pub(super) fn pin(server: i32) -> anyhow::Result<Option<Pinned>> {
        let server = Pid::from_raw(server).context("the server has no process id")?;
        let allowed = sched_getaffinity(Some(server))?;
        let mut cores = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core));
        let (Some(first), Some(last)) = (cores.next(), cores.next_back()) else { return Ok(None) };
        for (process, core) in [(None, last), (Some(server), first)] {
            let mut only = CpuSet::new();
            only.set(core);
            sched_setaffinity(process, &only)?;
        }
        Ok(Some(Pinned(server, allowed)))
    }

    pub(super) fn join(server: i32) -> anyhow::Result<()> {
        Ok(sched_setaffinity(None, &sched_getaffinity(Pid::from_raw(server))?)?)
    }

    impl Drop for Pinned {
        fn drop(&mut self) {
            // It fails only if the server has ended.
            let _ = sched_setaffinity(Some(self.0), &self.1);
        }
    }
}

#[cfg(not(target_os = "linux"))]
#[allow(clippy::unnecessary_wraps, reason = "the same signatures as on Linux")]
mod affinity {
    pub(super) fn pin(_server: i32) -> anyhow::Result<Option<()>> {
        Ok(None)
    }

    pub(super) fn join(_server: i32) -> anyhow::Result<()> {
        Ok(())
    }
}
