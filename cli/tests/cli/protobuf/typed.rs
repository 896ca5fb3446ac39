//! Typed readers and writers: the structs of prost, and enums that serde flattens.

use std::collections::{BTreeMap, HashMap};

use proptest::collection::{btree_map, hash_map, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use prost::Message;
use serde::{Deserialize, Serialize};

use super::*;
use crate::cbor_calls::CborCalls as _;

const PROTO3: &str = r#"
syntax = "proto3";
package shop;
import "google/protobuf/empty.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
enum State { OPEN = 0; PAID = 1; }
message Numbers {
  int32 a = 1; int64 b = 2; uint32 c = 3; uint64 d = 4; sint32 e = 5; sint64 f = 6;
  fixed32 g = 7; fixed64 h = 8; sfixed32 i = 9; sfixed64 j = 10; float k = 11; double l = 12; bool m = 13;
}
message Order {
  string customerName = 1;
  State type = 2;
  optional uint32 self = 3;
  bytes signature = 4;
  oneof pay_by { string card = 5; uint32 gift_voucher = 6; Numbers split = 7; google.protobuf.Empty free = 8; bytes token = 9; }
  repeated sint64 ids = 10;
  repeated State states = 11 [packed = false];
  repeated Numbers lines = 12;
  repeated double weights = 13;
  map<string, Numbers> by_name = 14;
  map<sint32, State> by_number = 15;
  google.protobuf.Timestamp placed = 16;
  google.protobuf.StringValue note = 17;
  Order replaces = 2000;
}
message Signal { google.protobuf.Empty stop = 1; }
"#;

/// The same message in the three ways to write it.
const PROTO2: &str = r#"
syntax = "proto2";
package shop;
message Order { required int32 id = 1; optional string name = 2; repeated int32 ids = 3; optional group Part = 4 { optional int32 size = 1; } }
"#;
const EDITION: &str = r#"
edition = "2023";
package shop;
option features.field_presence = IMPLICIT;
message Part { int32 size = 1 [features.field_presence = EXPLICIT]; }
message Order {
  int32 id = 1 [features.field_presence = LEGACY_REQUIRED];
  string name = 2 [features.field_presence = EXPLICIT];
  repeated int32 ids = 3 [features.repeated_field_encoding = EXPANDED];
  Part part = 4 [features.message_encoding = DELIMITED];
}
"#;

#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
struct Numbers {
    #[prost(int32, tag = "1")]
    a: i32,
    #[prost(int64, tag = "2")]
    b: i64,
    #[prost(uint32, tag = "3")]
    c: u32,
    #[prost(uint64, tag = "4")]
    d: u64,
    #[prost(sint32, tag = "5")]
    e: i32,
    #[prost(sint64, tag = "6")]
    f: i64,
    #[prost(fixed32, tag = "7")]
    g: u32,
    #[prost(fixed64, tag = "8")]
    h: u64,
    #[prost(sfixed32, tag = "9")]
    i: i32,
    #[prost(sfixed64, tag = "10")]
    j: i64,
    #[prost(float, tag = "11")]
    k: f32,
    #[prost(double, tag = "12")]
    l: f64,
    #[prost(bool, tag = "13")]
    m: bool,
}

#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Order {
    #[prost(string, tag = "1")]
    customer_name: String,
    #[prost(int32, tag = "2")]
    r#type: i32,
    #[prost(uint32, optional, tag = "3")]
    self_: Option<u32>,
    #[prost(bytes = "vec", tag = "4")]
    signature: Vec<u8>,
    #[prost(sint64, repeated, tag = "10")]
    ids: Vec<i64>,
    #[prost(int32, repeated, packed = "false", tag = "11")]
    states: Vec<i32>,
    #[prost(message, repeated, tag = "12")]
    lines: Vec<Numbers>,
    #[prost(double, repeated, tag = "13")]
    weights: Vec<f64>,
    #[prost(map = "string, message", tag = "14")]
    by_name: HashMap<String, Numbers>,
    #[prost(btree_map = "sint32, int32", tag = "15")]
    by_number: BTreeMap<i32, i32>,
    #[prost(message, optional, tag = "16")]
    placed: Option<Timestamp>,
    #[prost(message, optional, tag = "17")]
    note: Option<String>,
    #[prost(message, optional, boxed, tag = "2000")]
    replaces: Option<Box<Order>>,
    #[prost(oneof = "PayBy", tags = "5, 6, 7, 8, 9")]
    pay_by: Option<PayBy>,
}

#[derive(Clone, PartialEq, prost::Oneof, Serialize, Deserialize)]
enum PayBy {
    #[prost(string, tag = "5")]
    Card(String),
    #[prost(uint32, tag = "6")]
    GiftVoucher(u32),
    #[prost(message, tag = "7")]
    Split(Numbers),
    #[prost(message, tag = "8")]
    Free(()),
    #[prost(bytes, tag = "9")]
    Token(Vec<u8>),
}

#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
struct Timestamp {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
struct OldOrder {
    #[prost(int32, required, tag = "1")]
    id: i32,
    #[prost(string, optional, tag = "2")]
    name: Option<String>,
    #[prost(int32, repeated, packed = "false", tag = "3")]
    ids: Vec<i32>,
    #[prost(group, optional, tag = "4")]
    part: Option<Part>,
}

#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
struct Part {
    #[prost(int32, optional, tag = "1")]
    size: Option<i32>,
}

/// Defaults are frequent, because the wire format leaves them out.
fn or_default<T: Arbitrary + Default + Clone + 'static>() -> impl Strategy<Value = T> {
    prop_oneof![Just(T::default()), any::<T>()]
}

fn small() -> impl Strategy<Value = i32> {
    prop_oneof![-2..3, any::<i32>()]
}

fn numbers() -> impl Strategy<Value = Numbers> {
    let varints = (small(), or_default(), or_default(), or_default(), small(), or_default());
    let others = (or_default(), or_default(), small(), or_default(), or_default(), or_default(), any::<bool>());
    #[allow(clippy::many_single_char_names, reason = "one field of each type")]
    (varints, others).prop_map(|((a, b, c, d, e, f), (g, h, i, j, k, l, m))| Numbers { a, b, c, d, e, f, g, h, i, j, k, l, m })
}

fn orders_of_prost() -> impl Strategy<Value = Order> {
    let pay_by = prop_oneof![
        or_default().prop_map(PayBy::Card),
        or_default().prop_map(PayBy::GiftVoucher),
        numbers().prop_map(PayBy::Split),
        Just(PayBy::Free(())),
        or_default().prop_map(PayBy::Token),
    ];
    let single = (or_default(), small(), option::of(or_default()), vec(any::<u8>(), 0..200), option::of(pay_by));
    let lists = (vec(or_default(), 0..20), vec(small(), 0..3), vec(numbers(), 0..3), vec(or_default(), 0..3));
    let maps = (hash_map("(common )?(start 2)?[a\0]{0,2}", numbers(), 0..4), btree_map(small(), small(), 0..4));
    let known = (option::of((or_default(), small())), option::of(or_default()));
    let order = (single, lists, maps, known).prop_map(|(single, lists, (by_name, by_number), (placed, note))| {
        let ((customer_name, r#type, self_, signature, pay_by), (ids, states, lines, weights)) = (single, lists);
        let (placed, replaces) = (placed.map(|(seconds, nanos)| Timestamp { seconds, nanos }), None);
        Order {
            customer_name,
            r#type,
            self_,
            signature,
            ids,
            states,
            lines,
            weights,
            by_name,
            by_number,
            placed,
            note,
            replaces,
            pay_by,
        }
    });
    vec(order, 1..3).prop_map(|all| all.into_iter().reduce(|old, new| Order { replaces: Some(old.into()), ..new }).unwrap())
}

fn for_all<S: Strategy>(cases: u32, values: &S, test: impl Fn(S::Value) -> Result<(), TestCaseError>) {
    let config = Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() };
    TestRunner::new(config).run(values, test).unwrap();
}

/// The same entries as bytes.
fn bytes_of(runtime: &Runtime) -> Cache {
    runtime.caches().cache("orders").serializer("none").compressor("none").envelope(EnvelopeChoice::None).open().unwrap()
}

#[test]
fn protobuf_structs_of_prost_are_read_and_written_as_prost_does() {
    let tokio = tokio::runtime::Runtime::new().unwrap();
    let runtime = tokio.block_on(loaded("memory:", &compiled(PROTO3), &[("form", "prost"), ("unknown_fields", "drop")])).unwrap();
    let (orders, bytes) = (bare(&runtime), bytes_of(&runtime));
    for_all(100, &(orders_of_prost(), orders_of_prost()), |(order, other)| {
        tokio.block_on(async {
            orders.set("a", &order, None).await?;
            prop_assert_eq!(&orders.get::<Order>("a").await?.unwrap(), &order);
            prop_assert_eq!(&Order::decode(bytes.get_bytes("a").await?.unwrap())?, &order);
            // Two messages in a row are merged. Between them are a number and a group that the schema does not have.
            let stored =
                [order.encode_to_vec(), b"\xa0\x06\x07\xab\x06\x08\x01\xac\x06".to_vec(), other.encode_to_vec()].concat();
            bytes.set_bytes("a", &stored, None).await?;
            prop_assert_eq!(orders.get::<Order>("a").await?.unwrap(), Order::decode(&*stored)?);
            let value = orders.get::<Value>("a").await?.unwrap();
            let (_, by_name) = value.as_map().unwrap().iter().find(|(name, _)| name.as_text() == Some("by_name")).unwrap();
            prop_assert!(by_name.as_map().unwrap().is_sorted_by(|(one, _), (other, _)| one.as_text() < other.as_text()));
            Ok(())
        })
    });
    // Whatever can be read can be written, and is the same value then.
    for_all(200, &(orders_of_prost(), any::<prop::sample::Index>(), any::<u8>()), |(order, place, byte)| {
        tokio.block_on(async {
            let mut damaged = order.encode_to_vec();
            *place.get_mut(&mut damaged) = byte;
            bytes.set_bytes("a", &damaged, None).await?;
            match orders.get_cbor("a", None).await {
                Ok(read) => {
                    orders.set_cbor("b", read.clone().unwrap(), None, None).await?;
                    prop_assert_eq!(orders.get_cbor("b", None).await?, read);
                }
                Err(why) => prop_assert!(why.to_string().contains("the stored bytes are not a shop.Order"), "{why}"),
            }
            Ok(())
        })
    });
}

#[test]
fn protobuf_has_the_same_bytes_for_proto2_and_an_edition() {
    let tokio = tokio::runtime::Runtime::new().unwrap();
    let part = option::of(option::of(small()).prop_map(|size| Part { size }));
    let values = (small(), option::of(or_default()), vec(small(), 0..4), part);
    for schema in [PROTO2, EDITION] {
        let runtime = tokio.block_on(loaded("memory:", &compiled(schema), &[("form", "prost")])).unwrap();
        let (orders, bytes) = (bare(&runtime), bytes_of(&runtime));
        for_all(50, &values, |(id, name, ids, part)| {
            let order = OldOrder { id, name, ids, part };
            tokio.block_on(async {
                orders.set("a", &order, None).await?;
                prop_assert_eq!(bytes.get_bytes("a").await?.unwrap(), order.encode_to_vec());
                prop_assert_eq!(orders.get("a").await?, Some(order));
                Ok(())
            })
        });
        tokio.block_on(bytes.set_bytes("a", b"", None)).unwrap();
        let (read, written) = tokio.block_on(async { (orders.get::<Value>("a").await, orders.set("b", &json!({}), None).await) });
        for why in [read.unwrap_err(), written.unwrap_err()] {
            assert!(why.to_string().contains("the field `id` is required, and missing"), "{why}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn protobuf_oneof_is_read_or_refused_in_each_form_of_two_tenants_on_a_cluster() {
    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Pay {
        Card(String),
        GiftVoucher(u32),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        pay_by: Option<Pay>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct OneField {
        pay_by: Option<Pay>,
    }
    let folder = compiled(PROTO3);
    let runtime = Runtime::builder().store(cluster_url()).build().await.unwrap();
    let open = async |id: &str, more: &[(&str, &str)]| {
        let tenant = runtime.tenant(id, GuestPolicy::default())?;
        tenant.add_stage("orders", component("stage-protobuf"), options(&folder, more)).await?;
        Ok::<_, Error>((tenant.caches().cache("orders").open()?, tenant))
    };
    let (plain, _tenant) = open("a", &[]).await.unwrap();
    let (prost, _tenant) = open("b", &[("form", "prost"), ("variants", "snake_case")]).await.unwrap();
    for pay_by in [None, Some(Pay::Card(String::new())), Some(Pay::GiftVoucher(3))] {
        let (flattened, one_field) = (Flattened { pay_by: pay_by.clone() }, OneField { pay_by });
        plain.set("a", &flattened, None).await.unwrap();
        prost.set("a", &one_field, None).await.unwrap();
        assert_eq!((plain.get("a").await, prost.get("a").await), (Ok(Some(flattened)), Ok(Some(one_field))));
    }
    let read = plain.get::<OneField>("a").await;
    assert!(matches!(&read, Err(Error::Invalid(why)) if why.to_string().contains("`form = \"prost\"`")), "{read:?}");
    let why = plain.set("a", &OneField { pay_by: Some(Pay::GiftVoucher(3)) }, None).await.unwrap_err().to_string();
    assert!(why.contains("set `form = \"prost\"`"), "{why}");

    let signal = [("form", "prost"), ("message", "shop.Signal")];
    assert!(open("c", &signal).await.unwrap_err().to_string().contains("`Option<()>` of shop.Signal.stop"));
    let (signals, _tenant) = open("d", &[signal[0], signal[1], ("well_known_types", "compiled")]).await.unwrap();
    signals.set("a", &json!({ "stop": {} }), None).await.unwrap();
    assert_eq!(signals.get("a").await, Ok(Some(json!({ "stop": {} }))));
}

#[tokio::test]
async fn protobuf_enum_as_a_number_and_names_in_camel_case_are_read_or_name_the_setting() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    enum Pay {
        GiftVoucher(u32),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Camel {
        r#type: i32,
        self_: Option<u32>,
        pay_by: Option<Pay>,
    }
    let (folder, order) = (compiled(PROTO3), Camel { r#type: 1, self_: Some(2), pay_by: Some(Pay::GiftVoucher(3)) });
    let camel = [("form", "prost"), ("fields", "camelCase"), ("variants", "camelCase")];
    let camel = bare(&loaded("memory:", &folder, &camel).await.unwrap());
    camel.set("a", &order, None).await.unwrap();
    assert_eq!(camel.get::<Camel>("a").await.unwrap().as_ref(), Some(&order));

    let pascal = bare(&loaded("memory:", &folder, &[("form", "prost"), ("fields", "camelCase")]).await.unwrap());
    pascal.set("a", &json!({ "payBy": { "GiftVoucher": 3 } }), None).await.unwrap();
    let (read, written) = (pascal.get::<Camel>("a").await, pascal.set("a", &order, None).await);
    for why in [read.unwrap_err(), written.unwrap_err()] {
        assert!(why.to_string().contains("the setting `variants`"), "{why}");
    }

    let plain = bare(&loaded("memory:", &folder, &[]).await.unwrap());
    plain.set("a", &json!({ "type": 1 }), None).await.unwrap();
    let why = plain.get::<Camel>("a").await.unwrap_err().to_string();
    assert!(why.contains("an enum of the Protobuf stage") && why.contains("`form = \"prost\"`"), "{why}");
}

#[tokio::test]
async fn protobuf_reads_as_deep_as_it_writes() {
    let runtime = loaded("memory:", &compiled(PROTO3), &[("form", "prost")]).await.unwrap();
    let (orders, bytes) = (bare(&runtime), bytes_of(&runtime));
    let nested = |depth| (0..depth).fold(Order::default(), |inner, _| Order { replaces: Some(inner.into()), ..Order::default() });
    bytes.set_bytes("a", &nested(100).encode_to_vec(), None).await.unwrap();
    orders.set_cbor("b", orders.get_cbor("a", None).await.unwrap().unwrap(), None, None).await.unwrap();
    assert_eq!(bytes.get_bytes("b").await.unwrap().unwrap(), nested(100).encode_to_vec());
    bytes.set_bytes("a", &nested(101).encode_to_vec(), None).await.unwrap();
    assert!(orders.get_cbor("a", None).await.unwrap_err().to_string().contains("is nested in more than 100 messages"));
}

#[tokio::test]
async fn protobuf_has_the_memory_for_the_largest_value() {
    let runtime = loaded("memory:", &compiled(PROTO3), &[("form", "prost")]).await.unwrap();
    let (orders, bytes) = (bare(&runtime), bytes_of(&runtime));
    let order = Order { ids: (0..1_000_000).collect(), signature: vec![7; (11 << 20) + 300_000], ..Order::default() };
    bytes.set_bytes("a", &order.encode_to_vec(), None).await.unwrap();
    let value = orders.get_cbor("a", None).await.unwrap().unwrap();
    assert!(value.len() > (16 << 20) - 100_000, "{}", value.len());
    orders.set_cbor("b", value, None, None).await.unwrap();
    assert!(bytes.get_bytes("b").await.unwrap().unwrap() == order.encode_to_vec());
}
