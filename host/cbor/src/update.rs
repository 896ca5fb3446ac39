//! What the function of an update returns.

use std::time::Duration;

/// What an update does with an entry.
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

/// Has an update store its result whole, so that no unknown field of the old value stays. Expiry and tags still do.
///
/// It wraps the new value, a [`Change`] or a `Result`: `cache.update("seat", |_: Option<User>| Replace(new_user()))`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replace<R>(pub R);

/// What the function of an update can return: the new value, a [`Change`], or a `Result` whose error keeps the entry.
/// [`Replace`] can wrap each of them.
pub trait AsChange<T> {
    /// What is done with the entry.
    fn as_change(&self) -> Change<&T>;

    /// Whether nothing of the old value is kept, as with [`Replace`].
    fn replaces_whole_value(&self) -> bool {
        false
    }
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

impl<T> AsChange<T> for Replace<T> {
    fn as_change(&self) -> Change<&T> {
        self.0.as_change()
    }

    fn replaces_whole_value(&self) -> bool {
        true
    }
}

impl<T> AsChange<T> for Replace<Change<T>> {
    fn as_change(&self) -> Change<&T> {
        self.0.as_change()
    }

    fn replaces_whole_value(&self) -> bool {
        true
    }
}

impl<T, E> AsChange<T> for Replace<Result<T, E>> {
    fn as_change(&self) -> Change<&T> {
        self.0.as_change()
    }

    fn replaces_whole_value(&self) -> bool {
        true
    }
}
