//! Applies the difference between two encodings of a value to its stored bytes, so that an update keeps what it has not changed.
//!
//! Another language, or a later version of the type, may have written those bytes. All SDKs have this rule.

use std::collections::{HashMap, VecDeque};

use ciborium_ll::Header;
use serde::Serialize;

use super::encode::{Buffers, Form, write};
use super::exact::{TYPESCRIPT, plain_form};
use super::items::{Parts, put};
use super::{Format, encode};

/// A stored value, and how its reader would have written it before the update.
#[derive(Debug)]
pub struct Original<'a> {
    stored: &'a [u8],
    before: Vec<u8>,
}

/// The ways to merge, in the order in which they are tried.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// A changed list keeps its unchanged items. That is wrong for a set whose reader has another order.
    IntoLists,
    /// It keeps them only if items were appended.
    IntoMaps,
    /// Fields that the reader has filled with a default are stored too, because a default can be random.
    WithDefaults,
}

impl<'a> Original<'a> {
    /// `value` was read from `stored`, and `write` encodes it as the result of the update will be. `None` if there is nothing to keep.
    pub fn new<T: Serialize>(
        stored: &'a [u8],
        value: &T,
        format: Format,
        write: impl FnOnce(&T) -> Option<Vec<u8>>,
    ) -> Option<Self> {
        if encode(value, format).is_ok_and(|own| own.bytes == stored) {
            return None;
        }
        Some(Self { stored, before: write(value)? })
    }

    /// The stored bytes with the changes that lead to `after`. `None` if `read` would not get the same value from both.
    pub fn merge<T: Serialize>(&self, after: &[u8], read: impl Fn(&[u8]) -> Option<T>) -> Option<Vec<u8>> {
        let read_back = |bytes: &[u8]| Some(write(&read(bytes)?, Form::Text, Buffers::Ignored).ok()?.bytes);
        let (wanted, plain) = (read_back(after)?, plain_form(self.stored).ok()?);
        // Python's exact form cannot have plain items in the place of its classes.
        let (start, stored) = self.stored.strip_prefix(TYPESCRIPT).map_or((&[][..], &*plain), |content| (TYPESCRIPT, content));
        [Way::IntoLists, Way::IntoMaps, Way::WithDefaults].into_iter().find_map(|way| {
            let merged = way.merge(stored, &self.before, after);
            let merged = if merged == stored { self.stored.to_vec() } else { [start, &merged].concat() };
            let found = read_back(&merged)?;
            (found == wanted || way.sorted(&found, true) == way.sorted(&wanted, true)).then_some(merged)
        })
    }
}

impl Way {
    /// The recursion follows `after`, whose depth the encoder has limited.
    fn merge(self, stored: &[u8], before: &[u8], after: &[u8]) -> Vec<u8> {
        if before == after && self != Self::WithDefaults {
            return stored.to_vec();
        }
        let merged = match [stored, before, after].map(Container::of) {
            [Some(stored), Some(before), Some(after)] if before.tags == after.tags => {
                match (stored.is_map, before.is_map, after.is_map) {
                    (true, true, true) => self.merge_maps(&stored, &before, &after),
                    (false, false, false) if self == Self::IntoLists || after.items.starts_with(&before.items) => {
                        merge_lists(&stored, &before, &after)
                    }
                    _ => None,
                }
            }
            _ => None,
        };
        merged.unwrap_or_else(|| if before == after { stored } else { after }.to_vec())
    }

    fn merge_maps(self, stored: &Container<'_>, before: &Container<'_>, after: &Container<'_>) -> Option<Vec<u8>> {
        let [old, mut new] =
            [before, after].map(|map| map.pairs().map(|(key, value)| (untagged(key), value)).collect::<HashMap<_, _>>());
        let mut pairs = Vec::new();
        for (key, value) in stored.pairs() {
            match (old.get(untagged(key)), new.remove(untagged(key))) {
                (Some(old), Some(new)) => pairs.push([key, &self.merge(value, old, new)].concat()),
                (None, new) => pairs.push([key, new.unwrap_or(value)].concat()),
                (Some(_), None) => {}
            }
        }
        for (key, value) in after.pairs().filter(|(key, _)| new.contains_key(untagged(key))) {
            match old.get(untagged(key)) {
                // This is no field, so the key is stored in another form. The map would have it twice.
                Some(_) if Parts(key).text().is_none() => return None,
                Some(default) if *default == value && self != Self::WithDefaults => {}
                _ => pairs.push([key, value].concat()),
            }
        }
        // The function has given the keys another order. Unknown ones come last.
        let places: HashMap<_, _> = after.pairs().map(|(key, _)| untagged(key)).zip(0..).collect();
        let place = |key: &[u8]| places.get(untagged(key)).copied();
        if before.pairs().filter_map(|(key, _)| place(key)).zip(0..).any(|(now, former)| now != former) {
            pairs.sort_by_cached_key(|pair| next_item(&mut Parts(pair)).and_then(place).unwrap_or(usize::MAX));
        }
        Some(join(stored.tags, Header::Map(Some(pairs.len())), &pairs))
    }

    /// An item in a form that does not depend on the order of hash maps and hash sets. An array within a merged list keeps its order,
    /// so that a wrong item of that list is noticed.
    fn sorted(self, item: &[u8], may_be_set: bool) -> Vec<u8> {
        let Some(Container { tags, is_map, items }) = Container::of(item) else { return item.to_vec() };
        let sorted = |items: &[&[u8]]| {
            items.iter().flat_map(|item| self.sorted(item, may_be_set && (is_map || self != Self::IntoLists))).collect::<Vec<_>>()
        };
        let mut parts: Vec<_> = items.chunks(if is_map { 2 } else { 1 }).map(sorted).collect();
        if is_map || may_be_set {
            parts.sort_unstable();
        }
        join(tags, if is_map { Header::Map(Some(parts.len())) } else { Header::Array(Some(parts.len())) }, &parts)
    }
}

/// A changed item is written whole, because nothing tells which of the stored ones it was.
fn merge_lists(stored: &Container<'_>, before: &Container<'_>, after: &Container<'_>) -> Option<Vec<u8>> {
    if stored.items.len() != before.items.len() || stored.tags != before.tags {
        return None;
    }
    let mut forms = HashMap::<_, VecDeque<_>>::new();
    for (old, stored) in before.items.iter().zip(&stored.items) {
        forms.entry(old).or_default().push_back(stored);
    }
    // Of items that look the same to the reader, nothing tells which one the function has removed.
    let mut counts = HashMap::<_, usize>::new();
    for item in &after.items {
        *counts.entry(item).or_default() += 1;
    }
    forms.retain(|item, forms| counts.get(item) >= Some(&forms.len()) || forms.iter().all(|form| Some(form) == forms.front()));
    let items: Vec<_> =
        after.items.iter().map(|item| forms.get_mut(item).and_then(VecDeque::pop_front).unwrap_or(item)).collect();
    Some(join(after.tags, Header::Array(Some(items.len())), &items))
}

/// An array, or a map with its keys and values in turn.
struct Container<'a> {
    tags: &'a [u8],
    is_map: bool,
    items: Vec<&'a [u8]>,
}

impl<'a> Container<'a> {
    fn of(item: &'a [u8]) -> Option<Self> {
        let mut parts = Parts(untagged(item));
        let tags = item.get(..item.len() - parts.0.len())?;
        let is_map = match parts.next()?.0 {
            Header::Map(_) => true,
            Header::Array(_) => false,
            _ => return None,
        };
        Some(Self { tags, is_map, items: std::iter::from_fn(|| next_item(&mut parts)).collect() })
    }

    fn pairs(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        self.items.as_chunks().0.iter().map(|[key, value]| (*key, *value))
    }
}

/// `None` at the end of the bytes, or of their container.
fn next_item<'a>(parts: &mut Parts<'a>) -> Option<&'a [u8]> {
    // How many items are still due: here, and around each open container of unknown length.
    let (start, mut due, mut outer) = (parts.0, 1_usize, Vec::new());
    while due > 0 || !outer.is_empty() {
        due = due.saturating_sub(1);
        match parts.next()?.0 {
            Header::Tag(_) => due += 1,
            Header::Array(Some(length)) => due = due.checked_add(length)?,
            Header::Map(Some(length)) => due = due.checked_add(length.checked_mul(2)?)?,
            Header::Array(None) | Header::Map(None) | Header::Bytes(None) | Header::Text(None) => {
                outer.push(std::mem::take(&mut due));
            }
            Header::Break => due = outer.pop()?,
            _ => {}
        }
    }
    start.get(..start.len() - parts.0.len())
}

fn untagged(mut item: &[u8]) -> &[u8] {
    let mut parts = Parts(item);
    while let Some((Header::Tag(_), _)) = parts.next() {
        item = parts.0;
    }
    item
}

fn join(tags: &[u8], head: Header, parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut out = tags.to_vec();
    put(&mut out, head);
    for part in parts {
        out.extend_from_slice(part.as_ref());
    }
    out
}
