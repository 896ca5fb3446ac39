//! Loads without a tenant or without the pool, and loads that block the thread.

use std::sync::Arc;

use wasmtime::component::Linker;

use crate::config::ConfiguredGuest;
use crate::error::Error;
use crate::runtime::{Guest, Host, Inner, Plugin, PluginWorld, Plugins, Runtime, Tenant, Wasm};

/// Guests do not trust each other, so each gets a tenant of its own.
pub(super) fn own_tenant(runtime: &Arc<Inner>, wasm: &Wasm) -> Result<Tenant, Error> {
    Tenant::unlisted(runtime, &wasm.name(), &wasm.name(), runtime.former_rights.policy.clone())
}

impl Runtime {
    #[doc(hidden)]
    #[deprecated(
        since = "0.1.0",
        note = "these guests cannot use the pool, so they start more slowly: use `platform_functions`. Its closure runs up to \
                three times, which splits any state that is created inside it: create that state outside, in an `Arc`"
    )]
    pub fn plugins(&self, imports: impl FnOnce(&mut Linker<Host>) -> wasmtime::Result<()>) -> Result<Plugins, Error> {
        self.functions_on_demand(imports)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `load` of a `tenant` or an `unlisted_tenant`")]
    pub fn load(&self, wasm: impl Into<Wasm>) -> Result<Guest, Error> {
        let wasm = wasm.into();
        Guest::load_on_this_thread(own_tenant(&self.inner, &wasm)?, &wasm)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `load_plugin` of a `tenant` or an `unlisted_tenant`")]
    pub fn load_plugin<W: PluginWorld>(&self, wasm: impl Into<Wasm>) -> Result<Plugin<W>, Error> {
        let wasm = wasm.into();
        Plugin::load_on_this_thread(own_tenant(&self.inner, &wasm)?, None, &wasm)
    }
}

impl Plugins {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `Tenant::load_plugin_with`")]
    pub fn load<W: PluginWorld>(&self, wasm: impl Into<Wasm>) -> Result<Plugin<W>, Error> {
        let wasm = wasm.into();
        Plugin::load_on_this_thread(own_tenant(&self.runtime, &wasm)?, Some(self.linkers.clone()), &wasm)
    }
}

impl ConfiguredGuest {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "load the result of `read` with its `tenant`")]
    pub fn load(&self, runtime: &Runtime) -> Result<Guest, Error> {
        let wasm = self.read()?;
        Guest::load_on_this_thread(Tenant::unlisted(&runtime.inner, self.name(), &wasm.name(), self.policy().clone())?, &wasm)
    }
}

impl Guest {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `replace_async`")]
    pub fn replace(&self, wasm: impl Into<Wasm>) -> Result<(), Error> {
        self.replace_on_this_thread(&wasm.into())
    }
}

impl<W: PluginWorld> Plugin<W> {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `replace_async`")]
    pub fn replace(&self, wasm: impl Into<Wasm>) -> Result<(), Error> {
        self.replace_on_this_thread(&wasm.into())
    }
}
