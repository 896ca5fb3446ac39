//! `dumps(value, replace_other)` returns the bytes of a value.
//!
//! `replace_other(object, depth)` gets each part that is no plain data. It returns a list or a dictionary to write in its place, or
//! the bytes of its item. A value that is too deep, contains itself or changes its size meanwhile is declined.

use alloc::vec::Vec;

use crate::python::{Object, Python, View};
use crate::{HALF_NAN, MAX_DEPTH, Result, Stop, first, major};

pub(crate) fn dumps<'py>(py: Python<'py>, value: &Object<'py>, replace_other: &Object<'py>) -> Result<Object<'py>> {
    let mut encoder = Encoder { py, replace_other, out: Vec::new(), open: [0; MAX_DEPTH + 1] };
    encoder.item(value, 0)?;
    py.bytes(&encoder.out)
}

struct Encoder<'a, 'py> {
    py: Python<'py>,
    replace_other: &'a Object<'py>,
    out: Vec<u8>,
    /// The addresses of the objects around the present one, by their depth. A large value in a cycle would fill the memory before
    /// it is too deep.
    open: [usize; MAX_DEPTH + 1],
}

impl<'py> Encoder<'_, 'py> {
    fn item(&mut self, value: &Object<'py>, depth: usize) -> Result<()> {
        match value.view()? {
            View::None => self.write(&[first::NULL]),
            View::Bool(value) => self.write(&[if value { first::TRUE } else { first::FALSE }]),
            View::Integer(value @ 0..) => self.head(major::UNSIGNED, value.unsigned_abs()),
            View::Integer(value) => self.head(major::NEGATIVE, (!value).unsigned_abs()),
            View::Float(value) if value.is_finite() => self.number(first::DOUBLE, value.to_bits(), 8),
            View::Float(value) if value.is_nan() => self.number(first::HALF, HALF_NAN, 2),
            View::Float(infinity) => self.number(first::HALF, if infinity > 0.0 { 0x7c00 } else { 0xfc00 }, 2),
            View::Text(text) => self.head(major::TEXT, text.len() as u64).and_then(|()| self.write(text)),
            View::Bytes(bytes) => self.head(major::BYTES, bytes.len() as u64).and_then(|()| self.write(bytes)),
            View::List(_) | View::Dict(_) => self.parts(value, value, depth),
            View::Other => self.parts(value, &self.replace_other.call(value, &self.py.unsigned(depth as u64)?)?, depth),
        }
    }

    /// Writes `form` in the place of `value`.
    fn parts(&mut self, value: &Object<'py>, form: &Object<'py>, depth: usize) -> Result<()> {
        let (major, count) = match form.view()? {
            View::Bytes(item) => return self.write(item),
            View::List(count) => (major::ARRAY, count),
            View::Dict(count) => (major::MAP, count),
            _ => return Err(Stop::Declined),
        };
        match self.open.get_mut(..=depth) {
            Some([around @ .., own]) if !around.contains(&value.address()) => *own = value.address(),
            _ => return Err(Stop::Declined),
        }
        self.head(major, count as u64)?;
        let mut position = 0;
        for index in 0..count {
            if major == major::ARRAY {
                self.item(&form.list_item(index)?, depth + 1)?;
            } else {
                let (key, part) = form.next_entry(&mut position).ok_or(Stop::Declined)?;
                self.item(&key, depth + 1)?;
                self.item(&part, depth + 1)?;
            }
        }
        if matches!(form.view()?, View::List(now) | View::Dict(now) if now == count) { Ok(()) } else { Err(Stop::Declined) }
    }

    fn head(&mut self, major: u8, argument: u64) -> Result<()> {
        let (info, size) = match argument {
            0..24 => (argument.to_le_bytes()[0], 0),
            24..0x100 => (24, 1),
            0x100..0x1_0000 => (25, 2),
            0x1_0000..0x1_0000_0000 => (26, 4),
            _ => (27, 8),
        };
        self.number(major << 5 | info, argument, size)
    }

    /// Writes `first`, and the last `size` bytes of the number.
    fn number(&mut self, first: u8, number: u64, size: usize) -> Result<()> {
        let mut bytes = [first; 9];
        bytes[1..].copy_from_slice(&number.unbounded_shl(64 - 8 * u32::try_from(size).unwrap_or(8)).to_be_bytes());
        // A copy of a fixed size needs no call.
        self.write(&bytes)?;
        self.out.truncate(self.out.len() + size - 8);
        Ok(())
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        // It does not double, because a stage has little memory.
        if self.out.capacity() - self.out.len() < bytes.len() {
            let room = bytes.len().saturating_add(self.out.len() / 4 + 256);
            self.out.try_reserve_exact(room).map_err(|_| self.py.no_memory())?;
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }
}
