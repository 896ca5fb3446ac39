//! Notices map keys that serde's buffer could not read, because JSON has put them in quotes.
//!
//! A flattened `Option` turns any error of its content into `None`, so such a value would lose data without a word. The only sign is that
//! serde has built the error. It does so without a reader, which is why the notes are in the thread.

use std::cell::RefCell;

use serde::de::{Expected, Unexpected};

/// The mismatches that serde has found during one read.
#[derive(Default)]
pub(super) struct Mismatches {
    /// The addresses of texts that could have been numbers or booleans. The buffer borrows them from the input.
    pub(super) quoted: Vec<usize>,
    /// How many numbers or booleans should have been texts.
    pub(super) unquoted: usize,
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

pub(super) fn note(found: Unexpected<'_>, expected: &dyn Expected) {
    let wants_text = ["string", "identifier"].iter().any(|word| expected.to_string().contains(word));
    let _ = FOUND.try_with(|notes| match (notes.borrow_mut().as_mut(), found) {
        (Some(notes), Unexpected::Str(text)) if Key::parse(text).is_some() => notes.quoted.push(text.as_ptr().addr()),
        (Some(notes), Unexpected::Unsigned(_) | Unexpected::Signed(_) | Unexpected::Bool(_)) if wants_text => notes.unquoted += 1,
        _ => {}
    });
}

/// A key without its quotes.
pub(super) enum Key {
    Unsigned(u64),
    Signed(i64),
    Bool(bool),
}

impl Key {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let number = text.parse().map(Self::Unsigned).or_else(|_| text.parse().map(Self::Signed));
        number.ok().or_else(|| text.parse().map(Self::Bool).ok())
    }
}
