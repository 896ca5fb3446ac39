//! The comparison of a value with what a serializer has read back.

use proptest::prelude::*;

use super::{hex, item};
use crate::cbor::{canonical, difference, from_json};

fn between(written: &str, read: &str) -> Option<String> {
    let [written, read] = [written, read].map(|json| from_json(json.as_bytes()).unwrap());
    difference(&written, &read).map(|found| found.to_string())
}

#[test]
fn difference_has_a_path_and_a_kind() {
    assert_eq!(between(r#"{"a": [1, {"b": 2, "c": 3}]}"#, r#"{"a": [1, {"c": 3, "b": 2}]}"#), None);
    for (written, read, expected) in [
        ("1", "2", "the value is changed"),
        ("1", "1.0", "the value is changed"),
        ("0.0", "-0.0", "the value is changed"),
        ("[]", "{}", "the value is changed"),
        (r#"{"a": null}"#, "{}", "`.a` is lost"),
        ("{}", r#"{"a": null}"#, "`.a` is added"),
        (r#"{"a": "text"}"#, r#"{"a": null}"#, "`.a` is changed"),
        (r#"{"a": [1, 2]}"#, r#"{"a": [1]}"#, "`.a[1]` is lost"),
        (r#"{"a": [1, 2]}"#, r#"{"a": [2, 1]}"#, "`.a[0]` is changed"),
        (r#"{"a": []}"#, r#"{"a": [0]}"#, "`.a` is changed"),
        (r#"[{}, {"größe": {}}]"#, r#"[{}, {"größe": {"b": 0}}]"#, "`[1].größe.b` is added"),
    ] {
        assert_eq!(between(written, read).as_deref(), Some(expected), "{written} and {read}");
    }
}

#[test]
fn difference_of_an_added_field_never_hides_a_worse_one() {
    let written = r#"{"a": {}, "b": 1, "c": 1, "d": 1}"#;
    assert_eq!(between(written, r#"{"a": {"x": 0}, "b": 2, "c": 2, "d": 1}"#).unwrap(), "`.b` is changed");
    assert_eq!(between(written, r#"{"a": {"x": 0}, "b": 2, "e": 1}"#).unwrap(), "`.c` is lost");
}

#[test]
fn difference_hides_keys_that_are_data() {
    for key in [
        "someone@example.com",
        "4111",
        "DE0012345678",
        "key_4eC39HqLyjWDarjtT1zd",
        "a b",
        "",
        "\\u001b[2J",
        "c0ffee00c0ffee00c0ffee00c0ffee00",
    ] {
        assert_eq!(
            between(&format!(r#"{{"{key}": {{"age": 1}}}}"#), &format!(r#"{{"{key}": {{}}}}"#)).unwrap(),
            "`.*.age` is lost"
        );
    }
}

#[test]
fn difference_sees_tags_and_malformed_bytes() {
    for (written, read) in [("c101", "01"), ("c1a0", "c2a0"), ("4161", "6161"), ("f6", "f7"), ("01", ""), ("01", "0101")] {
        assert_eq!(difference(&hex(written), &hex(read)).unwrap().to_string(), "the value is changed", "{written} and {read}");
    }
}

#[test]
fn difference_of_deep_values_ends_without_a_check() {
    let nested = |leaf| [vec![0x81; 5_000], vec![leaf]].concat();
    assert!(bellwether_cbor::difference(&nested(1), &nested(2)).is_some());
}

#[test]
fn loss_ignores_how_items_are_encoded() {
    let (written, read) = (hex("bf 7f61616162ff 1a00000001 6163 5f41014102ff ff"), hex("a2 6163 420102 626162 01"));
    assert_eq!(bellwether_cbor::loss(&written, &read), None);
}

proptest! {
    #[test]
    fn difference_exists_exactly_if_the_canonical_forms_differ(one in item(), other in item(), style in any::<Vec<u8>>()) {
        let (plain, styled, other) = (one.encode(&[]), one.encode(&style), other.encode(&style));
        prop_assert_eq!(difference(&plain, &styled), None);
        prop_assert_eq!(difference(&plain, &other).is_none(), canonical(&plain) == canonical(&other));
    }

    #[test]
    fn difference_finds_each_changed_byte_that_changes_the_value(one in item(), at: prop::sample::Index, byte: u8) {
        let (written, mut read) = (one.encode(&[]), one.encode(&[]));
        *at.get_mut(&mut read) = byte;
        prop_assert_eq!(difference(&written, &read).is_none(), written == read || canonical(&written) == canonical(&read));
        _ = bellwether_cbor::loss(&written, &read);
    }
}
