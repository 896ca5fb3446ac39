//! Walks over the items of a value, without building it.

use ciborium_ll::{Decoder, Encoder, Header, simple};

use super::TAGGED;

/// The heads of a value in order, up to the first malformed one. Each comes with its bytes, and those of its string.
#[derive(Clone)]
pub(super) struct Parts<'a>(pub(super) &'a [u8]);

impl<'a> Iterator for Parts<'a> {
    type Item = (Header, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let mut decoder = Decoder::from(self.0);
        let head = decoder.pull().ok()?;
        let content = match head {
            Header::Bytes(Some(length)) | Header::Text(Some(length)) => length,
            _ => 0,
        };
        Some((head, self.0.split_off(..decoder.offset().checked_add(content)?)?))
    }
}

impl<'a> Parts<'a> {
    pub(super) fn text(&mut self) -> Option<&'a str> {
        let (Header::Text(Some(length)), part) = self.next()? else { return None };
        str::from_utf8(part.get(part.len() - length..)?).ok()
    }
}

pub(super) fn put(out: &mut Vec<u8>, head: Header) {
    // Writing to a `Vec` cannot fail.
    let _ = Encoder::from(out).push(head);
}

/// What an item with this tag is, for errors.
#[must_use]
pub fn tag_name(tag: u64) -> &'static str {
    match tag {
        0 | 1 | 100 | 1004 => "date",
        2 | 3 => "integer of over 64 bits",
        4 => "decimal",
        27 => "object with a class",
        37 => "UUID",
        64..=87 => "typed array",
        258 => "set",
        _ => "tag",
    }
}

/// The name of an integer that only CBOR holds without a tag.
pub const BELOW_I64: &str = "integer under -2^63";

/// The names of the items in a value that many formats lack.
pub fn special_items(value: &[u8]) -> impl Iterator<Item = &'static str> {
    Parts(value).filter_map(|(head, _)| match head {
        Header::Tag(tag) => Some(tag_name(tag)),
        Header::Bytes(Some(_)) => Some("byte string"),
        Header::Negative(n) if i64::try_from(n).is_err() => Some(BELOW_I64),
        Header::Float(number) if !number.is_finite() => Some("NaN or infinity"),
        Header::Simple(simple::UNDEFINED) => Some("`undefined`"),
        Header::Simple(..simple::FALSE | 24..) => Some("simple value"),
        _ => None,
    })
}

/// Turns each `{"@@TAGGED@@": [tag, item]}` into that tag. Other formats of serde write a tag of ciborium like this, and read it as a map.
#[must_use]
pub fn restore_tags(value: Vec<u8>) -> Vec<u8> {
    fn tag(parts: &mut Parts<'_>) -> Option<u64> {
        let is_tag = parts.text()? == TAGGED && parts.next()?.0 == Header::Array(Some(2));
        if let (true, Header::Positive(tag)) = (is_tag, parts.next()?.0) { Some(tag) } else { None }
    }
    if !value.windows(TAGGED.len()).any(|text| text == TAGGED.as_bytes()) {
        return value;
    }
    let (mut parts, mut out) = (Parts(&value), Vec::with_capacity(value.len()));
    while let Some((head, part)) = parts.next() {
        let mut ahead = parts.clone();
        if head == Header::Map(Some(1))
            && let Some(tag) = tag(&mut ahead)
        {
            put(&mut out, Header::Tag(tag));
            parts = ahead;
        } else {
            out.extend_from_slice(part);
        }
    }
    out
}
