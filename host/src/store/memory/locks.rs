//! Plain locks in memory: their holders, queues and last fences.

use std::collections::VecDeque;

use tokio::time::Instant;

use super::expiring::{Expiring, Slot};
use super::fences::{Fences, wall_micros};
use crate::clock::{Millis, after};
use crate::names::{LockKeys, Prefix};
use crate::store::locks::RIVAL_POLL;
use crate::store::{
    AcquireRequest, Adopted, Attempt, AttemptAll, BreakOutcome, Fingerprint, HolderInfo, LeaseStatus, LockInfo, Notification,
    QueueMode, Release, ReleaseOutcome, Token,
};

/// All plain locks.
#[derive(Debug, Default)]
pub(super) struct LockTable {
    held: Expiring<Token>,
    fences: Fences,
    /// The waiters, by the lock's key, in their order. All of them are in this process, so a sign of life of one keeps the places of all.
    /// Without any, for example because their runtime has ended, all places expire.
    queues: Expiring<VecDeque<AcquireRequest>>,
}

/// Notifies the watches of a lock that it was granted. False if there are none.
pub(super) type Notify<'a> = &'a dyn Fn(Notification) -> bool;

impl LockTable {
    /// `None` for a token that was released before.
    pub(super) fn attempt(
        &mut self,
        lock: &LockKeys,
        request: &AcquireRequest,
        queue_mode: QueueMode,
        notify: Notify<'_>,
        now: Instant,
    ) -> Option<Attempt> {
        let QueueMode { joins, fair, .. } = queue_mode;
        let token = &request.token;
        let last = self.fences.last(lock, now);
        let others_first = fair && self.first(lock, now).is_some_and(|first| first != request);
        let fence = match self.held.get(lock.key(), now) {
            // It is the same holder, so the fence stays the same.
            Some(slot) if slot.value == *token => Some(last).filter(|last| *last > 0),
            _ if self.fences.released(lock, token, now).is_some() => return None,
            None if !others_first => None,
            held => {
                let free = held.is_none();
                if joins {
                    self.join(lock, request, now);
                }
                if free {
                    self.grant_next(lock, notify, now);
                }
                let lease_left = self.held.get(lock.key(), now).and_then(|slot| slot.left(now));
                return Some(Attempt::Busy { lease_left, fence: last });
            }
        };
        // As on a server, where any other attempt leaves the queue as it is.
        if joins {
            self.leave(lock, request, now);
        }
        let ends = request.taken(queue_mode).map(|lease| after(now, lease.duration()));
        self.hold(lock, token, ends, now);
        let fence = fence.unwrap_or_else(|| self.fences.next(lock, now));
        self.keep_fence(lock, now);
        Some(Attempt::Acquired { fence })
    }

    /// An attempt while another type holds the name. Returns the last fence; `None` for a token that was released before.
    pub(super) fn wait_for_rival(&mut self, lock: &LockKeys, request: &AcquireRequest, joins: bool, now: Instant) -> Option<u64> {
        if self.fences.released(lock, &request.token, now).is_some() {
            return None;
        }
        if joins {
            self.join(lock, request, now);
        }
        Some(self.fences.last(lock, now))
    }

    /// `None` for a token that was released before. `with_rival` is the index of the first name that another type holds.
    pub(super) fn attempt_all(
        &mut self,
        locks: &[LockKeys],
        request: &AcquireRequest,
        fair: bool,
        with_rival: Option<usize>,
        now: Instant,
    ) -> Option<AttemptAll> {
        let token = &request.token;
        let mut all_held = true;
        for (first, lock) in locks.iter().enumerate() {
            match self.held.get(lock.key(), now) {
                Some(slot) if slot.value == *token => {}
                _ if self.fences.released(lock, token, now).is_some() => return None,
                Some(slot) => return Some(AttemptAll::Busy { first, lease_left: slot.left(now) }),
                None if with_rival == Some(first) => return Some(AttemptAll::Busy { first, lease_left: Some(RIVAL_POLL) }),
                None if fair && self.first(lock, now).is_some() => {
                    return Some(AttemptAll::Busy { first, lease_left: None });
                }
                None => all_held = false,
            }
        }
        let last = locks.first().map_or(0, |lock| self.fences.last(lock, now));
        let same = last > 0 && locks.iter().all(|lock| self.fences.last(lock, now) == last);
        let fence = if all_held && same { last } else { self.fences.next_of_all(locks, now) };
        let ends = request.lease.map(|lease| after(now, lease.duration()));
        for lock in locks {
            self.hold(lock, token, ends, now);
            self.keep_fence(lock, now);
        }
        Some(AttemptAll::Acquired { fence })
    }

    pub(super) fn adopt(&mut self, lock: &LockKeys, old: &Token, new: &Token, now: Instant) -> Option<Adopted> {
        if let Some(slot) = self.held_by(lock, new, now) {
            let lease_left = slot.left(now);
            let last = Some(self.fences.last(lock, now)).filter(|last| *last > 0);
            return Some(Adopted { fence: last.unwrap_or_else(|| self.fences.next(lock, now)), lease_left });
        }
        if self.fences.released(lock, new, now).is_some() {
            return None;
        }
        let slot = self.held_by(lock, old, now)?;
        slot.value = new.clone();
        let lease_left = slot.left(now);
        self.fences.note_taken(lock, old, now);
        let fence = self.fences.next(lock, now);
        self.keep_fence(lock, now);
        Some(Adopted { fence, lease_left })
    }

    /// The lease never becomes shorter, since the attempt may be a late one, after the lock was confirmed or extended.
    fn hold(&mut self, lock: &LockKeys, token: &Token, ends: Option<Instant>, now: Instant) {
        let ends = self.held_by(lock, token, now).map_or(ends, |slot| later(slot.ends, ends));
        self.held.insert(lock.key(), token.clone(), ends, now);
    }

    /// Makes the fence outlast the lease of the lock's holder.
    fn keep_fence(&mut self, lock: &LockKeys, now: Instant) {
        if let Some(slot) = self.held.get(lock.key(), now) {
            self.fences.outlast(lock, slot.ends, now);
        }
    }

    pub(super) fn release(&mut self, lock: &LockKeys, release: Release<'_>, notify: Notify<'_>, now: Instant) -> ReleaseOutcome {
        let Release { token, withdraws, next, yields, in_full } = release;
        if let Some(request) = withdraws {
            self.leave(lock, request, now);
        }
        let held = self.held_by(lock, token, now).is_some();
        if !held && self.fences.released(lock, token, now) == Some(true) {
            let passed = next.is_some_and(|next| self.held_by(lock, &next.token, now).is_some());
            let last = self.fences.last(lock, now);
            return if passed { ReleaseOutcome::Passed { fence: last, in_full: false } } else { ReleaseOutcome::Before };
        }
        self.fences.note_release(lock, token, held, now);
        if !held {
            self.keep_fence(lock, now);
            return ReleaseOutcome::NotHeld;
        }
        self.held.remove(lock.key(), now);
        if let Some(next) = next {
            if yields {
                self.join(lock, next, now);
            }
            if !yields || self.first(lock, now) == Some(next) {
                self.leave(lock, next, now);
                let fence = self.grant(lock, next, now);
                let full_lease = next.lease.filter(|_| in_full && self.fences.released(lock, &next.token, now).is_none());
                if full_lease.is_some() {
                    self.renew(lock, &next.token, full_lease, true, now);
                }
                return ReleaseOutcome::Passed { fence, in_full: full_lease.is_some() };
            }
        }
        self.grant_next(lock, notify, now);
        ReleaseOutcome::Now
    }

    fn first(&self, lock: &LockKeys, now: Instant) -> Option<&AcquireRequest> {
        self.queues.get(lock.key(), now).and_then(|queue| queue.value.front())
    }

    fn join(&mut self, lock: &LockKeys, request: &AcquireRequest, now: Instant) {
        let ends = Some(after(now, request.kept.duration()));
        let Some(queue) = self.queues.get_mut(lock.key(), now) else {
            return self.queues.insert(lock.key(), VecDeque::from([request.clone()]), ends, now);
        };
        queue.ends = queue.ends.max(ends);
        if !queue.value.contains(request) {
            queue.value.push_back(request.clone());
        }
    }

    fn leave(&mut self, lock: &LockKeys, request: &AcquireRequest, now: Instant) {
        let Some(queue) = self.queues.get_mut(lock.key(), now) else { return };
        queue.value.retain(|waiting| waiting != request);
        if queue.value.is_empty() {
            self.queues.remove(lock.key(), now);
        }
    }

    /// Grants a free lock to the first waiter, if a watch receives the notification.
    fn grant_next(&mut self, lock: &LockKeys, notify: Notify<'_>, now: Instant) {
        let Some(first) = self.first(lock, now).cloned() else { return };
        let fence = self.grant(lock, &first, now);
        if notify(Notification::Granted { token: first.token.clone(), fence, in_full: false }) {
            self.leave(lock, &first, now);
        } else {
            self.held.remove(lock.key(), now);
        }
    }

    /// Grants a free lock, until the waiter confirms it, for at most as long as its place in the queue would last.
    fn grant(&mut self, lock: &LockKeys, request: &AcquireRequest, now: Instant) -> u64 {
        let ends = after(now, request.granted().duration());
        self.held.insert(lock.key(), request.token.clone(), Some(ends), now);
        self.fences.next(lock, now)
    }

    pub(super) fn extend(&mut self, lock: &LockKeys, token: &Token, by: Millis, now: Instant) -> LeaseStatus {
        let Some(slot) = self.held_by(lock, token, now) else { return LeaseStatus::No };
        slot.ends = slot.ends.map(|end| after(end, by.duration()));
        let status = holding(slot, now);
        self.keep_fence(lock, now);
        status
    }

    /// Returns the new lease with the fence, if the token holds the lock.
    pub(super) fn renew(
        &mut self,
        lock: &LockKeys,
        token: &Token,
        lease: Option<Millis>,
        may_shorten: bool,
        now: Instant,
    ) -> Option<(LeaseStatus, u64)> {
        let slot = self.held_by(lock, token, now)?;
        let ends = lease.map(|lease| after(now, lease.duration()));
        slot.ends = if may_shorten { ends } else { later(slot.ends, ends) };
        let status = holding(slot, now);
        self.keep_fence(lock, now);
        Some((status, self.fences.last(lock, now)))
    }

    pub(super) fn holding(&mut self, lock: &LockKeys, token: &Token, now: Instant) -> LeaseStatus {
        self.held_by(lock, token, now).map_or(LeaseStatus::No, |slot| holding(slot, now))
    }

    #[cfg(test)]
    pub(super) fn forget(&mut self, lock: &LockKeys, now: Instant) {
        self.held.remove(lock.key(), now);
    }

    pub(super) fn holders(&self, lock: &LockKeys, now: Instant) -> u64 {
        self.is_held(lock.key(), now).into()
    }

    pub(super) fn is_held(&self, key: &str, now: Instant) -> bool {
        self.held.get(key, now).is_some()
    }

    pub(super) fn inspect(&self, lock: &LockKeys, now: Instant) -> Option<LockInfo> {
        let slot = self.held.get(lock.key(), now)?;
        let fence = Some(self.fences.last(lock, now)).filter(|last| *last > 0);
        let waiters = self.queues.get(lock.key(), now).map_or(0, |queue| queue.value.len() as u64);
        let holder = HolderInfo::new(&slot.value, lock.share(), fence, slot.left(now));
        Some(LockInfo { lock: lock.clone(), holders: vec![holder], count: 1, fence, waiters, read_at: Some(wall_micros()) })
    }

    /// Reads up to `most` keys of held locks under `prefix`, beginning after the key `from`. Returns the keys and what is known of their
    /// locks.
    pub(super) fn inspect_batch(
        &self,
        prefix: &Prefix,
        from: Option<&str>,
        most: usize,
        now: Instant,
    ) -> (Vec<String>, Vec<LockInfo>) {
        let keys = self.held.keys(prefix.as_str(), from, most);
        let locks = keys.iter().filter_map(|key| LockKeys::of_key(prefix, key));
        let seen = locks.filter_map(|lock| self.inspect(&lock, now)).collect();
        (keys, seen)
    }

    pub(super) fn break_lock(&mut self, lock: &LockKeys, seen: &Fingerprint, notify: Notify<'_>, now: Instant) -> BreakOutcome {
        let holder = self.held.get(lock.key(), now).map(|slot| slot.value.clone());
        match holder {
            Some(holder) if Fingerprint::of(&holder) == *seen => {
                self.held.remove(lock.key(), now);
                let fence = self.fences.next(lock, now);
                self.fences.note_broken(lock, seen, now);
                self.fences.note_taken(lock, &holder, now);
                self.grant_next(lock, notify, now);
                BreakOutcome::Yes { fence, handed_on: self.holders(lock, now) > 0 }
            }
            holder if self.fences.was_broken(lock, seen, now) => {
                // A later holder has the last fence.
                let fence = self.fences.last(lock, now) - u64::from(holder.is_some());
                BreakOutcome::Yes { fence, handed_on: holder.is_some() }
            }
            Some(_) => BreakOutcome::ChangedHands,
            None => BreakOutcome::Free,
        }
    }

    fn held_by(&mut self, lock: &LockKeys, token: &Token, now: Instant) -> Option<&mut Slot<Token>> {
        self.held.get_mut(lock.key(), now).filter(|slot| slot.value == *token)
    }
}

/// The later of two ends. `None` is no end.
pub(super) fn later(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    Some(one?.max(other?))
}

fn holding(slot: &Slot<Token>, now: Instant) -> LeaseStatus {
    slot.left(now).map_or(LeaseStatus::Unlimited, LeaseStatus::Left)
}

#[cfg(test)]
mod tests;
