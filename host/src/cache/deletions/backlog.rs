//! The deletions that are still to be repeated, and the memory that they may take. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use foldhash::HashMap;

use super::Attempt;
use super::deletion::{Deletion, Used};

/// The most bytes for the deletions of one tenant, and for those of all tenants.
const TENANT_BYTES: usize = 16 << 20;
const ALL_BYTES: usize = 64 << 20;

/// What a tenant can use even if others have taken everything.
const RESERVED_BYTES: usize = SCAN_BYTES;

/// The most bytes with these reserves, because the number of tenants has no bound.
const ALL_WITH_RESERVES: usize = 2 * ALL_BYTES;

/// The size of a deletion besides its key: its place in a tree whose nodes are half empty, and in the lists of a repetition.
const OVERHEAD: usize = 304;

/// What a scan counts for. It is far more than its size, because every request is compared with every scan.
const SCAN_BYTES: usize = TENANT_BYTES / 64;

/// Whose budget a deletion takes.
#[derive(Debug, Clone, Copy)]
pub(in crate::cache) struct Owner {
    /// The number of a tenant's account. `None`: the platform.
    pub(in crate::cache) account: Option<u64>,
    /// Its quota of memory, which also bounds its deletions.
    pub(in crate::cache) memory: u64,
}

/// Counts the failures. It tells a deletion from a later one of the same keys.
pub(super) type Serial = u64;

#[derive(Default)]
pub(super) struct Backlog {
    by_key: BTreeMap<Arc<str>, Pending>,
    scans: BTreeMap<Arc<str>, Pending>,
    bytes: HashMap<Option<u64>, usize>,
    all_bytes: usize,
    pub(super) serial: Serial,
}

pub(super) struct Pending {
    pub(super) deletion: Deletion,
    owner: Option<u64>,
    /// That of its last failure.
    pub(super) serial: Serial,
    /// With the deletion that it began with, which may have swept other slots than a later failure.
    pub(super) attempt: Option<(Attempt, Deletion)>,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.by_key.len() + self.scans.len()
    }

    /// Returns false if there is no room.
    pub(super) fn add(&mut self, deletion: &Deletion, Owner { account: owner, memory }: Owner) -> bool {
        self.serial += 1;
        let serial = self.serial;
        if let Some(pending) = self.get_mut(deletion) {
            pending.serial = serial;
            if matches!(deletion, Deletion::Matching(_)) {
                // What the earlier scan has swept may have new entries by now.
                pending.deletion = deletion.clone();
            }
            return true;
        }
        let size = size(deletion);
        let own = self.bytes.get(&owner).copied().unwrap_or(0) + size;
        let most = if own > RESERVED_BYTES { ALL_BYTES } else { ALL_WITH_RESERVES };
        if own > usize::try_from(memory).unwrap_or(usize::MAX).clamp(RESERVED_BYTES, TENANT_BYTES) || self.all_bytes + size > most
        {
            return false;
        }
        self.bytes.insert(owner, own);
        self.all_bytes += size;
        let pending = Pending { deletion: deletion.clone(), owner, serial, attempt: None };
        self.list_of(deletion).insert(Arc::clone(deletion.name()), pending);
        true
    }

    pub(super) fn get_mut(&mut self, deletion: &Deletion) -> Option<&mut Pending> {
        self.list_of(deletion).get_mut(deletion.name())
    }

    /// Removes a deletion that was done by a request from the time of `began`. It stays if it has failed again since.
    pub(super) fn remove(&mut self, deletion: &Deletion, began: Serial) {
        let Some(owner) = self.get_mut(deletion).filter(|pending| pending.serial <= began).map(|pending| pending.owner) else {
            return;
        };
        self.list_of(deletion).remove(deletion.name());
        let size = size(deletion);
        self.all_bytes = self.all_bytes.saturating_sub(size);
        if let Some(left @ 1..) = self.bytes.remove(&owner).map(|own| own.saturating_sub(size)) {
            self.bytes.insert(owner, left);
        }
    }

    /// The first deletions that may concern these keys.
    pub(super) fn concerning(&self, used: &Used<'_>, most: usize, slot_of: impl Fn(&str) -> u16) -> Vec<Deletion> {
        let of_keys: Vec<_> = match used {
            Used::Keys(keys) => keys.iter().filter_map(|key| self.by_key.get(*key)).take(most).collect(),
            Used::Under(prefix) => {
                let from = self.by_key.range::<str, _>((Bound::Included(*prefix), Bound::Unbounded));
                from.take_while(|(key, _)| key.starts_with(prefix)).map(|(_, pending)| pending).take(most).collect()
            }
        };
        let concerns = |deletion: &Deletion| matches!(deletion, Deletion::Matching(it) if it.concerns(used, &slot_of));
        let scans = self.scans.values();
        let scans = scans.filter(|scan| concerns(&scan.deletion) || scan.attempt.as_ref().is_some_and(|(_, it)| concerns(it)));
        of_keys.into_iter().chain(scans).take(most).map(|pending| pending.deletion.clone()).collect()
    }

    fn list_of(&mut self, deletion: &Deletion) -> &mut BTreeMap<Arc<str>, Pending> {
        if matches!(deletion, Deletion::Matching(_)) { &mut self.scans } else { &mut self.by_key }
    }
}

fn size(deletion: &Deletion) -> usize {
    match deletion {
        // Allocators round a size up by at most a quarter.
        Deletion::Key(key) | Deletion::Tag(key) => key.len() + key.len() / 4 + OVERHEAD,
        Deletion::Matching(_) => SCAN_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(number: u64) -> Owner {
        Owner { account: Some(number), memory: u64::MAX }
    }

    #[test]
    fn backlog_of_deletions_is_bounded_and_leaves_room_for_each_tenant() {
        let mut backlog = Backlog::default();
        let key = |owner: u64, number: usize| Deletion::Key(format!("{owner}:{number:0>12862}").into());
        let taken =
            [0, 1, 2, 3, 4].map(|owner| (0..2_000).filter(|number| backlog.add(&key(owner, *number), tenant(owner))).count());
        assert_eq!(taken, [1024, 1024, 1024, 1024, 16]);
        let many = (5..10_000).filter(|owner| backlog.add(&key(*owner, 0), tenant(*owner))).count();
        assert!(many > 4_000 && backlog.all_bytes <= ALL_WITH_RESERVES, "{many}");
        assert!(backlog.add(&key(0, 0), tenant(0)), "a deletion that is known takes no room");
        for deletion in backlog.concerning(&Used::Under(""), usize::MAX, |_| 0) {
            backlog.remove(&deletion, Serial::MAX);
        }
        assert_eq!((backlog.len(), backlog.all_bytes, backlog.bytes.len()), (0, 0, 0));
    }

    #[test]
    fn deletion_that_fails_again_outlasts_the_earlier_attempt() {
        let (mut backlog, deletion) = (Backlog::default(), Deletion::Key("a".into()));
        backlog.add(&deletion, tenant(0));
        let began = backlog.serial;
        backlog.add(&deletion, tenant(0));
        backlog.remove(&deletion, began);
        assert_eq!(backlog.len(), 1);
    }
}
