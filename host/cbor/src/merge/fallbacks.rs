//! Finds the stored items for which a reader has a *fallback*, such as `Unknown` for the number of a later variant.
//!
//! Storing the fallback would lose the item. A migration or a default also replaces an item, but has to be stored. So the reader gets
//! its own value with other items in that place, and shows by its answers which of these it does.

use ciborium_ll::{Header, simple};

use super::comparison::is_same;
use super::counterparts::Counterparts;
use super::hashing::QuickSet;
use super::ignored::Reader;
use super::pass::may_be_form_of;
use crate::items::{Container, head_of, offset, put};

/// The most field names that the merge checks separately. It checks all further names as one, because they are probably the keys of a map.
const MAX_NAMES: usize = 32;

/// A number that a type raises to at most this one may be its version.
const MAX_VERSION: u64 = 16;

/// Items that a type is unlikely to know: 113, which fits all integers, and 2^31 - 2.
const STRANGE_NUMBERS: &[&[u8]] = &[b"\x18\x71", b"\x1a\x7f\xff\xff\xfe"];
const STRANGE_TEXTS: &[&[u8]] = &[b"\x62?~"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The reader has dropped items of a list.
    Filtered,
    /// The reader has another number.
    Number,
    /// A 0 or a -1, which can ask for a default, or a number that can be a form of what was read.
    OtherNumber,
    Other,
}

/// Those of the items that are fallbacks. What was read of each is a part of `value`.
pub(super) fn among<'a>(reader: &Reader<'_>, value: &[u8], items: Vec<Counterparts<'a>>) -> Vec<Counterparts<'a>> {
    let mut items: Vec<_> = items.into_iter().filter_map(|item| Some((kind(&item)?, item))).collect();
    let Some(usual) = (!items.is_empty()).then(|| (reader.read_back)(value)).flatten() else { return Vec::new() };
    let trials = Trials { reader, value, usual };
    items.sort_by_key(|(kind, item)| (*kind, item.name()));
    let mut found = Vec::new();
    for of_kind in items.chunk_by(|a, b| a.0 == b.0) {
        let mut names = of_kind.chunk_by(|a, b| a.1.name() == b.1.name());
        let mut groups: Vec<_> = names.by_ref().take(MAX_NAMES).map(<[_]>::to_vec).collect();
        groups.push(names.flatten().copied().collect());
        for group in groups {
            let Some(&(kind, _)) = group.first() else { continue };
            let mut group: Vec<_> = group.into_iter().map(|(_, item)| item).collect();
            group.sort_unstable_by_key(|item| item.read.as_ptr());
            if trials.are_fallbacks(kind, &group) {
                found.extend(group);
            }
        }
    }
    found
}

/// Whether a list has lost items on its way to the reader. A set that drops repeated items loses nothing.
pub(super) fn is_filtered(item: &Counterparts<'_>) -> bool {
    let list = |item| Container::of(item).filter(|container| !container.is_map);
    let (Some(stored), Some(read)) = (list(item.stored), list(item.read)) else { return false };
    stored.items.len() > read.items.len() && stored.items.iter().collect::<QuickSet<_>>().len() > read.items.len()
}

/// `None` for an item that has nothing to lose, such as a null, and for a container whose parts are judged.
fn kind(item: &Counterparts<'_>) -> Option<Kind> {
    use Header::{Array, Float, Map, Negative, Positive, Simple, Text};

    match (head_of(item.stored)?, head_of(item.read)?) {
        (Array(_), Array(_)) => is_filtered(item).then_some(Kind::Filtered),
        // A reader of `1` or `"no"` as a boolean takes any other item too.
        (_, Simple(simple::FALSE | simple::TRUE)) | (Simple(_) | Text(Some(0)), _) | (Map(_), Map(_)) => None,
        (Positive(0) | Negative(0), _) => Some(Kind::OtherNumber),
        (Positive(_) | Negative(_) | Float(_), _) if may_be_form_of(item.stored, item.read) => Some(Kind::OtherNumber),
        (Positive(_) | Negative(_) | Float(_), _) => Some(Kind::Number),
        _ => Some(Kind::Other),
    }
}

struct Trials<'r> {
    reader: &'r Reader<'r>,
    value: &'r [u8],
    /// How the value reads back as it is.
    usual: Vec<u8>,
}

impl Trials<'_> {
    /// The items are in the order of their addresses.
    fn are_fallbacks(&self, kind: Kind, items: &[Counterparts<'_>]) -> bool {
        // A migration makes something else of its own result, and so ends here.
        if self.reads_the_same(items, None) != Some(true) {
            return false;
        }
        let takes_any = |strangers: &[&[u8]]| {
            let strangers = strangers.iter().filter(|stranger| items.iter().all(|item| item.read != **stranger));
            strangers.filter_map(|stranger| self.reads_the_same(items, Some(stranger))).min() == Some(true)
        };
        match kind {
            Kind::Filtered => true,
            Kind::Number => !self.are_versions(items),
            Kind::OtherNumber => takes_any(STRANGE_NUMBERS) && !self.are_versions(items),
            Kind::Other => takes_any(STRANGE_TEXTS),
        }
    }

    /// Whether the reader raises small numbers to one of its own. An enum would tell some of them apart.
    fn are_versions(&self, items: &[Counterparts<'_>]) -> bool {
        let heads = items.first().map(|item| (head_of(item.stored), head_of(item.read)));
        let Some((Some(Header::Positive(stored)), Some(Header::Positive(read @ ..=MAX_VERSION)))) = heads else { return false };
        let is_told_apart = |number| {
            let mut other = Vec::new();
            put(&mut other, Header::Positive(number));
            self.reads_the_same(items, Some(&other)) == Some(false)
        };
        stored < read && !(0..read + 2).any(is_told_apart)
    }

    /// Reads the value with `other` in the place of each item, or else with the stored one. `None` if the reader refuses that.
    fn reads_the_same(&self, items: &[Counterparts<'_>], other: Option<&[u8]>) -> Option<bool> {
        let (mut probe, mut done) = (Vec::with_capacity(self.value.len()), 0);
        for item in items {
            let start = offset(item.read, self.value);
            probe.extend_from_slice(self.value.get(done..start)?);
            probe.extend_from_slice(other.unwrap_or(item.stored));
            done = start + item.read.len();
        }
        probe.extend_from_slice(self.value.get(done..)?);
        Some(is_same(&(self.reader.read_back)(&probe)?, &self.usual, || (self.reader.read_back)(self.value)))
    }
}
