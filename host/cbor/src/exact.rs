//! Reads the exact forms of the SDKs for Python and TypeScript as the plain items that they stand for.
//!
//! This is for the readers of a cache. A serializer has to keep or refuse such a form, because its writer wants the classes back.

use std::borrow::Cow;

use ciborium_ll::{Header, simple};

use super::Fault;
use super::items::{Parts, put};

/// The starts of version 1 of the exact forms. The value follows.
pub(super) const PYTHON: &[u8] = b"\xd8\x1b\x85\x66python\x01\xe0\xd8\x1d\x00";
pub(super) const TYPESCRIPT: &[u8] = b"\x85\xe0\xd8\x1d\x00\x6atypescript\x01";

/// The tag of an array with the name of a class, and the parts of an object.
const OBJECT: u64 = 27;

/// What a value in an exact form is called in errors, and its content.
#[must_use]
pub fn split_exact(value: &[u8]) -> Option<(&'static str, &[u8])> {
    let python = value.strip_prefix(PYTHON).map(|content| ("value with classes of Python", content));
    python.or_else(|| Some(("value with types of TypeScript", value.strip_prefix(TYPESCRIPT)?)))
}

/// A value in the form that all languages share.
///
/// # Errors
/// If it has a type that only its own language knows.
#[inline]
pub fn plain_form(value: &[u8]) -> Result<Cow<'_, [u8]>, Fault> {
    let Some((_, content)) = split_exact(value) else { return Ok(Cow::Borrowed(value)) };
    convert(Parts(content), value.starts_with(PYTHON)).map(Cow::Owned)
}

fn convert(mut parts: Parts<'_>, is_python: bool) -> Result<Vec<u8>, Fault> {
    let mut out = Vec::with_capacity(parts.0.len());
    while let Some((head, part)) = parts.next() {
        match head {
            Header::Tag(OBJECT) if is_python => {
                let (class, count) = object(&mut parts).unwrap_or(("object", 0));
                python_object(class, count, &mut parts, &mut out).ok_or_else(|| {
                    Fault::new(format_args!(
                        "only Python reads this {class:.80}: let the writer name its `type`, or store plain data"
                    ))
                })?;
            }
            // A `Map` and an `ArrayBuffer`.
            Header::Tag(259 | 64) => {}
            Header::Tag(65..=87) => {
                return Err(Fault::new("only TypeScript reads a typed array: let the writer store `Array.from` of it"));
            }
            Header::Simple(simple::UNDEFINED) => put(&mut out, Header::Simple(simple::NULL)),
            _ => out.extend_from_slice(part),
        }
    }
    Ok(out)
}

/// The class of an object, and the number of its parts.
fn object<'a>(parts: &mut Parts<'a>) -> Option<(&'a str, usize)> {
    let (Header::Array(Some(length)), _) = parts.next()? else { return None };
    Some((parts.text()?, length.checked_sub(1)?))
}

/// Writes an object, or for a container the head that its parts follow.
fn python_object(class: &str, count: usize, parts: &mut Parts<'_>, out: &mut Vec<u8>) -> Option<()> {
    let text = |tag, text: String| (tag, Header::Text(Some(text.len())), text.into_bytes());
    let (tag, head, content) = match (class, count) {
        ("builtins.tuple" | "builtins.list", _) => (None, Header::Array(Some(count)), Vec::new()),
        ("builtins.set" | "builtins.frozenset", _) => (Some(258), Header::Array(Some(count)), Vec::new()),
        ("builtins.dict" | "collections.Counter" | "collections.OrderedDict", _) if count.is_multiple_of(2) => {
            (None, Header::Map(Some(count / 2)), Vec::new())
        }
        ("builtins.bytearray" | "decimal.Decimal", 1) => return Some(()),
        ("uuid.UUID", 1) => {
            let number = u128::from_str_radix(&parts.text()?.replace('-', ""), 16).ok()?;
            (Some(37), Header::Bytes(Some(16)), number.to_be_bytes().to_vec())
        }
        ("datetime.date", 3) => text(Some(1004), day(parts)?),
        ("datetime.datetime", 9) => {
            let (day, [hour, minute, second, micros], zone, [_fold]) =
                (day(parts)?, numbers(parts)?, zone(parts)?, numbers(parts)?);
            let fraction = if micros == 0 { String::new() } else { format!(".{micros:06}") };
            text((!zone.is_empty()).then_some(0), format!("{day}T{hour:02}:{minute:02}:{second:02}{fraction}{zone}"))
        }
        _ => return None,
    };
    tag.map(Header::Tag).into_iter().chain([head]).for_each(|head| put(out, head));
    out.extend(content);
    Some(())
}

fn day(parts: &mut Parts<'_>) -> Option<String> {
    numbers(parts).map(|[year, month, day]| format!("{year:04}-{month:02}-{day:02}"))
}

/// The offset of a fixed zone as in RFC 3339, or an empty text for no zone.
fn zone(parts: &mut Parts<'_>) -> Option<String> {
    if parts.next()?.0 == Header::Simple(simple::NULL) {
        return Some(String::new());
    }
    let (("datetime.timezone", count @ (1 | 2)), Header::Tag(OBJECT), ("datetime.timedelta", 3), [days, seconds, 0]) =
        (object(parts)?, parts.next()?.0, object(parts)?, numbers(parts)?)
    else {
        return None;
    };
    if count == 2 {
        let _name = parts.text()?;
    }
    let offset = days * 86_400 + seconds;
    let (sign, minutes) = (if offset < 0 { '-' } else { '+' }, offset.abs() / 60);
    (offset % 60 == 0).then(|| format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60))
}

fn numbers<const N: usize>(parts: &mut Parts<'_>) -> Option<[i64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = match parts.next()?.0 {
            Header::Positive(n) => u32::try_from(n).ok()?.into(),
            Header::Negative(n) => !i64::from(u32::try_from(n).ok()?),
            _ => return None,
        };
    }
    Some(numbers)
}
