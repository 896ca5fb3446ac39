//! Plugins: components that export functions of a platform's own.
//!
//! The platform describes the functions in a WIT world, and `bindgen!` of wasmtime makes types of it. [`plugin_world!`](crate::plugin_world)
//! connects these with a runtime, which provides everything else: imports, grants, limits, deadlines, metrics.
//!
//! ```
//! use bellwether::{Tenant, wasmtime};
//!
//! mod greeter {
//!     wasmtime::component::bindgen!({
//!         inline: "package example:greeter; world greeter { export greet: func(name: string) -> string; }",
//!         exports: { default: async },
//!     });
//! }
//! bellwether::plugin_world!(greeter::Greeter, greeter::GreeterPre);
//!
//! async fn greet(tenant: &Tenant) -> Result<String, Box<dyn std::error::Error>> {
//!     let plugin = tenant.load_plugin::<greeter::Greeter>("greeter.wasm").await?;
//!     Ok(plugin.call(|greeter, store| Box::pin(greeter.call_greet(store, "Ann"))).await?)
//! }
//! ```
//!
//! Each [`Plugin::call`] has an instance of its own, so that no call can leave anything behind for the next. [`Plugin::start`] starts an instance
//! for several calls, and [`GuestPolicy::reuse`](super::GuestPolicy::reuse) lets the runtime use instances again.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use wasmtime::Store;
use wasmtime::component::{Accessor, InstancePre, Linker};

use super::code::{Build, Wasm};
use super::error::GuestError;
use super::loaded::{Loaded, Prepared};
use super::reuse::{Reuse, Ticket};
use super::run::GuestRun;
use super::source::ComponentSource;
use super::state::{GuestState, Host};
use super::tenant::held::Held;
use super::warm::Warm;
use super::{Inner, Runtime, Tenant, check};
use crate::account::MemoryShare;
use crate::error::{Error, Invalid};

/// A world of a platform, as `bindgen!` has generated it. [`plugin_world!`](crate::plugin_world) implements this.
pub trait PluginWorld: Sized + Send + Sync + 'static {
    /// The world's `…Pre` type: a component that was found to have the world's exports.
    type Pre: Send + Sync + 'static;

    /// Checks the exports.
    ///
    /// # Errors
    /// If one is missing or has another type.
    fn check(component: InstancePre<Host>) -> wasmtime::Result<Self::Pre>;

    /// Starts an instance.
    fn start<'a>(component: &'a Self::Pre, store: &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<Self>>;
}

/// Makes a world that `bindgen!` has generated loadable by [`Tenant::load_plugin`]. Give its type and its `…Pre` type.
///
/// Generate the world with `exports: { default: async }`, which is what functions that may wait need.
#[macro_export]
macro_rules! plugin_world {
    ($world:ty, $($pre:ident)::+) => {
        impl $crate::runtime::PluginWorld for $world {
            type Pre = $($pre)::+<$crate::runtime::Host>;

            fn check(
                component: $crate::wasmtime::component::InstancePre<$crate::runtime::Host>,
            ) -> $crate::wasmtime::Result<Self::Pre> {
                $($pre)::+::new(component)
            }

            fn start<'a>(
                component: &'a Self::Pre,
                store: &'a mut $crate::wasmtime::Store<$crate::runtime::Host>,
            ) -> ::std::pin::Pin<
                ::std::boxed::Box<dyn ::core::future::Future<Output = $crate::wasmtime::Result<Self>> + ::core::marker::Send + 'a>,
            > {
                ::std::boxed::Box::pin(component.instantiate_async(store))
            }
        }
    };
}

/// The functions of the platform that plugins can import: see [`Runtime::plugins`]. Clones share the linker.
#[derive(Clone)]
pub struct Plugins {
    pub(crate) runtime: Arc<Inner>,
    linker: Arc<Linker<Host>>,
}

impl Runtime {
    /// Prepares to load plugins that can import functions of the platform. `imports` adds them to the linker, with the `add_to_linker` that
    /// `bindgen!` has generated. Each instance has a value of your own type for them, which
    /// [`Host::own`] returns.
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
    /// let rules = runtime.plugins(|linker| rules::Rule::add_to_linker::<_, HasSelf<Prices>>(linker, Host::own))?;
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
    pub fn plugins(&self, imports: impl FnOnce(&mut Linker<Host>) -> wasmtime::Result<()>) -> Result<Plugins, Error> {
        let linker = self
            .inner
            .code
            .linker_with(imports)
            .map_err(|why| Invalid::Config { what: "the imports of plugins".to_owned(), why: format!("{why:#}") })?;
        Ok(Plugins { runtime: Arc::clone(&self.inner), linker })
    }
}

impl Tenant {
    /// Loads a component as a plugin with the exports of the world `W`, as [`Tenant::load`] loads a program.
    ///
    /// ```no_run
    /// # mod greeter { bellwether::wasmtime::component::bindgen!({
    /// #     inline: "package example:greeter; world greeter { export greet: func(name: string) -> string; }",
    /// #     exports: { default: async }, }); }
    /// # bellwether::plugin_world!(greeter::Greeter, greeter::GreeterPre);
    /// # async fn example(tenant: bellwether::Tenant) -> Result<(), Box<dyn std::error::Error>> {
    /// let plugin = tenant.load_plugin::<greeter::Greeter>("greeter.wasm").await?;
    /// let text: String = plugin.call(|greeter, store| Box::pin(greeter.call_greet(store, "Ann"))).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Tenant::load`], and if an export of the world is missing or has another type.
    pub async fn load_plugin<W: PluginWorld>(&self, wasm: impl Into<ComponentSource>) -> Result<Plugin<W>, Error> {
        self.load_plugin_with(&Plugins::without_imports(&self.runtime), wasm).await
    }

    /// [`Tenant::load_plugin`] for a plugin that can import the functions of [`Runtime::plugins`].
    ///
    /// # Errors
    /// As [`Tenant::load_plugin`].
    pub async fn load_plugin_with<W: PluginWorld>(
        &self,
        plugins: &Plugins,
        wasm: impl Into<ComponentSource>,
    ) -> Result<Plugin<W>, Error> {
        if !Arc::ptr_eq(&plugins.runtime, &self.runtime) {
            let why = "belong to another runtime: call `plugins` on the runtime of this tenant".to_owned();
            return Err(Invalid::TenantSetting { tenant: self.id().to_owned(), setting: "plugins", why }.into());
        }
        let (plugins, tenant, wasm) = (plugins.clone(), self.clone(), wasm.into());
        self.loading(wasm, move |wasm| plugins.load_for(tenant, wasm)).await
    }
}

impl Plugins {
    pub(crate) fn without_imports(runtime: &Arc<Inner>) -> Self {
        Self { runtime: Arc::clone(runtime), linker: Arc::clone(runtime.code.linker()) }
    }

    pub(crate) fn load_for<W: PluginWorld>(&self, tenant: Tenant, wasm: &Wasm) -> Result<Plugin<W>, Error> {
        let loaded = Loaded::new(tenant, "plugin", &wasm.name());
        let build = Held::new(loaded.account(), self.compile::<W>(wasm)?);
        Ok(Plugin { plugins: self.clone(), reuse: Reuse::new(&loaded), loaded, build, settings: GuestRun::default(), warm: None })
    }

    fn compile<W: PluginWorld>(&self, wasm: &Wasm) -> Result<Arc<Build<W::Pre>>, Error> {
        self.runtime.code.compile(wasm, |component| {
            check::refuse_calls_that_trap(component)?;
            W::check(check::linked(component, &self.linker)?)
                .map_err(|why| format!("does not fit the world of the platform: {why:#}"))
        })
    }
}

/// A component with exports of the platform's own. Clones share the code.
pub struct Plugin<W: PluginWorld> {
    plugins: Plugins,
    loaded: Loaded,
    build: Arc<Held<Arc<Build<W::Pre>>>>,
    settings: GuestRun,
    warm: Option<Arc<WarmOf<W>>>,
    reuse: Reuse<Live<W>>,
}

impl<W: PluginWorld> Plugin<W> {
    pub(crate) fn tenant(&self) -> &Tenant {
        &self.loaded.tenant
    }

    /// Both share the code, also after a replacement.
    pub(crate) fn in_tenant(&self, tenant: Tenant) -> Self {
        Self { loaded: self.loaded.in_tenant(tenant), ..self.clone() }.with_new_instances()
    }

    /// The same plugin, of which this many instances are started in advance, so that a call does not wait for that. An instance still serves one
    /// call, unless the policy has [reuse](super::GuestPolicy::reuse). Worth it for plugins in languages that start slowly, such as Python.
    /// Outside of a tokio runtime, the first call starts them.
    ///
    /// They give way when a call needs their [reserved place](super::RuntimeBuilder::reserve_instances), or their tenant its memory.
    #[must_use]
    pub fn keep_warm(&self, instances: usize) -> Self {
        let plugin = self.clone().with_new_warm(instances);
        if tokio::runtime::Handle::try_current().is_ok()
            && let Ok(build) = plugin.build.get()
        {
            plugin.start_missing(&build);
        }
        plugin
    }

    /// Instances have the policy and the settings with which they were started, so a changed plugin needs new ones.
    fn with_new_instances(self) -> Self {
        let wanted = self.warm.as_ref().map_or(0, |warm| warm.wanted());
        Self { reuse: self.reuse.renewed(&self.loaded), ..self }.with_new_warm(wanted)
    }

    fn with_new_warm(self, instances: usize) -> Self {
        let warm = (instances > 0).then(|| Arc::new(Warm::new(instances)));
        if let Some(warm) = &warm {
            self.loaded.account().hold(warm);
            self.loaded.code().slots.add_spare(warm);
        }
        Self { warm, ..self }
    }

    /// The same plugin with these arguments, this environment and this input and output. By default it has none of them.
    #[must_use]
    pub fn with_settings(&self, settings: GuestRun) -> Self {
        Self { settings, ..self.clone() }.with_new_instances()
    }

    /// The name in errors: the path of its file, or the name that was given with its bytes.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.loaded.name
    }

    /// Puts another build in the place of this plugin, for all its clones. Calls that have begun end with the old one, and so do instances
    /// that [`Plugin::start`] has started. If the future is dropped, the former build stays.
    ///
    /// # Errors
    /// As [`Tenant::load_plugin`]. The plugin is then unchanged.
    pub async fn replace_async(&self, wasm: impl Into<ComponentSource>) -> Result<(), Error> {
        let (this, wasm) = (self.clone(), wasm.into());
        self.put_build(self.loaded.tenant.loading(wasm, move |wasm| this.plugins.compile::<W>(wasm)).await?)
    }

    pub(crate) fn replace_on_this_thread(&self, wasm: &Wasm) -> Result<(), Error> {
        self.put_build(self.plugins.compile::<W>(wasm)?)
    }

    fn put_build(&self, build: Arc<Build<W::Pre>>) -> Result<(), Error> {
        self.build.put(build)?;
        self.reuse.replaced();
        Ok(())
    }

    /// Calls a function of a new instance, or with [reuse](super::GuestPolicy::reuse) of one that has served earlier calls. `call` gets the
    /// instance and its store, whose data is a [`Host`].
    ///
    /// The locks that the instance still holds afterwards are released. Dropping the future ends the call, and releases them too. The
    /// policy's deadline includes the start.
    ///
    /// # Errors
    /// [`GuestError`] if the plugin trapped, exceeded a limit, or could not be started.
    pub async fn call<R, F>(&self, call: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        let (turn, (start, ticket)) = (self.loaded.admit().await?, self.for_one_call().await?);
        let work = async move { start.await?.perform(call).await.map(|(live, answer)| live.end_call(ticket, answer)) };
        self.loaded.run(turn, self.deadline(), Box::pin(work)).await
    }

    /// The same as [`Plugin::call`] for an `async func` of the world.
    ///
    /// # Errors
    /// As [`Plugin::call`].
    pub async fn call_concurrent<R, F>(&self, call: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a Accessor<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        let (turn, (start, ticket)) = (self.loaded.admit().await?, self.for_one_call().await?);
        let work = async move { start.await?.perform_concurrent(call).await.map(|(live, answer)| live.end_call(ticket, answer)) };
        self.loaded.run(turn, self.deadline(), Box::pin(work)).await
    }

    /// Starts an instance for several calls. They can leave data in it for the next ones, and hold locks between them.
    ///
    /// # Errors
    /// As [`Plugin::call`].
    pub async fn start(&self) -> Result<PluginInstance<W>, GuestError> {
        let (turn, start) = (self.loaded.admit().await?, self.starting().await?);
        let account = Arc::clone(self.loaded.account());
        let work = async move { Ok(Held::new(&account, start.await?)) };
        let live = self.loaded.run(turn, self.deadline(), Box::pin(work)).await?;
        Ok(PluginInstance { loaded: self.loaded.clone(), deadline: self.deadline(), live: Some(live) })
    }

    fn deadline(&self) -> Option<Duration> {
        self.loaded.deadline(&self.settings)
    }

    /// An instance that may have served other calls, once it is awaited.
    async fn for_one_call(&self) -> Result<(Starting<W>, Option<Ticket<Live<W>>>), GuestError> {
        let (idle, ticket) = self.reuse.begin_call(&self.loaded);
        let start: Starting<W> = match idle {
            Some(live) => Box::pin(std::future::ready(Ok(live))),
            None => self.starting().await?,
        };
        Ok((start, ticket))
    }

    /// A new instance for one caller, once it is awaited.
    async fn starting(&self) -> Result<Starting<W>, GuestError> {
        let build = self.build.get().map_err(|why| self.loaded.closed(why))?;
        let start = match self.warm.as_ref().and_then(|warm| warm.take(&build)) {
            Some(live) => Box::pin(std::future::ready(Ok(live))),
            None => self.starting_new(Arc::clone(&build), self.loaded.prepare(self.settings.clone(), build.code()).await?),
        };
        self.start_missing(&build);
        Ok(start)
    }

    /// Starts as many instances as are missing, if there are free slots. Has to be called inside a tokio runtime.
    fn start_missing(&self, build: &Arc<Build<W::Pre>>) {
        for place in self.warm.iter().flat_map(Warm::missing) {
            let Some(slot) = self.loaded.code().slots.try_take() else { return };
            let (plugin, build, turn) = (self.clone(), Arc::clone(build), self.loaded.tenant.background_turn());
            tokio::spawn(async move {
                // A call that finds no instance starts one itself, and reports why it cannot.
                let Ok(mut prepared) = plugin.loaded.prepare_in(slot, plugin.settings.clone(), build.code()) else { return };
                if let Some(share) = prepared.memory_share() {
                    share.defer();
                }
                let start = plugin.starting_new(Arc::clone(&build), prepared);
                let unwanted = place.unwanted.clone();
                let work = async move {
                    let mut place = place;
                    if let Ok(mut started) = start.await
                        && started.0.prepared.memory_share().is_none_or(MemoryShare::settle)
                    {
                        place.fill(build, started);
                    }
                    Ok(())
                };
                let _ = unwanted.run_until_cancelled(plugin.loaded.run_uncounted(turn, plugin.deadline(), Box::pin(work))).await;
            });
        }
    }

    fn starting_new(&self, build: Arc<Build<W::Pre>>, mut prepared: Prepared) -> Starting<W> {
        let loaded = self.loaded.clone();
        Box::pin(async move {
            let _ticking = loaded.code().ticker.keep_ticking();
            match W::start(&build.exports, &mut prepared.store).await {
                Ok(world) => {
                    prepared.started();
                    Ok(Live(Box::new(Running { world, prepared, loaded })))
                }
                Err(why) => Err(loaded.error(prepared.store.data(), &why, false)),
            }
        })
    }
}

impl<W: PluginWorld> Clone for Plugin<W> {
    fn clone(&self) -> Self {
        Self {
            plugins: self.plugins.clone(),
            loaded: self.loaded.clone(),
            build: Arc::clone(&self.build),
            settings: self.settings.clone(),
            warm: self.warm.clone(),
            reuse: self.reuse.clone(),
        }
    }
}

/// An instance of a plugin, for several calls. Dropping it releases the locks that it holds.
pub struct PluginInstance<W> {
    loaded: Loaded,
    deadline: Option<Duration>,
    /// `None` after a call that did not return.
    live: Option<Arc<Held<Live<W>>>>,
}

impl<W: PluginWorld> PluginInstance<W> {
    /// Calls a function, as [`Plugin::call`] does. The deadline is for each call. After an error, and after a call whose future was dropped, the
    /// instance has ended. It stays if a quota refuses the call before it begins.
    ///
    /// # Errors
    /// As [`Plugin::call`]; [`GuestError::Start`] if the instance has ended.
    pub async fn call<R, F>(&mut self, call: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        self.run(|live| live.perform(call)).await
    }

    /// The same as [`PluginInstance::call`] for an `async func` of the world.
    ///
    /// # Errors
    /// As [`PluginInstance::call`].
    pub async fn call_concurrent<R, F>(&mut self, call: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a Accessor<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        self.run(|live| live.perform_concurrent(call)).await
    }

    /// Whether it has ended: another call would fail.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.live.is_none() || self.loaded.account().check_open().is_err()
    }

    async fn run<R: Send + 'static, F>(&mut self, perform: impl FnOnce(Live<W>) -> F) -> Result<R, GuestError>
    where
        F: Future<Output = Result<(Live<W>, R), GuestError>> + Send + 'static,
    {
        let turn = self.loaded.admit().await?;
        let held = self.live.take().ok_or_else(|| GuestError::Start {
            guest: self.loaded.name.to_string(),
            why: "this instance has ended in an earlier call: start another one".to_owned(),
        })?;
        let call = perform(held.take().map_err(|why| self.loaded.closed(why))?);
        let work = async move {
            let (live, answer) = call.await?;
            Ok((held.put(live).ok().map(|()| held), answer))
        };
        let (live, answer) = self.loaded.run(turn, self.deadline, Box::pin(work)).await?;
        self.live = live;
        Ok(answer)
    }
}

type WarmOf<W> = Warm<Build<<W as PluginWorld>::Pre>, Live<W>>;

type Starting<W> = BoxFuture<'static, Result<Live<W>, GuestError>>;

/// A running instance. It moves with every call, so it is behind a pointer.
struct Live<W>(Box<Running<W>>);

struct Running<W> {
    world: W,
    prepared: Prepared,
    loaded: Loaded,
}

impl<W> AsMut<Prepared> for Live<W> {
    fn as_mut(&mut self) -> &mut Prepared {
        &mut self.0.prepared
    }
}

impl<W: PluginWorld> Live<W> {
    /// Ends the instance, unless it has a ticket and can serve another call.
    fn end_call<R>(self, ticket: Option<Ticket<Self>>, answer: R) -> R {
        if let Some(ticket) = ticket {
            ticket.end_call(self);
        }
        answer
    }

    async fn perform<R, F>(mut self, call: F) -> Result<(Self, R), GuestError>
    where
        F: for<'a> FnOnce(&'a W, &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<R>>,
    {
        let Running { world, prepared: Prepared { store, .. }, loaded } = &mut *self.0;
        GuestState::begin_call(store.data_mut());
        let _ticking = loaded.code().ticker.keep_ticking();
        let answer = call(world, store).await;
        self.end(answer)
    }

    async fn perform_concurrent<R, F>(mut self, call: F) -> Result<(Self, R), GuestError>
    where
        R: Send,
        F: for<'a> FnOnce(&'a W, &'a Accessor<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send,
    {
        let Running { world, prepared: Prepared { store, .. }, loaded } = &mut *self.0;
        GuestState::begin_call(store.data_mut());
        let _ticking = loaded.code().ticker.keep_ticking();
        let answer = store.run_concurrent(async |store| call(world, store).await).await.flatten();
        self.end(answer)
    }

    fn end<R>(self, answer: wasmtime::Result<R>) -> Result<(Self, R), GuestError> {
        match answer {
            Ok(answer) => Ok((self, answer)),
            Err(why) => Err(self.0.loaded.error(self.0.prepared.store.data(), &why, true)),
        }
    }
}
