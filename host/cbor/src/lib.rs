//! Writes serde types as CBOR, and reads them back.
//!
//! Hosts and guests read each other's values, so `bellwether` and `bellwether-guest` share this crate. Use those
//! instead: this one has no stable API.
//!
//! Types such as `IpAddr` and `Uuid` have a compact form and a text form, and ask the format which one it wants (`is_human_readable`). CBOR
//! libraries give one answer for a whole value, and no single answer is right: stored entries have the compact form, while JSON and
//! serde's own buffer need text. So this crate connects serde to ciborium's items itself.

use std::fmt::Display;

use serde::de::{Expected, Unexpected};

mod address;
mod change;
mod decode;
mod difference;
mod encode;
mod exact;
mod forms;
mod items;
mod merge;
mod quoted_keys;
mod update;
mod usage;

pub use decode::decode;
pub use difference::{Difference, DifferenceKind, described_loss, difference, is_field_name, loss};
pub use encode::Encoded;
pub use exact::{plain_form, split_exact};
pub use forms::{encode, encode_readable, encode_whole};
pub use items::{BELOW_I64, restore_tags, special_items, tag_name};
pub use merge::Original;
pub use update::{AsChange, Change, Replace};

/// What a cache stores its values as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Anything but JSON.
    Cbor,
    /// JSON in an envelope. Other releases read it, so a value keeps its compact form if JSON can hold that.
    Json,
    /// JSON that other programs read and write: that of `serde_json`.
    BareJson,
}

/// Why a value cannot be written or read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Fault(Box<str>);

/// Protects the stack. Caches have a lower limit, with an error of its own.
const MAX_NESTING: usize = 256;

/// The enum and the variants by which ciborium's types pass tags through serde.
const TAG_ENUM: &str = "@@TAG@@";
const TAGGED: &str = "@@TAGGED@@";
const UNTAGGED: &str = "@@UNTAGGED@@";

/// The name and the only field of the struct as which `serde_json` writes a `RawValue`.
const RAW_JSON: &str = "$serde_json::private::RawValue";

const MIXED_KEYS: &str = "a type with `flatten` has numbers as map keys, and texts that look like numbers: \
                          JSON does not tell them apart, so use text keys or the serializer `cbor`";

impl Fault {
    /// Whether another reader would accept the value, but lose a part of it.
    #[must_use]
    pub fn prevents_a_loss(&self) -> bool {
        *self.0 == *MIXED_KEYS
    }

    #[cold]
    fn new(why: impl Display) -> Self {
        merge::count_fault();
        Self(why.to_string().into())
    }

    fn too_deep() -> Self {
        Self::new("items are nested too deep")
    }
}

impl serde::ser::Error for Fault {
    fn custom<T: Display>(why: T) -> Self {
        Self::new(why)
    }
}

/// Errors end up in logs, so they have the kind of a stored item, and not its content.
impl serde::de::Error for Fault {
    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        quoted_keys::note_type(found);
        Self::new(format_args!("invalid type: {}, expected {expected}", without_content(found)))
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::new(format_args!("invalid value: {}, expected {expected}", without_content(found)))
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Self {
        Self::new(format_args!("unknown variant, expected one of {expected:?}"))
    }

    fn unknown_field(field: &str, expected: &'static [&'static str]) -> Self {
        let field = if is_field_name(field) { field } else { "*" };
        Self::new(format_args!("unknown field `{field}`, expected one of {expected:?}"))
    }

    fn custom<T: Display>(why: T) -> Self {
        let why = why.to_string();
        quoted_keys::note_message(&why);
        // The numeric enums of `serde_repr` write this message themselves, with the stored number.
        match why.strip_prefix("invalid value: ").and_then(|rest| rest.rsplit_once(", expected ")) {
            Some((_, expected)) => Self::new(format_args!("invalid value, expected {expected}")),
            None => Self::new(why),
        }
    }
}

fn without_content(found: Unexpected<'_>) -> Unexpected<'_> {
    Unexpected::Other(match found {
        Unexpected::Bool(_) => "boolean",
        Unexpected::Unsigned(_) | Unexpected::Signed(_) => "integer",
        Unexpected::Float(_) => "float",
        Unexpected::Char(_) | Unexpected::Str(_) => "string",
        // serde describes an integer of 128 bits like this, with its digits in backticks.
        Unexpected::Other(what) => what.split_once(" `").map_or(what, |(kind, _)| kind),
        other => return other,
    })
}
