//! Converts between CBOR and serde types.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Head, Reader, ValueFormat, major, put_string};
use crate::error::Invalid;

/// Serializes a value as CBOR, with every type in its compact form. The digests of content are made of these bytes, so they never change.
///
/// # Errors
/// [`Invalid::Type`] if serde cannot serialize the value.
pub fn to_vec<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, Invalid> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_err(type_error)?;
    Ok(bytes)
}

/// Deserializes checked CBOR.
///
/// # Errors
/// [`Invalid::Type`] if the bytes are not a `T`.
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Invalid> {
    ValueFormat::Cbor.read(bytes)
}

/// Encodes bytes as a CBOR byte string.
#[must_use]
pub fn wrap_bytes(bytes: &[u8]) -> Vec<u8> {
    let mut item = Vec::with_capacity(bytes.len() + 9);
    put_string(&mut item, major::BYTES, bytes);
    item
}

/// The contents of a CBOR byte string, without copying them if they are in one piece; `None` for another item.
#[must_use]
pub fn unwrap_bytes(item: &Bytes) -> Option<Bytes> {
    let mut reader = Reader::new(item);
    let held = match reader.next().ok()? {
        Head::Bytes(held) => item.slice_ref(held),
        Head::BytesChunks => reader.all_bytes().ok()?.into(),
        _ => return None,
    };
    (reader.left() == 0).then_some(held)
}

pub(super) fn type_error(why: impl std::fmt::Display) -> Invalid {
    Invalid::Type { why: why.to_string() }
}
