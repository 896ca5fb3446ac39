//! Runs work on large values on other threads, and charges it to the tenant that it is for.

use std::sync::{Arc, LazyLock};

use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

use super::binding;
use crate::account::turns::Permit;
use crate::account::{Account, machine_cores};

/// Permits for large jobs, one for each core. More jobs at once would not end earlier: they would use more memory, and take time from the
/// threads that serve everybody.
static CORES: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(machine_cores()));

/// Runs a large job on another thread, when a core is free for it. A tenant has only a few places in the queue for that, so the
/// tenants take turns.
///
/// # Errors
/// If the runtime is shutting down, or the job panicked.
pub(crate) async fn run_large<T: Send + 'static>(
    runtime: &Handle,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let account = binding::account();
    let place = match &account {
        Some(account) => place_of(runtime, account).await?,
        None => None,
    };
    // The semaphore is never closed. A job that nobody waits for any longer has not begun, or keeps its permit to its end.
    let held = (place, CORES.acquire().await, account.as_deref().map(Account::cleanup_token));
    let job = runtime.spawn_blocking(move || {
        // The job is charged before the next one gets its place.
        let _held = held;
        let _measured = account.as_deref().and_then(Account::measure);
        job()
    });
    job.await
}

/// A job cannot pause once it runs, so it waits here until its tenant is within its cores.
async fn place_of(runtime: &Handle, account: &Arc<Account>) -> Result<Option<Permit>, JoinError> {
    let place = account.large_jobs.wait().await;
    if account.must_pause() {
        let account = Arc::clone(account);
        // On a task, because pauses have a queue, and the caller may stop polling.
        AbortOnDropHandle::new(runtime.spawn(async move { drop(account.while_open(account.pause()).await) })).await?;
    }
    Ok(place)
}
