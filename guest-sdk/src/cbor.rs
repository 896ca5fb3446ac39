//! Converts values to and from CBOR (RFC 8949), the format in which guest, host and stages exchange them.
//!
//! [`Cache`](crate::Cache) does this by itself. A [`Serializer`](crate::Serializer) works on CBOR, and `get_cbor` and `set_cbor` of a cache
//! pass it through unchanged.

use std::collections::BTreeMap;

use bellwether_cbor::{self as codec, Format};
use serde::Serialize;
use serde::de::{self, DeserializeOwned};

use crate::error::{Error, Result};

mod values;

pub use ciborium::Value;
pub(crate) use values::ValueFormat;

/// Encodes a value as one CBOR data item, with every type in its compact form.
///
/// Other formats of serde write a [`Value::Tag`] as a map with the key `@@TAGGED@@`. Such a map becomes the tag again, so a date stays a date.
///
/// # Errors
/// [`Error::Encode`] if the value's `Serialize` returns an error.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>> {
    encode_as_is(value).map(codec::restore_tags)
}

/// The digests of content are made of these bytes, so they never change.
pub(crate) fn encode_as_is<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_err(encode_error::<T>)?;
    Ok(bytes)
}

/// Decodes one CBOR data item.
///
/// # Errors
/// [`Error::Decode`] if the bytes are not CBOR, are more than one item, or do not fit the type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    decode_as(bytes, Format::Cbor)
}

fn decode_as<T: DeserializeOwned>(bytes: &[u8], format: Format) -> Result<T> {
    let fault = |why| Error::Decode { type_name: std::any::type_name::<T>(), why };
    let (value, rest) = codec::decode(bytes, format).map_err(|why| fault(why.to_string()))?;
    if rest.is_empty() { Ok(value) } else { Err(fault(format!("{} more bytes follow the item", rest.len()))) }
}

/// [`decode`] for a [`Serializer`](crate::Serializer) with a schema. It refuses a value of which `T` would lose or change a part.
///
/// `T` can add the defaults of its fields, reorder the items of a set, and read a whole number as a floating-point number.
///
/// ```
/// use bellwether_guest::cbor;
///
/// #[derive(Debug, serde::Serialize, serde::Deserialize)]
/// struct Order {
///     id: u64,
/// }
///
/// let value = cbor::encode(&std::collections::BTreeMap::from([("id", 1), ("count", 2)])).unwrap();
/// assert!(cbor::decode_strict::<Order>(&value).unwrap_err().contains("`.count` is lost"));
/// ```
///
/// # Errors
/// The text for the serializer's caller. It names the path of the part, and says how a part has changed.
pub fn decode_strict<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    if let Some((what, _)) = codec::split_exact(bytes) {
        return Err(cannot_keep(what));
    }
    if_whole(decode::<T>(bytes).map_err(|why| why.to_string())?, bytes)
}

/// The value, unless it has lost or changed a part of the bytes that it was read from.
fn if_whole<T: Serialize>(value: T, bytes: &[u8]) -> Result<T, String> {
    match codec::described_loss(bytes, &encode(&value).map_err(|why| why.to_string())?) {
        None => Ok(value),
        Some((loss, how)) => {
            let how = how.map_or_default(|how| format!(", because {how}"));
            Err(format!("{loss} in the type {}{how}: change the value or the serializer's type", std::any::type_name::<T>()))
        }
    }
}

/// [`decode`] for a [`Serializer`](crate::Serializer) without a schema. `T` is a type for any value, such as [`Value`].
///
/// It refuses all that [`decode_strict`] refuses, and names the tags, bytes, NaN and infinities that `T` would lose. It also refuses an
/// integer under -2^63, which other formats turn into bytes or a float.
///
/// # Errors
/// The text for the serializer's caller. It names the item.
pub fn decode_lossless<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    if let Some((what, _)) = codec::split_exact(bytes) {
        return Err(cannot_keep(what));
    }
    if codec::restore_tags(bytes.to_vec()) != bytes {
        return Err(cannot_keep("map with the key `@@TAGGED@@`"));
    }
    let (value, mut lost) = (decode::<T>(bytes), BTreeMap::<_, isize>::new());
    codec::special_items(bytes).for_each(|item| *lost.entry(item).or_default() += 1);
    if !lost.is_empty() {
        let kept = value.as_ref().ok().and_then(|value| encode_as_is(value).ok()).unwrap_or_default();
        codec::special_items(&kept).filter(|item| *item != codec::BELOW_I64).for_each(|item| *lost.entry(item).or_default() -= 1);
        if let Some(item) = codec::special_items(bytes).find(|item| lost.get(item) > Some(&0)) {
            return Err(cannot_keep(item));
        }
    }
    if_whole(value.map_err(|why| format!("{why}: store plain data, or choose the serializer `cbor`"))?, bytes)
}

fn cannot_keep(item: &str) -> String {
    format!("this serializer cannot keep the {item}: store plain data, or choose the serializer `cbor`")
}

fn encode_error<T: ?Sized>(why: impl std::fmt::Display) -> Error {
    Error::Encode { type_name: std::any::type_name::<T>(), why: why.to_string() }
}

/// Bytes that are written as a CBOR byte string. serde would otherwise write an array of numbers.
pub(crate) struct Bytes<'a>(pub(crate) &'a [u8]);

impl Serialize for Bytes<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// The bytes of a CBOR byte string.
pub(crate) struct ByteBuf(pub(crate) Vec<u8>);

impl<'de> de::Deserialize<'de> for ByteBuf {
    fn deserialize<D: de::Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = ByteBuf;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a byte string")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> std::result::Result<ByteBuf, E> {
                Ok(ByteBuf(bytes.to_vec()))
            }

            fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> std::result::Result<ByteBuf, E> {
                Ok(ByteBuf(bytes))
            }
        }
        deserializer.deserialize_byte_buf(Visitor)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn cbor_round_trip_keeps_values() {
        let value = ("text".to_owned(), vec![1_i64, -2, i64::MAX], None::<bool>);
        assert_eq!(decode::<(String, Vec<i64>, Option<bool>)>(&encode(&value).unwrap()).unwrap(), value);
    }

    #[test]
    fn cbor_values_are_shared_with_the_host() {
        #[derive(Debug, PartialEq, Serialize, serde::Deserialize)]
        #[serde(tag = "kind")]
        enum Event {
            Login { from: std::net::IpAddr, nothing: () },
        }
        let value = Event::Login { from: [192, 0, 2, 1].into(), nothing: () };
        let of_host = bellwether::cbor::to_vec(&value).unwrap();
        assert_eq!(encode(&value).unwrap(), of_host, "content has one digest");
        assert_eq!(decode::<Event>(&of_host).unwrap(), value);
        assert_eq!(
            bellwether::cbor::from_slice::<Event>(&ValueFormat { is_json: false }.encode(&value).unwrap()).unwrap(),
            value
        );
    }

    #[derive(Debug, Serialize, serde::Deserialize)]
    struct Order {
        id: u64,
        price: f64,
        weight: Option<f32>,
        #[serde(default)]
        labels: std::collections::HashSet<String>,
        #[serde(default)]
        parts: Vec<Order>,
    }

    fn strict(json: &str) -> std::result::Result<Order, String> {
        decode_strict(&bellwether::cbor::from_json(json.as_bytes()).unwrap())
    }

    #[test]
    fn strict_decoding_accepts_defaults_sets_and_whole_numbers() {
        let labels = r#""labels": ["j", "i", "h", "g", "f", "e", "d", "c", "b", "a"]"#;
        let order = strict(&format!(r#"{{"price": 2, "id": 1, "parts": [{{"id": 2, "price": -0.1, {labels}}}]}}"#)).unwrap();
        assert_eq!((order.id, order.parts[0].labels.len()), (1, 10));
        assert!(decode_strict::<Order>(&encode(&order).unwrap()).is_ok());
    }

    #[test]
    fn strict_decoding_names_what_a_type_would_lose() {
        for (fields, expected) in [
            (r#""price": 1, "paid": true"#, "`.paid` is lost"),
            (r#""price": 1, "paid": null"#, "`.paid` is lost"),
            (r#""price": 1, "parts": [{"id": 2, "price": 1}, {"id": 3, "price": 1, "paid": true}]"#, "`.parts[1].paid` is lost"),
            (r#""price": 1, "labels": ["a", "a"]"#, "`.labels[1]` is lost"),
            (r#""price": 1, "weight": 0.1"#, "`.weight` is changed"),
            (r#""weight": 1"#, "missing field `price`"),
        ] {
            let why = strict(&format!(r#"{{"id": 1, {fields}}}"#)).unwrap_err();
            assert!(why.contains(expected) && why.contains("Order"), "{why}");
        }
        assert!(strict(r#"{"id": 1, "price": 9007199254740993}"#).is_err(), "no `f64` has this number");
    }

    #[test]
    fn lossless_decoding_refuses_what_a_struct_or_a_map_would_lose() {
        let cbor = |json: &str| bellwether::cbor::from_json(json.as_bytes()).unwrap();
        let paid = cbor(r#"{"price": 1, "id": 1, "paid": true}"#);
        assert!(decode_lossless::<Order>(&paid).unwrap_err().contains("`.paid` is lost"));
        assert!(decode_lossless::<BTreeMap<String, f32>>(&cbor(r#"{"a": 0.1}"#)).unwrap_err().contains("`.a` is changed"));
        assert!(decode_lossless::<Value>(&paid).is_ok() && decode_lossless::<BTreeMap<String, Value>>(&paid).is_ok());
        assert!(decode_lossless::<Order>(&cbor(r#"{"price": 1, "id": 1}"#)).is_ok());
    }

    #[test]
    fn cbor_bytes_are_one_byte_string() {
        assert_eq!(encode(&Bytes(&[1, 2, 3])).unwrap(), [0x43, 1, 2, 3]);
        let long: Vec<u8> = (0..=255).cycle().take(100_000).collect();
        assert_eq!(decode::<ByteBuf>(&encode(&Bytes(&long)).unwrap()).unwrap().0, long);
        // A string of indefinite length, which other languages may write.
        assert_eq!(decode::<ByteBuf>(&[0x5f, 0x42, 1, 2, 0x41, 3, 0xff]).unwrap().0, [1, 2, 3]);
    }

    #[test]
    fn cbor_decode_error_names_the_type() {
        let error = decode::<u8>(&encode("text").unwrap()).unwrap_err();
        assert!(matches!(&error, Error::Decode { type_name: "u8", .. }), "{error}");
        assert!(matches!(decode::<ByteBuf>(&encode("text").unwrap()), Err(Error::Decode { .. })));
    }

    #[test]
    fn cbor_decode_refuses_bytes_that_are_not_one_item() {
        for bytes in [&[][..], &[0x62, b'a'], &[0x01, 0x02], &[0xff]] {
            assert!(matches!(decode::<Value>(bytes), Err(Error::Decode { .. })), "{bytes:?}");
        }
    }

    #[test]
    fn cbor_encode_error_names_the_type() {
        struct Refuses;
        impl Serialize for Refuses {
            fn serialize<S: serde::Serializer>(&self, _: S) -> std::result::Result<S::Ok, S::Error> {
                Err(serde::ser::Error::custom("not today"))
            }
        }
        let error = encode(&Refuses).unwrap_err().to_string();
        assert!(error.contains("Refuses") && error.contains("not today"), "{error}");
    }
}
