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

use tokio::runtime::Handle;

use super::{MaybeReady, binding, run_large};
use crate::error::StageFault;

/// Runs a job at once, or on another thread if it is `large` and would block other tasks for too long.
fn work<'a, T: Send + 'static>(large: bool, job: impl FnOnce() -> Result<T, StageFault> + Send + 'static) -> MaybeReady<'a, T> {
    match Handle::try_current() {
        Ok(runtime) if large => MaybeReady::later(async move {
            let account = binding::account();
            // The check follows the wait, during which the jobs before this one may spend the quota.
            let job = move || binding::check(account.as_deref()).and_then(|()| job());
            run_large(&runtime, job).await.unwrap_or_else(|why| Err(StageFault::Refused(format!("it was cut off: {why}"))))
        }),
        _ => MaybeReady::done(job()),
    }
}

#[cfg(test)]
mod tests;
