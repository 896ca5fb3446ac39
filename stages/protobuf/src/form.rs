//! The forms in which a message is a value. A stage does not see the type of a reader, so a setting has to choose.

use bellwether_guest::Settings;
use heck::{ToSnakeCase as _, ToUpperCamelCase as _};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// The names of the schema, also for the values of enums. The members of a `oneof` stand among the other fields.
    Plain {
        /// Whether a `oneof` also has a key, which names its member.
        oneof_key: bool,
    },
    /// What serde derives for the structs that prost generates.
    Prost { fields: Case, variants: Case, compiles_well_known_types: bool },
}

/// A value of serde's `rename_all`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Case {
    Snake,
    Camel,
    Pascal,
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
        let cases = [("PascalCase", Case::Pascal), ("snake_case", Case::Snake), ("camelCase", Case::Camel)];
        let is_prost = choice(settings, "form", &[("plain", false), ("prost", true)])?.unwrap_or(false);
        let oneof_key = choice(settings, "oneof_key", &[("true", true), ("false", false)])?;
        let (fields, variants) = (choice(settings, "fields", &cases[1..])?, choice(settings, "variants", &cases)?);
        let compiled = choice(settings, "well_known_types", &[("builtin", false), ("compiled", true)])?;
        match (is_prost, oneof_key, (fields, variants, compiled)) {
            (false, _, (None, None, None)) => Ok(Self::Plain { oneof_key: oneof_key.unwrap_or(true) }),
            (false, ..) => {
                Err("`fields`, `variants` and `well_known_types` describe the structs of prost: add `form = \"prost\"`"
                    .to_owned())
            }
            (true, Some(_), _) => Err("`oneof_key` belongs to the plain form: remove it".to_owned()),
            (true, None, _) => Ok(Self::Prost {
                fields: fields.unwrap_or(Case::Snake),
                variants: variants.unwrap_or(Case::Pascal),
                compiles_well_known_types: compiled.unwrap_or(false),
            }),
        }
    }

    #[inline]
    pub(crate) fn is_plain(self) -> bool {
        matches!(self, Self::Plain { .. })
    }

    /// The key of a field, or of a `oneof`.
    pub(crate) fn field_name(self, name: &str) -> String {
        match self {
            Self::Plain { .. } => name.to_owned(),
            Self::Prost { fields: Case::Camel, .. } => {
                let field = identifier(name.to_snake_case());
                let words = field.split('_').map(|word| with_first(word, char::to_ascii_uppercase));
                with_first(&words.collect::<String>(), char::to_ascii_lowercase)
            }
            Self::Prost { .. } => identifier(name.to_snake_case()),
        }
    }

    /// The key of a member of a `oneof`.
    pub(crate) fn member_name(self, name: &str) -> String {
        let Self::Prost { variants, .. } = self else { return name.to_owned() };
        let variant = identifier(name.to_upper_camel_case());
        match variants {
            Case::Pascal => return variant,
            Case::Camel => return with_first(&variant, char::to_ascii_lowercase),
            Case::Snake => {}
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

/// The meaning of a setting, if it is given.
pub(crate) fn choice<T: Copy>(settings: &mut Settings, name: &'static str, choices: &[(&str, T)]) -> Result<Option<T>, String> {
    let Some(text) = settings.parse::<String>(name)? else { return Ok(None) };
    let known: Vec<_> = choices.iter().map(|(known, _)| *known).collect();
    let chosen = choices.iter().find(|(known, _)| *known == text).map(|(_, meaning)| Some(*meaning));
    chosen.ok_or_else(|| format!("`{name}` is invalid: choose from `{}`", known.join("`, `")))
}

fn with_first(word: &str, change: fn(&char) -> char) -> String {
    let mut letters = word.chars();
    letters.next().as_ref().map(change).into_iter().chain(letters).collect()
}

/// What prost makes of a name that Rust does not allow. Other keywords become raw identifiers, whose `r#` serde leaves out.
fn identifier(name: String) -> String {
    match name.as_str() {
        "self" | "Self" | "super" | "extern" | "crate" => name + "_",
        _ if name.starts_with(|first: char| first.is_ascii_digit()) => format!("_{name}"),
        _ => name,
    }
}
