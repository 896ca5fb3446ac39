//! Dates in HTTP, as seconds since 1970.

use std::time::{Duration, SystemTime};

use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};

/// The last second of the year 9999. No later date can be written.
const LAST: u64 = 253_402_300_799;

/// The date in a header; `None` if there is none, or more than one, or if it is invalid.
pub(super) fn read(headers: &HeaderMap, name: HeaderName) -> Option<u64> {
    let mut lines = headers.get_all(name).iter();
    let date = lines.next().filter(|_| lines.next().is_none())?;
    let date = date.to_str().ok()?.trim();
    let date = httpdate::parse_http_date(date).ok().or_else(|| read_tolerantly(date))?;
    date.duration_since(SystemTime::UNIX_EPOCH).ok().map(|since| since.as_secs())
}

/// Reads a date whose letters have any case, and whose day of the week can be wrong (RFC 9111, section 4.2).
fn read_tolerantly(date: &str) -> Option<SystemTime> {
    const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
    let (day, rest) = date.split_at(date.find([',', ' '])?);
    // The month is the first word after the day.
    let mut rest = rest.to_ascii_lowercase().replace("gmt", "GMT");
    let month = rest.find(|c: char| c.is_ascii_alphabetic())?;
    rest.get_mut(month..=month)?.make_ascii_uppercase();
    let is_short = day.len() == 3;
    let mut names = DAYS.into_iter().map(|name| if is_short { &name[..3] } else { name });
    names.clone().find(|name| name.eq_ignore_ascii_case(day))?;
    names.find_map(|name| httpdate::parse_http_date(&format!("{name}{rest}")).ok())
}

pub(super) fn write(seconds: u64) -> Option<HeaderValue> {
    let date = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds.min(LAST)))?;
    HeaderValue::try_from(httpdate::fmt_http_date(date)).ok()
}
