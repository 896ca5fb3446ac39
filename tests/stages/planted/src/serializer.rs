//! An order in postcard, or in Protobuf for the faults whose names begin with `prost`.

use std::collections::BTreeSet;

use bellwether_guest::{Serializer, cbor};
use prost::Message as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Planted, fault};

#[derive(Serialize, Deserialize)]
struct Order<S = Status, P = Payment, C = u64> {
    id: u64,
    item: String,
    status: S,
    payment: P,
    price: f64,
    change: i64,
    gift: bool,
    coupon: Option<String>,
    notes: Vec<String>,
    labels: BTreeSet<String>,
    count: C,
    stock: C,
}

#[derive(Serialize, Deserialize, PartialEq)]
enum Status {
    Open,
    Paid,
    Shipped,
}

#[derive(Serialize, Deserialize)]
enum MovedStatus {
    Open,
    Paid,
    Refunded,
    Shipped,
}

#[derive(Serialize, Deserialize)]
enum Payment<B = Brand> {
    Cash,
    Card { holder: String, brand: B },
    Voucher(u32),
}

#[derive(Serialize, Deserialize)]
enum MovedPayment {
    Cash,
    Card { holder: String, brand: Brand },
    Points(u32),
    Voucher(u32),
}

#[derive(Serialize, Deserialize)]
enum Transfer {
    Cash,
    Bank { from: u32, to: u32 },
}

#[derive(Serialize, Deserialize)]
enum SwappedTransfer {
    Cash,
    Bank { to: u32, from: u32 },
}

#[derive(Serialize, Deserialize)]
struct Weight {
    kilos: f32,
}

#[derive(Serialize, Deserialize)]
enum Brand {
    Red,
    Blue,
}

#[derive(Serialize, Deserialize)]
enum MovedBrand {
    Red,
    Green,
    Blue,
}

impl Serializer for Planted {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        match &*fault() {
            "moved-variant" => write(&cbor::decode_strict::<Order<MovedStatus>>(&value)?),
            "moved-variant-with-data" => write(&cbor::decode_strict::<Order<Status, MovedPayment>>(&value)?),
            "moved-inner-variant" => write(&cbor::decode_strict::<Order<Status, Payment<MovedBrand>>>(&value)?),
            "narrower-number" => write(&cbor::decode_strict::<Order<Status, Payment, u32>>(&value)?),
            "transfer" => write(&cbor::decode_strict::<Order<Status, Transfer>>(&value)?),
            "swapped-in-a-variant" => write(&cbor::decode_strict::<Order<Status, SwappedTransfer>>(&value)?),
            "short-float" => write(&cbor::decode::<Weight>(&value).map_err(|why| why.to_string())?),
            "deflate-names" => cbor::decode_strict::<Order>(&value).map(|_| value),
            "deflate-any-map" => matches!(value[..], [0xa0..=0xbf, ..]).then_some(value).ok_or("it is no map".to_owned()),
            "prost" | "prost-renumbered" => Ok(Parcel::of(cbor::decode_strict(&value)?)?.encode_to_vec()),
            fault => write(&damaged(cbor::decode_strict(&value)?, fault)),
        }
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        match &*fault() {
            "moved-variant" => read::<Order<MovedStatus>>(&bytes, |_| ()),
            "moved-variant-with-data" => read::<Order<Status, MovedPayment>>(&bytes, |_| ()),
            "moved-inner-variant" => read::<Order<Status, Payment<MovedBrand>>>(&bytes, |_| ()),
            "narrower-number" => read::<Order<Status, Payment, u32>>(&bytes, |_| ()),
            "transfer" => read::<Order<Status, Transfer>>(&bytes, |_| ()),
            "swapped-in-a-variant" => read::<Order<Status, SwappedTransfer>>(&bytes, |_| ()),
            "short-float" => read::<Weight>(&bytes, |_| ()),
            "deflate-names" => cbor::decode_strict::<Order>(&bytes).map(|_| bytes),
            "panics" => read::<Order>(&bytes, |_| ()).or_else(|_| std::process::abort()),
            "deflate-any-map" => Ok(bytes),
            "prost" | "prost-renumbered" => Parcel::decode(&*bytes).map_err(|why| why.to_string())?.to_cbor(),
            "swapped-fields" | "swapped-in-a-read" => read(&bytes, |it: &mut Order| std::mem::swap(&mut it.count, &mut it.stock)),
            _ => read::<Order>(&bytes, |_| ()),
        }
    }
}

#[allow(clippy::cast_possible_truncation, reason = "that is the fault")]
fn damaged(mut order: Order, fault: &str) -> Order {
    match fault {
        "cut-number" => order.id = (order.id as u32).into(),
        "rounded-float" => order.price = (order.price as f32).into(),
        "lost-sign" => order.change = order.change.saturating_abs(),
        "lost-boolean" => order.gift = false,
        "empty-as-null" => order.coupon = order.coupon.filter(|coupon| !coupon.is_empty()),
        "null-as-empty" => order.coupon = order.coupon.or(Some(String::new())),
        "cut-text" => order.item = order.item.chars().take(255).collect(),
        "only-ascii" => order.item.retain(|letter| letter.is_ascii()),
        "cut-list" => order.notes.truncate(100),
        "merged-variants" if order.status == Status::Shipped => order.status = Status::Paid,
        "swapped-fields" => std::mem::swap(&mut order.count, &mut order.stock),
        _ => {}
    }
    order
}

fn write(order: &impl Serialize) -> Result<Vec<u8>, String> {
    postcard::to_vec(order).map_err(|why| why.to_string())
}

/// It refuses further bytes, which makes a variant with data harder to find.
fn read<T: Serialize + DeserializeOwned>(bytes: &[u8], change: impl FnOnce(&mut T)) -> Result<Vec<u8>, String> {
    let (mut order, []) = postcard::take_from_bytes::<T>(bytes).map_err(|why| why.to_string())? else {
        return Err("bytes follow the order".to_owned());
    };
    change(&mut order);
    cbor::encode(&order).map_err(|why| why.to_string())
}

#[derive(Clone, PartialEq, prost::Message)]
struct Parcel {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(int32, tag = "2")]
    status: i32,
}

#[derive(Serialize, Deserialize)]
struct NamedParcel {
    id: cbor::Value,
    status: String,
}

/// The numbers of the enum, with gaps.
fn statuses() -> [(i32, &'static str); 4] {
    let late = if fault() == "prost" { [(10, "SHIPPED"), (20, "LOST")] } else { [(10, "LOST"), (20, "SHIPPED")] };
    [(0, "OPEN"), (1, "PAID"), late[0], late[1]]
}

impl Parcel {
    fn of(named: NamedParcel) -> Result<Self, String> {
        let (status, _) = statuses().into_iter().find(|(_, name)| *name == named.status).ok_or("the status is unknown")?;
        Ok(Self { id: named.id.into_bytes().map_err(|_| "the id is no bytes")?, status })
    }

    fn to_cbor(&self) -> Result<Vec<u8>, String> {
        let (_, name) = statuses().into_iter().find(|(number, _)| *number == self.status).ok_or("the status is unknown")?;
        cbor::encode(&NamedParcel { id: self.id.clone().into(), status: name.to_owned() }).map_err(|why| why.to_string())
    }
}
