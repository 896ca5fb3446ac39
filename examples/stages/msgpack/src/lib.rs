//! A serializer stage that stores values as `MessagePack`, which other programs can read.
//!
//! `MessagePack` cannot express some CBOR values: tags, simple values such as `undefined`, and integers below -2⁶³. They are stored as an
//! extension of type 67 whose bytes are the CBOR item, so every value is restored exactly.

use bellwether_guest::Serializer;

mod read;
mod write;

struct MessagePack;

impl Serializer for MessagePack {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        write::message_pack(&value)
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        read::cbor(&bytes)
    }
}

bellwether_guest::export_serializer!(MessagePack);

#[cfg(test)]
mod tests;
