//! The thread that renews leases and claims.
//!
//! One blocking call in a task can stop the timers and sockets of its whole runtime, even while other workers are idle. So renewals
//! have a runtime of their own, which all stores of the process share.

use std::sync::{OnceLock, mpsc};
use std::{io, thread};

use tokio::runtime::{Builder, Handle, Id};

static RUNTIME: OnceLock<Option<Handle>> = OnceLock::new();

/// The runtime of the thread, which the first call starts. `None` if the system has no thread for it.
pub(super) fn runtime() -> Option<&'static Handle> {
    let warn = |why: &io::Error| tracing::warn!(%why, "no thread for renewals: a holder that blocks can lose its lock");
    RUNTIME.get_or_init(|| start("bellwether-renew").inspect_err(warn).ok()).as_ref()
}

/// Whether the caller runs on that runtime. This does not start the thread.
pub(crate) fn is_current() -> bool {
    Handle::try_current().is_ok_and(|current| is(current.id()))
}

pub(super) fn is(runtime: Id) -> bool {
    matches!(RUNTIME.get(), Some(Some(renewals)) if renewals.id() == runtime)
}

/// Starts a thread with a runtime that never ends.
pub(super) fn start(name: &str) -> io::Result<Handle> {
    let (report, started) = mpsc::channel();
    // The runtime is built on the thread, because dropping it after a failure would panic in the caller's task.
    thread::Builder::new().name(name.into()).spawn(move || match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let _ = report.send(Ok(runtime.handle().clone()));
            runtime.block_on(std::future::pending::<()>());
        }
        Err(why) => drop(report.send(Err(why))),
    })?;
    started.recv().map_err(io::Error::other)?
}
