//! Tells a tool for authors what an instance does. This is public for the command line only.

use std::fmt;
use std::sync::Arc;

use bellwether_wasi::Host;
use wasmtime::component::Component;
use wasmtime::{Module, Store, StoreContext};

use super::interface::Caller;
use super::view::BellwetherCtxView;
use crate::cache::Cache;
use crate::error::Error;
use crate::lock::contract::{AnyGuard, AnyLock};

/// Gives each instance of a runtime its observer.
pub trait Observers: fmt::Debug + Send + Sync {
    /// Called before the instance starts.
    fn attach(self: Arc<Self>, store: &mut Store<Host>, code: &ObservedCode<'_>) -> Arc<dyn Observer>;
}

/// The code of an instance.
pub struct ObservedCode<'a> {
    /// The component, without its shared modules.
    pub component: &'a Component,
    /// Returns the modules that it shares with other components.
    pub shared_modules: &'a dyn Fn() -> Vec<Module>,
    /// Whether its stack is that of an interpreter.
    pub is_interpreted: bool,
}

/// Follows one instance. The methods run on the guest's thread.
pub trait Observer: fmt::Debug + Send + Sync {
    /// A lock or a cache returns this error to the guest.
    fn error(&self, error: &Error);

    /// The instance has ended, and its last call was refused memory. An interpreter turns that into an exception, and does not trap.
    fn memory_refused(&self, setting: &str);

    /// An epoch has ended while the guest computed, or while it waited before that.
    fn epoch(&self, _store: StoreContext<'_, Host>) {}

    /// A guest with a heap has left its thread. A collection `is_computing`, although it ends no epoch.
    fn suspended(&self, _is_computing: bool) {}

    /// A call begins that can wait for another holder. The result is dropped when that call ends.
    fn wait(self: Arc<Self>, _describe: &mut dyn FnMut() -> Awaited) -> Option<Box<dyn Send>> {
        None
    }

    /// The guest is stopped from outside, as by a deadline. Its stack and its waits still exist.
    fn interrupted(&self) {}
}

/// What a guest waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Awaited {
    /// A lock.
    Lock {
        /// A multi-lock has several names.
        names: Vec<String>,
        /// One of the names, if the instance has a guard or a permit for it.
        held: Option<String>,
    },
    /// Entries that another caller computes or updates.
    Entries {
        /// The name of their cache.
        cache: String,
        /// Their keys.
        keys: Vec<String>,
    },
}

impl Caller<'_> {
    pub(super) fn observe_lock_wait(&mut self, lock: &AnyLock) -> Option<Box<dyn Send>> {
        self.observe_wait(|view| {
            let mut held = view.natives::<AnyGuard>().filter(|guard| guard.loss().is_none()).flat_map(AnyGuard::names);
            let held = held.find(|held| lock.names().any(|name| name == *held)).map(str::to_owned);
            Awaited::Lock { names: lock.names().map(str::to_owned).collect(), held }
        })
    }

    pub(super) fn observe_entry_wait(&mut self, cache: &Cache, keys: &[String]) -> Option<Box<dyn Send>> {
        self.observe_wait(|_| Awaited::Entries { cache: cache.name().to_owned(), keys: keys.to_vec() })
    }

    fn observe_wait(&mut self, describe: impl Fn(&mut BellwetherCtxView<'_>) -> Awaited) -> Option<Box<dyn Send>> {
        self.with(|mut view| view.ctx.observer.clone()?.wait(&mut || describe(&mut view)))
    }
}
