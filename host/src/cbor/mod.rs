//! CBOR for this crate: checks, the canonical form, and conversions to and from serde types and JSON.
//!
//! A value is always exactly one data item of RFC 8949, nested at most [`MAX_DEPTH`] deep. Nothing here panics, recurses deeper than that,
//! or takes more memory than a small multiple of its input. `ciborium` alone cannot check or convert a value without building it in
//! memory.

mod canonical;
mod check;
mod difference;
#[cfg(any(test, feature = "component"))]
mod javascript;
mod json;
mod read;
mod typed;
mod values;
mod wide_integers;
mod write;

#[doc(hidden)]
pub use bellwether_cbor::loss;
pub use bellwether_cbor::{Difference, DifferenceKind, plain_form, special_items, split_exact};
pub use canonical::canonical;
pub use check::check;
pub use difference::difference;
pub use json::{JsonAsCbor, JsonFault, from_json, to_json};
pub use typed::{from_slice, to_vec, unwrap_bytes, wrap_bytes};

pub(crate) use check::{Counts, check_and_count};
#[cfg(feature = "component")]
pub(crate) use javascript::{Fidelity, from_marked_json, is_marked_json, to_marked_json};
pub(crate) use read::{Float, Head, Reader};
pub(crate) use values::ValueFormat;
pub(crate) use wide_integers::rounded_integer;
pub(crate) use write::{major, put_head, put_integer, put_simple, put_string};

/// The deepest nesting of arrays, maps and tags. A container without another one inside has depth 1.
pub const MAX_DEPTH: usize = 128;

#[cfg(test)]
pub(crate) mod tests;
