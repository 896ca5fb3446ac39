//! Typed values of all of serde's shapes, through each built-in serializer.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ciborium::Value;
use futures_util::FutureExt as _;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::de::{self, DeserializeOwned};
use serde::ser::{SerializeMap as _, SerializeStruct as _};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{hex, item};
use crate::cbor::{ValueFormat, check, from_json, from_slice, to_json, to_vec};
use crate::stage::Serializer;
use crate::stage::builtin::{CborStage, JsonStage, PostcardStage};

mod golden;

const SERIALIZERS: [(ValueFormat, &dyn Serializer); 4] = [
    (ValueFormat::Cbor, &CborStage),
    (ValueFormat::Cbor, &PostcardStage),
    (ValueFormat::Json, &JsonStage),
    (ValueFormat::BareJson, &JsonStage),
];

const IP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

trait Data: Serialize + DeserializeOwned + PartialEq + Debug + Clone {}
impl<T: Serialize + DeserializeOwned + PartialEq + Debug + Clone> Data for T {}

/// Text or bytes, like a UUID. It reads only the form for which the format asks, and without an owned string, like a URL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Id(String);

impl Serialize for Id {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() { to.serialize_str(&self.0) } else { to.serialize_bytes(self.0.as_bytes()) }
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Visitor {
            text: bool,
        }
        impl de::Visitor<'_> for Visitor {
            type Value = Id;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("an id")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Id, E> {
                if self.text { Ok(Id(text.to_owned())) } else { Err(E::custom("text")) }
            }
            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Id, E> {
                if self.text { Err(E::custom("bytes")) } else { String::from_utf8(bytes.to_vec()).map(Id).map_err(E::custom) }
            }
        }
        let text = from.is_human_readable();
        if text { from.deserialize_str(Visitor { text }) } else { from.deserialize_bytes(Visitor { text }) }
    }
}

macro_rules! data {
    ($($item:item)*) => {$(#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)] $item)*};
}

data! {
    struct Unit;
    struct Newtype<T>(T);
    struct Plain<T> { field: T }
    struct Flat<T, F> { own: T, #[serde(flatten)] rest: F, last: T }
    #[serde(tag = "type")]
    struct Named<T> { field: T }
    enum External<T> { Unit, Newtype(T), Tuple(T, u8), Struct { field: T } }
    #[serde(tag = "type", content = "content")]
    enum Adjacent<T> { Unit, Newtype(T), Tuple(T, u8), Struct { field: T } }
    #[serde(tag = "type")]
    enum Internal<T> { Unit, Plain(Plain<T>), Map(BTreeMap<String, T>), Struct { field: T }, Flat { own: T, #[serde(flatten)] rest: Plain<T> } }
    #[serde(untagged)]
    enum Untagged<T> { Struct { field: T }, Newtype(T) }

    /// Any nesting of the shapes that name themselves.
    enum Shape {
        Scalars(bool, i64, u64, f32, f64, char, (), Unit),
        Text(String),
        Id(Id),
        Addresses(IpAddr, Ipv4Addr, SocketAddr),
        Optional(Option<Newtype<Option<Inner>>>),
        List(Vec<Shape>),
        Map(BTreeMap<Id, Shape>),
        Named(Named<Inner>),
        External(External<Inner>),
        Adjacent(Adjacent<Inner>),
        Internal(Internal<Inner>),
        FlatStruct(Flat<Inner, Plain<Inner>>),
        FlatMap(Flat<IpAddr, BTreeMap<String, Inner>>),
        FlatExternal(Flat<IpAddr, External<Inner>>),
        FlatOptional(Flat<u8, Option<Plain<Inner>>>),
        BesideFlat(Flat<Inner, Plain<u8>>),
        FlatInternal(Flat<IpAddr, Internal<Inner>>),
    }
}

type Inner = Box<Shape>;

fn flat<T: Clone, F>(own: T, rest: F) -> Flat<T, F> {
    Flat { own: own.clone(), rest, last: own }
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![8 => ".{0,8}", 1 => (4090..4200_usize).prop_map(|length| "n".repeat(length))]
}

fn shape() -> impl Strategy<Value = Shape> {
    shape_of(0..25)
}

/// A shape whose layers are of these kinds of [`wrap`].
fn shape_of(kinds: impl Strategy<Value = i32>) -> impl Strategy<Value = Shape> {
    let leaf = prop_oneof![
        any::<(bool, i64, u64, i16, f64, char)>().prop_map(|all| Shape::Scalars(
            all.0,
            all.1,
            all.2,
            f32::from(all.3) / 10.0,
            all.4,
            all.5,
            (),
            Unit
        )),
        text().prop_map(Shape::Text),
        text().prop_map(|text| Shape::Id(Id(text))),
        any::<(IpAddr, Ipv4Addr, u16)>().prop_map(|(ip, v4, port)| Shape::Addresses(ip, v4, (ip, port).into())),
    ];
    (leaf, vec((kinds, text()), 0..5)).prop_map(|(leaf, layers)| layers.into_iter().fold(leaf, wrap))
}

fn wrap(shape: Shape, (kind, key): (i32, String)) -> Shape {
    let (field, key) = (Box::new(shape), format!("key {key}"));
    match kind {
        0 => Shape::Optional(Some(Newtype(Some(field)))),
        1 => Shape::List(vec![*field, Shape::Optional(None), Shape::Id(Id(key))]),
        2 => Shape::Map([(Id(key), *field)].into()),
        3 => Shape::Named(Named { field }),
        4 => Shape::External(External::Unit),
        5 => Shape::External(External::Newtype(field)),
        6 => Shape::External(External::Tuple(field, 1)),
        7 => Shape::External(External::Struct { field }),
        8 => Shape::Adjacent(Adjacent::Unit),
        9 => Shape::Adjacent(Adjacent::Newtype(field)),
        10 => Shape::Adjacent(Adjacent::Tuple(field, 1)),
        11 => Shape::Adjacent(Adjacent::Struct { field }),
        12 => Shape::Internal(Internal::Unit),
        13 => Shape::Internal(Internal::Plain(Plain { field })),
        14 => Shape::Internal(Internal::Map([(key, field)].into())),
        15 => Shape::Internal(Internal::Struct { field }),
        16 => Shape::Internal(Internal::Flat { own: field.clone(), rest: Plain { field } }),
        17 => Shape::FlatStruct(flat(field.clone(), Plain { field })),
        18 => Shape::FlatMap(flat(IP, [(key, field)].into())),
        19 => Shape::FlatExternal(flat(IP, External::Newtype(field))),
        20 => Shape::FlatExternal(flat(IP, External::Tuple(field, 1))),
        21 => Shape::FlatExternal(flat(IP, External::Struct { field })),
        22 => Shape::FlatInternal(flat(IP, Internal::Struct { field })),
        23 => Shape::BesideFlat(flat(field, Plain { field: 1 })),
        _ => Shape::FlatOptional(flat(1, Some(Plain { field }))),
    }
}

/// The value that a reader gets; `None` if the write is refused.
fn stored<T: DeserializeOwned>((format, stage): (ValueFormat, &dyn Serializer), written: Vec<u8>) -> Option<T> {
    check(&written).ok()?;
    let bytes = stage.serialize(written.into()).now_or_never().unwrap().ok()?;
    Some(format.read(&stage.deserialize(bytes).now_or_never().unwrap().unwrap()).unwrap())
}

/// Which of the serializers accept a value. Those that do have to read it back.
fn accepted<T: Data>(value: &T) -> [bool; 4] {
    SERIALIZERS.map(|serializer| {
        let read = serializer.0.write(value).ok().and_then(|written| stored::<T>(serializer, written));
        read.inspect(|read| assert_eq!(read, value, "{serializer:?}")).is_some()
    })
}

const ALL: [bool; 4] = [true; 4];
const NOT_JSON: [bool; 4] = [true, true, false, false];

fn by_ciborium<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    ciborium::from_reader(bytes).ok()
}

fn assert_like_serde_json<T: Data>(value: &T) {
    let json = serde_json::to_string(value).unwrap();
    assert_eq!(String::from_utf8(to_json(&ValueFormat::BareJson.write(value).unwrap()).unwrap()).unwrap(), json);
    // Guests read like this.
    assert_eq!(&from_slice::<T>(&from_json(json.as_bytes()).unwrap()).unwrap(), value);
}

proptest! {
    #[test]
    fn shapes_are_read_back_by_every_serializer(value in shape()) {
        prop_assert_eq!(accepted(&value), ALL);
    }

    #[test]
    fn shapes_in_bare_json_are_those_of_serde_json(value in shape()) {
        assert_like_serde_json(&value);
    }

    /// Without a flattened `Option`, which ciborium reads as `None` if it has a type with two forms.
    #[test]
    fn shapes_are_shared_with_releases_that_use_ciborium(value in shape_of(0..24)) {
        let old = to_vec(&value).unwrap();
        if by_ciborium::<Shape>(&old).is_some() {
            prop_assert_eq!(&from_slice::<Shape>(&old).unwrap(), &value);
            prop_assert_eq!(&ValueFormat::BareJson.read::<Shape>(&old).unwrap(), &value);
            prop_assert_eq!(&ValueFormat::Cbor.write_whole(&value).unwrap(), &old);
            if to_json(&old).is_ok() {
                prop_assert_eq!(ValueFormat::Json.write_whole(&value).unwrap(), old);
            }
        }
    }

    #[test]
    fn shapes_without_flatten_or_an_inner_tag_are_written_as_by_ciborium(value in shape_of(prop_oneof![0..3, 4..12])) {
        let old = to_vec(&value).unwrap();
        prop_assert_eq!(&ValueFormat::Cbor.write(&value).unwrap(), &old);
        if to_json(&old).is_ok() {
            prop_assert_eq!(ValueFormat::Json.write(&value).unwrap(), old);
        }
    }

    #[test]
    fn computed_shapes_are_read_back(value in shape()) {
        for serializer in SERIALIZERS {
            prop_assert_eq!(stored(serializer, serializer.0.write_whole(&value).unwrap()), Some(value.clone()));
        }
    }

    #[test]
    fn computed_shapes_are_read_back_from_untagged_enums(field in shape()) {
        let value = [Untagged::Newtype(field.clone()), Untagged::Struct { field }];
        for serializer in SERIALIZERS {
            prop_assert_eq!(stored(serializer, serializer.0.write_whole(&value).unwrap()), Some(value.clone()));
        }
    }

    #[test]
    fn addresses_are_read_back_from_untagged_enums(ip: IpAddr, port: u16, numbers: [u8; 4]) {
        let value = (ip, Untagged::Newtype(ip), Untagged::Struct { field: (SocketAddr::from((ip, port)), numbers) });
        prop_assert_eq!(accepted(&value), ALL);
    }

    #[test]
    fn map_keys_need_not_be_text(
        numbers in btree_map(any::<i128>(), btree_map(any::<u8>(), any::<bool>(), 1..3), 1..3),
        others in btree_map(any::<bool>(), btree_map(any::<IpAddr>(), any::<char>(), 0..3), 0..3),
    ) {
        let small = numbers.values().next().unwrap().clone();
        prop_assert_eq!(accepted(&BTreeMap::from([(small.clone(), 1)])), NOT_JSON);
        prop_assert_eq!(accepted(&flat(1, small.clone())), ALL);
        prop_assert_eq!(accepted(&Internal::Struct { field: small }), NOT_JSON);
        let value = (numbers, others);
        prop_assert_eq!(accepted(&value), ALL);
        assert_like_serde_json(&value);
    }

    #[test]
    fn wide_integers_are_exact_or_refused(signed: i128, unsigned: u128, shift in 0..128) {
        let value = (signed >> shift, unsigned >> shift);
        let narrow = (i128::from(i64::MIN)..=u64::MAX.into()).contains(&value.0) && u64::try_from(value.1).is_ok();
        prop_assert_eq!(accepted(&value), if narrow { ALL } else { NOT_JSON });
        prop_assert_eq!(ValueFormat::Cbor.write(&value).unwrap(), to_vec(&value).unwrap());
    }

    #[test]
    fn items_are_read_and_written_as_by_ciborium(item in item(), style: Vec<u8>) {
        let bytes = item.encode(&style);
        if let Some(old) = by_ciborium::<Value>(&bytes) {
            let new = from_slice::<Value>(&bytes).unwrap();
            prop_assert_eq!(ValueFormat::Cbor.write(&new).unwrap(), to_vec(&old).unwrap());
        }
    }

    #[test]
    fn damaged_shapes_cause_no_panic(value in shape(), at: prop::sample::Index, byte: u8) {
        let mut bytes = ValueFormat::Cbor.write(&value).unwrap();
        prop_assert!(from_slice::<Shape>(&bytes[..at.index(bytes.len())]).is_err());
        *at.get_mut(&mut bytes) = byte;
        let _ = (from_slice::<Shape>(&bytes), from_slice::<Value>(&bytes));
    }
}

#[test]
fn golden_bytes_of_content_and_old_entries_stay_valid() {
    let value = (flat(1.5_f32, Plain { field: IP }), Id("a".into()), 1_u128 << 64);
    let golden = hex("83 bf 636f776e f93e00 656669656c64 a1625634 8418c0000201 646c617374 f93e00 ff 4161 c249010000000000000000");
    assert_eq!(to_vec(&value).unwrap(), golden);
    assert_eq!(from_slice(&golden), Ok(value));
}

#[test]
fn bytes_do_not_depend_on_the_code_that_calls_the_serializer() {
    struct Tagged;
    impl Serialize for Tagged {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            let mut fields = to.serialize_struct("Internal", 2)?;
            fields.serialize_field("type", "Struct")?;
            fields.serialize_field("field", &IP)?;
            fields.end()
        }
    }
    struct Flattened;
    impl Serialize for Flattened {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            let mut entries = to.serialize_map(None)?;
            ["own", "field", "last"].into_iter().try_for_each(|key| entries.serialize_entry(key, &IP))?;
            entries.end()
        }
    }
    assert_eq!(ValueFormat::Cbor.write(&Tagged), ValueFormat::Cbor.write(&Internal::Struct { field: IP }));
    assert_eq!(ValueFormat::Cbor.write(&Flattened), ValueFormat::Cbor.write(&flat(IP, Plain { field: IP })));
}

/// A time that is stored as milliseconds, and shown as seconds: as a number, or else in an array.
#[derive(Debug, Clone, PartialEq)]
struct Seconds<const IN_ARRAY: bool>(u32);

impl<const IN_ARRAY: bool> Serialize for Seconds<IN_ARRAY> {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match (to.is_human_readable(), IN_ARRAY) {
            (false, _) => (self.0 * 1000).serialize(to),
            (true, false) => self.0.serialize(to),
            (true, true) => [self.0].serialize(to),
        }
    }
}

impl<'de, const IN_ARRAY: bool> Deserialize<'de> for Seconds<IN_ARRAY> {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(match (from.is_human_readable(), IN_ARRAY) {
            (false, _) => u32::deserialize(from)? / 1000,
            (true, false) => u32::deserialize(from)?,
            (true, true) => <[u32; 1]>::deserialize(from)?[0],
        }))
    }
}

fn assert_computed<T: Data>(serializers: &[(ValueFormat, &dyn Serializer)], value: &T) {
    for &serializer in serializers {
        assert_eq!(stored::<T>(serializer, serializer.0.write_whole(value).unwrap()).as_ref(), Some(value));
    }
}

#[test]
fn readable_form_that_is_no_text_is_read_back_beside_a_flattened_field() {
    assert_eq!(accepted(&(IP, flat(Seconds::<true>(7), Plain { field: Seconds::<true>(8) }))), ALL);
}

#[test]
fn forms_that_look_alike_are_refused_unless_the_value_is_computed() {
    fn assert_only_computed<T: Data>(value: &T) {
        assert_eq!(accepted(value), [false, false, false, true]);
        let error = ValueFormat::Cbor.write(value).unwrap_err();
        assert!(error.to_string().contains("cannot be told apart"), "{error}");
        assert_computed(&SERIALIZERS, value);
    }
    let time = || Seconds::<false>(7);
    assert_eq!(accepted(&(time(), flat(1, Plain { field: 1 }))), ALL);
    assert_only_computed(&flat(time(), Plain { field: 1 }));
    assert_only_computed(&flat(1, Plain { field: time() }));
    assert_only_computed(&(time(), Internal::Struct { field: IP }));
}

#[test]
fn wide_integers_and_number_keys_are_read_back_beside_a_flattened_field() {
    let wide = flat(u128::MAX, Plain { field: 1 });
    assert_eq!(accepted(&wide), NOT_JSON);
    assert_computed(&SERIALIZERS[..2], &wide);
    let numbered = flat(BTreeMap::from([(1, 2)]), Plain { field: 1 });
    assert_eq!(accepted(&numbered), ALL);
    assert_computed(&SERIALIZERS, &numbered);
}

#[test]
fn wide_integer_in_a_flattened_field_is_an_error_for_its_reader() {
    let value = flat(1, Some(Plain { field: u128::MAX }));
    assert!(from_slice::<Flat<u8, Option<Plain<u128>>>>(&ValueFormat::Cbor.write(&value).unwrap()).is_err());
    assert!(ValueFormat::Cbor.write_whole(&value).is_err());
}

#[test]
fn number_keys_in_a_flattened_option_are_read_back() {
    let value = flat(BTreeMap::from([("1".to_owned(), 1)]), Some(Plain { field: BTreeMap::from([(1, 2), (-3, 4)]) }));
    assert_eq!(accepted(&value), ALL);
    assert_computed(&SERIALIZERS, &value);
    assert_eq!(accepted(&(vec![value; 2], Untagged::Newtype(BTreeMap::from([("1".to_owned(), 1)])))), ALL);
    assert_eq!(accepted(&flat(1, Some(BTreeMap::from([(1, 2)])))), ALL);
    assert_eq!(accepted(&flat(1, Some(Plain { field: BTreeMap::from([("1".to_owned(), 2)]) }))), ALL);
}

#[test]
fn texts_like_numbers_stay_texts_for_an_untagged_key_of_a_flattened_map() {
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Id {
        Number(u64),
        Name(String),
    }
    assert_eq!(accepted(&flat(1, BTreeMap::from(["7", "007", "+7"].map(|name| (Id::Name(name.to_owned()), 1))))), ALL);
}

#[test]
fn number_keys_beside_texts_like_them_in_a_flattened_option_are_an_error_under_json() {
    type Keys = (BTreeMap<u8, u8>, BTreeMap<String, u8>);
    let field: Keys = ([(1, 2)].into(), [("3".to_owned(), 4)].into());
    for format in [ValueFormat::Json, ValueFormat::BareJson] {
        let written = format.write(&flat(1, Some(Plain { field: field.clone() }))).unwrap();
        let error = format.read::<Flat<u8, Option<Plain<Keys>>>>(&written).unwrap_err();
        assert!(error.to_string().contains("use text keys"), "{error}");
    }
}

#[test]
fn address_in_an_untagged_enum_leaves_other_items_as_they_are() {
    let value = (serde_json::json!({ "V4": [192, 0, 2, 1] }), Untagged::Newtype(IP));
    assert_eq!(accepted(&value), ALL);
}

#[test]
fn value_with_both_forms_is_read_by_a_plain_type() {
    let written = ValueFormat::Cbor.write(&flat(IP, Plain { field: IP })).unwrap();
    assert_eq!(from_slice::<BTreeMap<String, IpAddr>>(&written).unwrap().into_values().collect::<Vec<_>>(), [IP; 3]);
}

#[test]
fn values_that_cannot_be_read_back_are_refused() {
    assert_eq!(accepted(&f64::INFINITY), NOT_JSON);
    assert_eq!(accepted(&Internal::Struct { field: u128::MAX }), [false; 4]);
    for (format, _) in SERIALIZERS {
        let error = format.write_whole(&Untagged::Newtype(1_u128)).unwrap_err();
        assert!(error.to_string().contains("cannot be read back"), "{error}");
    }
}

#[test]
fn deep_values_are_read_back_or_refused() {
    let nested = |depth| (0..depth).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
    assert_eq!([127, 128, 129, 1000].map(|depth| accepted(&nested(depth))), [ALL, NOT_JSON, [false; 4], [false; 4]]);
    for opening in [0x81, 0x9f, 0xa1, 0xc1] {
        assert!(from_slice::<Value>(&vec![opening; 100_000]).is_err());
    }
}

#[test]
fn nested_none_is_read_as_with_serde_json() {
    for serializer in SERIALIZERS {
        let written = serializer.0.write(&[None, Some(None), Some(Some(1))]).unwrap();
        assert_eq!(stored(serializer, written), Some([None, None, Some(Some(1))]));
    }
}

#[test]
fn values_of_another_type_are_not_misread() {
    assert!(from_slice::<((u8, u8), u8)>(&to_vec(&((1, 2, 3), 4)).unwrap()).is_err());
    assert!(from_slice::<Plain<u8>>(&to_vec(&BTreeMap::from([(0, 1)])).unwrap()).is_err());
    assert!(from_slice::<Plain<u8>>(&to_vec(&Plain { field: "1" }).unwrap()).is_err());
    let error = from_slice::<(IpAddr, Plain<u8>)>(&from_json(br#"["::1",{}]"#).unwrap()).unwrap_err();
    assert!(error.to_string().contains("missing field"), "{error}");
}

#[test]
fn whole_numbers_of_other_programs_are_floats_too() {
    assert_eq!(from_slice(&from_json(b"[2,-2]").unwrap()), Ok((2.0_f64, -2.0_f32)));
}

#[test]
fn raw_json_is_read_back() {
    let value = Plain { field: RawValue::from_string("[1,{}]".into()).unwrap() };
    for serializer in SERIALIZERS {
        let read: Plain<Box<RawValue>> = stored(serializer, serializer.0.write(&value).unwrap()).unwrap();
        assert_eq!(read.field.get(), "[1,{}]");
    }
    assert_eq!(to_json(&ValueFormat::BareJson.write(&value).unwrap()).unwrap(), br#"{"field":[1,{}]}"#);
}

#[test]
fn computed_untagged_enum_keeps_its_variant() {
    data! {
        #[serde(untagged)]
        enum Peer { Full { port: u8, address: IpAddr }, Short { port: u8 } }
    }
    let value = Peer::Full { port: 1, address: IP };
    for serializer in SERIALIZERS {
        assert_eq!(stored(serializer, serializer.0.write_whole(&value).unwrap()), Some(value.clone()));
    }
}

#[test]
fn computed_value_that_would_come_back_changed_is_refused() {
    data! {
        #[serde(untagged)]
        enum Peer { Short { port: u8 }, Full { port: u8, name: String } }
        struct Paid { order: u8 }
        struct Refunded { order: u8 }
        #[serde(untagged)]
        enum Payment { Paid(Paid), Refunded(Refunded) }
        struct Sum { #[serde(skip_deserializing)] total: u8 }
    }
    for (format, _) in SERIALIZERS {
        for (written, expected) in [
            (format.write_whole(&Peer::Full { port: 1, name: "secret".into() }), "`.name` is lost"),
            (format.write_whole(&Payment::Refunded(Refunded { order: 7 })), "another variant"),
            (format.write_whole(&Some(None::<u8>)), "another variant"),
            (format.write_whole(&Sum { total: 7 }), "`.total` is changed"),
        ] {
            let error = written.unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("secret"), "{error}");
        }
    }
    assert_computed(&SERIALIZERS, &(Peer::Short { port: 1 }, Payment::Paid(Paid { order: 7 }), Some(Some(1)), Sum { total: 0 }));
}

#[test]
fn error_of_a_reader_shows_no_stored_value() {
    fn error<T: DeserializeOwned + Debug>(value: &impl Serialize) -> String {
        from_slice::<T>(&to_vec(value).unwrap()).unwrap_err().to_string()
    }
    /// It has the message of `serde_repr`.
    #[derive(Debug, Deserialize)]
    #[serde(try_from = "u32")]
    struct Numeric;
    impl TryFrom<u32> for Numeric {
        type Error = String;

        fn try_from(number: u32) -> Result<Self, String> {
            Err(format!("invalid value: {number}, expected 1 or 2"))
        }
    }
    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Closed {}
    for error in [
        error::<String>(&4711),
        error::<u8>(&4711),
        error::<u64>(&-4711),
        error::<u64>(&4711.5),
        error::<bool>(&4711),
        error::<bool>(&(4711 * 10_u128.pow(30))),
        error::<Numeric>(&4711),
        error::<External<u8>>(&"4711"),
        error::<Closed>(&BTreeMap::from([("4711", 1)])),
        error::<Flat<u8, Plain<u8>>>(&flat(1, Plain { field: 4711 })),
        error::<Internal<u8>>(&Internal::Struct { field: "4711" }),
    ] {
        assert!(error.contains("expected") && !error.contains("4711"), "{error}");
    }
}
