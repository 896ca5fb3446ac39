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
//!     Ok(bellwether::call!(plugin, call_greet("Ann")).await?)
//! }
//! ```
//!
//! Each [`call!`](crate::call) has an instance of its own, so that no call can leave anything behind for the next. [`Plugin::start`] starts an instance
//! for several calls, and [`GuestPolicy::reuse`](super::GuestPolicy::reuse) lets the runtime use instances again.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use wasmtime::Store;
use wasmtime::component::{Accessor, InstancePre, Linker};

use super::call::Call;
use super::call::ranking::Origin;
use super::cpu::route::Route;
use super::error::GuestError;
use super::instance::Sandbox;
use super::instance::pool::{Pool, Ticket};
use super::instance::state::{GuestState, Host};
use super::instance::withdrawal::IdleWatch;
use super::load::builds::{Builds, Exports};
use super::load::check;
use super::load::code::Build;
use super::load::unknown_imports::UnknownImports;
use super::loaded::Loaded;
use super::run::GuestRun;
use super::tenant::held::Held;
use super::{ComponentDigest, ComponentSource, Plugins, Tenant};
use crate::account::MemoryShare;
use crate::engine::CompiledComponent;
use crate::error::Error;

/// A world of a platform, as `bindgen!` has generated it. [`plugin_world!`](crate::plugin_world) implements this.
pub trait PluginWorld: Sized + Send + Sync + 'static {
    /// The world's `…Pre` type: a component that was found to have the world's exports.
    type Pre: Send + Sync + 'static;

    /// Checks the exports. This is repeated for the copy of a build that the pool gets.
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
    /// let text: String = bellwether::call!(plugin, call_greet("Ann")).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Tenant::load`], and if an export of the world is missing or has another type.
    pub async fn load_plugin<W: PluginWorld>(&self, wasm: impl Into<ComponentSource>) -> Result<Plugin<W>, Error> {
        Builds::load(self, None, wasm.into()).await.map(Plugin::new)
    }

    /// [`Tenant::load_plugin`] for a plugin that can import the functions of [`Runtime::platform_functions`](super::Runtime::platform_functions).
    ///
    /// # Errors
    /// As [`Tenant::load_plugin`].
    pub async fn load_plugin_with<W: PluginWorld>(
        &self,
        plugins: &Plugins,
        wasm: impl Into<ComponentSource>,
    ) -> Result<Plugin<W>, Error> {
        Builds::load(self, Some(plugins.linker_for(self)?), wasm.into()).await.map(Plugin::new)
    }
}

/// The exports of the world `W`.
struct OfWorld<W: PluginWorld>(W::Pre);

impl<W: PluginWorld> Exports for OfWorld<W> {
    const KIND: &'static str = "plugin";

    fn link(component: &CompiledComponent, linker: &Linker<Host>, _: UnknownImports) -> Result<Self, String> {
        check::refuse_calls_that_trap(component)?;
        let fitting = W::check(check::linked(component, linker)?);
        fitting.map(Self).map_err(|why| format!("does not fit the world of the platform: {why:#}"))
    }

    fn try_start<'a>(&'a self, store: &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<()>> {
        W::start(&self.0, store).map_ok(drop).boxed()
    }
}

/// A component with exports of the platform's own. Clones share the code.
#[derive(educe::Educe)]
#[educe(Clone(bound(false)))]
pub struct Plugin<W: PluginWorld> {
    pub(super) loaded: Loaded,
    builds: Arc<Builds<OfWorld<W>>>,
    pub(super) settings: GuestRun,
    pool: Arc<Pool<Live<W>>>,
}

impl<W: PluginWorld> Plugin<W> {
    fn new((loaded, builds): (Loaded, Arc<Builds<OfWorld<W>>>)) -> Self {
        Self { pool: Pool::new(&loaded, &builds.replacements, 0), loaded, builds, settings: GuestRun::default() }
    }

    /// The same plugin, of which this many instances are started in advance, so that a call does not wait for that. An instance still serves one
    /// call, unless the policy has [reuse](super::GuestPolicy::reuse). Worth it for plugins in languages that start slowly, such as Python.
    /// Outside of a tokio runtime, the first call starts them.
    ///
    /// They give way when a call needs their room in the process, or their tenant its memory.
    #[must_use]
    #[doc(alias = "cold start")]
    pub fn keep_warm(&self, instances: usize) -> Self {
        let plugin = self.clone().with_new_pool(instances);
        if tokio::runtime::Handle::try_current().is_ok() {
            plugin.start_missing();
        }
        plugin
    }

    /// Instances have the tenant and the settings with which they were started, so a changed plugin needs new ones.
    fn with_new_pool(self, warm: usize) -> Self {
        Self { pool: Pool::new(&self.loaded, &self.builds.replacements, warm), ..self }
    }

    /// The same plugin with these arguments, this environment and this input and output. By default it has none of them.
    #[must_use]
    pub fn with_settings(&self, settings: GuestRun) -> Self {
        Self { settings, ..self.clone() }.with_new_pool(self.pool.warm())
    }

    /// The name in errors: the path of its file, or the name that was given with its bytes.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.loaded.name
    }

    /// The digest of the build that new calls get.
    #[must_use]
    pub fn digest(&self) -> ComponentDigest {
        self.builds.digest()
    }

    /// Puts another build in the place of this plugin, for all its clones. Calls that have begun end with the old one, and so do instances
    /// that [`Plugin::start`] has started. If the future is dropped, the former build stays.
    ///
    /// # Errors
    /// As [`Tenant::load_plugin`]. The plugin is then unchanged.
    #[doc(alias = "hot reload")]
    pub async fn replace_async(&self, wasm: impl Into<ComponentSource>) -> Result<(), Error> {
        self.builds.replace(&self.loaded, &self.settings, wasm.into()).await
    }

    /// Calls a function of a new instance, or with [reuse](super::GuestPolicy::reuse) of one that has served earlier calls. `function` gets the
    /// instance and its store, whose data is a [`Host`]. [`call!`](crate::call) writes that closure for you.
    ///
    /// The locks that the instance still holds afterwards are released. Dropping the future ends the call, and releases them too. A
    /// server drops the future of a request whose client leaves, so give a call that changes something a task of its own there.
    /// The policy's deadline, by default 30 s, includes the start.
    ///
    /// # Errors
    /// [`GuestError`] if the plugin trapped, exceeded a limit, or could not be started.
    pub async fn call<R, F>(&self, function: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        let mut call = self.loaded.admit(Origin::Call, Route::of_function::<F>()).await?;
        let (start, ticket) = self.for_one_call(&mut call).await?;
        let work = async move { start.await?.perform(function).await.map(|(live, answer)| live.end_call(ticket, answer)) };
        self.loaded.run(call, Box::pin(work)).await
    }

    /// The same as [`Plugin::call`] for an `async func` of the world.
    ///
    /// # Errors
    /// As [`Plugin::call`].
    pub async fn call_concurrent<R, F>(&self, function: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a Accessor<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        let mut call = self.loaded.admit(Origin::Call, Route::of_function::<F>()).await?;
        let (start, ticket) = self.for_one_call(&mut call).await?;
        let work =
            async move { start.await?.perform_concurrent(function).await.map(|(live, answer)| live.end_call(ticket, answer)) };
        self.loaded.run(call, Box::pin(work)).await
    }

    /// Starts an instance for several calls. They can leave data in it for the next ones, and hold locks between them.
    ///
    /// # Errors
    /// As [`Plugin::call`].
    pub async fn start(&self) -> Result<PluginInstance<W>, GuestError> {
        let mut call = self.loaded.admit(Origin::Call, Route::default()).await?;
        let start = self.starting(&mut call, true).await?;
        let account = Arc::clone(self.loaded.account());
        let work = async move { Ok(Held::new(&account, start.await?)) };
        let live = self.loaded.run(call, Box::pin(work)).await?;
        let look =
            |live: &mut Live<W>| (GuestState::of(live.sandbox.store.data()).system_access.clone(), live.sandbox.holds_locks());
        let (access, holds_locks) = live.with(look).unwrap_or_default();
        let watch = access.map(|access| IdleWatch::new(&self.loaded.tenant, access, &live));
        Ok(PluginInstance { loaded: self.loaded.clone(), live: Some(live), holds_locks, watch })
    }

    /// Looks at the build that new calls get.
    pub(super) fn with_present<R>(&self, look: impl FnOnce(&W::Pre) -> R) -> Result<R, GuestError> {
        self.builds.present(&self.loaded).map(|build| look(&build.exports.0))
    }

    /// An instance that may have served other calls, once it is awaited.
    pub(super) async fn for_one_call(&self, call: &mut Call) -> Result<(Starting<W>, Option<Ticket<Live<W>>>), GuestError> {
        let (used, ticket) = self.pool.begin_call(&self.loaded, call.reuse);
        let start: Starting<W> = match used {
            Some(live) => Box::pin(std::future::ready(Ok(live))),
            None => self.starting(call, false).await?,
        };
        Ok((start, ticket))
    }

    /// A new instance for one caller, once it is awaited.
    async fn starting(&self, call: &mut Call, is_lasting: bool) -> Result<Starting<W>, GuestError> {
        let start: Starting<W> = if let Some(live) = self.pool.take_warm() {
            Box::pin(std::future::ready(Ok(live)))
        } else {
            let (build, sandbox) = self.builds.prepare(&self.loaded, call, self.settings.clone(), is_lasting).await?;
            self.starting_new(build, sandbox)
        };
        self.start_missing();
        Ok(start)
    }

    /// Starts as many instances as are missing, if there is room. Has to be called inside a tokio runtime.
    fn start_missing(&self) {
        for warm in self.pool.missing(&self.loaded) {
            let Ok(build) = self.builds.present(&self.loaded) else { return };
            let Some(Ok(call)) = self.loaded.admit(Origin::WarmStart, Route::default()).now_or_never() else {
                return;
            };
            let Some(capacity) = self.loaded.reserve_warm(&call, &build.code) else { return };
            let plugin = self.clone();
            tokio::spawn(async move {
                let sandbox =
                    plugin.loaded.sandbox(capacity, plugin.settings.clone(), &build.code, plugin.builds.platform_state());
                // A call that finds no instance starts one itself, and reports why it cannot.
                let Ok(mut sandbox) = sandbox else { return };
                if let Some(share) = sandbox.memory_share() {
                    share.defer();
                }
                let start = plugin.starting_new(build, sandbox);
                let unwanted = warm.unwanted.clone();
                let work = async move {
                    let mut warm = warm;
                    if let Ok(mut started) = start.await
                        && started.sandbox.memory_share().is_none_or(MemoryShare::settle)
                    {
                        warm.fill(started);
                    }
                    Ok(())
                };
                let _ = unwanted.run_until_cancelled(plugin.loaded.run_uncounted(call, Box::pin(work))).await;
            });
        }
    }

    fn starting_new(&self, build: Arc<Build<OfWorld<W>>>, mut sandbox: Sandbox) -> Starting<W> {
        let loaded = self.loaded.clone();
        Box::pin(async move {
            let started = sandbox.begin_call(&loaded).run(pin!(W::start(&build.exports.0, &mut sandbox.store))).await?;
            match started {
                Ok(world) => {
                    sandbox.started();
                    Ok(Box::new(Running { world, sandbox, loaded }))
                }
                Err(why) => Err(loaded.error(sandbox.store.data(), &why, false)),
            }
        })
    }
}

/// An instance of a plugin, for several calls. Dropping it releases the locks that it holds.
pub struct PluginInstance<W> {
    loaded: Loaded,
    /// `None` after a call that did not return.
    live: Option<Arc<Held<Live<W>>>>,
    /// As its last call has left it. Asking the instance would cost each call a mutex.
    holds_locks: bool,
    /// `None` if it can have neither files nor sockets.
    watch: Option<Arc<IdleWatch<Live<W>>>>,
}

impl<W: PluginWorld> PluginInstance<W> {
    /// Calls a function, as [`Plugin::call`] does. The limits are for each call. After an error, and after a call whose future was dropped, the
    /// instance has ended.
    ///
    /// The quota `calls` and overload never refuse an instance that holds a lock or a claim, because the other calls may wait for that. If
    /// something else refuses it, it ends and releases them. An instance that holds nothing stays.
    ///
    /// # Errors
    /// As [`Plugin::call`]; [`GuestError::Start`] if the instance has ended.
    pub async fn call<R, F>(&mut self, function: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        self.run(|live| live.perform(function)).await
    }

    /// The same as [`PluginInstance::call`] for an `async func` of the world.
    ///
    /// # Errors
    /// As [`PluginInstance::call`].
    pub async fn call_concurrent<R, F>(&mut self, function: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a Accessor<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        self.run(|live| live.perform_concurrent(function)).await
    }

    /// Whether it has ended: another call would fail.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.live.is_none() || self.check_rights().is_err() || self.loaded.account().check_open().is_err()
    }

    fn check_rights(&self) -> Result<(), GuestError> {
        let withdrawn = self.watch.as_ref().and_then(|watch| watch.withdrawn());
        withdrawn.map_or(Ok(()), |why| Err(GuestError::Withdrawn { guest: self.loaded.name.to_string(), why }))
    }

    async fn run<R: Send + 'static, F>(&mut self, perform: impl FnOnce(Live<W>) -> F) -> Result<R, GuestError>
    where
        F: Future<Output = Result<(Live<W>, R), GuestError>> + Send + 'static,
    {
        let origin = Origin::Instance { holds_locks: self.holds_locks && self.live.is_some() };
        let call = self.loaded.admit(origin, Route::of_function::<F>()).await.inspect_err(|_| {
            // Other calls may wait for its locks.
            self.live.take_if(|held| held.with(|live| live.sandbox.holds_locks()).unwrap_or(false));
        })?;
        let held = self.live.take().ok_or_else(|| {
            GuestError::start(&self.loaded.name, "this instance has ended in an earlier call: start another one")
        })?;
        let live = held.take();
        self.check_rights()?;
        let mut live = live.map_err(|why| self.loaded.closed(why))?;
        live.sandbox.renew_limits();
        let performing = perform(live);
        let work = async move {
            let (mut live, answer) = performing.await?;
            let holds_locks = live.sandbox.holds_locks();
            Ok((held.put(live).ok().map(|()| held), holds_locks, answer))
        };
        let (live, holds_locks, answer) = self.loaded.run(call, Box::pin(work)).await?;
        self.holds_locks = holds_locks;
        // A withdrawal at the end of the call has found the place of the instance empty.
        self.live = live.filter(|_| self.check_rights().is_ok());
        Ok(answer)
    }
}

type Starting<W> = BoxFuture<'static, Result<Live<W>, GuestError>>;

/// A running instance. It moves with every call, so it is behind a pointer.
type Live<W> = Box<Running<W>>;

pub(super) struct Running<W> {
    world: W,
    sandbox: Sandbox,
    loaded: Loaded,
}

impl<W> AsMut<Sandbox> for Live<W> {
    fn as_mut(&mut self) -> &mut Sandbox {
        &mut self.sandbox
    }
}

impl<W: PluginWorld> Running<W> {
    /// Ends the instance, unless it has a ticket and can serve another call.
    pub(super) fn end_call<R>(self: Box<Self>, ticket: Option<Ticket<Live<W>>>, answer: R) -> R {
        if let Some(ticket) = ticket {
            ticket.end_call(self);
        }
        answer
    }

    pub(super) async fn perform<R, F>(mut self: Box<Self>, function: F) -> Result<(Live<W>, R), GuestError>
    where
        F: for<'a> FnOnce(&'a W, &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<R>>,
    {
        let Running { world, sandbox, loaded } = &mut *self;
        let (scope, store) = (sandbox.begin_call(loaded), &mut sandbox.store);
        let answer = scope.run(pin!(function(world, store))).await?;
        self.end(answer)
    }

    async fn perform_concurrent<R, F>(mut self: Box<Self>, function: F) -> Result<(Live<W>, R), GuestError>
    where
        R: Send,
        F: for<'a> FnOnce(&'a W, &'a Accessor<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send,
    {
        let Running { world, sandbox, loaded } = &mut *self;
        let (scope, store) = (sandbox.begin_call(loaded), &mut sandbox.store);
        let answer = scope.run(pin!(store.run_concurrent(async |store| function(world, store).await))).await?.flatten();
        self.end(answer)
    }

    fn end<R>(self: Box<Self>, answer: wasmtime::Result<R>) -> Result<(Live<W>, R), GuestError> {
        match answer {
            Ok(answer) => Ok((self, answer)),
            Err(why) => Err(self.loaded.error(self.sandbox.store.data(), &why, true)),
        }
    }
}
