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
use serde_json::de::SliceRead;
use serde_json::value::RawValue;

use super::json_forms::{ERR, Integer, MAX_F32, NOT_FINITE, OK, SOME};
use super::types::{Labels, ValueType};

const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// From here on, a number with a fraction or an exponent may have lost digits.
const INEXACT: f64 = 9_007_199_254_740_992.0;

/// The most characters of a client's text in an error.
const QUOTED: usize = 64;

/// What each value counts for besides its text or its bytes: its place, and what the allocator adds to its content.
pub(super) const VALUE_BYTES: usize = size_of::<Argument>() + 16;

static RESULT: LazyLock<Labels> = LazyLock::new(|| [OK, ERR].into_iter().collect());
static OPTION: LazyLock<Labels> = LazyLock::new(|| [SOME].into_iter().collect());

/// An argument, or a part of one. Only its type tells what it means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Argument {
    /// A number, a `bool`, a `char` or flags, as the core value of the canonical ABI. One of 32 bits is extended with zeros.
    Bits(u64),
    Text(Box<str>),
    Bytes(Box<[u8]>),
    /// Those of a list, a tuple or a record.
    Items(Box<[Self]>),
    /// The number of a case, and its payload.
    Case(usize, Option<Box<Self>>),
}

impl From<f32> for Argument {
    fn from(number: f32) -> Self {
        Self::Bits(number.to_bits().into())
    }
}

impl From<f64> for Argument {
    fn from(number: f64) -> Self {
        Self::Bits(number.to_bits())
    }
}

/// Why the arguments do not fit.
#[derive(Debug)]
pub(super) struct Misfit {
    /// Such as `order.items[2].count`. Empty for the arguments as a whole.
    pub(super) path: String,
    pub(super) why: String,
}

/// Reads an object with named arguments. `allow` is asked before memory is used, and reading ends if it refuses.
pub(super) fn read(
    json: &[u8],
    names: &Labels,
    types: &[ValueType],
    allow: &mut dyn FnMut(usize) -> bool,
) -> Result<Box<[Argument]>, Misfit> {
    read_whole(json, allow, |json, state| json.deserialize_any(Object(names, types, state)))
}

/// The same for one value of a type.
#[allow(dead_code, reason = "only a served plugin has imports in JSON")]
pub(super) fn read_value(json: &[u8], ty: &ValueType, allow: &mut dyn FnMut(usize) -> bool) -> Result<Argument, Misfit> {
    read_whole(json, allow, |json, state| Value(ty, state).deserialize(json))
}

fn read_whole<'de, T>(
    json: &'de [u8],
    allow: &mut dyn FnMut(usize) -> bool,
    read: impl FnOnce(&mut serde_json::Deserializer<SliceRead<'de>>, &mut State<'_>) -> serde_json::Result<T>,
) -> Result<T, Misfit> {
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    let mut state = State { allow, path: Vec::new() };
    let mut json = serde_json::Deserializer::from_slice(json);
    read(&mut json, &mut state).and_then(|values| json.end().map(|()| values)).map_err(|why| {
        let path: String = state.path.into_iter().rev().collect();
        let why = if why.is_data() { why.to_string() } else { format!("the JSON is malformed: {why}") };
        Misfit { path: path.strip_prefix('.').unwrap_or(&path).to_owned(), why }
    })
}

struct State<'a> {
    allow: &'a mut dyn FnMut(usize) -> bool,
    /// The way to an error, from the inside out.
    path: Vec<String>,
}

impl State<'_> {
    fn take<E: Error>(&mut self, bytes: usize) -> Result<(), E> {
        if (self.allow)(bytes) { Ok(()) } else { Err(E::custom("it is too large")) }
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
    ) -> Result<Box<[Argument]>, A::Error> {
        let mut values = vec![None; names.len()];
        while let Some(at) = self.key(&mut object, names)? {
            let value = match values[at] {
                Some(_) => Err(A::Error::custom("it is there twice")),
                None => object.next_value_seed(Value(&types[at], self)),
            };
            values[at] = Some(value.map_err(|why| self.in_field(&names[at], why))?);
        }
        let complete = |(value, (name, ty)): (Option<Argument>, (&String, &ValueType))| match (value, ty) {
            (Some(value), _) => Ok(value),
            (None, ValueType::Option(_)) => self.take(VALUE_BYTES).map(|()| Argument::Case(0, None)),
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
    ) -> Result<(usize, Option<Box<Argument>>), A::Error> {
        let not_one = || A::Error::custom(format!("expected exactly one of the keys {}", listed(names)));
        let at = self.key(&mut object, names)?.ok_or_else(not_one)?;
        let value = match payload(at) {
            Some(ty) => object.next_value_seed(Value(ty, self)).map(|value| Some(Box::new(value))),
            None => object.next_value::<Null>().map(|Null| None),
        };
        let value = value.map_err(|why| self.in_field(&names[at], why))?;
        if object.next_key::<IgnoredAny>()?.is_some() { Err(not_one()) } else { Ok((at, value)) }
    }

    fn item<'de, A: SeqAccess<'de>>(&mut self, list: &mut A, at: usize, ty: &ValueType) -> Result<Option<Argument>, A::Error> {
        list.next_element_seed(Value(ty, self)).inspect_err(|_| self.path.push(format!("[{at}]")))
    }
}

/// The arguments as a whole.
struct Object<'a, 's>(&'a Labels, &'a [ValueType], &'a mut State<'s>);

impl<'de> Visitor<'de> for Object<'_, '_> {
    type Value = Box<[Argument]>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with the arguments by name")
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Box<[Argument]>, E> {
        Err(no_text(&self))
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Box<[Argument]>, A::Error> {
        self.2.fields(object, self.0, self.1)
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
    type Value = Argument;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Argument, D::Error> {
        match self.0 {
            ValueType::Option(_) => json.deserialize_option(self),
            // The parser would round a fraction before a visitor sees it.
            ty if ty.integer().is_some() => self.whole_number(<&RawValue>::deserialize(json)?.get()),
            _ => json.deserialize_any(self),
        }
    }
}

impl Value<'_, '_> {
    /// Counts a value, or says what was expected.
    fn made<E: Error>(self, value: Option<Argument>) -> Result<Argument, E> {
        let value = value.ok_or_else(|| E::custom(format!("expected {}", expected(self.0))))?;
        self.1.take(VALUE_BYTES).map(|()| value)
    }

    fn whole_number<E: Error>(self, json: &str) -> Result<Argument, E> {
        let number = if !json.starts_with('"') {
            json.parse().ok().or_else(|| without_fraction(json))
        } else if self.0.integer().is_some_and(Integer::is_string) {
            let text = serde_json::from_str::<String>(json).unwrap_or_default();
            text.parse().ok().filter(|number: &i128| number.to_string() == text)
        } else {
            None
        };
        let value = number.and_then(|number| integer(self.0, number));
        self.made(value)
    }

    fn list<'de, A: SeqAccess<'de>>(&mut self, mut list: A) -> Result<Option<Argument>, A::Error> {
        let (ty, state, mut items) = (self.0, &mut *self.1, Vec::new());
        Ok(match ty {
            ValueType::List(ty) => {
                while let Some(item) = state.item(&mut list, items.len(), ty)? {
                    items.push(item);
                }
                // Only the items have counted, so the spare room is freed.
                Some(Argument::Items(items.into_boxed_slice()))
            }
            ValueType::Tuple(types) => {
                items.reserve_exact(types.len());
                for ty in types {
                    let Some(item) = state.item(&mut list, items.len(), ty)? else { return Ok(None) };
                    items.push(item);
                }
                // `Null` refuses a surplus item without reading it.
                matches!(list.next_element::<Null>(), Ok(None)).then(|| Argument::Items(items.into()))
            }
            ValueType::Bytes => {
                // Each number is dropped at once, so only its byte counts.
                let (mut bytes, mut free) = (Vec::new(), State { allow: &mut |_| true, path: Vec::new() });
                while let Some(Argument::Bits(byte)) =
                    free.item(&mut list, bytes.len(), &ValueType::U8).inspect_err(|_| state.path.append(&mut free.path))?
                {
                    state.take::<A::Error>(1)?;
                    bytes.push(byte.to_le_bytes()[0]);
                }
                Some(Argument::Bytes(bytes.into()))
            }
            ValueType::Flags(names) => {
                let mut set = 0_u64;
                while let Some(Argument::Text(name)) = state.item(&mut list, set.count_ones() as usize, &ValueType::String)? {
                    // The validator allows 32 flags.
                    let Some(bit) = names.position(&name).map(|at| 1 << at).filter(|bit| set & bit == 0) else { return Ok(None) };
                    set |= bit;
                }
                Some(Argument::Bits(set))
            }
            _ => None,
        })
    }
}

impl<'de> Visitor<'de> for Value<'_, '_> {
    type Value = Argument;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&expected(self.0))
    }

    fn visit_bool<E: Error>(self, truth: bool) -> Result<Argument, E> {
        let value = matches!(self.0, ValueType::Bool).then_some(Argument::Bits(truth.into()));
        self.made(value)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Argument, E> {
        let value = integer(self.0, number.into());
        self.made(value)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Argument, E> {
        let value = integer(self.0, number.into());
        self.made(value)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Argument, E> {
        let value = match self.0 {
            ValueType::F64 => Some(number.into()),
            // A cast would round a second time, which changes a few numbers.
            ValueType::F32 => format!("{number:e}").parse::<f32>().ok().filter(|_| number.abs() <= MAX_F32).map(Argument::from),
            _ => None,
        };
        self.made(value)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Argument, E> {
        let is_special = NOT_FINITE.contains(&text);
        let value = match self.0 {
            ValueType::String => self.1.take(text.len()).map(|()| Some(Argument::Text(text.into())))?,
            ValueType::Char => text.parse::<char>().ok().map(|letter| Argument::Bits(letter.into())),
            ValueType::F32 if is_special => text.parse::<f32>().ok().map(Argument::from),
            ValueType::F64 if is_special => text.parse::<f64>().ok().map(Argument::from),
            ValueType::Bytes => {
                self.1.take(text.len() / 4 * 3)?;
                BASE64.decode(text).ok().map(|bytes| Argument::Bytes(bytes.into()))
            }
            ValueType::Enum(names) => names.position(text).map(|at| Argument::Case(at, None)),
            ValueType::Variant(names, payloads) => {
                names.position(text).filter(|at| payloads[*at].is_none()).map(|at| Argument::Case(at, None))
            }
            _ => None,
        };
        self.made(value)
    }

    fn visit_unit<E: Error>(self) -> Result<Argument, E> {
        self.made(None)
    }

    fn visit_none<E: Error>(self) -> Result<Argument, E> {
        self.made(Some(Argument::Case(0, None)))
    }

    fn visit_some<D: Deserializer<'de>>(self, json: D) -> Result<Argument, D::Error> {
        match self.0 {
            ValueType::Option(inner) if !matches!(**inner, ValueType::Option(_)) => {
                let inner = Value(inner, self.1).deserialize(json)?;
                self.made(Some(Argument::Case(1, Some(Box::new(inner)))))
            }
            _ => json.deserialize_any(self),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, list: A) -> Result<Argument, A::Error> {
        let value = self.list(list)?;
        self.made(value)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Argument, A::Error> {
        let value = match self.0 {
            ValueType::Record(names, types) => Some(Argument::Items(self.1.fields(object, names, types)?)),
            ValueType::Variant(names, payloads) => match self.1.case(object, names, |at| payloads[at].as_ref())? {
                (at, Some(payload)) => Some(Argument::Case(at, Some(payload))),
                (_, None) => None,
            },
            ValueType::Result(payloads) => {
                let (at, payload) = self.1.case(object, &RESULT, |at| payloads[at].as_ref())?;
                Some(Argument::Case(at, payload))
            }
            ValueType::Option(inner) => Some(Argument::Case(1, self.1.case(object, &OPTION, |_| Some(&**inner))?.1)),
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
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a core value has the low bits of a number")]
fn integer(ty: &ValueType, number: i128) -> Option<Argument> {
    match ty {
        ValueType::F32 => Some((number as f32).into()),
        ValueType::F64 => Some((number as f64).into()),
        _ if !ty.integer()?.has(number) => None,
        ValueType::S64 | ValueType::U64 => Some(Argument::Bits(number as u64)),
        _ => Some(Argument::Bits((number as u32).into())),
    }
}

/// The forms of a type, for errors.
fn expected(ty: &ValueType) -> String {
    use ValueType::{S8, S16, S32, S64, U8, U16, U32, U64};

    let whole = |it: Integer| {
        format!("{}a whole number from {} to {}", if it.is_string() { "a string with " } else { "" }, it.min, it.max)
    };
    match ty {
        ValueType::Bool => "true or false".to_owned(),
        S8 | U8 | S16 | U16 | S32 | U32 | S64 | U64 => ty.integer().map_or_default(whole),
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
