//! The interface `read-write-lock`.

use wasmtime::component::Resource;

use super::bindings::bellwether::core::lock::{Options, Wait};
use super::call::{Call, Entry, keep_guard};
use super::convert::Failure;
use super::interface::{Caller, Interface, call};
use super::lock::GuardEntry;
use super::view::BellwetherView;
use crate::lock::RwLock;

/// A read-write lock in the guest's table.
pub type RwLockEntry = Entry<RwLock>;

/// Adds the interface to a linker.
pub(super) fn add_to_linker<T: BellwetherView + 'static>(mut to: Interface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<RwLock>("read-write-lock")?;
    to.function("[static]read-write-lock.open", |mut guest, (name, options): (String, Options)| {
        guest.open_lock(&name, options.into(), |locks, options| locks.open_rw(&name, options))
    })?;
    call!(to, "[method]read-write-lock.read", read(this, wait))?;
    call!(to, "[method]read-write-lock.write", write(this, wait))?;
    call!(to, "[method]read-write-lock.is-locked", is_locked(this))
}

async fn read(mut guest: Caller<'_>, this: Resource<RwLockEntry>, wait: Wait) -> Result<Option<Resource<GuardEntry>>, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    keep_guard(guest, call, |lock| async move { lock.read(wait.into()).await }).await
}

async fn write(mut guest: Caller<'_>, this: Resource<RwLockEntry>, wait: Wait) -> Result<Option<Resource<GuardEntry>>, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    keep_guard(guest, call, |lock| async move { lock.write(wait.into()).await }).await
}

async fn is_locked(mut guest: Caller<'_>, this: Resource<RwLockEntry>) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|lock| async move { lock.is_locked().await }).await
}
