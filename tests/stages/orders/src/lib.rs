//! The later versions of the serializer in `examples/stages/orders`. The setting `version` chooses one, so that tests compile one component.

use std::cell::Cell;

use bellwether_guest::{Configure, Serializer, Settings, cbor};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// It has gained `note`.
#[derive(Serialize, Deserialize)]
struct Second {
    id: u64,
    item: String,
    coupon: Option<String>,
    note: Option<String>,
}

/// It has lost `coupon`.
#[derive(Serialize, Deserialize)]
struct Third {
    id: u64,
    item: String,
    note: Option<String>,
}

/// A value with a map inside a list.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Cart {
    orders: Vec<Third>,
}

type Conversion = fn(&[u8]) -> Result<Vec<u8>, String>;

thread_local!(static VERSION: Cell<[Conversion; 2]> = const { Cell::new([write::<Second>, read::<Second>]) });

struct Orders;
bellwether_guest::export_serializer!(Orders);
bellwether_guest::export_settings!(Orders);

impl Configure for Orders {
    fn configure(settings: &mut Settings) -> Result<(), String> {
        VERSION.set(match settings.parse::<String>("version")?.as_deref() {
            None | Some("2") => [write::<Second>, read::<Second>],
            Some("3") => [write::<Third>, read::<Third>],
            Some("dropping") => [write_dropping::<Third>, read::<Third>],
            Some("dropping-within") => [write_dropping::<Cart>, read::<Cart>],
            Some(_) => return Err("the setting `version` is unknown".to_owned()),
        });
        Ok(())
    }
}

impl Serializer for Orders {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        VERSION.get()[0](&value)
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        VERSION.get()[1](&bytes)
    }
}

fn write<T: Serialize + DeserializeOwned>(value: &[u8]) -> Result<Vec<u8>, String> {
    postcard::to_vec(&cbor::decode_strict::<T>(value)?).map_err(|why| why.to_string())
}

fn write_dropping<T: Serialize + DeserializeOwned>(value: &[u8]) -> Result<Vec<u8>, String> {
    postcard::to_vec(&cbor::decode::<T>(value).map_err(|why| why.to_string())?).map_err(|why| why.to_string())
}

fn read<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Vec<u8>, String> {
    cbor::encode(&postcard::from_bytes::<T>(bytes).map_err(|why| why.to_string())?).map_err(|why| why.to_string())
}
