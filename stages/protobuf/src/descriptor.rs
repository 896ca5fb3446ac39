//! The parts of `google/protobuf/descriptor.proto` that decide how a message is stored. The types of prost lack those of editions.

use prost::Message;

#[derive(Message)]
pub(crate) struct FileSet {
    #[prost(message, repeated, tag = "1")]
    pub(crate) files: Vec<File>,
}

#[derive(Message)]
pub(crate) struct File {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "2")]
    pub(crate) package: String,
    #[prost(message, repeated, tag = "4")]
    pub(crate) messages: Vec<MessageType>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) enums: Vec<EnumType>,
    #[prost(message, optional, tag = "8")]
    options: Option<FileOptions>,
    #[prost(string, tag = "12")]
    syntax: String,
    #[prost(int32, tag = "14")]
    edition: i32,
}

#[derive(Message)]
struct FileOptions {
    #[prost(message, optional, tag = "50")]
    features: Option<Features>,
}

#[derive(Message)]
pub(crate) struct MessageType {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(crate) fields: Vec<Field>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) messages: Vec<MessageType>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) enums: Vec<EnumType>,
    #[prost(message, optional, tag = "7")]
    options: Option<MessageOptions>,
    #[prost(message, repeated, tag = "8")]
    pub(crate) oneofs: Vec<Oneof>,
}

#[derive(Message)]
struct MessageOptions {
    #[prost(bool, tag = "7")]
    map_entry: bool,
}

#[derive(Message)]
pub(crate) struct Oneof {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
}

#[derive(Message)]
pub(crate) struct Field {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(uint32, tag = "3")]
    pub(crate) number: u32,
    #[prost(int32, tag = "4")]
    label: i32,
    #[prost(int32, tag = "5")]
    pub(crate) kind: i32,
    #[prost(string, tag = "6")]
    pub(crate) type_name: String,
    #[prost(message, optional, tag = "8")]
    options: Option<FieldOptions>,
    #[prost(uint32, optional, tag = "9")]
    oneof_index: Option<u32>,
    #[prost(bool, tag = "17")]
    proto3_optional: bool,
}

#[derive(Message)]
struct FieldOptions {
    #[prost(bool, optional, tag = "2")]
    packed: Option<bool>,
    #[prost(message, optional, tag = "21")]
    features: Option<Features>,
}

#[derive(Message)]
pub(crate) struct EnumType {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(crate) values: Vec<EnumValue>,
}

#[derive(Message)]
pub(crate) struct EnumValue {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(int32, tag = "2")]
    pub(crate) number: i32,
}

/// What a file or a field of an edition says about its fields. Zero: it inherits the feature.
#[derive(Clone, Copy, Message)]
struct Features {
    #[prost(int32, tag = "1")]
    field_presence: i32,
    #[prost(int32, tag = "3")]
    repeated_field_encoding: i32,
    #[prost(int32, tag = "5")]
    message_encoding: i32,
}

/// How a field is stored, whichever syntax its file has.
#[derive(Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) presence: Presence,
    pub(crate) is_packed: bool,
    /// Whether a message stands between two tags, as a group does, in place of following its length.
    pub(crate) is_delimited: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Explicit,
    Implicit,
    Required,
}

const EDITION_2023: i32 = 1000;
const EDITION_2024: i32 = 1001;

const LABEL_REQUIRED: i32 = 2;
const LABEL_REPEATED: i32 = 3;
const TYPE_GROUP: i32 = 10;

impl Rules {
    fn with(self, features: Option<Features>) -> Self {
        let Features { field_presence, repeated_field_encoding, message_encoding } = features.unwrap_or_default();
        Self {
            presence: match field_presence {
                1 => Presence::Explicit,
                2 => Presence::Implicit,
                3 => Presence::Required,
                _ => self.presence,
            },
            is_packed: if repeated_field_encoding == 0 { self.is_packed } else { repeated_field_encoding == 1 },
            is_delimited: if message_encoding == 0 { self.is_delimited } else { message_encoding == 2 },
        }
    }
}

impl File {
    /// The rules of the fields that have none of their own.
    pub(crate) fn rules(&self) -> Result<Rules, String> {
        let (presence, is_packed) = match (self.syntax.as_str(), self.edition) {
            ("" | "proto2", _) => (Presence::Explicit, false),
            ("proto3", _) => (Presence::Implicit, true),
            ("editions", EDITION_2023 | EDITION_2024) => (Presence::Explicit, true),
            _ => {
                let known = "use proto2, proto3, or the edition 2023 or 2024";
                return Err(format!("`descriptor_set` has the file {}, whose syntax or edition is unknown: {known}", self.name));
            }
        };
        Ok(Rules { presence, is_packed, is_delimited: false }.with(self.options.as_ref().and_then(|options| options.features)))
    }
}

impl MessageType {
    pub(crate) fn is_map_entry(&self) -> bool {
        self.options.as_ref().is_some_and(|options| options.map_entry)
    }
}

impl Field {
    pub(crate) fn rules(&self, of_file: Rules) -> Rules {
        let options = self.options.as_ref();
        let rules = of_file.with(options.and_then(|options| options.features));
        Rules {
            presence: match self.label {
                LABEL_REQUIRED => Presence::Required,
                _ if self.oneof_index.is_some() || self.proto3_optional => Presence::Explicit,
                _ => rules.presence,
            },
            is_packed: options.and_then(|options| options.packed).unwrap_or(rules.is_packed),
            is_delimited: rules.is_delimited || self.kind == TYPE_GROUP,
        }
    }

    pub(crate) fn is_repeated(&self) -> bool {
        self.label == LABEL_REPEATED
    }

    /// The place of its `oneof`. That which protoc makes for an `optional` field does not count.
    pub(crate) fn oneof(&self) -> Option<usize> {
        self.oneof_index.filter(|_| !self.proto3_optional).map(|index| index as usize)
    }
}
