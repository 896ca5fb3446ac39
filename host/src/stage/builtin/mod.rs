//! The built-in stages.

mod cbor;
mod identity;
mod json;
mod lz4;
mod postcard;
mod zlib;

pub use cbor::CborStage;
pub use identity::DefaultIdentity;
pub use json::JsonStage;
pub use lz4::Lz4Stage;
pub use postcard::PostcardStage;
pub use zlib::ZlibStage;

use std::sync::LazyLock;
use std::thread::available_parallelism;

use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinError;

use super::MaybeReady;
use crate::error::StageFault;

/// Permits for large jobs, one for each core. More jobs at once would not end earlier: they would use more memory, and take time from the
/// threads that serve everybody.
static LARGE_JOBS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, usize::from)));

/// Runs a job at once, or on another thread if it is `large` and would block other tasks for too long.
fn work<'a, T: Send + 'static>(large: bool, job: impl FnOnce() -> Result<T, StageFault> + Send + 'static) -> MaybeReady<'a, T> {
    match Handle::try_current() {
        Ok(runtime) if large => MaybeReady::later(async move {
            run_large(&runtime, job).await.unwrap_or_else(|why| Err(StageFault::Refused(format!("it was cut off: {why}"))))
        }),
        _ => MaybeReady::done(job()),
    }
}

/// Runs a large job on another thread, when a core is free for it.
///
/// # Errors
/// If the runtime is shutting down, or the job panicked.
pub(crate) async fn run_large<T: Send + 'static>(
    runtime: &Handle,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    // The semaphore is never closed. A job that nobody waits for any longer has not begun, or keeps its permit to its end.
    let permit = LARGE_JOBS.acquire().await;
    let job = runtime.spawn_blocking(move || {
        let _permit = permit;
        job()
    });
    job.await
}

#[cfg(test)]
mod tests;
