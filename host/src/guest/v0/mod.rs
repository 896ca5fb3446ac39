//! Versions 0.1.0 to 0.2.1 of the contract, for components that were built against them.
//!
//! These versions only added functions, so one set serves them all. Each function converts its arguments and calls that of the present
//! version. No rule of a lock or a cache belongs here.

mod cache;
mod get_queue;
mod lock;
mod types;

use wasmtime::component::LinkerInstance;

pub(super) use self::lock::ReadWriteLock;
use super::interface::{Calls, Interface};
use super::view::BellwetherView;

/// An interface whose functions return the errors of these versions.
type OldInterface<'l, T> = Interface<'l, T, types::Error>;

/// Adds the interface with this name.
pub(super) fn add_interface<T: BellwetherView + 'static>(
    name: &str,
    instance: LinkerInstance<'_, T>,
    calls: Calls,
) -> wasmtime::Result<()> {
    let to = Interface::new(instance, calls);
    match name {
        "lock" => lock::add_lock(to),
        "read-write-lock" => lock::add_read_write_lock(to),
        "semaphore" => lock::add_semaphore(to),
        "multi-lock" => lock::add_multi_lock(to),
        "cache" => cache::add_to_linker(to),
        // `types` has no functions.
        _ => Ok(()),
    }
}
