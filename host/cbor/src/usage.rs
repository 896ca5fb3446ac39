//! What a type does with the fields of a value, as far as the decoder sees that.
//!
//! It does not see through serde's buffer, which takes all fields under `flatten`, `tag` and `untagged`, nor through a type such as
//! `serde_json::Value`.

use std::cell::Cell;

use super::items::{offset, take_head, untagged};

/// The fields of a struct with their aliases, or the variants of an enum.
pub(super) type Names = &'static [&'static str];

/// The notes of one read.
pub(super) struct Usage<'a> {
    bytes: &'a [u8],
    /// By the position at which the value of a field begins.
    notes: Vec<Cell<Note>>,
}

#[derive(Clone, Copy)]
enum Note {
    Unseen,
    /// A struct has declared this field.
    Declared,
    /// A struct has not declared this field, but has asked for its value with a type.
    Undeclared,
    /// Another visitor has asked for this value with a type.
    Entry,
    /// A struct has neither declared this field nor looked at its value.
    Ignored,
}

impl<'a> Usage<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, notes: vec![Cell::new(Note::Unseen); bytes.len()] }
    }

    /// Whether the type ignores the field with this value, which is a part of the bytes. `None` if the decoder has not seen that.
    pub(super) fn is_ignored(&self, value: &[u8]) -> Option<bool> {
        match self.notes.get(offset(value, self.bytes))?.get() {
            Note::Unseen => None,
            Note::Declared | Note::Undeclared | Note::Entry => Some(false),
            Note::Ignored => Some(true),
        }
    }

    /// A visitor asks for the value of a key. The other notes tell how it does so.
    #[cold]
    pub(super) fn note_entry(&self, key_at: Option<usize>, at: usize, fields: Option<Names>) {
        let mut name = untagged(key_at.and_then(|key_at| self.bytes.get(key_at..at)).unwrap_or_default());
        let note = match (fields, take_head(&mut name)) {
            (Some(fields), Some((_, Some(_)))) if fields.iter().any(|field| field.as_bytes() == name) => Note::Declared,
            (Some(_), Some((_, Some(_)))) => Note::Undeclared,
            _ => Note::Entry,
        };
        self.change(at, |_| note);
    }

    /// Without a list of fields, or for one that is in it, a skipped value can also be a field of the type `IgnoredAny`.
    #[cold]
    pub(super) fn note_skipped(&self, at: usize) {
        self.change(at, |note| if matches!(note, Note::Undeclared) { Note::Ignored } else { Note::Unseen });
    }

    /// The visitor takes any item, and may or may not use it later.
    #[cold]
    pub(super) fn note_untyped(&self, at: usize) {
        self.change(at, |note| if matches!(note, Note::Undeclared | Note::Entry) { Note::Unseen } else { note });
    }

    fn change(&self, at: usize, change: impl FnOnce(Note) -> Note) {
        if let Some(note) = self.notes.get(at) {
            note.set(change(note.get()));
        }
    }
}
