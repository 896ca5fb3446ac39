//! The held locks as they are known, in the order of the screen, and the part of them that is on it.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use bellwether::error::Error;
use bellwether::lock::HeldLock;

use super::lock_reader::{LockId, Reading};
use crate::held_locks::{self, Row};
use crate::time;

/// The most holders of one lock that get a row each.
const MOST_HOLDERS: usize = 4;

/// A move through the list.
#[derive(Debug, Clone, Copy)]
pub(super) enum Scroll {
    Up,
    Down,
    PageUp,
    PageDown,
    Start,
    End,
}

/// The locks of a store.
#[derive(Debug, Default)]
pub(super) struct LockList {
    /// The store's address, without its password.
    pub(super) store: String,
    /// When the last scan ended, and the pause after it.
    pub(super) scanned: Option<(Instant, Duration)>,
    /// Those with the most waiters are first.
    held: Vec<HeldLock>,
    /// The locks that were found free since the last scan. A busy lock is soon held again, and must not be missing until the next.
    released: Vec<LockId>,
    scan_fault: Option<Error>,
    update_fault: Option<Error>,
    /// The index of the first lock on the screen, and the number of locks there.
    first: usize,
    shown: usize,
}

impl LockList {
    pub(super) fn new(store: String) -> Self {
        Self { store, ..Self::default() }
    }

    /// Takes a reading in. After a failed one, the locks stay as they were last seen.
    pub(super) fn update(&mut self, reading: Reading) {
        self.update_fault = None;
        match reading {
            Reading::Scan { held, ended, pause } => {
                self.scanned = Some((ended, pause));
                match held {
                    Ok(held) => (self.held, self.released, self.scan_fault) = (held, Vec::new(), None),
                    Err(why) => self.scan_fault = Some(why),
                }
            }
            Reading::Watched(locks) => {
                for (id, found) in locks {
                    match found {
                        Ok(lock) => self.replace(id, lock),
                        Err(why) => self.update_fault = Some(why),
                    }
                }
            }
        }
        self.held.sort_by(|one, other| order(one).cmp(&order(other)));
    }

    fn replace(&mut self, id: LockId, lock: Option<HeldLock>) {
        self.held.retain(|known| known.lock_type() != id.1 || known.name() != id.0);
        self.released.retain(|known| *known != id);
        match lock {
            Some(lock) => self.held.push(lock),
            None => self.released.push(id),
        }
    }

    /// Why the list may be out of date.
    pub(super) fn fault(&self) -> Option<&Error> {
        self.scan_fault.as_ref().or(self.update_fault.as_ref())
    }

    pub(super) fn held(&self) -> &[HeldLock] {
        &self.held
    }

    /// The locks to read between scans, the most important first.
    pub(super) fn watched(&self) -> Vec<LockId> {
        let shown = self.held.iter().skip(self.first).take(self.shown).map(|lock| (lock.name().to_owned(), lock.lock_type()));
        shown.chain(self.released.iter().rev().cloned()).collect()
    }

    /// Moves the screen. [`LockList::page`] keeps it within the list.
    pub(super) fn scroll(&mut self, scroll: Scroll) {
        let page = self.shown.saturating_sub(1).max(1);
        self.first = match scroll {
            Scroll::Up => self.first.saturating_sub(1),
            Scroll::Down => self.first + 1,
            Scroll::PageUp => self.first.saturating_sub(page),
            Scroll::PageDown => self.first + page,
            Scroll::Start => 0,
            Scroll::End => self.held.len(),
        };
    }

    /// The index of the first lock on a screen with this many rows, and the rows of each lock there.
    pub(super) fn page(&mut self, height: usize) -> (usize, Vec<Vec<Row>>) {
        let mut used = 0;
        let last_page = self.held.iter().rev().take_while(|lock| {
            used += rows(lock).len();
            used <= height
        });
        self.first = self.first.min(self.held.len().saturating_sub(last_page.count().max(1)));
        let mut used = 0;
        let page = self.held.iter().skip(self.first).map(rows).take_while(|rows| {
            let begins_on_screen = used < height;
            used += rows.len();
            begins_on_screen
        });
        let page: Vec<_> = page.collect();
        self.shown = page.len();
        (self.first, page)
    }
}

fn order(lock: &HeldLock) -> impl Ord {
    (Reverse(lock.waiters()), lock.name(), lock.lock_type())
}

fn rows(lock: &HeldLock) -> Vec<Row> {
    held_locks::rows(lock, MOST_HOLDERS, rough_time)
}

/// A time in whole seconds, if it has any. Its milliseconds would be out of date before they are read.
pub(super) fn rough_time(time: Duration) -> String {
    time::show(if time.as_secs() == 0 { time } else { Duration::from_secs(time.as_secs()) })
}
