//! What settings limit, as the `what` of a [`Limit`](super::Limit). An error that uses one of these names its setting.

pub(crate) const KEY: &str = "key";
pub(crate) const CONTENT: &str = "content";
pub(crate) const VALUE: &str = "value";
pub(crate) const STORED_VALUE: &str = "stored value";
pub(crate) const BATCH_BYTES: &str = "batch";
pub(crate) const BATCH_ENTRIES: &str = "entries of one call";
pub(crate) const RESOURCES: &str = "open locks, guards, caches and vacancies";
pub(crate) const CALLS: &str = "calls in flight";
pub(crate) const ARGUMENT_BYTES: &str = "bytes of arguments in flight";

/// The setting that raises a limit, for its error. Other limits are fixed.
pub(super) fn setting(what: &str) -> &'static str {
    match what {
        KEY => " (`max_key`)",
        CONTENT => " (`max_content`)",
        VALUE | STORED_VALUE => " (`max_value`)",
        BATCH_BYTES => " (`max_batch_bytes`)",
        BATCH_ENTRIES => " (`max_batch`)",
        RESOURCES => " (`resources`)",
        CALLS => " (`calls`)",
        ARGUMENT_BYTES => " (`bytes`)",
        _ => "",
    }
}
