//! What a client does while it holds a lock: it checks its guard, and writes to the register.

use std::time::Duration;

use anyhow::Result;
use bellwether::error::LossReason;
use bellwether::lock::contract::AnyGuard;
use futures_util::FutureExt as _;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::event_log::AttemptLog;
use crate::clock::now;
use crate::history::{EventKind, LockMode};

/// How often a holder asks its guard whether the lock is lost.
const CHECK_INTERVAL: Duration = Duration::from_millis(3);

/// How often it records that the lock is held, in nanoseconds.
const RECORD_INTERVAL: u64 = 30_000_000;

/// A connection to the register.
#[derive(Debug)]
pub(super) struct RegisterClient(BufReader<TcpStream>);

impl RegisterClient {
    pub(super) async fn new(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Holds a lock for `time`, and writes to the register at the beginning, in the middle and at the end.
    pub(super) async fn hold_lock(
        &mut self,
        log: &AttemptLog,
        guard: &AnyGuard,
        mode: LockMode,
        time: Duration,
        ignore_loss: bool,
    ) -> Result<()> {
        let end = now() + u64::try_from(time.as_nanos())?;
        let mut writes = [now(), now().midpoint(end), end].into_iter().peekable();
        // Readers and holders of a permit share the lock, so their writes could conflict.
        let may_write = mode == LockMode::Exclusive;
        let mut recorded_at = 0;
        let mut last_held = 0;
        let mut lost = false;
        loop {
            // The clock is read before the guard. If the lock is not lost later, it was held at this time, however long
            // the process was stopped in between.
            let checked_at = now();
            match guard.lost().now_or_never() {
                _ if lost => {}
                None => last_held = checked_at,
                Some(why) => {
                    if last_held > recorded_at {
                        log.record_at(last_held, &EventKind::Held);
                    }
                    log.record(&EventKind::Lost { gone: why == LossReason::Gone });
                    lost = true;
                    if !ignore_loss {
                        return Ok(());
                    }
                }
            }
            let write = may_write && writes.next_if(|due| *due <= checked_at).is_some();
            if !lost && (last_held > recorded_at + RECORD_INTERVAL || write || checked_at >= end) {
                log.record_at(last_held, &EventKind::Held);
                recorded_at = last_held;
            }
            if write {
                self.write(log, guard.fence()).await?;
            }
            if checked_at >= end && !(may_write && writes.peek().is_some()) {
                return Ok(());
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn write(&mut self, log: &AttemptLog, fence: u64) -> Result<()> {
        for line in log.register_requests(fence) {
            self.0.get_mut().write_all(line.as_bytes()).await?;
            // The register itself records its answer.
            self.0.read_line(&mut String::new()).await?;
        }
        Ok(())
    }
}
