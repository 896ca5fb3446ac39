//! Locks of all types in memory: their holders and queues.
//!
//! A plain lock follows the rules of the other types with one holder, except where `is_plain` says otherwise.

use std::collections::VecDeque;
use std::mem::discriminant;
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::Instant;

use super::expiring::{Expiring, end_of};
use super::fences::{Fences, wall_micros};
use crate::clock::{Millis, after};
use crate::names::{LockKeys, LockMode};
use crate::store::locks::RIVAL_POLL;
use crate::store::{
    AcquireRequest, Adopted, Attempt, AttemptAll, BreakOutcome, Fingerprint, HolderInfo, LeaseStatus, LockInfo, MAX_HOLDERS,
    Notification, QueueMode, Release, ReleaseOutcome, Token,
};

/// All locks, by their keys.
#[derive(Debug, Default)]
pub(super) struct LockTable {
    pub(super) locks: Expiring<LockState>,
    fences: Fences,
}

/// A lock that has holders or waiters.
#[derive(Debug, Default)]
pub(super) struct LockState {
    holders: SmallVec<Holder, 1>,
    /// The waiters, in their order.
    queue: VecDeque<(LockMode, AcquireRequest)>,
    /// When their places expire, for example because their runtime has ended. All of them are in this process, so a sign of life of one
    /// keeps the places of all.
    kept: Option<Instant>,
}

#[derive(Debug)]
struct Holder {
    mode: LockMode,
    token: Token,
    fence: u64,
    ends: Option<Instant>,
}

/// Notifies the watches of a lock that it was granted. False if there are none.
type Notify<'a> = &'a dyn Fn(Notification) -> bool;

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
        let (mode, is_plain, has_rival) = (lock.share(), lock.share().is_alone(), self.has_rival(lock, now));
        self.with(lock, now, |state, fences| {
            let ends = end_of(request.taken(queue_mode), now);
            let others_first = (queue_mode.fair || !is_plain) && state.first().is_some_and(|first| first != request);
            let fence = if let Some(holder) = state.holder(mode, &request.token) {
                holder.keep_until(ends);
                holder.fence
            } else if fences.released(lock, &request.token, now).is_some() {
                return None;
            } else if has_rival || others_first || !state.fits(mode) {
                let fence = fences.last(lock, now);
                if queue_mode.joins {
                    state.join(mode, request, now);
                }
                if has_rival {
                    return Some(Attempt::Busy { lease_left: Some(RIVAL_POLL), fence });
                }
                state.grant_waiters(lock, fences, notify, now);
                return Some(Attempt::Busy {
                    lease_left: state.holders.iter().filter_map(|holder| holder.left(now)).min(),
                    fence,
                });
            } else {
                let fence = fences.next(lock, now);
                state.holders.push(Holder { mode, token: request.token.clone(), fence, ends });
                fence
            };
            // As on a server, where any other attempt leaves the queue of a plain lock as it is.
            if queue_mode.joins || !is_plain {
                state.leave(request);
            }
            state.grant_waiters(lock, fences, notify, now);
            Some(Attempt::Acquired { fence })
        })
    }

    /// `None` for a token that was released before.
    pub(super) fn attempt_all(
        &mut self,
        locks: &[LockKeys],
        request: &AcquireRequest,
        fair: bool,
        now: Instant,
    ) -> Option<AttemptAll> {
        let token = &request.token;
        let mut all_held = true;
        for (first, lock) in locks.iter().enumerate() {
            match self.living_holders(lock.key(), now).next() {
                Some(holder) if holder.token == *token => {}
                _ if self.fences.released(lock, token, now).is_some() => return None,
                Some(holder) => return Some(AttemptAll::Busy { first, lease_left: holder.left(now) }),
                None if self.has_rival(lock, now) => return Some(AttemptAll::Busy { first, lease_left: Some(RIVAL_POLL) }),
                None if fair && self.waiters(lock, now) > 0 => return Some(AttemptAll::Busy { first, lease_left: None }),
                None => all_held = false,
            }
        }
        let last = locks.first().map_or(0, |lock| self.fences.last(lock, now));
        let same = last > 0 && locks.iter().all(|lock| self.fences.last(lock, now) == last);
        let fence = if all_held && same { last } else { self.fences.next_of_all(locks, now) };
        let ends = end_of(request.lease, now);
        for lock in locks {
            self.with(lock, now, |state, _| match state.holder(lock.share(), token) {
                Some(holder) => {
                    holder.fence = fence;
                    holder.keep_until(ends);
                }
                None => state.holders.push(Holder { mode: lock.share(), token: token.clone(), fence, ends }),
            });
        }
        Some(AttemptAll::Acquired { fence })
    }

    pub(super) fn adopt(&mut self, lock: &LockKeys, old: &Token, new: &Token, now: Instant) -> Option<Adopted> {
        self.with(lock, now, |state, fences| {
            let holder = state.holders.first_mut()?;
            if holder.token != *new {
                if holder.token != *old || fences.released(lock, new, now).is_some() {
                    return None;
                }
                fences.note_taken(lock, old, now);
                (holder.token, holder.fence) = (new.clone(), fences.next(lock, now));
            }
            Some(Adopted { fence: holder.fence, lease_left: holder.left(now) })
        })
    }

    pub(super) fn release(&mut self, lock: &LockKeys, release: Release<'_>, notify: Notify<'_>, now: Instant) -> ReleaseOutcome {
        let (mode, is_plain) = (lock.share(), lock.share().is_alone());
        let Release { token, withdraws, next, yields, in_full } = release;
        let next = next.filter(|_| is_plain);
        self.with(lock, now, |state, fences| {
            if let Some(request) = withdraws {
                state.leave(request);
            }
            let held = state.holder(mode, token).is_some();
            state.holders.retain(|holder| !holder.matches(mode, token));
            let outcome = if !held && fences.released(lock, token, now) == Some(true) {
                let passed = next.and_then(|next| state.holder(mode, &next.token));
                passed.map_or(ReleaseOutcome::Before, |next| ReleaseOutcome::Passed { fence: next.fence, in_full: false })
            } else {
                fences.note_release(lock, token, held, now);
                if held { ReleaseOutcome::Now } else { ReleaseOutcome::NotHeld }
            };
            if let Some(next) = next.filter(|_| held) {
                if yields {
                    state.join(mode, next, now);
                }
                if !yields || state.first() == Some(next) {
                    state.leave(next);
                    let fence = fences.next(lock, now);
                    let full_lease = next.lease.filter(|_| in_full && fences.released(lock, &next.token, now).is_none());
                    let ends = end_of(full_lease.or(Some(next.granted())), now);
                    state.holders.push(Holder { mode, token: next.token.clone(), fence, ends });
                    return ReleaseOutcome::Passed { fence, in_full: full_lease.is_some() };
                }
            }
            // Where several can hold the lock, it may be free for the waiters behind a place that was given up.
            if held || !is_plain {
                state.grant_waiters(lock, fences, notify, now);
            }
            outcome
        })
    }

    pub(super) fn extend(&mut self, lock: &LockKeys, token: &Token, by: Millis, now: Instant) -> LeaseStatus {
        self.with(lock, now, |state, _| {
            let Some(holder) = state.holder(lock.share(), token) else { return LeaseStatus::No };
            holder.ends = holder.ends.map(|end| after(end, by.duration()));
            holder.status(now)
        })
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
        self.with(lock, now, |state, _| {
            let holder = state.holder(lock.share(), token)?;
            if may_shorten {
                holder.ends = end_of(lease, now);
            } else {
                holder.keep_until(end_of(lease, now));
            }
            Some((holder.status(now), holder.fence))
        })
    }

    pub(super) fn holding(&mut self, lock: &LockKeys, token: &Token, now: Instant) -> LeaseStatus {
        self.with(lock, now, |state, _| state.holder(lock.share(), token).map_or(LeaseStatus::No, |holder| holder.status(now)))
    }

    pub(super) fn holders(&self, lock: &LockKeys, now: Instant) -> u64 {
        self.living_holders(lock.key(), now).count() as u64
    }

    /// Whether another type of lock holds the name.
    pub(super) fn has_rival(&self, lock: &LockKeys, now: Instant) -> bool {
        lock.rival_keys().into_iter().any(|key| self.living_holders(key, now).next().is_some())
    }

    pub(super) fn inspect(&self, lock: &LockKeys, now: Instant) -> Option<LockInfo> {
        let mut holders: Vec<_> = self.living_holders(lock.key(), now).collect();
        let (count, waiters) = (holders.len() as u64, self.waiters(lock, now));
        holders.sort_by_key(|holder| (holder.ends.is_none(), holder.ends));
        let seen = |holder: &Holder| HolderInfo::new(&holder.token, holder.mode, Some(holder.fence), holder.left(now));
        let holders = holders.into_iter().take(MAX_HOLDERS).map(seen).collect();
        let fence = Some(self.fences.last(lock, now)).filter(|last| *last > 0);
        (count > 0).then(|| LockInfo { lock: lock.clone(), holders, count, fence, waiters, read_at: Some(wall_micros()) })
    }

    pub(super) fn break_lock(&mut self, lock: &LockKeys, seen: &Fingerprint, notify: Notify<'_>, now: Instant) -> BreakOutcome {
        let is_plain = lock.share().is_alone();
        self.with(lock, now, |state, fences| {
            match state.holders.iter().position(|holder| Fingerprint::of(&holder.token) == *seen) {
                Some(at) => {
                    let holder = state.holders.swap_remove(at);
                    let fence = fences.next(lock, now);
                    fences.note_broken(lock, seen, now);
                    fences.note_taken(lock, &holder.token, now);
                    state.grant_waiters(lock, fences, notify, now);
                    let handed_on = if is_plain { !state.holders.is_empty() } else { fences.last(lock, now) > fence };
                    BreakOutcome::Yes { fence, handed_on }
                }
                None if fences.was_broken(lock, seen, now) => {
                    // A later holder of a plain lock has the last fence.
                    let handed_on = is_plain && !state.holders.is_empty();
                    BreakOutcome::Yes { fence: fences.last(lock, now) - u64::from(handed_on), handed_on }
                }
                None if state.holders.is_empty() => BreakOutcome::Free,
                None => BreakOutcome::ChangedHands,
            }
        })
    }

    #[cfg(test)]
    pub(super) fn forget(&mut self, lock: &LockKeys, now: Instant) {
        self.with(lock, now, |state, _| state.holders.clear());
    }

    fn living_holders(&self, key: &str, now: Instant) -> impl Iterator<Item = &Holder> {
        self.locks.get(key, now).into_iter().flat_map(|slot| slot.value.holders.iter()).filter(move |holder| holder.lives(now))
    }

    fn waiters(&self, lock: &LockKeys, now: Instant) -> u64 {
        self.locks.get(lock.key(), now).map_or(0, |slot| slot.value.waiters(now))
    }

    /// Removes what has expired from a lock, changes it, and forgets the lock if it has neither holders nor waiters.
    fn with<T>(&mut self, lock: &LockKeys, now: Instant, change: impl FnOnce(&mut LockState, &mut Fences) -> T) -> T {
        // The slot stays meanwhile, so that its key is not allocated again.
        let mut state = self.locks.get_mut(lock.key(), now).map_or_default(|slot| std::mem::take(&mut slot.value));
        state.holders.retain(|holder| holder.lives(now));
        if state.waiters(now) == 0 {
            state.queue.clear();
        }
        let given = change(&mut state, &mut self.fences);
        if let Some(holder) = state.holders.first().filter(|holder| holder.mode.is_alone()) {
            self.fences.outlast(lock, holder.ends, now);
        }
        if state.holders.is_empty() && state.queue.is_empty() {
            self.locks.remove(lock.key(), now);
        } else {
            let ends = state.ends();
            self.locks.insert(lock.key(), state, ends, now);
        }
        given
    }
}

impl LockState {
    /// The holder with this token that uses the lock in this way.
    fn holder(&mut self, mode: LockMode, token: &Token) -> Option<&mut Holder> {
        self.holders.iter_mut().find(|holder| holder.matches(mode, token))
    }

    fn fits(&self, mode: LockMode) -> bool {
        mode.fits(self.holders.iter().map(|holder| holder.mode))
    }

    fn first(&self) -> Option<&AcquireRequest> {
        self.queue.front().map(|(_, request)| request)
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

    /// Grants the lock to the waiters in their order, for as long as it is free for the next of them. A waiter whose notification
    /// no watch receives keeps its place. It is skipped, except by a plain lock.
    fn grant_waiters(&mut self, lock: &LockKeys, fences: &mut Fences, notify: Notify<'_>, now: Instant) {
        let mut skipped = 0;
        while let Some((mode, request)) = self.queue.get(skipped).filter(|(mode, _)| self.fits(*mode)).cloned() {
            let (fence, ends) = (fences.next(lock, now), end_of(Some(request.granted()), now));
            if notify(Notification::Granted { token: request.token.clone(), fence, in_full: false }) {
                self.queue.remove(skipped);
                self.holders.push(Holder { mode, token: request.token, fence, ends });
            } else if mode.is_alone() {
                return;
            } else {
                skipped += 1;
            }
        }
    }

    fn waiters(&self, now: Instant) -> u64 {
        if self.kept.is_some_and(|end| now < end) { self.queue.len() as u64 } else { 0 }
    }

    /// When the last lease or place in the queue ends; `None` for never.
    fn ends(&self) -> Option<Instant> {
        let waiting = self.kept.filter(|_| !self.queue.is_empty()).map(Some);
        let ends = self.holders.iter().map(|holder| holder.ends).chain(waiting);
        ends.max_by_key(|ends| (ends.is_none(), *ends)).flatten()
    }
}

impl Holder {
    /// Whether this holder has the token and uses the lock in the same way. The number of permits does not matter.
    fn matches(&self, mode: LockMode, token: &Token) -> bool {
        self.token == *token && discriminant(&self.mode) == discriminant(&mode)
    }

    /// The lease never becomes shorter, since the request may be a late one, after the lock was confirmed or extended.
    fn keep_until(&mut self, ends: Option<Instant>) {
        self.ends = self.ends.zip(ends).map(|(known, new)| known.max(new));
    }

    fn lives(&self, now: Instant) -> bool {
        self.ends.is_none_or(|end| now < end)
    }

    fn left(&self, now: Instant) -> Option<Duration> {
        self.ends.map(|end| end.saturating_duration_since(now))
    }

    fn status(&self, now: Instant) -> LeaseStatus {
        self.left(now).map_or(LeaseStatus::Unlimited, LeaseStatus::Left)
    }
}

#[cfg(test)]
mod tests;
