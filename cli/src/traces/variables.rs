//! Reads the variables `OTEL_…` by the rules of OpenTelemetry's specification: an empty one is unset, words have no case, and a
//! wrong value causes a warning and is ignored. Its library for Rust follows these rules only for some variables.

use std::ops::RangeInclusive;

use percent_encoding::percent_decode_str;

/// The largest number that the specification asks for.
pub(super) const LARGEST: u32 = i32::MAX.unsigned_abs();

/// An environment, and where the warnings about it go.
#[derive(Clone, Copy)]
pub(super) struct Variables<'a> {
    pub(super) read: &'a dyn Fn(&str) -> Option<String>,
    pub(super) warn: &'a dyn Fn(&str),
}

impl Variables<'_> {
    pub(super) fn text(self, name: &str) -> Option<String> {
        (self.read)(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// The warning does not quote the value, which can be a secret.
    pub(super) fn parsed<T>(self, name: &str, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let parsed = parse(&self.text(name)?);
        if parsed.is_none() {
            (self.warn)(&format!("{name} is ignored: set it to {expected}"));
        }
        parsed
    }

    pub(super) fn word(self, name: &str, known: &[&'static str]) -> Option<&'static str> {
        self.parsed(name, &known.join(" or "), |value| known.iter().copied().find(|word| word.eq_ignore_ascii_case(value)))
    }

    /// The members of a list in lower case. Each that is not supported causes a warning.
    pub(super) fn words(self, name: &str, supported: &[&str]) -> Vec<String> {
        let list = self.text(name).unwrap_or_default().to_ascii_lowercase();
        let words: Vec<_> = members(&list).map(str::to_owned).collect();
        for word in words.iter().filter(|word| !supported.contains(&word.as_str())) {
            (self.warn)(&format!(
                "{name} has {word:?}, which this program does not support: set it to {}",
                supported.join(" or ")
            ));
        }
        words
    }

    pub(super) fn number(self, name: &str, range: RangeInclusive<u32>) -> Option<u32> {
        let expected = format!("a whole number from {} to {}", range.start(), range.end());
        self.parsed(name, &expected, |value| value.parse().ok().filter(|number| range.contains(number)))
    }
}

/// Reads a setting of the exporter by the name of its variable. That for traces takes precedence over that for all signals.
pub(super) fn of_otlp<T>(setting: &str, read: impl Fn(&str) -> Option<T>) -> Option<T> {
    read(&format!("OTEL_EXPORTER_OTLP_TRACES_{setting}")).or_else(|| read(&format!("OTEL_EXPORTER_OTLP_{setting}")))
}

/// The members of `KEY=VALUE,…` without their percent-encoding, and `None` for each that is malformed.
pub(super) fn pairs(list: &str) -> impl Iterator<Item = Option<(String, String)>> {
    let decode = |text: &str| Some(percent_decode_str(text.trim()).decode_utf8().ok()?.into_owned());
    members(list).map(move |member| {
        let (key, value) = member.split_once('=').filter(|(key, _)| !key.is_empty())?;
        decode(key).zip(decode(value))
    })
}

fn members(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|member| !member.is_empty())
}
