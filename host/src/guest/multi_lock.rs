//! The interface `multi-lock`.

use std::time::Duration;

use wasmtime::component::Resource;

use super::bindings::bellwether::core::lock::{Options, Wait};
use super::bindings::bellwether::core::types::Milliseconds;
use super::call::{Call, Entry};
use super::convert::Failure;
use super::interface::{Caller, Interface, call};
use super::lock::lock_use;
use super::view::{BellwetherCtxView, BellwetherView};
use crate::clock::millis;
use crate::lock::{LockOptions, MultiGuard, MultiLock};

/// Several locks in the guest's table.
pub type MultiLockEntry = Entry<MultiLock>;

/// A guard of several locks in the guest's table. Removing it or dropping the table releases them in the background.
pub type MultiGuardEntry = Entry<MultiGuard>;

/// Adds the interface to a linker.
pub(super) fn add_to_linker<T: BellwetherView + 'static>(mut to: Interface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<MultiLock>("multi-lock")?;
    to.function("[static]multi-lock.open", |mut guest, (names, options): (Vec<String>, Options)| {
        open(&mut guest, &names, options)
    })?;
    call!(to, "[method]multi-lock.acquire", acquire(this, wait))?;

    to.resource::<MultiGuard>("multi-guard")?;
    to.function("[method]multi-guard.fence", |guest, (this,): (Resource<MultiGuardEntry>,)| {
        guest.native(&this).map(MultiGuard::fence)
    })?;
    call!(to, "[method]multi-guard.extend", extend(this, by))?;
    call!(to, "[method]multi-guard.renew", renew(this))?;
    call!(to, "[method]multi-guard.remaining", remaining(this))?;
    call!(to, "[method]multi-guard.held", held(this))?;
    call!(to, "[method]multi-guard.lost", lost(this))?;
    call!(to, "[method]multi-guard.release", release(this))
}

fn open(guest: &mut BellwetherCtxView<'_>, names: &[String], options: Options) -> Result<Resource<MultiLockEntry>, Failure> {
    names.iter().try_for_each(|name| guest.ctx.grant.lock(name))?;
    let options = LockOptions::from(options);
    let lock = guest.ctx.locks.open_many(names, guest.ctx.lock_use.rules().apply(options)?)?;
    lock.names().try_for_each(|name| guest.ctx.lock_use.add(name, options.lease.is_none()))?;
    // It uses as much quota as that many locks.
    let reserved = guest.reserve(lock.names().count())?;
    guest.insert(lock, reserved)
}

async fn acquire(
    mut guest: Caller<'_>,
    this: Resource<MultiLockEntry>,
    wait: Wait,
) -> Result<Option<Resource<MultiGuardEntry>>, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    let reserved = guest.with(|view| view.reserve(call.native.names().count()))?;
    match call.perform(|locks| async move { locks.acquire(wait.into()).await }).await? {
        Some(guard) => guest.with(|mut view| view.insert(guard, reserved)).map(Some),
        None => Ok(None),
    }
}

async fn extend(mut guest: Caller<'_>, this: Resource<MultiGuardEntry>, by: Milliseconds) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    let lock_use = lock_use(&mut guest);
    call.perform(|guard| async move { lock_use.extend(&*guard, Duration::from_millis(by)).await }).await
}

async fn renew(mut guest: Caller<'_>, this: Resource<MultiGuardEntry>) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.charge_renewals(call.native.names().count())?;
    call.perform(|guard| async move { guard.renew().await }).await
}

async fn remaining(mut guest: Caller<'_>, this: Resource<MultiGuardEntry>) -> Result<Option<Milliseconds>, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    let lock_use = lock_use(&mut guest);
    Ok(call.perform(|guard| async move { lock_use.remaining(&*guard).await }).await?.map(millis))
}

async fn held(mut guest: Caller<'_>, this: Resource<MultiGuardEntry>) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|guard| async move { guard.held().await }).await
}

async fn lost(mut guest: Caller<'_>, this: Resource<MultiGuardEntry>) -> wasmtime::Result<()> {
    // Traps as for the guard of one lock.
    let call = Call::begin(&mut guest, &this, 0).map_err(Failure::into_trap)?;
    call.perform(|guard| async move { Ok(guard.lost().await) }).await.map_err(Failure::into_trap)?;
    Ok(())
}

async fn release(mut guest: Caller<'_>, this: Resource<MultiGuardEntry>) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|guard| async move { guard.release().await }).await
}
