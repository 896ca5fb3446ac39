//! The text of a key file or a variable. No error quotes that text.

use super::{EncryptionKey, KeySet};
use crate::envelope::KeyId;

const REMEDY: &str = "`bellwether cache new-key` creates one";

pub(super) const DOUBTFUL_COMMENT: &str =
    "a comment has 64 hexadecimal digits: if they are an encryption key, give it a line of its own";

const KEY_DIGITS: usize = 64;

enum Item {
    Key([u8; 32]),
    Retired(KeyId),
}

/// Also returns the number of a line whose comment may have swallowed a key.
pub(super) fn parse(text: &str) -> Result<(KeySet, Option<u64>), String> {
    let (mut keys, mut retired, mut doubtful) = (Vec::new(), Vec::new(), None);
    for (number, mut line) in (1_u64..).zip(text.lines().flat_map(|line| line.split('\r'))) {
        while !line.is_empty() {
            let (items, comment) = line.split_once('#').unwrap_or((line, ""));
            let is_trailing = !items.trim().is_empty();
            let (comment, rest) = comment.split_at(if is_trailing { end_of_comment(comment) } else { comment.len() });
            for (before, digits, after) in long_numbers(comment) {
                // That happens to a key which is appended to a file without a last line end.
                let is_attached = !before.is_empty() && !before.ends_with([' ', '\t', '#', ',', ':', '=']);
                let is_disabled = before.trim_end().ends_with('#');
                let has_comment = after.trim_start().starts_with('#');
                if digits > KEY_DIGITS || has_comment && !is_disabled && (is_trailing || is_attached) {
                    return Err(format!("the comment in line {number} runs into a key: give that key a line of its own"));
                }
                doubtful = doubtful.or(((is_trailing || is_attached) && !is_disabled).then_some(number));
            }
            for text in items.split(',').filter(|text| !text.trim().is_empty()) {
                match item(text) {
                    Some(Item::Key(secret)) => keys.push(EncryptionKey::from_bytes(secret)),
                    Some(Item::Retired(id)) => retired.push(id),
                    None => {
                        return Err(format!(
                            "line {number} is neither `retired ID` nor a key of 64 hexadecimal digits: {REMEDY}"
                        ));
                    }
                }
            }
            line = rest;
        }
    }
    let mut keys = keys.into_iter();
    let first = keys.next().ok_or_else(|| format!("there is no key: {REMEDY}"))?;
    if retired.contains(&first.id()) {
        let remedy = "move the new key to the top, or correct the id after `retired`";
        return Err(format!("the key {} is retired, but would encrypt because it is the first: {remedy}", first.id()));
    }
    Ok((retired.into_iter().fold(keys.fold(KeySet::new(first), KeySet::reads), KeySet::retired), doubtful))
}

/// Lines that were joined go on after a comma, or after the comment that `new-key` prints.
fn end_of_comment(comment: &str) -> usize {
    const PRINTED: usize = " id 0123456789abcdef ".len();
    let is_printed = comment.get(..PRINTED).and_then(|it| hex::<8>(it.strip_prefix(" id ")?.trim_end())).is_some();
    let mut ends = is_printed.then_some(PRINTED).into_iter().chain(comment.match_indices(',').map(|(at, _)| at + 1));
    let begins_item = |at: &usize| comment.get(*at..).and_then(|rest| rest.split([',', '#']).next()).and_then(item).is_some();
    ends.find(begins_item).unwrap_or(comment.len())
}

/// The runs of at least 64 hexadecimal digits: the text before each, its length, and the text after it.
fn long_numbers(text: &str) -> impl Iterator<Item = (&str, usize, &str)> {
    let runs = text.split(|c: char| !c.is_ascii_hexdigit()).filter(|digits| digits.len() >= KEY_DIGITS);
    runs.filter_map(|digits| text.split_once(digits).map(|(before, after)| (before, digits.len(), after)))
}

fn item(text: &str) -> Option<Item> {
    match text.trim().strip_prefix("retired") {
        Some(id) => hex(id.trim_start()).map(|id| Item::Retired(KeyId(id))),
        None => hex(text.trim()).map(Item::Key),
    }
}

/// Hides the keys in a message. It may repeat a setting in which a key stands in the place of a name.
pub(crate) fn without_keys(message: &str) -> String {
    let keys = message.split(|c: char| !c.is_ascii_hexdigit()).filter(|digits| digits.len() >= KEY_DIGITS);
    keys.fold(message.to_owned(), |message, key| message.replace(key, "<a key>"))
}

fn hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let bytes = pairs.iter().map(|&[high, low]| u8::try_from(digit(high)? * 16 + digit(low)?).ok());
    bytes.collect::<Option<Vec<_>>>()?.try_into().ok()
}
