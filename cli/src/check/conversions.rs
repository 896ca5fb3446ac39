//! What a schema can do to a value that its author has not chosen, without giving it another meaning.

use bytes::Bytes;
use ciborium::Value;

use super::values::encoded;
use crate::value::from_cbor;

/// Whether a part that was written and the one that was read mean the same.
pub(super) type Conversion = fn(&Value, &Value) -> bool;

/// An enum of Protobuf passes a number on if it has no name for it, and else returns the name.
pub(super) fn names_a_number(written: &Value, read: &Value) -> bool {
    written.is_integer() && read.as_text().is_some_and(is_name)
}

/// Whether a text can be the name of a variant, unlike a number, a time or a UUID.
pub(super) fn is_name(text: &str) -> bool {
    text.starts_with(char::is_alphabetic) && text.chars().all(|letter| letter.is_alphanumeric() || letter == '_')
}

/// The number has become the nearest one of 32 bits.
pub(super) fn rounds(written: &Value, read: &Value) -> bool {
    rounds_or_overflows(written, read) && read.as_float().is_some_and(f64::is_finite)
}

#[allow(clippy::cast_possible_truncation, reason = "that is the conversion")]
pub(super) fn rounds_or_overflows(written: &Value, read: &Value) -> bool {
    let bits = |value: &Value| value.as_float().map(|number| (number as f32).to_bits());
    written.is_float() && bits(written) == bits(read)
}

/// The CBOR that was read, with each converted part as it was written. So a comparison shows the other differences.
pub(super) fn undone(conversion: Conversion, written: &[u8], read: Bytes) -> Bytes {
    let (Ok(written), Ok(mut value)) = (from_cbor(written), from_cbor(&read)) else { return read };
    if undo(conversion, &written, &mut value) { encoded(&value).unwrap_or(read) } else { read }
}

/// Returns whether it has changed something.
fn undo(conversion: Conversion, written: &Value, read: &mut Value) -> bool {
    let mut has_changed = false;
    match (written, read) {
        (Value::Map(written), Value::Map(read)) => {
            for (name, field) in read {
                has_changed |= written.iter().find(|(own, _)| own == name).is_some_and(|(_, own)| undo(conversion, own, field));
            }
        }
        (Value::Array(written), Value::Array(read)) => {
            for (written, read) in written.iter().zip(read) {
                has_changed |= undo(conversion, written, read);
            }
        }
        (written, read) => {
            has_changed = written != read && conversion(written, read);
            if has_changed {
                read.clone_from(written);
            }
        }
    }
    has_changed
}
