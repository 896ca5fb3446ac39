//! Checks for other systems than the one at hand.

pub(crate) mod aarch64;
pub(crate) mod types;
