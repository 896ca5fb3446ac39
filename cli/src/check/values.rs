//! Inputs for stages: those at the limits of formats, and random ones, which are the same in every run.

use bellwether::cbor::canonical;
use bytes::Bytes;
use ciborium::Value;

use crate::value::{diagnostic, from_hex, of_entry, to_cbor};

/// A small generator of random numbers (`SplitMix64`).
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `end`.
    fn below(&mut self, end: u64) -> usize {
        usize::try_from(self.next() % end).unwrap_or_default()
    }

    fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length.div_ceil(8)).flat_map(|_| self.next().to_le_bytes()).take(length).collect()
    }

    /// A value whose parts are nested at most this deep.
    fn value(&mut self, depth: u32) -> Value {
        let kinds = if depth == 0 { 6 } else { 8 };
        match self.below(kinds) {
            0 => Value::Null,
            1 => Value::Bool(self.below(2) == 0),
            // Of any length, so that small numbers are as frequent as large ones.
            2 => integer(i128::from(self.next() >> self.below(64)) - i128::from(self.next() >> 1 >> self.below(63))),
            3 => Value::Float(f64::from_bits(self.next())),
            4 => Value::Text(
                (0..self.below(12)).map(|_| char::from_u32(0x20 + (self.next() % 0x2000) as u32).unwrap_or('?')).collect(),
            ),
            5 => {
                let length = self.below(40);
                Value::Bytes(self.bytes(length))
            }
            6 => Value::Array((0..self.below(5)).map(|_| self.value(depth - 1)).collect()),
            _ => Value::Map(
                (0..self.below(5)).map(|n| (Value::Text(format!("{}{n}", self.below(10))), self.value(depth - 1))).collect(),
            ),
        }
    }
}

pub(super) fn integer(number: i128) -> Value {
    // Numbers outside of 64 bits do not occur here.
    Value::Integer(ciborium::value::Integer::try_from(number).unwrap_or_else(|_| 0.into()))
}

/// The name and the CBOR of each kind of value that the SDKs store.
pub(super) fn vectors() -> Vec<(String, Bytes)> {
    let rows: Vec<serde_json::Value> = serde_json::from_str(include_str!("../../wit/values.json")).unwrap_or_default();
    let row =
        |row: &serde_json::Value| Some((row.get("name")?.as_str()?.to_owned(), from_hex(row.get("cbor")?.as_str()?)?.into()));
    rows.iter().filter_map(row).collect()
}

/// The canonical form of a value, as caches pass it to serializers.
pub(super) fn encoded(value: &Value) -> Option<Bytes> {
    canonical(&to_cbor(value).ok()?).ok().map(Bytes::from)
}

/// An encoded value for a report.
pub(super) fn shown(cbor: &[u8]) -> String {
    diagnostic(&of_entry(cbor).unwrap_or_else(|_| Value::Bytes(cbor.to_vec())))
}

/// The values at the limits, and then random ones.
pub(super) fn generated() -> impl Iterator<Item = Value> {
    const RANDOM: usize = 300;
    let mut random = Random(0);
    at_the_limits().into_iter().chain((0..RANDOM).map(move |_| random.value(4)))
}

/// The values that formats get wrong.
fn at_the_limits() -> Vec<Value> {
    let text = |text: &str| Value::Text(text.to_owned());
    let nested = |depth: usize| (0..depth).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
    let mut values = vec![Value::Null, Value::Bool(true), Value::Bool(false)];
    let (unsigned, signed) = (i128::from(u64::MAX), i128::from(i64::MIN));
    values.extend(
        [0, 1, -1, 23, 24, 255, 256, -129, 65_536, 1 << 31, 1 << 32, (1 << 53) + 1, 1 << 63, unsigned, signed].map(integer),
    );
    values.extend(
        [0.0, -0.0, 0.1, 1.0, -1.5, 1e300, f64::MIN_POSITIVE, f64::MAX, f64::INFINITY, f64::NEG_INFINITY, f64::NAN]
            .map(Value::Float),
    );
    values.extend(["", "a", "é", "日本 🎉", "a\0b", "\"\\\n"].map(text));
    values.extend([Vec::new(), vec![0], (0..=255).collect()].map(Value::Bytes));
    values.extend([Value::Array(Vec::new()), Value::Map(Vec::new()), nested(20)]);
    // The keys in another order than that of the alphabet, and of other types.
    values.push(Value::Map(vec![(text("b"), integer(1)), (text("a"), integer(2)), (text("aa"), Value::Null)]));
    values.push(Value::Map(vec![(integer(1), text("one")), (integer(-1), text("minus one"))]));
    values.push(Value::Array(vec![Value::Null, integer(1), Value::Float(1.0), text("1"), Value::Bytes(vec![1])]));
    values.push(Value::Bytes(vec![7; 1 << 20]));
    values.push(Value::Text("long ".repeat(1 << 18)));
    values
}

/// Smaller values that are parts of this one, the smallest first.
pub(super) fn smaller(value: &Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items.iter().cloned().chain(without_one(items).map(Value::Array)).collect(),
        Value::Map(entries) => {
            let parts = entries.iter().flat_map(|(key, value)| [value.clone(), key.clone()]);
            parts.chain(without_one(entries).map(Value::Map)).collect()
        }
        Value::Text(text) if !text.is_empty() => {
            let half = text.chars().count() / 2;
            vec![Value::Text(text.chars().take(half).collect()), Value::Text(text.chars().skip(half.max(1)).collect())]
        }
        Value::Bytes(bytes) if !bytes.is_empty() => {
            let (first, second) = bytes.split_at(bytes.len() / 2);
            vec![
                Value::Bytes(first.to_vec()),
                Value::Bytes(second.get(usize::from(first.is_empty())..).unwrap_or_default().to_vec()),
            ]
        }
        _ => Vec::new(),
    }
}

/// The copies that lack one item each, and are not empty.
fn without_one<T: Clone>(items: &[T]) -> impl Iterator<Item = Vec<T>> {
    (0..items.len()).filter(move |_| items.len() > 1).map(move |at| [&items[..at], &items[at + 1..]].concat())
}

/// The name of a value's type.
pub(super) fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "an integer",
        Value::Bytes(_) => "bytes",
        Value::Float(_) => "a float",
        Value::Text(_) => "a text",
        Value::Bool(_) => "a boolean",
        Value::Null => "null",
        Value::Array(_) => "an array",
        Value::Map(_) => "a map",
        _ => "another value",
    }
}

/// Bytes to compress, with what they are.
pub(super) fn to_compress() -> Vec<(&'static str, Bytes)> {
    let mut random = Random(1);
    let lines = (0..200).map(|line| format!("{{\"line\": {line}, \"text\": \"the same words again and again\"}}\n"));
    vec![
        ("no bytes", Bytes::new()),
        ("one byte", Bytes::from_static(&[0])),
        ("a short text", Bytes::from_static(b"a short text")),
        ("lines of JSON", lines.collect::<String>().into()),
        ("the bytes from 0 to 255", (0..=255).collect::<Vec<u8>>().into()),
        ("100 random bytes", random.bytes(100).into()),
        ("100,000 random bytes", random.bytes(100_000).into()),
        ("1 MiB of zeros", vec![0; 1 << 20].into()),
        ("1 MiB of random bytes", random.bytes(1 << 20).into()),
    ]
}
