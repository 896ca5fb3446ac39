//! Counters as CBOR.

use bytes::Bytes;

use crate::cbor::{self, Head, Reader, put_integer};
use crate::envelope::{MAGIC, TAGGED};

/// The number in a value. `is_text` is for a cache without a serializer, whose counters are those of Redis and of `wasi:keyvalue`.
pub(super) fn read(value: &[u8], is_text: bool) -> Option<i64> {
    match Reader::new(value).next().ok()? {
        Head::Unsigned(number) => i64::try_from(number).ok(),
        Head::Negative(number) => i64::try_from(number).ok().map(|number| -1 - number),
        // Redis refuses `+1` and `01`, too.
        Head::Bytes(text) if is_text && text.len() <= 20 => {
            std::str::from_utf8(text).ok()?.parse().ok().filter(|number: &i64| number.to_string().as_bytes() == text)
        }
        _ => None,
    }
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

/// Whether an entry has one of the envelopes of [`Counter::Claimable`](crate::store::Counter::Claimable).
pub(super) fn is_claimable(stored: &[u8]) -> bool {
    matches!(stored.get(MAGIC.len()), Some(2..=TAGGED))
}
