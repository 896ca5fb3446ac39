//! Converts JSON to CBOR while it is read, so that memory depends on the limit of the result, and not on the size of the text.

use std::fmt;
use std::io::{self, BufReader, ErrorKind, Read};

use serde::Serialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// The first bytes of an empty array and an empty map in CBOR.
const ARRAY: u8 = 0x80;
const MAP: u8 = 0xa0;

/// The most characters of a number that an error shows.
const MAX_SHOWN: usize = 60;

#[derive(Debug)]
pub(crate) enum JsonFault {
    /// The CBOR would be over the limit.
    TooLarge,
    Invalid(String),
    Unreadable(io::Error),
}

/// Reads JSON in UTF-8 to its end, unless the CBOR grows beyond `max` bytes.
///
/// # Errors
/// Also for an integer of over 64 bits, which would lose digits, and for an object with a key twice, which would lose a value.
pub(crate) fn json_to_cbor(json: &mut dyn Read, max: usize) -> Result<Vec<u8>, JsonFault> {
    let mut tokens = Tokens { json, max, place: Place::Between, length: 0, number: String::new(), fault: None };
    let mut cbor = Cbor { bytes: Vec::new(), max, fault: None };
    let mut parser = serde_json::Deserializer::from_reader(BufReader::new(&mut tokens));
    let parsed = cbor.deserialize(&mut parser).and_then(|()| parser.end());
    match (parsed, tokens.fault) {
        (Ok(()), None) => Ok(cbor.bytes),
        (Err(why), _) if !why.is_io() => Err(cbor.fault.unwrap_or_else(|| JsonFault::Invalid(why.to_string()))),
        (_, Some(fault)) => Err(fault),
        (Err(why), None) => Err(JsonFault::Unreadable(why.into())),
    }
}

/// Watches the text on its way to the parser, which would buffer a token of any length, and make a float of a long integer.
struct Tokens<'a> {
    json: &'a mut dyn Read,
    max: usize,
    place: Place,
    /// The bytes of the current token. An escape counts as one, which is the least that it can stand for.
    length: usize,
    /// The beginning of the current integer.
    number: String,
    fault: Option<JsonFault>,
}

#[derive(Clone, Copy)]
enum Place {
    Between,
    Integer,
    Float,
    Text,
    /// With the number of its remaining bytes.
    Escape(u8),
}

impl Tokens<'_> {
    fn see(&mut self, byte: u8) {
        self.place = match (self.place, byte) {
            (Place::Escape(_), b'u') => Place::Escape(4),
            (Place::Escape(left @ 2..), _) => Place::Escape(left - 1),
            (Place::Text, b'\\') => Place::Escape(1),
            (Place::Text, b'"') => Place::Between,
            (Place::Text | Place::Escape(_), _) | (_, b'"') => Place::Text,
            (Place::Integer | Place::Float, b'.' | b'e' | b'E') | (Place::Float, b'0'..=b'9' | b'-' | b'+') => Place::Float,
            (_, b'0'..=b'9' | b'-') => {
                if self.number.len() < MAX_SHOWN {
                    self.number.push(byte.into());
                }
                Place::Integer
            }
            (Place::Integer, _) => {
                self.check_integer();
                Place::Between
            }
            _ => Place::Between,
        };
        match self.place {
            Place::Between => {
                self.length = 0;
                self.number.clear();
            }
            Place::Escape(_) => {}
            _ => self.length += 1,
        }
    }

    fn check_integer(&mut self) {
        let number = &self.number;
        if self.length > 18 && number.parse::<u64>().is_err() && number.parse::<i64>().is_err() {
            let rest = if self.length > MAX_SHOWN { "…" } else { "" };
            self.fault = Some(JsonFault::Invalid(format!("the integer {number}{rest} has over 64 bits and would lose digits")));
        }
    }
}

impl Read for Tokens<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.length > self.max {
            self.fault = Some(JsonFault::TooLarge);
        }
        if self.fault.is_some() {
            return Err(ErrorKind::InvalidData.into());
        }
        let count = self.json.read(buffer)?;
        // The end of the text ends a number too.
        for &byte in if count == 0 { b" " } else { &buffer[..count] } {
            self.see(byte);
        }
        Ok(count)
    }
}

/// Writes what the parser finds.
struct Cbor {
    bytes: Vec<u8>,
    max: usize,
    fault: Option<JsonFault>,
}

impl Cbor {
    fn write<E: Error>(&mut self, value: impl Serialize) -> Result<(), E> {
        ciborium::into_writer(&value, &mut self.bytes).map_err(E::custom)
    }

    /// Puts the head before the items that begin at `start`. A head is written as its count is, apart from the bits of its type.
    fn insert_head<E: Error>(&mut self, start: usize, kind: u8, count: usize) -> Result<(), E> {
        let end = self.bytes.len();
        self.write(count)?;
        self.bytes[end] |= kind;
        let size = self.bytes.len() - end;
        self.bytes[start..].rotate_right(size);
        Ok(())
    }

    fn refuse<E: Error>(&mut self, fault: JsonFault) -> Result<(), E> {
        self.fault = Some(fault);
        Err(E::custom("refused"))
    }
}

impl<'de> DeserializeSeed<'de> for &mut Cbor {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(&mut *self)?;
        if self.bytes.len() > self.max { self.refuse(JsonFault::TooLarge) } else { Ok(()) }
    }
}

impl<'de> Visitor<'de> for &mut Cbor {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.write(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.write(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.write(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.write(value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.write(value)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.write(value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let (start, mut count) = (self.bytes.len(), 0);
        while items.next_element_seed(&mut *self)?.is_some() {
            count += 1;
        }
        self.insert_head(start, ARRAY, count)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        // A set of copies would take many times the memory of these positions.
        let position = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(A::Error::custom);
        let (start, mut keys) = (self.bytes.len(), Vec::new());
        while let (from, Some(())) = (position(&self.bytes)?, entries.next_key_seed(&mut *self)?) {
            keys.push((from, position(&self.bytes)?));
            entries.next_value_seed(&mut *self)?;
        }
        let key = |&(from, to): &(u32, u32)| &self.bytes[from as usize..to as usize];
        keys.sort_unstable_by_key(key);
        if !keys.is_sorted_by(|one, next| key(one) < key(next)) {
            return self.refuse(JsonFault::Invalid("an object has a key twice".to_owned()));
        }
        self.insert_head(start, MAP, keys.len())
    }
}
