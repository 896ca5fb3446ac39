//! Advances the epochs of wasmtime engines. Epochs end stage calls that overrun their deadline, and make guests yield to other tasks
//! while they compute.
//!
//! The ticker is a thread, not a task: stages and guests that compute may keep every worker of tokio busy.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::thread::{self, Thread};
use std::time::Duration;

use wasmtime::Engine;

use super::lock;

/// The length of an epoch.
const TICK: Duration = Duration::from_millis(5);

/// A thread that ticks while calls are made or guests run, sleeps after a while without any, and ends when this is dropped.
#[derive(Debug)]
pub(crate) struct EpochTicker {
    shared: Arc<Shared>,
    thread: Thread,
}

#[derive(Debug, Default)]
struct Shared {
    engines: Mutex<Vec<Engine>>,
    /// Whether a call began since the last tick.
    used: AtomicBool,
    /// How many [`KeepTicking`] there are.
    kept: AtomicUsize,
    /// Whether the thread sleeps until it is woken.
    parked: AtomicBool,
    /// Whether the thread has to end.
    stop: AtomicBool,
    /// The longest of all deadlines, in ticks. A call may still be running for that long after the last one began.
    longest: AtomicU64,
    /// The number of ticks so far.
    ticks: AtomicU64,
}

impl EpochTicker {
    /// Starts the thread, under this name, for these engines.
    pub(crate) fn start(thread: &str, engines: Vec<Engine>) -> std::io::Result<Self> {
        let shared = Arc::new(Shared { engines: Mutex::new(engines), ..Shared::default() });
        let theirs = Arc::clone(&shared);
        let handle = thread::Builder::new().name(thread.to_owned()).spawn(move || theirs.run())?;
        Ok(Self { shared, thread: handle.thread().clone() })
    }

    pub(crate) fn add(&self, engine: &Engine) {
        lock(&self.shared.engines).push(engine.clone());
    }

    /// Keeps the thread ticking until the result is dropped. For what may run without a deadline, as guests do.
    pub(crate) fn keep_ticking(&self) -> KeepTicking {
        // Counted before the thread is woken, so that it does not go back to sleep.
        self.shared.kept.fetch_add(1, SeqCst);
        self.begin();
        KeepTicking(Arc::clone(&self.shared))
    }

    /// The time in ticks. It advances while calls are made.
    pub(crate) fn now(&self) -> u64 {
        self.shared.ticks.load(Relaxed)
    }

    /// Converts a deadline to ticks, and prepares the ticker for calls with that deadline.
    pub(crate) fn ticks(&self, deadline: Duration) -> u64 {
        let whole = u64::try_from(deadline.as_nanos().div_ceil(TICK.as_nanos())).unwrap_or(u64::MAX >> 1);
        // The call begins in the middle of a tick, which does not count.
        let ticks = whole.saturating_add(1);
        self.shared.longest.fetch_max(ticks, SeqCst);
        ticks
    }

    /// Notes that a call begins. Set its epoch deadline before: then, however long this thread is suspended after the next line, either
    /// the ticker is still running or the deadline has already passed.
    pub(crate) fn begin(&self) {
        if !self.shared.used.load(SeqCst) {
            self.shared.used.store(true, SeqCst);
            if self.shared.parked.swap(false, SeqCst) {
                self.thread.unpark();
            }
        }
    }
}

impl Drop for EpochTicker {
    fn drop(&mut self) {
        self.shared.stop.store(true, SeqCst);
        self.thread.unpark();
    }
}

/// Keeps an [`EpochTicker`] ticking until it is dropped.
#[derive(Debug)]
pub(crate) struct KeepTicking(Arc<Shared>);

impl Drop for KeepTicking {
    fn drop(&mut self) {
        self.0.kept.fetch_sub(1, SeqCst);
    }
}

impl Shared {
    fn run(&self) {
        let mut idle = 0;
        loop {
            thread::park_timeout(TICK);
            if self.stop.load(SeqCst) {
                return;
            }
            // First, so that a call which its epoch interrupts sees the new time.
            self.ticks.fetch_add(1, Relaxed);
            lock(&self.engines).iter().for_each(Engine::increment_epoch);
            if self.used.swap(false, SeqCst) || self.kept.load(SeqCst) > 0 {
                idle = 0;
            } else if idle <= self.longest.load(SeqCst) {
                idle += 1;
            } else {
                self.park();
                idle = 0;
            }
        }
    }

    /// Sleeps until a call begins. This sets `parked` before it reads `used`, and `begin` sets `used` before it reads `parked`, so one
    /// of the two always sees the other.
    fn park(&self) {
        self.parked.store(true, SeqCst);
        while self.parked.load(SeqCst) && !self.used.load(SeqCst) && !self.stop.load(SeqCst) {
            thread::park();
        }
        self.parked.store(false, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn wait_until(what: &str, condition: impl Fn() -> bool) {
        let end = std::time::Instant::now() + Duration::from_secs(10);
        while !condition() {
            assert!(std::time::Instant::now() < end, "{what} did not happen");
            thread::yield_now();
        }
    }

    #[test]
    fn ticker_sleeps_when_idle_wakes_for_a_call_and_ends() {
        let ticker = EpochTicker::start("test", vec![Engine::default()]).unwrap();
        assert_eq!(ticker.ticks(Duration::from_millis(11)), 4);
        let shared = Arc::clone(&ticker.shared);
        wait_until("sleep", || shared.parked.load(SeqCst));
        ticker.begin();
        wait_until("waking", || !shared.used.load(SeqCst));
        wait_until("sleep again", || shared.parked.load(SeqCst));
        drop(ticker);
        wait_until("the end", || Arc::strong_count(&shared) == 1);
    }

    #[test]
    fn ticker_keeps_ticking_while_a_guest_runs() {
        let ticker = EpochTicker::start("test", vec![Engine::default()]).unwrap();
        let shared = Arc::clone(&ticker.shared);
        wait_until("sleep", || shared.parked.load(SeqCst));
        let running = ticker.keep_ticking();
        // Many more ticks than the ticker waits for when it is idle.
        let begun = ticker.now();
        wait_until("ticking", || ticker.now() > begun + 20);
        drop(running);
        wait_until("sleep again", || shared.parked.load(SeqCst));
        drop(ticker);
        wait_until("the end", || Arc::strong_count(&shared) == 1);
    }
}
