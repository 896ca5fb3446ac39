//! The messages that a value can contain, prepared for reading and writing.

use std::collections::BTreeMap;

use prost::encoding::{MAX_TAG, MIN_TAG, WireType};

use crate::REMEDY;
use crate::descriptor::{self, EnumType, File, FileSet, MessageType, Presence, Rules};
use crate::form::Form;

pub(crate) struct Schema {
    pub(crate) form: Form,
    /// Whether a value has the [unknown fields](crate::unknown) of its messages.
    pub(crate) keeps_unknown: bool,
    /// The first is that of the values.
    pub(crate) messages: Vec<Message>,
    pub(crate) enums: Vec<Enum>,
}

pub(crate) struct Message {
    pub(crate) name: String,
    pub(crate) fields: Vec<Field>,
    pub(crate) oneofs: Vec<Oneof>,
    /// Whether its fields have no names in a value: those of a wrapper, and the key and the value in a map.
    pub(crate) is_bare: bool,
    /// The numbers of the fields in their order, each with its place.
    numbers: Vec<(u32, usize)>,
    keys: BTreeMap<Vec<u8>, Key>,
}

/// What a key of a value stands for, and its place in the message.
#[derive(Clone, Copy)]
pub(crate) enum Key {
    Field(usize),
    Oneof(usize),
}

pub(crate) struct Field {
    /// As values have it.
    pub(crate) name: String,
    pub(crate) number: u32,
    pub(crate) kind: Kind,
    pub(crate) label: Label,
    pub(crate) oneof: Option<usize>,
}

pub(crate) struct Oneof {
    pub(crate) name: String,
    /// The places of its fields.
    pub(crate) members: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Label {
    Single(Presence),
    List {
        is_packed: bool,
    },
    /// With the place of the message of its entries.
    Map(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Double,
    Float,
    Int64,
    Uint64,
    Int32,
    Fixed64,
    Fixed32,
    Bool,
    String,
    Bytes,
    Uint32,
    Sfixed32,
    Sfixed64,
    Sint32,
    Sint64,
    /// An empty message whose value is null.
    Unit,
    Enum(usize),
    Message(usize),
    Group(usize),
}

pub(crate) struct Enum {
    pub(crate) name: String,
    pub(crate) names: BTreeMap<i32, String>,
    pub(crate) numbers: BTreeMap<Vec<u8>, i32>,
}

/// How many messages an error lists.
const LISTED: usize = 20;

impl Schema {
    /// Prepares the message `root`, and all types that it refers to.
    pub(crate) fn new(set: &FileSet, root: &str, form: Form, keeps_unknown: bool) -> Result<Self, String> {
        let mut types = BTreeMap::new();
        for file in &set.files {
            declare(&mut types, file, &file.package, &file.messages, &file.enums);
        }
        let Some((name, &Type::Message(message, file))) = types.get_key_value(root.trim_start_matches('.')) else {
            let known = types.iter().filter(|(_, known)| matches!(known, Type::Message(message, _) if !message.is_map_entry()));
            let mut known: Vec<_> = known.map(|(name, _)| name.as_str()).collect();
            if known.is_empty() {
                return Err(format!("`descriptor_set` has no message: {REMEDY}"));
            }
            known.sort_by_key(|name| name.starts_with("google."));
            known.truncate(LISTED);
            return Err(format!("`message` names none of the descriptor set: choose from {}", known.join(", ")));
        };
        let mut builder = Builder { types: &types, form, places: BTreeMap::new(), wanted: Vec::new(), enums: Vec::new() };
        builder.place_of_message(name, message, file);
        let mut messages = Vec::new();
        while let Some(&(name, message, file)) = builder.wanted.get(messages.len()) {
            messages.push(builder.message(name, message, file.rules()?)?);
        }
        Ok(Self { form, keeps_unknown, messages, enums: builder.enums })
    }

    pub(crate) fn root(&self) -> &Message {
        &self.messages[0]
    }
}

impl Message {
    /// The place of the field with this number.
    #[inline]
    pub(crate) fn place_of(&self, number: u32) -> Option<usize> {
        self.numbers.binary_search_by_key(&number, |(number, _)| *number).ok().map(|at| self.numbers[at].1)
    }

    /// What a key of a value stands for. Typed writers keep the order of the schema, so the place `next` is tried first.
    #[inline]
    pub(crate) fn key(&self, name: &[u8], next: usize) -> Option<Key> {
        match self.fields.get(next) {
            Some(field) if field.oneof.is_none() && field.name.as_bytes() == name => Some(Key::Field(next)),
            _ => self.keys.get(name).copied(),
        }
    }

    /// The place of the member of a `oneof` that has this name.
    pub(crate) fn member(&self, oneof: &Oneof, name: &[u8]) -> Option<usize> {
        oneof.members.iter().copied().find(|place| self.fields[*place].name.as_bytes() == name)
    }
}

impl Kind {
    /// The scalar type with this number in a descriptor.
    fn scalar(number: i32) -> Option<Self> {
        Some(match number {
            1 => Self::Double,
            2 => Self::Float,
            3 => Self::Int64,
            4 => Self::Uint64,
            5 => Self::Int32,
            6 => Self::Fixed64,
            7 => Self::Fixed32,
            8 => Self::Bool,
            9 => Self::String,
            12 => Self::Bytes,
            13 => Self::Uint32,
            15 => Self::Sfixed32,
            16 => Self::Sfixed64,
            17 => Self::Sint32,
            18 => Self::Sint64,
            _ => return None,
        })
    }

    #[inline]
    pub(crate) fn wire_type(self) -> WireType {
        match self {
            Self::Double | Self::Fixed64 | Self::Sfixed64 => WireType::SixtyFourBit,
            Self::Float | Self::Fixed32 | Self::Sfixed32 => WireType::ThirtyTwoBit,
            Self::String | Self::Bytes | Self::Unit | Self::Message(_) => WireType::LengthDelimited,
            Self::Group(_) => WireType::StartGroup,
            _ => WireType::Varint,
        }
    }

    #[inline]
    pub(crate) fn can_be_packed(self) -> bool {
        !matches!(self.wire_type(), WireType::LengthDelimited | WireType::StartGroup)
    }

    #[inline]
    pub(crate) fn is_message(self) -> bool {
        matches!(self, Self::Unit | Self::Message(_) | Self::Group(_))
    }
}

#[derive(Clone, Copy)]
enum Type<'a> {
    Message(&'a MessageType, &'a File),
    Enum(&'a EnumType),
}

/// Adds the types of a package or of a message by their full names.
fn declare<'a>(
    types: &mut BTreeMap<String, Type<'a>>,
    file: &'a File,
    scope: &str,
    messages: &'a [MessageType],
    enums: &'a [EnumType],
) {
    for message in messages {
        let name = within(scope, &message.name);
        declare(types, file, &name, &message.messages, &message.enums);
        types.insert(name, Type::Message(message, file));
    }
    types.extend(enums.iter().map(|declared| (within(scope, &declared.name), Type::Enum(declared))));
}

fn within(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

struct Builder<'a> {
    types: &'a BTreeMap<String, Type<'a>>,
    form: Form,
    /// The places in the schema of the types that were met so far.
    places: BTreeMap<&'a str, usize>,
    /// The messages among them, in the order of their places.
    wanted: Vec<(&'a str, &'a MessageType, &'a File)>,
    enums: Vec<Enum>,
}

impl<'a> Builder<'a> {
    fn place_of_message(&mut self, name: &'a str, message: &'a MessageType, file: &'a File) -> usize {
        *self.places.entry(name).or_insert_with(|| {
            self.wanted.push((name, message, file));
            self.wanted.len() - 1
        })
    }

    fn place_of_enum(&mut self, name: &'a str, declared: &EnumType) -> usize {
        *self.places.entry(name).or_insert_with(|| {
            // Of several names for a number, the first counts.
            let mut names = BTreeMap::new();
            names.extend(declared.values.iter().rev().map(|value| (value.number, value.name.clone())));
            let numbers = declared.values.iter().map(|value| (value.name.clone().into_bytes(), value.number)).collect();
            self.enums.push(Enum { name: name.to_owned(), names, numbers });
            self.enums.len() - 1
        })
    }

    fn message(&mut self, name: &str, declared: &MessageType, rules: Rules) -> Result<Message, String> {
        let invalid = |why: &str| format!("`descriptor_set` cannot be used ({name} {why}): {REMEDY}");
        let is_bare = declared.is_map_entry() || self.form.unwraps(name);
        let fields = declared.fields.iter().map(|field| self.field(name, field, field.rules(rules), is_bare));
        let fields = fields.collect::<Result<Vec<_>, _>>()?;
        let oneofs = declared.oneofs.iter().map(|oneof| Oneof { name: self.form.field_name(&oneof.name), members: Vec::new() });
        let (mut oneofs, mut keys): (Vec<_>, Vec<_>) = (oneofs.collect(), Vec::new());
        for (place, field) in fields.iter().enumerate() {
            if let Some(at) = field.oneof {
                let oneof = oneofs.get_mut(at).ok_or_else(|| invalid("lacks a `oneof`"))?;
                keys.extend(oneof.members.is_empty().then(|| (oneof.name.clone(), Key::Oneof(at))));
                oneof.members.push(place);
            }
            if field.oneof.is_none() || self.form.is_plain() {
                keys.push((field.name.clone(), Key::Field(place)));
            }
        }
        let mut numbers: Vec<_> = fields.iter().enumerate().map(|(place, field)| (field.number, place)).collect();
        numbers.sort_unstable();
        let count = keys.len();
        let keys: BTreeMap<_, _> = keys.into_iter().map(|(name, key)| (name.into_bytes(), key)).collect();
        if keys.len() < count || numbers.windows(2).any(|two| two[0].0 == two[1].0) {
            return Err(invalid("has two fields with one name or number"));
        }
        let bare_numbers = if declared.is_map_entry() { 1..=2 } else { 1..=1 };
        if is_bare && !fields.iter().map(|field| field.number).eq(bare_numbers) {
            return Err(invalid("has other fields than its kind of message needs"));
        }
        Ok(Message { name: name.to_owned(), fields, oneofs, is_bare, numbers, keys })
    }

    fn field(&mut self, scope: &str, declared: &descriptor::Field, rules: Rules, is_bare: bool) -> Result<Field, String> {
        let (number, oneof, own) = (declared.number, declared.oneof(), within(scope, &declared.name));
        if !(MIN_TAG..=MAX_TAG).contains(&number) || declared.is_repeated() && (is_bare || oneof.is_some()) {
            return Err(format!("`descriptor_set` cannot be used ({own} has an invalid number or label): {REMEDY}"));
        }
        let mut entry = None;
        let kind = match Kind::scalar(declared.kind) {
            Some(scalar) => scalar,
            None => match self.find(scope, &declared.type_name) {
                None => return Err(format!("`descriptor_set` lacks the type of {own}: {REMEDY}")),
                Some((name, Type::Enum(found))) => Kind::Enum(self.place_of_enum(name, found)),
                Some((name, Type::Message(..))) if self.form.is_unit(name) && (is_bare || !rules.is_delimited) => Kind::Unit,
                Some((name, Type::Message(found, file))) => {
                    let place = self.place_of_message(name, found, file);
                    entry = found.is_map_entry().then_some(place);
                    // Neither the entries of a map nor their values are ever delimited.
                    if rules.is_delimited && entry.is_none() && !is_bare { Kind::Group(place) } else { Kind::Message(place) }
                }
            },
        };
        let label = match (entry, rules.presence) {
            (Some(entry), _) if declared.is_repeated() => Label::Map(entry),
            (Some(_), _) => return Err(format!("`descriptor_set` cannot be used ({own} is one entry of a map): {REMEDY}")),
            _ if declared.is_repeated() => Label::List { is_packed: rules.is_packed && kind.can_be_packed() },
            _ if is_bare => Label::Single(Presence::Implicit),
            (_, Presence::Implicit) if kind.is_message() => Label::Single(Presence::Explicit),
            (_, presence) => Label::Single(presence),
        };
        if kind == Kind::Unit && label == Label::Single(Presence::Explicit) && oneof.is_none() {
            return Err(format!(
                "prost makes an `Option<()>` of {own}, and serde writes `Some(())` as `None`: \
                 generate the structs with `compile_well_known_types`, and set `well_known_types = \"compiled\"`"
            ));
        }
        let name = if oneof.is_some() { self.form.member_name(&declared.name) } else { self.form.field_name(&declared.name) };
        Ok(Field { name, number, kind, label, oneof })
    }

    /// The type that a name means in a scope. protoc writes full names, after a dot.
    fn find(&self, mut scope: &str, name: &str) -> Option<(&'a str, Type<'a>)> {
        let get = |name: &str| self.types.get_key_value(name).map(|(name, found)| (name.as_str(), *found));
        if let Some(full) = name.strip_prefix('.') {
            return get(full);
        }
        loop {
            let found = get(&within(scope, name));
            if found.is_some() || scope.is_empty() {
                return found;
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }
    }
}
