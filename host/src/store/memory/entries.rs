//! Entries, claims and tags in memory: the same rules as in the Lua scripts.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use tokio::time::Instant;

use super::expiring::{Expiring, end_of};
use crate::clock::{Millis, after, micros, millis};
use crate::envelope::ClaimMark::{Touched, Voided};
use crate::envelope::{DEFAULT_EXPIRY, EntryHeader, EntryOrigin, Envelope, PayloadKind, Tag, TagState, has_no_value, tags};
use crate::store::{
    ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, Entry, FillRequest, INVALIDATION_RETENTION, Presence, Replacement,
    StaleValue, SwapRequest, TagRequest, TagVersion, TakeRequest, TouchOutcome, TouchRequest, Ttl, WriteCondition,
};

/// All entries, and their clock.
#[derive(Debug)]
pub(super) struct Entries {
    pub(super) kept: Expiring<Bytes>,
    /// An instant, and the time at that instant in milliseconds since 1970. A paused clock pauses this one too.
    epoch: (Instant, u64),
}

/// A deleted entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Deleted {
    /// Whether it was a value, rather than a placeholder or failure.
    pub(super) counts: bool,
    /// Whether somebody was computing it.
    pub(super) claimed: bool,
}

impl Entries {
    /// The time, in milliseconds since 1970.
    pub(super) fn millis(&self, now: Instant) -> u64 {
        self.epoch.1.saturating_add(millis(now.saturating_duration_since(self.epoch.0)))
    }

    pub(super) fn get(&self, key: &str, now: Instant) -> Option<Bytes> {
        self.kept.get(key, now).map(|slot| slot.value.clone())
    }

    pub(super) fn set(&mut self, entry: &Entry, expire: Option<Millis>, now: Instant) {
        self.kept.insert(&entry.key, entry.bytes.clone(), end_of(expire, now), now);
    }

    /// See [`crate::store::EntryStore::increment`]. `None` if the entry or the sum is not a number of 64 bits.
    pub(super) fn increment(&mut self, key: &str, by: i64, expire: Option<Millis>, now: Instant) -> Option<i64> {
        let Some(slot) = self.kept.get_mut(key, now) else {
            self.set(&Entry { key: key.to_owned(), bytes: by.to_string().into() }, expire, now);
            return Some(by);
        };
        let number: i64 = std::str::from_utf8(&slot.value).ok()?.parse().ok()?;
        // Redis refuses `+1` and `01`, too.
        if number.to_string().as_bytes() != &slot.value[..] {
            return None;
        }
        let sum = number.checked_add(by)?;
        slot.value = sum.to_string().into();
        Some(sum)
    }

    /// See [`crate::store::EntryStore::swap`]. `None` if the entry has changed, and otherwise whether it had a claim.
    pub(super) fn swap(&mut self, SwapRequest { key, seen, is_exact, new, .. }: SwapRequest<'_>, now: Instant) -> Option<bool> {
        let (stored, ends) = self.kept.get(key, now).map(|slot| (&slot.value, slot.ends)).unzip();
        let head = stored.and_then(|stored| EntryHeader::read(stored)).filter(|_| !is_exact);
        if stored != seen && head.zip(seen).is_none_or(|(head, seen)| stored != Some(&moved(seen, head))) {
            return None;
        }
        match new {
            Replacement::Nothing => drop(self.kept.remove(key, now)),
            Replacement::SameExpiry(bytes) => {
                let head = head.filter(|head| head.holds == PayloadKind::Value);
                let head = head.map(|head| EntryHeader { claim: head.claim.and_then(|claim| claim.marked(Voided)), ..head });
                self.kept.insert(key, head.map_or_else(|| bytes.clone(), |head| moved(bytes, head)), ends.flatten(), now);
            }
            Replacement::NewExpiry { bytes, due, kept } => {
                let entry = Entry { key: key.to_owned(), bytes: bytes.clone() };
                self.fill(&FillRequest { entry, replaces: WriteCondition::Anything, due, kept, if_current: Vec::new() }, now);
            }
        }
        Some(head.is_some_and(|head| head.claim.is_some()))
    }

    /// See [`crate::store::EntryStore::touch`].
    pub(super) fn touch(&mut self, key: &str, request: &TouchRequest, now: Instant) -> TouchOutcome {
        let time = self.millis(now);
        let Some(slot) = self.kept.get_mut(key, now) else { return TouchOutcome::Absent };
        let (expires, kept) = match (request.due, EntryHeader::read(&slot.value).and_then(|head| head.expires)) {
            (Some(due), Some(_)) => (Some(time.saturating_add(due.millis())), request.kept),
            (due, _) => (None, due.unwrap_or(request.kept)),
        };
        if let Some(known) = &request.tags {
            match (EntryHeader::read(&slot.value), tags(&slot.value)) {
                _ if has_no_value(&slot.value) => return TouchOutcome::Absent,
                (_, tags) if !tags.is_empty() && tags != *known => return TouchOutcome::Tagged(tags),
                (Some(head), _) if head.took == DEFAULT_EXPIRY => return TouchOutcome::Declined,
                (Some(head), _) => {
                    let claim = head.claim.and_then(|claim| claim.marked(Touched));
                    slot.value = moved(&slot.value, EntryHeader { expires, claim, ..head });
                }
                _ if EntryOrigin::at(&slot.value).is_some_and(|origin| origin.version == 1) => {}
                _ => return TouchOutcome::Declined,
            }
        }
        slot.ends = Some(after(now, kept.duration()));
        TouchOutcome::Done
    }

    /// See [`crate::store::EntryStore::take`]. `None` if the key holds other data.
    pub(super) fn take(&mut self, key: &str, request: &TakeRequest, now: Instant) -> Option<u128> {
        let ticks = u128::from(request.ticks);
        let time = u128::from(self.micros(now)) * ticks;
        let ends = self.get(key, now).map_or(Some(0), |state| state[..].try_into().ok().map(u128::from_le_bytes))?;
        let backlog = ends.saturating_sub(time);
        if request.cost > 0 && backlog <= request.tolerance {
            let sum = backlog + request.cost;
            let kept = Duration::from_micros(u64::try_from(sum.div_ceil(ticks)).ok()?);
            let expires = after(now, kept);
            self.kept.insert(key, Bytes::copy_from_slice(&(time + sum).to_le_bytes()), Some(expires), now);
        }
        Some(backlog)
    }

    /// See [`crate::store::EntryStore::ttl_and_tags`].
    pub(super) fn left(&self, key: &str, now: Instant) -> (Ttl, Vec<Tag>) {
        match self.kept.get(key, now) {
            Some(slot) if !has_no_value(&slot.value) => {
                (slot.left(now).map_or(Ttl::Persistent, Ttl::Remaining), tags(&slot.value))
            }
            _ => (Ttl::Absent, Vec::new()),
        }
    }

    pub(super) fn delete(&mut self, key: &str, now: Instant) -> Option<Deleted> {
        let value = self.kept.remove(key, now)?;
        let head = EntryHeader::read(&value);
        Some(Deleted { counts: !has_no_value(&value), claimed: head.is_some_and(|head| head.claim.is_some()) })
    }

    /// See [`crate::store::EntryStore::claim`].
    pub(super) fn claim(&mut self, key: &str, request: &ClaimRequest, now: Instant) -> ClaimOutcome {
        let time = self.millis(now);
        let lease_ends = after(now, request.lease.duration());
        let Some(slot) = self.kept.get_mut(key, now) else {
            if !request.cold {
                return ClaimOutcome::Absent;
            }
            // An empty payload is never too large.
            let placeholder = Envelope::vacant(request.claim).seal(&[]).unwrap_or_default();
            self.kept.insert(key, placeholder, Some(lease_ends), now);
            return ClaimOutcome::Yours { stale: None };
        };
        if request.presence == Presence::OnlyMissing {
            return ClaimOutcome::Exists;
        }
        if request.largest.is_some_and(|largest| slot.value.len() > largest)
            && !EntryHeader::read(&slot.value).is_some_and(vacant)
            && request.seen.as_ref().is_none_or(|seen| !is_same(&slot.value, seen))
        {
            return ClaimOutcome::TooLarge(slot.value.len());
        }
        let Some(head) = EntryHeader::read(&slot.value) else { return ClaimOutcome::Hit(slot.value.clone()) };
        let mine = head.claim == Some(request.claim);
        if vacant(head) {
            return match slot.left(now) {
                _ if !request.cold => ClaimOutcome::Absent,
                Some(lease_left) if !mine => ClaimOutcome::Busy { lease_left },
                _ => {
                    slot.ends = Some(lease_ends);
                    ClaimOutcome::Yours { stale: None }
                }
            };
        }
        let early = if head.claim.is_none() { request.early } else { 0 };
        let due = head.expires.is_some_and(|expires| expires.saturating_sub(early) <= time);
        if !due && !mine {
            return ClaimOutcome::Hit(slot.value.clone());
        }
        let kept = slot.left(now);
        let expires = Some(time.saturating_add(request.lease.millis()));
        let stored = std::mem::replace(&mut slot.value, Bytes::new());
        slot.value = moved(&stored, EntryHeader { expires, claim: Some(request.claim), ..head });
        // The client's own bytes, so that it does not keep the entry twice.
        let bytes = request.seen.clone().filter(|seen| is_same(&stored, seen)).unwrap_or(stored);
        if request.cold {
            slot.ends = slot.ends.map(|ends| ends.max(lease_ends));
        }
        ClaimOutcome::Yours { stale: Some(StaleValue { bytes, kept }) }
    }

    /// See [`crate::store::EntryStore::fill`].
    pub(super) fn fill(&mut self, request: &FillRequest, now: Instant) -> bool {
        let stored = self.kept.get(&request.entry.key, now).map(|slot| &slot.value);
        let head = stored.and_then(|stored| EntryHeader::read(stored));
        let claimed = |claim| head.is_some_and(|head| head.claim == Some(claim) || head.has_mark(claim, Touched));
        let fits = match request.replaces {
            WriteCondition::Anything => true,
            WriteCondition::Claimed(claim) => claimed(claim),
            WriteCondition::ClaimedOrNothing(claim) => stored.is_none() || claimed(claim),
        };
        if !fits {
            // The value may be stored already, if the reply to the first request was lost.
            return stored.is_some_and(|stored| is_same(stored, &request.entry.bytes));
        }
        let mut bytes = request.entry.bytes.clone();
        if let (Some(due), Some(head)) = (request.due, EntryHeader::read(&bytes)) {
            bytes = moved(&bytes, EntryHeader { expires: Some(self.millis(now).saturating_add(due.millis())), ..head });
        }
        self.kept.insert(&request.entry.key, bytes, end_of(request.kept, now), now);
        true
    }

    /// See [`crate::store::EntryStore::renew_claim`].
    pub(super) fn prolong(&mut self, renewal: ClaimRenewal<'_>, now: Instant) -> bool {
        let ClaimRenewal { key, claim, lease, serves } = renewal;
        let (time, lease_ends) = (self.millis(now), after(now, lease.duration()));
        let Some(slot) = self.kept.get_mut(key, now) else { return false };
        let Some(head) = EntryHeader::read(&slot.value) else { return false };
        if head.claim != Some(claim) && !head.has_mark(claim, Voided) {
            return head.has_mark(claim, Touched);
        }
        if !serves && !vacant(head) {
            slot.value = Envelope::vacant(head.claim.unwrap_or(claim)).seal(&[]).unwrap_or_default();
        } else {
            let expires = (!vacant(head)).then(|| time.saturating_add(lease.millis()));
            slot.value = moved(&slot.value, EntryHeader { expires, ..head });
        }
        let vacant = vacant(head) || !serves;
        slot.ends = if vacant { Some(lease_ends) } else { slot.ends.map(|ends| ends.max(lease_ends)) };
        true
    }

    /// See [`crate::store::EntryStore::release_claim`]. `None` if nothing has changed.
    pub(super) fn abandon(&mut self, release: ClaimRelease<'_>, now: Instant) -> Option<bool> {
        let ClaimRelease { key, claim, rest, left } = release;
        let time = self.millis(now);
        let slot = self.kept.get_mut(key, now)?;
        let head = EntryHeader::read(&slot.value)?;
        if head.has_mark(claim, Touched) {
            slot.value = moved(&slot.value, EntryHeader { claim: None, ..head });
            return Some(true);
        }
        if head.claim != Some(claim) && !head.has_mark(claim, Voided) {
            return None;
        }
        if vacant(head) || left.is_some_and(|left| left.is_zero()) {
            self.kept.remove(key, now);
        } else {
            let expires = Some(time.saturating_add(rest.map_or(0, Millis::millis)));
            slot.value = moved(&slot.value, EntryHeader { expires, claim: None, ..head });
            if let Some(left) = left {
                slot.ends = slot.ends.map(|ends| ends.min(after(now, left)));
            }
        }
        Some(head.claim == Some(claim))
    }

    /// See [`crate::store::EntryStore::tag`], for one tag.
    pub(super) fn tag(&mut self, request: &TagRequest, now: Instant) -> TagVersion {
        let TagRequest { key, fresh, kept } = request;
        let time = self.micros(now);
        // Longer than needed, so that most entries need not extend it.
        let longer = kept.map(|kept| after(now, kept.duration() * 2));
        let slot = self.kept.get_mut(key, now);
        let state = slot.as_ref().map_or_default(|slot| TagState::read(&slot.value));
        let ago = || Duration::from_micros(time.saturating_sub(state.invalidated));
        let invalidated = (state.invalidated > 0).then(ago);
        if let (Some(generation), Some(slot)) = (state.generation, slot) {
            let lasts = |end| kept.is_some_and(|kept| after(now, kept.duration()) <= end);
            if slot.ends.is_some_and(|end| !lasts(end)) {
                slot.ends = longer;
            }
            return TagVersion { generation, invalidated };
        }
        let known = self.kept.get(key, now).and_then(|slot| slot.ends);
        let ends = longer.map(|longer| known.map_or(longer, |end| end.max(longer)));
        let begun = TagState { generation: Some(*fresh), ..state };
        self.kept.insert(key, Bytes::copy_from_slice(&begun.to_bytes()), ends, now);
        TagVersion { generation: *fresh, invalidated }
    }

    /// See [`crate::store::EntryStore::invalidate`].
    pub(super) fn invalidate(&mut self, tag: &str, now: Instant) -> bool {
        let state = self.get(tag, now).map_or_default(|stored| TagState::read(&stored));
        let ended = TagState { generation: None, invalidated: self.micros(now) };
        self.kept.insert(tag, Bytes::copy_from_slice(&ended.to_bytes()), Some(after(now, INVALIDATION_RETENTION)), now);
        state.generation.is_some()
    }

    /// Invalidates a tag, if anything is known of it.
    pub(super) fn end(&mut self, tag: &str, now: Instant) {
        if self.kept.get(tag, now).is_some() {
            self.invalidate(tag, now);
        }
    }

    /// See [`crate::store::EntryStore::discard`]. Returns what was deleted.
    pub(super) fn discard(&mut self, key: &str, seen: &[u8], now: Instant) -> Option<Deleted> {
        let stored = self.get(key, now)?;
        // An entry that cannot be claimed cannot be identified either.
        let same = EntryHeader::identity(&stored).is_some_and(|identity| EntryHeader::identity(seen) == Some(identity));
        if same { self.delete(key, now) } else { None }
    }

    /// The time, in microseconds since 1970.
    fn micros(&self, now: Instant) -> u64 {
        let began = self.epoch.1.saturating_mul(1_000);
        began.saturating_add(micros(now.saturating_duration_since(self.epoch.0)))
    }
}

impl Default for Entries {
    fn default() -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        Self { kept: Expiring::default(), epoch: (Instant::now(), millis(now)) }
    }
}

/// Whether both are the same entry, apart from the fields that scripts change.
fn is_same(stored: &[u8], other: &[u8]) -> bool {
    match EntryHeader::identity(stored) {
        Some(identity) => EntryHeader::identity(other) == Some(identity),
        None => stored == other,
    }
}

fn vacant(head: EntryHeader) -> bool {
    head.holds == PayloadKind::Nothing
}

fn moved(stored: &Bytes, head: EntryHeader) -> Bytes {
    let mut moved = BytesMut::from(&stored[..]);
    head.patch(&mut moved);
    moved.freeze()
}
