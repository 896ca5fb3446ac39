//! Walks over the items of a value, without building it.

use ciborium_ll::{Decoder, Encoder, Header, simple};

use super::TAGGED;
use super::decode::{ARRAY, BYTES, MAP, SIMPLE, TAG, TEXT};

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

/// An array, or a map with its keys and values in turn.
pub(super) struct Container<'a> {
    pub(super) tags: &'a [u8],
    pub(super) is_map: bool,
    pub(super) items: Vec<&'a [u8]>,
}

impl<'a> Container<'a> {
    pub(super) fn of(item: &'a [u8]) -> Option<Self> {
        let mut rest = untagged(item);
        let tags = item.get(..item.len() - rest.len())?;
        let (major @ (ARRAY | MAP), length) = take_head(&mut rest)? else { return None };
        let length = length.and_then(|length| usize::try_from(length).ok()).unwrap_or(8);
        // A damaged length must not reserve memory.
        let mut items = Vec::with_capacity(length.saturating_mul(if major == MAP { 2 } else { 1 }).min(rest.len()));
        while let Some(item) = take_item(&mut rest) {
            items.push(item);
        }
        Some(Self { tags, is_map: major == MAP, items })
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        self.items.as_chunks().0.iter().map(|[key, value]| (*key, *value))
    }
}

/// Takes a head off the bytes, and returns its major type and its argument. An unknown length and a break have none.
///
/// An update passes each item several times, and a [`Header`] takes several times as long to build.
#[inline]
pub(super) fn take_head(rest: &mut &[u8]) -> Option<(u8, Option<u64>)> {
    fn digits<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
        rest.split_off(..N)?.try_into().ok()
    }
    let first = *rest.split_off_first()?;
    let argument = match first & 0x1f {
        n @ ..24 => n.into(),
        24 => u8::from_be_bytes(digits(rest)?).into(),
        25 => u16::from_be_bytes(digits(rest)?).into(),
        26 => u32::from_be_bytes(digits(rest)?).into(),
        27 => u64::from_be_bytes(digits(rest)?),
        31 => return Some((first >> 5, None)),
        _ => return None,
    };
    Some((first >> 5, Some(argument)))
}

/// Takes a whole item off the bytes. `None` at their end, or at that of their container.
#[inline]
pub(super) fn take_item<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    // How many items are still due: here, and around each open container of unknown length.
    let (mut rest, mut due, mut outer) = (*bytes, 1_u64, Vec::new());
    while due > 0 || !outer.is_empty() {
        due = due.saturating_sub(1);
        match take_head(&mut rest)? {
            (BYTES | TEXT, Some(length)) => rest = rest.get(usize::try_from(length).ok()?..)?,
            (ARRAY, Some(length)) => due = due.checked_add(length)?,
            (MAP, Some(length)) => due = due.checked_add(length.checked_mul(2)?)?,
            (TAG, Some(_)) => due += 1,
            (_, Some(_)) => {}
            (SIMPLE, None) => due = outer.pop()?,
            (_, None) => outer.push(std::mem::take(&mut due)),
        }
    }
    bytes.split_off(..bytes.len() - rest.len())
}

#[inline]
pub(super) fn untagged(mut item: &[u8]) -> &[u8] {
    while item.first().is_some_and(|first| first >> 5 == TAG) && take_head(&mut item).is_some() {}
    item
}

/// Whether an item is an array or a map.
#[inline]
pub(super) fn is_container(item: &[u8]) -> bool {
    untagged(item).first().is_some_and(|first| matches!(first >> 5, ARRAY | MAP))
}

/// Where a part of these bytes begins.
#[inline]
pub(super) fn offset(part: &[u8], whole: &[u8]) -> usize {
    part.as_ptr().addr().wrapping_sub(whole.as_ptr().addr())
}

pub(super) fn join(tags: &[u8], head: Header, parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut out = tags.to_vec();
    put(&mut out, head);
    for part in parts {
        out.extend_from_slice(part.as_ref());
    }
    out
}

/// The head of an item, after its tags.
pub(super) fn head_of(item: &[u8]) -> Option<Header> {
    Some(Parts(untagged(item)).next()?.0)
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
