//! Times on the command line, in the syntax of [`bellwether::units`].

use std::time::Duration;

use bellwether::units;

pub(crate) use bellwether::units::show_time as show;

/// Reads a time. A number without a unit is seconds, as for `flock` and `timeout`.
///
/// # Errors
/// Says how to write a time.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    units::time_or_seconds(text).map_err(|why| why.to_string())
}

/// Reads a time that needs its unit, as in the configuration.
///
/// # Errors
/// Says how to write a time.
pub(crate) fn parse_with_unit(text: &str) -> Result<Duration, String> {
    units::time(text).map_err(|why| why.to_string())
}

/// Reads a time that needs its unit and cannot be zero.
///
/// # Errors
/// As [`parse_with_unit`].
pub(crate) fn parse_nonzero(text: &str) -> Result<Duration, String> {
    match parse_with_unit(text)? {
        Duration::ZERO => Err("the time is zero: give at least 1ms".into()),
        time => Ok(time),
    }
}

/// How long a call may take. `None`: without a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Deadline(pub(crate) Option<Duration>);

/// Reads a time that is not zero, or `none`, like `deadline` in the configuration.
///
/// # Errors
/// As [`parse_with_unit`].
pub(crate) fn parse_deadline(text: &str) -> Result<Deadline, String> {
    let time = (text != "none").then(|| parse_nonzero(text)).transpose();
    time.map(Deadline).map_err(|why| format!("{why}; `none` removes the limit"))
}

pub(crate) fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_without_unit_is_seconds() {
        for (text, millis) in [("10", 10_000), ("0", 0), ("0.5", 500), ("10s", 10_000), ("1m30s", 90_000), ("5ms", 5)] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "soon", "-1", "-1s", "1.2.3", "1e3", "inf", "99999999999999999999999"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
