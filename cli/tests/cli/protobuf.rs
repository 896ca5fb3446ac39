//! The Protobuf serializer beside Python's `protobuf`.

use std::process::Command;
use std::time::Duration;

use bellwether::cache::{Cache, EnvelopeChoice};
use bellwether::runtime::{GuestPolicy, StageLimits, StageOptions, StageSettings};
use bellwether::{Error, Runtime};
use bellwether_tests::python_with;
use ciborium::{Value, cbor};
use serde_json::json;
use tempfile::TempDir;

use crate::shared::{cluster_url, component};
use crate::support::{redis, run};

mod typed;

const SCHEMA: &str = r#"
syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
enum State { OPEN = 0; PAID = 1; }
message Line { string item = 1; uint32 count = 2; float weight = 3; }
message Order {
  uint64 id = 1;
  sint64 balance = 2;
  repeated Line lines = 3;
  map<int32, State> states = 4;
  optional string note = 5;
  bytes signature = 6;
  oneof payment { string card = 7; bool cash = 8; }
  google.protobuf.Timestamp placed = 9;
  Order replaces = 10;
}
"#;

/// Compares the entries that we wrote with its own messages, and writes those.
const SCRIPT: &str = r#"
import sys, redis, shop_pb2 as shop
server = redis.Redis(port=int(sys.argv[1]))
for number in range(1000):
    order = shop.Order(id=2**64 - 1 - number, balance=-2**63, lines=[shop.Line(item="tea ☕", count=number, weight=0.5)],
                       states={-1: shop.PAID, 2: shop.OPEN}, signature=b"\x00\xff", cash=False, placed={"seconds": 7})
    assert shop.Order.FromString(server.get(f"cache:orders:ours{number}")) == order
    server.set(f"cache:orders:theirs{number}", order.SerializeToString())
"#;

fn order(number: u64) -> Value {
    let order = cbor!({
        "id" => u64::MAX - number, "balance" => i64::MIN, "lines" => [{ "item" => "tea ☕", "count" => number, "weight" => 0.5 }],
        "states" => { -1 => "PAID", 2 => "OPEN" }, "note" => null, "signature" => Value::Bytes(vec![0, 255]),
        "payment" => "cash", "cash" => false, "card" => null,
        "placed" => { "seconds" => 7, "nanos" => 0 }, "replaces" => null,
    });
    order.unwrap()
}

/// Runs Python in the folder of the schema.
fn python(folder: &TempDir, args: &[&str]) {
    let python = python_with(&["grpcio-tools==1.86.0", "protobuf==7.37.1", "redis==8.1.0"]).unwrap();
    let output = Command::new(python).args(args).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

pub(crate) fn compiled(schema: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("shop.proto"), schema).unwrap();
    python(
        &folder,
        &["-m", "grpc_tools.protoc", "-I.", "--include_imports", "--descriptor_set_out=shop.pb", "--python_out=.", "shop.proto"],
    );
    folder
}

/// The default limits, with time for a build that is not optimised.
fn options(folder: &TempDir, more: &[(&str, &str)]) -> StageOptions {
    let settings = StageSettings::default().file("descriptor_set", folder.path().join("shop.pb")).text("message", "shop.Order");
    let settings = more.iter().fold(settings, |settings, (name, text)| settings.text(*name, *text));
    let limits = StageLimits { deadline: Duration::from_mins(2), ..StageLimits::default() };
    StageOptions::default().settings(settings).limits(limits).by_default(true)
}

async fn loaded(store: &str, folder: &TempDir, more: &[(&str, &str)]) -> Result<Runtime, Error> {
    Runtime::builder().store(store).stage_with("orders", component("stage-protobuf"), options(folder, more)).build().await
}

fn bare(runtime: &Runtime) -> Cache {
    runtime.caches().cache("orders").compressor("none").envelope(EnvelopeChoice::None).open().unwrap()
}

async fn orders(store: &str, folder: &TempDir) -> Cache {
    bare(&loaded(store, folder, &[]).await.unwrap())
}

#[tokio::test]
async fn protobuf_entries_are_shared_with_python() {
    let (server, folder) = (redis(), compiled(SCHEMA));
    let orders = orders(&server.url(), &folder).await;
    orders.set_many((0..1000).map(|number| (format!("ours{number}"), order(number))), None).await.unwrap();
    python(&folder, &["-c", SCRIPT, &server.port().to_string()]);
    for number in 0..1000 {
        assert_eq!(orders.get(format!("theirs{number}")).await, Ok(Some(order(number))));
    }
    server.command::<()>(&["SET", "cache:orders:damaged", "\u{8}"]).unwrap();
    assert!(orders.get::<Value>("damaged").await.unwrap_err().to_string().contains("the stored bytes are not a shop.Order"));
}

#[tokio::test]
async fn protobuf_value_that_does_not_fit_names_its_field() {
    let orders = orders("memory:", &compiled(SCHEMA)).await;
    for (value, expected) in [
        (json!("order"), "the value is a text, and the schema needs a map for shop.Order"),
        (json!({ "lines": [{}, { "count": "2" }] }), "the field `lines[1].count` is a text, and the schema needs uint32"),
        (json!({ "lines": [{ "count": -1 }] }), "the field `lines[0].count` is out of the range of uint32"),
        (json!({ "lines": [{ "weight": 1e300 }] }), "the field `lines[0].weight` is out of the range of float"),
        (json!({ "states": { "1": "PAID" } }), "the field `states[0].key` is a text"),
        (json!({ "colour": 1 }), "the field `colour` is not in shop.Order"),
        (json!({ "$unknown": "580" }), "the field `$unknown` is not hexadecimal"),
        (json!({ "$unknown": "58" }), "the field `$unknown` is damaged"),
        (json!({ "$unknown": "0801" }), "the field `$unknown` has the field `id` of shop.Order"),
        (json!({ "id": null }), "the field `id` is null, and not `optional`"),
        (json!({ "card": "1", "cash": true }), "the field `cash` is in one `oneof` with `card`"),
        (json!({ "payment": "card" }), "the field `payment` names a member that is not set"),
        ((0..101).fold(json!({}), |inner, _| json!({ "replaces": inner })), "is nested in more than 100 messages"),
    ] {
        let why = orders.set("a", &value, None).await.unwrap_err().to_string();
        assert!(why.contains(expected), "{why}");
    }
}

#[tokio::test]
async fn protobuf_value_is_changed_by_a_program_that_knows_only_the_members_of_a_oneof() {
    let folder = compiled(SCHEMA);
    for (oneof_key, named) in [("true", Some(&json!("cash"))), ("false", None)] {
        let orders = bare(&loaded("memory:", &folder, &[("oneof_key", oneof_key)]).await.unwrap());
        orders.set("a", &json!({ "card": "1" }), None).await.unwrap();
        for (cash, named) in [(json!(true), named), (json!(null), None)] {
            let mut order = orders.get::<Value>("a").await.unwrap().unwrap().into_map().unwrap();
            order.retain(|(name, _)| !matches!(name.as_text(), Some("card" | "cash" | "signature")));
            order.extend([("card".into(), Value::Null), ("cash".into(), Value::serialized(&cash).unwrap())]);
            orders.set("a", &Value::Map(order), None).await.unwrap();
            let read = serde_json::to_value(orders.get::<Value>("a").await.unwrap().unwrap()).unwrap();
            assert_eq!((&read["card"], &read["cash"], read.get("payment")), (&json!(null), &cash, named));
        }
    }
}

#[tokio::test]
async fn protobuf_update_keeps_the_fields_of_a_newer_schema_or_fails() {
    #[derive(Debug, serde::Serialize, serde::Deserialize)]
    struct Order {
        id: u64,
        lines: Vec<Line>,
        cash: Option<bool>,
    }

    #[derive(Debug, serde::Serialize, serde::Deserialize)]
    struct Line {
        count: u32,
    }

    let newer =
        SCHEMA.replace("weight = 3;", "weight = 3; string colour = 4;").replace("cash = 8;", "cash = 8; string gift = 11;");
    let (server, folder, newer) = (redis(), compiled(SCHEMA), compiled(&newer));
    let (old, new) = (orders(&server.url(), &folder).await, orders(&server.url(), &newer).await);
    let (stored, read) = (json!({ "id": 1, "lines": [{ "colour": "red" }], "gift": "g" }), async || {
        serde_json::to_value(new.get::<Value>("a").await.unwrap().unwrap()).unwrap()
    });
    new.set("a", &stored, None).await.unwrap();
    let mut expected = read().await;
    expected["id"] = json!(2);
    old.update("a", |order: Option<Order>| Order { id: 2, ..order.unwrap() }).await.unwrap();
    assert_eq!(read().await, expected);
    old.set("a", &old.get::<Value>("a").await.unwrap().unwrap(), None).await.unwrap();
    assert_eq!(read().await, expected);

    let changed = old.update("a", |order: Option<Order>| Order { lines: vec![Line { count: 1 }], ..order.unwrap() }).await;
    assert!(changed.unwrap_err().to_string().contains("lines[]"));
    assert_eq!(read().await, expected);
    old.update("a", |order: Option<Order>| Order { cash: Some(true), ..order.unwrap() }).await.unwrap();
    assert_eq!(read().await["payment"], "cash");

    let dropping = bare(&loaded(&server.url(), &folder, &[("unknown_fields", "drop")]).await.unwrap());
    for (cache, has_key) in [(&old, true), (&dropping, false)] {
        assert_eq!(format!("{:?}", cache.get::<Value>("a").await.unwrap()).contains("$unknown"), has_key);
    }
    old.update("a", |order: Option<Order>| bellwether::cache::Replace(order.unwrap())).await.unwrap();
    assert_eq!(read().await["lines"][0]["colour"], "");
}

#[tokio::test]
async fn protobuf_stores_only_what_it_may_return_with_all_defaults() {
    let folder = compiled(SCHEMA);
    let mut options = options(&folder, &[]);
    options.limits.output = 10_000;
    let runtime = Runtime::builder().stage_with("orders", component("stage-protobuf"), options).build().await.unwrap();
    let (orders, with_lines) = (bare(&runtime), |count| json!({ "lines": vec![json!({}); count] }));
    orders.set("a", &with_lines(100), None).await.unwrap();
    let why = orders.set("a", &with_lines(1_000), None).await.unwrap_err().to_string();
    assert!(why.contains("read back the value") && why.contains("`output`"), "{why}");
    orders.get::<Value>("a").await.unwrap().unwrap();
}

#[test]
fn protobuf_passes_check_and_is_measured_with_a_value() {
    let (folder, stage) = (compiled(SCHEMA), component("stage-protobuf"));
    let descriptors = format!("descriptor_set={}", folder.path().join("shop.pb").display());
    let with = |args: &[&str]| run(&[args, &[stage.to_str().unwrap(), "--setting-file", &descriptors]].concat());
    let (message, value) = ("--setting=message=shop.Order", r#"--value={"id": 7, "lines": [{"item": "tea"}]}"#);
    with(&["check", message, value, "--may-refuse"]).ok();
    assert!(with(&["bench", message, value]).ok().contains("deserialize"));
    let checked = with(&["check", message, r#"--value={"id": "7"}"#, "--may-refuse"]);
    assert!(checked.status == 1 && checked.stdout.contains("the field `id` is a text"), "{checked:?}");
    assert!(with(&["check", "--setting=message=Order"]).failed(126).contains("shop.Order"));
}

/// Checks the stage with a schema of the message `Order`, and returns the report.
fn checked(schema: &str, old: Option<&str>, value: &str) -> serde_json::Value {
    let stage = component("stage-protobuf").display().to_string();
    let mut args = ["check", &stage, "--deadline=2m", "--json", "--may-refuse", "--setting=message=shop.Order", "--value", value]
        .map(str::to_owned)
        .to_vec();
    args.extend(old.map(|_| format!("--against={stage}")));
    let mut folders = Vec::new();
    for (option, schema) in [("--setting-file", schema)].into_iter().chain(old.map(|old| ("--against-setting-file", old))) {
        let folder = compiled(&format!(r#"syntax = "proto3"; package shop; {schema}"#));
        args.push(format!("{option}=descriptor_set={}", folder.path().join("shop.pb").display()));
        folders.push(folder);
    }
    let ended = run(&args.iter().map(String::as_str).collect::<Vec<_>>());
    serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended:?}"))
}

fn with_states(states: &str) -> String {
    format!("enum State {{ OPEN = 0; PAID = 1; {states} }} message Order {{ uint64 id = 1; State state = 2; }}")
}

#[test]
fn check_allows_the_conversions_of_protobuf() {
    let oneof = "message Order { uint64 id = 1; oneof pay { string card = 4; bool cash = 5; } }";
    for (schema, value, is_rounded) in [
        (oneof, r#"{"id": 7, "pay": "card", "card": "x", "cash": null}"#, false),
        ("message Order { uint64 id = 1; float price = 2; }", r#"{"id": 1, "price": 1.5}"#, true),
        (with_states("").as_str(), r#"{"id": 1, "state": 7}"#, false),
    ] {
        let report = checked(schema, None, value);
        assert_eq!(report["good"], true, "{value}: {report}");
        assert_eq!(report["remarks"].to_string().contains("it rounds `.price`"), is_rounded, "{value}: {report}");
    }
}

#[test]
fn check_finds_a_renumbered_enum_of_protobuf_from_its_default() {
    let (old, new) = (with_states("SHIPPED = 2;"), with_states("REFUNDED = 2; SHIPPED = 3;"));
    let report = checked(&new, Some(&old), r#"{"id": 7, "state": "OPEN"}"#);
    assert_eq!(report["against"]["new_reads_old"], false, "{report}");
    assert!(report["problems"][0]["result"].as_str().unwrap().contains(r#""SHIPPED" is read as "REFUNDED""#), "{report}");
}

#[test]
fn check_lets_an_enum_of_protobuf_name_a_further_number() {
    let new = with_states("REFUNDED = 2;");
    let report = checked(&new, Some(&with_states("")), r#"{"id": 7, "state": "PAID"}"#);
    assert!(report["against"]["new_reads_old"] == true && report["against"]["old_reads_new"] == false, "{report}");
    // A number that becomes an enum is another type to its readers.
    let report = checked(&new, Some("message Order { uint64 id = 1; int32 state = 2; }"), r#"{"id": 7, "state": 9}"#);
    assert_eq!(report["against"]["new_reads_old"], false, "{report}");
}

#[test]
fn check_says_that_its_search_was_cut_short() {
    for (count, is_cut_short) in [(0, false), (300, true)] {
        let fields: Vec<_> = (1..=count).map(|number| format!("bool f{number} = {number};")).collect();
        let value: serde_json::Map<_, _> = (1..=count).map(|number| (format!("f{number}"), json!(true))).collect();
        let report = checked(&format!("message Order {{ {} }}", fields.concat()), None, &json!(value).to_string());
        assert_eq!(report["good"], true, "{report}");
        assert_eq!(report["remarks"].to_string().contains("was cut short"), is_cut_short, "{report}");
    }
}
