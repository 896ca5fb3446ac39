//! The serializer `postcard`.

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer as SerdeSerializer};

use super::work;
use crate::cbor::{Float, Head, Reader, check_and_count, major, put_head, put_simple, put_string};
use crate::error::StageFault;
use crate::stage::{MaybeReady, Serializer};

/// The built-in serializer `postcard`. It stores the postcard encoding of a self-describing value.
///
/// Postcard itself does not describe types, so the value is an enum with the variants of CBOR: `Unsigned(u64)`, `Negative(u64)` (the
/// integer `-1 - n`), `Bytes`, `Text`, `Array(Vec<Value>)`, `Map(Vec<(Value, Value)>)`, `Tag(u64, Box<Value>)`, `Simple(u8)`, and
/// `Half([u8; 2])`, `Single([u8; 4])`, `Double([u8; 8])`, which are numbers in little-endian bytes. All values are read back unchanged,
/// except that strings, arrays and maps of indefinite length become definite.
#[derive(Debug, Clone, Copy)]
pub struct PostcardStage;

impl Serializer for PostcardStage {
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
        work(value.len() > LARGE, move || from_cbor(&value).map(Bytes::from))
    }

    fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        work(bytes.len() > LARGE, move || to_cbor(&bytes).map(Bytes::from))
    }
}

/// Takes about a millisecond.
const LARGE: usize = 256 * 1024;

/// The start of a value. Postcard encodes a sequence as its length followed by its items, so a value is encoded as the concatenation of its
/// heads. Heads can be read without recursion, however deep they claim to be nested.
#[derive(Serialize, Deserialize)]
enum Part<'a> {
    Unsigned(u64),
    Negative(u64),
    Bytes(#[serde(serialize_with = "bytes")] &'a [u8]),
    Text(&'a str),
    Array(u64),
    Map(u64),
    Tag(u64),
    Simple(u8),
    Half([u8; 2]),
    Single([u8; 4]),
    Double([u8; 8]),
}

fn from_cbor(value: &[u8]) -> Result<Vec<u8>, StageFault> {
    let malformed = |why| StageFault::Refused(format!("the value is not one CBOR data item: {why}"));
    let mut counts = check_and_count(value).map_err(malformed)?;
    let mut reader = Reader::new(value);
    let mut out = Vec::with_capacity(value.len() + value.len() / 4);
    while reader.left() > 0 {
        let (whole_bytes, whole_text);
        let part = match reader.next().map_err(malformed)? {
            Head::Unsigned(n) => Part::Unsigned(n),
            Head::Negative(n) => Part::Negative(n),
            Head::Bytes(bytes) => Part::Bytes(bytes),
            Head::Text(text) => Part::Text(text),
            Head::BytesChunks => {
                whole_bytes = reader.all_bytes().map_err(malformed)?;
                Part::Bytes(&whole_bytes)
            }
            Head::TextChunks => {
                whole_text = reader.all_text().map_err(malformed)?;
                Part::Text(&whole_text)
            }
            Head::Array(length) => Part::Array(counts.length(length)),
            Head::Map(length) => Part::Map(counts.length(length)),
            Head::Tag(tag) => Part::Tag(tag),
            Head::Simple(value) => Part::Simple(value),
            Head::Float(Float::Half(bits)) => Part::Half(bits.to_le_bytes()),
            Head::Float(Float::Single(bits)) => Part::Single(bits.to_le_bytes()),
            Head::Float(Float::Double(bits)) => Part::Double(bits.to_le_bytes()),
            // The length was counted before.
            Head::Break => continue,
        };
        postcard::to_extend(&part, &mut out).map_err(|why| StageFault::Refused(why.to_string()))?;
    }
    Ok(out)
}

/// Converts the heads to CBOR. The caller checks that they form one data item, as for every serializer that is not trusted.
fn to_cbor(mut stored: &[u8]) -> Result<Vec<u8>, StageFault> {
    let mut out = Vec::with_capacity(stored.len());
    while !stored.is_empty() {
        let (part, rest) = postcard::take_from_bytes(stored)
            .map_err(|why| StageFault::Refused(format!("the stored bytes are not postcard: {why}")))?;
        stored = rest;
        match part {
            Part::Unsigned(n) => put_head(&mut out, major::UNSIGNED, n),
            Part::Negative(n) => put_head(&mut out, major::NEGATIVE, n),
            Part::Bytes(bytes) => put_string(&mut out, major::BYTES, bytes),
            Part::Text(text) => put_string(&mut out, major::TEXT, text.as_bytes()),
            Part::Array(length) => put_head(&mut out, major::ARRAY, length),
            Part::Map(length) => put_head(&mut out, major::MAP, length),
            Part::Tag(tag) => put_head(&mut out, major::TAG, tag),
            Part::Simple(value) => put_simple(&mut out, value),
            Part::Half(bytes) => float(&mut out, 0xf9, bytes),
            Part::Single(bytes) => float(&mut out, 0xfa, bytes),
            Part::Double(bytes) => float(&mut out, 0xfb, bytes),
        }
    }
    Ok(out)
}

fn float<const N: usize>(out: &mut Vec<u8>, head: u8, mut bytes: [u8; N]) {
    bytes.reverse();
    out.push(head);
    out.extend_from_slice(&bytes);
}

/// Writes all bytes at once. For a slice, serde would write them one by one.
fn bytes<S: SerdeSerializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}
