//! Compares two values by their encodings, because their type need not have `PartialEq`.
//!
//! The order of a hash set means nothing, and that of a list does. serde writes both alike, but only the set changes its order when
//! the same bytes are read again. The items of a list or a map have one type, so a reading that shows one set shows all at its *place*.

use super::hashing::{QuickMap, QuickSet, hash, mix};
use crate::MAX_NESTING;
use crate::decode::{ARRAY, BREAK, BYTES, MAP, TAG, TEXT};
use crate::encode::MARK;
use crate::items::{take_head, take_item};

/// A hash set of two items has the same order in every second reading.
const MAX_READINGS: usize = 24;

/// Both values have [`Form::Marked`](crate::encode::Form::Marked). `again` gives `wanted` from a new reading.
pub(super) fn is_same(found: &[u8], wanted: &[u8], again: impl Fn() -> Option<Vec<u8>>) -> bool {
    found == wanted || differs_only_in_sets(found, wanted, again).unwrap_or(false)
}

/// Whether two items differ at most in the order within their arrays and maps.
pub(super) fn is_reordered(one: &[u8], other: &[u8]) -> bool {
    let unordered = |item| Some(hashes(item, &QuickSet::default())?.unordered);
    one == other || one.len() == other.len() && unordered(one).is_some_and(|one| Some(one) == unordered(other))
}

fn differs_only_in_sets(found: &[u8], wanted: &[u8], again: impl Fn() -> Option<Vec<u8>>) -> Option<bool> {
    let mut sets = QuickSet::default();
    let ((own, own_orders), (other, orders)) = (survey(found)?, survey(wanted)?);
    if own.ordered == other.ordered || own.unordered != other.unordered {
        return Some(own.ordered == other.ordered);
    }
    let differs = |(place, order): &(&u64, &u64)| orders.get(place) != Some(order);
    for _ in 0..MAX_READINGS {
        let (_, reading) = survey(&again()?)?;
        sets.extend(reading.iter().filter(differs).map(|(place, _)| place));
        // Two lists at one place can have swapped their orders, which their sum does not show.
        if own_orders.iter().filter(differs).all(|(place, _)| sets.contains(place))
            && hashes(found, &sets)?.ordered == hashes(wanted, &sets)?.ordered
        {
            return Some(true);
        }
    }
    Some(false)
}

fn hashes(mut value: &[u8], sets: &QuickSet<u64>) -> Option<Hashes> {
    Walk { orders: None, sets }.item(&mut value, 0, 0)
}

/// The hashes of a value, and for each place the sum of the orders of its arrays.
fn survey(mut value: &[u8]) -> Option<(Hashes, QuickMap<u64, u64>)> {
    let mut walk = Walk { orders: Some(QuickMap::default()), sets: &QuickSet::default() };
    Some((walk.item(&mut value, 0, 0)?, walk.orders?))
}

/// The order of a map counts in neither.
#[derive(Clone, Copy)]
struct Hashes {
    unordered: u64,
    /// With the order of the arrays that are not known to be sets.
    ordered: u64,
}

struct Walk<'a> {
    orders: Option<QuickMap<u64, u64>>,
    /// The places of hash sets.
    sets: &'a QuickSet<u64>,
}

impl Walk<'_> {
    /// Takes an item off the bytes.
    #[inline]
    fn item(&mut self, rest: &mut &[u8], place: u64, depth: usize) -> Option<Hashes> {
        let start = *rest;
        let hash = match take_head(rest)? {
            (major @ (ARRAY | MAP | TAG), argument) => return self.nested(major, argument, rest, place, depth + 1),
            (BYTES | TEXT, Some(length)) => hash(rest.split_off(..usize::try_from(length).ok()?)?) ^ u64::from(*start.first()?),
            (_, None) => {
                *rest = start;
                hash(take_item(rest)?)
            }
            (_, Some(argument)) => mix(!u64::from(*start.first()?), argument),
        };
        Some(Hashes { unordered: hash, ordered: hash })
    }

    fn nested(&mut self, major: u8, argument: Option<u64>, rest: &mut &[u8], place: u64, depth: usize) -> Option<Hashes> {
        // The writer counts one level for a variant with its fields.
        if depth > 2 * (MAX_NESTING + 1) {
            return None;
        }
        match (major, argument) {
            (MAP, _) => self.map(argument, rest, place, depth),
            (ARRAY, _) => self.array(argument, false, rest, place, depth),
            (_, Some(MARK)) if rest.first()? >> 5 == ARRAY => self.array(take_head(rest)?.1, true, rest, place, depth),
            (_, tag) => {
                let (tag, inner) = (tag?, self.item(rest, place, depth)?);
                Some(Hashes { unordered: mix(inner.unordered, tag), ordered: mix(inner.ordered, tag) })
            }
        }
    }

    fn map(&mut self, mut left: Option<u64>, rest: &mut &[u8], place: u64, depth: usize) -> Option<Hashes> {
        let mut sum = Hashes { unordered: MAP.into(), ordered: MAP.into() };
        while has_next(&mut left, rest) {
            let is_data = take_head(&mut &**rest) == Some((TAG, Some(MARK)));
            let key = self.item(rest, !place, depth)?;
            let value = self.item(rest, mix(place, if is_data { 0 } else { key.unordered }), depth)?;
            sum.unordered = sum.unordered.wrapping_add(mix(key.unordered, value.unordered));
            sum.ordered = sum.ordered.wrapping_add(mix(key.ordered, value.ordered));
        }
        Some(sum)
    }

    fn array(&mut self, mut left: Option<u64>, is_marked: bool, rest: &mut &[u8], place: u64, depth: usize) -> Option<Hashes> {
        let (is_set, shared_place) = (self.sets.contains(&place), mix(place, 0));
        let (mut unordered, mut ordered, mut order, mut index) = (0_u64, 0_u64, 0_u64, 0);
        while has_next(&mut left, rest) {
            index += 1;
            let item = self.item(rest, if is_marked { shared_place } else { shared_place.wrapping_add(index) }, depth)?;
            unordered = unordered.wrapping_add(item.unordered);
            ordered = ordered.wrapping_add(if is_set { item.ordered } else { mix(item.ordered, index) });
            order = order.wrapping_add(mix(item.unordered, index));
        }
        if let Some(orders) = &mut self.orders {
            orders.entry(place).and_modify(|sum| *sum = sum.wrapping_add(order)).or_insert(order);
        }
        Some(Hashes { unordered: mix(unordered, index), ordered: mix(ordered, index) })
    }
}

/// Counts the next item of a container, or takes its break off the bytes.
#[inline]
fn has_next(left: &mut Option<u64>, rest: &mut &[u8]) -> bool {
    match left {
        Some(left) => left.checked_sub(1).map(|fewer| *left = fewer).is_some(),
        None => rest.strip_prefix(&[BREAK]).map(|after| *rest = after).is_none(),
    }
}
