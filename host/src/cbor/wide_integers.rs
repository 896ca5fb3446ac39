//! Finds the integers of over 64 bits that other programs write in JSON. A reader gets them as floats, which it must not write back.

use bellwether_cbor::is_field_name;

use super::{Head, MAX_DEPTH, Reader};

/// The path of a float in `value` that stands for such an integer of `json`. `value` has only what JSON can hold.
pub(crate) fn rounded_integer(json: &[u8], value: &[u8]) -> Option<String> {
    let floats = wide_integers(json);
    if floats.is_empty() {
        return None;
    }
    let mut reader = Reader::new(value);
    let head = reader.next().ok()?;
    find(&mut reader, head, &floats, MAX_DEPTH)
}

/// The bits of the floats that they are read as, sorted. `json` is well-formed.
fn wide_integers(json: &[u8]) -> Vec<u64> {
    /// Every shorter integer fits.
    const SHORTEST: usize = 20;
    let (mut is_text, mut is_escaped) = (false, false);
    let numbers = json.split(|byte| {
        is_text ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_text || !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')
    });
    let mut floats: Vec<_> = numbers
        .filter(|number| number.len() >= SHORTEST && number.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'-')))
        .filter_map(|integer| serde_json::from_slice(integer).ok().filter(serde_json::Number::is_f64)?.as_f64())
        .map(f64::to_bits)
        .collect();
    floats.sort_unstable();
    floats
}

/// Reads the item that begins with `head`, up to the first of these floats.
fn find<'a>(reader: &mut Reader<'a>, head: Head<'a>, floats: &[u64], depth: usize) -> Option<String> {
    let (length, is_map) = match head {
        Head::Float(float) => return floats.binary_search(&float.value().to_bits()).is_ok().then(String::new),
        Head::TextChunks => return reader.all_text().ok().and(None),
        Head::Array(length) => (length, false),
        Head::Map(length) => (length, true),
        _ => return None,
    };
    let depth = depth.checked_sub(1)?;
    for index in 0..length.unwrap_or(u64::MAX) {
        let first = reader.next().ok().filter(|head| *head != Head::Break)?;
        let item = if is_map {
            find(reader, first, &[], depth);
            reader.next().ok()?
        } else {
            first
        };
        if let Some(rest) = find(reader, item, floats, depth) {
            return Some(match first {
                _ if !is_map => format!("[{index}]{rest}"),
                // Any other key can be data, and errors end up in logs.
                Head::Text(name) if is_field_name(name) => format!(".{name}{rest}"),
                _ => format!(".*{rest}"),
            });
        }
    }
    None
}
