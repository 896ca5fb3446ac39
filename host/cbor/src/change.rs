//! Says how an item has changed. Errors end up in logs, so the words have none of its data.

use ciborium_ll::Header;

use super::items::{Parts, tag_name};

/// The longest part of a text that is shown.
const SHOWN: usize = 12;

pub(super) fn describe(written: &[u8], read: &[u8]) -> String {
    if let (Some(written), Some(read)) = (Parts(written).text(), Parts(read).text()) {
        return of_texts(written, read);
    }
    match (kind(written), kind(read)) {
        ("float", "float") => "the float is rounded".to_owned(),
        (written, read) if written == read => format!("the {written} becomes another one"),
        (written, read) => format!("the {written} becomes the type {read}"),
    }
}

fn of_texts(written: &str, read: &str) -> String {
    let shared =
        |pairs: &mut dyn Iterator<Item = (char, char)>| pairs.take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
    let start: usize = shared(&mut written.chars().zip(read.chars()));
    let (old, new) = (&written[start..], &read[start..]);
    let end: usize = shared(&mut old.chars().rev().zip(new.chars().rev()));
    let (old, new) = (&old[..old.len() - end], &new[..new.len() - end]);
    // Zeros and separators belong to the notation of a time, a number or an id.
    let is_notation = |part: &str| part.len() <= SHOWN && part.chars().all(|letter| "0TZ.,:+- ".contains(letter));
    match (old, new) {
        _ if written.eq_ignore_ascii_case(read) => "the text gets other capital letters".to_owned(),
        (_, "") if is_notation(old) => format!("the text loses {old:?}"),
        ("", _) if is_notation(new) => format!("the text gains {new:?}"),
        _ if is_notation(old) && is_notation(new) => format!("the text gets {new:?} for {old:?}"),
        _ => format!("a text of {} bytes becomes one of {}, which differs after {start}", written.len(), read.len()),
    }
}

fn kind(item: &[u8]) -> &'static str {
    match Parts(item).next().map(|(head, _)| head) {
        Some(Header::Positive(_) | Header::Negative(_)) => "integer",
        Some(Header::Float(_)) => "float",
        Some(Header::Text(_)) => "text",
        Some(Header::Bytes(_)) => "byte string",
        Some(Header::Array(_)) => "list",
        Some(Header::Map(_)) => "map",
        Some(Header::Tag(tag)) => tag_name(tag),
        Some(Header::Simple(20 | 21)) => "boolean",
        _ => "null",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_of_a_text_shows_only_its_notation() {
        for (written, read, expected) in [
            ("2026-01-02T03:04:00.000Z", "2026-01-02T03:04:00Z", r#"the text loses ".000""#),
            ("03:04:05+00:00", "03:04:05Z", r#"the text gets "Z" for "+00:00""#),
            ("1.5", "1.50", r#"the text gains "0""#),
            ("0A", "0a", "the text gets other capital letters"),
            ("é secret", "é other", "a text of 9 bytes becomes one of 8, which differs after 3"),
        ] {
            assert_eq!(of_texts(written, read), expected);
        }
        assert_eq!(describe(b"\x61a", b"\x41a"), "the text becomes the type byte string");
    }
}
