//! The functions that return when they are done.

#[cfg(target_family = "wasm")]
pub(crate) use crate::bindings::blocking::bellwether::sync::{cache, lock};
#[cfg(not(target_family = "wasm"))]
pub(crate) use crate::memory::blocking::{cache, lock};

/// A list or a record as an argument. These functions borrow it.
#[cfg(target_family = "wasm")]
macro_rules! argument {
    ($argument:expr) => {
        &$argument
    };
}
#[cfg(not(target_family = "wasm"))]
pub(crate) use super::asynchronous::argument;
#[cfg(target_family = "wasm")]
pub(crate) use argument;

/// A sentence in the documentation of functions that wait for a lock.
macro_rules! while_waiting {
    () => {
        "The guest does nothing else meanwhile."
    };
}
pub(crate) use while_waiting;
