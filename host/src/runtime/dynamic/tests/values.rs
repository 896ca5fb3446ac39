//! Turns what the reader has read into the dynamic values of wasmtime. The fuzz target uses this too.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use wasmtime::component::Val;

use super::{Argument, T};

/// The form of bytes and of integers of 64 bits.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Large {
    AsNumbers,
    AsStrings,
}

#[allow(clippy::cast_possible_truncation, reason = "the type tells which bits count")]
pub(super) fn as_value(ty: &T, argument: &Argument, form: Large) -> Val {
    let part = |(ty, argument)| as_value(ty, argument, form);
    let payload = |ty: Option<&T>, it: Option<&Argument>| ty.zip(it).map(|(ty, it)| Box::new(as_value(ty, it, form)));
    match (ty, argument) {
        (T::U64, Argument::Bits(bits)) if form == Large::AsStrings => Val::String(bits.to_string()),
        (T::S64, Argument::Bits(bits)) if form == Large::AsStrings => Val::String(bits.cast_signed().to_string()),
        (T::Bytes, Argument::Bytes(bytes)) if form == Large::AsStrings => Val::String(STANDARD.encode(bytes)),
        (T::Bool, Argument::Bits(bits)) => Val::Bool(*bits == 1),
        (T::S8, Argument::Bits(bits)) => Val::S8(*bits as i8),
        (T::U8, Argument::Bits(bits)) => Val::U8(*bits as u8),
        (T::S16, Argument::Bits(bits)) => Val::S16(*bits as i16),
        (T::U16, Argument::Bits(bits)) => Val::U16(*bits as u16),
        (T::S32, Argument::Bits(bits)) => Val::S32(*bits as i32),
        (T::U32, Argument::Bits(bits)) => Val::U32(*bits as u32),
        (T::S64, Argument::Bits(bits)) => Val::S64(bits.cast_signed()),
        (T::U64, Argument::Bits(bits)) => Val::U64(*bits),
        (T::F32, Argument::Bits(bits)) => Val::Float32(f32::from_bits(*bits as u32)),
        (T::F64, Argument::Bits(bits)) => Val::Float64(f64::from_bits(*bits)),
        (T::Char, Argument::Bits(bits)) if let Some(letter) = char::from_u32(*bits as u32) => Val::Char(letter),
        (T::Flags(names), Argument::Bits(bits)) => {
            Val::Flags((0..names.len()).filter(|at| bits >> at & 1 == 1).map(|at| names[at].clone()).collect())
        }
        (T::String, Argument::Text(text)) => Val::String(text.to_string()),
        (T::Bytes, Argument::Bytes(bytes)) => Val::List(bytes.iter().copied().map(Val::U8).collect()),
        (T::List(ty), Argument::Items(items)) => Val::List(items.iter().map(|item| as_value(ty, item, form)).collect()),
        (T::Tuple(types), Argument::Items(items)) => Val::Tuple(types.iter().zip(items).map(part).collect()),
        (T::Record(names, types), Argument::Items(items)) => {
            Val::Record(names.iter().cloned().zip(types.iter().zip(items).map(part)).collect())
        }
        (T::Enum(names), Argument::Case(at, None)) => Val::Enum(names[*at].clone()),
        (T::Variant(names, types), Argument::Case(at, it)) => {
            Val::Variant(names[*at].clone(), payload(types[*at].as_ref(), it.as_deref()))
        }
        (T::Option(_), Argument::Case(0, None)) => Val::Option(None),
        (T::Option(ty), Argument::Case(1, it)) => Val::Option(payload(Some(ty), it.as_deref())),
        (T::Result(types), Argument::Case(0, it)) => Val::Result(Ok(payload(types[0].as_ref(), it.as_deref()))),
        (T::Result(types), Argument::Case(1, it)) => Val::Result(Err(payload(types[1].as_ref(), it.as_deref()))),
        _ => unreachable!("{argument:?} is no {ty:?}"),
    }
}
