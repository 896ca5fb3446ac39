//! Finds the stored item from which an item of a list was read. A set has an order of its own, so the position does not tell.

use std::hash::Hash;

use super::hashing::{QuickMap, QuickSet, hash, mix};
use crate::decode::MAP;
use crate::items::{is_container, take_head, take_item, untagged};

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
    let mut queues = Queues::of(before.iter().copied());
    let places: Vec<_> = after.iter().map(|item| queues.pop(item)).collect();
    // Of items that look the same to the reader, nothing tells which one the function has removed.
    let removed = queues.first.iter().filter_map(|(item, at)| Some((*item, stored.get((*at)?)?)));
    let removed: QuickMap<_, _> = removed.collect();
    let differs = |(item, form): &(&&[u8], &&[u8])| removed.get(**item).is_some_and(|removed| removed != form);
    let doubtful: QuickSet<_> = before.iter().zip(stored).filter(differs).map(|(item, _)| *item).collect();
    places.into_iter().zip(after).map(|(at, item)| stored.get(at.filter(|_| !doubtful.contains(item))?).copied()).collect()
}

/// `others` in the order of `items`. Items are paired by the fields that have the same values in both lists, and then by their order.
/// `None` if the reader has added or dropped items.
pub(super) fn partners<'a>(items: &[&[u8]], others: &[&'a [u8]]) -> Option<Partners<'a>> {
    if items.len() != others.len() {
        return None;
    }
    if items.len() < 2 {
        return Some(Partners { items: others.to_vec(), is_certain: true });
    }
    let (own, other) = (Table::of(items), Table::of(others));
    let pair = |with_renamed| {
        let (wanted, offered) = (own.identities(&other, with_renamed), other.identities(&own, with_renamed));
        let mut unpaired = Queues::of(offered.into_iter());
        let items = wanted.iter().map(|identity| others.get(unpaired.pop(identity)?).copied()).collect::<Option<_>>()?;
        Some(Partners { items, is_certain: unpaired.first.len() == others.len() })
    };
    // Columns with different names can be equal by chance, so they only settle a doubt.
    match pair(false) {
        Some(partners) if partners.is_certain => Some(partners),
        doubtful => pair(true).or(doubtful).or_else(|| Some(Partners { items: others.to_vec(), is_certain: false })),
    }
}

/// The positions of each key in a list, as chains within one vector.
struct Queues<K> {
    first: QuickMap<K, Option<usize>>,
    next: Vec<Option<usize>>,
}

impl<K: Hash + Eq> Queues<K> {
    fn of(keys: impl DoubleEndedIterator<Item = K> + ExactSizeIterator) -> Self {
        let mut first = QuickMap::default();
        first.reserve(keys.len());
        let mut next: Vec<_> = keys.enumerate().rev().map(|(at, key)| first.insert(key, Some(at)).flatten()).collect();
        next.reverse();
        Self { first, next }
    }

    fn pop(&mut self, key: &K) -> Option<usize> {
        let first = self.first.get_mut(key)?;
        std::mem::replace(first, *self.next.get((*first)?)?)
    }
}

/// The items of a list as rows, with a column for each path of fields. Paths and values are hashed.
#[derive(Default)]
struct Table {
    /// The path and the value of each cell, row after row.
    cells: Vec<(u64, u64)>,
    /// The number of cells in each row.
    widths: Vec<usize>,
    /// The sum of each column, which does not depend on the order of the rows.
    sums: QuickMap<u64, u64>,
}

impl Table {
    fn of(items: &[&[u8]]) -> Self {
        let mut table =
            Self { cells: Vec::with_capacity(4 * items.len()), widths: Vec::with_capacity(items.len()), ..Self::default() };
        for item in items {
            let earlier = table.cells.len();
            table.add(item, 0, DEPTH);
            table.widths.push(table.cells.len() - earlier);
        }
        table
    }

    fn add(&mut self, item: &[u8], path: u64, depth: usize) {
        let mut rest = untagged(item);
        if !is_container(rest) {
            let value = hash(rest);
            self.cells.push((path, value));
            self.sums.entry(path).and_modify(|sum| *sum = sum.wrapping_add(value)).or_insert(value);
        } else if let Some((major, _)) = take_head(&mut rest).filter(|_| depth > 0) {
            while let Some(first) = take_item(&mut rest) {
                if major != MAP {
                    self.add(first, path, depth - 1);
                } else if let Some(value) = take_item(&mut rest) {
                    self.add(value, mix(path, hash(first)), depth - 1);
                }
            }
        }
    }

    /// A hash of each row, from the columns that the other table has too. A renamed column is known by its sum alone.
    fn identities(&self, other: &Self, with_renamed: bool) -> Vec<u64> {
        let renamed: QuickSet<_> =
            other.sums.iter().filter(|(path, _)| with_renamed && !self.sums.contains_key(path)).map(|(_, sum)| sum).collect();
        let shared = |(path, sum): (&u64, &u64)| {
            let column =
                other.sums.get(path).map_or_else(|| renamed.contains(sum).then_some(sum), |other| (other == sum).then_some(path));
            Some((*path, *column?))
        };
        let columns: QuickMap<_, _> = self.sums.iter().filter_map(shared).collect();
        let mut cells = self.cells.iter().map(|(path, value)| columns.get(path).map_or(0, |column| mix(*column, *value)));
        self.widths.iter().map(|width| cells.by_ref().take(*width).fold(0, u64::wrapping_add)).collect()
    }
}
