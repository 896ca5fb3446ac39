//! Plugins: components that export functions of a platform's own.
//!
//! The platform describes the functions in a WIT world, and `bindgen!` of wasmtime makes types of it. [`plugin_world!`](crate::plugin_world)
//! connects these with a runtime, which provides everything else: imports, grants, limits, deadlines, metrics.
//!
//! ```
//! use bellwether::runtime::Runtime;
//! use bellwether::wasmtime;
//!
//! mod greeter {
//!     wasmtime::component::bindgen!({
//!         inline: "package example:greeter; world greeter { export greet: func(name: string) -> string; }",
//!         exports: { default: async },
//!     });
//! }
//! bellwether::plugin_world!(greeter::Greeter, greeter::GreeterPre);
//!
//! async fn greet(runtime: &Runtime) -> Result<String, Box<dyn std::error::Error>> {
//!     let plugin = runtime.load_plugin::<greeter::Greeter>("greeter.wasm")?;
//!     Ok(plugin.call(|greeter, store| Box::pin(greeter.call_greet(store, "Ann"))).await?)
//! }
//! ```
//!
//! Each [`Plugin::call`] has an instance of its own, so that no call can leave anything behind for the next. [`Plugin::start`] starts an instance
//! for several calls.

use std::sync::{Arc, PoisonError, RwLock};

use futures_util::future::BoxFuture;
use wasmtime::Store;
use wasmtime::component::{Accessor, InstancePre, Linker};

use super::code::Wasm;
use super::error::GuestError;
use super::loaded::{Loaded, Prepared};
use super::policy::GuestPolicy;
use super::run::GuestRun;
use super::state::{GuestState, Host, Outputs};
use super::warm::Warm;
use super::{GuestLimits, Inner, Runtime, check};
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

/// Makes a world that `bindgen!` has generated loadable by [`Runtime::load_plugin`]. Give its type and its `…Pre` type.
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

/// Loads plugins that can import functions of the platform: see [`Runtime::plugins`]. Clones share the linker.
pub struct Plugins {
    runtime: Arc<Inner>,
    linker: Arc<Linker<Host>>,
}

impl Runtime {
    /// Loads a component as a plugin with the exports of the world `W`.
    ///
    /// ```no_run
    /// # mod greeter { bellwether::wasmtime::component::bindgen!({
    /// #     inline: "package example:greeter; world greeter { export greet: func(name: string) -> string; }",
    /// #     exports: { default: async }, }); }
    /// # bellwether::plugin_world!(greeter::Greeter, greeter::GreeterPre);
    /// # async fn example(runtime: bellwether::Runtime) -> Result<(), Box<dyn std::error::Error>> {
    /// let plugin = runtime.load_plugin::<greeter::Greeter>("greeter.wasm")?;
    /// let text: String = plugin.call(|greeter, store| Box::pin(greeter.call_greet(store, "Ann"))).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Runtime::load`], and if an export of the world is missing or has another type.
    pub fn load_plugin<W: PluginWorld>(&self, wasm: impl Into<Wasm>) -> Result<Plugin<W>, Error> {
        self.plugins(|_| Ok(()))?.load(wasm)
    }

    /// Prepares to load plugins that can import functions of the platform. `imports` adds them to the linker, with the `add_to_linker` that
    /// `bindgen!` has generated. Each instance has a value of your own type for them, which
    /// [`Host::own`] returns.
    ///
    /// ```
    /// use bellwether::runtime::{Host, Runtime};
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
    /// # let load = || {
    /// let rule = rules.load::<rules::Rule>("rule.wasm")?;
    /// # Ok::<_, bellwether::Error>(rule) };
    /// # assert!(load().is_err());
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// [`Invalid::Config`] if the linker already has one of the imports.
    pub fn plugins(&self, imports: impl FnOnce(&mut Linker<Host>) -> wasmtime::Result<()>) -> Result<Plugins, Error> {
        let mut linker = self.inner.code.linker().clone();
        imports(&mut linker)
            .map_err(|why| Invalid::Config { what: "the imports of plugins".to_owned(), why: format!("{why:#}") })?;
        Ok(Plugins { runtime: Arc::clone(&self.inner), linker: Arc::new(linker) })
    }
}

impl Plugins {
    /// Loads a component with the exports of the world `W`.
    ///
    /// # Errors
    /// As [`Runtime::load_plugin`].
    pub fn load<W: PluginWorld>(&self, wasm: impl Into<Wasm>) -> Result<Plugin<W>, Error> {
        let wasm = wasm.into();
        let component = Arc::new(RwLock::new(Arc::new(self.compile::<W>(&wasm)?)));
        let loaded = Loaded::new(Arc::clone(&self.runtime), &wasm)?;
        Ok(Plugin { plugins: self.clone(), loaded, component, settings: GuestRun::default(), warm: None })
    }

    fn compile<W: PluginWorld>(&self, wasm: &Wasm) -> Result<W::Pre, Error> {
        self.runtime.code.compile(wasm, |component| {
            check::refuse_calls_that_trap(component)?;
            W::check(check::linked(component, &self.linker)?)
                .map_err(|why| format!("does not fit the world of the platform: {why:#}"))
        })
    }
}

impl Clone for Plugins {
    fn clone(&self) -> Self {
        Self { runtime: Arc::clone(&self.runtime), linker: Arc::clone(&self.linker) }
    }
}

/// A component with exports of the platform's own. Clones share the code.
pub struct Plugin<W: PluginWorld> {
    plugins: Plugins,
    loaded: Loaded,
    component: Arc<RwLock<Arc<W::Pre>>>,
    settings: GuestRun,
    warm: Option<Arc<WarmOf<W>>>,
}

impl<W: PluginWorld> Plugin<W> {
    /// The same plugin with a policy of its own, in place of the runtime's. Both share the code.
    ///
    /// # Errors
    /// [`Error::Invalid`] or [`Error::Limit`] for a prefix that cannot be used.
    pub fn with_policy(&self, policy: GuestPolicy) -> Result<Self, Error> {
        Ok(Self { loaded: self.loaded.with_policy(policy)?, warm: self.new_warm(), ..self.clone() })
    }

    /// The same plugin, of which this many instances are started in advance, so that a call does not wait for that. An instance still serves one
    /// call. Worth it for plugins in languages that start slowly, such as Python. Outside of a tokio runtime, the first call starts them.
    #[must_use]
    pub fn keep_warm(&self, instances: usize) -> Self {
        let warm = Arc::new(Warm::new(instances));
        let plugin = Self { warm: Some(Arc::clone(&warm)), ..self.clone() };
        if tokio::runtime::Handle::try_current().is_ok() {
            let component = Arc::clone(&plugin.component.read().unwrap_or_else(PoisonError::into_inner));
            plugin.start_missing(&warm, &component);
        }
        plugin
    }

    /// Instances have the policy and the settings with which they were started.
    fn new_warm(&self) -> Option<Arc<WarmOf<W>>> {
        self.warm.as_ref().map(|warm| Arc::new(Warm::new(warm.wanted())))
    }

    /// The same plugin with these arguments, this environment and this input and output. By default it has none of them.
    #[must_use]
    pub fn with_settings(&self, settings: GuestRun) -> Self {
        Self { settings, warm: self.new_warm(), ..self.clone() }
    }

    /// The name in errors: the path of its file, or the name that was given with its bytes.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.loaded.name
    }

    /// Puts another build in the place of this plugin, for all its clones. Calls that have begun end with the old one, and so do instances
    /// that [`Plugin::start`] has started.
    ///
    /// # Errors
    /// As [`Runtime::load_plugin`]. The plugin is then unchanged.
    pub fn replace(&self, wasm: impl Into<Wasm>) -> Result<(), Error> {
        let component = self.plugins.compile::<W>(&wasm.into())?;
        *self.component.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(component);
        Ok(())
    }

    /// Calls a function of a new instance. `call` gets the instance and its store, whose data is a [`Host`].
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
        let (start, limits) = self.starting()?;
        let work = async move { start.await?.perform(call).await.map(|(_, answer)| answer) };
        self.loaded.run(limits.deadline, Box::pin(work)).await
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
        let (start, limits) = self.starting()?;
        let work = async move { start.await?.perform_concurrent(call).await.map(|(_, answer)| answer) };
        self.loaded.run(limits.deadline, Box::pin(work)).await
    }

    /// Starts an instance for several calls. They can leave data in it for the next ones, and hold locks between them.
    ///
    /// # Errors
    /// As [`Plugin::call`].
    pub async fn start(&self) -> Result<PluginInstance<W>, GuestError> {
        let (start, limits) = self.starting()?;
        let started = self.loaded.run(limits.deadline, start).await?;
        Ok(PluginInstance { loaded: self.loaded.clone(), limits, live: Some(started) })
    }

    /// An instance for one caller, once it is awaited.
    fn starting(&self) -> Result<(Starting<W>, GuestLimits), GuestError> {
        let component = Arc::clone(&self.component.read().unwrap_or_else(PoisonError::into_inner));
        let Some(warm) = &self.warm else { return self.starting_new(component) };
        let ready = warm.take(&component);
        self.start_missing(warm, &component);
        match ready {
            Some(live) => {
                let limits = GuestState::of(live.0.store.data()).meter.limits().clone();
                Ok((Box::pin(std::future::ready(Ok(live))), limits))
            }
            None => self.starting_new(component),
        }
    }

    /// Starts as many instances as are missing. Has to be called inside a tokio runtime.
    fn start_missing(&self, warm: &Arc<WarmOf<W>>, component: &Arc<W::Pre>) {
        for mut place in warm.missing() {
            let (plugin, component) = (self.clone(), Arc::clone(component));
            tokio::spawn(async move {
                // A call that finds no instance starts one itself, and reports why it cannot.
                let Ok((start, limits)) = plugin.starting_new(Arc::clone(&component)) else { return };
                if let Ok(started) = plugin.loaded.run_uncounted(limits.deadline, start).await {
                    place.fill(component, started);
                }
            });
        }
    }

    fn starting_new(&self, component: Arc<W::Pre>) -> Result<(Starting<W>, GuestLimits), GuestError> {
        let Prepared { mut store, outputs, limits } = self.loaded.prepare(self.settings.clone())?;
        let (loaded, memory) = (self.loaded.clone(), limits.memory);
        let start = async move {
            let _ticking = loaded.runtime.code.ticker.keep_ticking();
            let world = match W::start(&component, &mut store).await {
                Ok(world) => world,
                Err(why) => return Err(loaded.error(store.data(), memory, &why, false)),
            };
            Ok(Live(Box::new(Running { world, store, loaded, memory, _outputs: outputs })))
        };
        Ok((Box::pin(start), limits))
    }
}

impl<W: PluginWorld> Clone for Plugin<W> {
    fn clone(&self) -> Self {
        Self {
            plugins: self.plugins.clone(),
            loaded: self.loaded.clone(),
            component: Arc::clone(&self.component),
            settings: self.settings.clone(),
            warm: self.warm.clone(),
        }
    }
}

/// An instance of a plugin, for several calls. Dropping it releases the locks that it holds.
pub struct PluginInstance<W> {
    loaded: Loaded,
    limits: GuestLimits,
    /// `None` after a call that did not return.
    live: Option<Live<W>>,
}

impl<W: PluginWorld> PluginInstance<W> {
    /// Calls a function, as [`Plugin::call`] does. The deadline is for each call. After an error, and after a call whose future was dropped, the
    /// instance has ended.
    ///
    /// # Errors
    /// As [`Plugin::call`]; [`GuestError::Start`] if the instance has ended.
    pub async fn call<R, F>(&mut self, call: F) -> Result<R, GuestError>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a W, &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        let live = self.take()?;
        let (live, answer) = self.loaded.run(self.limits.deadline, Box::pin(live.perform(call))).await?;
        self.live = Some(live);
        Ok(answer)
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
        let live = self.take()?;
        let (live, answer) = self.loaded.run(self.limits.deadline, Box::pin(live.perform_concurrent(call))).await?;
        self.live = Some(live);
        Ok(answer)
    }

    /// Whether it has ended: another call would fail.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.live.is_none()
    }

    fn take(&mut self) -> Result<Live<W>, GuestError> {
        self.live.take().ok_or_else(|| GuestError::Start {
            guest: self.loaded.name.to_string(),
            why: "this instance has ended in an earlier call: start another one".to_owned(),
        })
    }
}

type WarmOf<W> = Warm<<W as PluginWorld>::Pre, Live<W>>;

type Starting<W> = BoxFuture<'static, Result<Live<W>, GuestError>>;

/// A running instance. It moves with every call, so it is behind a pointer.
struct Live<W>(Box<Running<W>>);

struct Running<W> {
    world: W,
    store: Store<Host>,
    loaded: Loaded,
    memory: u64,
    _outputs: Outputs,
}

impl<W: PluginWorld> Live<W> {
    async fn perform<R, F>(mut self, call: F) -> Result<(Self, R), GuestError>
    where
        F: for<'a> FnOnce(&'a W, &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<R>>,
    {
        let Running { world, store, loaded, .. } = &mut *self.0;
        let _ticking = loaded.runtime.code.ticker.keep_ticking();
        let answer = call(world, store).await;
        self.end(answer)
    }

    async fn perform_concurrent<R, F>(mut self, call: F) -> Result<(Self, R), GuestError>
    where
        R: Send,
        F: for<'a> FnOnce(&'a W, &'a Accessor<Host>) -> BoxFuture<'a, wasmtime::Result<R>> + Send,
    {
        let Running { world, store, loaded, .. } = &mut *self.0;
        let _ticking = loaded.runtime.code.ticker.keep_ticking();
        let answer = store.run_concurrent(async |store| call(world, store).await).await.flatten();
        self.end(answer)
    }

    fn end<R>(self, answer: wasmtime::Result<R>) -> Result<(Self, R), GuestError> {
        match answer {
            Ok(answer) => Ok((self, answer)),
            Err(why) => {
                let Running { store, loaded, memory, .. } = &*self.0;
                Err(loaded.error(store.data(), *memory, &why, true))
            }
        }
    }
}
