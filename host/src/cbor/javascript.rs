//! Values that travel as JSON, to and from a guest or a serializer that has asked for that. Its parser is taken to be that of
//! JavaScript, which has one type of number and reorders the keys that are integers.

use serde::de::DeserializeSeed as _;

use super::{Head, JsonAsCbor, JsonFault, Reader, from_json, to_json};

/// The first byte of a value that is JSON, as in RFC 7464. No item of CBOR begins with it.
const RECORD_SEPARATOR: u8 = 0x1e;

/// What has to survive the way through JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fidelity {
    /// The guest gets the value that it would decode from the CBOR.
    Value,
    /// Writing that value also restores the CBOR. An update keeps the stored form of what it does not change.
    Bytes,
}

/// With more bytes for each item, a value is mostly long texts. CBOR only copies those, and JSON has to escape them.
const MAX_BYTES_PER_ITEM: usize = 256;

/// JavaScript needs several times as much memory for JSON as for CBOR, so a larger value could exhaust what suffices for its CBOR.
const MAX_BYTES: usize = 2 << 20;

/// From this argument on, an integer of either sign may be rounded.
const INEXACT_INTEGER: u64 = (1 << 53) - 1;

/// Below this magnitude, encoders disagree about the shortest form of a float.
const SMALLEST_NORMAL_HALF: f64 = 1.0 / 16_384.0;

const MAX_DEPTH: usize = 100;

/// Whether a component has given this value as JSON.
pub(crate) fn is_marked_json(value: &[u8]) -> bool {
    value.first() == Some(&RECORD_SEPARATOR)
}

/// The CBOR of such a value.
pub(crate) fn from_marked_json(value: &[u8]) -> Result<Vec<u8>, JsonFault> {
    from_json(value.get(1..).unwrap_or_default())
}

/// An array or a map as JSON, unless that would change it, be slower or be too large.
pub(crate) fn to_marked_json(cbor: &[u8], fidelity: Fidelity) -> Option<Vec<u8>> {
    let mut scan = Scan { reader: Reader::new(cbor), fidelity, items: 0 };
    let first =
        scan.reader.next().ok().filter(|head| matches!(head, Head::Array(_) | Head::Map(_)) && cbor.len() <= MAX_BYTES)?;
    scan.item(first, MAX_DEPTH)?;
    let json =
        (cbor.len() / MAX_BYTES_PER_ITEM < scan.items).then(|| to_json(cbor))?.ok().filter(|json| json.len() <= MAX_BYTES)?;
    (fidelity == Fidelity::Value || restores(&json, cbor)).then(|| [&[RECORD_SEPARATOR], &json[..]].concat())
}

/// False for a repeated key, and for a head or a float that is longer than it has to be.
fn restores(json: &[u8], cbor: &[u8]) -> bool {
    let mut again = JsonAsCbor { bytes: Vec::with_capacity(cbor.len()), max: cbor.len(), refuses_repeated_keys: true };
    again.deserialize(&mut serde_json::Deserializer::from_slice(json)).is_ok() && again.bytes == cbor
}

struct Scan<'a> {
    reader: Reader<'a>,
    fidelity: Fidelity,
    items: usize,
}

impl<'a> Scan<'a> {
    /// `None` if JavaScript would change the item. `depth` more levels of nesting are allowed.
    fn item(&mut self, head: Head<'a>, depth: usize) -> Option<()> {
        self.items += 1;
        match head {
            Head::Text(_) | Head::Simple(20..=22) => Some(()),
            Head::Unsigned(n) | Head::Negative(n) => (n < INEXACT_INTEGER).then_some(()),
            Head::Float(_) if self.fidelity == Fidelity::Value => Some(()),
            Head::Float(float) => (float.value().fract() != 0.0 && float.value().abs() >= SMALLEST_NORMAL_HALF).then_some(()),
            Head::Array(length) => self.each(length, |scan, head| scan.item(head, depth.checked_sub(1)?)),
            Head::Map(length) => {
                let mut next_index = Some(0);
                self.each(length, |scan, key| {
                    let Head::Text(key) = key else { return None };
                    if scan.fidelity == Fidelity::Bytes && !keeps_place(key, &mut next_index) {
                        return None;
                    }
                    let value = scan.reader.next().ok()?;
                    scan.item(value, depth.checked_sub(1)?)
                })
            }
            _ => None,
        }
    }

    fn each(&mut self, length: Option<u64>, mut part: impl FnMut(&mut Self, Head<'a>) -> Option<()>) -> Option<()> {
        for _ in 0..length.unwrap_or(u64::MAX) {
            match self.reader.next().ok()? {
                Head::Break if length.is_none() => break,
                head => part(self, head)?,
            }
        }
        Some(())
    }
}

/// JavaScript puts the keys that are indices first, in ascending order. `next_index` is the least that can follow, if any can.
fn keeps_place(key: &str, next_index: &mut Option<i32>) -> bool {
    if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_digit()) {
        *next_index = None;
        return true;
    }
    let index = key.parse::<i32>().ok().filter(|index| *index == 0 && key.len() == 1 || !key.starts_with('0'));
    *next_index = index.filter(|index| next_index.is_some_and(|least| *index >= least)).and_then(|index| index.checked_add(1));
    next_index.is_some()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// Whether a read and an update get JSON.
    fn are_json(cbor: &[u8]) -> [bool; 2] {
        [Fidelity::Value, Fidelity::Bytes].map(|fidelity| to_marked_json(cbor, fidelity).is_some())
    }

    #[test]
    fn value_whose_json_is_large_stays_cbor() {
        // 10,000 texts of 200 characters. A control character has an escape of six.
        let texts = |byte| [vec![0x99, 0x27, 0x10], [vec![0x78, 200], vec![byte; 200]].concat().repeat(10_000)].concat();
        assert_eq!([are_json(&texts(b'x')), are_json(&texts(1))], [[true; 2], [false; 2]]);
    }

    #[test]
    fn json_for_a_guest_is_marked_and_has_the_same_cbor() {
        let cbor = b"\xa1\x61a\x82\x01\xf9\x38\0";
        let json = to_marked_json(cbor, Fidelity::Bytes).unwrap();
        assert_eq!(json, b"\x1e{\"a\":[1,0.5]}");
        assert!(is_marked_json(&json) && crate::cbor::check(&json).is_err());
        assert_eq!(from_marked_json(&json).unwrap(), cbor);
    }

    #[test]
    fn json_for_a_guest_is_only_what_javascript_does_not_change() {
        let (both, reads, neither) = ([true, true], [true, false], [false, false]);
        let long_text = format!("[{:?}]", "x".repeat(1_000));
        let [deep, too_deep] = [100, 101].map(|depth| format!("{}0{}", "[".repeat(depth), "]".repeat(depth)));
        for (json, expected) in [
            (r#"{"a":[1,-2,0.5,0.1,null,true,"é\n"],"":{}}"#, both),
            (r#"{"0":1,"7":2,"a":3,"1a":4}"#, both),
            ("[9007199254740990,-9007199254740991]", both),
            (&deep, both),
            ("[1.0]", reads),
            ("[-0.0]", reads),
            ("[0.00001]", reads),
            (r#"{"a":1,"a":2}"#, reads),
            (r#"{"2":1,"1":2}"#, reads),
            (r#"{"a":1,"1":2}"#, reads),
            (r#"{"007":1,"8":2}"#, reads),
            (r#"{"4294967295":1}"#, reads),
            ("[9007199254740992]", neither),
            ("[-9007199254740992]", neither),
            ("7", neither),
            (&long_text, neither),
            (&too_deep, neither),
        ] {
            assert_eq!(are_json(&from_json(json.as_bytes()).unwrap()), expected, "{json}");
        }
        for (cbor, expected) in [
            (&b"\x81\x18\x01"[..], reads),
            (b"\x9f\x01\xff", reads),
            (b"\x81\xfb\x3f\xe0\0\0\0\0\0\0", reads),
            (b"\x81\x41a", neither),
            (b"\x81\xc1\x01", neither),
            (b"\x81\xf7", neither),
            (b"\x81\xf9\x7e\0", neither),
            (b"\x81\x7f\x61a\xff", neither),
            (b"\xa1\x01\x01", neither),
            (b"\x82\x01", neither),
            (b"\x81\x01\x01", neither),
        ] {
            assert_eq!(are_json(cbor), expected, "{cbor:02x?}");
        }
    }
}
