//! What is remembered of locks after their release: the last fences and the released tokens.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

use super::expiring::Expiring;
use crate::clock::{after, micros};
use crate::names::LockKeys;
use crate::store::locks::FENCE_RETENTION;
use crate::store::{Fingerprint, Token};

/// The fences and released tokens of all locks.
#[derive(Debug, Default)]
pub(super) struct Fences(Expiring<Fence>);

/// What is remembered of one lock.
#[derive(Debug, Default)]
struct Fence {
    last: u64,
    /// How the last tokens have ended, newest first.
    notes: VecDeque<Note>,
    /// The last tokens that were adopted or broken. Their holders never release them.
    pinned: VecDeque<Token>,
}

/// The end of a token, as `fence.lua` notes it.
#[derive(Debug, PartialEq, Eq)]
enum Note {
    /// It cannot be used again. `held`: whether it held the lock when it was released.
    Released { token: Token, held: bool },
    /// Its holder lost the lock by force.
    Broken(Fingerprint),
}

/// How long a fence is remembered. After that time the wall clock gives larger ones.
pub(super) const FENCE_KEPT: Duration = FENCE_RETENTION.duration();

/// How many notes are kept for each lock. They are needed only for repeated and late requests.
const MOST_NOTES: usize = 8;
const MOST_PINNED: usize = 32;

impl Fences {
    /// The last fence; 0 if it is not known.
    pub(super) fn last(&self, lock: &LockKeys, now: Instant) -> u64 {
        self.0.get(lock.fence(), now).map_or(0, |slot| slot.value.last)
    }

    /// A new fence, larger than all before. This includes forgotten fences, because the wall clock has advanced.
    pub(super) fn next(&mut self, lock: &LockKeys, now: Instant) -> u64 {
        self.next_of_all(std::slice::from_ref(lock), now)
    }

    /// A new fence for several locks, larger than all earlier fences of each.
    pub(super) fn next_of_all(&mut self, locks: &[LockKeys], now: Instant) -> u64 {
        let last = locks.iter().map(|lock| self.last(lock, now)).max().unwrap_or_default();
        let next = last.saturating_add(1).max(wall_micros());
        for lock in locks {
            let before = self.0.remove(lock.fence(), now).unwrap_or_default();
            self.remember(lock, Fence { last: next, ..before }, now);
        }
        next
    }

    /// Whether a released token held the lock; `None` if it was not released recently.
    pub(super) fn released(&self, lock: &LockKeys, token: &Token, now: Instant) -> Option<bool> {
        let fence = self.0.get(lock.fence(), now)?;
        [true, false]
            .into_iter()
            .find(|held| fence.value.notes.contains(&Note::Released { token: token.clone(), held: *held }))
            .or_else(|| fence.value.pinned.contains(token).then_some(false))
    }

    /// Remembers that a token was released, and whether it held the lock.
    pub(super) fn note_release(&mut self, lock: &LockKeys, token: &Token, held: bool, now: Instant) {
        self.note(lock, Note::Released { token: token.clone(), held }, now);
    }

    /// Remembers that the lock was taken from a token, for longer than a release.
    pub(super) fn note_taken(&mut self, lock: &LockKeys, token: &Token, now: Instant) {
        self.note_release(lock, token, false, now);
        if let Some(fence) = self.0.get_mut(lock.fence(), now) {
            fence.value.pinned.push_front(token.clone());
            fence.value.pinned.truncate(MOST_PINNED);
        }
    }

    fn note(&mut self, lock: &LockKeys, note: Note, now: Instant) {
        let mut fence = self.0.remove(lock.fence(), now).unwrap_or_default();
        if !fence.notes.contains(&note) {
            fence.notes.push_front(note);
            fence.notes.truncate(MOST_NOTES);
        }
        self.remember(lock, fence, now);
    }

    /// Remembers that the lock was taken from this holder by force.
    pub(super) fn note_broken(&mut self, lock: &LockKeys, holder: &Fingerprint, now: Instant) {
        self.note(lock, Note::Broken(holder.clone()), now);
    }

    /// Whether this holder has lost the lock by force.
    pub(super) fn was_broken(&self, lock: &LockKeys, holder: &Fingerprint, now: Instant) -> bool {
        self.0.get(lock.fence(), now).is_some_and(|slot| slot.value.notes.contains(&Note::Broken(holder.clone())))
    }

    /// Keeps the fence of a lock that is held until `ends`, or without an end.
    pub(super) fn outlast(&mut self, lock: &LockKeys, ends: Option<Instant>, now: Instant) {
        if let Some(slot) = self.0.get_mut(lock.fence(), now) {
            slot.ends = ends.map(|end| after(end, FENCE_KEPT));
        }
    }

    fn remember(&mut self, lock: &LockKeys, fence: Fence, now: Instant) {
        self.0.insert(lock.fence(), fence, Some(after(now, FENCE_KEPT)), now);
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

/// The clock that fences follow.
pub(super) fn wall_micros() -> u64 {
    micros(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
