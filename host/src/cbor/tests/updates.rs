//! How much work the merge of an update does, and when it fails. `tests/docs/tests/updates.rs` has the rule that it follows.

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
    /// `None` if the update fails, or if JSON cannot hold them.
    items: Option<Value>,
    error: Option<String>,
    readings: usize,
}

/// Counts a visit beside these items, and changes them.
fn update<T: Serialize + DeserializeOwned>(format: ValueFormat, items: &Value, change: fn(&mut T)) -> Outcome {
    let stored = format.write(&Document { visits: 0, items }).unwrap();
    READINGS.set(0);
    let (mut value, original) = format.read_original::<Document<T>>(&stored).unwrap();
    value.visits += 1;
    change(&mut value.items);
    let written = match format.write_update(&value, original) {
        Ok(written) => written,
        Err(why) => return Outcome { items: None, error: Some(why.to_string()), readings: READINGS.get() },
    };
    assert_eq!(format.read::<Document<IgnoredAny>>(&written).unwrap().visits, 1);
    let items = format.read::<Document<Value>>(&written).ok().map(|document| document.items);
    Outcome { items, error: None, readings: READINGS.get() }
}

/// Returns the most readings of a format.
#[track_caller]
fn assert_keeps<T: Serialize + DeserializeOwned>(stored: &Value, expected: &Value) -> usize {
    let readings = FORMATS.map(|format| {
        let Outcome { items, error, readings } = update::<T>(format, stored, |_| {});
        assert_eq!(error, None);
        let items = items.unwrap();
        assert!(items == *expected, "{format:?} has stored {:.300}", items.to_string());
        readings
    });
    readings.into_iter().max().unwrap()
}

#[track_caller]
fn assert_fails<T: Serialize + DeserializeOwned>(stored: &Value, change: fn(&mut T), parts: [&str; 2]) {
    for format in FORMATS {
        let error = update(format, stored, change).error.unwrap_or_default();
        assert!(parts.iter().all(|part| error.contains(part)) && !error.contains("secret"), "{error:?}");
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
    let Outcome { items, error, .. } = update::<Migrated>(ValueFormat::Cbor, &stored, |_| {});
    let items = items.unwrap();
    assert_eq!((&items["edges"], &items["added"], error), (&json!([[2, 1], [1, 2]]), &json!(1), None));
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
fn merge_fails_for_the_unknown_field_of_a_changed_item() {
    let rooms = map(2, |_| list(3, |id| json!({"id": id, "added": "secret"})));
    let parts = ["`items.*[].added`", "keep such items in a map"];
    assert_fails::<BTreeMap<String, Vec<Record>>>(&rooms, |it| it.get_mut("secret1").unwrap()[1].id = 7, parts);
    assert_fails::<BTreeMap<String, Vec<Flat<Record>>>>(&rooms, |it| it.get_mut("secret1").unwrap()[1].inner.id = 7, parts);
    let alike = list(2, |id| json!({"id": 1, "added": id}));
    assert_fails::<Vec<Record>>(&alike, |list| list.truncate(1), ["`items[].added`", "which stored item"]);
}

#[test]
fn merge_fails_for_an_unknown_field_whose_name_another_record_has() {
    #[derive(Serialize, Deserialize)]
    struct Line {
        count: u32,
        product: Record,
        #[serde(skip_deserializing)]
        total: u32,
    }
    let lines = list(3, |id| json!({"count": 1, "product": {"id": id}, "total": 5, "id": "secret"}));
    assert_fails::<Vec<Line>>(&lines, |lines| lines[1].count = 2, ["`items[].id`", "which stored item"]);
    let lines = list(3, |id| json!({"count": 1, "product": {"id": id}, "total": 5}));
    assert_eq!(update::<Vec<Line>>(ValueFormat::Cbor, &lines, |lines| lines[1].count = 2).error, None);
}

#[test]
fn merge_succeeds_if_nothing_unknown_is_lost() {
    let error = |stored, change| update::<Vec<Flat<Record>>>(ValueFormat::Cbor, &stored, change).error;
    assert_eq!(error(list(3, |id| json!({"number": id, "note": null})), |list| list[1].inner.id = 7), None);
    assert_eq!(error(list(3, |id| json!({"id": id, "added": id})), |list| list.truncate(1)), None);
    assert_eq!(error(list(3, |id| json!({"id": id, "added": id})), |list| list.push(Flat { inner: Record::default() })), None);
}

#[test]
fn merge_fails_for_unknown_fields_in_what_the_reader_has_converted() {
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
    assert_fails::<Renamed>(&json!({"former": record(1)}), |_| {}, ["`items.*.added`", "another name"]);
    assert_fails::<Filtered>(&list(3, record), |_| {}, ["`items[].added`", "which stored item"]);
    let by_address = json!({"10.0.0.1": record(1)});
    let Outcome { error, .. } = update::<HashMap<std::net::Ipv4Addr, Record>>(ValueFormat::Cbor, &by_address, |map| {
        map.insert([10, 0, 0, 2].into(), Record::default());
    });
    assert!(error.unwrap().contains("`items.*.added`, because the type converts the map"));
}

#[test]
fn merge_fails_if_its_result_reads_back_differently() {
    #[derive(Serialize, Deserialize)]
    struct Stamped {
        #[serde(skip_deserializing, default = "next_number")]
        stamp: usize,
    }
    fn next_number() -> usize {
        READINGS.replace(READINGS.get() + 1)
    }
    assert_fails::<Stamped>(&json!({"added": "secret"}), |_| {}, ["`items.added`", "read back differently"]);
}

#[test]
fn merge_fails_if_its_reader_refuses_the_shortened_values_of_many_probes() {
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
    assert!(outcome.error.unwrap().contains("`items.notes[].*`, and cannot tell whether its type reads that field"));
}

/// An enum that is stored as a number. It reads the numbers of later variants as `FALLBACK`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "u8")]
struct Status<const FALLBACK: u8>(u8);

impl<const FALLBACK: u8> From<u8> for Status<FALLBACK> {
    fn from(number: u8) -> Self {
        Self(if matches!(number, 1 | 2) { number } else { FALLBACK })
    }
}

#[derive(Serialize, Deserialize)]
enum Plan {
    Pro,
    #[serde(other)]
    Free,
}

#[derive(Serialize, Deserialize)]
struct Line<T> {
    id: u32,
    state: T,
}

#[track_caller]
fn assert_stores<T: Serialize + DeserializeOwned>(stored: &Value, change: fn(&mut T), expected: &Value) {
    for format in FORMATS {
        let Outcome { items, error, .. } = update(format, stored, change);
        assert_eq!((items.as_ref(), error), (Some(expected), None), "{format:?}");
    }
}

#[test]
fn merge_keeps_the_number_of_an_unknown_variant() {
    fn assert_kept<const FALLBACK: u8>() {
        let lines = list(200, |id| json!({"id": id, "state": id % 9}));
        assert!(assert_keeps::<Counted<Vec<Line<Status<FALLBACK>>>>>(&lines, &lines) < 40);
        for number in [0, 3, 7, 113] {
            let line = |id, state| json!({"id": id, "state": state});
            assert_stores::<Line<Status<FALLBACK>>>(&line(1, number), |line| line.id = 2, &line(2, number));
            assert_stores::<Line<Status<FALLBACK>>>(&line(1, number), |line| line.state.0 = 2, &line(1, 2));
            assert_stores::<Flat<Line<Status<FALLBACK>>>>(&line(1, number), |line| line.inner.id = 2, &line(2, number));
        }
        assert_stores::<Vec<Status<FALLBACK>>>(&json!([7, 2]), |list| list.push(Status(2)), &json!([7, 2, 2]));
        let by_name = map(100, |id| json!(id));
        assert_keeps::<HashMap<String, Status<FALLBACK>>>(&by_name, &by_name);
    }
    assert_kept::<0>();
    assert_kept::<1>();
    assert_kept::<4>();
    assert_kept::<255>();
}

#[test]
fn merge_keeps_unknown_flags_and_a_variant_with_data() {
    #[derive(Serialize, Deserialize)]
    #[serde(from = "u8")]
    struct Flags(u8);
    impl From<u8> for Flags {
        fn from(bits: u8) -> Self {
            Self(bits & 0b11)
        }
    }
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Value")]
    struct Lenient(Option<u64>);
    impl From<Value> for Lenient {
        fn from(value: Value) -> Self {
            Self(value.as_u64())
        }
    }
    let stored = json!([0b1001, {"Crypto": {"coins": 1}}]);
    assert_keeps::<(Flags, Lenient)>(&stored, &stored);
}

#[test]
fn merge_stores_a_migration_and_keeps_the_fallbacks_beside_it() {
    #[derive(Serialize, Deserialize)]
    struct Order {
        version: u8,
        price: String,
        status: Status<0>,
        plan: Plan,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Order")]
    struct Migrated(Order);
    impl From<Order> for Migrated {
        fn from(order: Order) -> Self {
            let price = if order.version == 1 && !order.price.is_empty() { order.price + "00" } else { order.price };
            Self(Order { version: 2, price, ..order })
        }
    }
    let order = |version, price| json!({"version": version, "price": price, "status": 7, "plan": "Team"});
    assert_keeps::<Migrated>(&order(1, "5"), &order(2, "500"));
    assert_keeps::<Migrated>(&order(1, ""), &order(2, ""));
}

#[test]
fn merge_fails_for_the_fallback_in_a_changed_item() {
    let lines = |id, state| json!([{"id": id, "state": state}]);
    let parts = ["store a fallback for `items[].state`", "`Replace`"];
    assert_fails::<Vec<Line<Status<0>>>>(&lines(1, json!(7)), |lines| lines[0].id = 2, parts);
    assert_fails::<Vec<Line<Plan>>>(&lines(1, json!("secret")), |lines| lines[0].id = 2, parts);
    assert_stores::<Vec<Line<Status<0>>>>(&lines(1, json!(7)), |lines| lines[0].state.0 = 2, &lines(1, json!(2)));
    assert_stores::<Vec<Line<Plan>>>(&lines(1, json!("Team")), |lines| lines[0].state = Plan::Pro, &lines(1, json!("Pro")));
    // Another form of a value is no fallback.
    let [stored, expected] = [(1, "0::1"), (2, "::1")].map(|(id, address)| lines(id, json!(address)));
    let outcome = update::<Vec<Line<std::net::IpAddr>>>(ValueFormat::BareJson, &stored, |lines| lines[0].id = 2);
    assert_eq!(outcome.items, Some(expected));
    assert_stores::<Vec<Line<f64>>>(&lines(1, json!(3)), |lines| lines[0].id = 2, &lines(2, json!(3.0)));
}

#[test]
fn merge_keeps_the_items_that_a_reader_leaves_out_or_fails() {
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Vec<String>")]
    struct Rights(Vec<String>);
    impl From<Vec<String>> for Rights {
        fn from(names: Vec<String>) -> Self {
            Self(names.into_iter().filter(|name| name != "secret").collect())
        }
    }
    let stored = json!(["read", "secret"]);
    assert_keeps::<Rights>(&stored, &stored);
    assert_fails::<Rights>(&stored, |rights| rights.0.push("write".into()), ["the items of `items`", "keep all items"]);
    assert_stores::<std::collections::BTreeSet<u8>>(&json!([1, 1, 2]), |set| _ = set.insert(3), &json!([1, 2, 3]));
}

#[test]
fn merge_fails_for_the_unknown_field_of_a_record_that_moves() {
    type Records = BTreeMap<String, Record>;
    #[derive(Serialize, Deserialize)]
    struct Jobs<T> {
        open: T,
        done: T,
    }
    let rename: fn(&mut Records) = |records| {
        let (_, record) = records.pop_first().unwrap();
        records.insert("z".into(), record);
    };
    let record = |id| json!({"id": id, "added": "secret"});
    assert_fails(&map(2, record), rename, ["`items.*.added`", "moves to another place"]);
    let lists = json!({"open": [record(1)], "done": []});
    assert_fails::<Jobs<Vec<Record>>>(&lists, |jobs| jobs.done.append(&mut jobs.open), ["`items.open[].added`", "moves"]);
    let fields = json!({"open": record(1), "done": null});
    assert_fails::<Jobs<Option<Record>>>(&fields, |jobs| jobs.done = jobs.open.take(), ["`items.open.added`", "moves"]);

    assert_stores(&json!({"a": {"number": 1}}), rename, &json!({"z": {"id": 1}}));
    let replace: fn(&mut Records) = |records| *records = [("z".into(), Record::default())].into();
    assert_stores(&json!({"a": record(1)}), replace, &json!({"z": {"id": 0}}));
    let remove: fn(&mut Records) = |records| _ = records.pop_first();
    assert_stores(&json!({"a": record(1), "b": record(1)}), remove, &json!({"b": record(1)}));
}

#[test]
fn merge_keeps_the_classes_of_python_or_fails() {
    #[derive(Serialize, Deserialize)]
    struct Sale {
        price: String,
        size: Vec<u8>,
        note: String,
    }
    let sale = |size: &[u8], note: &[u8]| {
        let start =
            b"\xd8\x1b\x85\x66python\x01\xe0\xd8\x1d\x00\xa3\x65price\xd8\x1b\x82\x6fdecimal.Decimal\x631.5\x64size\xd8\x1b";
        [start, &[0x81 + u8::try_from(size.len()).unwrap()][..], b"\x6ebuiltins.tuple", size, b"\x64note\x61", note].concat()
    };
    let stored = sale(&[1, 2], b"a");
    let update = |change: fn(&mut Sale)| {
        let (mut value, original) = ValueFormat::Cbor.read_original::<Sale>(&stored).unwrap();
        change(&mut value);
        ValueFormat::Cbor.write_update(&value, original).map_err(|why| why.to_string())
    };
    assert_eq!(update(|sale| sale.size[0] = 3), Ok(sale(&[3, 2], b"a")));
    assert_eq!(update(|sale| sale.size.push(3)), Ok(sale(&[1, 2, 3], b"a")));
    assert_eq!(update(|sale| sale.note = "b".into()), Ok(sale(&[1, 2], b"b")));
    let error = update(|sale| sale.price = "2.5".into()).unwrap_err();
    assert!(error.contains("classes of Python") && error.contains("`price`"), "{error}");
}
