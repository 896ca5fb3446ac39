//! Work that blocks its thread, for callers that must not.

use tracing::Span;

/// Runs work on a thread where it does not block other tasks. It goes on if the caller leaves.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let span = Span::current();
    match tokio::task::spawn_blocking(move || span.in_scope(work)).await {
        Ok(done) => done,
        Err(failed) => match failed.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The tokio runtime is shutting down, and this future ends with it.
            Err(_) => std::future::pending().await,
        },
    }
}
