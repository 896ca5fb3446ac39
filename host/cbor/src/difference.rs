//! Says whether a value has come back from a serializer as it was written, and where it has not.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use ciborium_ll::Header;

use super::items::{Parts, put, take_item, untagged};
use super::{MAX_NESTING, change};

/// Where a value that was read differs from the one that was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// What has happened there.
    pub kind: DifferenceKind,
    /// The place, such as `.items[0].note`. It is empty for the whole value.
    ///
    /// Paths end up in logs, and the keys of a map can be data. So a key that does not look like the name of a field is `*`.
    pub path: String,
}

/// What has happened to a part of a value. The kinds are ordered by their harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DifferenceKind {
    /// A map has a further field, such as a default of a schema.
    Added,
    /// An item has another type or content, or a list has grown.
    Changed,
    /// A field of a map or an item of a list is missing.
    Lost,
}

impl fmt::Display for DifferenceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Added => "added",
            Self::Changed => "changed",
            Self::Lost => "lost",
        })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() { write!(f, "the value is {}", self.kind) } else { write!(f, "`{}` is {}", self.path, self.kind) }
    }
}

/// The first difference of the most harmful kind. The order of a map's fields and the width of a number are no differences.
#[must_use]
pub fn difference(written: &[u8], read: &[u8]) -> Option<Difference> {
    Comparison::of(written, read, false).worst
}

/// What a Rust type has lost or changed of the value that it was read from.
///
/// Three differences cost no data, and do not count: added fields, the order in which a set returns its items, and a whole number that
/// becomes the equal floating-point number. JSON and JavaScript cannot write that number in any other way.
#[must_use]
pub fn loss(written: &[u8], read: &[u8]) -> Option<Difference> {
    Comparison::of(written, read, true).worst.filter(|found| found.kind != DifferenceKind::Added)
}

/// The [`loss`], and how the item has changed if it is not lost.
#[must_use]
pub fn described_loss(written: &[u8], read: &[u8]) -> Option<(Difference, Option<String>)> {
    let Comparison { worst, changed, .. } = Comparison::of(written, read, true);
    let worst = worst.filter(|found| found.kind != DifferenceKind::Added)?;
    let how = changed.filter(|_| worst.kind == DifferenceKind::Changed).map(|(written, read)| change::describe(written, read));
    Some((worst, how))
}

enum Step<'a> {
    Field(&'a [u8]),
    Index(usize),
}

struct Comparison<'a> {
    is_typed: bool,
    path: Vec<Step<'a>>,
    worst: Option<Difference>,
    /// The first item that has changed, before and after.
    changed: Option<(&'a [u8], &'a [u8])>,
}

impl<'a> Comparison<'a> {
    fn of(written: &'a [u8], read: &'a [u8], is_typed: bool) -> Self {
        let mut comparison = Self { is_typed, path: Vec::new(), worst: None, changed: None };
        comparison.compare(written, read);
        comparison
    }

    fn compare(&mut self, written: &'a [u8], read: &'a [u8]) {
        if written == read {
            return;
        }
        let (mut one, mut other) = (Parts(untagged(written)), Parts(untagged(read)));
        let tags = |item: &[u8], rest: &Parts<'_>| shortest(item.strip_suffix(rest.0).unwrap_or_default());
        if self.path.len() > MAX_NESTING || tags(written, &one) != tags(read, &other) {
            return self.note_change(written, read);
        }
        match (one.next().map(|(head, _)| head), other.next().map(|(head, _)| head)) {
            (Some(Header::Map(_)), Some(Header::Map(_))) => self.maps(one, other),
            (Some(Header::Array(_)), Some(Header::Array(_))) => self.lists(one, other),
            (Some(number), Some(Header::Float(float))) if self.is_typed && is_equal_number(number, float) => {}
            (Some(_), Some(_)) if shortest(written) == shortest(read) => {}
            _ => self.note_change(written, read),
        }
    }

    fn maps(&mut self, written: Parts<'a>, read: Parts<'a>) {
        let mut unmatched: BTreeMap<_, _> = pairs(read).map(|(key, value)| (shortest(key), (key, value))).collect();
        for (key, value) in pairs(written) {
            self.at(Step::Field(key), |this| match unmatched.remove(&shortest(key)) {
                Some((_, read)) => this.compare(value, read),
                None => this.note(DifferenceKind::Lost),
            });
        }
        if let Some((key, _)) = unmatched.into_values().next() {
            self.at(Step::Field(key), |this| this.note(DifferenceKind::Added));
        }
    }

    fn lists(&mut self, written: Parts<'a>, read: Parts<'a>) {
        if self.is_typed && sorted(written.clone()) == sorted(read.clone()) {
            return;
        }
        let mut read = items(read);
        for (index, item) in items(written).enumerate() {
            self.at(Step::Index(index), |this| match read.next() {
                Some(read) => this.compare(item, read),
                None => this.note(DifferenceKind::Lost),
            });
        }
        if read.next().is_some() {
            self.note(DifferenceKind::Changed);
        }
    }

    fn at(&mut self, step: Step<'a>, look: impl FnOnce(&mut Self)) {
        self.path.push(step);
        look(self);
        self.path.pop();
    }

    fn note_change(&mut self, written: &'a [u8], read: &'a [u8]) {
        if self.worst.as_ref().is_none_or(|worst| worst.kind < DifferenceKind::Changed) {
            self.changed = Some((written, read));
        }
        self.note(DifferenceKind::Changed);
    }

    fn note(&mut self, kind: DifferenceKind) {
        if self.worst.as_ref().is_some_and(|worst| worst.kind >= kind) {
            return;
        }
        let mut path = String::new();
        for step in &self.path {
            // Writing to a `String` cannot fail.
            let _ = match step {
                Step::Field(key) => write!(path, ".{}", Parts(key).text().filter(|key| is_field_name(key)).unwrap_or("*")),
                Step::Index(index) => write!(path, "[{index}]"),
            };
        }
        self.worst = Some(Difference { kind, path });
    }
}

/// The items of a container whose head has been read.
fn items(mut parts: Parts<'_>) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || take_item(&mut parts.0)).fuse()
}

fn pairs(parts: Parts<'_>) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut items = items(parts);
    std::iter::from_fn(move || Some((items.next()?, items.next()?)))
}

fn sorted(parts: Parts<'_>) -> Vec<&[u8]> {
    let mut items: Vec<_> = items(parts).collect();
    items.sort_unstable();
    items
}

/// The item with each head as short as possible. A string in chunks becomes one string.
fn shortest(item: &[u8]) -> Vec<u8> {
    fn content((head, part): (Header, &[u8])) -> &[u8] {
        let (Header::Bytes(Some(length)) | Header::Text(Some(length))) = head else { return &[] };
        part.get(part.len() - length..).unwrap_or_default()
    }
    let (mut parts, mut out) = (Parts(item), Vec::with_capacity(item.len()));
    while let Some((head, part)) = parts.next() {
        if let Header::Bytes(None) | Header::Text(None) = head {
            let chunks = parts.by_ref().take_while(|(head, _)| *head != Header::Break);
            let whole: Vec<u8> = chunks.flat_map(content).copied().collect();
            let length = Some(whole.len());
            put(&mut out, if head == Header::Text(None) { Header::Text(length) } else { Header::Bytes(length) });
            out.extend(whole);
        } else {
            put(&mut out, head);
            out.extend_from_slice(content((head, part)));
        }
    }
    out
}

#[allow(clippy::cast_possible_truncation, reason = "a whole number is exact, or so large that it equals no integer of 64 bits")]
fn is_equal_number(integer: Header, float: f64) -> bool {
    let integer = match integer {
        Header::Positive(number) => i128::from(number),
        Header::Negative(number) => !i128::from(number),
        _ => return false,
    };
    float.fract() == 0.0 && float as i128 == integer
}

/// Whether a path may show this key of a map. Addresses, ids and most tokens are no names by this rule.
#[must_use]
pub fn is_field_name(key: &str) -> bool {
    /// A UUID without its hyphens has 32 characters.
    const LONGEST: usize = 31;
    /// As in `line1` and `sha256`.
    const MOST_DIGITS: usize = 3;
    let digits = key.chars().filter(|letter| letter.is_numeric()).count();
    let is_word = digits <= MOST_DIGITS && key.chars().all(|letter| letter.is_alphanumeric() || "_-$".contains(letter));
    is_word && key.chars().count() <= LONGEST && key.starts_with(|first: char| !first.is_numeric())
}
