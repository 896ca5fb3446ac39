//! Reads a serde type from CBOR in any form.

use std::borrow::Cow;
use std::cell::Cell;
use std::str::FromStr;

use ciborium_ll::{Decoder, Header, simple, tag};
use serde::de::value::{SeqDeserializer, StrDeserializer, U64Deserializer};
use serde::de::{self, Deserialize, DeserializeOwned, DeserializeSeed, Deserializer, Error as _, Unexpected, Visitor};

use super::quoted_keys::{Key, watch};
use super::usage::{Names, Usage};
use super::{Fault, Format, MAX_NESTING, MIXED_KEYS, RAW_JSON, TAG_ENUM, TAGGED, UNTAGGED, address, tag_name};

/// Reads the first data item, and returns the bytes after it too. Nothing records the form of a value, so the others are tried if it does not
/// have the usual one of its format.
///
/// # Errors
/// If the bytes do not begin with a value of this type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], format: Format) -> Result<(T, &[u8]), Fault> {
    decode_noting(bytes, format, None)
}

/// What a type does with the fields of a value. `None` if it cannot read the value.
pub(super) fn observe<T: DeserializeOwned>(bytes: &[u8], format: Format) -> Option<Usage<'_>> {
    let usage = Usage::new(bytes);
    decode_noting::<T>(bytes, format, Some(&usage)).is_ok().then_some(usage)
}

fn decode_noting<'a, T: DeserializeOwned>(
    bytes: &'a [u8],
    format: Format,
    usage: Option<&Usage<'_>>,
) -> Result<(T, &'a [u8]), Fault> {
    let [first, second] = Expect::unmixed(format);
    let (mut result, mut rest) = attempt(bytes, format, first, usage);
    for expect in [second, Expect::Either] {
        if result.is_ok() {
            break;
        }
        let (other, other_rest) = attempt(bytes, format, expect, usage);
        // The attempt that came furthest had the right form, so its error names the real problem.
        if other.is_ok() || other_rest.len() < rest.len() {
            (result, rest) = (other, other_rest);
        }
    }
    Ok((result?, rest))
}

/// The same for a value that has one form throughout.
pub(super) fn decode_unmixed<T: DeserializeOwned>(bytes: &[u8], format: Format) -> Option<T> {
    Expect::unmixed(format).into_iter().find_map(|expect| attempt(bytes, format, expect, None).0.ok())
}

/// The same for the compact form alone.
pub(super) fn decode_compact<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Option<(T, &'de [u8])> {
    let mut reader = Reader::new(bytes, Expect::Compact, None);
    Some((T::deserialize(&mut reader).ok()?, reader.rest))
}

/// Reads a value in one form. If a flattened field could not read keys that are in quotes, it reads the value again without these.
fn attempt<'a, T: DeserializeOwned>(
    bytes: &'a [u8],
    format: Format,
    expect: Expect,
    usage: Option<&Usage<'_>>,
) -> (Result<T, Fault>, &'a [u8]) {
    let read = |unquoting: Option<&Unquoting>| {
        let mut reader = Reader { usage, ..Reader::new(bytes, expect, unquoting) };
        (T::deserialize(&mut reader), &bytes[reader.at()..])
    };
    if format == Format::Cbor {
        return read(None);
    }
    let (result, mut first) = watch(|| read(None));
    if first.quoted.is_empty() {
        return result;
    }
    first.quoted.sort_unstable();
    // An untagged enum tries each variant, so its mismatches lose nothing. It shows itself by refusing a probe in their place.
    let probing = Unquoting { wanted: first.quoted, is_probe: true, has_wanted: Cell::new(false), within: Cell::new(None) };
    if watch(|| read(Some(&probing))).1.untagged > first.untagged || !probing.has_wanted.get() {
        return result;
    }
    let (result, second) = watch(|| read(Some(&Unquoting { is_probe: false, ..probing })));
    if second.unquoted > first.unquoted { (Err(Fault::new(MIXED_KEYS)), &[]) } else { result }
}

/// The state of a read that takes the quotes off the keys in flattened fields.
struct Unquoting {
    /// The addresses of the texts that the first read could not use, in order.
    wanted: Vec<usize>,
    is_probe: bool,
    /// Whether one of them is such a key.
    has_wanted: Cell<bool>,
    /// The depth of the struct with flattened fields that is being read.
    within: Cell<Option<usize>>,
}

/// The form in which types are asked to read themselves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expect {
    Compact,
    Text,
    /// The text form where the item is text. serde's buffer gets addresses as text.
    Either,
}

impl Expect {
    /// The usual one comes first.
    fn unmixed(format: Format) -> [Self; 2] {
        if format == Format::BareJson { [Self::Text, Self::Compact] } else { [Self::Compact, Self::Text] }
    }
}

/// The major types of RFC 8949 that decide how an item is read.
pub(super) const UNSIGNED: u8 = 0;
pub(super) const NEGATIVE: u8 = 1;
pub(super) const BYTES: u8 = 2;
pub(super) const TEXT: u8 = 3;
pub(super) const ARRAY: u8 = 4;
pub(super) const MAP: u8 = 5;
pub(super) const TAG: u8 = 6;
pub(super) const SIMPLE: u8 = 7;

/// Whole items of one byte.
const NULL: u8 = 0xf6;
const UNDEFINED: u8 = 0xf7;
pub(super) const BREAK: u8 = 0xff;

struct Reader<'de> {
    rest: &'de [u8],
    size: usize,
    expect: Expect,
    /// The position of the latest map key.
    key_at: Option<usize>,
    depth: usize,
    unquoting: Option<&'de Unquoting>,
    usage: Option<&'de Usage<'de>>,
}

impl<'de> Reader<'de> {
    #[inline]
    fn new(bytes: &'de [u8], expect: Expect, unquoting: Option<&'de Unquoting>) -> Self {
        Self { rest: bytes, size: bytes.len(), expect, key_at: None, depth: 0, unquoting, usage: None }
    }

    #[inline]
    fn at(&self) -> usize {
        self.size - self.rest.len()
    }

    #[inline]
    fn next_is(&self, major: u8) -> bool {
        self.rest.first().is_some_and(|first| first >> 5 == major)
    }

    /// Skips the next byte if it is this one.
    #[inline]
    fn skip(&mut self, byte: u8) -> bool {
        self.rest.strip_prefix(&[byte]).map(|rest| self.rest = rest).is_some()
    }

    #[inline]
    fn head(&mut self) -> Result<Header, Fault> {
        // Most heads are one byte, for which the general decoder takes several times as long.
        let (&first, rest) = self.rest.split_first().ok_or_else(truncated)?;
        let head = match (first >> 5, first & 0x1f) {
            (UNSIGNED, n @ ..24) => Header::Positive(n.into()),
            (TEXT, n @ ..24) => Header::Text(Some(n.into())),
            (ARRAY, n @ ..24) => Header::Array(Some(n.into())),
            (MAP, n @ ..24) => Header::Map(Some(n.into())),
            _ => return self.any_head(),
        };
        self.rest = rest;
        Ok(head)
    }

    fn any_head(&mut self) -> Result<Header, Fault> {
        let at = self.at();
        Decoder::from(&mut self.rest).pull().map_err(|why| match why {
            ciborium_ll::Error::Io(_) => truncated(),
            ciborium_ll::Error::Syntax(_) => malformed(at),
        })
    }

    /// The next head that is not a tag. A type that does not ask for tags ignores them.
    #[inline]
    fn untagged_head(&mut self) -> Result<Header, Fault> {
        self.skip_tags()?;
        self.head()
    }

    #[inline]
    fn skip_tags(&mut self) -> Result<(), Fault> {
        while self.next_is(TAG) {
            self.head()?;
        }
        Ok(())
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'de [u8], Fault> {
        self.rest.split_off(..length).ok_or_else(truncated)
    }

    /// Joins the chunks of a string of indefinite length.
    fn chunks(&mut self, major: u8) -> Result<Vec<u8>, Fault> {
        let mut whole = Vec::new();
        while !self.skip(BREAK) {
            let at = self.at();
            match (major, self.head()?) {
                (BYTES, Header::Bytes(Some(length))) | (TEXT, Header::Text(Some(length))) => whole.extend(self.take(length)?),
                _ => return Err(malformed(at)),
            }
        }
        Ok(whole)
    }

    fn bytes(&mut self, length: Option<usize>) -> Result<Cow<'de, [u8]>, Fault> {
        match length {
            Some(length) => self.take(length).map(Cow::Borrowed),
            None => self.chunks(BYTES).map(Cow::Owned),
        }
    }

    #[inline]
    fn text(&mut self, length: Option<usize>) -> Result<Cow<'de, str>, Fault> {
        let at = self.at();
        match length {
            Some(length) => str::from_utf8(self.take(length)?).map(Cow::Borrowed).map_err(|_| malformed(at)),
            None => String::from_utf8(self.chunks(TEXT)?).map(Cow::Owned).map_err(|_| malformed(at)),
        }
    }

    /// Reads the digits after the tag of a bignum. Reads nothing if they do not fit.
    fn bignum(&mut self) -> Option<u128> {
        let mut ahead = Self { ..*self };
        let Header::Bytes(length) = ahead.head().ok()? else { return None };
        let n = ahead.bytes(length).ok()?.iter().try_fold(0_u128, |n, &digit| Some(n.checked_mul(256)? | u128::from(digit)))?;
        *self = ahead;
        Some(n)
    }

    /// Reads a map key that JSON has in quotes. Reads nothing if the next item is anything else.
    #[inline]
    fn quoted<T: FromStr>(&mut self) -> Option<T> {
        if !self.next_is(TEXT) || self.key_at != Some(self.at()) {
            return None;
        }
        let (text, rest) = decode_compact::<&str>(self.rest)?;
        text.parse().ok().inspect(|_| self.rest = rest)
    }

    /// The same for serde's buffer, in the second read of a value. `is_flattened` is for a key of the struct itself.
    #[cold]
    fn unquoted(&mut self, is_flattened: bool) -> Option<Key> {
        let Unquoting { wanted, is_probe, has_wanted, within } = self.unquoting?;
        within.set(within.get().or(is_flattened.then_some(self.depth)));
        within.get().filter(|_| self.next_is(TEXT) && self.key_at == Some(self.at()))?;
        let (text, rest) = decode_compact::<&str>(self.rest)?;
        let key =
            if *is_probe { wanted.binary_search(&text.as_ptr().addr()).ok().map(|_| Key::Probe) } else { Key::parse(text) }?;
        has_wanted.set(true);
        self.rest = rest;
        Some(key)
    }

    #[inline]
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, Fault>) -> Result<T, Fault> {
        if self.depth == MAX_NESTING {
            return Err(Fault::too_deep());
        }
        self.depth += 1;
        let result = read(self);
        if let Some(Unquoting { within, .. }) = self.unquoting {
            within.set(within.get().filter(|depth| *depth < self.depth));
        }
        self.depth -= 1;
        result
    }

    /// Reads an array or a map to its end. Items that were left over would be taken for those after it.
    #[inline]
    fn items<T>(&mut self, left: Option<usize>, read: impl FnOnce(&mut Items<'_, 'de>) -> Result<T, Fault>) -> Result<T, Fault> {
        self.nested(|reader| {
            let mut items = Items { reader, left, fields: None };
            let value = read(&mut items)?;
            if items.advance() { Err(too_many()) } else { Ok(value) }
        })
    }

    /// Reads a number, a boolean or null.
    #[inline]
    fn scalar<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Fault> {
        loop {
            return match self.head()? {
                Header::Positive(n) => visitor.visit_u64(n),
                Header::Negative(n) => visit_negative(n.into(), visitor),
                Header::Float(number) => visitor.visit_f64(number),
                Header::Simple(value @ (simple::FALSE | simple::TRUE)) => visitor.visit_bool(value == simple::TRUE),
                Header::Simple(simple::NULL | simple::UNDEFINED) => visitor.visit_unit(),
                Header::Tag(sign @ (tag::BIGPOS | tag::BIGNEG)) => {
                    visit_bignum(sign, self.bignum().ok_or_else(too_large)?, visitor)
                }
                Header::Tag(_) => continue,
                other => Err(unexpected(other, &visitor)),
            };
        }
    }

    /// Reads an integer of the type for which a visitor has asked. Some have no method for any other.
    #[inline]
    fn integer<T: FromStr + TryFrom<u128> + TryFrom<i128>>(&mut self, expected: &dyn de::Expected) -> Result<T, Fault> {
        if let Some(key) = self.quoted() {
            return Ok(key);
        }
        loop {
            let head = self.head()?;
            let integer = match head {
                Header::Positive(n) => T::try_from(u128::from(n)).ok(),
                Header::Negative(n) => T::try_from(!i128::from(n)).ok(),
                Header::Tag(tag::BIGPOS) => self.bignum().and_then(|n| T::try_from(n).ok()),
                Header::Tag(tag::BIGNEG) => self.bignum().and_then(|n| T::try_from(!i128::try_from(n).ok()?).ok()),
                Header::Tag(_) => continue,
                _ => None,
            };
            return integer.ok_or_else(|| unexpected(head, expected));
        }
    }
}

macro_rules! integers {
    ($visit:ident: $($method:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
            let integer = self.integer(&visitor)?;
            visitor.$visit(integer)
        }
    )*};
}

macro_rules! forward {
    ($to:ident: $($method:ident($($unused:ty),*))*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, $(_: $unused,)* visitor: V) -> Result<V::Value, Fault> {
            self.$to(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Fault;

    integers!(visit_i64: deserialize_i8 deserialize_i16 deserialize_i64);
    integers!(visit_u64: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    integers!(visit_i128: deserialize_i128);
    integers!(visit_u128: deserialize_u128);
    forward!(scalar: deserialize_unit() deserialize_unit_struct(&'static str));
    forward!(deserialize_f64: deserialize_f32());
    forward!(deserialize_seq: deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize));

    fn is_human_readable(&self) -> bool {
        self.expect == Expect::Text || self.expect == Expect::Either && self.next_is(TEXT)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        if let Some(usage) = self.usage {
            usage.note_untyped(self.at());
        }
        if self.expect == Expect::Either
            && let Some((text, rest)) = address::as_text(self.rest)
            && address::is_buffer(&visitor)
        {
            self.rest = rest;
            return visitor.visit_string(text);
        }
        if self.unquoting.is_some()
            && address::is_buffer(&visitor)
            && let Some(key) = self.unquoted(false)
        {
            return visit_key(&key, visitor);
        }
        match self.rest.first().map(|first| first >> 5) {
            Some(BYTES) => self.deserialize_bytes(visitor),
            Some(TEXT) => self.deserialize_str(visitor),
            Some(ARRAY) => self.deserialize_seq(visitor),
            Some(MAP) => self.deserialize_map(visitor),
            Some(TAG) => {
                let start = self.rest;
                let Header::Tag(number) = self.head()? else { return Err(malformed(self.at())) };
                let is_bignum = matches!(number, tag::BIGPOS | tag::BIGNEG);
                if is_bignum
                    // Longer digits stay a tagged item, which a `Value` can hold.
                    && let Ok(Header::Bytes(Some(..=16))) = Decoder::from(self.rest).pull()
                    && let Some(n) = self.bignum()
                {
                    return visit_bignum(number, n, visitor);
                }
                // The buffer cannot hold a tag, and the types that it serves would ignore that.
                if !is_bignum && address::is_buffer(&visitor) {
                    return self.nested(|reader| reader.deserialize_any(visitor));
                }
                self.rest = start;
                self.nested(|reader| visitor.visit_enum(Tagged::read(reader)?)).map_err(|why| for_tag(why, number))
            }
            _ => self.scalar(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        if let Some(usage) = self.usage {
            usage.note_skipped(self.at());
        }
        self.skip_tags()?;
        self.deserialize_any(visitor)
    }

    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.skip_tags()?;
        if self.unquoting.is_some()
            && std::mem::needs_drop::<V::Value>()
            && let Some(key) = self.unquoted(true)
        {
            return visit_key(&key, visitor);
        }
        // A flattened map can have any keys, and its identifiers own them. A plain struct would take a number for the position of a field.
        if self.next_is(TEXT) || !self.next_is(BYTES) && !std::mem::needs_drop::<V::Value>() {
            return self.deserialize_str(visitor);
        }
        if self.next_is(BYTES) { self.deserialize_bytes(visitor) } else { self.scalar(visitor) }
    }

    #[inline]
    fn deserialize_i32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let is_text = self.next_is(TEXT);
        let integer = self.integer(&visitor).map_err(|why| if is_text { for_protobuf(&why, "an enum", PROST) } else { why })?;
        visitor.visit_i64(integer)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.quoted() {
            Some(key) => visitor.visit_bool(key),
            None => self.scalar(visitor),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.quoted() {
            Some(key) => visitor.visit_f64(key),
            None => self.scalar(visitor),
        }
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let text = String::deserialize(self)?;
        match text.parse() {
            Ok(character) => visitor.visit_char(character),
            Err(_) => Err(unexpected(Header::Text(None), &visitor)),
        }
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.untagged_head()? {
            Header::Text(length) => match self.text(length)? {
                Cow::Borrowed(text) => visitor.visit_borrowed_str(text),
                Cow::Owned(text) => visitor.visit_string(text),
            },
            other => Err(unexpected(other, &visitor)),
        }
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.untagged_head()? {
            Header::Text(length) => visitor.visit_string(self.text(length)?.into_owned()),
            other => Err(unexpected(other, &visitor)),
        }
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.untagged_head()? {
            Header::Bytes(Some(length)) => visitor.visit_borrowed_bytes(self.take(length)?),
            Header::Bytes(None) => visitor.visit_byte_buf(self.chunks(BYTES)?),
            Header::Array(length) => self.items(length, |items| visitor.visit_seq(items)),
            other => Err(unexpected(other, &visitor)),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.untagged_head()? {
            Header::Bytes(length) => visitor.visit_byte_buf(self.bytes(length)?.into_owned()),
            Header::Array(length) => self.items(length, |items| visitor.visit_seq(items)),
            other => Err(unexpected(other, &visitor)),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        if self.skip(NULL) || self.skip(UNDEFINED) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Fault> {
        if name == RAW_JSON { self.deserialize_map(visitor) } else { visitor.visit_newtype_struct(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.untagged_head()? {
            Header::Array(length) => self.items(length, |items| visitor.visit_seq(items)),
            Header::Bytes(length) => SeqDeserializer::new(self.bytes(length)?.iter().copied()).deserialize_any(visitor),
            other => Err(unexpected(other, &visitor)),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.untagged_head()? {
            Header::Map(length) => self.items(length, |items| visitor.visit_map(items)),
            other => Err(unexpected(other, &visitor)),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &'static str, fields: Names, visitor: V) -> Result<V::Value, Fault> {
        match self.untagged_head()? {
            Header::Map(length) => self.items(length, |items| {
                items.fields = Some(fields);
                visitor.visit_map(items)
            }),
            other => Err(unexpected(other, &visitor)),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(self, name: &'static str, variants: Names, visitor: V) -> Result<V::Value, Fault> {
        if name == TAG_ENUM {
            return self.nested(|reader| visitor.visit_enum(Tagged::read(reader)?));
        }
        match self.untagged_head()? {
            Header::Text(length) => {
                let variant = self.text(length)?;
                visitor.visit_enum(StrDeserializer::new(&variant)).map_err(|why| match decode_compact::<&str>(self.rest) {
                    // The name of a `oneof`'s member is followed by that member.
                    Some((next, _)) if next == variant => for_protobuf(&why, "a `oneof`", PROST),
                    _ => why,
                })
            }
            Header::Map(length @ (Some(1) | None)) => {
                let start = self.rest;
                self.items(length, |items| de::value::MapAccessDeserializer::new(items).deserialize_enum(name, &[], visitor))
                    .map_err(
                        |why| if has_other_case(start, variants) { for_protobuf(&why, "a `oneof`", "variants") } else { why },
                    )
            }
            other => Err(unexpected(other, &visitor)),
        }
    }
}

/// The items of an array, or the pairs of a map.
struct Items<'a, 'de> {
    reader: &'a mut Reader<'de>,
    /// `None`: until the break.
    left: Option<usize>,
    /// Those that a struct has declared.
    fields: Option<Names>,
}

impl Items<'_, '_> {
    /// Counts the next item. False if there is none.
    #[inline]
    fn advance(&mut self) -> bool {
        if self.left == Some(0) || self.left.is_none() && self.reader.skip(BREAK) {
            self.left = Some(0);
            return false;
        }
        self.left = self.left.map(|left| left - 1);
        true
    }

    /// A damaged length must not reserve memory.
    #[inline]
    fn at_most(&self) -> Option<usize> {
        self.left.map(|left| left.min(self.reader.rest.len()))
    }
}

impl<'de> de::SeqAccess<'de> for Items<'_, 'de> {
    type Error = Fault;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        if self.advance() { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }

    fn size_hint(&self) -> Option<usize> {
        self.at_most()
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, 'de> {
    type Error = Fault;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        if !self.advance() {
            return Ok(None);
        }
        self.reader.key_at = Some(self.reader.at());
        seed.deserialize(&mut *self.reader).map(Some)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        if let Some(usage) = self.reader.usage {
            usage.note_entry(self.reader.key_at, self.reader.at(), self.fields);
        }
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        self.at_most()
    }
}

/// An item and its tag, if it has one, as the enum that ciborium's types expect.
struct Tagged<'a, 'de> {
    tag: Option<u64>,
    item: Items<'a, 'de>,
}

impl<'a, 'de> Tagged<'a, 'de> {
    fn read(reader: &'a mut Reader<'de>) -> Result<Self, Fault> {
        let tag = match reader.next_is(TAG).then(|| reader.head()).transpose()? {
            Some(Header::Tag(tag)) => Some(tag),
            _ => None,
        };
        Ok(Self { tag, item: Items { reader, left: Some(1), fields: None } })
    }
}

impl<'de> de::EnumAccess<'de> for Tagged<'_, 'de> {
    type Error = Fault;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Fault> {
        seed.deserialize(StrDeserializer::new(if self.tag.is_some() { TAGGED } else { UNTAGGED })).map(|name| (name, self))
    }
}

impl<'de> de::VariantAccess<'de> for Tagged<'_, 'de> {
    type Error = Fault;

    fn unit_variant(self) -> Result<(), Fault> {
        Err(unexpected(Header::Tag(0), &"a unit variant"))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Fault> {
        seed.deserialize(self.item.reader)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_seq(self)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: Names, visitor: V) -> Result<V::Value, Fault> {
        Err(unexpected(Header::Tag(0), &visitor))
    }
}

impl<'de> de::SeqAccess<'de> for Tagged<'_, 'de> {
    type Error = Fault;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        match self.tag.take() {
            Some(tag) => seed.deserialize(U64Deserializer::new(tag)).map(Some),
            None => self.item.next_element_seed(seed),
        }
    }
}

fn visit_key<'de, V: Visitor<'de>>(key: &Key, visitor: V) -> Result<V::Value, Fault> {
    match *key {
        Key::Unsigned(n) => visitor.visit_u64(n),
        Key::Signed(n) => visitor.visit_i64(n),
        Key::Float(number) => visitor.visit_f64(number),
        Key::Probe => visitor.visit_unit(),
        Key::Bool(value) => visitor.visit_bool(value),
    }
}

/// serde sees a tag as an enum, which says nothing to the reader of an error.
#[cold]
fn for_tag(why: Fault, tag: u64) -> Fault {
    let Some(expected) = why.0.strip_prefix("invalid type: enum, ") else { return why };
    Fault::new(format_args!("invalid type: {} (tag {tag}), {expected}: read it with a type of its own", tag_name(tag)))
}

fn visit_bignum<'de, V: Visitor<'de>>(sign: u64, n: u128, visitor: V) -> Result<V::Value, Fault> {
    if sign == tag::BIGPOS { visitor.visit_u128(n) } else { visit_negative(n, visitor) }
}

/// Visits the integer `-1 - n`.
fn visit_negative<'de, V: Visitor<'de>>(n: u128, visitor: V) -> Result<V::Value, Fault> {
    match i64::try_from(n) {
        Ok(n) => visitor.visit_i64(!n),
        Err(_) => visitor.visit_i128(!i128::try_from(n).map_err(|_| too_large())?),
    }
}

#[cold]
fn unexpected(head: Header, expected: &dyn de::Expected) -> Fault {
    let found = match head {
        Header::Positive(n) => Unexpected::Unsigned(n),
        Header::Negative(n) => i64::try_from(n).map_or(Unexpected::Other("large integer"), |n| Unexpected::Signed(!n)),
        Header::Float(number) => Unexpected::Float(number),
        Header::Simple(value @ (simple::FALSE | simple::TRUE)) => Unexpected::Bool(value == simple::TRUE),
        Header::Simple(simple::NULL) => Unexpected::Other("null"),
        Header::Simple(_) => Unexpected::Other("simple value"),
        Header::Tag(tag::BIGPOS | tag::BIGNEG) => Unexpected::Other("large integer"),
        Header::Tag(_) => Unexpected::Other("tag"),
        Header::Break => Unexpected::Other("break"),
        Header::Bytes(_) => Unexpected::Other("bytes"),
        Header::Text(_) => Unexpected::Other("string"),
        Header::Array(_) => Unexpected::Seq,
        Header::Map(_) => Unexpected::Map,
    };
    Fault::invalid_type(found, expected)
}

const PROST: &str = "form = \"prost\"";

/// Only this crate sees the type of a reader, so the Protobuf stage cannot say that it has the wrong form.
#[cold]
fn for_protobuf(why: &Fault, what: &str, setting: &str) -> Fault {
    Fault::new(format_args!("{why} (if this is {what} of the Protobuf stage, give that stage the setting `{setting}`)"))
}

/// Whether the next item names one of the variants, but in another case.
#[cold]
fn has_other_case(rest: &[u8], variants: Names) -> bool {
    let letters = |name: &str| name.replace('_', "").to_ascii_lowercase();
    decode_compact::<&str>(rest)
        .is_some_and(|(name, _)| !variants.contains(&name) && variants.iter().any(|variant| letters(variant) == letters(name)))
}

fn truncated() -> Fault {
    Fault::new("the bytes end within the item")
}

fn malformed(at: usize) -> Fault {
    Fault::new(format_args!("byte {at} is not allowed there"))
}

fn too_large() -> Fault {
    Fault::new("an integer has over 128 bits")
}

fn too_many() -> Fault {
    Fault::new("an array or a map has more items than its type")
}
