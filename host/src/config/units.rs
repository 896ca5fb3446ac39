//! Times and sizes in the configuration, in the syntax of [`crate::units`].

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserialize, Deserializer, IntoDeserializer as _, MapAccess, Visitor};

use crate::units::{self, UnitFault};

/// A time: `"250ms"`, `"1.5s"`, `"10m"`, `"1h30m"`, `"7d"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Time(pub(super) Duration);

/// A number of bytes: `65536`, `"64KiB"`, `"16MiB"`, `"1GiB"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Size(pub(super) u64);

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Time;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a time such as \"250ms\", \"30s\", \"10m\", \"1h30m\" or \"7d\"")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Time, E> {
                units::time(text).map(Time).map_err(E::custom)
            }

            // Some programs count such numbers in seconds and others in milliseconds, so there is no safe guess.
            fn visit_i64<E: de::Error>(self, number: i64) -> Result<Time, E> {
                bare(&number.to_string())
            }

            fn visit_f64<E: de::Error>(self, number: f64) -> Result<Time, E> {
                bare(&number.to_string())
            }
        }
        deserializer.deserialize_any(Text)
    }
}

/// Refuses a number without quotes. The remedy needs quotes.
fn bare<E: de::Error>(number: &str) -> Result<Time, E> {
    match units::time(number) {
        Err(UnitFault::Bare { number }) => Err(E::custom(format_args!(
            "{number} has no unit: write \"{number}s\" for seconds, or \"{number}ms\" for milliseconds"
        ))),
        other => other.map(Time).map_err(E::custom),
    }
}

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Number;
        impl Visitor<'_> for Number {
            type Value = Size;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a number of bytes such as 65536, \"64KiB\", \"16MiB\" or \"1GiB\"")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Size, E> {
                units::size(text).map(Size).map_err(E::custom)
            }

            fn visit_i64<E: de::Error>(self, number: i64) -> Result<Size, E> {
                self.visit_str(&number.to_string())
            }
        }
        deserializer.deserialize_any(Number)
    }
}

/// A setting that `"none"` turns off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OrNone<T>(pub(super) Option<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OrNone<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Given<T>(PhantomData<T>);

        impl<T> Given<T> {
            fn read<'de, D: Deserializer<'de>>(from: D) -> Result<OrNone<T>, D::Error>
            where
                T: Deserialize<'de>,
            {
                T::deserialize(from).map(|given| OrNone(Some(given)))
            }
        }

        // Everything but `"none"` is passed on, so that errors are those of the setting itself.
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Given<T> {
            type Value = OrNone<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a setting or \"none\"")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<OrNone<T>, E> {
                if text == "none" { Ok(OrNone(None)) } else { Self::read(text.into_deserializer()) }
            }

            fn visit_bool<E: de::Error>(self, given: bool) -> Result<OrNone<T>, E> {
                Self::read(given.into_deserializer())
            }

            fn visit_i64<E: de::Error>(self, given: i64) -> Result<OrNone<T>, E> {
                Self::read(given.into_deserializer())
            }

            fn visit_f64<E: de::Error>(self, given: f64) -> Result<OrNone<T>, E> {
                Self::read(given.into_deserializer())
            }

            fn visit_map<A: MapAccess<'de>>(self, given: A) -> Result<OrNone<T>, A::Error> {
                Self::read(MapAccessDeserializer::new(given))
            }
        }
        deserializer.deserialize_any(Given(PhantomData))
    }
}

// The patterns check only the form. The parser knows the units, and names the remedy for a wrong one.
impl JsonSchema for Time {
    fn schema_name() -> Cow<'static, str> {
        "Time".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            "pattern": r"^\s*([0-9.]+\s*[A-Za-z]+\s*)+$",
            "examples": ["250ms", "1.5s", "10m", "1h30m", "7d"],
        })
    }
}

impl JsonSchema for Size {
    fn schema_name() -> Cow<'static, str> {
        "Size".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": ["string", "integer"],
            "minimum": 0,
            "pattern": r"^\s*[0-9.]+\s*[A-Za-z]*\s*$",
            "examples": ["64KiB", "16MiB", "1GiB"],
        })
    }
}

impl<T: JsonSchema> JsonSchema for OrNone<T> {
    fn schema_name() -> Cow<'static, str> {
        format!("{}OrNone", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let setting = generator.subschema_for::<T>();
        json_schema!({ "anyOf": [setting, { "const": "none" }] })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Deserialize)]
    struct Written {
        time: Option<Time>,
        size: Option<Size>,
    }

    #[test]
    fn config_accepts_the_times_and_sizes_of_the_command_line() {
        for (text, millis) in [("250ms", 250), ("10 m", 600_000), ("1h30m", 5_400_000), ("1.5s", 1_500)] {
            let written: Written = toml::from_str(&format!("time = \"{text}\"")).unwrap();
            assert_eq!(written.time, Some(Time(Duration::from_millis(millis))), "{text}");
        }
        for (text, bytes) in [("65536", 65_536), ("\"65536\"", 65_536), ("\"16MiB\"", 16 << 20)] {
            let written: Written = toml::from_str(&format!("size = {text}")).unwrap();
            assert_eq!(written.size, Some(Size(bytes)), "{text}");
        }
    }

    #[test]
    fn config_refuses_ambiguous_times_and_sizes_with_the_remedy() {
        for (line, remedy) in [
            ("time = 10", "write \"10s\" for seconds"),
            ("time = \"10\"", "write 10s for seconds"),
            ("time = 0.5", "write \"0.5s\" for seconds"),
            ("time = -1", "is negative"),
            ("time = true", "\"30s\""),
            ("size = -1", "is negative"),
            ("size = \"16MB\"", "write 16MiB"),
        ] {
            let why = toml::from_str::<Written>(line).unwrap_err().to_string();
            assert!(why.contains(remedy), "{line}: {why}");
        }
    }
}
