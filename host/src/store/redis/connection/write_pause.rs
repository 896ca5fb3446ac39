//! Notices that a server holds back writes while it answers reads, as during `FAILOVER` or `CLIENT PAUSE WRITE`.
//!
//! Each write would wait for its whole time-out, and so would the reads behind it. So writes fail at once, while a probe waits for
//! the end of the pause on a connection of its own.

use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::{Instant, sleep, timeout};

use super::Connection;
use super::request_error::RequestError;

/// Whether a server holds back writes.
#[derive(Debug, Default)]
pub(super) struct WritePause {
    probing: AtomicBool,
    /// When writes are refused. It has an end, because the runtime of the probe may stop running.
    refused: Mutex<Option<Range<Instant>>>,
}

/// The only probe of a server. The pause ends with it.
struct Probe(Arc<WritePause>);

impl WritePause {
    fn refused(&self) -> MutexGuard<'_, Option<Range<Instant>>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    /// The error for a write that begins at `now`, if the server is known to hold it back.
    pub(in crate::store::redis) fn write_refusal(&self, now: Instant) -> Option<RequestError> {
        let pause = &self.write_pause;
        let is_paused = pause.probing.load(Ordering::Relaxed) && pause.refused().as_ref()?.contains(&now);
        is_paused.then(|| {
            let server = &self.connector.target;
            RequestError::Unreachable(format!("{server} holds back writes, as during a failover or CLIENT PAUSE: try again"))
        })
    }

    /// Finds out whether writes are paused, and returns when they are not. They are refused after `from`, so that a pause that is
    /// shorter than the time-out fails none.
    pub(super) async fn probe_writes(self: Arc<Self>, from: Instant) {
        if self.write_pause.probing.swap(true, Ordering::AcqRel) {
            return;
        }
        let probe = Probe(Arc::clone(&self.write_pause));
        let separate = Self::new(self.connector.clone(), self.timeout, None);
        let owner = Arc::downgrade(&self);
        drop(self);
        // A server holds back every script that it does not know to be read-only. This one does not exist, and needs no key.
        let mut write = redis::cmd("EVALSHA");
        write.arg("0".repeat(40)).arg(0);
        // Each round has a new connection, which may lead to a new primary.
        while owner.strong_count() > 0
            && let Ok(live) = separate.connect(Instant::now() + separate.timeout).await
        {
            let deadline = Instant::now() + live.overdue_after + live.timeout;
            // A connection that the network has dropped is silent too. So a reply on a second one also ends the probe.
            let second_reply = async {
                sleep(live.overdue_after / 2).await;
                let second = Self::new(separate.connector.clone(), separate.timeout, None);
                second.connect(deadline).await?.send(&write, deadline).await
            };
            let mut reply = pin!(async {
                tokio::select! {
                    reply = live.send(&write, deadline) => reply,
                    Ok(reply) = second_reply => Ok(reply),
                }
            });
            if timeout(live.overdue_after, reply.as_mut()).await.is_ok() {
                return;
            }
            if probe.0.refused().replace(from..deadline + 2 * live.timeout).is_none() {
                tracing::warn!(server = %separate.connector.target, "a server of the store holds back writes");
            }
            if !matches!(reply.await, Err(RequestError::TimedOut(_))) {
                return;
            }
        }
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.0.refused().take();
        self.0.probing.store(false, Ordering::Release);
    }
}
