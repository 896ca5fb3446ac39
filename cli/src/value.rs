//! Conversion between CBOR values and text: JSON where possible, otherwise the diagnostic notation of RFC 8949, section 8.

mod diagnostic_reader;
mod json_reader;

use std::collections::HashSet;
use std::fmt::Write;

use bellwether::cbor::{plain_form, split_exact};
use ciborium::Value;
use serde::{Serialize, Serializer};

pub(crate) use self::diagnostic_reader::{from_diagnostic, from_hex};
pub(crate) use self::json_reader::{JsonFault, json_to_cbor};

/// Reads one CBOR item.
///
/// # Errors
/// Says what is wrong with the bytes.
pub(crate) fn from_cbor(bytes: &[u8]) -> Result<Value, String> {
    ciborium::from_reader(bytes).map_err(|why| why.to_string())
}

/// Reads the value of an entry, as other languages get it. If only its own language reads it, the result has its classes as tags.
///
/// # Errors
/// As [`from_cbor`].
pub(crate) fn of_entry(bytes: &[u8]) -> Result<Value, String> {
    from_cbor(plain_form(bytes).as_deref().unwrap_or_else(|_| split_exact(bytes).map_or(bytes, |(_, content)| content)))
}

/// Reads text: UTF-8, or the encoding of its byte order mark, which is removed.
///
/// # Errors
/// Says what is wrong with the bytes.
pub(crate) fn from_text(bytes: &[u8]) -> Result<String, String> {
    bellwether::text::decode(bytes).map_err(|why| why.to_string())
}

/// Reads JSON. The keys of an object keep their order.
///
/// # Errors
/// As [`cbor_of_json`].
pub(crate) fn from_json(bytes: &[u8]) -> Result<Value, String> {
    from_cbor(&cbor_of_json(bytes)?)
}

/// Converts a whole JSON text.
///
/// # Errors
/// Says what is wrong with it: see [`json_to_cbor`].
pub(crate) fn cbor_of_json(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let text = from_text(bytes)?;
    if text.trim().is_empty() {
        return Err("it is empty".into());
    }
    json_to_cbor(&mut text.as_bytes(), usize::MAX).map_err(|fault| match fault {
        JsonFault::TooLarge => "it is too large".to_owned(),
        JsonFault::Invalid(why) => why,
        JsonFault::Unreadable(why) => why.to_string(),
    })
}

/// Writes one CBOR item.
///
/// # Errors
/// Says which part has no CBOR form. That cannot happen for JSON and byte strings.
pub(crate) fn to_cbor(value: &impl serde::Serialize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_err(|why| why.to_string())?;
    Ok(bytes)
}

/// A value that has a JSON form. Its objects keep the order of their keys, which [`serde_json::Value`] would sort.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Json(Value);

impl Json {
    /// Checks that the value has a JSON form.
    ///
    /// # Errors
    /// Returns the value if it contains bytes, tags, keys that are not text or are repeated, integers of over 64 bits, infinity or NaN.
    pub(crate) fn new(value: Value) -> Result<Self, Value> {
        if is_json(&value) { Ok(Self(value)) } else { Err(value) }
    }

    /// A JSON object with these keys.
    pub(crate) fn object(parts: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self(Value::Map(parts.into_iter().map(|(key, Self(value))| (key.into(), value)).collect()))
    }

    /// The JSON text, on one line or indented.
    pub(crate) fn text(&self, indented: bool) -> String {
        let written = if indented { serde_json::to_string_pretty(self) } else { serde_json::to_string(self) };
        // Writing a checked value cannot fail.
        written.unwrap_or_default()
    }
}

impl From<bool> for Json {
    fn from(value: bool) -> Self {
        Self(Value::Bool(value))
    }
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Part(&self.0).serialize(to)
    }
}

/// A part of a value that has a JSON form.
struct Part<'a>(&'a Value);

impl Serialize for Part<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(items) => to.collect_seq(items.iter().map(Part)),
            Value::Map(entries) => to.collect_map(entries.iter().map(|(key, value)| (Part(key), Part(value)))),
            plain => plain.serialize(to),
        }
    }
}

/// Whether the value has a JSON form.
fn is_json(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(_) | Value::Text(_) => true,
        Value::Integer(integer) => u64::try_from(*integer).is_ok() || i64::try_from(*integer).is_ok(),
        Value::Float(float) => float.is_finite(),
        Value::Array(items) => items.iter().all(is_json),
        Value::Map(entries) => {
            let mut keys = HashSet::with_capacity(entries.len());
            entries.iter().all(|(key, value)| key.as_text().is_some_and(|key| keys.insert(key)) && is_json(value))
        }
        _ => false,
    }
}

/// The value in diagnostic notation, on one line.
pub(crate) fn diagnostic(value: &Value) -> String {
    let mut text = String::new();
    write(value, &mut text);
    text
}

fn write(value: &Value, to: &mut String) {
    match value {
        Value::Bytes(bytes) => {
            to.push_str("h'");
            for byte in bytes {
                let _ = write!(to, "{byte:02x}");
            }
            to.push('\'');
        }
        Value::Tag(tag, value) => {
            let _ = write!(to, "{tag}(");
            write(value, to);
            to.push(')');
        }
        Value::Integer(integer) => {
            let _ = write!(to, "{}", i128::from(*integer));
        }
        Value::Float(float) if float.is_nan() => to.push_str("NaN"),
        Value::Float(float) if float.is_infinite() => to.push_str(if *float > 0.0 { "Infinity" } else { "-Infinity" }),
        Value::Array(items) => {
            list('[', ']', items, to, write);
        }
        Value::Map(entries) => list('{', '}', entries, to, |(key, value), to| {
            write(key, to);
            to.push_str(": ");
            write(value, to);
        }),
        plain if is_json(plain) => to.push_str(&Json(plain.clone()).text(false)),
        _ => to.push_str("undefined"),
    }
}

fn list<T>(open: char, close: char, items: &[T], to: &mut String, each: impl Fn(&T, &mut String)) {
    to.push(open);
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            to.push_str(", ");
        }
        each(item, to);
    }
    to.push(close);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn read(text: &str) -> Result<Value, String> {
        from_json(text.as_bytes())
    }

    #[test]
    fn json_is_unchanged_by_a_round_trip_through_cbor() {
        for text in [
            "null",
            "true",
            "-1",
            "18446744073709551615",
            "-9223372036854775808",
            "1.5",
            "-0.0",
            r#""a\nb""#,
            "[1,[],{}]",
            r#"{"zeta":{"b":[null],"a":1},"alpha":2,"Alpha":3}"#,
        ] {
            let value = from_cbor(&to_cbor(&read(text).unwrap()).unwrap()).unwrap();
            assert_eq!(Json::new(value).unwrap().text(false), text);
        }
        let json = Json::object([("found", true.into()), ("due", Json::new(read(r#"{"b":[1]}"#).unwrap()).unwrap())]);
        assert_eq!(json.text(false), r#"{"found":true,"due":{"b":[1]}}"#);
        assert_eq!(json.text(true), "{\n  \"found\": true,\n  \"due\": {\n    \"b\": [\n      1\n    ]\n  }\n}");
    }

    /// The digest of `--content` depends on these bytes.
    #[test]
    fn json_becomes_the_shortest_cbor_and_fits_a_limit_of_exactly_its_size() {
        for count in [0, 23, 24, 256, 65_536] {
            let keys = (0..count).map(|key| format!("\"{key}\":[-{key}]")).collect::<Vec<_>>().join(",");
            let text =
                format!(r#"[{{{keys}}}, [{}], 1.5, 0.1, 1E+30, null, false, "\ud83d\ude00\\u"]"#, vec!["0"; count].join(","));
            let cbor = to_cbor(&serde_json::from_str::<Value>(&text).unwrap()).unwrap();
            assert_eq!(json_to_cbor(&mut text.as_bytes(), cbor.len()).unwrap(), cbor);
            assert!(matches!(json_to_cbor(&mut text.as_bytes(), cbor.len() - 1), Err(JsonFault::TooLarge)));
        }
    }

    #[test]
    fn json_integer_over_64_bits_is_refused() {
        for text in ["18446744073709551616", "-9223372036854775809", r#"{"a\"":[true,99999999999999999999]}"#] {
            assert!(read(text).is_err_and(|why| why.contains("lose digits")), "{text}");
        }
        for text in
            ["18446744073709551615", "-9223372036854775808", "1e30", "1.00000000000000000000000", r#""\\\"99999999999999999999""#]
        {
            assert!(read(text).is_ok(), "{text}");
        }
    }

    #[test]
    fn json_object_with_repeated_key_is_refused() {
        for (text, end) in [(r#"{"a":1,"a":2}"#, 13), (r#"[{"b":{"a":1,"\u0061":1}}]"#, 24)] {
            assert_eq!(read(text), Err(format!("an object has a key twice at line 1 column {end}")), "{text}");
        }
        let twice = r#"{"a":{"a":1},"b":[{"a":null},{"a":-1.5}],"":true,"@@TAG@@":[1]}"#;
        assert_eq!(Json::new(read(twice).unwrap()).unwrap().text(false), twice);
    }

    #[test]
    fn value_without_json_form_is_shown_in_diagnostic_notation() {
        let text = |text: &str| Value::Text(text.into());
        for (value, shown) in [
            (Value::Bytes(vec![0, 0xff]), "h'00ff'"),
            (Value::Tag(1, Box::new(Value::Integer(7.into()))), "1(7)"),
            (Value::Float(f64::NAN), "NaN"),
            (Value::Float(f64::NEG_INFINITY), "-Infinity"),
            (
                Value::Map(vec![(Value::Integer(1.into()), text("a")), (Value::Null, Value::Bool(true))]),
                r#"{1: "a", null: true}"#,
            ),
            (Value::Map(vec![(text("a"), Value::Null), (text("a"), Value::Null)]), r#"{"a": null, "a": null}"#),
            (Value::Array(vec![Value::Bytes(vec![]), Value::Float(1.0)]), "[h'', 1.0]"),
        ] {
            assert_eq!(diagnostic(&value), shown);
            assert!(Json::new(value).is_err(), "{shown}");
        }
    }
}
