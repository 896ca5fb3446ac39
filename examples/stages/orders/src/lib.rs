//! The serializer of `docs/schemas.md`. `tests/docs` compares this file with the page.

use bellwether_guest::{Serializer, cbor};

#[derive(serde::Serialize, serde::Deserialize)]
struct Order {
    id: u64,
    item: String,
    coupon: Option<String>,
}

struct Orders;
bellwether_guest::export_serializer!(Orders);

impl Serializer for Orders {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        let order: Order = cbor::decode_strict(&value)?;
        postcard::to_vec(&order).map_err(|why| why.to_string())
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        let order: Order = postcard::from_bytes(&bytes).map_err(|why| why.to_string())?;
        cbor::encode(&order).map_err(|why| why.to_string())
    }
}
