//! Writes a serde type as CBOR.

use std::cell::Cell;

use ciborium_ll::{Decoder, Encoder, Header, simple, tag};
use serde::ser::{self, Serialize, Serializer};

use super::decode::{TEXT, decode_compact};
use super::{Fault, MAX_NESTING, RAW_JSON, TAG_ENUM, TAGGED, UNTAGGED};

/// How types represent themselves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// As with ciborium.
    Compact,
    /// All types have their text form.
    Text,
    /// As with `serde_json`: the text form, with map keys as text and bytes as arrays.
    Json,
    /// The text form, with the tag [`MARK`] before each sequence and each map key that is data. That tells them from tuples and from
    /// the names of fields. It is only for comparisons.
    Marked,
}

/// The tag of [`Form::Marked`]. It has one byte and no meaning in RFC 8949.
pub(super) const MARK: u64 = 6;

/// Which places of a value are written for serde's buffer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Buffers {
    Ignored,
    /// All of a map of unknown length, as which serde writes a struct with flattened fields. Also the rest of a struct or map that begins
    /// with a bare `str`, as which serde writes the tag of an enum. An untagged enum has no sign: it is written exactly as its content is.
    Guessed,
    /// The same places, but all count as [`Place::Buffered`]. It is for a caller that has other forms to try.
    Assumed,
}

/// How likely it is that serde reads an item through its buffer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Plain,
    /// In a flattened field, or beside one. Types have their text form.
    MaybeBuffered,
    /// After a tag. What the buffer cannot hold is refused too.
    Buffered,
}

/// Writes a value as one data item.
pub(super) fn write<T: Serialize + ?Sized>(value: &T, form: Form, buffers: Buffers) -> Result<Encoded, Fault> {
    let out =
        Encoded { bytes: Vec::with_capacity(128), has_raw_json: false, beyond_json: false, form, choice: Choice::None, types: 0 };
    let mut writer = Writer { out, buffers, place: Place::Plain, choice: Cell::new(Choice::None), depth: 0 };
    value.serialize(&mut writer)?;
    Ok(Encoded { choice: writer.choice.get(), ..writer.out })
}

/// A value as CBOR.
pub struct Encoded {
    /// One data item.
    pub bytes: Vec<u8>,
    /// Whether it has a `RawValue` of `serde_json`.
    pub has_raw_json: bool,
    /// Whether it has byte strings, or map keys that are not text.
    pub(super) beyond_json: bool,
    pub(super) form: Form,
    pub(super) choice: Choice,
    /// A sum over what the bytes do not show: the names of the structs, and each `Some`. Only with [`Buffers::Ignored`].
    pub(super) types: u64,
}

/// The least certain choice that a writer has made between the forms of a type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Choice {
    None,
    /// A type has its compact form, which serde's buffer could not read.
    Compact,
    /// A type has its text form only because of [`Buffers::Guessed`].
    Guessed,
}

type Written = Result<(), Fault>;

struct Writer {
    out: Encoded,
    buffers: Buffers,
    /// That of the present item.
    place: Place,
    choice: Cell<Choice>,
    depth: usize,
}

impl Writer {
    fn choose(&self, choice: Choice) {
        self.choice.set(self.choice.get().max(choice));
    }

    #[inline]
    fn note_type(&mut self, name: &str) {
        if self.buffers == Buffers::Ignored {
            let hash = name.bytes().fold(1_u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
            self.out.types = self.out.types.wrapping_add(hash);
        }
    }

    #[inline]
    fn head(&mut self, head: Header) -> Written {
        Encoder::from(&mut self.out.bytes).push(head).map_err(Fault::new)
    }

    #[inline]
    fn string(&mut self, head: Header, bytes: &[u8]) -> Written {
        self.head(head)?;
        self.out.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Writes `n`, or `-1 - n` if it is `negative`.
    fn wide_integer(&mut self, negative: bool, n: u128) -> Written {
        if let Ok(n) = u64::try_from(n) {
            return self.head(if negative { Header::Negative(n) } else { Header::Positive(n) });
        }
        if self.place == Place::Buffered {
            return Err(Fault::new("a type with `flatten` or `tag` cannot have an integer of over 64 bits: store it as text"));
        }
        let digits: Vec<u8> = n.to_be_bytes().into_iter().skip_while(|&digit| digit == 0).collect();
        self.head(Header::Tag(if negative { tag::BIGNEG } else { tag::BIGPOS }))?;
        self.string(Header::Bytes(Some(digits.len())), &digits)
    }

    /// Begins the map whose only key names a variant.
    fn variant(&mut self, variant: &str) -> Written {
        self.head(Header::Map(Some(1)))?;
        self.serialize_str(variant)
    }

    /// Writes an item inside another one.
    #[inline]
    fn inner<T: Serialize + ?Sized>(&mut self, value: &T, place: Place) -> Written {
        if self.depth == MAX_NESTING {
            return Err(Fault::too_deep());
        }
        let outside = self.place;
        self.place = outside.max(place);
        self.depth += 1;
        let written = value.serialize(&mut *self);
        self.depth -= 1;
        self.place = outside;
        written
    }

    fn is_text_at(&self, start: usize) -> bool {
        self.out.bytes.get(start).is_some_and(|first| first >> 5 == TEXT)
    }

    fn key<T: Serialize + ?Sized>(&mut self, key: &T, place: Place) -> Written {
        if self.out.form == Form::Marked && !is_bare::<T>() {
            self.head(Header::Tag(MARK))?;
        }
        let start = self.out.bytes.len();
        self.inner(key, place)?;
        if self.is_text_at(start) {
            return Ok(());
        }
        self.out.beyond_json = true;
        // The buffer does not turn text back into a number. Such a key stays as it is, so that `json` refuses it.
        match (self.out.form, self.place.max(place)) {
            (Form::Json, Place::Buffered) => self.choose(Choice::Compact),
            (Form::Json, _) => self.quote(start)?,
            _ => {}
        }
        Ok(())
    }

    /// Replaces the item at `start` with its text, if it is a number or a boolean.
    fn quote(&mut self, start: usize) -> Written {
        let item = self.out.bytes.get(start..).unwrap_or_default();
        let text = match Decoder::from(item).pull() {
            Ok(Header::Positive(_) | Header::Tag(tag::BIGPOS)) => decode_compact::<u128>(item).map(|(n, _)| n.to_string()),
            Ok(Header::Negative(_) | Header::Tag(tag::BIGNEG)) => decode_compact::<i128>(item).map(|(n, _)| n.to_string()),
            Ok(Header::Simple(_)) => decode_compact::<bool>(item).map(|(value, _)| value.to_string()),
            Ok(Header::Float(number)) if number.is_finite() => Some(format!("{number:?}")),
            _ => None,
        };
        let Some(text) = text else { return Ok(()) };
        self.out.bytes.truncate(start);
        self.serialize_str(&text)
    }

    #[inline]
    fn open(&mut self, head: Header) -> Result<Container<'_>, Fault> {
        self.head(head)?;
        let indefinite = matches!(head, Header::Array(None) | Header::Map(None));
        let place = match self.buffers {
            Buffers::Guessed if indefinite => Place::MaybeBuffered,
            Buffers::Assumed if indefinite => Place::Buffered,
            _ => Place::Plain,
        };
        let tag_may_follow = self.buffers != Buffers::Ignored && !indefinite;
        Ok(Container { writer: self, indefinite, tag_may_follow, place })
    }
}

/// Whether serde has passed a name of its own, as a tag or as a flattened field. Data has a size, so its reference holds no length.
fn is_bare<T: ?Sized>() -> bool {
    size_of::<&T>() > size_of::<&()>()
}

macro_rules! widen {
    ($wide:ident: $($method:ident $narrow:ty),*) => {$(
        #[inline]
        fn $method(self, value: $narrow) -> Written {
            self.$wide(value.into())
        }
    )*};
}

impl<'a> Serializer for &'a mut Writer {
    type Ok = ();
    type Error = Fault;
    type SerializeSeq = Container<'a>;
    type SerializeTuple = Container<'a>;
    type SerializeTupleStruct = Container<'a>;
    type SerializeTupleVariant = TupleVariant<'a>;
    type SerializeMap = Container<'a>;
    type SerializeStruct = Container<'a>;
    type SerializeStructVariant = Container<'a>;

    widen!(serialize_i64: serialize_i8 i8, serialize_i16 i16, serialize_i32 i32);
    widen!(serialize_u64: serialize_u8 u8, serialize_u16 u16, serialize_u32 u32);

    fn is_human_readable(&self) -> bool {
        if self.out.form == Form::Compact {
            self.choose(if self.place == Place::Plain { Choice::Compact } else { Choice::Guessed });
        }
        self.place != Place::Plain || self.out.form != Form::Compact
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Written {
        self.head(Header::Simple(if value { simple::TRUE } else { simple::FALSE }))
    }

    #[inline]
    fn serialize_i64(self, value: i64) -> Written {
        self.head(u64::try_from(value).map_or(Header::Negative((!value).cast_unsigned()), Header::Positive))
    }

    #[inline]
    fn serialize_u64(self, value: u64) -> Written {
        self.head(Header::Positive(value))
    }

    fn serialize_i128(self, value: i128) -> Written {
        self.wide_integer(value < 0, value.max(!value).cast_unsigned())
    }

    fn serialize_u128(self, value: u128) -> Written {
        self.wide_integer(false, value)
    }

    fn serialize_f32(self, value: f32) -> Written {
        // Other programs expect 0.1 in JSON, not 0.10000000149011612.
        let short = (self.out.form == Form::Json).then(|| value.to_string().parse::<f64>().ok()).flatten();
        #[allow(clippy::cast_possible_truncation, reason = "the reader rounds in the same way")]
        let short = short.filter(|&short| (short as f32).to_bits() == value.to_bits());
        self.serialize_f64(short.unwrap_or(value.into()))
    }

    #[inline]
    fn serialize_f64(self, value: f64) -> Written {
        self.head(Header::Float(value))
    }

    fn serialize_char(self, value: char) -> Written {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Written {
        // Names of fields are the most frequent items, and have a head of one byte.
        if let Ok(length @ ..24) = u8::try_from(text.len()) {
            self.out.bytes.push(TEXT << 5 | length);
            self.out.bytes.extend_from_slice(text.as_bytes());
            return Ok(());
        }
        self.string(Header::Text(Some(text.len())), text.as_bytes())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Written {
        self.out.beyond_json = true;
        if self.out.form == Form::Json { self.collect_seq(bytes) } else { self.string(Header::Bytes(Some(bytes.len())), bytes) }
    }

    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        self.note_type("");
        value.serialize(self)
    }

    fn serialize_unit(self) -> Written {
        self.head(Header::Simple(simple::NULL))
    }

    fn serialize_unit_struct(self, name: &'static str) -> Written {
        self.note_type(name);
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Written {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Written {
        self.note_type(name);
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Written {
        if (name, variant) != (TAG_ENUM, UNTAGGED) {
            self.variant(variant)?;
        }
        self.inner(value, Place::Plain)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Container<'a>, Fault> {
        if self.out.form == Form::Marked {
            self.head(Header::Tag(MARK))?;
        }
        self.open(Header::Array(length))
    }

    fn serialize_tuple(self, length: usize) -> Result<Container<'a>, Fault> {
        self.open(Header::Array(Some(length)))
    }

    fn serialize_tuple_struct(self, _: &'static str, length: usize) -> Result<Container<'a>, Fault> {
        self.serialize_tuple(length)
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<TupleVariant<'a>, Fault> {
        let tag_follows = (name, variant) == (TAG_ENUM, TAGGED);
        if !tag_follows {
            self.variant(variant)?;
            self.head(Header::Array(Some(length)))?;
        }
        Ok(TupleVariant { writer: self, tag_follows })
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Container<'a>, Fault> {
        self.open(Header::Map(length))
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, length: usize) -> Result<Container<'a>, Fault> {
        self.note_type(name);
        self.out.has_raw_json |= name == RAW_JSON;
        self.open(Header::Map(Some(length)))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Container<'a>, Fault> {
        self.variant(variant)?;
        self.open(Header::Map(Some(length)))
    }
}

/// An array or a map that is being written.
struct Container<'a> {
    writer: &'a mut Writer,
    indefinite: bool,
    tag_may_follow: bool,
    /// That of the next keys and values of a map.
    place: Place,
}

impl Container<'_> {
    #[inline]
    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        let start = self.writer.out.bytes.len();
        self.writer.inner(value, self.place)?;
        if std::mem::take(&mut self.tag_may_follow) && is_bare::<T>() && self.writer.is_text_at(start) {
            self.place = Place::Buffered;
        }
        Ok(())
    }

    #[inline]
    fn close(self) -> Written {
        if self.indefinite { self.writer.head(Header::Break) } else { Ok(()) }
    }
}

macro_rules! arrays {
    ($($kind:ident $method:ident),*) => {$(
        impl ser::$kind for Container<'_> {
            type Ok = ();
            type Error = Fault;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                self.writer.inner(value, Place::Plain)
            }

            #[inline]
            fn end(self) -> Written {
                self.close()
            }
        }
    )*};
}

arrays!(SerializeSeq serialize_element, SerializeTuple serialize_element, SerializeTupleStruct serialize_field);

macro_rules! structs {
    ($($kind:ident),*) => {$(
        impl ser::$kind for Container<'_> {
            type Ok = ();
            type Error = Fault;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
                self.writer.serialize_str(name)?;
                self.value(value)
            }

            #[inline]
            fn end(self) -> Written {
                self.close()
            }
        }
    )*};
}

structs!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for Container<'_> {
    type Ok = ();
    type Error = Fault;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written {
        self.writer.key(key, self.place)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.value(value)
    }

    fn end(self) -> Written {
        self.close()
    }
}

/// The fields of a tuple variant, or the number of a CBOR tag and its item.
struct TupleVariant<'a> {
    writer: &'a mut Writer,
    tag_follows: bool,
}

impl ser::SerializeTupleVariant for TupleVariant<'_> {
    type Ok = ();
    type Error = Fault;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        if !std::mem::take(&mut self.tag_follows) {
            return self.writer.inner(value, Place::Plain);
        }
        let number = write(value, Form::Compact, Buffers::Ignored)?;
        let (number, _) = decode_compact(&number.bytes).ok_or_else(|| Fault::new("a CBOR tag has to be an unsigned integer"))?;
        self.writer.head(Header::Tag(number))
    }

    fn end(self) -> Written {
        Ok(())
    }
}
