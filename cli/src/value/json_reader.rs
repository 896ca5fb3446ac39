//! Converts JSON to CBOR while it is read, so that memory depends on the limit of the result, and not on the size of the text.

use std::io::{self, BufReader, ErrorKind, Read};

use bellwether::cbor::JsonAsCbor;
use serde::de::DeserializeSeed as _;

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
    let mut cbor = JsonAsCbor { bytes: Vec::new(), max, refuses_repeated_keys: true };
    let mut parser = serde_json::Deserializer::from_reader(BufReader::new(&mut tokens));
    let parsed = cbor.deserialize(&mut parser).and_then(|()| parser.end());
    match (parsed, tokens.fault) {
        (Ok(()), None) => Ok(cbor.bytes),
        _ if cbor.bytes.len() > max => Err(JsonFault::TooLarge),
        (Err(why), _) if !why.is_io() => Err(JsonFault::Invalid(why.to_string())),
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
