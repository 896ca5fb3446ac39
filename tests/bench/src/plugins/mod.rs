//! `plugin-*` and `extism-*`: the cost of calling plugins.

pub(crate) mod empty_call;
pub(crate) mod extism;
pub(crate) mod lock_read;
mod msgpack;
pub(crate) mod readme;
