//! Counters as CBOR.

use bytes::Bytes;

use crate::cbor::{self, Head, Reader, put_integer};
use crate::envelope::{EntryHeader, MAGIC, StageId, TAGGED};

/// The number in a value. `is_text` is for a cache without a serializer, whose counters are those of Redis and of `wasi:keyvalue`.
pub(in crate::cache) fn read(value: &[u8], is_text: bool) -> Option<i64> {
    match Reader::new(value).next().ok()? {
        Head::Unsigned(number) => i64::try_from(number).ok(),
        Head::Negative(number) => i64::try_from(number).ok().map(|number| -1 - number),
        Head::Bytes(text) if is_text => read_text(text),
        _ => None,
    }
}

/// The number in a payload that is not compressed, if its serializer can be read without the stage.
pub(in crate::cache) fn read_payload(payload: &[u8], serializer: StageId) -> Option<i64> {
    match serializer {
        StageId::CBOR => read(payload, false),
        StageId::JSON | StageId::NONE => read_text(payload),
        _ => None,
    }
}

/// Redis refuses `+1` and `01`, too.
fn read_text(text: &[u8]) -> Option<i64> {
    if text.len() > 20 {
        return None;
    }
    let digits = std::str::from_utf8(text).ok()?;
    digits.parse().ok().filter(|number: &i64| number.to_string() == digits)
}

/// The reverse of [`read`].
pub(super) fn write(number: i64, is_text: bool) -> Bytes {
    if is_text {
        return cbor::wrap_bytes(number.to_string().as_bytes()).into();
    }
    let mut value = Vec::new();
    put_integer(&mut value, number);
    value.into()
}

/// Whether an entry has one of the envelopes of [`Counter::Claimable`](crate::store::Counter::Claimable), and can keep its time of
/// computation. A computed value without a stale period loses that time with its first increment, which makes it a counter.
pub(super) fn is_claimable(stored: &[u8]) -> bool {
    matches!(stored.get(MAGIC.len()), Some(2..=TAGGED))
        && EntryHeader::read(stored).is_some_and(|header| header.took == 0 || header.expires.is_some())
}
