//! Fits the values of a platform's world to a build for an earlier version of it, which lacks some optional fields and parameters.
//!
//! The program has compared the two worlds before it loads a build. `None` is for values that do not fit all the same.

use wasmtime::component::{Type, Val};

use super::exports::Signature;
use super::reader::Argument;
use super::types::{Labels, ValueType};

/// The place of a build's parameter in the world. Parameters can be renamed, so their names count only if the world has more.
pub(super) fn parameter_place(world: &Labels, count: usize, (at, name): (usize, &str)) -> Option<usize> {
    if world.len() == count { Some(at) } else { world.position(name) }
}

/// The arguments of an export, without what the build does not know.
pub(super) fn arguments(values: Box<[Argument]>, world: &Signature, build: &Signature) -> Option<Box<[Argument]>> {
    let places = build.names.iter().enumerate().map(|(at, name)| parameter_place(&world.names, build.names.len(), (at, name)));
    fields(values, places, &world.parameters, &build.parameters)
}

fn fields(
    mut values: Box<[Argument]>,
    places: impl Iterator<Item = Option<usize>>,
    world: &[ValueType],
    build: &[ValueType],
) -> Option<Box<[Argument]>> {
    places.zip(build).map(|(at, ty)| narrow(take(&mut values, at?)?, world.get(at?)?, ty)).collect()
}

fn take(values: &mut [Argument], at: usize) -> Option<Argument> {
    Some(std::mem::replace(values.get_mut(at)?, Argument::Bits(0)))
}

fn narrow(value: Argument, world: &ValueType, build: &ValueType) -> Option<Argument> {
    let part = |at, value| narrow(value, world.part(at)?, build.part(at)?);
    Some(match (value, world, build) {
        (Argument::Items(values), ValueType::Record(names, types), ValueType::Record(known, known_types)) => {
            Argument::Items(fields(values, known.iter().map(|name| names.position(name)), types, known_types)?)
        }
        (Argument::Items(values), ..) => {
            Argument::Items(values.into_iter().enumerate().map(|(at, value)| part(at, value)).collect::<Option<_>>()?)
        }
        (Argument::Case(at, Some(payload)), ..) => Argument::Case(at, Some(Box::new(part(at, *payload)?))),
        (value, ..) => value,
    })
}

/// The result of an import as a dynamic value of wasmtime, without what the build does not know.
#[cfg_attr(not(feature = "http"), allow(dead_code, reason = "only a served plugin has imports in JSON"))]
pub(super) fn result(value: Argument, world: &ValueType, build: &Type) -> Option<Val> {
    let part = |at, value, ty: Type| result(value, world.part(at)?, &ty);
    let payload = |at, value: Option<Box<Argument>>, ty: Option<Type>| match value {
        Some(value) => Some(Some(Box::new(part(at, *value, ty?)?))),
        None => Some(None),
    };
    Some(match (value, build) {
        (Argument::Bits(bits), _) => scalar(bits, build)?,
        (Argument::Text(text), _) => Val::String(text.into()),
        (Argument::Bytes(bytes), _) => Val::List(bytes.into_iter().map(Val::U8).collect()),
        (Argument::Items(items), Type::List(list)) => {
            Val::List(items.into_iter().map(|item| part(0, item, list.ty())).collect::<Option<_>>()?)
        }
        (Argument::Items(items), Type::Tuple(tuple)) => {
            let items = items.into_iter().zip(tuple.types()).enumerate();
            Val::Tuple(items.map(|(at, (item, ty))| part(at, item, ty)).collect::<Option<_>>()?)
        }
        (Argument::Items(mut values), Type::Record(record)) if let ValueType::Record(names, _) = world => {
            let fields = record.fields().map(|field| {
                let at = names.position(field.name)?;
                Some((field.name.to_owned(), part(at, take(&mut values, at)?, field.ty)?))
            });
            Val::Record(fields.collect::<Option<_>>()?)
        }
        (Argument::Case(at, value), Type::Variant(variant)) => {
            let case = variant.cases().nth(at)?;
            Val::Variant(case.name.to_owned(), payload(at, value, case.ty)?)
        }
        (Argument::Case(at, _), Type::Enum(cases)) => Val::Enum(cases.names().nth(at)?.to_owned()),
        (Argument::Case(at, value), Type::Option(option)) => Val::Option(payload(at, value, Some(option.ty()))?),
        (Argument::Case(0, value), Type::Result(result)) => Val::Result(Ok(payload(0, value, result.ok())?)),
        (Argument::Case(at, value), Type::Result(result)) => Val::Result(Err(payload(at, value, result.err())?)),
        _ => return None,
    })
}

#[allow(clippy::cast_possible_truncation, reason = "the reader has checked the range")]
fn scalar(bits: u64, ty: &Type) -> Option<Val> {
    Some(match ty {
        Type::Bool => Val::Bool(bits != 0),
        Type::S8 => Val::S8(bits as i8),
        Type::U8 => Val::U8(bits as u8),
        Type::S16 => Val::S16(bits as i16),
        Type::U16 => Val::U16(bits as u16),
        Type::S32 => Val::S32(bits as i32),
        Type::U32 => Val::U32(bits as u32),
        Type::S64 => Val::S64(bits.cast_signed()),
        Type::U64 => Val::U64(bits),
        Type::Float32 => Val::Float32(f32::from_bits(bits as u32)),
        Type::Float64 => Val::Float64(f64::from_bits(bits)),
        Type::Char => Val::Char(char::from_u32(bits as u32)?),
        Type::Flags(flags) => {
            Val::Flags(flags.names().zip(0..).filter(|(_, at)| bits >> at & 1 == 1).map(|(name, _)| name.to_owned()).collect())
        }
        _ => return None,
    })
}
