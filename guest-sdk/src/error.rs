//! Errors of locks and caches.

use std::fmt;
use std::ops::Deref;

use thiserror::Error as ThisError;

use crate::bindings::guest::bellwether::core::types::{Error as WitError, ErrorKind};

/// The result of a call on a lock or a cache.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a call on a lock or a cache failed. The texts come from the host, and name the problem and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum Error {
    /// The call can never work as it was made: a malformed name, option, key or value.
    #[error("invalid: {0}")]
    Invalid(String),
    /// The call is outside what the platform granted this guest.
    #[error("denied: {0}")]
    Denied(String),
    /// A quota or a size was exceeded.
    #[error("limit: {0}")]
    Limit(String),
    /// The store did not answer in time, or refused: see [`Error::is_transient`] and [`Error::may_have_happened`].
    #[error("unavailable: {0}")]
    Unavailable(Reason),
    /// The guard no longer holds its lock.
    #[error("the guard no longer holds its lock")]
    NotHeld,
    /// A stage of the cache failed. The text says which one, on which entry, and why.
    #[error("stage: {0}")]
    Stage(Reason),
    /// The stored bytes cannot be read: they are damaged, not from bellwether, from a later version, or written through other stages.
    #[error("corrupt: {0}")]
    Corrupt(String),
    /// A value could not be encoded as CBOR, because its `Serialize` returned an error, or because an update would lose stored data.
    /// Nothing was written.
    #[error("a value of type {type_name} could not be encoded: {why}")]
    Encode {
        /// The value's type.
        type_name: &'static str,
        /// The error of its `Serialize`, or what would be lost.
        why: String,
    },
    /// An entry holds a value of another type than the requested one.
    #[error("the entry's value is not a {type_name}: {why}")]
    Decode {
        /// The requested type.
        type_name: &'static str,
        /// The error of its `Deserialize`.
        why: String,
    },
}

/// The text of an error that can pass, with its flags. It can be used as a `str`. One that is made from a text has no flag set.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reason {
    /// The problem and the remedy.
    pub message: String,
    /// See [`Error::is_transient`].
    pub transient: bool,
    /// See [`Error::may_have_happened`].
    pub may_have_happened: bool,
}

impl Error {
    /// Whether the call is worth retrying after a pause. Ask [`Error::may_have_happened`] before you repeat an update.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(reason) | Self::Stage(reason) if reason.transient)
    }

    /// Whether the store may have carried out the request all the same. Repeating an increment can then count it twice.
    #[must_use]
    pub fn may_have_happened(&self) -> bool {
        matches!(self, Self::Unavailable(reason) | Self::Stage(reason) if reason.may_have_happened)
    }

    /// The error of a call that has changed nothing, and may work after a pause.
    pub(crate) fn unavailable_for_now(message: String) -> Self {
        Self::Unavailable(Reason { message, transient: true, may_have_happened: false })
    }
}

impl From<WitError> for Error {
    fn from(WitError { kind, message, transient, may_have_happened }: WitError) -> Self {
        match kind {
            ErrorKind::Invalid => Self::Invalid(message),
            ErrorKind::Denied => Self::Denied(message),
            ErrorKind::Limit => Self::Limit(message),
            ErrorKind::Unavailable => Self::Unavailable(Reason { message, transient, may_have_happened }),
            ErrorKind::NotHeld => Self::NotHeld,
            ErrorKind::Stage => Self::Stage(Reason { message, transient, may_have_happened }),
            ErrorKind::Corrupt => Self::Corrupt(message),
        }
    }
}

impl<T: Into<String>> From<T> for Reason {
    fn from(message: T) -> Self {
        Self { message: message.into(), transient: false, may_have_happened: false }
    }
}

impl Deref for Reason {
    type Target = str;

    fn deref(&self) -> &str {
        &self.message
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(f)
    }
}

/// The error for an answer that the contract rules out. No host gives one, but a guest should not trap if it does.
pub(crate) fn unanswered() -> Error {
    let message = "the host ended the call without a result: try again".to_owned();
    Error::Unavailable(Reason { message, transient: true, may_have_happened: true })
}

/// The result for a list of one.
pub(crate) fn only<T>(mut results: Vec<T>) -> Result<T> {
    results.pop().ok_or_else(unanswered)
}

/// Why [`Cache::get_or_try_insert_with`](crate::Cache::get_or_try_insert_with) returned no value.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
pub enum ComputeError<E> {
    /// The call is invalid or over a quota, or the cache failed and the platform asks for its error.
    #[error(transparent)]
    Cache(#[from] Error),
    /// The value could not be computed.
    #[error("the value could not be computed: {0}")]
    Compute(E),
    /// Other callers failed to compute the value while this one waited, or so recently that it is too soon to try again: see
    /// [`Vacancy::computation_failed`](crate::Vacancy::computation_failed).
    #[error("computing the value failed recently: {0}")]
    Failed(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_host_keep_their_flags_whatever_errors_follow() {
        let flags = [(false, false), (true, false), (true, true)];
        for kind in [ErrorKind::Unavailable, ErrorKind::Stage] {
            let of =
                |message, (transient, may_have_happened)| Error::from(WitError { kind, message, transient, may_have_happened });
            let errors = flags.map(|flags| of("the same text".to_owned(), flags));
            (0..1_000).for_each(|later| drop(of(later.to_string(), (true, false))));
            assert_eq!(errors.map(|error| (error.is_transient(), error.may_have_happened())), flags);
        }
    }

    #[test]
    fn errors_of_the_host_keep_their_variant_and_text() {
        let text = || "the key is empty".to_owned();
        let of = |kind| Error::from(WitError { kind, message: text(), transient: false, may_have_happened: false });
        assert_eq!(of(ErrorKind::Invalid), Error::Invalid(text()));
        assert_eq!(of(ErrorKind::Denied), Error::Denied(text()));
        assert_eq!(of(ErrorKind::Limit), Error::Limit(text()));
        assert_eq!(of(ErrorKind::Unavailable), Error::Unavailable(text().into()));
        assert_eq!(of(ErrorKind::NotHeld), Error::NotHeld);
        assert_eq!(of(ErrorKind::Stage), Error::Stage(text().into()));
        assert_eq!(of(ErrorKind::Corrupt), Error::Corrupt(text()));
    }
}
