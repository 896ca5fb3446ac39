//! The serializer of the README. `tests/docs` compares this file with the page, and runs it.
//!
//! It does not keep the CBOR values that `MessagePack` lacks, such as tags and integers of 128 bits. `examples/stages/msgpack` does.

use bellwether_guest::{Serializer, cbor};

struct MessagePack;
bellwether_guest::export_serializer!(MessagePack);

impl Serializer for MessagePack {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        let value: cbor::Value = cbor::decode_lossless(&value)?;
        rmp_serde::to_vec(&value).map_err(|why| why.to_string())
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        let value: cbor::Value = rmp_serde::from_slice(&bytes).map_err(|why| why.to_string())?;
        cbor::encode(&value).map_err(|why| why.to_string())
    }
}
