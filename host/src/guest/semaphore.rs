//! The interface `semaphore`.

use wasmtime::component::Resource;

use super::bindings::bellwether::core::lock::{Options, Wait};
use super::call::{Call, Entry, keep_guard};
use super::convert::Failure;
use super::interface::{Caller, Interface, call};
use super::lock::GuardEntry;
use super::view::BellwetherView;
use crate::lock::Semaphore;

/// A semaphore in the guest's table.
pub type SemaphoreEntry = Entry<Semaphore>;

/// Adds the interface to a linker.
pub(super) fn add_to_linker<T: BellwetherView + 'static>(mut to: Interface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<Semaphore>("semaphore")?;
    to.function("[static]semaphore.open", |mut guest, (name, permits, options): (String, u32, Options)| {
        guest.open_lock(&name, options.into(), |locks, options| locks.open_semaphore(&name, permits, options))
    })?;
    call!(to, "[method]semaphore.acquire", acquire(this, wait))?;
    call!(to, "[method]semaphore.available", available(this))
}

async fn acquire(
    mut guest: Caller<'_>,
    this: Resource<SemaphoreEntry>,
    wait: Wait,
) -> Result<Option<Resource<GuardEntry>>, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    keep_guard(guest, call, |semaphore| async move { semaphore.acquire(wait.into()).await }).await
}

async fn available(mut guest: Caller<'_>, this: Resource<SemaphoreEntry>) -> Result<u32, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|semaphore| async move { semaphore.available().await }).await
}
