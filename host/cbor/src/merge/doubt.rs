//! Names a field that an update loses although its reader has ignored that field, or may have.

use std::fmt;

use super::hashing::{QuickMap, QuickSet};
use super::ignored::{Field, Verdicts};
use crate::MAX_NESTING;
use crate::items::{Container, Parts};

/// The most characters of a name. Another program has chosen it.
const MAX_NAME: usize = 60;

/// Why an update may lose a field. Its text is a warning, which has no part of a value.
#[derive(Debug)]
pub struct Doubt {
    /// As in `rooms.*.members[].note`, where `*` is any key of a map.
    path: String,
    cause: Cause,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    Unpaired,
    Renamed,
    Converted,
    ReadsDifferently,
    Undecided,
}

/// Stored items of which the result has nothing, because the merge cannot tell what has become of them.
pub(super) struct GivenUp<'a> {
    pub(super) cause: Cause,
    pub(super) stored: Vec<&'a [u8]>,
    /// What the reader has made of these items is within this one.
    pub(super) before: &'a [u8],
}

impl Doubt {
    /// The first ignored field within what was given up, or else one without a verdict.
    pub(super) fn find<'a>(verdicts: &mut Verdicts<'a>, given_up: &[GivenUp<'a>]) -> Option<Self> {
        let (undecided, mut unwritten) = (verdicts.undecided, Vec::new());
        for GivenUp { cause, stored, before } in given_up {
            let mut fields = Vec::new();
            for item in stored {
                visit_fields(item, 0, &mut |field| fields.push(field));
            }
            fields.retain(|field| verdicts.is_ignored(*field) != Some(false));
            if fields.is_empty() {
                continue;
            }
            let (mut written, mut elsewhere) = (QuickMap::default(), QuickMap::default());
            visit_fields(before, 0, &mut |field| _ = written.entry(field.key).or_insert(field.map));
            // A type can write a field that it ignores, as with `skip_deserializing`. Another record can also have that name.
            fields.retain(|field| {
                written
                    .get(field.key)
                    .is_none_or(|map| *elsewhere.entry(field.key).or_insert_with(|| is_of_other_record(verdicts, *field, map)))
            });
            unwritten.extend(fields.into_iter().map(|field| (field, *cause)));
        }
        verdicts.are_ignored(unwritten.iter().map(|(field, _)| *field));
        let lost = unwritten.into_iter().find(|(field, _)| verdicts.is_ignored(*field) == Some(true));
        let (field, cause) = lost.or_else(|| Some((undecided.or(verdicts.undecided)?, Cause::Undecided)))?;
        Some(Self { path: path(verdicts, field, lost.is_some()), cause })
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = &self.path;
        let why = match self.cause {
            Cause::Unpaired => {
                "it cannot tell which stored item of the list has become which: keep such items in a map, by their id"
            }
            Cause::Renamed => {
                "the record around it has another name now: let that record collect unknown fields in a flattened map"
            }
            Cause::Converted => "the type converts the map around it: let the record collect unknown fields in a flattened map",
            Cause::ReadsDifferently => {
                "the value would read back differently with it: let the type collect unknown fields in a flattened map"
            }
            Cause::Undecided => {
                return write!(
                    to,
                    "an update drops the field `{path}`, and cannot tell whether its type reads that field: \
                     let the type collect unknown fields in a flattened map, or return `Replace`"
                );
            }
        };
        write!(to, "an update drops the unknown field `{path}`, because {why}, or return `Replace`")
    }
}

/// Whether a field is known to be ignored, beside one that is read and that the `written` record lacks.
fn is_of_other_record(verdicts: &Verdicts<'_>, field: Field<'_>, written: &[u8]) -> bool {
    let (Some(stored), Some(written)) = (Container::of(field.map), Container::of(written)) else { return false };
    let names: QuickSet<_> = written.pairs().map(|(key, _)| key).collect();
    let is_read = |key, value| verdicts.is_ignored(Field { map: field.map, key, value }) == Some(false);
    verdicts.is_ignored(field) == Some(true) && stored.pairs().any(|(key, value)| !names.contains(key) && is_read(key, value))
}

/// Visits the fields of all maps in an item, outer ones first.
fn visit_fields<'a>(item: &'a [u8], depth: usize, visit: &mut impl FnMut(Field<'a>)) {
    let Some(container) = Container::of(item).filter(|_| depth < MAX_NESTING) else { return };
    if !container.is_map {
        return container.items.iter().for_each(|item| visit_fields(item, depth + 1, visit));
    }
    container.pairs().for_each(|(key, value)| visit(Field { map: item, key, value }));
    container.pairs().for_each(|(_, value)| visit_fields(value, depth + 1, visit));
}

/// The keys of a map are data, such as addresses or tokens. So a path shows only the names that the type writes as fields, and that of
/// an ignored field itself.
fn path(verdicts: &Verdicts<'_>, field: Field<'_>, is_ignored: bool) -> String {
    let (written, mut names) = ((verdicts.reader.read_back)(verdicts.value).unwrap_or_default(), QuickSet::default());
    // A key that is data has a mark there, so it equals no stored key.
    visit_fields(&written, 0, &mut |field| _ = names.insert(field.key));
    names.extend(is_ignored.then_some(field.key));
    let (mut path, mut item) = (String::new(), verdicts.value);
    let holds_field = |item: &[u8]| item.as_ptr_range().contains(&field.value.as_ptr());
    while let Some(container) = Container::of(item).filter(|_| !std::ptr::eq(item, field.value)) {
        let Some(at) = container.items.iter().position(|item| holds_field(item)) else { break };
        match container.items.get(at.wrapping_sub(1)).filter(|_| container.is_map) {
            None => path.push_str("[]"),
            Some(key) => {
                let name = Parts(key).text().filter(|_| names.contains(key)).unwrap_or("*");
                path.extend((!path.is_empty()).then_some('.'));
                path.extend(name.escape_debug().take(MAX_NAME));
            }
        }
        item = container.items.get(at).copied().unwrap_or_default();
    }
    path
}
