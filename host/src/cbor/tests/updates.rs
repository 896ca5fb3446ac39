//! How much work the merge of an update does, and what it warns of. `tests/docs/tests/updates.rs` has the rule that it follows.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, HashSet};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use crate::cbor::ValueFormat;

const FORMATS: [ValueFormat; 3] = [ValueFormat::Cbor, ValueFormat::Json, ValueFormat::BareJson];

thread_local! {
    static READINGS: Cell<usize> = const { Cell::new(0) };
}

#[derive(Serialize)]
struct Counted<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Counted<T> {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        READINGS.set(READINGS.get() + 1);
        T::deserialize(reader).map(Self)
    }
}

#[derive(Serialize, Deserialize)]
struct Document<T> {
    visits: u32,
    items: T,
}

#[derive(Default, Serialize, Deserialize)]
struct Record {
    #[serde(alias = "number")]
    id: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<u32>,
}

#[derive(Serialize, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    inner: T,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Event {
    Reads {
        #[serde(default, skip_serializing, rename = "note")]
        _note: u32,
    },
    Ignores {},
}

struct Outcome {
    /// `None` if JSON cannot hold them.
    items: Option<Value>,
    warning: Option<String>,
    readings: usize,
}

/// Counts a visit beside these items, and changes them.
fn update<T: Serialize + DeserializeOwned>(format: ValueFormat, items: &Value, change: fn(&mut T)) -> Outcome {
    let (stored, mut warning) = (format.write(&Document { visits: 0, items }).unwrap(), None);
    READINGS.set(0);
    let (mut value, original) = format.read_original::<Document<T>>(&stored).unwrap();
    value.visits += 1;
    change(&mut value.items);
    let written = format.write_update(&value, original, |doubt| warning = Some(doubt.to_string())).unwrap();
    assert_eq!(format.read::<Document<IgnoredAny>>(&written).unwrap().visits, 1);
    let items = format.read::<Document<Value>>(&written).ok().map(|document| document.items);
    Outcome { items, warning, readings: READINGS.get() }
}

/// Returns the most readings of a format.
#[track_caller]
fn assert_keeps<T: Serialize + DeserializeOwned>(stored: &Value, expected: &Value) -> usize {
    let readings = FORMATS.map(|format| {
        let Outcome { items, warning, readings } = update::<T>(format, stored, |_| {});
        let items = items.unwrap();
        assert!(items == *expected, "{format:?} has stored {:.300}", items.to_string());
        assert_eq!(warning, None);
        readings
    });
    readings.into_iter().max().unwrap()
}

#[track_caller]
fn assert_warns<T: Serialize + DeserializeOwned>(stored: &Value, change: fn(&mut T), parts: [&str; 2]) {
    for format in FORMATS {
        let warning = update(format, stored, change).warning.unwrap_or_default();
        assert!(parts.iter().all(|part| warning.contains(part)) && !warning.contains("secret"), "{warning:?}");
    }
}

fn list(size: u32, item: impl Fn(u32) -> Value) -> Value {
    (0..size).map(item).collect()
}

fn map(size: u32, item: impl Fn(u32) -> Value) -> Value {
    (0..size).map(|id| (format!("secret{id}"), item(id))).collect()
}

#[test]
fn merge_keeps_the_order_of_many_hash_sets_with_few_readings() {
    let rooms = map(500, |id| json!([id + 1, id]));
    assert!(assert_keeps::<Counted<HashMap<String, HashSet<u32>>>>(&rooms, &rooms) <= 5);
    let rooms = list(500, |id| json!({"visits": id, "items": [id + 1, id]}));
    assert!(assert_keeps::<Counted<Vec<Document<HashSet<u32>>>>>(&rooms, &rooms) <= 5);
}

#[test]
fn merge_needs_no_probe_for_the_fields_of_a_plain_struct() {
    let stored = map(50, |id| json!({"number": id, "note": null, "added": id, format!("own{id}"): 1}));
    let expected = map(50, |id| json!({"id": id, "added": id, format!("own{id}"): 1}));
    assert!(assert_keeps::<Counted<HashMap<String, Record>>>(&stored, &expected) <= 6);
}

#[test]
fn merge_keeps_the_same_of_wide_records_at_any_size() {
    macro_rules! wide {
        ($($field:ident)*) => {
            #[derive(Serialize, Deserialize)]
            struct Wide {
                $(#[serde(default, skip_serializing_if = "Option::is_none")] $field: Option<u8>,)*
            }
            const NAMES: &[&str] = &[$(stringify!($field)),*];
        };
    }
    wide!(a b c d e f g h i j k l m n o p q r s t u v w x);
    let expected = |id| json!({"zone": id, "zoom": "-".repeat(300)});
    let stored = |id| {
        let mut record = expected(id);
        for name in NAMES {
            record[name] = Value::Null;
        }
        record
    };
    for size in [1, 100] {
        assert_keeps::<Vec<Wide>>(&list(size, stored), &list(size, expected));
        assert_keeps::<BTreeMap<String, Flat<Wide>>>(&map(size, stored), &map(size, expected));
    }
}

#[test]
fn merge_judges_each_field_of_one_name_on_its_own() {
    let event = |id, is_stored: bool| match id % 2 {
        0 if is_stored => json!({"kind": "Reads", "note": id}),
        0 => json!({"kind": "Reads"}),
        _ => json!({"kind": "Ignores", "note": id}),
    };
    for size in [2, 300] {
        assert_keeps::<Vec<Event>>(&list(size, |id| event(id, true)), &list(size, |id| event(id, false)));
    }
}

#[test]
fn merge_probes_a_record_without_the_others() {
    type Records = BTreeMap<String, Counted<Record>>;
    #[derive(Serialize, Deserialize)]
    struct Shop {
        buyers: Records,
        sellers: Records,
    }
    let readings = [100, 400].map(|size| {
        let [stored, expected] = ["number", "id"].map(|name| map(size, |id| json!({name: id, "added": id})));
        let [stored, expected] = [stored, expected].map(|records| json!({"buyers": records, "sellers": records}));
        assert_keeps::<Flat<Shop>>(&stored, &expected)
    });
    assert!(readings[1] < 5 * readings[0], "{readings:?}");
}

#[test]
fn merge_drops_a_declared_field_whose_value_is_skipped() {
    #[derive(Serialize, Deserialize)]
    struct Former {
        #[serde(default, skip_serializing, rename = "former")]
        _former: IgnoredAny,
    }
    #[derive(Serialize, Deserialize)]
    enum Variant {
        Former {
            #[serde(default, skip_serializing, rename = "former")]
            _former: IgnoredAny,
        },
    }
    let (stored, expected) = (json!({"former": 1, "added": 2}), json!({"added": 2}));
    assert_keeps::<Former>(&stored, &expected);
    assert_keeps::<Variant>(&json!({"Former": stored}), &json!({"Former": expected}));
}

#[test]
fn merge_tells_a_set_from_pairs_that_a_migration_has_swapped() {
    #[derive(Serialize, Deserialize)]
    struct Graph {
        version: u8,
        edges: Vec<[u8; 2]>,
        nodes: HashSet<u8>,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Graph")]
    struct Migrated(Graph);
    impl From<Graph> for Migrated {
        fn from(mut graph: Graph) -> Self {
            graph.edges.iter_mut().filter(|_| graph.version == 1).for_each(|edge| edge.reverse());
            Self(Graph { version: 2, ..graph })
        }
    }
    let stored = json!({"version": 1, "edges": [[1, 2], [2, 1]], "nodes": [1, 2, 3, 4, 5, 6], "added": 1});
    let Outcome { items, warning, .. } = update::<Migrated>(ValueFormat::Cbor, &stored, |_| {});
    let items = items.unwrap();
    assert_eq!((&items["edges"], &items["added"], warning), (&json!([[2, 1], [1, 2]]), &json!(1), None));
}

#[test]
fn merge_follows_the_deepest_value() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Chain {
        Link { next: Box<Chain> },
        End(Record),
    }
    let chain = |end| (0..120).fold(end, |next, _| json!({"next": next, "added": "-".repeat(20)}));
    assert_keeps::<Chain>(&chain(json!({"number": 1})), &chain(json!({"id": 1})));
}

#[test]
fn merge_warns_of_the_unknown_field_of_a_changed_item() {
    let rooms = map(2, |_| list(3, |id| json!({"id": id, "added": "secret"})));
    let parts = ["`items.*[].added`", "keep such items in a map"];
    assert_warns::<BTreeMap<String, Vec<Record>>>(&rooms, |it| it.get_mut("secret1").unwrap()[1].id = 7, parts);
    assert_warns::<BTreeMap<String, Vec<Flat<Record>>>>(&rooms, |it| it.get_mut("secret1").unwrap()[1].inner.id = 7, parts);
    let alike = list(2, |id| json!({"id": 1, "added": id}));
    assert_warns::<Vec<Record>>(&alike, |list| list.truncate(1), ["`items[].added`", "which stored item"]);
}

#[test]
fn merge_warns_of_an_unknown_field_whose_name_another_record_has() {
    #[derive(Serialize, Deserialize)]
    struct Line {
        count: u32,
        product: Record,
        #[serde(skip_deserializing)]
        total: u32,
    }
    let lines = list(3, |id| json!({"count": 1, "product": {"id": id}, "total": 5, "id": "secret"}));
    assert_warns::<Vec<Line>>(&lines, |lines| lines[1].count = 2, ["`items[].id`", "which stored item"]);
    let lines = list(3, |id| json!({"count": 1, "product": {"id": id}, "total": 5}));
    assert_eq!(update::<Vec<Line>>(ValueFormat::Cbor, &lines, |lines| lines[1].count = 2).warning, None);
}

#[test]
fn merge_does_not_warn_if_nothing_unknown_is_lost() {
    let warning = |stored, change| update::<Vec<Flat<Record>>>(ValueFormat::Cbor, &stored, change).warning;
    assert_eq!(warning(list(3, |id| json!({"number": id, "note": null})), |list| list[1].inner.id = 7), None);
    assert_eq!(warning(list(3, |id| json!({"id": id, "added": id})), |list| list.truncate(1)), None);
    assert_eq!(warning(list(3, |id| json!({"id": id, "added": id})), |list| list.push(Flat { inner: Record::default() })), None);
}

#[test]
fn merge_warns_of_unknown_fields_in_what_the_reader_has_converted() {
    #[derive(Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "former")]
        record: Record,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Vec<Record>")]
    struct Filtered(Vec<Record>);
    impl From<Vec<Record>> for Filtered {
        fn from(records: Vec<Record>) -> Self {
            Self(records.into_iter().skip(1).collect())
        }
    }
    let record = |id| json!({"id": id, "added": "secret"});
    assert_warns::<Renamed>(&json!({"former": record(1)}), |_| {}, ["`items.*.added`", "another name"]);
    assert_warns::<Filtered>(&list(3, record), |_| {}, ["`items[].added`", "which stored item"]);
    let by_address = json!({"10.0.0.1": record(1)});
    let Outcome { warning, .. } = update::<HashMap<std::net::Ipv4Addr, Record>>(ValueFormat::Cbor, &by_address, |map| {
        map.insert([10, 0, 0, 2].into(), Record::default());
    });
    assert!(warning.unwrap().contains("`items.*.added`, because the type converts the map"));
}

#[test]
fn merge_warns_if_its_result_reads_back_differently() {
    #[derive(Serialize, Deserialize)]
    struct Stamped {
        #[serde(skip_deserializing, default = "next_number")]
        stamp: usize,
    }
    fn next_number() -> usize {
        READINGS.replace(READINGS.get() + 1)
    }
    assert_warns::<Stamped>(&json!({"added": "secret"}), |_| {}, ["`items.added`", "read back differently"]);
}

#[test]
fn merge_warns_if_its_reader_refuses_the_shortened_values_of_many_probes() {
    #[derive(Serialize, Deserialize)]
    #[serde(try_from = "String")]
    struct Required(String);
    impl TryFrom<String> for Required {
        type Error = &'static str;

        fn try_from(text: String) -> Result<Self, Self::Error> {
            if text.is_empty() { Err("the text is missing") } else { Ok(Self(text)) }
        }
    }
    #[derive(Serialize, Deserialize)]
    struct Book<T> {
        text: T,
        notes: Vec<Flat<Record>>,
    }
    let [stored, expected] = ["number", "id"]
        .map(|name| json!({"text": "-".repeat(100_000), "notes": list(200, |id| json!({name: id, "added": id}))}));
    assert_keeps::<Book<String>>(&stored, &expected);
    let outcome = update::<Book<Required>>(ValueFormat::Cbor, &stored, |_| {});
    assert!(outcome.items == Some(expected));
    assert!(outcome.warning.unwrap().contains("`items.notes[].*`, and cannot tell whether its type reads that field"));
}
