//! Finds values that nobody has given, such as the other variants of an enum, by changing single bytes of stored values.
//!
//! A schema stores a variant as a number, and only the serializer knows which numbers exist. So it gets the changed bytes to read.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Instant;

use bellwether::cbor::canonical;
use bellwether::stage::Serializer;
use bytes::Bytes;
use ciborium::Value;

use super::budget::Budget;
use super::conversions::is_name;
use super::derived::{parts, replaced, within_new_fields};
use super::values::encoded;
use crate::value::from_cbor;

/// The most values that are returned.
const FOUND: usize = 200;

/// The most bytes that may choose a variant, and are tried, in one entry. The other reads are for the numbers.
const PLACES: usize = 500;

/// The most texts of one value that are tried as a number.
const DEFAULTS: usize = 16;

/// After this many numbers in a row that it refuses, a byte that has shown no variant gets no further ones.
const MISSES: u8 = 6;

/// How many refused numbers a step costs that rarely shows a variant.
const UNLIKELY: usize = 4;

/// The numbers that fit into one byte of a varint.
const NUMBERS: u8 = 128;

/// What a search has found.
#[derive(Default)]
pub(super) struct Found {
    pub(super) values: Vec<Bytes>,
    /// The variants with data again, each with one field changed. The search finds them with all fields empty, which hides a swap.
    pub(super) filled: Vec<Bytes>,
    /// Why the search has ended before it had tried everything.
    pub(super) cut_short: Option<&'static str>,
}

/// The order of the search is the same in every run. Only a slow serializer can end it at another point.
pub(super) async fn find(stage: &dyn Serializer, given: &[Value]) -> Found {
    let mut search = Search { stage, budget: Budget::default(), seen: BTreeSet::new(), found: Found::default() };
    let (mut shapes, mut known) = (BTreeSet::new(), given.iter().flat_map(field_names).collect::<BTreeSet<_>>());
    let mut starts: VecDeque<_> =
        given.iter().filter(|value| shapes.insert(field_names(value))).map(|it| (it.clone(), None)).collect();
    let (mut entries, mut places, mut turns) = (Vec::<Entry>::new(), Vec::new(), BTreeSet::new());
    while !(starts.is_empty() && turns.is_empty()) {
        if let Some(why) = search.budget.end().or((search.found.values.len() >= FOUND).then_some("it has found too many values"))
        {
            search.found.cut_short = Some(why);
            break;
        }
        if let Some((start, source)) = starts.pop_front() {
            let Some(entry) = search.entry_of(&start).await else { continue };
            known.extend(field_names(&entry.value));
            let range = source.map_or(0..entry.bytes.len(), |source: usize| new_bytes(&entries[source].bytes, &entry.bytes));
            for at in search.places_in(&entry, range).await {
                turns.insert((0, places.len()));
                places.push(Place { entry: entries.len(), at, ..Place::default() });
            }
            entries.push(entry);
        } else if let Some((_, index)) = turns.pop_first() {
            let place = &mut places[index];
            let value = search.try_next(&entries[place.entry], place).await;
            turns.extend(place.next_turn().map(|(turn, _)| (turn, index)));
            // A value with further fields has further places. It can have a variant within its variant.
            if let Some(value) = value.filter(|value| !field_names(value).is_subset(&known)) {
                search.found.filled.extend(within_new_fields(&value, &known).iter().filter_map(encoded));
                known.extend(field_names(&value));
                starts.push_back((value, Some(place.entry)));
            }
        }
    }
    search.found.filled.truncate(FOUND / 4);
    search.found
}

struct Search<'a> {
    stage: &'a dyn Serializer,
    budget: Budget,
    seen: BTreeSet<Vec<u8>>,
    found: Found,
}

/// A stored value whose bytes are changed.
struct Entry {
    bytes: Bytes,
    value: Value,
}

/// A byte of an entry that may choose a variant.
#[derive(Default)]
struct Place {
    entry: usize,
    at: usize,
    /// The next number, and how many have been refused since one was read.
    number: u8,
    misses: u8,
    /// Whether some other number was read.
    has_variants: bool,
    /// Whether a number without a name has come back as that number, as in an enum of Protobuf.
    passes_numbers: bool,
    /// The numbers that were refused with the bytes that follow in the entry. Their variant can have more data, or less.
    to_resize: VecDeque<u8>,
    /// What the numbers have cost so far. The first variants are free.
    cost: usize,
    /// How many numbers were tried with other bytes after them.
    resized: usize,
}

enum Step {
    Number,
    Resize,
}

impl Place {
    /// The place that has cost the least is next. So a search that ends early has still found the plain variants.
    fn next_turn(&self) -> Option<(usize, Step)> {
        let patience = if self.has_variants { 4 * MISSES } else { MISSES };
        let number = (self.number < NUMBERS && self.misses < patience).then_some((self.cost, Step::Number));
        let resize = (!self.to_resize.is_empty()).then_some((UNLIKELY * (self.resized + 1), Step::Resize));
        number.into_iter().chain(resize).min_by_key(|(turn, _)| *turn)
    }
}

impl Search<'_> {
    async fn stored(&self, value: &Value) -> Option<Bytes> {
        self.stage.serialize(encoded(value)?).await.ok()
    }

    async fn entry_of(&mut self, value: &Value) -> Option<Entry> {
        let bytes = match self.stored(&shortened(value)).await {
            None => self.stored(value).await?,
            Some(bytes) => bytes,
        };
        let (cbor, value) = self.read(bytes.to_vec()).await?;
        self.seen.insert(cbor);
        let entry = Entry { bytes, value };
        let Some(bytes) = self.with_stored_defaults(&entry).await else { return Some(entry) };
        let Some((cbor, value)) = self.read(bytes.to_vec()).await else { return Some(entry) };
        self.keep(cbor);
        Some(Entry { bytes, value })
    }

    /// Protobuf does not store the variant with the number 0, so there is no byte to change. But it takes a number for a name.
    async fn with_stored_defaults(&self, entry: &Entry) -> Option<Bytes> {
        let (_, stored) = stored_texts(entry);
        let is_unstored = |part: &Value| part.as_text().is_some_and(|text| is_name(text) && !stored.contains(text.as_bytes()));
        let (mut value, mut longer) = (entry.value.clone(), None);
        for (path, _) in parts(&entry.value).into_iter().filter(|(_, part)| is_unstored(part)).take(DEFAULTS) {
            let Some(changed) = replaced(&value, &path, Some(1.into())) else { continue };
            let length = longer.as_ref().unwrap_or(&entry.bytes).len();
            if let Some(bytes) = self.stored(&changed).await.filter(|bytes| bytes.len() > length) {
                (value, longer) = (changed, Some(bytes));
            }
        }
        longer
    }

    /// The bytes of an entry, except those that are plainly a part of a number or a text.
    async fn places_in(&mut self, entry: &Entry, range: Range<usize>) -> Vec<usize> {
        let (mut places, (mut others, _)) = (Vec::new(), stored_texts(entry));
        others.retain(|at| range.contains(at));
        if others.len() > PLACES {
            self.found.cut_short = Some("the value is large");
        }
        for at in others.into_iter().take(PLACES) {
            let mut changed = entry.bytes.to_vec();
            // The lowest bit of a zigzag number is its sign.
            changed[at] ^= 2;
            let byte = changed[at];
            if !self.read(changed).await.is_some_and(|(_, read)| is_data(&entry.value, &read, byte)) {
                places.push(at);
            }
        }
        places
    }

    /// Returns the value, if it is a new one.
    async fn try_next(&mut self, entry: &Entry, place: &mut Place) -> Option<Value> {
        let (before, rest) = entry.bytes.split_at(place.at);
        let (&own, after) = rest.split_first()?;
        if let (_, Step::Resize) = place.next_turn()? {
            let number = place.to_resize.pop_front()?;
            place.resized += 1;
            // Zeros are empty texts, lists and options.
            let tails: [&[u8]; 4] =
                [&[&[0], after].concat(), &[&[0, 0], after].concat(), after.get(1..).unwrap_or_default(), &[0; 64]];
            for tail in tails {
                if let Some((cbor, value)) = self.read([before, &[number], tail].concat()).await {
                    place.misses = place.misses.min(place.number - number - 1);
                    return self.keep(cbor).then_some(value);
                }
            }
            return None;
        }
        let number = place.number;
        place.number += 1;
        if number == own {
            return None;
        }
        let Some((cbor, value)) = self.read([before, &[number], after].concat()).await else {
            (place.misses, place.cost) = (place.misses + 1, place.cost + 1);
            place.to_resize.push_back(number);
            return None;
        };
        (place.misses, place.has_variants) = (0, true);
        // A variant changes only itself. The length of a text shifts all that follows, and an id or a time takes any byte.
        let (cost, is_unnamed) = match changed_parts(&entry.value, &value)[..] {
            [Value::Integer(read)] if *read == number.into() => (1, true),
            [Value::Text(name)] if is_name(name) => (usize::from(number > MISSES), false),
            _ => (UNLIKELY, false),
        };
        place.cost += cost;
        // One number without a name stands for all of them.
        let is_repeated = is_unnamed && std::mem::replace(&mut place.passes_numbers, true);
        (!is_repeated && self.keep(cbor)).then_some(value)
    }

    /// Whether the value is a new one.
    fn keep(&mut self, cbor: Vec<u8>) -> bool {
        let is_new = self.seen.insert(cbor.clone());
        self.found.values.extend(is_new.then(|| cbor.into()));
        is_new
    }

    async fn read(&mut self, entry: Vec<u8>) -> Option<(Vec<u8>, Value)> {
        if let Some(why) = self.budget.end() {
            self.found.cut_short = Some(why);
            return None;
        }
        let (size, began) = (entry.len(), Instant::now());
        let read = self.stage.deserialize(entry.into()).await;
        self.budget.count(size, &read, began.elapsed());
        let cbor = canonical(&read.ok()?).ok()?;
        let mut value = from_cbor(&cbor).ok()?;
        let cbor = if drop_unknown_fields(&mut value) { canonical(&encoded(&value)?).ok()? } else { cbor };
        Some((cbor, value))
    }
}

/// Returns whether there were any. A changed byte often gives a field of Protobuf a number that the schema lacks, which is no variant.
fn drop_unknown_fields(value: &mut Value) -> bool {
    let (mut unseen, mut has_dropped) = (vec![value], false);
    while let Some(part) = unseen.pop() {
        match part {
            Value::Array(items) => unseen.extend(items),
            Value::Map(fields) => {
                let before = fields.len();
                fields.retain(|(name, _)| name.as_text() != Some("$unknown"));
                has_dropped |= fields.len() < before;
                unseen.extend(fields.iter_mut().map(|(_, field)| field));
            }
            _ => {}
        }
    }
    has_dropped
}

/// Where an entry that was found differs from the one that it came from. The other bytes have their places already.
fn new_bytes(source: &[u8], entry: &[u8]) -> Range<usize> {
    let start = source.iter().zip(entry).take_while(|(one, other)| one == other).count();
    let ends = source.iter().skip(start + 1).rev().zip(entry.iter().rev());
    start..entry.len() - ends.take_while(|(one, other)| one == other).count()
}

/// The positions of the bytes that spell no text or name of the value, and the texts that the other bytes spell.
fn stored_texts(entry: &Entry) -> (Vec<usize>, BTreeSet<&[u8]>) {
    /// The bytes of a shorter text can be there by chance.
    const SHORTEST: usize = 3;
    let (mut texts, mut unseen) = (BTreeSet::<&[u8]>::new(), vec![&entry.value]);
    while let Some(part) = unseen.pop() {
        texts.extend(part.as_text().map(str::as_bytes).filter(|text| text.len() >= SHORTEST));
        unseen.extend(part.as_array().into_iter().flatten());
        unseen.extend(part.as_map().into_iter().flatten().flat_map(|(name, field)| [name, field]));
    }
    let (mut others, mut stored, mut at) = (Vec::new(), BTreeSet::new(), 0);
    while at < entry.bytes.len() {
        let rest = &entry.bytes[at..];
        if let Some(text) = texts.range::<&[u8], _>(..=rest).next_back().filter(|text| rest.starts_with(text)) {
            stored.insert(*text);
            at += text.len();
        } else {
            others.push(at);
            at += 1;
        }
    }
    (others, stored)
}

/// The parts of `other` that differ from those of `one`.
fn changed_parts<'a>(one: &Value, other: &'a Value) -> Vec<&'a Value> {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            one.iter().zip(other).flat_map(|(one, other)| changed_parts(one, other)).collect()
        }
        (Value::Map(one), Value::Map(other)) if one.iter().map(|(name, _)| name).eq(other.iter().map(|(name, _)| name)) => {
            one.iter().zip(other).flat_map(|(one, other)| changed_parts(&one.1, &other.1)).collect()
        }
        _ if one == other => Vec::new(),
        _ => vec![other],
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
