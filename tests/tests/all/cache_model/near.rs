//! The stale values that a near cache may return while an invalidation message is on its way.

use std::collections::HashMap;

use super::operations::{Key, NEAR, Operation, Outcome, PATTERNS, Update};

/// The values that the near cache may have copied: the last one that its client read of each entry.
#[derive(Debug, Default)]
pub(crate) struct Copies(HashMap<Key, u64>);

impl Copies {
    /// The result that a stale copy gives, if there may be one.
    pub(crate) fn stale_result(&self, operation: &Operation) -> Option<Outcome> {
        match operation {
            Operation::Get(NEAR, key) => Some(Outcome::Values(vec![Some(*self.0.get(key)?)])),
            Operation::Lookup(NEAR, key, _) => Some(Outcome::Hit(*self.0.get(key)?)),
            _ => None,
        }
    }

    /// Updates the copies after an operation. `stored` returns the value of an entry in the store and whether it has tags.
    pub(crate) fn note(
        &mut self,
        operation: &Operation,
        value: u64,
        gave: &Outcome,
        stored: impl Fn(&Key) -> Option<(u64, bool)>,
    ) {
        let written = |key: &Key| stored(key).is_some_and(|(stored, _)| stored == value);
        match operation {
            Operation::Get(NEAR, key) => {
                self.0.remove(key);
                // Tagged entries are never copied.
                if let (Outcome::Values(read), Some((value, false))) = (gave, stored(key))
                    && read[..] == [Some(value)]
                {
                    self.0.insert(*key, value);
                }
            }
            Operation::Lookup(NEAR, key, _) => {
                self.0.remove(key);
                if let (Outcome::Hit(read), Some((value, false))) = (gave, stored(key))
                    && *read == value
                {
                    self.0.insert(*key, value);
                }
            }
            // A client reads its own writes. A write that was rejected leaves the copy.
            Operation::Set(NEAR, key, ..) | Operation::Fill(NEAR, key, ..) | Operation::Update(NEAR, key, ..) if written(key) => {
                self.0.remove(key);
            }
            Operation::SetMany(NEAR, keys, ..) => self.0.retain(|key, _| !(keys.contains(key) && written(key))),
            Operation::Delete(NEAR, key) | Operation::Update(NEAR, key, Update::Increment | Update::Touch, ..) => {
                self.0.remove(key);
            }
            Operation::DeleteMany(NEAR, names, content) => {
                self.0.retain(|key, _| !(names.contains(&key.name) && key.content == *content));
            }
            Operation::DeletePattern(NEAR, pattern) => {
                let matches = |name| PATTERNS.iter().any(|(known, matches)| known == pattern && matches(name));
                self.0.retain(|key, _| !matches(key.name));
            }
            Operation::Clear(NEAR) => self.0.clear(),
            _ => {}
        }
    }
}
