//! A serializer: it turns the value of a cache entry into bytes, and back.
//!
//! A value arrives as CBOR. This serializer keeps that, after a byte that says which format it is. Put your own format in its place.
//! For a format with a schema, `bellwether_guest::cbor::decode_strict` reads the value into your struct, and refuses one that does not fit.

use bellwether_guest::Serializer;

struct Stage;

/// The first byte of every entry. Change it together with the format.
const FORMAT: u8 = 1;

impl Serializer for Stage {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok([&[FORMAT], value.as_slice()].concat())
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        match bytes.split_first() {
            Some((&FORMAT, value)) => Ok(value.to_vec()),
            _ => Err("the entry has another format".to_owned()),
        }
    }
}

bellwether_guest::export_serializer!(Stage);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_comes_back_and_another_format_is_refused() {
        let written = Stage::serialize(vec![0xf6]).unwrap();
        assert_eq!(Stage::deserialize(written), Ok(vec![0xf6]));
        assert!(Stage::deserialize(vec![2, 0xf6]).is_err());
    }
}
