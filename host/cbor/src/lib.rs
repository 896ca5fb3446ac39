//! Writes serde types as CBOR, and reads them back.
//!
//! Hosts and guests read each other's values, so `bellwether` and `bellwether-guest` share this crate. Use those
//! instead: this one has no stable API.
//!
//! Types such as `IpAddr` and `Uuid` have a compact form and a text form, and ask the format which one it wants (`is_human_readable`). CBOR
//! libraries give one answer for a whole value, and no single answer is right: stored entries have the compact form, while JSON and
//! buffered places need text. So this crate connects serde to ciborium's items itself.

use std::fmt::Display;

use serde::Serialize;

mod address;
mod buffered;
mod decode;
mod encode;

pub use decode::decode;
pub use encode::{Encoded, encode};

/// How a value is represented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// As by ciborium, except that types have their text form in buffered places.
    Compact,
    /// All types have their text form.
    Text,
    /// As by `serde_json`: the text form, with map keys as text and bytes as arrays.
    Json,
}

/// Why a value cannot be written or read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Fault(Box<str>);

/// Returns `written`, the CBOR of `value`, if `read` accepts it, or else the value in the form `text` if `read` accepts that.
///
/// # Errors
/// If it accepts neither.
pub fn readable<T: Serialize>(
    value: &T,
    written: Vec<u8>,
    text: Form,
    read: impl Fn(&[u8]) -> Result<T, Fault>,
) -> Result<Vec<u8>, Fault> {
    let size = |value: &T, form| encode(value, form).ok().map(|encoded| encoded.bytes.len());
    let first = read(&written);
    if first.as_ref().is_ok_and(|first| size(first, Form::Compact) == Some(written.len())) {
        return Ok(written);
    }
    let as_text = encode(value, text).ok().and_then(|encoded| Some((read(&encoded.bytes).ok()?, encoded.bytes)));
    match (first, as_text) {
        // An untagged enum that cannot read a field falls back to a variant without it.
        (Ok(first), Some((second, bytes))) if size(&second, text) > size(&first, text) => Ok(bytes),
        (Ok(_), _) => Ok(written),
        (Err(_), Some((_, bytes))) => Ok(bytes),
        (Err(why), None) => {
            Err(Fault::new(format_args!("it cannot be read back ({why}): make its `Serialize` and `Deserialize` agree")))
        }
    }
}

/// Protects the stack. Caches have a lower limit, with an error of its own.
const MAX_NESTING: usize = 256;

/// The enum and the variants by which ciborium's types pass tags through serde.
const TAG_ENUM: &str = "@@TAG@@";
const TAGGED: &str = "@@TAGGED@@";
const UNTAGGED: &str = "@@UNTAGGED@@";

/// The name and the only field of the struct as which `serde_json` writes a `RawValue`.
const RAW_JSON: &str = "$serde_json::private::RawValue";

impl Fault {
    #[cold]
    fn new(why: impl Display) -> Self {
        Self(why.to_string().into())
    }

    fn too_deep() -> Self {
        Self::new("items are nested too deep")
    }
}

impl serde::ser::Error for Fault {
    fn custom<T: Display>(why: T) -> Self {
        Self::new(why)
    }
}

impl serde::de::Error for Fault {
    fn custom<T: Display>(why: T) -> Self {
        Self::new(why)
    }
}
