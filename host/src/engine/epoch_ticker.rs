//! Advances the epochs of wasmtime engines. Epochs end stage calls that overrun their deadline, and make guests yield to other tasks
//! while they compute.
//!
//! The ticker is a thread, not a task: stages and guests that compute may keep every worker of tokio busy.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

use wasmtime::Engine;

use crate::util::lock;

/// The length of an epoch.
const TICK: Duration = Duration::from_millis(5);

/// A thread that ticks while calls are made or guests run, sleeps after a while without any, and ends when this is dropped.
#[derive(Debug)]
pub(crate) struct EpochTicker {
    shared: Arc<Shared>,
    thread: Thread,
}

/// Work that usually ends within an epoch. A timer of tokio for each would often have to wake another thread.
pub(crate) trait ShortWork: Send + Sync {
    /// Called on the ticker's thread if the work is still there after a whole epoch. It must not block.
    fn has_lasted(self: Arc<Self>);
}

#[derive(Debug, Default)]
struct Shared {
    /// What has begun since the last tick.
    short_work: Mutex<Vec<Weak<dyn ShortWork>>>,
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

    /// Tells the work when it has lasted for one or two epochs.
    pub(crate) fn watch(&self, work: Weak<dyn ShortWork>) {
        let mut watched = lock(&self.shared.short_work);
        // This thread frees it more cheaply than the ticker would.
        let _ended = watched.pop_if(|last| last.strong_count() == 0);
        watched.push(work);
        drop(watched);
        self.begin();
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
        let (mut idle, mut watched) = (0, Vec::<Weak<dyn ShortWork>>::new());
        loop {
            thread::park_timeout(TICK);
            if self.stop.load(SeqCst) {
                return;
            }
            // First, so that a call which its epoch interrupts sees the new time.
            self.ticks.fetch_add(1, Relaxed);
            lock(&self.engines).iter().for_each(Engine::increment_epoch);
            watched.drain(..).filter_map(|work| work.upgrade()).for_each(ShortWork::has_lasted);
            let is_used = self.used.swap(false, SeqCst);
            std::mem::swap(&mut watched, &mut lock(&self.short_work));
            if is_used || !watched.is_empty() || self.kept.load(SeqCst) > 0 {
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
