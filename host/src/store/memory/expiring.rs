//! A map whose values expire.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use tokio::time::Instant;

use crate::clock::{Millis, after};

/// Values by key, each with an optional expiry.
///
/// The keys are ordered, so that those with one prefix can be scanned in batches while others change the map.
#[derive(Debug, Default)]
pub(super) struct Expiring<V> {
    slots: BTreeMap<String, Slot<V>>,
    /// The key at which the last sweep stopped.
    swept: String,
}

/// A value and its expiry.
#[derive(Debug)]
pub(super) struct Slot<V> {
    pub(super) value: V,
    pub(super) ends: Option<Instant>,
}

impl<V> Slot<V> {
    /// The remaining time of the value; `None` for no end.
    pub(super) fn left(&self, now: Instant) -> Option<Duration> {
        self.ends.map(|end| end.saturating_duration_since(now))
    }

    fn lives(&self, now: Instant) -> bool {
        self.ends.is_none_or(|end| now < end)
    }
}

/// How many slots each insertion checks for expired values. More than 1, so that sweeping is faster than inserting.
const SWEEP: usize = 4;

impl<V> Expiring<V> {
    /// The value of `key`, if it has not expired at `now`.
    pub(super) fn get(&self, key: &str, now: Instant) -> Option<&Slot<V>> {
        self.slots.get(key).filter(|slot| slot.lives(now))
    }

    /// The value of `key`, to be changed, if it has not expired at `now`.
    pub(super) fn get_mut(&mut self, key: &str, now: Instant) -> Option<&mut Slot<V>> {
        self.slots.get_mut(key).filter(|slot| slot.lives(now))
    }

    /// Sets the value of `key`, and deletes a few expired values.
    pub(super) fn insert(&mut self, key: &str, value: V, ends: Option<Instant>, now: Instant) {
        if let Some(slot) = self.slots.get_mut(key) {
            *slot = Slot { value, ends };
        } else {
            self.slots.insert(key.to_owned(), Slot { value, ends });
        }
        self.sweep(now);
    }

    /// Removes the value of `key` and returns it, if it has not expired at `now`.
    pub(super) fn remove(&mut self, key: &str, now: Instant) -> Option<V> {
        self.slots.remove(key).filter(|slot| slot.lives(now)).map(|slot| slot.value)
    }

    /// The first `most` keys that begin with `prefix` and come after the key `from`.
    pub(super) fn keys(&self, prefix: &str, from: Option<&str>, most: usize) -> Vec<String> {
        let start = from.map_or(Bound::Included(prefix), Bound::Excluded);
        let range = self.slots.range::<str, _>((start, Bound::Unbounded));
        range.map(|(key, _)| key).take_while(|key| key.starts_with(prefix)).take(most).cloned().collect()
    }

    /// How many slots there are, including expired ones.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    fn sweep(&mut self, now: Instant) {
        let mut ended = Vec::new();
        let mut last = None;
        // The sweep continues from the start of the map when it reaches the end. Otherwise it would only see the end if keys keep growing.
        let behind = self.slots.range::<str, _>((Bound::Excluded(self.swept.as_str()), Bound::Unbounded));
        for (key, slot) in behind.chain(&self.slots).take(SWEEP) {
            if !slot.lives(now) {
                ended.push(key.clone());
            }
            last = Some(key);
        }
        if let Some(last) = last {
            self.swept.clear();
            self.swept.push_str(last);
        }
        for key in ended {
            self.slots.remove(&key);
        }
    }
}

/// The expiry of what lasts for `time` from `now`; `None` for no end.
pub(super) fn end_of(time: Option<Millis>, now: Instant) -> Option<Instant> {
    time.map(|time| after(now, time.duration()))
}
