//! Parses durations and sizes. The command line and the configuration share this syntax.
//!
//! - A **time** is one or more numbers, each with its unit: `250ms`, `1.5s`, `5m`, `1h30m`, `2 days`. The units are those of systemd up to
//!   the week, in upper or lower case. Only `M` is refused, since it means a month there. The precision is a millisecond.
//! - A **size** is a number of bytes, or a number with its unit: `65536`, `64KiB`, `1.5 GiB`. `64K` and `64KB` are refused, since some
//!   programs count them in steps of 1,000 and others in steps of 1,024.
//!
//! ```
//! use std::time::Duration;
//!
//! use bellwether::units;
//!
//! assert_eq!(units::time("1h 30min"), Ok(Duration::from_mins(90)));
//! assert_eq!(units::show_time(Duration::from_mins(90)), "1h30m");
//! assert_eq!(units::size("64KiB"), Ok(65_536));
//! ```

use std::fmt::Write as _;
use std::time::Duration;

use thiserror::Error as ThisError;

/// Why a text is not a time or a size.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
pub enum UnitFault {
    /// A time without a unit, which could be in seconds or in milliseconds.
    #[error("{number} has no unit: write {number}s for seconds, or {number}ms for milliseconds")]
    Bare {
        /// The number.
        number: String,
    },
    /// Any other problem, with its remedy.
    #[error("{0}")]
    Other(String),
}

/// The units of times: the one that is displayed, its other names, and its milliseconds. The largest comes first.
const TIMES: [(&str, &[&str], u64); 6] = [
    ("w", &["week", "weeks"], 604_800_000),
    ("d", &["day", "days"], 86_400_000),
    ("h", &["hr", "hrs", "hour", "hours"], 3_600_000),
    ("m", &["min", "mins", "minute", "minutes"], 60_000),
    ("s", &["sec", "secs", "second", "seconds"], 1_000),
    ("ms", &["msec", "msecs", "millisecond", "milliseconds"], 1),
];

/// The units of sizes that mean the same to all programs, with their bytes.
const SIZES: [(&[&str], u64); 5] = [
    (&["b", "byte", "bytes"], 1),
    (&["kib", "ki"], 1 << 10),
    (&["mib", "mi"], 1 << 20),
    (&["gib", "gi"], 1 << 30),
    (&["tib", "ti"], 1 << 40),
];

const TIME: Kind = Kind { what: "time", forms: "250ms, 10s, 5m, 1h30m or 2d" };
const SIZE: Kind = Kind { what: "size", forms: "a number of bytes such as 65536, 64KiB, 16MiB or 1GiB" };

/// Parses a time. Each number needs a unit.
///
/// # Errors
/// [`UnitFault`], which names the remedy.
pub fn time(text: &str) -> Result<Duration, UnitFault> {
    read_time(text, None)
}

/// Parses a time. A number without a unit is in seconds, as for `flock`, `timeout` and `sleep`.
///
/// # Errors
/// As [`time`].
pub fn time_or_seconds(text: &str) -> Result<Duration, UnitFault> {
    read_time(text, Some(1_000))
}

/// Formats a time so that [`time`] can parse it, down to the millisecond.
#[must_use]
pub fn show_time(time: Duration) -> String {
    let mut left = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let mut text = String::new();
    // Weeks are accepted but not displayed: 10d is easier to read than 1w3d.
    for (unit, _, millis) in TIMES.into_iter().skip(1) {
        let count = left / millis;
        if count > 0 {
            // Writing to a string cannot fail.
            let _ = write!(text, "{count}{unit}");
            left %= millis;
        }
    }
    if text.is_empty() { "0ms".into() } else { text }
}

/// Parses a number of bytes.
///
/// # Errors
/// [`UnitFault`], which names the remedy.
pub fn size(text: &str) -> Result<u64, UnitFault> {
    let (number, unit, rest) = SIZE.part(text, SIZE.begin(text)?)?;
    if !rest.is_empty() {
        return Err(SIZE.unknown(text));
    }
    let known = SIZES.iter().find(|(names, _)| names.iter().any(|name| name.eq_ignore_ascii_case(unit)));
    let bytes = match known {
        _ if unit.is_empty() => 1,
        Some((_, bytes)) => *bytes,
        None => return Err(ambiguous_size(text, unit).unwrap_or_else(|| SIZE.unknown(text))),
    };
    number.times(bytes).ok_or_else(|| too_large(text))
}

/// The error for `64K`, `64kB` and the like, which some programs count in steps of 1,000 and others in steps of 1,024.
fn ambiguous_size(text: &str, unit: &str) -> Option<UnitFault> {
    let letter = unit.chars().next()?.to_ascii_uppercase();
    let rest = unit.get(1..)?;
    if !matches!(letter, 'K' | 'M' | 'G' | 'T') || !(rest.is_empty() || rest.eq_ignore_ascii_case("b")) {
        return None;
    }
    let number = text.trim().trim_end_matches(unit).trim_end();
    Some(ambiguous(text, &format!("write {number}{letter}iB, which counts in steps of 1,024, or the number of bytes")))
}

fn read_time(text: &str, bare: Option<u64>) -> Result<Duration, UnitFault> {
    let begun = TIME.begin(text)?;
    let mut rest = begun;
    let mut total = 0_u64;
    while !rest.is_empty() {
        let (number, unit, after) = TIME.part(text, rest)?;
        let alone = rest.len() == begun.len() && after.is_empty();
        let named = |(shown, others, _): &&(&str, &[&str], u64)| {
            std::iter::once(shown).chain(*others).any(|name| name.eq_ignore_ascii_case(unit))
        };
        let millis = match (unit, bare) {
            ("", Some(bare)) if alone => bare,
            ("", None) if alone => return Err(UnitFault::Bare { number: begun.to_owned() }),
            ("M", _) => return Err(ambiguous(text, "write m for minutes, or a month as 30d")),
            _ => TIMES.iter().find(named).ok_or_else(|| TIME.unknown(text))?.2,
        };
        total = number.times(millis).and_then(|part| total.checked_add(part)).ok_or_else(|| too_large(text))?;
        rest = after;
    }
    Ok(Duration::from_millis(total))
}

/// A kind of quantity, for errors.
struct Kind {
    what: &'static str,
    forms: &'static str,
}

impl Kind {
    /// The text without surrounding spaces, unless it is empty or negative.
    fn begin<'a>(&self, text: &'a str) -> Result<&'a str, UnitFault> {
        let forms = self.forms;
        match text.trim() {
            "" => Err(UnitFault::Other(format!("the value is empty: write {forms}"))),
            less if less.starts_with(['-', '\u{2212}']) => Err(UnitFault::Other(format!("{text:?} is negative: write {forms}"))),
            begun => Ok(begun),
        }
    }

    /// Splits `rest` into its first number, the unit of that number, and the remainder.
    fn part<'a>(&self, text: &str, rest: &'a str) -> Result<(Number, &'a str, &'a str), UnitFault> {
        let (number, after) = split(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, after) = split(after.trim_start(), char::is_alphabetic);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if !number.contains(|c: char| c.is_ascii_digit()) || fraction.contains('.') {
            return Err(self.unknown(text));
        }
        let whole = if whole.is_empty() { Ok(0) } else { whole.parse() };
        let whole = whole.map_err(|_| too_large(text))?;
        // Nine digits are enough for a millisecond of a week, and for a byte of a GiB.
        let billionths = fraction.bytes().chain(std::iter::repeat(b'0')).take(9);
        let billionths = billionths.fold(0, |value, digit| value * 10 + u64::from(digit - b'0'));
        let nothing = whole == 0 && fraction.bytes().all(|digit| digit == b'0');
        Ok((Number { whole, billionths, nothing }, unit, after.trim_start()))
    }

    fn unknown(&self, text: &str) -> UnitFault {
        UnitFault::Other(format!("{text:?} is not a {}: write {}", self.what, self.forms))
    }
}

fn too_large(text: &str) -> UnitFault {
    UnitFault::Other(format!("{text:?} is too large"))
}

/// The error for a unit that other programs use with another meaning.
fn ambiguous(text: &str, remedy: &str) -> UnitFault {
    UnitFault::Other(format!("{text:?} is ambiguous: {remedy}"))
}

/// A parsed number.
struct Number {
    whole: u64,
    billionths: u64,
    nothing: bool,
}

impl Number {
    /// The number times `unit`, to the nearest whole number. A number above zero gives at least 1.
    fn times(&self, unit: u64) -> Option<u64> {
        const BILLION: u128 = 1_000_000_000;
        // At most 2^30 times 2^40.
        let fraction = (u128::from(self.billionths) * u128::from(unit) + BILLION / 2) / BILLION;
        let product = self.whole.checked_mul(unit)?.checked_add(u64::try_from(fraction).ok()?)?;
        Some(if self.nothing { 0 } else { product.max(1) })
    }
}

fn split(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn times_are_parsed_in_all_forms() {
        for (text, millis) in [
            ("250ms", 250),
            ("10s", 10_000),
            ("10 m", 600_000),
            ("1h30m", 5_400_000),
            (" 1 h 30 min ", 5_400_000),
            ("1.5s", 1_500),
            (".5s", 500),
            ("0.1h", 360_000),
            ("0.30000000000000004s", 300),
            ("0.0001ms", 1),
            ("0s", 0),
            ("2 days", 172_800_000),
            ("1w", 604_800_000),
            ("10S", 10_000),
            ("5MIN", 300_000),
            ("1m1ms", 60_001),
        ] {
            assert_eq!(time(text), Ok(Duration::from_millis(millis)), "{text}");
            assert_eq!(time_or_seconds(text), time(text), "{text}");
        }
    }

    #[test]
    fn time_without_a_unit_is_in_seconds_or_refused() {
        for (text, millis) in [("10", 10_000), ("0.5", 500), (" 0 ", 0)] {
            assert_eq!(time_or_seconds(text), Ok(Duration::from_millis(millis)), "{text}");
            assert_eq!(time(text), Err(UnitFault::Bare { number: text.trim().to_owned() }), "{text}");
        }
        assert!(time("10").is_err_and(|why| why.to_string().contains("write 10s for seconds, or 10ms")));
    }

    #[test]
    fn invalid_times_are_refused_with_the_remedy() {
        for (text, remedy) in [
            ("", "10s"),
            (" ", "10s"),
            ("s", "10s"),
            (".", "10s"),
            ("soon", "10s"),
            ("-1s", "is negative"),
            ("1..5s", "10s"),
            ("1,5s", "10s"),
            ("1s2", "10s"),
            ("1 2", "10s"),
            ("10M", "write m for minutes"),
            ("1 month", "10s"),
            ("10us", "10s"),
            ("99999999999999999999s", "too large"),
            ("18446744073709551615d", "too large"),
        ] {
            for read in [time, time_or_seconds] {
                assert!(read(text).is_err_and(|why| why.to_string().contains(remedy)), "{text:?}: {:?}", read(text));
            }
        }
    }

    #[test]
    fn sizes_are_parsed_in_all_forms() {
        for (text, bytes) in [
            ("65536", 65_536),
            ("7B", 7),
            ("12 bytes", 12),
            ("64KiB", 65_536),
            ("16 mib", 16 << 20),
            ("1.5GiB", 3 << 29),
            ("2Ti", 2 << 40),
            ("0", 0),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for (text, remedy) in [
            ("", "64KiB"),
            ("MiB", "64KiB"),
            ("-1", "is negative"),
            ("16MB", "write 16MiB"),
            ("16 m", "write 16MiB"),
            ("1kb", "write 1KiB"),
            ("1KiB1", "64KiB"),
            ("16é", "64KiB"),
            ("99999999999999GiB", "too large"),
        ] {
            assert!(size(text).is_err_and(|why| why.to_string().contains(remedy)), "{text:?}: {:?}", size(text));
        }
    }

    proptest! {
        #[test]
        fn displayed_times_can_be_parsed(millis: u64) {
            let shown = Duration::from_millis(millis);
            prop_assert_eq!(time(&show_time(shown)), Ok(shown));
        }

        #[test]
        fn units_handle_any_text(text in any::<String>(), number in "[0-9.]{0,25}", unit in "[a-zA-Zµé ]{0,3}") {
            for text in [text, number + &unit] {
                let _ = (time(&text), time_or_seconds(&text), size(&text));
            }
        }
    }
}
