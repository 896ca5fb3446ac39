//! Tracks which slots a sweep has covered, from what nodes report before and after each scan.
//!
//! A scan of a node finds all keys that exist from its beginning to its end. So it covers a slot if the node has the whole slot
//! during the scan. If the slot is being migrated, the scan finds the keys that stay. The others are at the importing node, and are
//! found by a scan of that node which begins after this one has ended.

use std::collections::HashMap;

use super::view::View;
use crate::store::redis::topology::slots::SLOTS;
use crate::store::swept::Swept;

/// The progress of a sweep.
#[derive(Debug)]
pub(super) struct Coverage {
    /// Slots whose keys were all found.
    covered: SlotSet,
    /// Slots whose keys were found except for those at this node, by its id.
    rest: HashMap<u16, String>,
}

/// A scan of one node that is needed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PlannedScan {
    /// The index of the node's view among those that were given.
    pub(crate) at: usize,
    /// Slots that the node has.
    whole: SlotSet,
    /// Slots of which it has the keys that were not found elsewhere.
    rest: SlotSet,
}

impl PlannedScan {
    /// The slots whose keys are needed.
    pub(crate) fn slots(&self) -> SlotSet {
        self.whole.or(&self.rest)
    }
}

impl Coverage {
    /// The progress at the beginning.
    pub(super) fn new() -> Self {
        Self { covered: SlotSet::NONE, rest: HashMap::new() }
    }

    /// The progress after an earlier sweep has covered these slots.
    pub(super) fn after(swept: &Swept) -> Self {
        Self { covered: (0..SLOTS).filter(|slot| swept.contains(*slot)).collect(), ..Self::new() }
    }

    pub(super) fn record_in(&self, swept: &Swept) {
        self.covered.iter().for_each(|slot| swept.insert(slot));
    }

    /// Whether all slots are covered.
    pub(super) fn is_whole(&self) -> bool {
        self.covered == SlotSet::ALL
    }

    /// The slots that are not covered yet.
    pub(super) fn left(&self) -> SlotSet {
        SlotSet::ALL.without(&self.covered)
    }

    /// The scans that are needed now, in parallel. `all` says whether these are the views of all nodes that have slots.
    pub(super) fn plan(&mut self, views: &[View], all: bool) -> Vec<PlannedScan> {
        if all && !views.is_empty() {
            let named = views.iter().fold(SlotSet::NONE, |named, view| named.or(&view.named()));
            // A slot without a node has no keys.
            self.covered = self.covered.or(&SlotSet::ALL.without(&named));
        }
        for view in views {
            // The node no longer imports the slot, or has passed it on.
            self.rest.retain(|slot, at| *at != view.me || view.own.contains(*slot) || view.importing.contains(*slot));
        }
        let halves: SlotSet = self.rest.keys().copied().collect();
        let open = self.left().without(&halves);
        let scans = views.iter().enumerate().map(|(at, view)| {
            // A node that is cut off from the others does not know that another has taken its place, so all nodes have to agree.
            let whole = views.iter().fold(open.clone(), |agreed, other| agreed.and(&other.slots_of(&view.me)));
            let rest = self.rest.iter().filter(|(_, at)| **at == view.me).map(|(slot, _)| *slot).collect();
            PlannedScan { at, whole, rest }
        });
        scans.filter(|scan| !scan.slots().is_empty()).collect()
    }

    /// Records a finished scan of a node, with the node's views before and after it. Returns whether it made progress.
    pub(super) fn scanned(&mut self, scan: &PlannedScan, before: &View, after: &View) -> bool {
        let mut gained = false;
        for slot in scan.slots().iter() {
            let has = |view: &View| view.own.contains(slot) || scan.rest.contains(slot) && view.importing.contains(slot);
            let stayed = before.me == after.me && has(before) && has(after);
            match (before.migrating.get(&slot), after.migrating.get(&slot)) {
                (None, None) if stayed => {
                    self.covered.insert(slot);
                    self.rest.remove(&slot);
                    gained = true;
                }
                (was, Some(to)) if stayed && was.is_none_or(|was| was == to) => {
                    self.rest.insert(slot, to.clone());
                    gained = true;
                }
                // Keys that left or came back may have moved past the scan.
                _ => {
                    self.rest.remove(&slot);
                }
            }
        }
        gained
    }
}

const WORDS: usize = (SLOTS / 64) as usize;

/// A set of slots. It never contains numbers beyond the last slot.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("{:?}", self.iter().collect::<Vec<_>>())]
pub(super) struct SlotSet([u64; WORDS]);

impl SlotSet {
    pub(super) const NONE: Self = Self([0; WORDS]);
    pub(super) const ALL: Self = Self([u64::MAX; WORDS]);

    pub(super) fn contains(&self, slot: u16) -> bool {
        self.0.get(usize::from(slot / 64)).is_some_and(|word| word & bit(slot) != 0)
    }

    pub(super) fn insert(&mut self, slot: u16) {
        if let Some(word) = self.0.get_mut(usize::from(slot / 64)) {
            *word |= bit(slot);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::NONE
    }

    /// The intersection.
    pub(super) fn and(&self, other: &Self) -> Self {
        self.zip(other, |one, other| one & other)
    }

    /// The union.
    pub(super) fn or(&self, other: &Self) -> Self {
        self.zip(other, |one, other| one | other)
    }

    /// The difference.
    pub(super) fn without(&self, other: &Self) -> Self {
        self.zip(other, |one, other| one & !other)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u16> {
        (0..SLOTS).filter(|slot| self.contains(*slot))
    }

    fn zip(&self, other: &Self, with: impl Fn(u64, u64) -> u64) -> Self {
        let mut words = self.0;
        words.iter_mut().zip(&other.0).for_each(|(one, other)| *one = with(*one, *other));
        Self(words)
    }
}

fn bit(slot: u16) -> u64 {
    1 << (slot % 64)
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<T: IntoIterator<Item = u16>>(slots: T) -> Self {
        let mut set = Self::NONE;
        slots.into_iter().for_each(|slot| set.insert(slot));
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node's view of a few slots: their owners, and which of its own are being migrated.
    fn view(me: &str, owners: &[(&str, &[u16])]) -> View {
        let ranges = |slots: &[u16]| slots.iter().map(|slot| *slot..=*slot).collect();
        let owners = owners.iter().map(|(id, slots)| ((*id).to_owned(), ranges(slots))).collect();
        View::new(me.to_owned(), owners)
    }

    fn migrating(mut view: View, slot: u16, to: &str) -> View {
        view.migrating.insert(slot, to.to_owned());
        view
    }

    fn importing(mut view: View, slot: u16) -> View {
        view.importing.insert(slot);
        view
    }

    /// Runs all planned scans, after which the nodes report `after`. Returns the scanned nodes.
    fn round(coverage: &mut Coverage, before: &[View], after: &[View]) -> Vec<String> {
        let scans = coverage.plan(before, true);
        for scan in &scans {
            coverage.scanned(scan, &before[scan.at], &after[scan.at]);
        }
        scans.into_iter().map(|scan| before[scan.at].me.clone()).collect()
    }

    fn left(coverage: &Coverage) -> Vec<u16> {
        coverage.left().iter().collect()
    }

    const OWNERS: &[(&str, &[u16])] = &[("a", &[1, 2]), ("b", &[3])];
    const MOVED: &[(&str, &[u16])] = &[("a", &[1]), ("b", &[2, 3])];

    #[test]
    fn sweep_scans_each_node_once_if_no_slot_moves() {
        let mut coverage = Coverage::new();
        assert!(!coverage.is_whole());
        let views = [view("a", OWNERS), view("b", OWNERS)];
        assert_eq!(round(&mut coverage, &views, &views), ["a", "b"]);
        assert!(coverage.is_whole());
        assert!(coverage.plan(&views, true).is_empty());
    }

    #[test]
    fn slot_that_moves_during_a_scan_is_scanned_at_its_new_node() {
        let mut coverage = Coverage::new();
        let after = [view("a", MOVED), view("b", MOVED)];
        assert_eq!(round(&mut coverage, &[view("a", OWNERS), view("b", OWNERS)], &after), ["a", "b"]);
        assert_eq!(left(&coverage), [2]);
        assert_eq!(round(&mut coverage, &after, &after), ["b"]);
        assert!(coverage.is_whole());
    }

    #[test]
    fn migrating_slot_is_scanned_at_its_source_and_then_at_its_target() {
        let mut coverage = Coverage::new();
        let before = [view("a", OWNERS), view("b", OWNERS)];
        let after = [migrating(view("a", OWNERS), 2, "b"), importing(view("b", OWNERS), 2)];
        assert_eq!(round(&mut coverage, &before, &after), ["a", "b"]);
        assert_eq!(left(&coverage), [2], "it has come to b past the walk there");
        assert_eq!(round(&mut coverage, &after, &after), ["b"]);
        assert!(coverage.is_whole(), "it may be on its way for long");

        // The same if the migration has ended by then, ends during the scan, or continues to a third node.
        let arrived = [view("a", MOVED), view("b", MOVED)];
        for (second, third) in [(&arrived, &arrived), (&after, &arrived)] {
            let mut coverage = Coverage::new();
            round(&mut coverage, &before, &after);
            assert_eq!(round(&mut coverage, second, third), ["b"]);
            assert!(coverage.is_whole());
        }
        let mut coverage = Coverage::new();
        round(&mut coverage, &before, &after);
        let onward = [view("a", MOVED), migrating(view("b", MOVED), 2, "c"), importing(view("c", MOVED), 2)];
        let three = [view("a", MOVED), view("b", MOVED), view("c", MOVED)];
        assert_eq!(round(&mut coverage, &three, &onward), ["b"]);
        assert_eq!(left(&coverage), [2]);
        assert_eq!(round(&mut coverage, &onward, &onward), ["c"]);
        assert!(coverage.is_whole());
    }

    #[test]
    fn slot_that_comes_back_is_scanned_again() {
        let views = [view("a", OWNERS), view("b", OWNERS)];
        let moving = [migrating(view("a", OWNERS), 2, "b"), importing(view("b", OWNERS), 2)];
        let mut coverage = Coverage::new();
        round(&mut coverage, &moving, &views);
        assert_eq!(left(&coverage), [2], "keys may have come back past the walk");
        assert_eq!(round(&mut coverage, &views, &views), ["a"]);
        assert!(coverage.is_whole());

        let mut coverage = Coverage::new();
        round(&mut coverage, &moving, &moving);
        assert_eq!(round(&mut coverage, &views, &views), ["a"], "b does not get the rest any more");
        assert!(coverage.is_whole());

        let mut coverage = Coverage::new();
        let elsewhere = [migrating(view("a", OWNERS), 2, "c"), view("b", OWNERS), importing(view("c", OWNERS), 2)];
        round(&mut coverage, &moving, &elsewhere);
        assert_eq!(round(&mut coverage, &elsewhere, &elsewhere), ["a"], "some may have come back from b");
        assert_eq!(round(&mut coverage, &elsewhere, &elsewhere), ["c"]);
        assert!(coverage.is_whole());
    }

    #[test]
    fn scan_of_a_replaced_node_does_not_count() {
        let mut coverage = Coverage::new();
        let before = [view("a", OWNERS), view("b", OWNERS)];
        let replaced: &[(&str, &[u16])] = &[("x", &[1, 2]), ("b", &[3])];
        // The node is a replica of x by now.
        round(&mut coverage, &before, &[view("a", replaced), view("b", replaced)]);
        assert_eq!(left(&coverage), [1, 2]);
        // The node is back and does not know yet that it was replaced.
        let stale = [view("a", OWNERS), view("b", replaced), view("x", replaced)];
        assert!(coverage.plan(&stale, true).is_empty());
        let views = [view("b", replaced), view("x", replaced)];
        assert_eq!(round(&mut coverage, &views, &views), ["x"]);
        assert!(coverage.is_whole());

        // A server whose role has changed.
        let mut coverage = Coverage::new();
        let [primary, replica] = ["master", "slave"].map(|me| view(me, &[(me, &[1])]));
        round(&mut coverage, &[primary], &[replica]);
        assert_eq!(left(&coverage), [1]);
    }

    #[test]
    fn slot_of_a_silent_node_does_not_count_as_unassigned() {
        let mut coverage = Coverage::new();
        let only = [view("a", &[("a", &[1])])];
        let scans = coverage.plan(&only, false);
        assert!(coverage.scanned(&scans[0], &only[0], &only[0]));
        assert!(!coverage.is_whole() && left(&coverage).len() == usize::from(SLOTS) - 1);
        assert!(coverage.plan(&only, true).is_empty());
        assert!(coverage.is_whole());
        assert!(!Coverage::new().is_whole());
        let mut nobody = Coverage::new();
        assert!(nobody.plan(&[], true).is_empty() && !nobody.is_whole());
    }
}
