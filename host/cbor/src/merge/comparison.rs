//! Compares two values by their encodings, because their type need not have `PartialEq`.
//!
//! The order of a hash set means nothing, and that of a list does. serde writes both alike, but only the set changes its order when
//! the same bytes are read again.

use ciborium_ll::Header;

use crate::items::{Container, join};

/// A hash set of two items has the same order in every second reading.
const MAX_READINGS: usize = 24;

/// `again` gives `wanted` from a new reading. Without `may_nest_sets`, an array within an array always has to keep its order.
pub(super) fn is_same(found: &[u8], wanted: &[u8], may_nest_sets: bool, again: impl Fn() -> Option<Vec<u8>>) -> bool {
    if found == wanted {
        return true;
    }
    let levels = if may_nest_sets { usize::MAX } else { 1 };
    if sorted(found, levels) != sorted(wanted, levels) {
        return false;
    }
    let (found, wanted, mut readings) = (sorted(found, 0), sorted(wanted, 0), Vec::new());
    while !has_same_lists(&found, &wanted, &readings.iter().map(Vec::as_slice).collect::<Vec<_>>()) {
        let Some(reading) = again().filter(|_| readings.len() < MAX_READINGS) else { return false };
        readings.push(sorted(&reading, 0));
    }
    true
}

/// Whether the two differ only within arrays whose order also differs between readings. All maps are sorted.
fn has_same_lists(found: &[u8], wanted: &[u8], readings: &[&[u8]]) -> bool {
    if found == wanted {
        return true;
    }
    let (Some(found), Some(wanted)) = (Container::of(found), Container::of(wanted)) else { return false };
    let readings: Vec<_> = readings.iter().filter_map(|reading| Some(Container::of(reading)?.items)).collect();
    let is_other = |(a, b): (&&[u8], &&[u8])| a != b && sorted(a, usize::MAX) != sorted(b, usize::MAX);
    let is_set = !wanted.is_map && readings.iter().any(|items| items.iter().zip(&wanted.items).any(is_other));
    let parts = |at| readings.iter().filter_map(|items| items.get(at).copied()).collect::<Vec<_>>();
    is_set
        || found
            .items
            .iter()
            .zip(&wanted.items)
            .enumerate()
            .all(|(at, (found, wanted))| has_same_lists(found, wanted, &parts(at)))
}

/// Sorts all maps, and this many levels of arrays.
fn sorted(item: &[u8], levels: usize) -> Vec<u8> {
    let Some(Container { tags, is_map, items }) = Container::of(item) else { return item.to_vec() };
    let (size, inner_levels) = if is_map { (2, levels) } else { (1, levels.saturating_sub(1)) };
    let mut parts: Vec<Vec<_>> =
        items.chunks(size).map(|part| part.iter().flat_map(|item| sorted(item, inner_levels)).collect()).collect();
    if is_map || levels > 0 {
        parts.sort_unstable();
    }
    join(tags, if is_map { Header::Map(Some(parts.len())) } else { Header::Array(Some(parts.len())) }, &parts)
}
