//! Lets a tenant that is slowed down take its pauses in short pieces.
//!
//! A guest that floods the host with calls keeps the workers and the store busy too. On few cores, the kernel then lets one of them
//! wait behind the guest until its next tick, which is milliseconds. Pauses between the calls end that wait, and the tenant owes them
//! anyway.

use std::cell::Cell;
use std::time::{Duration, Instant};

use super::{Account, processor_clock};

/// How long a guest computes between two pauses. That is about one round trip to a store nearby.
const STRETCH: Duration = Duration::from_micros(80);

/// The kernel adds some 50 µs. The timers of tokio are too coarse for this, so the thread sleeps.
const PAUSE: Duration = Duration::from_micros(20);

thread_local! {
    /// The end of the last pause. `None` on threads that must not sleep.
    static RESUMED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// For threads that only run guests.
pub(crate) fn allow_on_this_thread() {
    RESUMED.set(Some(Instant::now()));
}

impl Account {
    /// Sleeps for a moment, if that is due.
    pub(crate) fn pause_shortly(&self) {
        if RESUMED.get().is_some_and(|resumed| self.has_cores() && resumed.elapsed() > STRETCH)
            && self.pace.with(|pace| pace.is_behind(tokio::time::Instant::now())) == Some(true)
        {
            processor_clock::sleep(PAUSE);
            RESUMED.set(Some(Instant::now()));
        }
    }
}
