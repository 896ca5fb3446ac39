//! The time slice of the guest on this thread: one poll of its call.
//!
//! The guest's epoch callback has no access to the code that polls it, so both meet in a thread-local record.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::system::processor::thread_time;

/// Slices up to this length delay others as little as the polls of any task.
pub(super) const SHORT: Duration = Duration::from_micros(500);

thread_local! {
    static PRESENT: Cell<TimeSlice> = const { Cell::new(TimeSlice::new(None)) };
}

/// What is known of one poll of a guest.
#[derive(Clone, Copy)]
pub(super) struct TimeSlice {
    /// `None` if the poll is not measured by the wall clock.
    began: Option<Instant>,
    /// The guest has stopped because its epoch ended, and not to wait for the host.
    pub(super) has_yielded: bool,
    /// Whether the guest had a lock or a claim when an epoch ended. `None` if no epoch has ended.
    pub(super) holds_locks: Option<bool>,
}

impl TimeSlice {
    const fn new(began: Option<Instant>) -> Self {
        Self { began, has_yielded: false, holds_locks: None }
    }

    /// Polls a guest, and returns the record of that poll too.
    pub(super) fn record<T>(began: Option<Instant>, poll: impl FnOnce() -> T) -> (T, Self) {
        PRESENT.set(Self::new(began));
        (poll(), PRESENT.get())
    }
}

pub(crate) fn note_yield() {
    PRESENT.set(TimeSlice { has_yielded: true, ..PRESENT.get() });
}

pub(crate) fn note_locks(holds_locks: bool) {
    PRESENT.set(TimeSlice { holds_locks: Some(holds_locks), ..PRESENT.get() });
}

/// Whether the guest on this thread has only just been resumed. An epoch that has passed while it waited is no reason to yield.
pub(crate) fn has_just_begun() -> bool {
    PRESENT.get().began.is_some_and(|began| began.elapsed() < SHORT)
}

/// Measures a poll.
#[derive(Clone, Copy)]
pub(crate) enum Clock {
    Wall(Instant),
    Thread(Duration),
}

impl Clock {
    /// Measures the processor's time, where the system tells it.
    pub(crate) fn of_thread() -> Self {
        thread_time().map_or_else(|| Self::Wall(Instant::now()), Self::Thread)
    }

    pub(crate) fn elapsed(self) -> Duration {
        match self {
            Self::Wall(began) => began.elapsed(),
            Self::Thread(began) => thread_time().unwrap_or(began).saturating_sub(began),
        }
    }
}
