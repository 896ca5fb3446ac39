//! The locks that this program already runs under. A command that asks for one of them again would wait for itself.

use std::env;
use std::fmt::Write;

use bellwether::lock::{HeldLock, HolderInfo, LockType};

use super::target::Hold;

/// The variable that lists the enclosing locks for a command: on each line a fence, a space, and the name of the lock.
pub(super) const VARIABLE: &str = "BELLWETHER_HELD";

/// The locks that were held around this program when it started. It can outlive them; only the store knows whether they are still held.
pub(super) struct EnclosingLocks(String);

impl EnclosingLocks {
    /// Reads the list from the environment.
    pub(super) fn of_process() -> Self {
        Self(env::var(VARIABLE).unwrap_or_default())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.trim().is_empty()
    }

    /// The list for a command that runs under one more lock.
    pub(super) fn with(&self, hold: &Hold) -> String {
        hold.names().into_iter().fold(self.0.trim_end().to_owned(), |mut lines, name| {
            let end = if lines.is_empty() { "" } else { "\n" };
            // Writing to a string cannot fail. A name has no line breaks.
            let _ = write!(lines, "{end}{} {name}", hold.fence());
            lines
        })
    }

    /// Whether one of these locks can only be released by a program that waits for this one, which wants a lock of this type.
    pub(super) fn block(&self, held: &[HeldLock], wanted: LockType) -> bool {
        held.iter().any(|lock| {
            let mut holders = lock.holders().iter();
            match lock.lock_type() {
                // One permit of another holder is enough.
                LockType::Semaphore if wanted == LockType::Semaphore => {
                    lock.count() == lock.holders().len() as u64 && holders.all(|holder| self.has(lock.name(), holder))
                }
                _ => holders.any(|holder| self.has(lock.name(), holder)),
            }
        })
    }

    fn has(&self, name: &str, holder: &HolderInfo) -> bool {
        // Another program that took the key has no label and leaves the last fence unchanged.
        holder.label.is_some() && holder.fence.is_some_and(|fence| lists(&self.0, name, fence))
    }
}

fn lists(lines: &str, name: &str, fence: u64) -> bool {
    lines.lines().filter_map(|line| line.split_once(' ')).any(|(number, held)| held == name && number.parse() == Ok(fence))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enclosing_lock_is_found_by_name_and_fence() {
        let lines = "17 nightly\n18 two words\nnonsense\n";
        let is = [("nightly", 17), ("two words", 18), ("nightly", 18), ("night", 17), ("", 0)]
            .map(|(name, fence)| lists(lines, name, fence));
        assert_eq!(is, [true, true, false, false, false]);
    }
}
