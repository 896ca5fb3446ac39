//! The serializer of `docs/tutorial.md`. `tests/docs` compares this file with the page.

use bellwether_guest::{Serializer, cbor};

struct Json;
bellwether_guest::export_serializer!(Json);

impl Serializer for Json {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        let value: serde_json::Value = cbor::decode_lossless(&value)?;
        serde_json::to_vec(&value).map_err(|why| why.to_string())
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        let value: serde_json::Value = serde_json::from_slice(&bytes).map_err(|why| why.to_string())?;
        cbor::encode(&value).map_err(|why| why.to_string())
    }
}
