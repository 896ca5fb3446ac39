//! Finds out whether a type reads a field where the decoder cannot see that, as under `flatten` or `tag`.
//!
//! The type reads a *probe*: the value with a second copy of some fields. A struct refuses a known field that comes twice. Maps and
//! flattened enums do not, so the copies in a second probe have content that fits no type. An ignored field causes no error in either.
//!
//! One trial clears any number of ignored fields, but each read field needs its own. Such a trial leaves out the other items of lists and
//! maps, so that the search takes linear time.

use std::borrow::Cow;
use std::cell::Cell;

use ciborium_ll::Header;

use super::hashing::QuickSet;
use super::ignored::{Field, Reader};
use crate::MAX_NESTING;
use crate::items::{Container, Parts, join, offset, put, untagged};

/// `{[]: null}`.
const MISFIT: &[u8] = b"\xa1\x80\xf6";

/// The most groups of names that are tried in the whole value. That settles the 64 names of a wide record.
const NAME_TRIALS: usize = 128;

/// A part of at most this size is not shortened, because finding out how would cost more than it saves.
const SMALL: usize = 1 << 10;

/// A trial of at most this size is not counted. Each field needs only a few, so these take linear time.
const SHORT_TRIAL: usize = 4 * SMALL;

/// The other trials of single fields may read a value this often, or else [`MIN_BYTES`]. That stops a type that refuses shortened
/// values, whose search would take quadratic time.
const MAX_READINGS: usize = 128;
const MIN_BYTES: usize = 4 << 20;

thread_local! {
    static FAULTS: Cell<usize> = const { Cell::new(0) };
}

/// Untagged enums and flattened options hide errors. The only sign is that one was built.
pub(crate) fn count_fault() {
    FAULTS.set(FAULTS.get().wrapping_add(1));
}

/// The fields that are not shown to be ignored.
#[derive(Default)]
pub(super) struct Found<'a> {
    pub(super) read: Vec<Field<'a>>,
    pub(super) undecided: Vec<Field<'a>>,
}

pub(super) fn search<'a>(reader: &Reader<'_>, value: &'a [u8], fields: Vec<Field<'a>>) -> Found<'a> {
    if fields.is_empty() {
        return Found::default();
    }
    let mut search = Search { reader, bytes_left: usize::MAX, found: Found::default() };
    let whole = Frame::default();
    let Some(usual) = search.faults(&whole, value) else { return Found { undecided: fields, ..search.found } };
    let mut suspects = search.clear_names(value, usual, fields);
    suspects.sort_unstable_by_key(|field| field.key.as_ptr());
    let allowance = value.len().saturating_mul(MAX_READINGS).max(MIN_BYTES);
    search.bytes_left = allowance;
    search.narrow(&whole, value, usual, &suspects);
    // A shortened value can be read in another way, so only the whole one clears a field.
    let Found { read, undecided } = &search.found;
    let settled: QuickSet<_> = read.iter().chain(undecided).map(|field| field.key.as_ptr()).collect();
    suspects.retain(|field| !settled.contains(&field.key.as_ptr()));
    search.bytes_left = allowance;
    if !suspects.is_empty() && !search.passes(&whole, value, usual, &suspects) {
        search.try_each(&whole, value, usual, &suspects);
    }
    search.found
}

struct Search<'a, 'r> {
    reader: &'r Reader<'r>,
    bytes_left: usize,
    found: Found<'a>,
}

/// The bytes that make a whole value of one item.
#[derive(Default)]
struct Frame {
    start: Vec<u8>,
    end: Vec<u8>,
    depth: usize,
}

impl<'a> Search<'a, '_> {
    /// Tries groups of fields with the same names, which mostly have one answer. Returns the fields that are not cleared by that.
    fn clear_names(&mut self, value: &[u8], usual: usize, mut fields: Vec<Field<'a>>) -> Vec<Field<'a>> {
        let whole = Frame::default();
        if self.passes(&whole, value, usual, &fields) {
            return Vec::new();
        }
        fields.sort_by_key(|field| field.key);
        let (mut open, mut suspects) = (Vec::new(), Vec::new());
        let mut refused = Some(&fields[..]);
        for _ in 0..NAME_TRIALS {
            match refused.map(|group| split_names(group).ok_or(group)) {
                Some(Ok(halves)) => open.extend(halves),
                Some(Err(group)) => suspects.extend(group),
                None => {}
            }
            let Some(group) = open.pop() else { return suspects };
            refused = (!self.passes(&whole, value, usual, group)).then_some(group);
        }
        suspects.extend(open.into_iter().chain(refused).flatten());
        suspects
    }

    /// Tries each field of an item in as small a value as the reader accepts. The fields are in the order of their addresses.
    fn narrow(&mut self, frame: &Frame, item: &[u8], usual: usize, mut fields: &[Field<'a>]) {
        let is_large = !fields.is_empty() && item.len() > SMALL && frame.depth < MAX_NESTING;
        let Some(container) = is_large.then(|| Container::of(item)).flatten() else {
            return self.try_each(frame, item, usual, fields);
        };
        let size = entry_size(&container);
        let (mut own, mut inner) = (Vec::new(), Vec::new());
        for (index, entry) in container.items.chunks(size).enumerate() {
            let Some(&value) = entry.last() else { continue };
            let count = fields.partition_point(|field| field.key.as_ptr() < value.as_ptr_range().end);
            let Some(within) = fields.split_off(..count).filter(|within| !within.is_empty()) else { continue };
            let (direct, within) = within.split_at(within.partition_point(|field| field.key.as_ptr() < value.as_ptr()));
            // More hidden errors show that a struct misses its other fields.
            let alone = rebuild(&container, entry);
            if let Some(faults) = self.faults(frame, &alone).filter(|faults| *faults <= usual) {
                self.try_own(frame, &alone, faults, direct);
                self.narrow(&frame.within(&container, entry, size - 1), value, faults, within);
            } else {
                own.extend(direct);
                inner.extend((!within.is_empty()).then_some((index * size + size - 1, value, within)));
            }
        }
        if own.is_empty() && inner.is_empty() {
            return;
        }
        let parts = self.shorten(frame, &container, usual);
        for (at, value, within) in inner {
            match (self.bytes_left > 0).then(|| frame.within(&container, &parts, at)) {
                Some(frame) if let Some(faults) = self.faults(&frame, value) => self.narrow(&frame, value, faults, within),
                _ => self.found.undecided.extend(within),
            }
        }
        let short = rebuild(&container, &parts);
        match self.faults(frame, &short) {
            Some(faults) => self.try_own(frame, &short, faults, &own),
            None => self.found.undecided.extend(own),
        }
    }

    /// The items of a container, with only the first item of large lists and maps, and without the content of large strings. What
    /// the reader refuses in that form stays whole.
    fn shorten<'c>(&mut self, frame: &Frame, container: &Container<'c>, usual: usize) -> Vec<Cow<'c, [u8]>> {
        let mut parts: Vec<_> = container.items.iter().copied().map(Cow::Borrowed).collect();
        let is_large = |(_, item): &(usize, &&[u8])| item.len() > SMALL && frame.depth < MAX_NESTING;
        for (at, item) in container.items.iter().enumerate().filter(is_large) {
            if self.bytes_left == 0 {
                break;
            }
            let frame = frame.within(container, &parts, at);
            let mut accepts = |short: &[u8]| self.faults(&frame, short).is_some_and(|faults| faults <= usual);
            let short = if let Some(mut inner) = Container::of(item) {
                // Many types refuse an empty list.
                let first = inner.items.get(..entry_size(&inner)).unwrap_or_default();
                if accepts(&rebuild(&inner, first)) {
                    inner.items.truncate(first.len());
                }
                rebuild(&inner, &self.shorten(&frame, &inner, usual))
            } else {
                let Some(empty) = empty_string(item).filter(|empty| accepts(empty)) else { continue };
                empty
            };
            parts.splice(at..=at, [short.into()]);
        }
        parts
    }

    fn try_each(&mut self, frame: &Frame, item: &[u8], usual: usize, fields: &[Field<'a>]) {
        for field in fields {
            self.settle(frame, item, usual, *field, *field);
        }
    }

    /// The same for the fields of a shortened map.
    fn try_own(&mut self, frame: &Frame, map: &[u8], usual: usize, fields: &[Field<'a>]) {
        for &field in fields {
            self.settle(frame, map, usual, Field { map, ..field }, field);
        }
    }

    /// `copy` is the field as a part of the item.
    fn settle(&mut self, frame: &Frame, item: &[u8], usual: usize, copy: Field<'_>, field: Field<'a>) {
        if !self.passes(frame, item, usual, &[copy]) {
            if self.bytes_left == 0 { &mut self.found.undecided } else { &mut self.found.read }.push(field);
        }
    }

    /// Whether all these fields of an item are ignored. `usual` is the number of errors that the reader hides without a probe.
    fn passes(&mut self, frame: &Frame, item: &[u8], usual: usize, fields: &[Field<'_>]) -> bool {
        let needs_json = self.reader.needs_json;
        let mut passes =
            |content| self.bytes_left > 0 && probe(item, fields, content).and_then(|it| self.faults(frame, &it)) == Some(usual);
        // In this order, so that no `deserialize_with` of a field gets the misfit.
        passes(None) && (needs_json() || passes(Some(MISFIT)))
    }

    /// How many errors the reader hides. `None` if it refuses the value, or if the search has to stop.
    fn faults(&mut self, frame: &Frame, item: &[u8]) -> Option<usize> {
        let size = frame.start.len() + item.len() + frame.end.len();
        self.bytes_left = self.bytes_left.saturating_sub(if size > SHORT_TRIAL { size } else { 0 });
        let earlier = FAULTS.get();
        (self.bytes_left > 0 && (self.reader.accepts)(&[&frame.start, item, &frame.end].concat()))
            .then(|| FAULTS.get().wrapping_sub(earlier))
    }
}

impl Frame {
    /// The frame of one of these parts, which take the place of the items of the container.
    fn within(&self, container: &Container<'_>, parts: &[impl AsRef<[u8]>], at: usize) -> Self {
        let (earlier, later) = parts.split_at(at.min(parts.len()));
        let start = [&self.start[..], &join(container.tags, head(container, parts.len()), earlier)].concat();
        let end = later.iter().skip(1).map(AsRef::as_ref).chain([&self.end[..]]).collect::<Vec<_>>().concat();
        Self { start, end, depth: self.depth + 1 }
    }
}

/// A string with the tags and the major type of this one, and the length 0.
fn empty_string(item: &[u8]) -> Option<Vec<u8>> {
    let content = untagged(item);
    Some([item.get(..offset(content, item))?, &[content.first()? & 0xe0]].concat())
}

/// A container with other items.
fn rebuild(container: &Container<'_>, parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    join(container.tags, head(container, parts.len()), parts)
}

fn entry_size(container: &Container<'_>) -> usize {
    if container.is_map { 2 } else { 1 }
}

fn head(container: &Container<'_>, parts: usize) -> Header {
    if container.is_map { Header::Map(Some(parts / 2)) } else { Header::Array(Some(parts)) }
}

/// Splits sorted fields so that each part has half of the names. `None` if there is only one name.
fn split_names<'f, 'a>(fields: &'f [Field<'a>]) -> Option<[&'f [Field<'a>]; 2]> {
    let runs: Vec<_> = fields.chunk_by(|a, b| a.key == b.key).map(<[_]>::len).collect();
    (runs.len() > 1).then(|| fields.split_at(runs.iter().take(runs.len() / 2).sum()).into())
}

/// The item with a copy of each of these fields at the start of its map. A copy has this content, or else that of its field.
fn probe(item: &[u8], fields: &[Field<'_>], content: Option<&[u8]>) -> Option<Vec<u8>> {
    let (mut fields, mut rest, mut out) = (fields.to_vec(), Parts(item), Vec::with_capacity(item.len() + item.len() / 2));
    fields.sort_by_key(|field| field.map.as_ptr());
    for siblings in fields.chunk_by(|a, b| a.map.as_ptr() == b.map.as_ptr()) {
        let distance = offset(untagged(siblings.first()?.map), rest.0);
        out.extend(rest.0.split_off(..distance)?);
        let (Header::Map(length), _) = rest.next()? else { return None };
        put(&mut out, Header::Map(length.map(|length| length.saturating_add(siblings.len()))));
        for field in siblings {
            out.extend(field.key);
            out.extend(content.unwrap_or(field.value));
        }
    }
    out.extend(rest.0);
    Some(out)
}
