//! Values that differ from one of the author's in one place. A schema refuses nearly all generated values, but accepts many of these.

use std::collections::BTreeSet;

use ciborium::Value;

use super::values::{encoded, integer};

/// The most values that are derived, and their most bytes together. Each has the size of the whole value.
const MOST: usize = 400;
const MOST_BYTES: usize = 1 << 20;

/// More than one byte can count.
const LONG: usize = 300;

/// The way from a value to one of its parts: the positions in maps and lists.
pub(super) type Path = Vec<usize>;

pub(super) struct Derived {
    pub(super) value: Value,
    /// Whether the part has become null, empty, zero or false. Some formats leave such a field out.
    pub(super) is_emptied: bool,
}

/// Every part gets its first change before any gets its second, so a large value loses only the rarer changes.
pub(super) fn derived(given: &[Value]) -> Vec<Derived> {
    let mut changes = Vec::new();
    for (number, value) in given.iter().enumerate() {
        let size = encoded(value).map_or(0, |cbor| cbor.len());
        for (path, part) in parts(value) {
            let rank = |(rank, change)| ((rank, number), size, value, path.clone(), change);
            changes.extend(changes_of(part).into_iter().enumerate().map(rank));
        }
    }
    changes.sort_by_key(|(rank, ..)| *rank);
    let mut bytes = 0;
    let affordable = changes.into_iter().take(MOST).take_while(|(_, size, ..)| {
        bytes += size;
        bytes <= MOST_BYTES
    });
    let apply = |(_, _, value, path, change): (_, _, &Value, Path, Option<Value>)| {
        let is_emptied = change.as_ref().is_some_and(is_empty);
        Some(Derived { value: replaced(value, &path, change)?, is_emptied })
    };
    affordable.filter_map(apply).collect()
}

/// Copies of a value, in each of which one map has a field that no schema knows.
pub(super) fn with_extra_field(value: &Value) -> Vec<Value> {
    const MAPS: usize = 64;
    let extended = |(path, part): (Path, &Value)| {
        let fields = part.as_map()?.iter().cloned().chain([extra_field()]).collect();
        replaced(value, &path, Some(Value::Map(fields)))
    };
    parts(value).into_iter().filter_map(extended).take(MAPS).collect()
}

/// Copies of a value, each with a small change within a field whose name is not `known`.
pub(super) fn within_new_fields(value: &Value, known: &BTreeSet<String>) -> Vec<Value> {
    const CHANGES: usize = 16;
    let parts = parts(value);
    let mut new_fields: Vec<Path> = Vec::new();
    for (path, part) in &parts {
        let names = part.as_map().into_iter().flatten().map(|(name, _)| name.as_text()).enumerate();
        let new = names.filter(|(_, name)| name.is_some_and(|name| !known.contains(name)));
        new_fields.extend(new.map(|(at, _)| [&path[..], &[at]].concat()));
    }
    let changed = |(path, part): &(Path, &Value)| {
        let other = match part {
            Value::Bool(truth) => Value::Bool(!truth),
            Value::Integer(number) => integer(i128::from(*number) ^ 1),
            Value::Float(number) => Value::Float(number + 1.0),
            Value::Text(text) => Value::Text(format!("{text}a")),
            Value::Bytes(bytes) => Value::Bytes([&[1], bytes.get(1..).unwrap_or_default()].concat()),
            _ => return None,
        };
        replaced(value, path, Some(other))
    };
    let within = parts.iter().filter(|(path, _)| new_fields.iter().any(|field| path.starts_with(field)));
    within.filter_map(changed).take(CHANGES).collect()
}

pub(super) fn extra_field() -> (Value, Value) {
    ("field_unknown_to_the_schema".into(), "text".into())
}

pub(super) fn is_empty(value: &Value) -> bool {
    let containers = [Value::Bytes(Vec::new()), Value::Array(Vec::new()), Value::Map(Vec::new())];
    [Value::Null, false.into(), 0.into(), 0.0.into(), "".into()].contains(value) || containers.contains(value)
}

/// The value and its parts, the outer ones first. The first item of a list stands for the list, and so does its first container.
pub(super) fn parts(value: &Value) -> Vec<(Path, &Value)> {
    let (mut parts, mut next) = (vec![(Path::new(), value)], 0);
    while let Some((path, part)) = parts.get(next).cloned() {
        let below = |at: usize| [&path[..], &[at]].concat();
        parts.extend(part.as_map().into_iter().flatten().enumerate().map(|(at, (_, field))| (below(at), field)));
        let items = part.as_array().map_or(&[][..], Vec::as_slice);
        let container = items.iter().position(has_map);
        parts.extend(
            items.iter().enumerate().filter(|(at, _)| *at == 0 || Some(*at) == container).map(|(at, item)| (below(at), item)),
        );
        next += 1;
    }
    parts
}

fn has_map(value: &Value) -> bool {
    value.is_map() || value.as_array().is_some_and(|items| items.iter().any(has_map))
}

/// What takes the place of a part. `None` removes it.
fn changes_of(part: &Value) -> Vec<Option<Value>> {
    let extremes = [0, u64::MAX.into(), i64::MIN.into(), i64::MAX.into(), -1, u32::MAX.into(), 65_535, 255, (1 << 53) + 1];
    let others = match part {
        Value::Bool(truth) => vec![Value::Bool(!truth)],
        Value::Integer(_) => extremes.map(integer).into(),
        Value::Float(_) => [0.0, 0.1 + 0.2, -1e300, f64::MIN_POSITIVE].map(Value::Float).into(),
        Value::Text(_) => vec!["".into(), " É日🎉\"\\\0\n ".into(), "a".repeat(LONG).into()],
        Value::Bytes(bytes) => {
            [Vec::new(), vec![0xff; bytes.len()], vec![0; bytes.len()], vec![0xff; LONG]].map(Value::Bytes).into()
        }
        Value::Array(items) => {
            let is_small = |item: &&Value| encoded(item).is_some_and(|cbor| cbor.len() <= 64);
            let repeated = |item: &Value| Value::Array(vec![item.clone(); if is_small(&item) { LONG } else { 2 }]);
            std::iter::once(Value::Array(Vec::new())).chain(items.first().map(repeated)).collect()
        }
        Value::Map(_) => vec![Value::Map(Vec::new())],
        _ => Vec::new(),
    };
    let mut changes: Vec<_> = others.into_iter().filter(|other| other != part).map(Some).collect();
    let at = changes.len().min(2);
    changes.splice(at..at, [None, Some(Value::Null)]);
    changes
}

/// `None` if the whole value would be removed.
pub(super) fn replaced(value: &Value, path: &[usize], new: Option<Value>) -> Option<Value> {
    let Some((&last, outer)) = path.split_last() else { return new };
    let mut copy = value.clone();
    let container = outer.iter().try_fold(&mut copy, |part, &at| match part {
        Value::Map(fields) => fields.get_mut(at).map(|(_, field)| field),
        other => other.as_array_mut()?.get_mut(at),
    })?;
    match (container, new) {
        (Value::Map(fields), Some(new)) => fields.get_mut(last)?.1 = new,
        (Value::Map(fields), None) => _ = fields.remove(last),
        (Value::Array(items), new) => _ = items.splice(last..=last, new),
        _ => return None,
    }
    Some(copy)
}
