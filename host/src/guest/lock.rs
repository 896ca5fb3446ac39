//! The interface `lock`.

use std::sync::Arc;
use std::time::Duration;

use wasmtime::component::Resource;

use super::bindings::bellwether::core::lock::{Options, Target, Wait};
use super::bindings::bellwether::core::types::Milliseconds;
use super::call::{Call, Entry, Extension};
use super::convert::Failure;
use super::interface::{Caller, Interface, call};
use super::quota::Share;
use super::view::{BellwetherCtx, BellwetherCtxView, BellwetherView};
use crate::clock::{self, millis};
use crate::lock::contract::{self, AnyGuard, AnyLock, Class};
use crate::lock::overload::call::{in_current_call, record_effect};
use crate::lock::own_holds::OwnHold;

/// A lock in the guest's table.
pub type LockEntry = Entry<AnyLock>;

/// A guard in the guest's table. Removing it or dropping the table releases the lock in the background.
pub type GuardEntry = Entry<AnyGuard>;

pub(super) fn add_to_linker<T: BellwetherView + 'static>(mut to: Interface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<Extension>("extension")?;

    to.resource::<AnyLock>("lock")?;
    to.function("[static]lock.open", open)?;
    call!(to, "[method]lock.acquire", acquire(this, wait))?;
    call!(to, "[method]lock.available", available(this))?;
    call!(to, "[method]lock.adopt", adopt(this, token))?;

    to.resource::<AnyGuard>("guard")?;
    to.plain_function("[method]guard.fence", fence)?;
    call!(to, "[method]guard.extend", extend(this, by))?;
    call!(to, "[method]guard.renew", renew(this))?;
    call!(to, "[method]guard.remaining", remaining(this))?;
    call!(to, "[method]guard.lost", lost(this))?;
    call!(to, "[method]guard.release", release(this))?;
    call!(to, "[method]guard.hand-over", hand_over(this))
}

/// Opens a lock within the guest's grant and quotas.
fn open(guest: &mut BellwetherCtxView<'_>, (target, options): (Target, Options)) -> Result<Resource<LockEntry>, Failure> {
    let BellwetherCtx { locks, lock_use, .. } = &*guest.ctx;
    let target = contract::Target::from(target);
    let class = options.lock_class.as_ref().map(|class| Class { name: &class.name, note: class.note.as_deref() });
    guest.ctx.check_grant(|grant| {
        class.map_or(Ok(()), |class| grant.lock_class(class.name))?;
        target.names().iter().try_for_each(|name| grant.lock(name))
    })?;
    let rules = lock_use.rules();
    let options = options.complete(rules.default_lease());
    let lock = AnyLock::open(locks, &target, class, rules.apply(options)?)?;
    let reserved = guest.reserve(lock.names().count())?;
    target.names().iter().try_for_each(|name| lock_use.add(name, options.lease.is_none()))?;
    guest.insert(lock, reserved)
}

/// Waits for a guard and adds it to the guest's table. Its quota is reserved before.
async fn acquire(mut guest: Caller<'_>, this: Resource<LockEntry>, wait: Wait) -> Result<Option<Resource<GuardEntry>>, Failure> {
    let mut call = Call::begin(&mut guest, &this, 0)?;
    let reserved = prepare_guard(&mut guest, &mut call)?;
    let _observed = if matches!(wait, Wait::None) { None } else { guest.observe_lock_wait(&call.native) };
    let own = own_hold(&mut guest, &call.native, wait.into());
    let wait = own.as_ref().map_or(wait.into(), |own| own.wait);
    // The first poll of a call is always part of the guest's own.
    let acquire = move |lock: Arc<AnyLock>| {
        in_current_call(async move { lock.acquire(wait).await.inspect(|guard| guard.iter().for_each(|_| record_effect())) })
    };
    match (call.perform_waiting(&mut guest, acquire).await?, own) {
        (Some(guard), _) => guest.with(|mut view| view.insert(guard, reserved)).map(Some),
        (None, Some(own)) => Err(own.into_error().into()),
        (None, None) => Ok(None),
    }
}

/// Looks at the guards of a guest that can release none of them while it waits.
fn own_hold(guest: &mut Caller<'_>, lock: &AnyLock, wait: clock::Wait) -> Option<OwnHold> {
    let Caller::Suspended(view) = guest else { return None };
    // A guest with both kinds of imports can have a release under way.
    let (calls, _) = view.ctx.quota.in_use();
    OwnHold::find(lock, wait, view.natives::<AnyGuard>()).filter(|_| calls == 1)
}

/// Reserves the quota of a guard, and names the caller for the lock's class. An earlier call may have opened the lock.
fn prepare_guard(guest: &mut Caller<'_>, call: &mut Call<AnyLock>) -> Result<Share, Failure> {
    guest.with(|view| {
        if let Some(lock) = view.ctx.caller.as_ref().and_then(|caller| call.native.for_caller(caller)) {
            call.native = Arc::new(lock);
        }
        view.reserve(call.native.names().count())
    })
}

async fn available(mut guest: Caller<'_>, this: Resource<LockEntry>) -> Result<u32, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|lock| async move { lock.available().await }).await
}

async fn adopt(mut guest: Caller<'_>, this: Resource<LockEntry>, token: String) -> Result<Resource<GuardEntry>, Failure> {
    let mut call = Call::begin(&mut guest, &this, token.len())?;
    let reserved = prepare_guard(&mut guest, &mut call)?;
    let guard = call.perform(|lock| async move { lock.adopt(&token).await }).await?;
    guest.with(|mut view| view.insert(guard, reserved))
}

fn fence(guest: &mut BellwetherCtxView<'_>, (this,): (Resource<GuardEntry>,)) -> wasmtime::Result<(u64,)> {
    Ok((guest.native(&this)?.fence(),))
}

async fn extend(mut guest: Caller<'_>, this: Resource<GuardEntry>, by: Milliseconds) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    let lock_use = guest.with(|view| Arc::clone(&view.ctx.lock_use));
    call.perform(|guard| async move { lock_use.extend(&guard, Duration::from_millis(by)).await }).await
}

async fn renew(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.charge_renewals(call.native.names().count())?;
    call.perform(|guard| async move { guard.renew().await }).await
}

async fn remaining(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<Option<Milliseconds>, Failure> {
    let call = Call::begin_without_grant(&mut guest, &this)?;
    let lock_use = guest.with(|view| Arc::clone(&view.ctx.lock_use));
    Ok(call.perform(|guard| async move { lock_use.remaining(&guard).await }).await?.map(millis))
}

async fn lost(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<(), Failure> {
    let call = Call::begin_without_grant(&mut guest, &this)?;
    call.perform(|guard| async move { Ok(guard.lost().await) }).await.map(drop)
}

async fn release(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<(), Failure> {
    let call = Call::begin_without_grant(&mut guest, &this)?;
    call.perform(|guard| async move { guard.release().await }).await
}

async fn hand_over(mut guest: Caller<'_>, this: Resource<GuardEntry>) -> Result<String, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    if let AnyGuard::OneName(guard) = &*call.native {
        guest.with(|view| view.ctx.caches.count_written(guard.stored_bytes()))?;
    }
    call.perform(|guard| async move { guard.hand_over().await }).await
}
