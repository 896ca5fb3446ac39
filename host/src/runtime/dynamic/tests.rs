#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::prelude::*;
use serde_json::json;

use self::values::{Large, as_value};
use super::reader::{Argument, VALUE_BYTES};
use super::types::ValueType as T;
use super::writer::Json;
use super::*;

mod canonical_abi;
mod values;

fn names(names: &[&str]) -> types::Labels {
    names.iter().copied().collect()
}

/// Reads `{"it": JSON}` within this many bytes.
fn read_within(ty: &T, json: &str, mut left: usize) -> Result<Argument, Misfit> {
    let (names, types) = (names(&["it"]), std::slice::from_ref(ty));
    let mut allow = |bytes| left.checked_sub(bytes).map(|rest| left = rest).is_some();
    reader::read(format!(r#"{{"it": {json}}}"#).as_bytes(), &names, types, &mut allow).map(|values| values.into_vec().remove(0))
}

fn read(ty: &T, json: &str) -> Result<Val, Misfit> {
    read_within(ty, json, usize::MAX).map(|argument| as_value(ty, &argument, Large::AsNumbers))
}

fn written(value: &Val) -> String {
    serde_json::to_string(&Json(Some(value), None)).unwrap()
}

/// The JSON of a response, except that a whole float has no fraction.
fn written_with_strings(value: &Val, ty: &T) -> String {
    written(&as_value(ty, &read_within(ty, &written(value), usize::MAX).unwrap(), Large::AsStrings))
}

fn value_type() -> impl Strategy<Value = T> {
    let simple = (0..16_usize).prop_map(|kind| {
        let numbers = [T::S8, T::U8, T::S16, T::U16, T::S32, T::U32, T::S64, T::U64, T::F32, T::F64];
        let others = [T::Bool, T::Char, T::String, T::Bytes, T::Enum(names(&["a", "nan"])), T::Flags(names(&["a", "b"]))];
        numbers.into_iter().chain(others).nth(kind).unwrap()
    });
    simple.prop_recursive(4, 24, 2, |part| {
        (0..8, part.clone(), part).prop_map(|(kind, one, other)| match kind {
            0 if one != T::U8 => T::List(Box::new(one)),
            1 => T::Tuple(vec![one, other]),
            2 => T::Record(names(&["some", "ok"]), vec![one, other]),
            3 => T::Variant(names(&["none", "some", "ok"]), vec![None, Some(one), Some(other)]),
            4 => T::Result(Box::new([Some(one), Some(other)])),
            5 => T::Result(Box::new([None, Some(one)])),
            _ => T::Option(Box::new(one)),
        })
    })
}

#[allow(clippy::cast_possible_truncation, reason = "any bits will do")]
fn value_of(ty: &T, random: &mut impl FnMut() -> u64) -> Val {
    let bits = random();
    let (signed, at) = (bits.cast_signed(), |count: usize| (bits % count as u64) as usize);
    let mut payload = |ty: Option<&T>| ty.map(|ty| Box::new(value_of(ty, random)));
    match ty {
        T::Bool => Val::Bool(at(2) == 0),
        T::S8 => Val::S8(signed as i8),
        T::U8 => Val::U8(bits as u8),
        T::S16 => Val::S16(signed as i16),
        T::U16 => Val::U16(bits as u16),
        T::S32 => Val::S32(signed as i32),
        T::U32 => Val::U32(bits as u32),
        T::S64 => Val::S64(signed),
        T::U64 => Val::U64(bits),
        T::F32 => Val::Float32([f32::from_bits(bits as u32), f32::NEG_INFINITY, -0.0, 7.038_531e-26, f32::MAX][at(5)]),
        T::F64 => Val::Float64([f64::from_bits(bits), f64::NAN, f64::INFINITY, 1e20, 3.0][at(5)]),
        T::Char => Val::Char(char::from_u32(at(0x11_0000) as u32).unwrap_or('"')),
        T::String => Val::String(["", "nan", "\0\"\\\u{1f411}", "17", "é"][at(5)].to_owned()),
        T::Bytes => Val::List(bits.to_be_bytes().into_iter().take(at(9)).map(Val::U8).collect()),
        T::List(ty) => Val::List((0..at(3)).map(|_| value_of(ty, random)).collect()),
        T::Tuple(types) => Val::Tuple(types.iter().map(|ty| value_of(ty, random)).collect()),
        T::Record(names, types) => Val::Record(names.iter().cloned().zip(types.iter().map(|ty| value_of(ty, random))).collect()),
        T::Variant(names, types) => Val::Variant(names[at(names.len())].clone(), payload(types[at(names.len())].as_ref())),
        T::Enum(names) => Val::Enum(names[at(names.len())].clone()),
        T::Flags(names) => Val::Flags(names[at(names.len() + 1)..].to_vec()),
        T::Option(ty) => Val::Option(payload((at(3) > 0).then_some(&**ty))),
        T::Result(types) if at(2) == 0 => Val::Result(Ok(payload(types[0].as_ref()))),
        T::Result(types) => Val::Result(Err(payload(types[1].as_ref()))),
    }
}

proptest! {
    #[test]
    fn value_comes_back_from_both_forms(ty in value_type(), seeds in prop::collection::vec(any::<u64>(), 50)) {
        let mut seeds = seeds.into_iter().cycle();
        let value = value_of(&ty, &mut || seeds.next().unwrap());
        for json in [written_with_strings(&value, &ty), written(&value)] {
            prop_assert_eq!(&read(&ty, &json).unwrap(), &value, "{}", json);
        }
    }
}

#[test]
fn value_in_a_response_has_strings_for_large_integers_and_bytes() {
    let ty = T::Tuple(vec![T::U64, T::S64, T::Bytes, T::Bytes, T::U32, T::F32, T::F64]);
    let bytes = |bytes: &[u8]| Val::List(bytes.iter().copied().map(Val::U8).collect());
    let value = Val::Tuple(vec![
        Val::U64(u64::MAX),
        Val::S64(-1),
        bytes(&[255, 254]),
        bytes(&[]),
        Val::U32(7),
        Val::Float32(0.1),
        Val::Float64(3.0),
    ]);
    assert_eq!(canonical_abi::response(&ty, &value), r#"["18446744073709551615","-1","//4=","",7,0.1,3.0]"#);
    assert_eq!(serde_json::to_string(&Json(Some(&value), Some(&ty))).unwrap(), canonical_abi::response(&ty, &value));
    assert_eq!(written(&value), "[18446744073709551615,-1,[255,254],[],7,0.1,3]");
}

#[test]
fn value_for_an_import_has_null_for_the_fields_that_its_build_lacks() {
    let record = T::Record(names(&["note", "count"]), vec![T::Option(Box::new(T::String)), T::U64]);
    let ty = T::Variant(names(&["none", "items"]), vec![None, Some(T::List(Box::new(record)))]);
    let items = Val::List(vec![Val::Record(vec![("count".to_owned(), Val::U64(7))])]);
    let value = Val::Variant("items".to_owned(), Some(Box::new(items)));
    assert_eq!(serde_json::to_string(&Json(Some(&value), Some(&ty))).unwrap(), r#"{"items":[{"note":null,"count":"7"}]}"#);
}

#[test]
fn number_that_would_change_is_refused() {
    for (ty, json) in [
        (T::U8, "256"),
        (T::U8, "-1"),
        (T::U32, "1.5"),
        (T::U64, "4503599627370497.5"),
        (T::U8, "1.00000000000000000001"),
        (T::S32, "-0.99999999999999999999"),
        (T::S64, "1e-400"),
        (T::U16, "15e-1"),
        (T::U16, "1e-99999999999999999999"),
        (T::U16, "[[1]]"),
        (T::U16, "null"),
        (T::Bytes, "[1.00000000000000000001]"),
        (T::Option(Box::new(T::U32)), "1.00000000000000000001"),
        (T::U32, r#""7""#),
        (T::U64, "18446744073709551616"),
        (T::U64, "9007199254740993.0"),
        (T::U64, r#""+7""#),
        (T::S64, r#""9223372036854775808""#),
        (T::F32, "3.4028235000000003e38"),
        (T::F64, r#""1.5""#),
    ] {
        assert!(read(&ty, json).unwrap_err().why.starts_with("expected a"), "{ty:?} {json}");
    }
    for (json, number) in [("2e3", 2000), ("2.000", 2), ("-1.50E+1", -15), ("1200e-2", 12), ("-0", 0), ("0.0e-400", 0)] {
        assert_eq!(read(&T::S64, json).unwrap(), Val::S64(number), "{json}");
    }
}

#[test]
fn misfit_has_its_path() {
    let item = T::Record(names(&["count", "note"]), vec![T::U8, T::Option(Box::new(T::Bytes))]);
    let ty = T::Variant(names(&["none", "items"]), vec![None, Some(T::List(Box::new(item)))]);
    for (json, path, why) in [
        (
            json!({"items": [{"count": 1}, {"count": "2"}]}).to_string(),
            "it.items[1].count",
            "expected a whole number from 0 to 255",
        ),
        (json!({"items": [{}]}).to_string(), "it.items[0].count", "it is missing"),
        (
            json!({"items": [{"cuont": 1}]}).to_string(),
            "it.items[0].cuont",
            r#"it is unknown; the names here are ["count", "note"]"#,
        ),
        (json!({"items": [{"count": 1, "note": [1, 256]}]}).to_string(), "it.items[0].note[1]", "expected a whole number"),
        (
            json!({"items": [{"count": 1, "note": "hello"}]}).to_string(),
            "it.items[0].note",
            "expected a string in standard base64",
        ),
        (r#"{"items": [{"count": 1, "count": 2}]}"#.to_owned(), "it.items[0].count", "it is there twice"),
        (r#"{"items": [], "none": null}"#.to_owned(), "it", "expected exactly one of the keys"),
        (r#""items""#.to_owned(), "it", "expected one of the cases"),
        (format!(r#"{{"items": {}"#, "[".repeat(100_000)), "it.items[0]", "expected an object"),
        (r#""none"} x"#.to_owned(), "", "the JSON is malformed"),
    ] {
        let misfit = read(&ty, &json).unwrap_err();
        assert!(misfit.path == path && misfit.why.starts_with(why), "{misfit:?}");
    }
}

#[test]
fn reader_asks_for_each_byte_and_each_value() {
    let (base64, array) = (format!("{:?}", "AAAA".repeat(1000)), format!("{:?}", [0; 3000]));
    for (ty, json, each) in [(T::Bytes, &base64, 1), (T::Bytes, &array, 1), (T::List(Box::new(T::S8)), &array, VALUE_BYTES)] {
        assert!(read_within(&ty, json, 3000 * each).unwrap_err().why.starts_with("it is too large"));
        read_within(&ty, json, 3000 * each + VALUE_BYTES).unwrap();
    }
}

#[test]
fn functions_have_short_names_unless_two_would_share_one() {
    let function =
        |interface: &str, name: &str| (Some(interface.to_owned()).filter(|it| !it.is_empty()), name.to_owned(), Vec::new());
    let functions = PluginFunction::named(vec![
        function("", "quote"),
        function("my:shop/stock@1.0.0", "quote"),
        function("my:shop/pricing@1.0.0", "quote"),
        function("my:cafe/pricing", "quote"),
        function("exports", "init"),
        function("wasi:cli/run@0.2.0", "run"),
    ]);
    let names: Vec<_> = functions.iter().map(|it| it.as_ref().map_or("", PluginFunction::name)).collect();
    assert_eq!(names, ["quote", "stock.quote", "my:shop/pricing.quote@1.0.0", "my:cafe/pricing.quote", "", ""]);
}
