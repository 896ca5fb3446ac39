//! Writes values of the component model as JSON. Two different values of one type never have the same JSON.

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Error as _, Serialize, Serializer};
use wasmtime::component::Val;

use super::types::ValueType;

/// A value, or `null` for none. With its type, integers of 64 bits are strings and bytes are base64. Without, both are numbers.
#[derive(Clone, Copy)]
pub(super) struct Json<'a>(pub(super) Option<&'a Val>, pub(super) Option<&'a ValueType>);

/// Bytes as a string.
pub(super) struct Base64<'a>(pub(super) &'a [u8]);

impl Serialize for Base64<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        json.collect_str(&Base64Display::new(self.0, &STANDARD))
    }
}

impl<'a> Json<'a> {
    /// A part of this value, which is at this place among the fields or cases of its type.
    fn part(self, at: usize, value: Option<&'a Val>) -> Self {
        let ty = self.1.and_then(|ty| match ty {
            ValueType::List(ty) | ValueType::Option(ty) => Some(&**ty),
            ValueType::Tuple(types) | ValueType::Record(_, types) => types.get(at),
            ValueType::Variant(_, payloads) => payloads.get(at)?.as_ref(),
            ValueType::Result(payloads) => payloads.get(at)?.as_ref(),
            _ => None,
        });
        Self(value, ty)
    }

    fn float<S: Serializer>(self, number: impl Serialize + ToString + Into<f64> + Copy, json: S) -> Result<S::Ok, S::Error> {
        match (number.into().is_finite(), self.1) {
            (false, _) => json.serialize_str(&number.to_string().to_lowercase()),
            (true, Some(_)) => number.serialize(json),
            // As in WAVE, a whole number has no fraction.
            (true, None) => number.to_string().parse::<serde_json::Number>().map_err(S::Error::custom)?.serialize(json),
        }
    }
}

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let Self(Some(value), ty) = *self else { return json.serialize_unit() };
        match value {
            Val::Bool(truth) => truth.serialize(json),
            Val::S8(number) => number.serialize(json),
            Val::U8(number) => number.serialize(json),
            Val::S16(number) => number.serialize(json),
            Val::U16(number) => number.serialize(json),
            Val::S32(number) => number.serialize(json),
            Val::U32(number) => number.serialize(json),
            Val::S64(number) if ty.is_some() => json.collect_str(number),
            Val::U64(number) if ty.is_some() => json.collect_str(number),
            Val::S64(number) => number.serialize(json),
            Val::U64(number) => number.serialize(json),
            Val::Float32(number) => self.float(*number, json),
            Val::Float64(number) => self.float(*number, json),
            Val::Char(letter) => letter.serialize(json),
            Val::String(text) | Val::Enum(text) | Val::Variant(text, None) => text.serialize(json),
            Val::Flags(names) => names.serialize(json),
            Val::List(items) if matches!(ty, Some(ValueType::Bytes)) => {
                let bytes: Vec<_> =
                    items.iter().filter_map(|item| if let Val::U8(byte) = item { Some(*byte) } else { None }).collect();
                Base64(&bytes).serialize(json)
            }
            Val::List(items) | Val::Tuple(items) => {
                json.collect_seq(items.iter().enumerate().map(|(at, item)| self.part(at, Some(item))))
            }
            Val::Record(fields) => {
                json.collect_map(fields.iter().enumerate().map(|(at, (name, field))| (name, self.part(at, Some(field)))))
            }
            Val::Variant(case, Some(payload)) => {
                let at = if let Some(ValueType::Variant(names, _)) = ty { names.position(case) } else { None };
                json.collect_map([(case, self.part(at.unwrap_or_default(), Some(payload)))])
            }
            Val::Option(Some(inner)) if matches!(**inner, Val::Option(_)) => {
                json.collect_map([("some", self.part(0, Some(inner)))])
            }
            Val::Option(inner) => self.part(0, inner.as_deref()).serialize(json),
            Val::Result(Ok(payload)) => json.collect_map([("ok", self.part(0, payload.as_deref()))]),
            Val::Result(Err(payload)) => json.collect_map([("err", self.part(1, payload.as_deref()))]),
            // Only `bellwether call` gets here, with a resource that a result may or may not have.
            _ => json.serialize_str("<resource>"),
        }
    }
}
