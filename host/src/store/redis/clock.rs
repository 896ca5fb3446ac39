//! An estimate of the server's clock.
//!
//! The server decides in scripts what is due. This clock only decides whether it is worth asking. An error of it costs a round
//! trip, or serves a due value for as long as the error is. The process's own wall clock may be wrong, so it is only the first
//! estimate, which the server's answers correct.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use redis::Value;
use tokio::runtime::Handle;

use super::connection::request_error::{RequestError, digits, reply_error};
use super::topology::Topology;
use crate::clock::millis;

/// After how many milliseconds the server is asked again: two clocks do not run at the same speed, and another server may have
/// taken over.
const PERIOD: u64 = 30_000;

/// The same where the server did not answer.
const SOON: u64 = 1_000;

/// By how many milliseconds the wall clock and the monotonic clock of this process may drift apart. More means that the wall clock
/// was set, or that the monotonic clock stopped while the machine was suspended.
const STEP: u64 = 100;

/// An estimate of a server's clock. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct ServerClock(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    topology: Topology,
    timeout: Duration,
    origin: Instant,
    /// What the server's clock showed at the origin of the monotonic clock, in milliseconds since 1970.
    server: AtomicI64,
    /// The same for this process's wall clock, at the last comparison.
    wall: AtomicI64,
    /// When to compare them again, in milliseconds after the origin.
    due: AtomicU64,
    asking: AtomicBool,
}

impl ServerClock {
    /// A clock that shows the process's wall clock until the server has been asked.
    pub(super) fn new(topology: Topology, timeout: Duration) -> Self {
        let wall = AtomicI64::new(signed(wall()));
        let server = AtomicI64::new(wall.load(Ordering::Relaxed));
        let (origin, due, asking) = (Instant::now(), AtomicU64::new(0), AtomicBool::new(false));
        Self(Arc::new(Inner { topology, timeout, origin, server, wall, due, asking }))
    }

    /// The server's time in milliseconds since 1970. If the estimate is out of date, the server is asked in the background.
    pub(super) fn now(&self) -> u64 {
        let Inner { server, wall: compared, due, .. } = &*self.0;
        let monotonic = self.monotonic();
        let moved = is_moved(compared.load(Ordering::Relaxed), monotonic, wall());
        if moved || monotonic >= due.load(Ordering::Relaxed) {
            self.ask_soon();
        }
        server.load(Ordering::Relaxed).saturating_add_unsigned(monotonic).max(0).unsigned_abs()
    }

    /// Asks the server. If it does not answer, the estimate stays as it was.
    pub(super) async fn ask(&self) {
        let mut period = PERIOD;
        if let Err(fault) = self.compare().await {
            tracing::debug!(?fault, "the server did not report its time");
            // An error reply will not change soon. A server that could not be reached may be up in a moment.
            if !matches!(fault, RequestError::Answer(_) | RequestError::Unexpected(_)) {
                period = SOON;
            }
        }
        // After a failure too: otherwise a user without the right to ask would ask at every read.
        self.0.wall.store(origin(wall(), self.monotonic()), Ordering::Relaxed);
        self.0.due.store(self.monotonic().saturating_add(period), Ordering::Relaxed);
    }

    fn ask_soon(&self) {
        if self.0.asking.load(Ordering::Relaxed) {
            return;
        }
        if Handle::try_current().is_ok() && !self.0.asking.swap(true, Ordering::AcqRel) {
            // The query ends if its home moves or ends; then others may ask.
            let clock = DropGuard::new(self.clone(), |clock| clock.0.asking.store(false, Ordering::Release));
            self.0.topology.path().spawn_for_all(self.0.topology.home(), async move { clock.ask().await });
        }
    }

    async fn compare(&self) -> Result<(), RequestError> {
        let deadline = tokio::time::Instant::now() + self.0.timeout;
        let primaries = self.0.topology.known_primaries();
        let path = self.0.topology.path();
        let Some(server) = primaries.iter().find(|server| server.open(path).is_some()).or(primaries.first()) else {
            return Err(RequestError::Unreachable("no node is known".into()));
        };
        let live = server.connect(path, deadline).await?;
        let sent = self.monotonic();
        let shown = read(&live.send(&redis::cmd("TIME"), deadline).await?)?;
        let estimate = corrected(self.0.server.load(Ordering::Relaxed), shown, sent, self.monotonic());
        self.0.server.store(estimate, Ordering::Relaxed);
        Ok(())
    }

    fn monotonic(&self) -> u64 {
        millis(self.0.origin.elapsed())
    }
}

/// What a clock that shows `shown` now showed at the origin.
fn origin(shown: u64, monotonic: u64) -> i64 {
    signed(shown).saturating_sub_unsigned(monotonic)
}

/// The origin nearest to `estimate` with which the server can have shown this time between `sent` and `received`. The middle of
/// the two is only for an estimate that is far off: one slow reply would otherwise spoil a good one for a whole period.
fn corrected(estimate: i64, shown: u64, sent: u64, received: u64) -> i64 {
    let (earliest, latest) = (origin(shown, received), origin(shown, sent));
    let nearest = estimate.max(earliest).min(latest);
    if nearest.abs_diff(estimate) > latest.abs_diff(earliest) { earliest.midpoint(latest) } else { nearest }
}

/// Whether the wall clock was set since it showed `compared` at the origin, or the monotonic clock stopped.
fn is_moved(compared: i64, monotonic: u64, wall: u64) -> bool {
    compared.abs_diff(origin(wall, monotonic)) > STEP
}

fn wall() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis)
}

fn signed(millis: u64) -> i64 {
    i64::try_from(millis).unwrap_or(i64::MAX)
}

/// Parses the reply to `TIME`: seconds and microseconds.
fn read(reply: &Value) -> Result<u64, RequestError> {
    if let Value::Array(parts) = reply
        && let [seconds, micros] = parts.as_slice()
        && let (Some(seconds), Some(micros)) = (digits(seconds), digits(micros))
    {
        return Ok(seconds.saturating_mul(1_000).saturating_add(micros / 1_000));
    }
    Err(reply_error("a time", reply))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn wall_clock_step_is_detected_in_both_directions_and_drift_is_not() {
        let compared = origin(1_000_000, 5_000);
        assert!(!is_moved(compared, 5_000, 1_000_000));
        assert!(!is_moved(compared, 65_000, 1_060_000));
        assert!(!is_moved(compared, 65_000, 1_060_000 + STEP) && !is_moved(compared, 65_000, 1_060_000 - STEP));
        assert!(is_moved(compared, 65_000, 1_060_001 + STEP), "set forward, or suspended");
        assert!(is_moved(compared, 65_000, 1_059_999 - STEP), "set back");
        assert!(is_moved(compared, 65_000, 0));
    }

    #[test]
    fn estimate_is_corrected_only_as_far_as_a_reply_contradicts_it() {
        // The server's clock showed 1,000,000 at the origin.
        let after = |estimate, sent, looked: u64, received| corrected(estimate, 1_000_000 + looked, sent, received) - 1_000_000;
        assert_eq!(after(1_000_000, 5_000, 5_001, 7_000), 0, "the reply was slow");
        assert_eq!(after(1_000_000, 5_000, 6_999, 7_000), 0, "the request was slow");
        assert_eq!(after(1_000_020, 5_000, 5_001, 7_000), 1, "the clocks have drifted");
        assert_eq!([after(0, 5_000, 6_000, 7_000), after(i64::MAX, 5_000, 6_000, 7_000)], [0, 0]);
    }

    #[test]
    fn time_reply_is_parsed() {
        let text = |text: &str| Value::BulkString(text.into());
        assert_eq!(read(&Value::Array(vec![text("1700000000"), text("123999")])).unwrap(), 1_700_000_000_123);
        for invalid in [Value::Nil, Value::Array(vec![text("1")]), Value::Array(vec![text("a"), text("b")])] {
            assert!(read(&invalid).is_err(), "{invalid:?}");
        }
    }
}
