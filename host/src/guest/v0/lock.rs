//! The interfaces `lock`, `read-write-lock`, `semaphore` and `multi-lock`, as targets of the present `lock`.

use std::sync::Arc;

use wasmtime::component::Resource;

use super::OldInterface;
use super::types::LockOptions;
use crate::error::Error;
use crate::guest::bindings::bellwether::core::lock::{LockClass, Options, Semaphore, Target, Wait};
use crate::guest::call::{Call, Entry};
use crate::guest::convert::Failure;
use crate::guest::interface::{Caller, call};
use crate::guest::lock::{self, GuardEntry, LockEntry, acquire, adopt, available, extend, hand_over, release, remaining, renew};
use crate::guest::view::{BellwetherCtxView, BellwetherView};
use crate::lock::contract::{AnyGuard, AnyLock};

/// Both targets of a read-write lock. They count as one resource.
#[derive(Debug)]
pub(in crate::guest) struct ReadWriteLock {
    pub(in crate::guest) read: Arc<AnyLock>,
    write: Arc<AnyLock>,
}

type ReadWriteEntry = Entry<ReadWriteLock>;

pub(super) fn add_lock<T: BellwetherView + 'static>(mut to: OldInterface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<AnyLock>("lock")?;
    to.function("[static]lock.open", |guest, (name, options): (String, LockOptions)| {
        lock::open(guest, (Target::One(name), options.into()))
    })?;
    to.function("[static]lock.open-as", |guest, (class, name, note, options): (String, String, Option<String>, LockOptions)| {
        lock::open(guest, (Target::One(name), Options { lock_class: Some(LockClass { name: class, note }), ..options.into() }))
    })?;
    call!(to, "[method]lock.acquire", acquire(this, wait))?;
    call!(to, "[method]lock.is-locked", is_locked(this))?;
    call!(to, "[method]lock.adopt", adopt(this, token))?;
    add_guard(&mut to, "guard")?;
    call!(to, "[method]guard.hand-over", hand_over(this))
}

pub(super) fn add_read_write_lock<T: BellwetherView + 'static>(mut to: OldInterface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<ReadWriteLock>("read-write-lock")?;
    to.function("[static]read-write-lock.open", open_read_write)?;
    call!(to, "[method]read-write-lock.read", read(this, wait))?;
    call!(to, "[method]read-write-lock.write", write(this, wait))?;
    call!(to, "[method]read-write-lock.is-locked", has_holder(this))
}

pub(super) fn add_semaphore<T: BellwetherView + 'static>(mut to: OldInterface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<AnyLock>("semaphore")?;
    to.function("[static]semaphore.open", |guest, (name, permits, options): (String, u32, LockOptions)| {
        lock::open(guest, (Target::Permit(Semaphore { name, permits }), options.into()))
    })?;
    call!(to, "[method]semaphore.acquire", acquire(this, wait))?;
    call!(to, "[method]semaphore.available", available(this))
}

pub(super) fn add_multi_lock<T: BellwetherView + 'static>(mut to: OldInterface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<AnyLock>("multi-lock")?;
    to.function("[static]multi-lock.open", |guest, (names, options): (Vec<String>, LockOptions)| {
        lock::open(guest, (Target::All(names), options.into()))
    })?;
    call!(to, "[method]multi-lock.acquire", acquire(this, wait))?;
    add_guard(&mut to, "multi-guard")
}

/// Adds what `guard` and `multi-guard` have in common.
fn add_guard<T: BellwetherView + 'static>(to: &mut OldInterface<'_, T>, guard: &str) -> wasmtime::Result<()> {
    let method = |name| format!("[method]{guard}.{name}");
    to.resource::<AnyGuard>(guard)?;
    to.plain_function(&method("fence"), lock::fence)?;
    call!(to, &method("extend"), extend(this, by))?;
    call!(to, &method("renew"), renew(this))?;
    call!(to, &method("remaining"), remaining(this))?;
    call!(to, &method("held"), held(this))?;
    // This function cannot return an error, so a guest that exceeds its quota of calls traps.
    to.plain_call(&method("lost"), |guest, (this,)| {
        Box::pin(async move { lock::lost(guest, this).await.map_err(Failure::into_trap) })
    })?;
    call!(to, &method("release"), release(this))
}

async fn is_locked(guest: Caller<'_>, this: Resource<LockEntry>) -> Result<bool, Failure> {
    Ok(available(guest, this).await? == 0)
}

async fn held(guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<bool, Failure> {
    match remaining(guest, this).await {
        Err(Failure::Answer(Error::NotHeld(_))) => Ok(false),
        remaining => remaining.map(|_| true),
    }
}

fn open_read_write(
    mut guest: BellwetherCtxView<'_>,
    (name, options): (String, LockOptions),
) -> Result<Resource<ReadWriteEntry>, Failure> {
    let (read, reserved) = lock::open_target(&guest, Target::Read(name.clone()), &options.into())?;
    drop(reserved);
    let (write, reserved) = lock::open_target(&guest, Target::Write(name), &options.into())?;
    guest.insert(ReadWriteLock { read: Arc::new(read), write: Arc::new(write) }, reserved)
}

async fn read(
    mut guest: Caller<'_>,
    this: Resource<ReadWriteEntry>,
    wait: Wait,
) -> Result<Option<Resource<GuardEntry>>, Failure> {
    let call = begin(&mut guest, &this, |lock| &lock.read)?;
    lock::keep_guard(guest, call, wait).await
}

async fn write(
    mut guest: Caller<'_>,
    this: Resource<ReadWriteEntry>,
    wait: Wait,
) -> Result<Option<Resource<GuardEntry>>, Failure> {
    let call = begin(&mut guest, &this, |lock| &lock.write)?;
    lock::keep_guard(guest, call, wait).await
}

async fn has_holder(mut guest: Caller<'_>, this: Resource<ReadWriteEntry>) -> Result<bool, Failure> {
    let call = begin(&mut guest, &this, |lock| &lock.write)?;
    Ok(call.perform(|lock| async move { lock.available().await }).await? == 0)
}

/// Begins a call on one of the two targets.
fn begin(
    guest: &mut Caller<'_>,
    this: &Resource<ReadWriteEntry>,
    target: fn(&ReadWriteLock) -> &Arc<AnyLock>,
) -> Result<Call<AnyLock>, Failure> {
    guest.with(|view| Ok(Call::on(&view, Arc::clone(target(view.native(this).map_err(Failure::Trap)?)), 0)?))
}
