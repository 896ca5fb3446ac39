//! Turns a message into a value.
//!
//! A field can be stored several times, and between others. So a message is scanned first, and its fields are then written in the order
//! of the schema. The value has all of them, because the wire format leaves out defaults, and a typed reader needs them.

use ciborium_ll::simple;
use prost::encoding::WireType;

use crate::descriptor::Presence;
use crate::form::Form;
use crate::map_order;
use crate::misfit::{Depth, Misfit};
use crate::output::{Major, Output, append_each};
use crate::schema::{Field, Kind, Label, Message, Oneof, Schema};
use crate::unknown;
use crate::wire::{Item, low, signed};

pub(crate) fn value(schema: &Schema, bytes: &[u8]) -> Result<Vec<u8>, Misfit> {
    let mut reader = Reader { schema, output: Output::for_input(bytes), found: Vec::new() };
    reader.message(schema.root(), bytes, Depth::default())?;
    Ok(reader.output.finish())
}

struct Reader<'a> {
    schema: &'a Schema,
    output: Output,
    /// For each field of the messages that are being read, the innermost last.
    found: Vec<Found>,
}

/// Where a message has a field. Other fields can be in between.
#[derive(Clone, Copy, Default)]
struct Found {
    start: usize,
    /// Zero if the field is not stored.
    end: usize,
    items: usize,
}

/// A message that has been scanned.
#[derive(Clone, Copy)]
struct Scanned<'a> {
    schema: &'a Message,
    bytes: &'a [u8],
    /// The place of its first field in [`Reader::found`].
    base: usize,
    /// That of its fields.
    depth: Depth,
}

impl Reader<'_> {
    fn message(&mut self, schema: &Message, bytes: &[u8], depth: Depth) -> Result<(), Misfit> {
        let message = Scanned { schema, bytes, base: self.found.len(), depth: depth.in_message()? };
        let unknown_size = self.scan(message)?;
        // Wrappers and the entries of maps never gain a field.
        let has_unknown = unknown_size > 0 && self.schema.keeps_unknown && !schema.is_bare;
        if !schema.is_bare {
            self.output.head(Major::Map, self.count_keys(message) as u64 + u64::from(has_unknown));
        }
        for (place, field) in schema.fields.iter().enumerate() {
            match field.oneof.map(|at| &schema.oneofs[at]) {
                Some(oneof) if oneof.members.first() == Some(&place) => self.oneof(message, oneof)?,
                Some(_) => {}
                None => self.field(message, place)?,
            }
        }
        if has_unknown {
            unknown::to_value(schema, bytes, unknown_size, &mut self.output)?;
        }
        self.found.truncate(message.base);
        Ok(())
    }

    /// Returns the size of the unknown fields.
    fn scan(&mut self, Scanned { schema, bytes, base, .. }: Scanned<'_>) -> Result<usize, Misfit> {
        append_each(&mut self.found, schema.fields.iter().map(|_| Found::default()));
        let (all, mut rest, mut unknown_size) = (&mut self.found[base..], bytes, 0);
        while !rest.is_empty() {
            let start = bytes.len() - rest.len();
            let (number, item) = Item::of_field(&mut rest)?;
            let Some(place) = schema.place_of(number) else {
                unknown_size += bytes.len() - rest.len() - start;
                continue;
            };
            let (field, wire_type) = (&schema.fields[place], schema.fields[place].kind.wire_type());
            let items = match field.label {
                _ if item.wire_type == wire_type => 1,
                Label::List { .. } if item.wire_type == WireType::LengthDelimited && field.kind.can_be_packed() => {
                    item.count_packed(wire_type)
                }
                _ => return Err(Misfit::new("is stored as another type").in_field(&field.name)),
            };
            // The last member of a `oneof` counts, and so does the last value of a scalar. Messages are merged.
            if let Some(oneof) = field.oneof.filter(|_| all[place].end == 0) {
                schema.oneofs[oneof].members.iter().for_each(|member| all[*member] = Found::default());
            }
            let found = &mut all[place];
            if found.end == 0 || matches!(field.label, Label::Single(_)) && !field.kind.is_message() {
                (found.start, found.items) = (start, 0);
            }
            (found.end, found.items) = (bytes.len() - rest.len(), found.items + items);
        }
        Ok(unknown_size)
    }

    fn count_keys(&self, message: Scanned<'_>) -> usize {
        let keys = |oneof: &Oneof| match self.schema.form {
            Form::Plain { oneof_key } => oneof.members.len() + usize::from(oneof_key && self.chosen(message, oneof).is_some()),
            Form::Prost { .. } => usize::from(!oneof.members.is_empty()),
        };
        let others = message.schema.fields.iter().filter(|field| field.oneof.is_none());
        others.count() + message.schema.oneofs.iter().map(keys).sum::<usize>()
    }

    /// The place of the member that is stored.
    fn chosen(&self, message: Scanned<'_>, oneof: &Oneof) -> Option<usize> {
        oneof.members.iter().copied().find(|member| self.found[message.base + member].end > 0)
    }

    fn oneof(&mut self, message: Scanned<'_>, oneof: &Oneof) -> Result<(), Misfit> {
        let chosen = self.chosen(message, oneof);
        if !self.schema.form.is_plain() {
            self.output.text(&oneof.name);
            let Some(chosen) = chosen else {
                self.output.simple(simple::NULL);
                return Ok(());
            };
            self.output.head(Major::Map, 1);
            let inner = Scanned { depth: message.depth.in_container(), ..message };
            return self.field(inner, chosen).map_err(|misfit| misfit.in_field(&oneof.name));
        }
        // A type that expects the whole `oneof` under its name fails on this text. Without it, that type would read no member.
        if let (Some(chosen), Form::Plain { oneof_key: true }) = (chosen, self.schema.form) {
            self.output.text(&oneof.name);
            self.output.text(&message.schema.fields[chosen].name);
        }
        // An enum that serde flattens takes the first member that it meets.
        let others = oneof.members.iter().copied().filter(|member| Some(*member) != chosen);
        chosen.into_iter().chain(others).try_for_each(|member| self.field(message, member))
    }

    fn field(&mut self, message: Scanned<'_>, place: usize) -> Result<(), Misfit> {
        let (field, found) = (&message.schema.fields[place], self.found[message.base + place]);
        if !message.schema.is_bare {
            self.output.text(&field.name);
        }
        let stored = &message.bytes[found.start..found.end];
        let written = match field.label {
            Label::Single(Presence::Required) if stored.is_empty() => return Err(Misfit::missing(&field.name)),
            Label::Single(Presence::Explicit) if stored.is_empty() => {
                self.output.simple(simple::NULL);
                Ok(())
            }
            Label::Single(_) => self.single(field, stored, found.items, message.depth),
            Label::List { .. } => self.list(field, stored, found.items, message.depth.in_container()),
            Label::Map(entry) => self.map(field, &self.schema.messages[entry], (stored, found.items), message.depth),
        };
        written.map_err(|misfit| misfit.in_field(&field.name))
    }

    fn single(&mut self, field: &Field, mut stored: &[u8], items: usize, depth: Depth) -> Result<(), Misfit> {
        let empty = Item::empty(field.kind.wire_type());
        match items {
            0 => self.item(field.kind, empty, depth),
            1 => self.item(field.kind, Item::of_field(&mut stored)?.1, depth),
            _ => {
                // Protobuf defines the merge of messages as what their bytes mean one after the other.
                let mut merged = Vec::with_capacity(stored.len());
                each(field, stored, |_, part| {
                    merged.extend_from_slice(part.bytes);
                    Ok(())
                })?;
                self.item(field.kind, Item { bytes: &merged, ..empty }, depth)
            }
        }
    }

    fn list(&mut self, field: &Field, stored: &[u8], items: usize, depth: Depth) -> Result<(), Misfit> {
        self.output.head(Major::Array, items as u64);
        let (wire_type, mut place) = (field.kind.wire_type(), 0);
        each(field, stored, |_, item| {
            if item.wire_type == wire_type {
                place += 1;
                return self.item(field.kind, item, depth).map_err(|misfit| misfit.in_item(place - 1));
            }
            let mut packed = item.bytes;
            while !packed.is_empty() {
                self.scalar(field.kind, Item::read(wire_type, &mut packed)?)?;
            }
            Ok(())
        })
    }

    fn map(&mut self, field: &Field, entry: &Message, (stored, items): (&[u8], usize), depth: Depth) -> Result<(), Misfit> {
        let mut entries = Vec::with_capacity(items);
        each(field, stored, |start, _| {
            entries.push(map_order::Entry::at(start));
            Ok(())
        })?;
        map_order::sort(&mut entries, entry.fields[0].kind, stored)?;
        self.output.head(Major::Map, entries.len() as u64);
        let mut entries = entries.iter().enumerate();
        entries.try_for_each(|(place, found)| {
            self.message(entry, found.content(stored)?, depth).map_err(|misfit| misfit.in_item(place))
        })
    }

    #[inline]
    fn item(&mut self, kind: Kind, item: Item<'_>, depth: Depth) -> Result<(), Misfit> {
        match kind {
            Kind::Message(place) | Kind::Group(place) => self.message(&self.schema.messages[place], item.bytes, depth),
            _ => self.scalar(kind, item),
        }
    }

    #[inline]
    fn scalar(&mut self, kind: Kind, item: Item<'_>) -> Result<(), Misfit> {
        match kind {
            Kind::Double => self.output.float(f64::from_bits(item.bits)),
            Kind::Float => self.output.float(f32::from_bits(low(item.bits)).into()),
            Kind::Bool => self.output.simple(if item.bits == 0 { simple::FALSE } else { simple::TRUE }),
            Kind::String => self.output.text(str::from_utf8(item.bytes).map_err(|_| Misfit::new("is not UTF-8"))?),
            Kind::Bytes => self.output.string(Major::Bytes, item.bytes),
            Kind::Unit => self.output.simple(simple::NULL),
            Kind::Uint64 | Kind::Fixed64 => self.output.head(Major::Unsigned, item.bits),
            Kind::Enum(place) if self.schema.form.is_plain() => {
                let number = low(item.bits).cast_signed();
                // A newer schema can have added the number.
                match self.schema.enums[place].names.get(&number) {
                    Some(name) => self.output.text(name),
                    None => self.output.integer(number.into()),
                }
            }
            _ => self.output.integer(signed(kind, item.bits)),
        }
        Ok(())
    }
}

/// Visits what is stored for a field, with its position.
fn each<'a>(field: &Field, stored: &'a [u8], mut visit: impl FnMut(usize, Item<'a>) -> Result<(), Misfit>) -> Result<(), Misfit> {
    let mut rest = stored;
    while !rest.is_empty() {
        let start = stored.len() - rest.len();
        let (number, item) = Item::of_field(&mut rest)?;
        if number == field.number {
            visit(start, item)?;
        }
    }
    Ok(())
}
