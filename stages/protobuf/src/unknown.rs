//! The fields of a message that its schema lacks, such as those of a newer schema.
//!
//! A stage keeps nothing between a read and a write, so they travel in the value. An update then keeps them like any other field that
//! its reader ignores. They are hexadecimal text, because some readers of any value refuse a byte string.

use crate::misfit::Misfit;
use crate::output::{Major, Output};
use crate::schema::Message;
use crate::wire::Item;

/// Their key in a value. No field of a schema can have this name.
pub(crate) const KEY: &str = "$unknown";

const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// Writes the key and the text for the unknown fields of a stored message. They have `size` bytes together.
#[cold]
pub(crate) fn to_value(schema: &Message, mut rest: &[u8], size: usize, output: &mut Output) -> Result<(), Misfit> {
    output.text(KEY);
    output.head(Major::Text, 2 * size as u64);
    while !rest.is_empty() {
        let start = rest;
        if schema.place_of(Item::of_field(&mut rest)?.0).is_none() {
            for byte in &start[..start.len() - rest.len()] {
                output.bytes(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
            }
        }
    }
    Ok(())
}

/// The fields in such a text. A field of the schema is refused, because it would pass by all checks.
#[cold]
pub(crate) fn from_text(schema: &Message, text: &[u8]) -> Result<Vec<u8>, Misfit> {
    let digit = |letter: u8| u8::try_from(char::from(letter).to_digit(16)?).ok();
    let byte = |pair: &[u8]| Some(digit(*pair.first()?)? << 4 | digit(*pair.get(1)?)?);
    let fields: Vec<u8> = text.chunks(2).map(byte).collect::<Option<_>>().ok_or_else(|| Misfit::new("is not hexadecimal"))?;
    let mut rest = fields.as_slice();
    while !rest.is_empty() {
        if let Some(place) = schema.place_of(Item::of_field(&mut rest)?.0) {
            let name = &schema.fields[place].name;
            return Err(Misfit::new(format!("has the field `{name}` of {}: read the entry with this schema", schema.name)));
        }
    }
    Ok(fields)
}
