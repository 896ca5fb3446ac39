//! Finds values that nobody has given, such as the other variants of an enum, by changing single bytes of stored values.
//!
//! A schema stores a variant as a number, and only the serializer knows which numbers exist. So it gets the changed bytes to read.

use std::collections::{BTreeSet, VecDeque};

use bellwether::cbor::canonical;
use bellwether::error::StageFault;
use bellwether::stage::Serializer;
use bytes::Bytes;
use ciborium::Value;

use super::values::encoded;
use crate::value::from_cbor;

/// The most changed entries that are read, and their most bytes together.
const READS: usize = 1_500;
const BYTES: usize = 2 << 20;

/// The most values that are returned.
const FOUND: usize = 200;

/// A trap costs a new instance, and a loop the whole deadline.
const TRAPS: usize = 3;

/// After this many numbers in a row that it refuses, a byte that has shown no variant gets no further ones.
const MISSES: u8 = 6;

/// The numbers that fit into one byte of a varint.
const NUMBERS: u8 = 128;

/// The CBOR of the values. The result is the same in every run.
pub(super) async fn find(stage: &dyn Serializer, given: &[Value]) -> Vec<Bytes> {
    let mut search = Search { stage, reads: READS, bytes: BYTES, traps: TRAPS, seen: BTreeSet::new(), found: Vec::new() };
    let (mut shapes, mut places, mut examined) = (BTreeSet::new(), VecDeque::new(), 0);
    let mut starts: VecDeque<_> = given.iter().map(shortened).zip(given.iter().cloned()).collect();
    while search.goes_on() {
        if let Some((short, whole)) = starts.pop_front() {
            // A value with the same fields has the same places. One that was found can have a variant within its variant.
            if shapes.insert(field_names(&whole)) {
                let stored = match search.stored(&short).await {
                    None => search.stored(&whole).await,
                    stored => stored,
                };
                places.extend(search.places_in(stored).await);
            }
        } else if let Some(place) = places.pop_front() {
            // The places take turns, so each gets the small numbers before the reads are used up.
            places.extend(search.try_next_number(place).await);
        } else {
            break;
        }
        let new = search.found[examined..].iter().filter_map(|cbor| from_cbor(cbor).ok());
        let known: BTreeSet<_> = shapes.iter().flatten().collect();
        starts.extend(new.filter(|value| field_names(value).iter().any(|name| !known.contains(name))).map(|it| (it.clone(), it)));
        examined = search.found.len();
    }
    search.found
}

struct Search<'a> {
    stage: &'a dyn Serializer,
    /// What is left of each bound.
    reads: usize,
    bytes: usize,
    traps: usize,
    seen: BTreeSet<Vec<u8>>,
    found: Vec<Bytes>,
}

/// A byte of an entry that may choose a variant.
struct Place {
    entry: Bytes,
    at: usize,
    number: u8,
    misses: u8,
    /// Whether some other number was read.
    has_variants: bool,
}

impl Search<'_> {
    fn goes_on(&self) -> bool {
        self.reads > 0 && self.bytes > 0 && self.traps > 0 && self.found.len() < FOUND
    }

    async fn stored(&self, value: &Value) -> Option<Bytes> {
        self.stage.serialize(encoded(value)?).await.ok()
    }

    /// The bytes of an entry, except those that are plainly a part of a number or a text.
    async fn places_in(&mut self, entry: Option<Bytes>) -> Vec<Place> {
        let mut places = Vec::new();
        let Some(entry) = entry else { return places };
        let Some(cbor) = self.read(entry.to_vec()).await else { return places };
        let value = from_cbor(&cbor).unwrap_or(Value::Null);
        self.seen.insert(cbor);
        // Half of the reads are for the numbers.
        for at in (0..entry.len()).take(self.reads / 2) {
            let mut changed = entry.to_vec();
            // The lowest bit of a zigzag number is its sign.
            changed[at] ^= 2;
            let byte = changed[at];
            let read = self.read(changed).await.and_then(|cbor| from_cbor(&cbor).ok());
            if !read.is_some_and(|read| is_data(&value, &read, byte)) {
                places.push(Place { entry: entry.clone(), at, number: 0, misses: 0, has_variants: false });
            }
        }
        places
    }

    /// Returns the place if it has further numbers to try.
    async fn try_next_number(&mut self, mut place: Place) -> Option<Place> {
        let (before, rest) = place.entry.split_at(place.at);
        let (&own, after) = rest.split_first()?;
        if place.number != own {
            place.misses += 1;
            // Another variant can have more data, or less. Zeros are empty texts, lists and options.
            let tails =
                [after, &[&[0], after].concat(), &[&[0, 0], after].concat(), after.get(1..).unwrap_or_default(), &[0; 64]];
            for tail in tails {
                if let Some(cbor) = self.read([before, &[place.number], tail].concat()).await {
                    place.has_variants |= tail == after;
                    place.misses = 0;
                    self.found.extend(self.seen.insert(cbor.clone()).then(|| cbor.into()));
                    break;
                }
            }
        }
        place.number += 1;
        let patience = if place.has_variants { 4 * MISSES } else { MISSES };
        (place.number < NUMBERS && place.misses < patience).then_some(place)
    }

    async fn read(&mut self, entry: Vec<u8>) -> Option<Vec<u8>> {
        if !self.goes_on() {
            return None;
        }
        (self.reads, self.bytes) = (self.reads - 1, self.bytes.saturating_sub(entry.len()));
        let read = self.stage.deserialize(entry.into()).await;
        self.traps -= usize::from(!matches!(read, Ok(_) | Err(StageFault::Refused(_))));
        let read = read.ok()?;
        self.bytes = self.bytes.saturating_sub(read.len());
        canonical(&read).ok()
    }
}

/// Whether the values differ in nothing but a number, bytes, or a letter that has become `byte`.
fn is_data(one: &Value, other: &Value, byte: u8) -> bool {
    match (one, other) {
        (Value::Integer(_), Value::Integer(_)) | (Value::Float(_), Value::Float(_)) => true,
        (Value::Bytes(one), Value::Bytes(other)) => one.len() == other.len(),
        (Value::Text(one), Value::Text(other)) => {
            one.len() == other.len() && one.bytes().zip(other.bytes()).all(|(old, new)| old == new || new == byte)
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_data(one, other, byte))
        }
        (Value::Map(one), Value::Map(other)) => {
            let is_same = |(one, other): (&(_, _), &(_, _))| is_data(&one.0, &other.0, byte) && is_data(&one.1, &other.1, byte);
            one.len() == other.len() && one.iter().zip(other).all(is_same)
        }
        (Value::Tag(_, one), Value::Tag(_, other)) => is_data(one, other, byte),
        _ => one == other,
    }
}

/// A long list has only its first item, and a long text its beginning. Their other bytes would use up the reads.
fn shortened(value: &Value) -> Value {
    /// More than the name of a variant, a time or an id has.
    const LETTERS: usize = 64;
    match value {
        Value::Text(text) => Value::Text(text.chars().take(LETTERS).collect()),
        Value::Bytes(bytes) => Value::Bytes(bytes.iter().copied().take(LETTERS).collect()),
        // A short list can be a tuple.
        Value::Array(items) => Value::Array(items.iter().take(if items.len() > 4 { 1 } else { 4 }).map(shortened).collect()),
        Value::Map(fields) => Value::Map(fields.iter().map(|(name, field)| (name.clone(), shortened(field))).collect()),
        other => other.clone(),
    }
}

/// The names of the fields that are not null, at any depth.
fn field_names(value: &Value) -> BTreeSet<String> {
    let fields = value.as_map().into_iter().flatten().filter(|(_, field)| !field.is_null());
    let own = fields.flat_map(|(name, field)| field_names(field).into_iter().chain(name.as_text().map(str::to_owned)));
    own.chain(value.as_array().into_iter().flatten().flat_map(field_names)).collect()
}
