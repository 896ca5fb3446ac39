//! What the function of an update returns.

use std::time::Duration;

/// What an [update](crate::Cache::update) does with an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change<T> {
    /// Stores this value. An entry that exists keeps its expiry, and a new one gets that of the cache.
    Set(T),
    /// Stores this value with a new expiry.
    SetFor(T, Duration),
    /// Deletes the entry.
    Delete,
    /// Leaves the entry as it is.
    Keep,
}

/// What the function of an [update](crate::Cache::update) can return: the new value, a [`Change`], or a `Result` whose error keeps the entry.
pub trait AsChange<T> {
    /// What is done with the entry.
    fn as_change(&self) -> Change<&T>;
}

impl<T> AsChange<T> for T {
    fn as_change(&self) -> Change<&T> {
        Change::Set(self)
    }
}

impl<T> AsChange<T> for Change<T> {
    fn as_change(&self) -> Change<&T> {
        match self {
            Self::Set(value) => Change::Set(value),
            Self::SetFor(value, expire) => Change::SetFor(value, *expire),
            Self::Delete => Change::Delete,
            Self::Keep => Change::Keep,
        }
    }
}

impl<T, E> AsChange<T> for Result<T, E> {
    fn as_change(&self) -> Change<&T> {
        self.as_ref().map_or(Change::Keep, Change::Set)
    }
}
