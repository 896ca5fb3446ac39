//! The functions and resources that a platform gives its guests.

use std::sync::Arc;

use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, Linker, ResourceType};

use super::accepted::is_accepted;
use super::linker::PlatformLinkers;
use super::pooled_code::PoolKind;
use crate::error::{Error, Invalid};
use crate::runtime::instance::state::Host;
use crate::runtime::{Inner, Runtime, Tenant};

/// The functions of the platform that guests can import: see [`Runtime::platform_functions`]. Clones share the linker.
#[derive(Clone)]
pub struct Plugins {
    runtime: Arc<Inner>,
    linkers: PlatformLinkers,
}

impl Runtime {
    /// Prepares to load plugins, programs and HTTP handlers that can import functions of the platform. `imports` adds them to the linker,
    /// with the `add_to_linker` that `bindgen!` has generated. They get a value of your own type from [`Host::own`] or [`Host::kept`],
    /// and their caller from [`Caller::current`](crate::runtime::Caller::current).
    ///
    /// Such a function can await a call of another guest, also if it is an `async func`. It can end its guest with a
    /// [`PlatformError`](crate::runtime::PlatformError).
    ///
    /// **`imports` runs up to three times,** because each [pool](crate::runtime::RuntimeBuilder::pooled_instances) has a linker of its own. State that is
    /// created inside it would exist as often. For state that all guests share, use [`Runtime::platform_functions_with_state`].
    ///
    /// ```
    /// use bellwether::runtime::{GuestPolicy, Host, Runtime};
    /// use bellwether::wasmtime::component::HasSelf;
    ///
    /// mod rules {
    ///     bellwether::wasmtime::component::bindgen!({
    ///         inline: "package example:rules; world rule { import price: func(of: string) -> u32; export total: func() -> u32; }",
    ///         exports: { default: async },
    ///     });
    /// }
    /// bellwether::plugin_world!(rules::Rule, rules::RulePre);
    ///
    /// #[derive(Default)]
    /// struct Prices(std::collections::HashMap<String, u32>);
    ///
    /// impl rules::RuleImports for Prices {
    ///     fn price(&mut self, of: String) -> u32 {
    ///         self.0.get(&of).copied().unwrap_or_default()
    ///     }
    /// }
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let runtime = Runtime::builder().build().await?;
    /// let rules = runtime.platform_functions(|linker| rules::Rule::add_to_linker::<_, HasSelf<Prices>>(linker, Host::own))?;
    /// let tenant = runtime.tenant("shop", GuestPolicy::default())?;
    /// # let load = async {
    /// let rule = tenant.load_plugin_with::<rules::Rule>(&rules, "rule.wasm").await?;
    /// # Ok::<_, bellwether::Error>(rule) };
    /// # assert!(load.await.is_err());
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// [`Invalid::Config`] if the linker already has one of the imports. Those of `wasi:config` and `wasi:logging` replace the runtime's.
    #[doc(alias = "host functions")]
    pub fn platform_functions(
        &self,
        imports: impl FnOnce(&mut Linker<Host>) -> wasmtime::Result<()> + Clone,
    ) -> Result<Plugins, Error> {
        let on_demand = self.inner.code.linkers.with(imports.clone()).map_err(|why| refusal(&why))?;
        let linker = |kind| {
            let of_pool = self.inner.code.pools.as_ref().and_then(|pools| pools.linkers(kind));
            of_pool.map(|linkers| linkers.with(imports.clone())).transpose().map_err(|why| refusal(&why))
        };
        let pooled = [linker(PoolKind::General)?, linker(PoolKind::Interpreters)?];
        Ok(Plugins { runtime: Arc::clone(&self.inner), linkers: PlatformLinkers { on_demand, pooled, state: None } })
    }

    /// [`Runtime::platform_functions`] for functions that need state of your service, such as a pool of database connections.
    ///
    /// Implement the trait that `bindgen!` has generated for the type of `state`, and pass the generated `add_to_linker` as `imports`.
    /// Each instance gets a clone of `state`, so keep what all instances share in an `Arc`. With [reuse](crate::runtime::GuestPolicy::reuse),
    /// the clone stays for all calls of its instance. [`Host::platform_state`] reaches it from a store.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use std::sync::atomic::{AtomicU32, Ordering};
    ///
    /// use bellwether::wasmtime::component::{HasSelf, bindgen};
    ///
    /// bindgen!({
    ///     inline: "package example:orders; world orders { import next-number: func() -> u32; export place: func(); }",
    ///     wasmtime_crate: bellwether::wasmtime,
    ///     exports: { default: async },
    /// });
    ///
    /// #[derive(Clone)]
    /// struct Numbers(Arc<AtomicU32>);
    ///
    /// impl OrdersImports for Numbers {
    ///     fn next_number(&mut self) -> u32 {
    ///         self.0.fetch_add(1, Ordering::Relaxed)
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), bellwether::Error> {
    /// # let runtime = bellwether::Runtime::builder().build().await?;
    /// let numbers = Numbers(Arc::new(AtomicU32::new(1_000)));
    /// let functions = runtime.platform_functions_with_state(numbers, Orders::add_to_linker::<_, HasSelf<Numbers>>)?;
    /// # Ok(()) }
    /// ```
    ///
    /// To add several worlds, write a closure. Its second argument finds the state, and works only in the linker that comes with it.
    ///
    /// # Errors
    /// As [`Runtime::platform_functions`].
    #[doc(alias = "host state")]
    pub fn platform_functions_with_state<S: Clone + Send + Sync + 'static>(
        &self,
        state: S,
        imports: impl FnOnce(&mut Linker<Host>, fn(&mut Host) -> &mut S) -> wasmtime::Result<()> + Clone,
    ) -> Result<Plugins, Error> {
        let mut plugins = self.platform_functions(|linker| imports(linker, state_of))?;
        plugins.linkers.state = Some(Arc::new(move || Box::new(state.clone())));
        Ok(plugins)
    }
}

/// `bindgen!` wants a plain function, which can neither capture the state nor fail.
#[allow(clippy::expect_used, reason = "only linkers whose instances all get a state of this type are given this function")]
fn state_of<S: 'static>(host: &mut Host) -> &mut S {
    host.platform_state().expect("the argument of `platform_functions_with_state` was used in another linker")
}

fn refusal(why: &wasmtime::Error) -> Invalid {
    Invalid::Config { what: "the imports of plugins".to_owned(), why: format!("{why:#}") }
}

impl Plugins {
    /// The linker for a guest of this tenant.
    pub(crate) fn linker_for(&self, tenant: &Tenant) -> Result<PlatformLinkers, Error> {
        if Arc::ptr_eq(&self.runtime, &tenant.runtime) {
            return Ok(self.linkers.clone());
        }
        let why = "belong to another runtime: call `platform_functions` on the runtime of this tenant".to_owned();
        Err(Invalid::TenantSetting { tenant: tenant.id().to_owned(), setting: "plugins", why }.into())
    }
}

/// Whether a component imports a resource that only a platform can define.
pub(crate) fn has_platform_resources(component: &Component) -> bool {
    let (engine, ty) = (component.engine(), component.component_type());
    // An interface of the platform also exports the resources of WASI that it uses.
    let (mut of_runtime, mut of_others) = (Vec::<ResourceType>::new(), Vec::new());
    let resource = |item| if let ComponentItem::Resource(resource) = item { Some(resource) } else { None };
    for (name, item) in ty.imports(engine) {
        let resources = if is_accepted(name) { &mut of_runtime } else { &mut of_others };
        match item.ty {
            ComponentItem::ComponentInstance(instance) => {
                resources.extend(instance.exports(engine).filter_map(|(_, item)| resource(item.ty)));
            }
            item => resources.extend(resource(item)),
        }
    }
    of_others.iter().any(|resource| !of_runtime.contains(resource))
}
