//! Measures the processor time of a piece of work on this thread.
//!
//! The thread's own clock needs a system call, which takes as long as a small call of a stage. So short work is measured by the
//! wall clock. Only long work can have waited for a processor, and the thread's clock corrects that.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::system::processor::thread_time;

/// The longest work that the wall clock measures.
const SHORT: Duration = Duration::from_micros(100);

/// How long a reading of the thread's clock is used. Work that has waited for a processor can be charged for what else the thread
/// did in that time, except for other measured work.
const RECENT: Duration = Duration::from_millis(1);

thread_local! {
    /// When the thread's clock was last read, and that reading plus what was measured since.
    static READING: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
    /// The sum of all calls of [`sleep`] on this thread.
    static SLEPT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// The sum of all measurements on this thread.
    static MEASURED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// A measurement that has begun. It has to end on the same thread.
pub(super) struct Stopwatch {
    began: Instant,
    thread_before: Option<Duration>,
    measured_before: Duration,
    slept_before: Duration,
}

impl Stopwatch {
    pub(super) fn start() -> Self {
        let began = Instant::now();
        let recent = READING.get().filter(|(at, _)| began.saturating_duration_since(*at) < RECENT);
        Self {
            began,
            thread_before: recent.map(|(_, time)| time).or_else(|| read(began)),
            measured_before: MEASURED.get(),
            slept_before: SLEPT.get(),
        }
    }

    /// The processor time since the start. Measurements within it are subtracted, so that nothing counts twice.
    pub(super) fn stop(&self) -> Duration {
        let now = Instant::now();
        let mut time = (now - self.began).saturating_sub(SLEPT.get().saturating_sub(self.slept_before));
        if time > SHORT
            && let Some((before, after)) = self.thread_before.zip(read(now))
        {
            time = time.min(after.saturating_sub(before));
        }
        let own = time.saturating_sub(MEASURED.get().saturating_sub(self.measured_before));
        READING.set(READING.get().map(|(at, time)| (at, if at <= self.began { time + own } else { time })));
        MEASURED.set(MEASURED.get() + own);
        own
    }
}

/// Sleeps in a way that the wall clock does not take for short work.
pub(super) fn sleep(time: Duration) {
    let began = Instant::now();
    std::thread::sleep(time);
    SLEPT.set(SLEPT.get() + began.elapsed());
}

fn read(now: Instant) -> Option<Duration> {
    thread_time().inspect(|time| READING.set(Some((now, *time))))
}

#[cfg(all(test, any(target_os = "linux", target_os = "macos"), feature = "component"))]
mod tests {
    use super::*;

    #[test]
    fn processor_time_leaves_out_waits_and_nested_work() {
        let long = Duration::from_millis(200);
        let outer = Stopwatch::start();
        std::thread::sleep(long);
        let (inner, end) = (Stopwatch::start(), thread_time().map(|now| now + long));
        while thread_time() < end {}
        let (inner, outer) = (inner.stop(), outer.stop());
        assert!(inner > long / 2 && outer < long / 2, "{inner:?}, {outer:?}");
    }
}
