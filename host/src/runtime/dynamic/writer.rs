//! Writes the dynamic values of wasmtime as JSON. Two different values of one type never have the same JSON.

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Error as _, Serialize, Serializer};
use wasmtime::component::Val;

use super::json_forms::{self, ERR, Integer, OK, SOME};
use super::types::ValueType;

/// A value, or `null` for none. With its type in a world, it has the forms of the served API, and `null` for what the build lacks.
/// Without a type, integers of 64 bits and bytes are numbers.
pub(super) struct Json<'a>(pub(super) Option<&'a Val>, pub(super) Option<&'a ValueType>);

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
        let Self(Some(value), world) = *self else { return json.serialize_unit() };
        let part = |at, value| match world {
            Some(ty) => ty.part(at).map_or(Self(None, None), |ty| Self(value, Some(ty))),
            None => Self(value, None),
        };
        match value {
            Val::S64(number) if world.is_some() => Integer::S64.written(number).serialize(json),
            Val::U64(number) if world.is_some() => Integer::U64.written(number).serialize(json),
            Val::Float32(number) if world.is_some() => Float(*number).serialize(json),
            Val::Float64(number) if world.is_some() => Float(*number).serialize(json),
            Val::List(items) if let Some(ValueType::Bytes) = world => {
                let bytes: Vec<_> =
                    items.iter().filter_map(|item| if let Val::U8(byte) = item { Some(*byte) } else { None }).collect();
                json.collect_str(&Base64Display::new(&bytes, &STANDARD))
            }
            Val::Record(fields) if let Some(ValueType::Record(names, _)) = world => {
                let mut fields = fields.iter().peekable();
                let mut field = |name: &String| fields.next_if(|(own, _)| own == name).map(|(_, value)| value);
                json.collect_map(names.iter().enumerate().map(|(at, name)| (name, part(at, field(name)))))
            }
            Val::Variant(case, Some(payload)) if let Some(ValueType::Variant(names, _)) = world => {
                json.collect_map(names.position(case).map(|at| (case, part(at, Some(payload)))))
            }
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
            Val::List(items) | Val::Tuple(items) => json.collect_seq(items.iter().enumerate().map(|(at, it)| part(at, Some(it)))),
            Val::Record(fields) => json.collect_map(fields.iter().map(|(name, field)| (name, Self(Some(field), None)))),
            Val::Variant(case, Some(payload)) => json.collect_map([(case, Self(Some(payload), None))]),
            Val::Option(Some(inner)) if matches!(**inner, Val::Option(_)) => json.collect_map([(SOME, part(1, Some(inner)))]),
            Val::Option(inner) => part(1, inner.as_deref()).serialize(json),
            Val::Result(Ok(payload)) => json.collect_map([(OK, part(0, payload.as_deref()))]),
            Val::Result(Err(payload)) => json.collect_map([(ERR, part(1, payload.as_deref()))]),
            // A result may or may not have a resource.
            _ => json.serialize_str("<resource>"),
        }
    }
}
