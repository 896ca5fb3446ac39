//! The bytes that a call returns.

use ciborium_ll::{Encoder, Header};
use prost::encoding::{WireType, encode_varint, encoded_len_varint};

/// A buffer for CBOR or for the wire format.
pub(crate) struct Output(Vec<u8>);

/// Up to this size a buffer doubles.
const SMALL: usize = 4 << 20;

/// A larger one gets room for the largest usual output at once. Each step leaves a gap in the memory of the instance, and the gaps
/// of doubling would add up to more than its limit.
const LARGE: usize = 17 << 20;

/// The most bytes of a varint, and of the head of a CBOR item.
const NUMBER: usize = 10;

/// Up to this many bytes are copied one by one.
const SHORT: usize = 12;

/// Appends a few items. `extend` becomes an instruction that calls the host, which takes longer than they do.
#[inline]
pub(crate) fn append_each<T>(to: &mut Vec<T>, items: impl Iterator<Item = T>) {
    for item in items {
        to.push(item);
    }
}

/// The major types of CBOR.
#[derive(Clone, Copy)]
pub(crate) enum Major {
    Unsigned = 0,
    Negative = 1,
    Bytes = 2,
    Text = 3,
    Array = 4,
    Map = 5,
    Simple = 7,
}

impl Output {
    /// A buffer for the other form of this input.
    pub(crate) fn for_input(input: &[u8]) -> Self {
        let mut output = Self(Vec::new());
        output.make_room(input.len() + 64);
        output
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.0
    }

    pub(crate) fn position(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn since(&self, position: usize) -> &[u8] {
        &self.0[position..]
    }

    pub(crate) fn back_to(&mut self, position: usize) {
        self.0.truncate(position);
    }

    pub(crate) fn insert(&mut self, position: usize, bytes: &[u8]) {
        self.bytes(bytes);
        self.0[position..].rotate_right(bytes.len());
    }

    #[inline]
    fn make_room(&mut self, bytes: usize) {
        if self.0.capacity() - self.0.len() < bytes {
            self.grow(self.0.len().saturating_add(bytes));
        }
    }

    #[cold]
    fn grow(&mut self, size: usize) {
        let unit = if size <= SMALL { 1 } else { LARGE };
        self.0.reserve_exact(size.div_ceil(unit).next_power_of_two().saturating_mul(unit) - self.0.len());
    }

    #[inline]
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.make_room(bytes.len());
        if bytes.len() > SHORT {
            self.0.extend_from_slice(bytes);
        } else {
            append_each(&mut self.0, bytes.iter().copied());
        }
    }
}

/// The wire format.
impl Output {
    #[inline]
    pub(crate) fn varint(&mut self, number: u64) {
        self.make_room(NUMBER);
        match u8::try_from(number) {
            Ok(small @ ..0x80) => self.0.push(small),
            _ => encode_varint(number, &mut self.0),
        }
    }

    #[inline]
    pub(crate) fn key(&mut self, number: u32, wire_type: WireType) {
        self.varint(u64::from(number) << 3 | wire_type as u64);
    }

    /// Begins bytes that follow their length. [`Output::end_sized`] takes the result.
    #[inline]
    pub(crate) fn begin_sized(&mut self) -> usize {
        self.varint(0);
        self.position()
    }

    /// Writes the length of all bytes from `start` on before them. Most lengths fit the one byte that was left for them.
    #[inline]
    pub(crate) fn end_sized(&mut self, start: usize) {
        let (end, length) = (self.position(), (self.position() - start) as u64);
        if let Ok(short @ ..0x80) = u8::try_from(length) {
            self.0[start - 1] = short;
            return;
        }
        let more = encoded_len_varint(length) - 1;
        self.bytes(&[0; NUMBER][..more]);
        self.0.copy_within(start..end, start + more);
        let mut room = &mut self.0[start - 1..];
        encode_varint(length, &mut room);
    }
}

/// CBOR.
impl Output {
    /// Writes a head. ciborium's encoder takes several times as long, which a list of millions of numbers cannot afford.
    #[inline]
    pub(crate) fn head(&mut self, major: Major, argument: u64) {
        self.make_room(NUMBER);
        let (major, digits) = ((major as u8) << 5, argument.to_be_bytes());
        match argument {
            ..24 => self.0.push(major | digits[7]),
            24..0x100 => self.0.extend_from_slice(&[major | 0x18, digits[7]]),
            0x100..0x1_0000 => self.0.extend_from_slice(&[major | 0x19, digits[6], digits[7]]),
            0x1_0000..0x1_0000_0000 => self.0.extend_from_slice(&[major | 0x1a, digits[4], digits[5], digits[6], digits[7]]),
            _ => {
                self.0.push(major | 0x1b);
                self.0.extend_from_slice(&digits);
            }
        }
    }

    #[inline]
    pub(crate) fn integer(&mut self, number: i64) {
        self.head(if number < 0 { Major::Negative } else { Major::Unsigned }, number.max(!number).cast_unsigned());
    }

    pub(crate) fn float(&mut self, number: f64) {
        self.make_room(NUMBER);
        // A `Vec` takes all bytes.
        _ = Encoder::from(&mut self.0).push(Header::Float(number));
    }

    #[inline]
    pub(crate) fn string(&mut self, major: Major, bytes: &[u8]) {
        self.head(major, bytes.len() as u64);
        self.bytes(bytes);
    }

    #[inline]
    pub(crate) fn text(&mut self, text: &str) {
        self.string(Major::Text, text.as_bytes());
    }

    #[inline]
    pub(crate) fn simple(&mut self, value: u8) {
        self.head(Major::Simple, value.into());
    }
}
