//! The Python module `_bellwether_codec`, which reads and writes the plain data in CBOR: `None`, `bool`, `int`, `float`, `str`,
//! `bytes`, `list` and `dict`. It hands every other item to the SDK's codec in Python, which alone has the rules for those.
//!
//! Only the module `python` has unsafe code.

#![cfg_attr(target_family = "wasm", no_std)]
#![deny(unsafe_code)]

extern crate alloc;

mod decode;
mod encode;
#[allow(unsafe_code, reason = "it calls the C API of Python")]
mod python;

/// As in `_classes.py`. It also bounds the recursion here.
const MAX_DEPTH: usize = 100;

/// The 16 bits with which every NaN is written.
const HALF_NAN: u64 = 0x7e00;

/// The major types of CBOR.
mod major {
    pub(crate) const UNSIGNED: u8 = 0;
    pub(crate) const NEGATIVE: u8 = 1;
    pub(crate) const BYTES: u8 = 2;
    pub(crate) const TEXT: u8 = 3;
    pub(crate) const ARRAY: u8 = 4;
    pub(crate) const MAP: u8 = 5;
}

/// The first bytes of items without an argument.
mod first {
    pub(crate) const FALSE: u8 = 0xf4;
    pub(crate) const TRUE: u8 = 0xf5;
    pub(crate) const NULL: u8 = 0xf6;
    pub(crate) const HALF: u8 = 0xf9;
    pub(crate) const SINGLE: u8 = 0xfa;
    pub(crate) const DOUBLE: u8 = 0xfb;
    pub(crate) const BREAK: u8 = 0xff;
}

/// Why a call has no result.
enum Stop {
    /// Python has an exception, which the caller gets.
    Raised,
    /// The call returns `NotImplemented`, and leaves the whole value to its caller.
    Declined,
}

type Result<T> = core::result::Result<T, Stop>;
