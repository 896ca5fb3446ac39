//! How a cache converts its typed values, which depends on its serializer.

use bellwether_cbor::{self as codec, Form};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::typed::type_error;
use super::{from_json, to_json};
use crate::error::Invalid;

/// What a cache stores its values as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueFormat {
    /// Anything but JSON.
    Cbor,
    /// JSON in an envelope. Other releases read it, so a value keeps its compact form if JSON can hold that.
    Json,
    /// JSON that other programs read and write: that of `serde_json`.
    BareJson,
}

impl ValueFormat {
    /// Converts a value to CBOR for the serializer.
    pub(crate) fn write<T: Serialize + ?Sized>(self, value: &T) -> Result<Vec<u8>, Invalid> {
        if self != Self::BareJson {
            let compact = codec::encode(value, Form::Compact).map_err(type_error)?;
            if self == Self::Cbor || !compact.beyond_json {
                return Ok(compact.bytes);
            }
        }
        let json = codec::encode(value, Form::Json).map_err(type_error)?;
        // Only serde_json can unpack a `RawValue`. It would also write NaN as null, which the serializer has to see and refuse.
        if self == Self::BareJson && json.has_raw_json && to_json(&json.bytes).is_ok() {
            return from_json(&serde_json::to_vec(value).map_err(type_error)?).map_err(type_error);
        }
        Ok(json.bytes)
    }

    /// The same, and fails if the result cannot be read back.
    pub(crate) fn write_readable<T: Serialize + DeserializeOwned>(self, value: &T) -> Result<Vec<u8>, Invalid> {
        let text = if self == Self::Cbor { Form::Text } else { Form::Json };
        codec::readable(value, self.write(value)?, text, |bytes| self.decode(bytes)).map_err(type_error)
    }

    /// Converts the serializer's CBOR to a value.
    pub(crate) fn read<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, Invalid> {
        self.decode(bytes).map_err(type_error)
    }

    fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, codec::Fault> {
        let likely = if self == Self::BareJson { Form::Json } else { Form::Compact };
        match codec::decode(bytes, likely) {
            Ok((value, _)) => Ok(value),
            Err(why) if self == Self::Cbor => Err(why),
            // serde_json accepts a little more, such as text for bytes and anything for a `RawValue`.
            Err(why) => to_json(bytes).ok().and_then(|json| serde_json::from_slice(&json).ok()).ok_or(why),
        }
    }
}
