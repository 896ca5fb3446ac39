//! Reads the arguments of a call from JSON.
//!
//! The type leads the reader, so JSON that is nested deeper than its type is refused at its first surplus bracket. In the place of an
//! integer, it is skipped without recursion and then refused.

use std::fmt;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use wasmtime::component::Val;

use super::types::{Labels, ValueType};

const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// From here on, a number with a fraction or an exponent may have lost digits.
const INEXACT: f64 = 9_007_199_254_740_992.0;

/// The largest `f32` as JSON writes it.
const MAX_F32: f64 = 3.402_823_5e38;

/// The most characters of a client's text in an error.
const QUOTED: usize = 64;

static RESULT: LazyLock<Labels> = LazyLock::new(|| ["ok", "err"].into_iter().collect());
static OPTION: LazyLock<Labels> = LazyLock::new(|| ["some"].into_iter().collect());

/// The parameters of a function.
#[derive(Clone, Copy)]
pub(super) struct Parameters<'a> {
    pub(super) names: &'a Labels,
    pub(super) types: &'a [ValueType],
    /// Whether the only parameter has bytes, which are wanted as they are.
    pub(super) wants_bytes: bool,
}

pub(super) enum Arguments {
    Values(Vec<Val>),
    Bytes(Vec<u8>),
}

/// Why the arguments do not fit.
#[derive(Debug)]
pub(super) struct Misfit {
    /// Such as `order.items[2].count`. Empty for the arguments as a whole.
    pub(super) path: String,
    pub(super) why: String,
}

/// Reads an object with named arguments. `allow` is asked before memory is used, and reading ends if it refuses.
pub(super) fn read(json: &[u8], parameters: Parameters<'_>, allow: &mut dyn FnMut(usize) -> bool) -> Result<Arguments, Misfit> {
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    let mut state = State { allow, path: Vec::new(), bytes: parameters.wants_bytes.then(Vec::new) };
    let mut json = serde_json::Deserializer::from_slice(json);
    match json.deserialize_any(Object(parameters, &mut state)).and_then(|values| json.end().map(|()| values)) {
        Ok(values) => Ok(state.bytes.map_or(Arguments::Values(values), Arguments::Bytes)),
        Err(why) => {
            let path: String = state.path.into_iter().rev().collect();
            let why = if why.is_data() { why.to_string() } else { format!("the JSON is malformed: {why}") };
            Err(Misfit { path: path.strip_prefix('.').unwrap_or(&path).to_owned(), why })
        }
    }
}

struct State<'a> {
    allow: &'a mut dyn FnMut(usize) -> bool,
    /// The way to an error, from the inside out.
    path: Vec<String>,
    /// Takes the argument if it is wanted as bytes.
    bytes: Option<Vec<u8>>,
}

impl State<'_> {
    fn take<E: Error>(&mut self, bytes: usize) -> Result<(), E> {
        if (self.allow)(bytes) { Ok(()) } else { Err(E::custom("it is too large")) }
    }

    fn own<E: Error>(&mut self, text: &str) -> Result<String, E> {
        self.take(text.len()).map(|()| text.to_owned())
    }

    /// Notes that an error is in this field.
    fn in_field<E>(&mut self, name: &str, error: E) -> E {
        self.path.push(format!(".{}", name.chars().take(QUOTED).collect::<String>()));
        error
    }

    /// The next key of an object, as its place among `names`.
    fn key<'de, A: MapAccess<'de>>(&mut self, object: &mut A, names: &Labels) -> Result<Option<usize>, A::Error> {
        let Some(key) = object.next_key::<String>()? else { return Ok(None) };
        let unknown = || A::Error::custom(format!("it is unknown; the names here are {}", listed(names)));
        names.position(&key).map(Some).ok_or_else(|| self.in_field(&key, unknown()))
    }

    /// The values of all fields. An `option` can be left out.
    fn fields<'de, A: MapAccess<'de>>(
        &mut self,
        mut object: A,
        names: &Labels,
        types: &[ValueType],
    ) -> Result<Vec<Val>, A::Error> {
        let mut values = vec![None; names.len()];
        while let Some(at) = self.key(&mut object, names)? {
            let value = match values[at] {
                Some(_) => Err(A::Error::custom("it is there twice")),
                None => object.next_value_seed(Value(&types[at], self)),
            };
            values[at] = Some(value.map_err(|why| self.in_field(&names[at], why))?);
        }
        let complete = |(value, (name, ty)): (Option<Val>, (&String, &ValueType))| match (value, ty) {
            (Some(value), _) => Ok(value),
            (None, ValueType::Option(_)) => self.take(size_of::<Val>()).map(|()| Val::Option(None)),
            (None, ty) => Err(self.in_field(name, A::Error::custom(format!("it is missing; give {}", expected(ty))))),
        };
        values.into_iter().zip(names.iter().zip(types)).map(complete).collect()
    }

    /// An object with one key: the place of its case, and the payload. `payload` tells the type of a case.
    fn case<'de, 't, A: MapAccess<'de>>(
        &mut self,
        mut object: A,
        names: &Labels,
        payload: impl Fn(usize) -> Option<&'t ValueType>,
    ) -> Result<(usize, Option<Box<Val>>), A::Error> {
        let not_one = || A::Error::custom(format!("expected exactly one of the keys {}", listed(names)));
        let at = self.key(&mut object, names)?.ok_or_else(not_one)?;
        let value = match payload(at) {
            Some(ty) => object.next_value_seed(Value(ty, self)).map(|value| Some(Box::new(value))),
            None => object.next_value::<Null>().map(|Null| None),
        };
        let value = value.map_err(|why| self.in_field(&names[at], why))?;
        if object.next_key::<IgnoredAny>()?.is_some() { Err(not_one()) } else { Ok((at, value)) }
    }

    fn item<'de, A: SeqAccess<'de>>(&mut self, list: &mut A, at: usize, ty: &ValueType) -> Result<Option<Val>, A::Error> {
        list.next_element_seed(Value(ty, self)).inspect_err(|_| self.path.push(format!("[{at}]")))
    }

    fn of_bytes<E: Error>(&mut self, bytes: Vec<u8>) -> Result<Val, E> {
        if let Some(wanted) = &mut self.bytes {
            *wanted = bytes;
            return Ok(Val::List(Vec::new()));
        }
        self.take(bytes.len().saturating_mul(size_of::<Val>()))?;
        Ok(Val::List(bytes.into_iter().map(Val::U8).collect()))
    }
}

/// The arguments as a whole.
struct Object<'a, 's>(Parameters<'a>, &'a mut State<'s>);

impl<'de> Visitor<'de> for Object<'_, '_> {
    type Value = Vec<Val>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with the arguments by name")
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Vec<Val>, E> {
        Err(no_text(&self))
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Vec<Val>, A::Error> {
        self.1.fields(object, self.0.names, self.0.types)
    }
}

/// What `ok` or `err` has in the place of a payload.
struct Null;

impl<'de> Deserialize<'de> for Null {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(Self)
    }
}

impl Visitor<'_> for Null {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("null, because this case has no value")
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Self, E> {
        Err(no_text(&self))
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }
}

/// One value of a type.
struct Value<'a, 's>(&'a ValueType, &'a mut State<'s>);

impl<'de> DeserializeSeed<'de> for Value<'_, '_> {
    type Value = Val;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Val, D::Error> {
        use ValueType::{S8, S16, S32, S64, U8, U16, U32, U64};

        match self.0 {
            ValueType::Option(_) => json.deserialize_option(self),
            // The parser would round a fraction before a visitor sees it.
            S8 | U8 | S16 | U16 | S32 | U32 | S64 | U64 => self.whole_number(<&RawValue>::deserialize(json)?.get()),
            _ => json.deserialize_any(self),
        }
    }
}

impl Value<'_, '_> {
    /// Counts a value, or says what was expected.
    fn made<E: Error>(self, value: Option<Val>) -> Result<Val, E> {
        let value = value.ok_or_else(|| E::custom(format!("expected {}", expected(self.0))))?;
        self.1.take(size_of::<Val>()).map(|()| value)
    }

    fn whole_number<E: Error>(self, json: &str) -> Result<Val, E> {
        let number = if !json.starts_with('"') {
            json.parse().ok().or_else(|| without_fraction(json))
        } else if matches!(self.0, ValueType::S64 | ValueType::U64) {
            let text = serde_json::from_str::<String>(json).unwrap_or_default();
            text.parse().ok().filter(|number: &i128| number.to_string() == text)
        } else {
            None
        };
        let value = number.and_then(|number| integer(self.0, number));
        self.made(value)
    }

    fn list<'de, A: SeqAccess<'de>>(&mut self, mut list: A) -> Result<Option<Val>, A::Error> {
        let (ty, state, mut items) = (self.0, &mut *self.1, Vec::new());
        Ok(match ty {
            ValueType::List(ty) => {
                while let Some(item) = state.item(&mut list, items.len(), ty)? {
                    items.push(item);
                }
                // Only the items have counted. The room of a short list can be four times theirs.
                items.shrink_to_fit();
                Some(Val::List(items))
            }
            ValueType::Tuple(types) => {
                items.reserve_exact(types.len());
                for ty in types {
                    let Some(item) = state.item(&mut list, items.len(), ty)? else { return Ok(None) };
                    items.push(item);
                }
                // `Null` refuses a surplus item without reading it.
                matches!(list.next_element::<Null>(), Ok(None)).then_some(Val::Tuple(items))
            }
            ValueType::Bytes => {
                // Each number is dropped at once, so only its byte counts.
                let (mut bytes, mut free) = (Vec::new(), State { allow: &mut |_| true, path: Vec::new(), bytes: None });
                while let Some(Val::U8(byte)) =
                    free.item(&mut list, bytes.len(), &ValueType::U8).inspect_err(|_| state.path.append(&mut free.path))?
                {
                    state.take::<A::Error>(1)?;
                    bytes.push(byte);
                }
                Some(state.of_bytes::<A::Error>(bytes)?)
            }
            ValueType::Flags(names) => {
                let mut set = Vec::new();
                while let Some(Val::String(name)) = state.item(&mut list, set.len(), &ValueType::String)? {
                    if names.position(&name).is_none() || set.contains(&name) {
                        return Ok(None);
                    }
                    set.push(name);
                }
                Some(Val::Flags(set))
            }
            _ => None,
        })
    }
}

impl<'de> Visitor<'de> for Value<'_, '_> {
    type Value = Val;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&expected(self.0))
    }

    fn visit_bool<E: Error>(self, truth: bool) -> Result<Val, E> {
        let value = matches!(self.0, ValueType::Bool).then_some(Val::Bool(truth));
        self.made(value)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Val, E> {
        let value = integer(self.0, number.into());
        self.made(value)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Val, E> {
        let value = integer(self.0, number.into());
        self.made(value)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Val, E> {
        let value = match self.0 {
            ValueType::F64 => Some(Val::Float64(number)),
            // A cast would round a second time, which changes a few numbers.
            ValueType::F32 => format!("{number:e}").parse().ok().filter(|_| number.abs() <= MAX_F32).map(Val::Float32),
            _ => None,
        };
        self.made(value)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Val, E> {
        let is_special = matches!(text, "nan" | "inf" | "-inf");
        let value = match self.0 {
            ValueType::String => Some(Val::String(self.1.own(text)?)),
            ValueType::Char => text.parse().ok().map(Val::Char),
            ValueType::F32 if is_special => text.parse().ok().map(Val::Float32),
            ValueType::F64 if is_special => text.parse().ok().map(Val::Float64),
            ValueType::Bytes => {
                self.1.take(text.len() / 4 * 3)?;
                BASE64.decode(text).ok().map(|bytes| self.1.of_bytes(bytes)).transpose()?
            }
            ValueType::Enum(names) if names.position(text).is_some() => Some(Val::Enum(self.1.own(text)?)),
            ValueType::Variant(names, payloads) if names.position(text).is_some_and(|at| payloads[at].is_none()) => {
                Some(Val::Variant(self.1.own(text)?, None))
            }
            _ => None,
        };
        self.made(value)
    }

    fn visit_unit<E: Error>(self) -> Result<Val, E> {
        self.made(None)
    }

    fn visit_none<E: Error>(self) -> Result<Val, E> {
        self.made(Some(Val::Option(None)))
    }

    fn visit_some<D: Deserializer<'de>>(self, json: D) -> Result<Val, D::Error> {
        match self.0 {
            ValueType::Option(inner) if !matches!(**inner, ValueType::Option(_)) => {
                let inner = Value(inner, self.1).deserialize(json)?;
                self.made(Some(Val::Option(Some(Box::new(inner)))))
            }
            _ => json.deserialize_any(self),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, list: A) -> Result<Val, A::Error> {
        let value = self.list(list)?;
        self.made(value)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Val, A::Error> {
        let value = match self.0 {
            ValueType::Record(names, types) => {
                self.1.take::<A::Error>(names.iter().map(|name| size_of::<String>() + name.len()).sum())?;
                Some(Val::Record(names.iter().cloned().zip(self.1.fields(object, names, types)?).collect()))
            }
            ValueType::Variant(names, payloads) => match self.1.case(object, names, |at| payloads[at].as_ref())? {
                (at, Some(payload)) => Some(Val::Variant(self.1.own::<A::Error>(&names[at])?, Some(payload))),
                (_, None) => None,
            },
            ValueType::Result(payloads) => {
                let (at, payload) = self.1.case(object, &RESULT, |at| payloads[at].as_ref())?;
                Some(Val::Result(if at == 0 { Ok(payload) } else { Err(payload) }))
            }
            ValueType::Option(inner) => Some(Val::Option(self.1.case(object, &OPTION, |_| Some(&**inner))?.1)),
            _ => None,
        };
        self.made(value)
    }
}

/// A whole number that is written with a point or an exponent, such as `2.0` or `2e3`.
#[allow(clippy::cast_possible_truncation, reason = "the number is whole, and small enough")]
fn without_fraction(json: &str) -> Option<i128> {
    let number = json.parse::<f64>().ok().filter(|number| number.abs() < INEXACT)?;
    let (digits, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let from_last = || fraction.bytes().rev().chain(whole.trim_start_matches('-').bytes().rev());
    let Some(zeros) = from_last().position(|digit| digit != b'0') else { return Some(0) };
    // The exponent has to move the point behind the last digit that is not 0.
    let needed = i64::try_from(fraction.len()).ok()? - i64::try_from(zeros).ok()?;
    (exponent.parse::<i64>().ok()? >= needed).then_some(number as i128)
}

#[allow(clippy::cast_precision_loss, reason = "a float has the nearest value")]
fn integer(ty: &ValueType, number: i128) -> Option<Val> {
    match ty {
        ValueType::S8 => number.try_into().ok().map(Val::S8),
        ValueType::U8 => number.try_into().ok().map(Val::U8),
        ValueType::S16 => number.try_into().ok().map(Val::S16),
        ValueType::U16 => number.try_into().ok().map(Val::U16),
        ValueType::S32 => number.try_into().ok().map(Val::S32),
        ValueType::U32 => number.try_into().ok().map(Val::U32),
        ValueType::S64 => number.try_into().ok().map(Val::S64),
        ValueType::U64 => number.try_into().ok().map(Val::U64),
        ValueType::F32 => Some(Val::Float32(number as f32)),
        ValueType::F64 => Some(Val::Float64(number as f64)),
        _ => None,
    }
}

/// The forms of a type, for errors.
fn expected(ty: &ValueType) -> String {
    let whole = |min: i128, max: i128| format!("a whole number from {min} to {max}");
    match ty {
        ValueType::Bool => "true or false".to_owned(),
        ValueType::S8 => whole(i8::MIN.into(), i8::MAX.into()),
        ValueType::U8 => whole(0, u8::MAX.into()),
        ValueType::S16 => whole(i16::MIN.into(), i16::MAX.into()),
        ValueType::U16 => whole(0, u16::MAX.into()),
        ValueType::S32 => whole(i32::MIN.into(), i32::MAX.into()),
        ValueType::U32 => whole(0, u32::MAX.into()),
        ValueType::S64 => format!("a string with {}", whole(i64::MIN.into(), i64::MAX.into())),
        ValueType::U64 => format!("a string with {}", whole(0, u64::MAX.into())),
        ValueType::F32 => r#"a number that fits 32 bits, or "nan", "inf" or "-inf""#.to_owned(),
        ValueType::F64 => r#"a number, or "nan", "inf" or "-inf""#.to_owned(),
        ValueType::Char => "a string of one character".to_owned(),
        ValueType::String => "a string".to_owned(),
        ValueType::Bytes => "a string in standard base64 with padding, or an array of bytes".to_owned(),
        ValueType::List(_) => "an array".to_owned(),
        ValueType::Tuple(types) => format!("an array of {} values", types.len()),
        ValueType::Record(names, _) => format!("an object with the fields {}", listed(names)),
        ValueType::Variant(names, _) => {
            format!(r#"one of the cases {}: "CASE" if it has no value, or else {{"CASE": VALUE}}"#, listed(names))
        }
        ValueType::Enum(names) => format!("one of {}", listed(names)),
        ValueType::Flags(names) => format!("an array that has each of {} at most once", listed(names)),
        ValueType::Option(_) => r#"null or {"some": VALUE}"#.to_owned(),
        ValueType::Result(_) => r#"{"ok": VALUE} or {"err": VALUE}"#.to_owned(),
    }
}

fn listed(names: &[String]) -> String {
    const SHOWN: usize = 20;
    let shown: Vec<_> = names.iter().take(SHOWN).map(|name| format!("{name:?}")).collect();
    format!("[{}{}]", shown.join(", "), if names.len() > SHOWN { ", …" } else { "" })
}

/// The error of serde would quote the whole text.
fn no_text<E: Error>(expected: &dyn serde::de::Expected) -> E {
    E::custom(format!("expected {expected}"))
}
