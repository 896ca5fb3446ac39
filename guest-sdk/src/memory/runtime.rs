//! The thread and the clock of a host for tests.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use std::{io, thread};

use bellwether::clock::MAX_TIME;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::unavailable;
use crate::bindings::guest::bellwether::core::types::Error;

/// The tokio runtime that performs the calls of one host. It has a thread of its own, so that a test can use any executor, or none. Hosts
/// do not share one, because it has the clock.
#[derive(Debug, Default)]
pub(crate) struct Runtime {
    /// The thread ends when the sender is dropped.
    started: OnceLock<io::Result<(Handle, oneshot::Sender<()>)>>,
    /// How far the clock was moved. It stays locked during a move, because tokio cannot pause a clock twice.
    skipped: Mutex<Duration>,
    /// Whether the store has an outage.
    pub(crate) is_down: Arc<AtomicBool>,
}

impl Runtime {
    pub(super) fn handle(&self) -> Result<&Handle, Error> {
        let start = || {
            let runtime = Builder::new_current_thread().enable_time().build()?;
            let (handle, (keep, dropped)) = (runtime.handle().clone(), oneshot::channel());
            thread::Builder::new().name("bellwether".to_owned()).spawn(move || runtime.block_on(dropped))?;
            Ok((handle, keep))
        };
        let started = self.started.get_or_init(start).as_ref().map(|(handle, _)| handle);
        started.map_err(|why| unavailable(format!("the locks and caches for tests cannot start: {why}")))
    }

    pub(crate) fn advance(&self, time: Duration) {
        // Without a runtime, every call fails and says why.
        let Ok(handle) = self.handle() else { return };
        let mut skipped = self.skipped.lock().unwrap_or_else(PoisonError::into_inner);
        let (done, wait) = std::sync::mpsc::channel();
        handle.spawn(async move {
            // A paused clock jumps from timer to timer, so leases are renewed on the way.
            tokio::time::pause();
            tokio::time::sleep(time.min(MAX_TIME)).await;
            tokio::time::resume();
            done.send(())
        });
        let _ = wait.recv();
        *skipped = skipped.saturating_add(time);
    }

    #[cfg(feature = "system")]
    pub(crate) fn skipped(&self) -> Duration {
        *self.skipped.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
