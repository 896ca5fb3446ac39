//! What an error says about the store, the entry or the call.

use crate::error::{Error, Invalid, Limit, StageFault};

/// Whether an error means that the store cannot be used at the moment. The reason does not matter: passwords, permissions and
/// certificates change under a running service, too.
pub(super) fn is_outage(error: &Error) -> bool {
    matches!(error, Error::Unavailable(_)) || is_full(error)
}

/// Whether the call itself is wrong, whatever the state of the cache. Computing the value would hide that.
pub(super) fn is_mistake(error: &Error) -> bool {
    match error {
        Error::Invalid(invalid) => !matches!(invalid, Invalid::ForeignKey { .. } | Invalid::NotYet { .. }),
        error => is_refusal(error),
    }
}

/// Whether the caller is not served, although nothing is wrong with the store or the entry.
pub(super) fn is_refusal(error: &Error) -> bool {
    match error {
        // A value that cannot be written can still be computed and returned.
        Error::Limit(Limit::Quota(quota)) => quota.setting != "write_bytes",
        Error::Stage(stage) => matches!(stage.why, StageFault::Removed),
        error => matches!(error, Error::Denied(_)),
    }
}

/// Whether the store answers reads but has no memory left for writes.
pub(super) fn is_full(error: &Error) -> bool {
    matches!(error, Error::Limit(Limit::StoreFull { .. }))
}
