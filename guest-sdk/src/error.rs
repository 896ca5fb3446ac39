//! Errors of locks and caches.

use thiserror::Error as ThisError;

use crate::bindings::guest::bellwether::core::types::Error as WitError;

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
    /// The store did not answer in time. The request may or may not have taken effect, unless the text says which.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// The guard no longer holds its lock.
    #[error("the guard no longer holds its lock")]
    NotHeld,
    /// A stage of the cache failed. The text says which one, on which entry, and why.
    #[error("stage: {0}")]
    Stage(String),
    /// The stored bytes cannot be read: they are damaged, not from bellwether, from a later version, or written through other stages.
    #[error("corrupt: {0}")]
    Corrupt(String),
    /// A value could not be encoded as CBOR, because its `Serialize` returned an error. No call was made.
    #[error("a value of type {type_name} could not be encoded: {why}")]
    Encode {
        /// The value's type.
        type_name: &'static str,
        /// The error of its `Serialize`.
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

impl Error {
    /// Whether the call is worth retrying after a pause, because the store was [unavailable](Error::Unavailable).
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }
}

impl From<WitError> for Error {
    fn from(error: WitError) -> Self {
        match error {
            WitError::Invalid(text) => Self::Invalid(text),
            WitError::Denied(text) => Self::Denied(text),
            WitError::Limit(text) => Self::Limit(text),
            WitError::Unavailable(text) => Self::Unavailable(text),
            WitError::NotHeld => Self::NotHeld,
            WitError::Stage(text) => Self::Stage(text),
            WitError::Corrupt(text) => Self::Corrupt(text),
        }
    }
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
    fn errors_of_the_host_keep_their_variant_and_text() {
        let text = || "the key is empty".to_owned();
        assert_eq!(Error::from(WitError::Invalid(text())), Error::Invalid(text()));
        assert_eq!(Error::from(WitError::Denied(text())), Error::Denied(text()));
        assert_eq!(Error::from(WitError::Limit(text())), Error::Limit(text()));
        assert_eq!(Error::from(WitError::Unavailable(text())), Error::Unavailable(text()));
        assert_eq!(Error::from(WitError::NotHeld), Error::NotHeld);
        assert_eq!(Error::from(WitError::Stage(text())), Error::Stage(text()));
        assert_eq!(Error::from(WitError::Corrupt(text())), Error::Corrupt(text()));
    }
}
