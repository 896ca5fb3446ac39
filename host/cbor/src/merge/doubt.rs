//! Names stored data that an update would lose, although its function has not seen that data, or may not have.

use std::fmt;

use super::counterparts::Counterparts;
use super::fallbacks::{self, is_filtered};
use super::hashing::{QuickMap, QuickSet};
use super::ignored::{Field, Verdicts};
use crate::MAX_NESTING;
use crate::items::{Container, Parts, is_container};

/// The most characters of a name. Another program has chosen it.
const MAX_NAME: usize = 60;

/// Why an update fails. Its text has no part of a value.
#[derive(Debug)]
pub(super) struct Doubt {
    /// As in `rooms.*.members[].note`, where `*` is any key of a map.
    path: String,
    cause: Cause,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    Unpaired,
    Renamed,
    Moved,
    Converted,
    ReadsDifferently,
    Undecided,
    Fallback,
    Filtered,
    PythonForm,
}

/// Stored items of which the result has nothing, because the merge cannot tell what has become of them.
pub(super) struct GivenUp<'a> {
    pub(super) cause: Cause,
    pub(super) stored: Vec<&'a [u8]>,
    /// What the reader has made of these items is within this one.
    pub(super) before: &'a [u8],
    /// What the result has in their place.
    pub(super) after: Vec<&'a [u8]>,
}

impl Doubt {
    /// The first ignored field within what was given up, or else one without a verdict.
    pub(super) fn find<'a>(verdicts: &mut Verdicts<'a>, given_up: &[GivenUp<'a>]) -> Option<Self> {
        let (undecided, mut unwritten) = (verdicts.undecided, Vec::new());
        for GivenUp { cause, stored, before, .. } in given_up {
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
        Some(Self { path: path(verdicts, field.value, lost.map(|_| field.key)), cause })
    }

    /// The first item within what was given up that the reader has dropped from a list, or for which the result has a fallback.
    pub(super) fn find_fallback<'a>(verdicts: &mut Verdicts<'a>, given_up: &[GivenUp<'a>], before: &'a [u8]) -> Option<Self> {
        let places: QuickMap<_, _> =
            given_up.iter().flat_map(|place| place.stored.iter().map(move |item| (item.as_ptr(), place))).collect();
        if places.is_empty() {
            return None;
        }
        let mut items = Vec::new();
        Counterparts { field: None, stored: verdicts.value, read: before }.visit(&mut |outer| {
            let Some(place) = places.get(&outer.stored.as_ptr()) else { return true };
            items.push((outer, *place));
            false
        });
        let (mut suspects, mut written) = (Vec::new(), QuickMap::default());
        for (outer, place) in items {
            let written = written.entry(std::ptr::from_ref(place)).or_insert_with(|| leaves(&place.after, outer.name()));
            outer.visit(&mut |item| {
                // If the function has chosen another value, nothing is lost.
                let is_written = is_container(item.read) || written.contains(&(item.name(), item.read));
                suspects.extend(is_written.then_some(item));
                true
            });
        }
        let (mut lost, others): (Vec<_>, _) = suspects.into_iter().partition(is_filtered);
        lost.extend(fallbacks::among(verdicts.reader, before, others));
        // A type can write a field that it ignores, as with `skip_deserializing`.
        verdicts.are_ignored(lost.iter().filter_map(|item| item.field));
        let item = lost.into_iter().find(|item| item.field.is_none_or(|field| verdicts.is_ignored(field) != Some(true)))?;
        Some(Self::at(verdicts, item.stored, if is_filtered(&item) { Cause::Filtered } else { Cause::Fallback }))
    }

    /// The item is a part of the stored value.
    pub(super) fn at(verdicts: &Verdicts<'_>, item: &[u8], cause: Cause) -> Self {
        Self { path: path(verdicts, item, None), cause }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        const COLLECT: &str = "let the type collect unknown fields in a flattened map";
        const BY_ID: &str = "keep such items in a map, by their id";
        let place = if self.path.is_empty() { "the value".to_owned() } else { format!("`{}`", self.path) };
        let drops = |why| format!("drop the unknown field {place}, because {why}");
        let (loss, remedy) = match self.cause {
            Cause::Unpaired => (drops("it cannot tell which stored item of the list has become which"), BY_ID),
            Cause::Renamed => (drops("the record around it has another name now"), COLLECT),
            Cause::Moved => (drops("the record around it moves to another place"), COLLECT),
            Cause::Converted => (drops("the type converts the map around it"), COLLECT),
            Cause::ReadsDifferently => (drops("the value would read back differently with it"), COLLECT),
            Cause::Undecided => (format!("drop the field {place}, and cannot tell whether its type reads that field"), COLLECT),
            Cause::Fallback => (
                format!("store a fallback for {place}, because it writes the part around it whole"),
                "let the type keep the values that it does not know",
            ),
            Cause::Filtered => (format!("drop the items of {place} that its type leaves out"), "let the type keep all items"),
            Cause::PythonForm => (
                format!("drop the classes of Python, because their exact form cannot hold the change of {place}"),
                "let Python name the `type` when it stores the value",
            ),
        };
        write!(to, "the update would {loss}: {remedy}, or return `Replace`")
    }
}

/// Whether a field is known to be ignored, beside one that is read and that the `written` record lacks.
fn is_of_other_record(verdicts: &Verdicts<'_>, field: Field<'_>, written: &[u8]) -> bool {
    let (Some(stored), Some(written)) = (Container::of(field.map), Container::of(written)) else { return false };
    let names: QuickSet<_> = written.pairs().map(|(key, _)| key).collect();
    let is_read = |key, value| verdicts.is_ignored(Field { map: field.map, key, value }) == Some(false);
    verdicts.is_ignored(field) == Some(true) && stored.pairs().any(|(key, value)| !names.contains(key) && is_read(key, value))
}

/// The items within these that are no containers, each with the name of its innermost field. `name` is that around all of them.
fn leaves<'a>(items: &[&'a [u8]], name: Option<&'a [u8]>) -> QuickSet<(Option<&'a [u8]>, &'a [u8])> {
    let (mut open, mut found): (Vec<_>, _) = (items.iter().map(|item| (name, *item)).collect(), QuickSet::default());
    while let Some((name, item)) = open.pop() {
        match Container::of(item) {
            Some(map) if map.is_map => open.extend(map.pairs().map(|(key, value)| (Some(key), value))),
            Some(list) => open.extend(list.items.into_iter().map(|item| (name, item))),
            None => _ = found.insert((name, item)),
        }
    }
    found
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
fn path(verdicts: &Verdicts<'_>, target: &[u8], ignored_name: Option<&[u8]>) -> String {
    let (written, mut names) = ((verdicts.reader.read_back)(verdicts.value).unwrap_or_default(), QuickSet::default());
    // A key that is data has a mark there, so it equals no stored key.
    visit_fields(&written, 0, &mut |field| _ = names.insert(field.key));
    names.extend(ignored_name);
    let (mut path, mut item) = (String::new(), verdicts.value);
    let holds_target = |item: &[u8]| item.as_ptr_range().contains(&target.as_ptr());
    while let Some(container) = Container::of(item).filter(|_| !std::ptr::eq(item, target)) {
        let Some(at) = container.items.iter().position(|item| holds_target(item)) else { break };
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
