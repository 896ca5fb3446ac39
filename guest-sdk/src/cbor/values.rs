//! How a cache converts its typed values, which depends on whether its serializer is `json`.
//!
//! The platform can choose the serializer, and does not tell the guest. So a cache learns it from the first value that `json` refuses.

use std::any::type_name;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bellwether_cbor::{self as codec, Form};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Value, encode_error};
use crate::error::{Error, Result};

/// What a cache, its clones and its vacancies know about their serializer.
#[derive(Debug, Clone)]
pub(crate) struct ValueFormat {
    is_json: Arc<AtomicBool>,
}

/// One write, which is repeated at most once.
pub(crate) struct Write<'a> {
    format: &'a ValueFormat,
    for_json: bool,
}

impl ValueFormat {
    pub(crate) fn new(is_json: bool) -> Self {
        Self { is_json: Arc::new(is_json.into()) }
    }

    pub(crate) fn write(&self) -> Write<'_> {
        Write { format: self, for_json: self.is_json.load(Ordering::Relaxed) }
    }
}

impl Write<'_> {
    /// Converts a value to CBOR for the serializer. Other releases read it, so it keeps its compact form if the serializer can hold that.
    pub(crate) fn encode<T: Serialize + ?Sized>(&self, value: &T) -> Result<Vec<u8>> {
        let compact = codec::encode(value, Form::Compact).map_err(encode_error::<T>)?;
        // A `Value` would not be read back as the same items.
        if !self.for_json || !compact.beyond_json || type_name::<T>().trim_start_matches('&') == type_name::<Value>() {
            return Ok(compact.bytes);
        }
        Ok(codec::encode(value, Form::Json).map_err(encode_error::<T>)?.bytes)
    }

    /// The same, and fails if the result cannot be read back.
    pub(crate) fn encode_readable<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Vec<u8>> {
        let text = if self.for_json { Form::Json } else { Form::Text };
        let read = |bytes: &[u8]| codec::decode(bytes, Form::Compact).map(|(value, _)| value);
        codec::readable(value, self.encode(value)?, text, read).map_err(encode_error::<T>)
    }

    /// Whether this result is final. If not, it has shown that the serializer is `json`, and the value has to be encoded again.
    pub(crate) fn ends_with<T>(&mut self, result: &Result<T>) -> bool {
        if self.for_json || !matches!(result, Err(Error::Stage(why)) if why.contains("JSON cannot hold")) {
            return true;
        }
        self.for_json = true;
        self.format.is_json.store(true, Ordering::Relaxed);
        false
    }
}
