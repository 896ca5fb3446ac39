//! Explains what an acquire waits for.

use std::mem::DropGuard;
use std::sync::Mutex;

use crate::error::Error;
use crate::util::lock;

/// What an acquire that is under way waits for.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum WaitReason {
    /// Others hold the lock, or wait in front of this one. [`Locks::inspect`](super::Locks::inspect) lists the holders.
    #[display("others hold it")]
    Others,
    /// The store has not answered yet.
    #[display("the store has not answered yet")]
    Silence,
    /// The store cannot give the lock at the moment, for this reason. The acquire retries.
    #[display("{_0}")]
    Store(Error),
}

/// The error that an acquire retries after and that its queue does not know of.
#[derive(Debug, Default)]
pub(super) struct RetryError(Mutex<Option<Error>>);

impl RetryError {
    /// Sets the error until the returned value is dropped.
    pub(super) fn set(&self, error: Error) -> impl Drop {
        *lock(&self.0) = Some(error);
        DropGuard::new(&self.0, |error| *lock(error) = None)
    }

    /// The error, if one is set.
    pub(super) fn get(&self) -> Option<Error> {
        lock(&self.0).clone()
    }
}
