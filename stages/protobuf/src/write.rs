//! Turns a value into a message, or says which field does not fit.

use std::borrow::Cow;

use ciborium_ll::{Decoder, Header, simple};
use prost::encoding::WireType;

use crate::descriptor::Presence;
use crate::misfit::{Depth, Misfit};
use crate::output::{Output, append_each};
use crate::schema::{Field, Key, Kind, Label, Message, Oneof, Schema};
use crate::unknown;

pub(crate) fn message(schema: &Schema, value: &[u8]) -> Result<Vec<u8>, Misfit> {
    let mut writer = Writer { schema, rest: value, output: Output::for_input(value), given: Vec::new() };
    let head = writer.head()?;
    writer.message(schema.root(), head, Depth::default())?;
    if writer.rest.is_empty() { Ok(writer.output.finish()) } else { Err(not_cbor()) }
}

struct Writer<'a> {
    schema: &'a Schema,
    /// What is left of the value.
    rest: &'a [u8],
    output: Output,
    /// For each field of the messages that are being written, the innermost last.
    given: Vec<Given>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Given {
    Nothing,
    Null,
    Value,
}

/// A message that is being written.
#[derive(Clone, Copy)]
struct Begun<'a> {
    schema: &'a Message,
    /// The place of its first field in [`Writer::given`].
    base: usize,
    /// That of its fields.
    depth: Depth,
}

const PROST: &str = "for the structs of prost, set `form = \"prost\"`";
const NAMES: &str = "a `oneof` is one field there, and the setting `fields` chooses the case of names";

/// Messages.
impl Writer<'_> {
    fn message(&mut self, schema: &Message, head: Header, depth: Depth) -> Result<(), Misfit> {
        let message = Begun { schema, base: self.given.len(), depth: depth.in_message()? };
        if schema.is_bare {
            return self.bare_fields(schema, head, message.depth);
        }
        let Header::Map(mut left) = head else { return Err(wrong_type(head, &format!("a map for {}", schema.name))) };
        append_each(&mut self.given, schema.fields.iter().map(|_| Given::Nothing));
        let (mut next, mut named, mut start) = (0, Vec::new(), Some(self.output.position()));
        while let Some(head) = self.next(&mut left)? {
            let Header::Text(length) = head else {
                return Err(Misfit::new(format!("has {} as the name of a field", type_of(head))));
            };
            let (name, head) = (self.string(length)?, self.head()?);
            let written = match schema.key(&name, next) {
                Some(Key::Field(place)) => {
                    next = place + 1;
                    self.given_field(message, place, head)
                }
                Some(Key::Oneof(_)) if is_null(head) => Ok(()),
                Some(Key::Oneof(at)) if self.schema.form.is_plain() => {
                    self.named_member(schema, &schema.oneofs[at], head).map(|()| named.push(&schema.oneofs[at]))
                }
                Some(Key::Oneof(at)) => self.variant(message, &schema.oneofs[at], head),
                None if *name == *unknown::KEY.as_bytes() => self.unknown_fields(schema, head, start.take()),
                None if self.schema.form.is_plain() => Err(Misfit::new(format!("is not in {}", schema.name))),
                None => Err(Misfit::new(format!("is not in {} with `form = \"prost\"`: {NAMES}", schema.name))),
            };
            written.map_err(|misfit| misfit.in_field(&String::from_utf8_lossy(&name)))?;
        }
        let lacks = |place: usize| self.given[message.base + place] != Given::Value;
        // The members decide, because a program that changes a value which it has read need not know the name of the `oneof`.
        let is_absent = |member: &usize| self.given[message.base + member] == Given::Nothing;
        if let Some(oneof) = named.into_iter().find(|oneof| oneof.members.iter().all(is_absent)) {
            return Err(Misfit::new("names a member that is not set").in_field(&oneof.name));
        }
        let mut required = schema.fields.iter().enumerate().filter(|(_, field)| field.label == Label::Single(Presence::Required));
        if let Some((_, field)) = required.find(|(place, _)| lacks(*place)) {
            return Err(Misfit::missing(&field.name));
        }
        self.given.truncate(message.base);
        Ok(())
    }

    /// Puts the unknown fields at the `start` of their message. One can be a newer member of a `oneof`, of which the last member
    /// counts. So a member that the value sets replaces it.
    #[cold]
    fn unknown_fields(&mut self, schema: &Message, head: Header, start: Option<usize>) -> Result<(), Misfit> {
        let start = start.ok_or_else(|| Misfit::new("is given twice"))?;
        let Header::Text(length) = head else { return Err(wrong_type(head, "the text that was read")) };
        let fields = unknown::from_text(schema, &self.string(length)?)?;
        self.output.insert(start, &fields);
        Ok(())
    }

    /// The only field of a wrapper, or the key and the value of an entry.
    fn bare_fields(&mut self, schema: &Message, first: Header, depth: Depth) -> Result<(), Misfit> {
        for (place, field) in schema.fields.iter().enumerate() {
            let head = if place == 0 { first } else { self.head()? };
            self.field(field, head, depth).map_err(|misfit| misfit.in_field(&field.name))?;
        }
        Ok(())
    }

    /// Reads the name of the member that a plain value has in a `oneof`.
    fn named_member(&mut self, schema: &Message, oneof: &Oneof, head: Header) -> Result<(), Misfit> {
        let Header::Text(length) = head else {
            return Err(Misfit::new(format!("is a `oneof`, whose members stand among the other fields: {PROST}")));
        };
        schema.member(oneof, &self.string(length)?).map(drop).ok_or_else(|| no_member(schema, oneof, ""))
    }

    /// Writes a `oneof` that is one field: a map whose only key names the member.
    fn variant(&mut self, message: Begun<'_>, oneof: &Oneof, head: Header) -> Result<(), Misfit> {
        let misfit = || wrong_type(head, "a map with one member of the `oneof`");
        let Header::Map(mut left) = head else { return Err(misfit()) };
        let Some(Header::Text(length)) = self.next(&mut left)? else { return Err(misfit()) };
        let place = message
            .schema
            .member(oneof, &self.string(length)?)
            .ok_or_else(|| no_member(message.schema, oneof, ", or change the setting `variants`"))?;
        let (inner, field, head) =
            (Begun { depth: message.depth.in_container(), ..message }, &message.schema.fields[place], self.head()?);
        self.set_field(inner, place, head).map_err(|misfit| misfit.in_field(&field.name))?;
        self.next(&mut left)?.map_or(Ok(()), |_| Err(Misfit::new("is a `oneof` with several members: set only one of them")))
    }

    fn given_field(&mut self, message: Begun<'_>, place: usize, head: Header) -> Result<(), Misfit> {
        let field = &message.schema.fields[place];
        if self.given[message.base + place] != Given::Nothing {
            return Err(Misfit::new("is given twice"));
        }
        if !is_null(head) || field.kind == Kind::Unit {
            return self.set_field(message, place, head);
        }
        self.given[message.base + place] = Given::Null;
        match field.label {
            Label::Single(Presence::Explicit | Presence::Required) => Ok(()),
            // Without presence, a reader would get the default in its place.
            _ => Err(Misfit::new("is null, and not `optional` in the schema")),
        }
    }

    fn set_field(&mut self, Begun { schema, base, depth }: Begun<'_>, place: usize, head: Header) -> Result<(), Misfit> {
        let field = &schema.fields[place];
        let members = field.oneof.map_or(&[][..], |at| &schema.oneofs[at].members);
        if let Some(other) = members.iter().find(|member| self.given[base + **member] == Given::Value) {
            return Err(Misfit::new(format!("is in one `oneof` with `{}`: set only one of them", schema.fields[*other].name)));
        }
        self.given[base + place] = Given::Value;
        self.field(field, head, depth)
    }
}

/// Fields.
impl Writer<'_> {
    fn field(&mut self, field: &Field, head: Header, depth: Depth) -> Result<(), Misfit> {
        let start = self.output.position();
        match (field.label, head) {
            (Label::Single(presence), _) => {
                let content = self.keyed(field, head, depth)?;
                // The default of every scalar is stored as zeros. Those of -0 are not all zero, so it keeps its sign.
                if presence == Presence::Implicit && self.output.since(content).iter().all(|byte| *byte == 0) {
                    self.output.back_to(start);
                }
                Ok(())
            }
            (Label::List { is_packed: true }, Header::Array(left)) => {
                self.output.key(field.number, WireType::LengthDelimited);
                let content = self.output.begin_sized();
                match self.each(left, |writer, head| writer.scalar(field.kind, head))? {
                    0 => self.output.back_to(start),
                    _ => self.output.end_sized(content),
                }
                Ok(())
            }
            (Label::List { .. }, Header::Array(left)) => {
                self.each(left, |writer, head| writer.keyed(field, head, depth.in_container()).map(drop)).map(drop)
            }
            (Label::Map(_), Header::Map(left)) => {
                self.each(left, |writer, key| writer.keyed(field, key, depth).map(drop)).map(drop)
            }
            (Label::List { .. }, _) => Err(wrong_type(head, "a list")),
            (Label::Map(_), _) => Err(wrong_type(head, "a map")),
        }
    }

    /// Writes one item after the key of its field, and returns where the item begins.
    fn keyed(&mut self, field: &Field, head: Header, depth: Depth) -> Result<usize, Misfit> {
        self.output.key(field.number, field.kind.wire_type());
        let start = self.output.position();
        match field.kind {
            Kind::Message(place) => {
                let content = self.output.begin_sized();
                self.message(&self.schema.messages[place], head, depth)?;
                self.output.end_sized(content);
            }
            Kind::Group(place) => {
                self.message(&self.schema.messages[place], head, depth)?;
                self.output.key(field.number, WireType::EndGroup);
            }
            kind => self.scalar(kind, head)?,
        }
        Ok(start)
    }

    #[inline]
    fn scalar(&mut self, kind: Kind, head: Header) -> Result<(), Misfit> {
        match (kind, head) {
            (_, Header::Positive(number)) => self.integer(kind, number.into(), head)?,
            (_, Header::Negative(number)) => self.integer(kind, !i128::from(number), head)?,
            (Kind::Double | Kind::Float, Header::Float(number)) => self.float(kind, number)?,
            (Kind::Bool, Header::Simple(truth @ (simple::FALSE | simple::TRUE))) => {
                self.output.varint((truth == simple::TRUE).into());
            }
            (Kind::Unit, _) if is_null(head) => self.output.varint(0),
            (Kind::String, Header::Text(length)) | (Kind::Bytes, Header::Bytes(length)) => {
                let bytes = self.string(length)?;
                self.output.varint(bytes.len() as u64);
                self.output.bytes(&bytes);
            }
            // serde writes a `Vec<u8>` in this form.
            (Kind::Bytes, Header::Array(mut left)) => {
                let content = self.output.begin_sized();
                while let Some(head) = self.next(&mut left)? {
                    let byte = if let Header::Positive(number) = head { u8::try_from(number).ok() } else { None };
                    self.output.bytes(&[byte.ok_or_else(|| Misfit::new("is a list of other items than bytes"))?]);
                }
                self.output.end_sized(content);
            }
            (Kind::Enum(place), Header::Text(length)) if self.schema.form.is_plain() => {
                let known = &self.schema.enums[place];
                let number = known.numbers.get(&*self.string(length)?);
                let number = number.ok_or_else(|| Misfit::new(format!("names no value of {}", known.name)))?;
                self.output.varint(i64::from(*number).cast_unsigned());
            }
            _ => return Err(wrong_type(head, &self.describe(kind))),
        }
        Ok(())
    }

    #[inline]
    fn integer(&mut self, kind: Kind, number: i128, head: Header) -> Result<(), Misfit> {
        let zigzag = |number: i64| ((number << 1) ^ (number >> 63)).cast_unsigned();
        let (narrow, wide) = (i32::try_from(number).ok().map(i64::from), i64::try_from(number).ok());
        let bits = match kind {
            Kind::Int32 | Kind::Sfixed32 | Kind::Enum(_) => narrow.map(i64::cast_unsigned),
            Kind::Int64 | Kind::Sfixed64 => wide.map(i64::cast_unsigned),
            Kind::Sint32 => narrow.map(zigzag),
            Kind::Sint64 => wide.map(zigzag),
            Kind::Uint32 | Kind::Fixed32 => u32::try_from(number).ok().map(u64::from),
            Kind::Uint64 | Kind::Fixed64 => u64::try_from(number).ok(),
            // JavaScript and JSON do not tell 2.0 from 2.
            #[allow(clippy::cast_precision_loss, reason = "the schema asks for a floating-point number")]
            Kind::Double | Kind::Float => return self.float(kind, number as f64),
            _ => return Err(wrong_type(head, &self.describe(kind))),
        };
        let bits = bits.ok_or_else(|| self.out_of_range(kind))?;
        match kind.wire_type() {
            WireType::ThirtyTwoBit => self.output.bytes(&bits.to_le_bytes()[..4]),
            WireType::SixtyFourBit => self.output.bytes(&bits.to_le_bytes()),
            _ => self.output.varint(bits),
        }
        Ok(())
    }

    fn float(&mut self, kind: Kind, number: f64) -> Result<(), Misfit> {
        #[allow(clippy::cast_possible_truncation, reason = "the schema asks for 32 bits")]
        let rounded = number as f32;
        match kind {
            Kind::Double => self.output.bytes(&number.to_le_bytes()),
            _ if rounded.is_infinite() && number.is_finite() => return Err(self.out_of_range(kind)),
            _ => self.output.bytes(&rounded.to_le_bytes()),
        }
        Ok(())
    }

    #[cold]
    fn out_of_range(&self, kind: Kind) -> Misfit {
        Misfit::new(format!("is out of the range of {}", self.describe(kind)))
    }

    #[cold]
    fn describe(&self, kind: Kind) -> String {
        match kind {
            Kind::Enum(place) if self.schema.form.is_plain() => {
                format!("a name or a number of {}", self.schema.enums[place].name)
            }
            Kind::Enum(place) => format!("a number of {}", self.schema.enums[place].name),
            Kind::Unit => "null".to_owned(),
            scalar => format!("{scalar:?}").to_lowercase(),
        }
    }
}

/// The items of the value.
impl<'a> Writer<'a> {
    #[inline]
    fn head(&mut self) -> Result<Header, Misfit> {
        // These are the densest items, for which the general decoder takes several times as long.
        let (head, rest) = match *self.rest {
            [number @ ..24, ref rest @ ..] | [24, number, ref rest @ ..] => (Header::Positive(number.into()), rest),
            [text @ 0x60..0x78, ref rest @ ..] => (Header::Text(Some(usize::from(text - 0x60))), rest),
            [map @ 0xa0..0xb8, ref rest @ ..] => (Header::Map(Some(usize::from(map - 0xa0))), rest),
            _ => return self.any_head(),
        };
        self.rest = rest;
        Ok(head)
    }

    #[inline(never)]
    fn any_head(&mut self) -> Result<Header, Misfit> {
        Decoder::from(&mut self.rest).pull().map_err(|_| not_cbor())
    }

    /// The head of the next item of a list, or of the next key of a map. `left` is `None` if a break ends them.
    #[inline]
    fn next(&mut self, left: &mut Option<usize>) -> Result<Option<Header>, Misfit> {
        if *left == Some(0) {
            return Ok(None);
        }
        *left = left.map(|left| left - 1);
        Ok(Some(self.head()?).filter(|head| left.is_some() || !matches!(head, Header::Break)))
    }

    /// Visits the items of a list or the keys of a map, and returns how many there were.
    #[inline]
    fn each(
        &mut self,
        mut left: Option<usize>,
        mut visit: impl FnMut(&mut Self, Header) -> Result<(), Misfit>,
    ) -> Result<usize, Misfit> {
        let mut place = 0;
        while let Some(head) = self.next(&mut left)? {
            visit(self, head).map_err(|misfit| misfit.in_item(place))?;
            place += 1;
        }
        Ok(place)
    }

    /// The content of a text or a byte string. The host has checked that a text is UTF-8.
    #[inline]
    fn string(&mut self, length: Option<usize>) -> Result<Cow<'a, [u8]>, Misfit> {
        if let Some(length) = length {
            return self.rest.split_off(..length).map(Cow::Borrowed).ok_or_else(not_cbor);
        }
        let mut whole = Vec::new();
        while let Some(head) = self.next(&mut None)? {
            let (Header::Text(Some(length)) | Header::Bytes(Some(length))) = head else { return Err(not_cbor()) };
            whole.extend_from_slice(self.rest.split_off(..length).ok_or_else(not_cbor)?);
        }
        Ok(Cow::Owned(whole))
    }
}

fn is_null(head: Header) -> bool {
    matches!(head, Header::Simple(simple::NULL | simple::UNDEFINED))
}

#[cold]
fn not_cbor() -> Misfit {
    Misfit::new("is not one CBOR item")
}

#[cold]
fn no_member(schema: &Message, oneof: &Oneof, remedy: &str) -> Misfit {
    let members: Vec<_> = oneof.members.iter().map(|member| schema.fields[*member].name.as_str()).collect();
    Misfit::new(format!("names no member of its `oneof`: choose from `{}`{remedy}", members.join("`, `")))
}

#[cold]
fn wrong_type(head: Header, wanted: &str) -> Misfit {
    Misfit::new(format!("is {}, and the schema needs {wanted}", type_of(head)))
}

fn type_of(head: Header) -> &'static str {
    match head {
        Header::Positive(_) | Header::Negative(_) => "an integer",
        Header::Bytes(_) => "a byte string",
        Header::Float(_) => "a floating-point number",
        Header::Text(_) => "a text",
        Header::Simple(simple::FALSE | simple::TRUE) => "true or false",
        Header::Simple(simple::NULL | simple::UNDEFINED) => "null",
        Header::Array(_) => "a list",
        Header::Map(_) => "a map",
        Header::Tag(_) => "a tagged value",
        Header::Simple(_) | Header::Break => "a simple value",
    }
}
