//! How a cache converts its typed values, which depends on its serializer.

use bellwether_cbor::{self as codec, Encoded, Format, Original};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::typed::type_error;
use super::{from_json, to_json};
use crate::error::Invalid;

/// What a cache stores its values as: a [`Format`], with the help of `serde_json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueFormat {
    Cbor,
    Json,
    BareJson,
}

impl ValueFormat {
    /// Converts a value to CBOR for the serializer.
    pub(crate) fn write<T: Serialize + ?Sized>(self, value: &T) -> Result<Vec<u8>, Invalid> {
        self.unpack(value, codec::encode(value, self.format()).map_err(type_error)?)
    }

    /// The same for a computed value. It fails unless the result reads back unchanged.
    pub(crate) fn write_whole<T: Serialize + DeserializeOwned>(self, value: &T) -> Result<Vec<u8>, Invalid> {
        self.unpack(value, codec::encode_whole(value, self.format(), |bytes| self.decode(bytes)).map_err(type_error)?)
    }

    /// The same for an update. It fails if the result cannot be read back.
    fn write_readable<T: Serialize + DeserializeOwned>(self, value: &T) -> Result<Vec<u8>, Invalid> {
        self.unpack(value, codec::encode_readable(value, self.format(), |bytes| self.decode(bytes)).map_err(type_error)?)
    }

    /// Converts the serializer's CBOR to a value.
    pub(crate) fn read<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, Invalid> {
        codec::plain_form(bytes).and_then(|plain| self.decode(&plain)).map_err(type_error)
    }

    /// Reads the value for an update. The second result is for [`ValueFormat::write_update`].
    pub(crate) fn read_original<T: Serialize + DeserializeOwned>(
        self,
        stored: &[u8],
    ) -> Result<(T, Option<Original<'_>>), Invalid> {
        let value = self.read(stored)?;
        let original = Original::new(stored, &value, self.format(), |value| self.write_readable(value).ok());
        Ok((value, original))
    }

    /// [`ValueFormat::write_readable`], where everything that the update has not changed keeps its stored form.
    pub(crate) fn write_update<T: Serialize + DeserializeOwned>(
        self,
        value: &T,
        original: Option<Original<'_>>,
    ) -> Result<Vec<u8>, Invalid> {
        let whole = self.write_readable(value)?;
        let Some(original) = original else { return Ok(whole) };
        original.merge(&whole, |bytes| self.read::<T>(bytes).ok()).map_err(type_error)
    }

    fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, codec::Fault> {
        match codec::decode(bytes, self.format()) {
            Ok((value, _)) => Ok(value),
            Err(why) if self == Self::Cbor || why.prevents_a_loss() => Err(why),
            // serde_json accepts a little more, such as text for bytes and anything for a `RawValue`.
            Err(why) => to_json(bytes).ok().and_then(|json| serde_json::from_slice(&json).ok()).ok_or(why),
        }
    }

    fn unpack<T: Serialize + ?Sized>(self, value: &T, encoded: Encoded) -> Result<Vec<u8>, Invalid> {
        // Only serde_json can unpack a `RawValue`. It would also write NaN as null, which the serializer has to see and refuse.
        if self == Self::BareJson && encoded.has_raw_json && to_json(&encoded.bytes).is_ok() {
            return from_json(&serde_json::to_vec(value).map_err(type_error)?).map_err(type_error);
        }
        Ok(encoded.bytes)
    }

    fn format(self) -> Format {
        match self {
            Self::Cbor => Format::Cbor,
            Self::Json => Format::Json,
            Self::BareJson => Format::BareJson,
        }
    }
}
