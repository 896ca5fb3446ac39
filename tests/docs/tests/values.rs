//! The table of values in `wit/values.json`: the SDK for Rust, the library, the built-in serializers, and the page of the reference.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bellwether::cbor::{canonical, from_slice};
use bellwether_guest::blocking::{Cache, CacheOptions};
use chrono::{DateTime, FixedOffset, NaiveDate, NaiveTime};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use uuid::Uuid;

#[derive(Deserialize)]
struct Row {
    name: String,
    cbor: String,
    writers: Vec<String>,
    json: bool,
    rust: String,
    python: String,
    python_type: Option<String>,
    typescript: String,
    shell: String,
}

fn rows() -> Vec<Row> {
    serde_json::from_str(include_str!("../../../wit/values.json")).unwrap()
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Record {
    note: Option<String>,
    id: u8,
}

#[derive(Serialize, Deserialize)]
struct Counted<T> {
    count: u8,
    other: T,
}

fn date(text: &str) -> DateTime<FixedOffset> {
    text.parse().unwrap()
}

fn day(text: &str) -> NaiveDate {
    text.parse().unwrap()
}

/// The rows that are still to be tested.
struct Table(Vec<Row>);

impl Table {
    fn store(&mut self, name: &str) -> (Row, Cache, Vec<u8>) {
        let (row, cache) = (self.0.remove(0), Cache::open("values").unwrap());
        let cbor = hex::decode(&row.cbor).unwrap();
        assert_eq!((row.name.as_str(), cache.set_cbor(name, cbor.clone(), None)), (name, Ok(())));
        (row, cache, cbor)
    }

    fn has<T: Serialize + DeserializeOwned + PartialEq + Debug>(&mut self, name: &str, source: &str, value: &T) {
        let (row, cache, cbor) = self.store(name);
        assert_eq!(source.split_whitespace().collect::<String>(), row.rust.replace(' ', ""));
        assert_eq!([&cache.get::<T>(name).unwrap().unwrap(), &from_slice(&cbor).unwrap()], [value; 2], "{name}");
        cache.update(name, |old: Option<T>| old.unwrap()).unwrap();
        assert_eq!(cache.get_cbor(name).unwrap().unwrap(), cbor, "{name}");
        let returned: T = cache.update(format!("new {name}"), |_: Option<T>| from_slice(&cbor).unwrap()).unwrap();
        assert_eq!(cache.get(format!("new {name}")).unwrap(), Some(returned));
        // An exact form is a whole value, and cannot be a field.
        if !name.starts_with("python-") && !name.starts_with("typescript-") {
            let counted = |count| [&b"\xa2\x65count"[..], &[count], b"\x65other", &cbor].concat();
            cache.set_cbor(name, counted(0), None).unwrap();
            cache.update(name, |old: Option<Counted<T>>| Counted { count: 1, ..old.unwrap() }).unwrap();
            assert_eq!(cache.get_cbor(name).unwrap().unwrap(), counted(1), "{name}");
        }
        cache.set(name, value).unwrap();
        let written = canonical(&cache.get_cbor(name).unwrap().unwrap()).unwrap();
        assert_eq!(written == cbor, row.writers.iter().any(|writer| writer == "rust"), "{name}");
    }

    fn refuses(&mut self, name: &str) {
        let (row, cache, cbor) = self.store(name);
        for error in
            [cache.get::<IgnoredAny>(name).unwrap_err().to_string(), from_slice::<IgnoredAny>(&cbor).unwrap_err().to_string()]
        {
            assert!(error.contains(row.rust.strip_prefix("error: ").unwrap()) && error.contains("let the writer"), "{error}");
        }
    }
}

macro_rules! row {
    ($table:ident, $name:literal, $value:expr) => {
        $table.has($name, stringify!($value), &$value)
    };
}

#[test]
fn rust_reads_and_writes_each_value() {
    let mut table = Table(rows());
    row!(table, "null", None::<u8>);
    row!(table, "boolean", true);
    row!(table, "zero", 0_u8);
    row!(table, "negative", -1000_i32);
    row!(table, "largest-safe-integer", 2_u64.pow(53) - 1);
    row!(table, "unsafe-integer", 2_u64.pow(53) + 1);
    row!(table, "largest-i64", i64::MAX);
    row!(table, "smallest-i64", i64::MIN);
    row!(table, "largest-u64", u64::MAX);
    row!(table, "below-i64", -2_i128.pow(64));
    row!(table, "bignum", 2_u128.pow(64));
    row!(table, "half", 0.5_f64);
    row!(table, "tenth", 0.1_f64);
    row!(table, "whole-float", 1.0_f64);
    row!(table, "infinity", f64::INFINITY);
    row!(table, "empty-text", String::new());
    row!(table, "text", String::from("Grüß 🐑"));
    row!(table, "empty-bytes", ByteBuf::new());
    row!(table, "bytes", ByteBuf::from([0, 255]));
    row!(table, "rust-bytes", vec![0_u8, 255]);
    row!(table, "empty-list", Vec::<u8>::new());
    row!(table, "list", (1_u8, 'a', (), ByteBuf::from([1])));
    row!(table, "tuple", (1_u8, 'a'));
    row!(table, "empty-map", BTreeMap::<String, u8>::new());
    row!(table, "record", Record { note: None, id: 7 });
    row!(table, "integer-keys", BTreeMap::from([(1_u8, 'a')]));
    row!(table, "date", date("2026-01-02T03:04:00Z"));
    row!(table, "precise-date", date("2026-01-02T03:04:00.123456+01:00"));
    row!(table, "rust-date", date("2026-01-02T03:04:00Z"));
    row!(table, "day", day("2026-01-02"));
    row!(table, "uuid", Uuid::from_u128(7));
    row!(table, "rust-uuid", Uuid::from_u128(7));
    row!(table, "text-uuid", Uuid::from_u128(7));
    row!(table, "set", BTreeSet::from([1_u8, 2]));
    row!(table, "rust-set", BTreeSet::from([1_u8, 2]));
    row!(table, "decimal", (-2_i8, 150_i64));
    row!(table, "python-rows", vec![('a', 3_u8)]);
    row!(table, "python-counter", BTreeMap::from([('a', 1_u8)]));
    row!(
        table,
        "python-tuple",
        (date("2026-01-02T03:04:00.123456+01:00"), day("2026-01-02"), Uuid::from_u128(7), BTreeSet::from([1_u8]))
    );
    row!(table, "python-local-date", day("2026-01-02").and_time(NaiveTime::MIN));
    table.refuses("python-class");
    row!(table, "typescript-date", date("2026-01-02T03:04:00Z"));
    row!(table, "typescript-set", BTreeSet::from([1_u8, 2]));
    row!(table, "typescript-map", BTreeMap::from([('a', 1_u8)]));
    table.refuses("typescript-typed-array");
    assert!(table.0.is_empty());
}

#[test]
fn rust_reads_tags_in_flattened_fields() {
    #[derive(Deserialize)]
    struct Outer {
        #[serde(flatten)]
        inner: Option<BTreeMap<String, (DateTime<FixedOffset>, Uuid)>>,
    }
    let of = |name| rows().into_iter().find(|row| row.name == name).unwrap().cbor;
    let outer: Outer = from_slice(&hex::decode(format!("a1616182{}{}", of("date"), of("uuid"))).unwrap()).unwrap();
    assert_eq!(outer.inner.unwrap()["a"], (date("2026-01-02T03:04:00Z"), Uuid::from_u128(7)));
}

#[test]
fn built_in_serializers_keep_or_refuse_each_value() {
    for serializer in ["cbor", "json", "postcard"] {
        let cache = Cache::open_with(serializer, CacheOptions::default().serializer(serializer)).unwrap();
        for Row { name, cbor, json, .. } in rows() {
            let stored = cache.set_cbor("k", hex::decode(&cbor).unwrap(), None);
            assert_eq!(stored.is_ok(), json || serializer != "json", "{name} under {serializer}");
            match stored {
                Ok(()) => {
                    assert_eq!(hex::encode(canonical(&cache.get_cbor("k").unwrap().unwrap()).unwrap()), cbor, "{serializer}");
                }
                Err(error) => assert!(error.to_string().contains("choose serializer `cbor`"), "{error}"),
            }
        }
    }
}

#[test]
fn reference_shows_the_table() {
    let line = |row: &Row| {
        let cell = |language, text: &str| {
            format!("`{text}`{}", if row.writers.iter().any(|writer| writer == language) { "*" } else { "" })
        };
        let python =
            cell("python", &row.python) + &row.python_type.as_ref().map_or(String::new(), |name| format!(" as `{name}`"));
        let (rust, typescript, json) =
            (cell("rust", &row.rust), cell("typescript", &row.typescript), if row.json { "yes" } else { "no" });
        format!("| {} | `{}` | {rust} | {python} | {typescript} | {json} |", row.name, row.shell)
    };
    let table = rows().iter().map(line).collect::<Vec<_>>().join("\n");
    assert!(include_str!("../../../docs/reference/values.md").contains(&table), "the page needs these rows:\n{table}");
}
