//! Locks in memory that can have several holders: read-write locks and semaphores.

use std::collections::VecDeque;
use std::mem::discriminant;

use tokio::time::Instant;

use super::expiring::Expiring;
use super::fences::{Fences, wall_micros};
use super::locks::{Notify, later};
use crate::clock::{Millis, after};
use crate::names::{LockKeys, LockMode, Prefix};
use crate::store::{
    AcquireRequest, Attempt, BreakOutcome, Fingerprint, HolderInfo, LeaseStatus, LockInfo, MAX_HOLDERS, Notification, QueueMode,
    Release, ReleaseOutcome, Token,
};

/// All such locks.
#[derive(Debug, Default)]
pub(super) struct SharedTable {
    locks: Expiring<SharedLock>,
    fences: Fences,
}

/// A read-write lock or semaphore.
#[derive(Debug, Default)]
struct SharedLock {
    holders: Vec<Holder>,
    /// The waiters, in their order.
    queue: VecDeque<(LockMode, AcquireRequest)>,
    /// When their places expire. All of them are in this process, so a sign of life of one keeps the places of all.
    kept: Option<Instant>,
}

#[derive(Debug)]
struct Holder {
    mode: LockMode,
    token: Token,
    fence: u64,
    ends: Option<Instant>,
}

impl Holder {
    /// Whether this holder has the token and uses the lock in the same way. The number of permits does not matter.
    fn matches(&self, mode: LockMode, token: &Token) -> bool {
        self.token == *token && discriminant(&self.mode) == discriminant(&mode)
    }

    fn lives(&self, now: Instant) -> bool {
        self.ends.is_none_or(|end| now < end)
    }

    fn holding(&self, now: Instant) -> LeaseStatus {
        self.ends.map_or(LeaseStatus::Unlimited, |end| LeaseStatus::Left(end.saturating_duration_since(now)))
    }
}

impl SharedLock {
    /// The holder with this token that uses the lock in this way.
    fn holder(&mut self, mode: LockMode, token: &Token) -> Option<&mut Holder> {
        self.holders.iter_mut().find(|holder| holder.matches(mode, token))
    }

    fn fits(&self, mode: LockMode) -> bool {
        mode.fits(self.holders.iter().map(|holder| holder.mode))
    }

    fn join(&mut self, mode: LockMode, request: &AcquireRequest, now: Instant) {
        let kept = Some(after(now, request.kept.duration()));
        self.kept = if self.queue.is_empty() { kept } else { self.kept.max(kept) };
        if !self.queue.iter().any(|(_, waiting)| waiting == request) {
            self.queue.push_back((mode, request.clone()));
        }
    }

    fn leave(&mut self, request: &AcquireRequest) {
        self.queue.retain(|(_, waiting)| waiting != request);
    }

    /// Grants the lock to the waiters in their order, for as long as it is free for the first of them.
    fn grant_waiters(&mut self, lock: &LockKeys, fences: &mut Fences, notify: Notify<'_>, now: Instant) {
        let mut unheard = VecDeque::new();
        while let Some((mode, request)) = self.queue.pop_front_if(|(mode, _)| mode.fits(self.holders.iter().map(|h| h.mode))) {
            let fence = fences.next(lock, now);
            if notify(Notification::Granted { token: request.token.clone(), fence, in_full: false }) {
                let ends = Some(after(now, request.granted().duration()));
                self.holders.push(Holder { mode, token: request.token, fence, ends });
            } else {
                unheard.push_back((mode, request));
            }
        }
        unheard.append(&mut self.queue);
        self.queue = unheard;
    }

    fn waiters(&self, now: Instant) -> u64 {
        if self.kept.is_some_and(|end| now < end) { self.queue.len() as u64 } else { 0 }
    }

    /// Removes holders whose leases have ended, and the queue if its places have expired.
    fn remove_expired(&mut self, now: Instant) {
        self.holders.retain(|holder| holder.lives(now));
        if self.waiters(now) == 0 {
            self.queue.clear();
        }
    }

    /// When the last lease or place in the queue ends; `None` for never.
    fn ends(&self) -> Option<Instant> {
        let waiting = self.kept.filter(|_| !self.queue.is_empty()).map(Some);
        let ends = self.holders.iter().map(|holder| holder.ends).chain(waiting);
        ends.max_by_key(|ends| (ends.is_none(), *ends)).flatten()
    }
}

impl SharedTable {
    /// `None` for a token that was released before.
    pub(super) fn attempt(
        &mut self,
        lock: &LockKeys,
        request: &AcquireRequest,
        queue_mode: QueueMode,
        notify: Notify<'_>,
        now: Instant,
    ) -> Option<Attempt> {
        self.with(lock, now, |state, fences| {
            let last = fences.last(lock, now);
            let ends = request.taken(queue_mode).map(|lease| after(now, lease.duration()));
            if let Some(holder) = state.holder(lock.share(), &request.token) {
                // The lease never becomes shorter, since this attempt may be a late one, after the lock was confirmed or extended.
                holder.ends = later(holder.ends, ends);
                let fence = holder.fence;
                state.leave(request);
                state.grant_waiters(lock, fences, notify, now);
                return Some(Attempt::Acquired { fence });
            }
            if fences.released(lock, &request.token, now).is_some() {
                return None;
            }
            let others_first = state.queue.front().is_some_and(|(_, first)| first != request);
            if others_first || !state.fits(lock.share()) {
                if queue_mode.joins {
                    state.join(lock.share(), request, now);
                }
                state.grant_waiters(lock, fences, notify, now);
                let first_end = state.holders.iter().filter_map(|holder| holder.ends).min();
                let lease_left = first_end.map(|end| end.saturating_duration_since(now));
                return Some(Attempt::Busy { lease_left, fence: last });
            }
            state.leave(request);
            let fence = fences.next(lock, now);
            state.holders.push(Holder { mode: lock.share(), token: request.token.clone(), fence, ends });
            state.grant_waiters(lock, fences, notify, now);
            Some(Attempt::Acquired { fence })
        })
    }

    /// An attempt while another type holds the name. Returns the last fence; `None` for a token that was released before.
    pub(super) fn wait_for_rival(&mut self, lock: &LockKeys, request: &AcquireRequest, joins: bool, now: Instant) -> Option<u64> {
        self.with(lock, now, |state, fences| {
            if fences.released(lock, &request.token, now).is_some() {
                return None;
            }
            if joins {
                state.join(lock.share(), request, now);
            }
            Some(fences.last(lock, now))
        })
    }

    pub(super) fn release(&mut self, lock: &LockKeys, release: Release<'_>, notify: Notify<'_>, now: Instant) -> ReleaseOutcome {
        let Release { token, withdraws, .. } = release;
        self.with(lock, now, |state, fences| {
            if let Some(request) = withdraws {
                state.leave(request);
            }
            let held = state.holder(lock.share(), token).is_some();
            state.holders.retain(|holder| !holder.matches(lock.share(), token));
            let released = match (held, fences.released(lock, token, now)) {
                (false, Some(true)) => ReleaseOutcome::Before,
                (false, _) => ReleaseOutcome::NotHeld,
                (true, _) => ReleaseOutcome::Now,
            };
            if released != ReleaseOutcome::Before {
                fences.note_release(lock, token, held, now);
            }
            // Needed even if the token did not hold the lock: its place in the queue is gone, and the lock may be free for the waiters
            // behind it.
            state.grant_waiters(lock, fences, notify, now);
            released
        })
    }

    pub(super) fn extend(&mut self, lock: &LockKeys, token: &Token, by: Millis, now: Instant) -> LeaseStatus {
        self.held(lock, token, now, |holder| holder.ends = holder.ends.map(|end| after(end, by.duration())))
    }

    pub(super) fn renew(
        &mut self,
        lock: &LockKeys,
        token: &Token,
        lease: Option<Millis>,
        may_shorten: bool,
        now: Instant,
    ) -> Option<(LeaseStatus, u64)> {
        self.with(lock, now, |state, _| {
            let holder = state.holder(lock.share(), token)?;
            let ends = lease.map(|lease| after(now, lease.duration()));
            holder.ends = if may_shorten { ends } else { later(holder.ends, ends) };
            Some((holder.holding(now), holder.fence))
        })
    }

    pub(super) fn holding(&mut self, lock: &LockKeys, token: &Token, now: Instant) -> LeaseStatus {
        self.held(lock, token, now, |_| ())
    }

    pub(super) fn holders(&self, lock: &LockKeys, now: Instant) -> u64 {
        let Some(state) = self.locks.get(lock.key(), now) else { return 0 };
        state.value.holders.iter().filter(|holder| holder.lives(now)).count() as u64
    }

    pub(super) fn is_held(&self, key: &str, now: Instant) -> bool {
        self.locks.get(key, now).is_some_and(|state| state.value.holders.iter().any(|holder| holder.lives(now)))
    }

    pub(super) fn inspect(&self, lock: &LockKeys, now: Instant) -> Option<LockInfo> {
        let state = &self.locks.get(lock.key(), now)?.value;
        let mut holders: Vec<_> = state.holders.iter().filter(|holder| holder.lives(now)).collect();
        let count = holders.len() as u64;
        holders.sort_by_key(|holder| (holder.ends.is_none(), holder.ends));
        let seen = |holder: &&Holder| {
            let left = holder.ends.map(|end| end.saturating_duration_since(now));
            HolderInfo::new(&holder.token, holder.mode, Some(holder.fence), left)
        };
        let holders: Vec<_> = holders.iter().take(MAX_HOLDERS).map(seen).collect();
        let fence = Some(self.fences.last(lock, now)).filter(|last| *last > 0);
        (count > 0).then(|| LockInfo {
            lock: lock.clone(),
            holders,
            count,
            fence,
            waiters: state.waiters(now),
            read_at: Some(wall_micros()),
        })
    }

    /// Reads up to `most` keys of such locks, beginning after the key `from`. Returns the keys, and what is known of the locks under
    /// `prefix` among them.
    pub(super) fn inspect_batch(
        &self,
        prefix: &Prefix,
        from: Option<&str>,
        most: usize,
        now: Instant,
    ) -> (Vec<String>, Vec<LockInfo>) {
        let keys = self.locks.keys("", from, most);
        let locks = keys.iter().filter_map(|key| LockKeys::from_discovery_key(prefix, key));
        let seen = locks.filter_map(|lock| self.inspect(&lock, now)).collect();
        (keys, seen)
    }

    pub(super) fn break_lock(&mut self, lock: &LockKeys, seen: &Fingerprint, notify: Notify<'_>, now: Instant) -> BreakOutcome {
        self.with(lock, now, |state, fences| {
            let Some(at) = state.holders.iter().position(|holder| Fingerprint::of(&holder.token) == *seen) else {
                return match state.holders.is_empty() {
                    _ if fences.was_broken(lock, seen, now) => {
                        BreakOutcome::Yes { fence: fences.last(lock, now), handed_on: false }
                    }
                    true => BreakOutcome::Free,
                    false => BreakOutcome::ChangedHands,
                };
            };
            let holder = state.holders.swap_remove(at);
            let fence = fences.next(lock, now);
            fences.note_broken(lock, seen, now);
            fences.note_taken(lock, &holder.token, now);
            state.grant_waiters(lock, fences, notify, now);
            BreakOutcome::Yes { fence, handed_on: fences.last(lock, now) > fence }
        })
    }

    fn held(&mut self, lock: &LockKeys, token: &Token, now: Instant, change: impl FnOnce(&mut Holder)) -> LeaseStatus {
        self.with(lock, now, |state, _| {
            let Some(holder) = state.holder(lock.share(), token) else { return LeaseStatus::No };
            change(holder);
            holder.holding(now)
        })
    }

    /// Removes what has expired from a lock, changes it, and forgets the lock if it has neither holders nor waiters.
    fn with<T>(&mut self, lock: &LockKeys, now: Instant, change: impl FnOnce(&mut SharedLock, &mut Fences) -> T) -> T {
        let mut state = self.locks.remove(lock.key(), now).unwrap_or_default();
        state.remove_expired(now);
        let given = change(&mut state, &mut self.fences);
        if !state.holders.is_empty() || !state.queue.is_empty() {
            let ends = state.ends();
            self.locks.insert(lock.key(), state, ends, now);
        }
        given
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.locks.len()
    }
}

#[cfg(test)]
mod tests;
