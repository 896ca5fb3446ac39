//! The interface `lock`.

use std::time::Duration;

use wasmtime::component::Resource;

use super::bindings::bellwether::core::lock::{Options, Token, Wait};
use super::bindings::bellwether::core::types::Milliseconds;
use super::call::{Call, Entry, keep_guard};
use super::convert::Failure;
use super::interface::{Caller, Interface, call};
use super::quota::LockUse;
use super::view::{BellwetherCtxView, BellwetherView};
use crate::clock::millis;
use crate::error::Error;
use crate::lock::{Guard, Lock, LockOptions, Locks};

/// A lock in the guest's table.
pub type LockEntry = Entry<Lock>;

/// A guard in the guest's table. Removing it or dropping the table releases the lock in the background.
pub type GuardEntry = Entry<Guard>;

impl BellwetherCtxView<'_> {
    /// Opens a lock of any type within the guest's grant and quotas.
    pub(super) fn open_lock<L: Send + Sync + 'static>(
        &mut self,
        name: &str,
        options: LockOptions,
        open: impl FnOnce(&Locks, LockOptions) -> Result<L, Error>,
    ) -> Result<Resource<Entry<L>>, Failure> {
        self.ctx.grant.lock(name)?;
        let reserved = self.reserve(1)?;
        let lock = open(&self.ctx.locks, self.ctx.lock_use.rules().apply(options)?)?;
        self.ctx.lock_use.add(name, options.lease.is_none())?;
        self.insert(lock, reserved)
    }
}

/// The guest's use of locks, for a call.
pub(super) fn lock_use(guest: &mut Caller<'_>) -> LockUse {
    guest.with(|view| view.ctx.lock_use.clone())
}

/// Adds the interface to a linker.
pub(super) fn add_to_linker<T: BellwetherView + 'static>(mut to: Interface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<Lock>("lock")?;
    to.function("[static]lock.open", |mut guest, (name, options): (String, Options)| {
        guest.open_lock(&name, options.into(), |locks, options| locks.open(&name, options))
    })?;
    to.function("[static]lock.open-as", |mut guest, (class, name, note, options): (String, String, Option<String>, Options)| {
        guest.ctx.grant.lock_class(&class)?;
        guest.open_lock(&name, options.into(), |locks, options| locks.open_as(&class, &name, note.as_deref(), options))
    })?;
    call!(to, "[method]lock.acquire", acquire(this, wait))?;
    call!(to, "[method]lock.is-locked", is_locked(this))?;
    call!(to, "[method]lock.adopt", adopt(this, token))?;

    to.resource::<Guard>("guard")?;
    to.function("[method]guard.fence", |guest, (this,): (Resource<GuardEntry>,)| guest.native(&this).map(Guard::fence))?;
    call!(to, "[method]guard.extend", extend(this, by))?;
    call!(to, "[method]guard.renew", renew(this))?;
    call!(to, "[method]guard.remaining", remaining(this))?;
    call!(to, "[method]guard.held", held(this))?;
    call!(to, "[method]guard.lost", lost(this))?;
    call!(to, "[method]guard.release", release(this))?;
    call!(to, "[method]guard.hand-over", hand_over(this))
}

async fn acquire(mut guest: Caller<'_>, this: Resource<LockEntry>, wait: Wait) -> Result<Option<Resource<GuardEntry>>, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    keep_guard(guest, call, |lock| async move { lock.acquire(wait.into()).await }).await
}

async fn is_locked(mut guest: Caller<'_>, this: Resource<LockEntry>) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|lock| async move { lock.is_locked().await }).await
}

async fn adopt(mut guest: Caller<'_>, this: Resource<LockEntry>, token: Token) -> Result<Resource<GuardEntry>, Failure> {
    let call = Call::begin(&mut guest, &this, token.len())?;
    let reserved = guest.with(|view| view.reserve(1))?;
    let guard = call.perform(|lock| async move { lock.adopt(&token).await }).await?;
    guest.with(|mut view| view.insert(guard, reserved))
}

async fn extend(mut guest: Caller<'_>, this: Resource<GuardEntry>, by: Milliseconds) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    let lock_use = lock_use(&mut guest);
    call.perform(|guard| async move { lock_use.extend(&*guard, Duration::from_millis(by)).await }).await
}

async fn renew(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.charge_renewals(1)?;
    call.perform(|guard| async move { guard.renew().await }).await
}

async fn remaining(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<Option<Milliseconds>, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    let lock_use = lock_use(&mut guest);
    Ok(call.perform(|guard| async move { lock_use.remaining(&*guard).await }).await?.map(millis))
}

async fn held(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|guard| async move { guard.held().await }).await
}

async fn lost(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> wasmtime::Result<()> {
    // This function cannot return an error, so a guest that exceeds its quota of calls traps.
    let call = Call::begin(&mut guest, &this, 0).map_err(Failure::into_trap)?;
    call.perform(|guard| async move { Ok(guard.lost().await) }).await.map_err(Failure::into_trap)?;
    Ok(())
}

async fn release(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|guard| async move { guard.release().await }).await
}

async fn hand_over(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<Token, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|guard| async move { guard.hand_over().await }).await
}
