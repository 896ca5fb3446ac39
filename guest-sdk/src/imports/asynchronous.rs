//! The functions that a guest awaits.

#[cfg(target_family = "wasm")]
pub(crate) use crate::bindings::guest::bellwether::core::{cache, lock};
#[cfg(not(target_family = "wasm"))]
pub(crate) use crate::memory::asynchronous::{cache, lock};

/// A list or a record as an argument. These functions take it by value, as they need it for longer than the call.
macro_rules! argument {
    ($argument:expr) => {
        $argument
    };
}
pub(crate) use argument;

/// A sentence in the documentation of functions that wait for a lock.
macro_rules! while_waiting {
    () => {
        "Dropping the call withdraws it."
    };
}
pub(crate) use while_waiting;
