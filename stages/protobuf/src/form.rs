//! The forms in which a message is a value. A stage does not see the type of a reader, so a setting has to choose.

use bellwether_guest::Settings;
use heck::{ToSnakeCase as _, ToUpperCamelCase as _};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// The names of the schema, also for the values of enums. The members of a `oneof` stand among the other fields.
    Plain,
    /// What serde derives for the structs that prost generates.
    Prost { snake_case_variants: bool, compiles_well_known_types: bool },
}

/// The messages of which prost makes the type of their only field.
const WRAPPERS: [&str; 9] = [
    "BoolValue",
    "BytesValue",
    "DoubleValue",
    "FloatValue",
    "Int32Value",
    "Int64Value",
    "StringValue",
    "UInt32Value",
    "UInt64Value",
];

impl Form {
    pub(crate) fn of(settings: &mut Settings) -> Result<Self, String> {
        let mut is_second = |name, [first, second]: [&str; 2]| match settings.parse::<String>(name)? {
            Some(text) if text == second => Ok(true),
            Some(text) if text != first => Err(format!("`{name}` is invalid: choose from `{first}`, `{second}`")),
            _ => Ok(false),
        };
        let is_prost = is_second("form", ["plain", "prost"])?;
        let snake_case_variants = is_second("variants", ["PascalCase", "snake_case"])?;
        let compiles_well_known_types = is_second("well_known_types", ["builtin", "compiled"])?;
        if is_prost {
            Ok(Self::Prost { snake_case_variants, compiles_well_known_types })
        } else if snake_case_variants || compiles_well_known_types {
            Err("`variants` and `well_known_types` describe the structs of prost: add `form = \"prost\"`".to_owned())
        } else {
            Ok(Self::Plain)
        }
    }

    /// The key of a field, or of a `oneof`.
    pub(crate) fn field_name(self, name: &str) -> String {
        match self {
            Self::Plain => name.to_owned(),
            Self::Prost { .. } => identifier(name.to_snake_case()),
        }
    }

    /// The key of a member of a `oneof`.
    pub(crate) fn member_name(self, name: &str) -> String {
        let Self::Prost { snake_case_variants, .. } = self else { return name.to_owned() };
        let variant = identifier(name.to_upper_camel_case());
        if !snake_case_variants {
            return variant;
        }
        // The rule of serde differs from that of heck: each capital begins a word.
        let letters = variant.char_indices().map(|(at, letter)| [(at > 0 && letter.is_uppercase()).then_some('_'), Some(letter)]);
        letters.flatten().flatten().map(|letter| letter.to_ascii_lowercase()).collect()
    }

    /// Whether the value of this message is that of its only field.
    pub(crate) fn unwraps(self, message: &str) -> bool {
        self.built_in(message).is_some_and(|name| WRAPPERS.contains(&name))
    }

    /// Whether the value of this message is null, as `()` is.
    pub(crate) fn is_unit(self, message: &str) -> bool {
        self.built_in(message) == Some("Empty")
    }

    fn built_in(self, message: &str) -> Option<&str> {
        message.strip_prefix("google.protobuf.").filter(|_| matches!(self, Self::Prost { compiles_well_known_types: false, .. }))
    }
}

/// What prost makes of a name that Rust does not allow. Other keywords become raw identifiers, whose `r#` serde leaves out.
fn identifier(name: String) -> String {
    match name.as_str() {
        "self" | "Self" | "super" | "extern" | "crate" => name + "_",
        _ if name.starts_with(|first: char| first.is_ascii_digit()) => format!("_{name}"),
        _ => name,
    }
}
