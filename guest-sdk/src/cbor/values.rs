//! How a cache converts its typed values, which depends on whether its serializer is `json`.

use std::any::type_name;

use bellwether_cbor::{self as codec, Form};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Value, encode_error};
use crate::error::Result;

/// What a cache and its vacancies know about their serializer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ValueFormat {
    pub(crate) is_json: bool,
}

impl ValueFormat {
    /// Converts a value to CBOR for the serializer. Other releases read it, so it keeps its compact form if the serializer can hold that.
    pub(crate) fn encode<T: Serialize + ?Sized>(self, value: &T) -> Result<Vec<u8>> {
        let compact = codec::encode(value, Form::Compact).map_err(encode_error::<T>)?;
        // A `Value` would not be read back as the same items.
        if !self.is_json || !compact.beyond_json || type_name::<T>().trim_start_matches('&') == type_name::<Value>() {
            return Ok(compact.bytes);
        }
        Ok(codec::encode(value, Form::Json).map_err(encode_error::<T>)?.bytes)
    }

    /// The same, and fails if the result cannot be read back.
    pub(crate) fn encode_readable<T: Serialize + DeserializeOwned>(self, value: &T) -> Result<Vec<u8>> {
        let text = if self.is_json { Form::Json } else { Form::Text };
        let read = |bytes: &[u8]| codec::decode(bytes, Form::Compact).map(|(value, _)| value);
        codec::readable(value, self.encode(value)?, text, read).map_err(encode_error::<T>)
    }
}
