//! Notices map keys that serde's buffer could not read, because JSON has put them in quotes.
//!
//! A flattened `Option` turns any error of its content into `None`, so such a value would lose data without a word. The only sign is that
//! serde has built the error. It does so without a reader, which is why the notes are in the thread.

use std::cell::RefCell;
use std::fmt::Debug;
use std::str::FromStr;

use serde::de::Unexpected;

/// The mismatches that serde has found during one read.
#[derive(Default)]
pub(super) struct Mismatches {
    /// The addresses of texts that could have been numbers or booleans. The buffer borrows them from the input.
    pub(super) quoted: Vec<usize>,
    /// How many numbers or booleans had the wrong type.
    pub(super) unquoted: usize,
    /// How many items fitted no variant of an untagged enum.
    pub(super) untagged: usize,
}

thread_local! {
    static FOUND: RefCell<Option<Mismatches>> = const { RefCell::new(None) };
}

/// Performs a read, and returns its mismatches too.
#[inline]
pub(super) fn watch<T>(read: impl FnOnce() -> T) -> (T, Mismatches) {
    let swap = |new| FOUND.try_with(|found| found.replace(new)).ok().flatten();
    let outer = swap(Some(Mismatches::default()));
    (read(), swap(outer).unwrap_or_default())
}

pub(super) fn note_type(found: Unexpected<'_>) {
    note(|notes| match found {
        Unexpected::Str(text) if Key::parse(text).is_some() => notes.quoted.push(text.as_ptr().addr()),
        Unexpected::Unsigned(_) | Unexpected::Signed(_) | Unexpected::Float(_) | Unexpected::Bool(_) => notes.unquoted += 1,
        _ => {}
    });
}

pub(super) fn note_message(message: &str) {
    note(|notes| notes.untagged += usize::from(message.starts_with("data did not match any variant")));
}

fn note(change: impl FnOnce(&mut Mismatches)) {
    let _ = FOUND.try_with(|notes| notes.borrow_mut().as_mut().map(change));
}

/// A key without its quotes.
pub(super) enum Key {
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Bool(bool),
    /// What no type accepts as a key.
    Probe,
}

impl Key {
    pub(super) fn parse(text: &str) -> Option<Self> {
        // Only as a writer quotes it, so that "007" stays a text.
        fn exactly<T: FromStr + Debug>(text: &str) -> Option<T> {
            text.parse().ok().filter(|key| format!("{key:?}") == text)
        }
        let integer = exactly(text).map(Self::Unsigned).or_else(|| exactly(text).map(Self::Signed));
        integer.or_else(|| exactly(text).map(Self::Bool)).or_else(|| exactly(text).map(Self::Float))
    }
}
