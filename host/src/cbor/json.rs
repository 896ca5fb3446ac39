//! Converts between CBOR and JSON, item by item, without building the value in memory.

use std::fmt;

use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};
use thiserror::Error as ThisError;

use super::write::{fill_head, major, put_float, put_head, put_integer, put_simple, put_string, reserve_head};
use super::{Head, Reader};
use crate::error::CborFault;

/// Why a value cannot be converted to or from JSON.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum JsonFault {
    /// An item for which JSON has no equivalent.
    #[error(
        "JSON cannot hold the {what} at byte {at} of the value: turn it into something that JSON has, or choose serializer `cbor`"
    )]
    NotJson {
        /// The kind of item.
        what: &'static str,
        /// Its position.
        at: usize,
    },
    /// The CBOR is malformed.
    #[error("the value is not one CBOR data item: {0}")]
    Cbor(CborFault),
    /// The JSON is malformed.
    #[error("not JSON: {0}")]
    Syntax(String),
}

impl From<CborFault> for JsonFault {
    fn from(fault: CborFault) -> Self {
        Self::Cbor(fault)
    }
}

/// The deepest nesting of JSON: the limit of `serde_json` when reading.
const MAX_JSON_DEPTH: usize = 127;

/// Converts one CBOR data item to JSON. Numbers keep their kind: floating-point numbers have a point or an exponent, integers have neither.
///
/// # Errors
/// [`JsonFault::NotJson`] for byte strings, tags, keys that are not text, `undefined` and other simple values, NaN and infinities,
/// integers under -2^63, and items nested over 127 deep; [`JsonFault::Cbor`] for malformed CBOR.
pub fn to_json(cbor: &[u8]) -> Result<Vec<u8>, JsonFault> {
    if let Some((what, _)) = bellwether_cbor::split_exact(cbor) {
        return Err(JsonFault::NotJson { what, at: 0 });
    }
    let mut writer = Writer { reader: Reader::new(cbor), out: Vec::with_capacity(cbor.len() + cbor.len() / 4) };
    let first = writer.reader.next()?;
    writer.item(0, first, MAX_JSON_DEPTH)?;
    match writer.reader.left() {
        0 => Ok(writer.out),
        _ => Err(CborFault::Trailing { at: writer.reader.at() }.into()),
    }
}

/// Converts JSON to one CBOR data item. Integers from -2^63 to 2^64-1 stay integers; larger ones become floating-point numbers. Object keys
/// keep their order. A byte order mark, which some programs write before JSON, is skipped.
///
/// # Errors
/// [`JsonFault::Syntax`] for malformed JSON, and for JSON nested over 127 deep.
pub fn from_json(json: &[u8]) -> Result<Vec<u8>, JsonFault> {
    let syntax = |why: serde_json::Error| JsonFault::Syntax(why.to_string());
    let mut cbor = JsonAsCbor { bytes: Vec::with_capacity(json.len()), max: usize::MAX, refuses_repeated_keys: false };
    let mut reader = serde_json::Deserializer::from_slice(json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json));
    cbor.deserialize(&mut reader).map_err(syntax)?;
    reader.end().map_err(syntax)?;
    Ok(cbor.bytes)
}

struct Writer<'a> {
    reader: Reader<'a>,
    out: Vec<u8>,
}

impl<'a> Writer<'a> {
    /// Writes the item that begins with `head` at position `at`. `depth` more levels of nesting are allowed.
    fn item(&mut self, at: usize, head: Head<'a>, depth: usize) -> Result<(), JsonFault> {
        let not = |what| Err(JsonFault::NotJson { what, at });
        match head {
            Head::Unsigned(n) => self.serialize(&n),
            Head::Negative(n) => match i64::try_from(n) {
                Ok(n) => self.serialize(&(-1 - n)),
                Err(_) => return not(bellwether_cbor::BELOW_I64),
            },
            Head::Text(text) => self.serialize(text),
            Head::TextChunks => {
                let text = self.reader.all_text()?;
                self.serialize(&text);
            }
            Head::Array(_) | Head::Map(_) if depth == 0 => return not("item nested over 127 deep"),
            Head::Array(length) => self.all(length, *b"[]", |writer, at, head| writer.item(at, head, depth - 1))?,
            Head::Map(length) => self.all(length, *b"{}", |writer, at, head| writer.pair(at, head, depth - 1))?,
            Head::Simple(20) => self.out.extend_from_slice(b"false"),
            Head::Simple(21) => self.out.extend_from_slice(b"true"),
            Head::Simple(22) => self.out.extend_from_slice(b"null"),
            Head::Float(float) if !float.value().is_finite() => return not("NaN or infinity"),
            Head::Float(float) => self.serialize(&float.value()),
            Head::Bytes(_) | Head::BytesChunks => return not("byte string"),
            Head::Tag(tag) => return not(bellwether_cbor::tag_name(tag)),
            Head::Simple(23) => return not("`undefined`"),
            Head::Simple(_) => return not("simple value"),
            Head::Break => return Err(CborFault::Malformed { at }.into()),
        }
        Ok(())
    }

    /// Writes the contents of an array or map, with its brackets.
    fn all(
        &mut self,
        length: Option<u64>,
        [open, close]: [u8; 2],
        mut each: impl FnMut(&mut Self, usize, Head<'a>) -> Result<(), JsonFault>,
    ) -> Result<(), JsonFault> {
        self.out.push(open);
        let mut done = 0;
        while length != Some(done) {
            let at = self.reader.at();
            let head = self.reader.next()?;
            if length.is_none() && head == Head::Break {
                break;
            }
            if done > 0 {
                self.out.push(b',');
            }
            each(self, at, head)?;
            done += 1;
        }
        self.out.push(close);
        Ok(())
    }

    fn pair(&mut self, at: usize, key: Head<'a>, depth: usize) -> Result<(), JsonFault> {
        match key {
            Head::Text(_) | Head::TextChunks => self.item(at, key, depth)?,
            _ => return Err(JsonFault::NotJson { what: "map key that is not text", at }),
        }
        self.out.push(b':');
        let at = self.reader.at();
        let value = self.reader.next()?;
        self.item(at, value, depth)
    }

    fn serialize<T: serde::Serialize + ?Sized>(&mut self, value: &T) {
        // Writing texts and finite numbers to a vector cannot fail.
        let _ = serde_json::to_writer(&mut self.out, value);
    }
}

/// Appends what a parser of JSON reads, as CBOR.
#[derive(Debug)]
pub struct JsonAsCbor {
    /// The CBOR so far.
    pub bytes: Vec<u8>,
    /// Reading fails as soon as the CBOR has more bytes.
    pub max: usize,
    /// Whether reading fails for an object with a key twice.
    pub refuses_repeated_keys: bool,
}

impl<'de> DeserializeSeed<'de> for &mut JsonAsCbor {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(&mut *self)?;
        if self.bytes.len() > self.max { Err(D::Error::custom("it is too large")) } else { Ok(()) }
    }
}

impl<'de> Visitor<'de> for &mut JsonAsCbor {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        put_simple(&mut self.bytes, if value { 21 } else { 20 });
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        put_simple(&mut self.bytes, 22);
        Ok(())
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        put_head(&mut self.bytes, major::UNSIGNED, value);
        Ok(())
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        put_integer(&mut self.bytes, value);
        Ok(())
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        put_float(&mut self.bytes, value);
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        put_string(&mut self.bytes, major::TEXT, text.as_bytes());
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let reserved = reserve_head(&mut self.bytes);
        let mut count = 0;
        while items.next_element_seed(&mut *self)?.is_some() {
            count += 1;
        }
        fill_head(&mut self.bytes, reserved, major::ARRAY, count);
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<(), A::Error> {
        let reserved = reserve_head(&mut self.bytes);
        // A set of copies would take many times the memory of these positions.
        let position = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(A::Error::custom);
        let (mut count, mut keys) = (0, Vec::new());
        while let (from, Some(())) = (position(&self.bytes)?, pairs.next_key_seed(&mut *self)?) {
            if self.refuses_repeated_keys {
                keys.push((from, position(&self.bytes)?));
            }
            pairs.next_value_seed(&mut *self)?;
            count += 1;
        }
        let key = |&(from, to): &(u32, u32)| self.bytes.get(from as usize..to as usize);
        keys.sort_unstable_by_key(key);
        if !keys.is_sorted_by(|one, next| key(one) < key(next)) {
            return Err(A::Error::custom("an object has a key twice"));
        }
        fill_head(&mut self.bytes, reserved, major::MAP, count);
        Ok(())
    }
}
