//! How a cache converts its typed values, which depends on whether its serializer is `json`.

use std::any::type_name;
use std::cell::RefCell;
use std::collections::BTreeSet;

use bellwether_cbor::{self as codec, Format, Original};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Value, decode_as, encode_error};
use crate::error::{Error, Result};
use crate::log;

/// The most warnings of an instance. A path can have the keys of a map.
const MAX_WARNINGS: usize = 100;

thread_local! {
    static WARNINGS: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
}

/// What a cache and its vacancies know about their serializer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ValueFormat {
    pub(crate) is_json: bool,
}

impl ValueFormat {
    /// Converts a value to CBOR for the serializer.
    pub(crate) fn encode<T: Serialize + ?Sized>(self, value: &T) -> Result<Vec<u8>> {
        Ok(codec::encode(value, self.of::<T>()).map_err(encode_error::<T>)?.bytes)
    }

    /// The same for a computed value. `None` unless the result reads back unchanged. The host never sees the reason, so it is logged here.
    pub(crate) fn encode_computed<T: Serialize + DeserializeOwned>(self, value: &T, cache: &str) -> Option<Vec<u8>> {
        let read = |bytes: &[u8]| codec::decode(bytes, self.of::<T>()).map(|(value, _)| value);
        let encoded = codec::encode_whole(value, self.of::<T>(), read);
        encoded.map(|encoded| encoded.bytes).map_err(|why| warn(cache, &encode_error::<T>(why))).ok()
    }

    /// The same for an update. It fails if the result cannot be read back.
    fn encode_readable<T: Serialize + DeserializeOwned>(self, value: &T) -> Result<Vec<u8>> {
        let read = |bytes: &[u8]| codec::decode(bytes, self.of::<T>()).map(|(value, _)| value);
        Ok(codec::encode_readable(value, self.of::<T>(), read).map_err(encode_error::<T>)?.bytes)
    }

    /// Reads the value of an entry, which another language may have written in its exact form.
    pub(crate) fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T> {
        let plain =
            codec::plain_form(bytes).map_err(|why| Error::Decode { type_name: type_name::<T>(), why: why.to_string() })?;
        decode_as(&plain, self.of::<T>())
    }

    /// Reads the value for an update. The second result is for [`ValueFormat::encode_update`].
    pub(crate) fn decode_original<T: Serialize + DeserializeOwned>(self, stored: &[u8]) -> Result<(T, Option<Original<'_>>)> {
        let value = self.decode(stored)?;
        let original = Original::new(stored, &value, self.of::<T>(), |value| self.encode_readable(value).ok());
        Ok((value, original))
    }

    /// [`ValueFormat::encode_readable`], where everything that the update has not changed keeps its stored form.
    pub(crate) fn encode_update<T: Serialize + DeserializeOwned>(
        self,
        value: &T,
        original: Option<Original<'_>>,
    ) -> Result<Vec<u8>> {
        let whole = self.encode_readable(value)?;
        let Some(original) = original else { return Ok(whole) };
        original.merge(&whole, |bytes| self.decode::<T>(bytes).ok()).map_err(encode_error::<T>)
    }

    fn of<T: ?Sized>(self) -> Format {
        // A `Value` would not be read back as the same items, so `json` has to see and refuse it.
        let is_value = type_name::<T>().trim_start_matches('&') == type_name::<Value>();
        if self.is_json && !is_value { Format::Json } else { Format::Cbor }
    }
}

/// Writes to the guest's log, once for each cache and reason.
fn warn(cache: &str, why: &Error) {
    let line = format!("warning: in the cache {cache:?}, a computed value is not stored: {why}");
    if WARNINGS.with_borrow_mut(|logged| logged.len() < MAX_WARNINGS && logged.insert(line.clone())) {
        log::line(&line);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeMap;

    use super::*;
    use crate::blocking::Cache;

    #[test]
    fn computed_value_that_would_change_is_returned_and_not_stored_with_few_warnings() {
        type Nested = BTreeMap<String, Option<Option<u8>>>;
        let cache = Cache::open("baskets").unwrap();
        let compute = |value: Nested| {
            assert_eq!(cache.get_or_insert_with("a", || value.clone()), Ok(value));
            assert_eq!(cache.exists("a"), Ok(false));
            WARNINGS.with_borrow(|logged| logged.iter().cloned().collect::<Vec<_>>())
        };
        let value = || Nested::from([("coupon".to_owned(), Some(None))]);
        assert_eq!(compute(value()), compute(value()));
        assert!(matches!(&compute(value())[..], [line] if line.contains("\"baskets\"") && line.contains("another variant")));
        (0..2 * MAX_WARNINGS).for_each(|n| drop(ValueFormat { is_json: false }.encode_computed(&value(), &n.to_string())));
        assert_eq!(compute(value()).len(), MAX_WARNINGS);
    }
}
