//! Writes the dynamic values of wasmtime as JSON. Two different values of one type never have the same JSON.

use serde::ser::{Error as _, Serialize, Serializer};
use wasmtime::component::Val;

use super::json_forms::{self, ERR, OK, SOME};

/// A value, or `null` for none. Integers of 64 bits and bytes are numbers.
pub(super) struct Json<'a>(pub(super) Option<&'a Val>);

/// A number, or one of the strings `nan`, `inf` and `-inf`.
pub(super) struct Float<F>(pub(super) F);

impl<F: Serialize + Into<f64> + Copy> Serialize for Float<F> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        match json_forms::not_finite(self.0.into()) {
            Some(text) => json.serialize_str(text),
            None => self.0.serialize(json),
        }
    }
}

/// As in WAVE, a whole number has no fraction.
fn float<S: Serializer>(number: impl Serialize + ToString + Into<f64> + Copy, json: S) -> Result<S::Ok, S::Error> {
    if !number.into().is_finite() {
        return Float(number).serialize(json);
    }
    number.to_string().parse::<serde_json::Number>().map_err(S::Error::custom)?.serialize(json)
}

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let Some(value) = self.0 else { return json.serialize_unit() };
        match value {
            Val::Bool(truth) => truth.serialize(json),
            Val::S8(number) => number.serialize(json),
            Val::U8(number) => number.serialize(json),
            Val::S16(number) => number.serialize(json),
            Val::U16(number) => number.serialize(json),
            Val::S32(number) => number.serialize(json),
            Val::U32(number) => number.serialize(json),
            Val::S64(number) => number.serialize(json),
            Val::U64(number) => number.serialize(json),
            Val::Float32(number) => float(*number, json),
            Val::Float64(number) => float(*number, json),
            Val::Char(letter) => letter.serialize(json),
            Val::String(text) | Val::Enum(text) | Val::Variant(text, None) => text.serialize(json),
            Val::Flags(names) => names.serialize(json),
            Val::List(items) | Val::Tuple(items) => json.collect_seq(items.iter().map(|item| Self(Some(item)))),
            Val::Record(fields) => json.collect_map(fields.iter().map(|(name, field)| (name, Self(Some(field))))),
            Val::Variant(case, Some(payload)) => json.collect_map([(case, Self(Some(payload)))]),
            Val::Option(Some(inner)) if matches!(**inner, Val::Option(_)) => json.collect_map([(SOME, Self(Some(inner)))]),
            Val::Option(inner) => Self(inner.as_deref()).serialize(json),
            Val::Result(Ok(payload)) => json.collect_map([(OK, Self(payload.as_deref()))]),
            Val::Result(Err(payload)) => json.collect_map([(ERR, Self(payload.as_deref()))]),
            // A result may or may not have a resource.
            _ => json.serialize_str("<resource>"),
        }
    }
}
