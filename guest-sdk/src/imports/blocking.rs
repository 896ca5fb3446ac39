//! The functions that return when they are done.

#[cfg(target_family = "wasm")]
pub(crate) use crate::bindings::blocking::bellwether::sync::{cache, lock, multi_lock, read_write_lock, semaphore};
#[cfg(not(target_family = "wasm"))]
pub(crate) use crate::memory::blocking::{cache, lock, multi_lock, read_write_lock, semaphore};

/// A list as an argument. These functions borrow it.
#[cfg(target_family = "wasm")]
macro_rules! list {
    ($list:expr) => {
        &$list
    };
}
#[cfg(not(target_family = "wasm"))]
pub(crate) use super::asynchronous::list;
#[cfg(target_family = "wasm")]
pub(crate) use list;

/// A sentence in the documentation of functions that wait for a lock.
macro_rules! while_waiting {
    () => {
        "The guest does nothing else meanwhile."
    };
}
pub(crate) use while_waiting;
