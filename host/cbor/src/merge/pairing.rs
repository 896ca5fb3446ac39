//! Finds the stored item from which an item of a list was read. A set has an order of its own, so the position does not tell.

use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use crate::items::{Container, untagged};

/// Deeper values do not identify an item. This protects the stack, and keeps the time linear in the size of nested lists.
const DEPTH: usize = 4;

/// The items of one list in the order of another.
pub(super) struct Partners<'a> {
    pub(super) items: Vec<&'a [u8]>,
    /// False if some were paired only by their order.
    pub(super) is_certain: bool,
}

/// For each item of `after` that the update has not changed, the stored one. `stored` has the order of `before`.
pub(super) fn origins<'a>(stored: &[&'a [u8]], before: &[&[u8]], after: &[&[u8]]) -> Vec<Option<&'a [u8]>> {
    let mut forms = HashMap::<_, VecDeque<_>>::new();
    for (old, stored) in before.iter().zip(stored.iter().copied()) {
        forms.entry(old).or_default().push_back(stored);
    }
    // Of items that look the same to the reader, nothing tells which one the function has removed.
    let mut counts = HashMap::<_, usize>::new();
    for item in after {
        *counts.entry(item).or_default() += 1;
    }
    forms.retain(|item, forms| counts.get(item) >= Some(&forms.len()) || forms.iter().all(|form| Some(form) == forms.front()));
    after.iter().map(|item| forms.get_mut(item)?.pop_front()).collect()
}

/// `others` in the order of `items`. Items are paired by the fields that have the same values in both lists, and then by their order.
/// `None` if the reader has added or dropped items.
pub(super) fn partners<'a>(items: &[&[u8]], others: &[&'a [u8]]) -> Option<Partners<'a>> {
    if items.len() != others.len() {
        return None;
    }
    let (own, other) = (Table::of(items), Table::of(others));
    let pair = |with_renamed| {
        let mut unpaired = HashMap::<_, VecDeque<_>>::new();
        for (identity, item) in other.identities(&own, with_renamed).into_iter().zip(others) {
            unpaired.entry(identity).or_default().push_back(*item);
        }
        let is_certain = unpaired.len() == items.len();
        let items = own.identities(&other, with_renamed).into_iter().map(|identity| unpaired.get_mut(&identity)?.pop_front());
        Some(Partners { items: items.collect::<Option<_>>()?, is_certain })
    };
    // Columns with different names can be equal by chance, so they only settle a doubt.
    match pair(false) {
        Some(partners) if partners.is_certain => Some(partners),
        doubtful => pair(true).or(doubtful).or_else(|| Some(Partners { items: others.to_vec(), is_certain: false })),
    }
}

/// The items of a list as rows, with a column for each path of fields. Paths and values are hashed.
#[derive(Default)]
struct Table {
    /// The path and the value of each cell.
    rows: Vec<Vec<(u64, u64)>>,
    /// The sum of each column, which does not depend on the order of the rows.
    sums: HashMap<u64, u64>,
}

impl Table {
    fn of(items: &[&[u8]]) -> Self {
        let mut table = Self::default();
        for item in items {
            let mut row = Vec::new();
            cells(item, 0, DEPTH, &mut row);
            for (path, value) in &row {
                table.sums.entry(*path).and_modify(|sum| *sum = sum.wrapping_add(*value)).or_insert(*value);
            }
            table.rows.push(row);
        }
        table
    }

    /// A hash of each row, from the columns that the other table has too. A renamed column is known by its sum alone.
    fn identities(&self, other: &Self, with_renamed: bool) -> Vec<u64> {
        let renamed: HashSet<_> =
            other.sums.iter().filter(|(path, _)| with_renamed && !self.sums.contains_key(path)).map(|(_, sum)| sum).collect();
        let shared = |(path, value): &(u64, u64)| {
            let sum = self.sums.get(path)?;
            let column =
                other.sums.get(path).map_or_else(|| renamed.contains(sum).then_some(sum), |other| (other == sum).then_some(path));
            Some(hash((column?, value)))
        };
        self.rows.iter().map(|row| row.iter().filter_map(shared).fold(0, u64::wrapping_add)).collect()
    }
}

fn cells(item: &[u8], path: u64, depth: usize, row: &mut Vec<(u64, u64)>) {
    match Container::of(item) {
        None => row.push((path, hash(untagged(item)))),
        Some(_) if depth == 0 => {}
        Some(map) if map.is_map => map.pairs().for_each(|(key, value)| cells(value, hash((path, key)), depth - 1, row)),
        Some(list) => list.items.iter().for_each(|item| cells(item, path, depth - 1, row)),
    }
}

pub(super) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
