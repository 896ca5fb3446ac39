//! The deletions that are still to be repeated, and the memory that they may take. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use foldhash::HashMap;

use super::deletion::{Deletion, Used};

/// The most bytes for the deletions of one tenant, and for those of all tenants.
const TENANT_BYTES: usize = 16 << 20;
const ALL_BYTES: usize = 64 << 20;

/// What a tenant can use even if others have taken everything.
const RESERVED_BYTES: usize = SCAN_BYTES;

/// The approximate size of a deletion besides its key.
const OVERHEAD: usize = 200;

/// What a scan counts for. It is far more than its size, because every request is compared with every scan.
const SCAN_BYTES: usize = TENANT_BYTES / 64;

/// A number that tells tenants apart.
pub(in crate::cache) type Owner = usize;

/// Counts the failures. It tells a deletion from a later one of the same keys.
pub(super) type Serial = u64;

/// `A` stands for a repetition that has begun.
#[derive(Debug)]
pub(super) struct Backlog<A> {
    by_key: BTreeMap<Arc<str>, Pending<A>>,
    scans: BTreeMap<Arc<str>, Pending<A>>,
    bytes: HashMap<Owner, usize>,
    all_bytes: usize,
    pub(super) serial: Serial,
}

#[derive(Debug)]
pub(super) struct Pending<A> {
    deletion: Deletion,
    owner: Owner,
    /// That of its last failure.
    pub(super) serial: Serial,
    pub(super) attempt: Option<A>,
}

impl<A> Backlog<A> {
    pub(super) fn len(&self) -> usize {
        self.by_key.len() + self.scans.len()
    }

    /// Returns false if there is no room.
    pub(super) fn add(&mut self, deletion: &Deletion, owner: Owner) -> bool {
        self.serial += 1;
        let serial = self.serial;
        if let Some(pending) = self.get_mut(deletion) {
            pending.serial = serial;
            return true;
        }
        let size = size(deletion);
        let own = self.bytes.get(&owner).copied().unwrap_or(0) + size;
        if own > TENANT_BYTES || own > RESERVED_BYTES && self.all_bytes + size > ALL_BYTES {
            return false;
        }
        self.bytes.insert(owner, own);
        self.all_bytes += size;
        let pending = Pending { deletion: deletion.clone(), owner, serial, attempt: None };
        self.list_of(deletion).insert(Arc::clone(deletion.name()), pending);
        true
    }

    pub(super) fn get_mut(&mut self, deletion: &Deletion) -> Option<&mut Pending<A>> {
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
    pub(super) fn concerning(&self, used: &Used<'_>, most: usize) -> Vec<Deletion> {
        let of_keys: Vec<_> = match used {
            Used::Keys(keys) => keys.iter().filter_map(|key| self.by_key.get(*key)).take(most).collect(),
            Used::Under(prefix) => {
                let from = self.by_key.range::<str, _>((Bound::Included(*prefix), Bound::Unbounded));
                from.take_while(|(key, _)| key.starts_with(prefix)).map(|(_, pending)| pending).take(most).collect()
            }
        };
        let scans = self.scans.values().filter(|scan| matches!(&scan.deletion, Deletion::Matching(it) if it.concerns(used)));
        of_keys.into_iter().chain(scans).take(most).map(|pending| pending.deletion.clone()).collect()
    }

    fn list_of(&mut self, deletion: &Deletion) -> &mut BTreeMap<Arc<str>, Pending<A>> {
        if matches!(deletion, Deletion::Matching(_)) { &mut self.scans } else { &mut self.by_key }
    }
}

impl<A> Default for Backlog<A> {
    fn default() -> Self {
        Self { by_key: BTreeMap::new(), scans: BTreeMap::new(), bytes: HashMap::default(), all_bytes: 0, serial: 0 }
    }
}

fn size(deletion: &Deletion) -> usize {
    match deletion {
        Deletion::Key(key) | Deletion::Tag(key) => key.len() + OVERHEAD,
        Deletion::Matching(_) => SCAN_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_of_deletions_is_bounded_and_leaves_room_for_each_tenant() {
        let mut backlog = Backlog::<()>::default();
        let key = |owner: Owner, number: usize| Deletion::Key(format!("{owner}:{number:0>16182}").into());
        let taken = [0, 1, 2, 3, 4].map(|owner| (0..2_000).filter(|number| backlog.add(&key(owner, *number), owner)).count());
        assert_eq!(taken, [1024, 1024, 1024, 1024, 16]);
        assert!(backlog.add(&key(0, 0), 0), "a deletion that is known takes no room");
        for deletion in backlog.concerning(&Used::Under(""), usize::MAX) {
            backlog.remove(&deletion, Serial::MAX);
        }
        assert_eq!((backlog.len(), backlog.all_bytes, backlog.bytes.len()), (0, 0, 0));
    }

    #[test]
    fn deletion_that_fails_again_outlasts_the_earlier_attempt() {
        let (mut backlog, deletion) = (Backlog::<()>::default(), Deletion::Key("a".into()));
        backlog.add(&deletion, 0);
        let began = backlog.serial;
        backlog.add(&deletion, 0);
        backlog.remove(&deletion, began);
        assert_eq!(backlog.len(), 1);
    }
}
