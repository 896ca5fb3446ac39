//! `loads(data, read_other)` returns the first item of `data`.
//!
//! `read_other(position, depth)` reads an item that is no plain data, and returns a tuple of that and its end. Damaged bytes, deep
//! values and keys with parts are declined.

use crate::python::{Object, Python, View};
use crate::{HALF_NAN, MAX_DEPTH, Result, Stop, first, major};

/// Records repeat their keys, and Python would otherwise allocate and hash each one again.
const KNOWN_KEYS: usize = 64;

const NO_LENGTH: u8 = 31;

pub(crate) fn loads<'py>(py: Python<'py>, data: &Object<'py>, read_other: &Object<'py>) -> Result<Object<'py>> {
    let View::Bytes(data) = data.view()? else { return Err(Stop::Declined) };
    Decoder { py, data, rest: data, read_other, keys: [const { None }; KNOWN_KEYS] }.item(0)
}

struct Decoder<'a, 'py> {
    py: Python<'py>,
    data: &'a [u8],
    rest: &'a [u8],
    read_other: &'a Object<'py>,
    keys: [Option<(&'a [u8], Object<'py>)>; KNOWN_KEYS],
}

impl<'a, 'py> Decoder<'a, 'py> {
    fn item(&mut self, depth: usize) -> Result<Object<'py>> {
        if depth > MAX_DEPTH {
            return Err(Stop::Declined);
        }
        let start = self.data.len() - self.rest.len();
        let (first, argument) = self.head()?;
        match (first >> 5, argument) {
            (major::ARRAY, length) => self.list(length, depth + 1),
            (major::MAP, length) => self.dict(length, depth + 1),
            _ => self.scalar(first, argument)?.map_or_else(|| self.other(start, depth), Ok),
        }
    }

    fn list(&mut self, mut length: Option<u64>, depth: usize) -> Result<Object<'py>> {
        // It grows with its items, so a wrong length takes no memory.
        let list = self.py.list()?;
        while self.has_next(&mut length) {
            list.append(&self.item(depth)?)?;
        }
        Ok(list)
    }

    fn dict(&mut self, mut length: Option<u64>, depth: usize) -> Result<Object<'py>> {
        let dict = self.py.dict()?;
        while self.has_next(&mut length) {
            dict.insert(&self.key()?, &self.item(depth)?)?;
        }
        Ok(dict)
    }

    /// Counts down, or skips the break of a container without a length.
    fn has_next(&mut self, length: &mut Option<u64>) -> bool {
        match (length, self.rest) {
            (Some(0), _) => false,
            (Some(left), _) => {
                *left -= 1;
                true
            }
            (None, [first::BREAK, rest @ ..]) => {
                self.rest = rest;
                false
            }
            (None, _) => true,
        }
    }

    fn key(&mut self) -> Result<Object<'py>> {
        let (first, argument) = self.head()?;
        let (major::TEXT, Some(length)) = (first >> 5, argument) else {
            return self.scalar(first, argument)?.ok_or(Stop::Declined);
        };
        let text = self.take(length)?;
        let hash = text.iter().take(16).fold(text.len(), |hash, byte| hash.wrapping_mul(31).wrapping_add((*byte).into()));
        let key = match &mut self.keys[hash % KNOWN_KEYS] {
            Some((known, key)) if *known == text => key,
            place => &place.insert((text, self.py.text(text)?)).1,
        };
        Ok(key.clone())
    }

    /// `None` for any other item.
    fn scalar(&mut self, first: u8, argument: Option<u64>) -> Result<Option<Object<'py>>> {
        let (py, Some(argument)) = (self.py, argument) else { return Ok(None) };
        // The codec in Python decides what becomes of the payload of a NaN.
        let float = |value: f64| (!value.is_nan()).then(|| py.float(value));
        let scalar = match (first >> 5, first) {
            (major::UNSIGNED, _) => Some(py.unsigned(argument)),
            (major::NEGATIVE, _) => i64::try_from(argument).ok().map(|argument| py.integer(-1 - argument)),
            (major::BYTES, _) => Some(py.bytes(self.take(argument)?)),
            (major::TEXT, _) => Some(py.text(self.take(argument)?)),
            (_, first::FALSE | first::TRUE) => Some(Ok(py.bool(first == first::TRUE))),
            (_, first::NULL) => Some(Ok(py.none())),
            (_, first::HALF) if argument == HALF_NAN => Some(py.float(f64::NAN)),
            (_, first::HALF) => u16::try_from(argument).ok().map(half).and_then(float),
            (_, first::SINGLE) => u32::try_from(argument).ok().map(|bits| f32::from_bits(bits).into()).and_then(float),
            (_, first::DOUBLE) => float(f64::from_bits(argument)),
            _ => None,
        };
        scalar.transpose()
    }

    fn other(&mut self, start: usize, depth: usize) -> Result<Object<'py>> {
        let read = self.read_other.call(&self.py.unsigned(start as u64)?, &self.py.unsigned(depth as u64)?)?;
        let View::Integer(end) = read.tuple_item(1)?.view()? else { return Err(Stop::Declined) };
        self.rest =
            usize::try_from(end).ok().filter(|end| *end > start).and_then(|end| self.data.get(end..)).ok_or(Stop::Declined)?;
        read.tuple_item(0)
    }

    /// The first byte of an item, and its argument unless it has no length.
    fn head(&mut self) -> Result<(u8, Option<u64>)> {
        let &first = self.rest.split_off_first().ok_or(Stop::Declined)?;
        let argument = match first & 31 {
            small @ 0..24 => Some(small.into()),
            size @ 24..28 => Some(self.take(1 << (size - 24))?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))),
            NO_LENGTH => None,
            _ => return Err(Stop::Declined),
        };
        Ok((first, argument))
    }

    fn take(&mut self, count: u64) -> Result<&'a [u8]> {
        usize::try_from(count).ok().and_then(|count| self.rest.split_off(..count)).ok_or(Stop::Declined)
    }
}

/// A float of 16 bits.
fn half(bits: u16) -> f64 {
    let (exponent, fraction) = (bits >> 10 & 31, f64::from(bits & 0x3ff));
    let units = match exponent {
        0 => fraction,
        31 if fraction == 0.0 => f64::INFINITY,
        31 => f64::NAN,
        _ => (1024.0 + fraction) * f64::from(1_u32 << (exponent - 1)),
    };
    (if bits >> 15 == 0 { units } else { -units }) / f64::from(1_u32 << 24)
}
