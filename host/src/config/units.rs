//! Times, sizes and budgets in the configuration, in the syntax of [`crate::units`].

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserialize, Deserializer, IntoDeserializer as _, MapAccess, Visitor};

use crate::runtime::Budget;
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

/// An amount in each period: `"100MiB/1d"`, `"1000/s"`, `"10m/h"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PerPeriod<T: Amount>(pub(super) Budget<T::Value>);

/// What a budget counts.
pub(super) trait Amount {
    type Value;
    /// A whole budget, for errors and editors.
    const EXAMPLE: &str;

    fn parse(text: &str) -> Result<Self::Value, String>;
}

impl Amount for Size {
    type Value = u64;
    const EXAMPLE: &str = "100MiB/1d";

    fn parse(text: &str) -> Result<u64, String> {
        units::size(text).map_err(|why| why.to_string())
    }
}

impl Amount for Time {
    type Value = Duration;
    const EXAMPLE: &str = "10m/1h";

    fn parse(text: &str) -> Result<Duration, String> {
        units::time(text).map_err(|why| why.to_string())
    }
}

impl Amount for u64 {
    type Value = u64;
    const EXAMPLE: &str = "1000/s";

    fn parse(text: &str) -> Result<u64, String> {
        text.replace('_', "").parse().map_err(|_| format!("{text:?} is not a count: write a whole number such as 1000"))
    }
}

impl<'de, T: Amount> Deserialize<'de> for PerPeriod<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text<T>(PhantomData<T>);
        impl<T: Amount> Visitor<'_> for Text<T> {
            type Value = PerPeriod<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "an amount and its period, such as {:?}", T::EXAMPLE)
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<PerPeriod<T>, E> {
                let Some((amount, period)) = text.split_once('/') else {
                    return Err(E::custom(format_args!("{text:?} has no period: write it as in {:?}", T::EXAMPLE)));
                };
                let (amount, period) = (T::parse(amount.trim()).map_err(E::custom)?, period.trim());
                let one = if period.starts_with(char::is_alphabetic) { "1" } else { "" };
                let period = units::time(&format!("{one}{period}"));
                let period = period.map_err(|why| E::custom(format_args!("the period of {text:?}: {why}")))?;
                Ok(PerPeriod(Budget { amount, period }))
            }
        }
        deserializer.deserialize_any(Text(PhantomData))
    }
}

/// A setting that `"none"` turns off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OrNone<T>(pub(super) Option<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OrNone<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Given<T>(PhantomData<T>);

        fn read<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<OrNone<T>, D::Error> {
            T::deserialize(from).map(|given| OrNone(Some(given)))
        }

        // Everything but `"none"` is passed on, so that errors are those of the setting itself.
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Given<T> {
            type Value = OrNone<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a setting or \"none\"")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<OrNone<T>, E> {
                if text == "none" { Ok(OrNone(None)) } else { read(text.into_deserializer()) }
            }

            fn visit_bool<E: de::Error>(self, given: bool) -> Result<OrNone<T>, E> {
                read(given.into_deserializer())
            }

            fn visit_i64<E: de::Error>(self, given: i64) -> Result<OrNone<T>, E> {
                read(given.into_deserializer())
            }

            fn visit_f64<E: de::Error>(self, given: f64) -> Result<OrNone<T>, E> {
                read(given.into_deserializer())
            }

            fn visit_map<A: MapAccess<'de>>(self, given: A) -> Result<OrNone<T>, A::Error> {
                read(MapAccessDeserializer::new(given))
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

impl<T: Amount + JsonSchema> JsonSchema for PerPeriod<T> {
    fn schema_name() -> Cow<'static, str> {
        format!("{}PerPeriod", T::schema_name()).into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "pattern": "^[^/]+/[^/]+$", "examples": [T::EXAMPLE] })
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
