//! Explains what is wrong with a configuration: where, and what was probably meant.

use std::fmt::Write as _;

use super::build::Refused;
use crate::cache::encryption::without_keys;
use crate::error::{Error, Invalid};

/// A text that cannot be parsed: its line and column, the problem, and the remedy.
pub(super) fn parse_error(text: &str, why: &toml::de::Error) -> String {
    let message = without_keys(&why.message().replace('\n', " "));
    let Some((before, rest)) = why.span().and_then(|span| text.split_at_checked(span.start)) else { return message };
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|&c| c != '\n').count() + 1;
    let mut explained = format!("line {line}, column {column}: {message}");
    let begin = before.rfind('\n').map_or(0, |at| at + 1);
    let end = before.len() + rest.find('\n').unwrap_or(rest.len());
    let (table_and_line, written) = (text.get(..end).unwrap_or(text), text.get(begin..end).unwrap_or(rest));
    let header = table_and_line.lines().rev().find(|line| line.starts_with('[')).unwrap_or_default();
    if message.starts_with("invalid type") && has_stage_settings(written, header) {
        // The message would repeat the value, which can be secret.
        return format!("line {line}, column {column}: a setting has the wrong type: write `settings = {{ NAME = \"…\" }}`");
    }
    if message.starts_with("invalid type")
        && let Some(field) = guest_values(before.get(begin..).unwrap_or(written))
    {
        return format!("line {line}, column {column}: `{field}` has the wrong type: write `{field} = {{ NAME = \"…\" }}`");
    }
    if let Some(remedy) = other_form(written, header, &message).or_else(|| similar_name(&message)) {
        let _ = write!(explained, ": {remedy}");
    }
    explained
}

/// Whether a line under this header has settings of a stage.
fn has_stage_settings(written: &str, header: &str) -> bool {
    let is_stage = header.is_empty() || header.trim_start_matches(['[', ' ']).starts_with("stage");
    is_stage && (written.contains("settings") || header.contains("settings"))
}

/// `env` or `config`, if the value that follows this part of a line belongs to one of them.
fn guest_values(before: &str) -> Option<&str> {
    let key = before.rsplit_once('=')?.0.trim_end().rsplit(['.', ' ', '\t', '{', ',']).next()?.trim_matches(['"', '\'']);
    ["env", "config"].contains(&key).then_some(key)
}

/// The right form of a table's header, if the table is written in another one. `written` is the line with the error, and `header` that of its
/// table.
fn other_form(written: &str, header: &str, message: &str) -> Option<String> {
    let name = header.split('#').next()?.trim().trim_matches(['[', ']']);
    let can_be_several = name == "stage" || name == "http.route" || name.ends_with("directory");
    // Its fields would be read in order, so the message is about something else.
    if header.starts_with("[[") && !can_be_several {
        return Some(match name {
            "guests" | "caches" => format!("write `[{name}.NAME]`"),
            _ => format!("write `[{name}]`, not `[[{name}]]`"),
        });
    }
    if message.ends_with("expected a table") {
        return match name {
            "caches" => Some("write `[caches.NAME]` for one cache, or `[cache]` for all".to_owned()),
            "guests" => Some("write `[guests.NAME]` for one guest, or `[guest]` for all others".to_owned()),
            "registries" => Some("write `[registries.\"HOST\"]`".to_owned()),
            _ => None,
        };
    }
    if message.starts_with("unknown field") && written == header && name.starts_with("registries.") && !name.contains('"') {
        return Some(format!("put the host in quotes: `[registries.\"{}\"]`", name.trim_start_matches("registries.")));
    }
    if message.starts_with("unknown field `reuse`") && name.starts_with("http") {
        return Some("write `reuse` in `[guests.NAME]` for one guest, or in `[guest]` for all others".to_owned());
    }
    if written != header {
        return None;
    }
    if message.contains("expected a sequence") {
        return Some(format!("write `[[{name}]]`, not `[{name}]`, because there can be several"));
    }
    if matches!(name, "quota" | "quotas" | "guest.quota") {
        return Some("write `[guests.NAME.quotas]` for one guest, or `[guest.quotas]` for all others".to_owned());
    }
    // `[guest.reports]` and `[cache.pages]` are read as settings of `[guest]` and `[cache]`.
    let (what, own) = name.split_once('.').filter(|_| message.contains("unknown field"))?;
    matches!(what, "guest" | "cache").then(|| format!("write `[{what}s.{own}]` for a {what} with this name"))
}

/// The valid name that is most like the unknown one, of those that the message lists.
fn similar_name(message: &str) -> Option<String> {
    let (unknown, valid) = message.split_once(", expected ")?;
    let unknown =
        unknown.strip_prefix("unknown field `").or_else(|| unknown.strip_prefix("unknown variant `"))?.strip_suffix('`')?;
    let name = most_similar(unknown, valid.split('`').skip(1).step_by(2))?;
    Some(format!("did you mean `{name}`?"))
}

/// The name that is most like the wrong one: `url` for `urk`, but nothing for `colour`.
pub(super) fn most_similar<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let (distance, name) = names.map(|name| (strsim::levenshtein(wrong, name), name)).min()?;
    (distance <= 1 + wrong.len() / 4).then_some(name)
}

/// The remedy for a name that is not among `names`.
pub(super) fn suggestion<'a>(wrong: &str, names: impl Iterator<Item = &'a String>, otherwise: &str) -> String {
    most_similar(wrong, names.map(String::as_str)).map_or_else(|| otherwise.to_owned(), |name| format!("did you mean {name:?}?"))
}

/// A well-formed text that cannot be used: the line of the setting in this table, the problem and the remedy.
pub(super) fn refusal(text: &str, table: &str, why: Refused) -> String {
    match why {
        Refused::Table(table, why) => refusal(text, &table, *why),
        Refused::Field(field, why) => wrong_field(text, table, field, why),
        Refused::Conflict(field, why) => wrong_field(text, table, field, &why),
        Refused::Error(Error::Invalid(Invalid::TenantSetting { setting, why, .. })) => {
            wrong_field(text, table, &format!("quotas.{setting}"), &why)
        }
        Refused::Error(why) => {
            let why = match why {
                Error::Invalid(Invalid::Config { what, why }) => format!("{what}: {why}"),
                Error::Invalid(why) => why.to_string(),
                why => why.to_string(),
            };
            if table.is_empty() { why } else { format!("`[{table}]`: {why}") }
        }
    }
}

fn wrong_field(text: &str, table: &str, field: &str, why: &str) -> String {
    let field = if table.is_empty() { field.to_owned() } else { format!("{table}.{field}") };
    let line = line_of(text, &field).map_or_default(|line| format!("line {line}: "));
    format!("{line}`{field}` {why}")
}

/// The line of a setting such as `store.url`, or that of its table.
fn line_of(text: &str, field: &str) -> Option<usize> {
    let (table, key) = field.rsplit_once('.')?;
    let (mut within, mut header) = (false, None);
    for (number, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.starts_with('[') {
            let name = line.split('#').next().unwrap_or_default().trim().trim_matches(['[', ']']);
            within = name.replace(['"', '\'', ' '], "") == table;
            header = header.or(within.then_some(number + 1));
        } else if within && line.strip_prefix(key).is_some_and(|rest| rest.trim_start().starts_with('=')) {
            return Some(number + 1);
        }
    }
    header
}
