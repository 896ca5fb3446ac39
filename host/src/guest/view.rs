//! How the bindings reach the guest's context in a wasmtime store, and how they are added to a linker.

use std::sync::Arc;

use wasmtime::component::{HasData, Linker, ResourceTable};

use super::executor::CallExecutor;
use super::grant::Grant;
use super::interface::{Calls, Interface};
use super::limits::CallLimits;
use super::observer::Observer;
use super::quota::{LockRules, LockUse, Quota};
use super::rights::Rights;
use super::{Caller, cache, keyvalue, lock};
use crate::account::Account;
use crate::cache::{Cache, Caches};
use crate::component_info::CONTRACT_VERSION;
use crate::engine::EpochTicker;
use crate::error::Error;
use crate::lock::Locks;

/// The packages that guests can import, and how guests call their functions.
pub(crate) const PACKAGES: [(&str, Calls); 2] = [("bellwether:core", Calls::Concurrent), ("bellwether:sync", Calls::Blocking)];

/// The interfaces that guests can import from each package.
pub(crate) const INTERFACES: [&str; 3] = ["types", "lock", "cache"];

/// Adds everything that guests can import from `bellwether:core`, `bellwether:sync` and `wasi:keyvalue`. The linker then serves
/// guests of every earlier 1.x too. Its engine needs `Config::wasm_component_model_async`.
///
/// The [`BellwetherCtx`] in a guest's store decides what the guest may do with them.
///
/// # Errors
/// If the linker already has one of them.
pub fn add_to_linker<T: BellwetherView + 'static>(linker: &mut Linker<T>) -> wasmtime::Result<()> {
    add_locks_and_caches_to_linker(linker)?;
    keyvalue::add_to_linker(linker)
}

/// [`add_to_linker`] without `wasi:keyvalue`, for a host that has its own.
///
/// # Errors
/// If the linker already has one of the interfaces.
pub fn add_locks_and_caches_to_linker<T: BellwetherView + 'static>(linker: &mut Linker<T>) -> wasmtime::Result<()> {
    for (package, calls) in PACKAGES {
        let name = |interface| format!("{package}/{interface}@{CONTRACT_VERSION}");
        // It has no functions.
        linker.instance(&name("types"))?;
        lock::add_to_linker(Interface { instance: linker.instance(&name("lock"))?, calls })?;
        cache::add_to_linker(Interface { instance: linker.instance(&name("cache"))?, calls })?;
    }
    Ok(())
}

/// Implemented by the data of a wasmtime store whose guest uses locks and caches.
pub trait BellwetherView: Send {
    /// The guest's context, and the table of its resources.
    fn bellwether(&mut self) -> BellwetherCtxView<'_>;
}

/// The parts of the store's data that [`BellwetherView`] returns.
#[derive(Debug)]
pub struct BellwetherCtxView<'a> {
    /// The guest's context.
    pub ctx: &'a mut BellwetherCtx,
    /// The table of its locks, guards and caches. WASI can use the same one.
    pub table: &'a mut ResourceTable,
}

/// The type by which the bindings find a [`BellwetherCtxView`].
#[derive(Debug)]
pub struct HasBellwether;

impl HasData for HasBellwether {
    type Data<'a> = BellwetherCtxView<'a>;
}

/// The locks and caches of one guest, with its grant and its quotas. Each store needs its own.
#[derive(Debug)]
pub struct BellwetherCtx {
    pub(super) locks: Locks,
    pub(super) caches: Caches,
    /// Some that the guest has opened with default options.
    pub(super) opened_caches: Vec<Arc<Cache>>,
    pub(super) rights: Rights,
    pub(super) quota: Quota,
    pub(super) lock_use: Arc<LockUse>,
    pub(super) executor: CallExecutor,
    /// The last error that the guest got from a call.
    pub(crate) last_error: Option<Error>,
    /// The call that lock classes are told about.
    pub(crate) caller: Option<Caller>,
    pub(crate) observer: Option<Arc<dyn Observer>>,
}

impl BellwetherCtx {
    /// Creates the context of one guest. The prefixes of `locks` and `caches` separate its names from those of other tenants.
    ///
    /// It applies the limits that concern locks and caches. [`GuestLimiter`](crate::runtime::GuestLimiter) applies those of the
    /// instance. The limits of output and of HTTP need a [`Runtime`](crate::Runtime).
    #[must_use]
    pub fn with_limits(locks: Locks, caches: &Caches, grant: Grant, limits: &CallLimits) -> Self {
        Self::taking_caches(locks, caches.clone(), grant, limits)
    }

    /// [`BellwetherCtx::with_limits`] without a clone of the caches.
    pub(crate) fn taking_caches(locks: Locks, caches: Caches, grant: Grant, limits: &CallLimits) -> Self {
        Self {
            locks,
            caches: caches.for_guest(limits.memory).with_write_quota(limits.write_bytes),
            opened_caches: Vec::new(),
            rights: Rights::Fixed(grant),
            quota: Quota::new(limits),
            lock_use: LockUse::new(LockRules::of(limits)),
            executor: CallExecutor::here(),
            last_error: None,
            caller: None,
            observer: None,
        }
    }

    /// Charges the work and the arguments of the guest's calls to a tenant. The ticker lets short calls do without a task.
    pub(crate) fn in_runtime(mut self, account: &Arc<Account>, ticker: &Arc<EpochTicker>) -> Self {
        self.quota.account = account.is_metered().then(|| Arc::clone(account));
        let executor = self.executor.parts();
        executor.account.clone_from(&self.quota.account);
        executor.ticker = Some(Arc::clone(ticker));
        self
    }

    pub(super) fn observe_error(&self, error: &Error) {
        self.observer.iter().for_each(|observer| observer.error(error));
    }
}
