//! Configures and opens a runtime.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio_util::task::TaskTracker;

use super::load::code::Code;
use super::load::loader::{Loader, OwnTurns};
use super::load::pooled_code::PoolSizes;
use super::load::unknown_imports::UnknownImports;
use super::stages::{LoadedStages, Stage, StageOptions};
use super::{CodeCache, CompileLimits, ComponentSource, FetchedComponent, Inner, Runtime, StageLimits, Wasm};
use crate::cache::encryption::Keyring;
use crate::cache::{CacheSettings, Caches, NearLimits, StageChoice};
use crate::engine::{GUEST_STACK, Target};
use crate::error::Error;
use crate::lock::{LockClass, Locks, Quorum};
use crate::names::{Holder, Prefix};
use crate::oci::Registries;
use crate::stage::Stages;
use crate::store::{Store, StoreBuilder};
use crate::util::setters;

/// The size of the pool by default. It takes 4 % of the mappings that Linux gives a process.
const POOLED_INSTANCES: u32 = 128;
pub(crate) const INTERPRETER_POOL: u64 = 256 << 20;

/// The settings of a [`Runtime`]. [`RuntimeBuilder::build`] checks all of them.
///
/// The setters can be called in any order: none of them undoes another. A value that is given twice replaces the first.
///
/// It has no rights or limits for guests: each tenant gets those with its [`GuestPolicy`](super::GuestPolicy).
#[derive(Debug, educe::Educe)]
#[must_use = "a builder does nothing until it is built"]
#[educe(Default)]
pub struct RuntimeBuilder {
    #[educe(Default = StoreBuilder::new("memory:"))]
    pub(crate) store: StoreBuilder,
    /// Used in place of `store` if present.
    opened_store: Option<Arc<dyn Store>>,
    lock_store: Option<StoreChoice>,
    pub(crate) prefix: String,
    holder: Holder,
    #[educe(Default = Stages::builtin())]
    native_stages: Stages,
    pub(crate) stages: Vec<Stage>,
    #[educe(Default = Quorum::One)]
    quorum: Quorum,
    lock_classes: Vec<(String, Arc<dyn LockClass>)>,
    /// The settings of all caches that a configuration gives. Stages that are used by default take precedence over these.
    pub(crate) configured_caches: CacheSettings,
    /// Those that take precedence over both.
    cache_defaults: CacheSettings,
    cache_settings: BTreeMap<String, CacheSettings>,
    near_limits: NearLimits,
    caches_in_metrics: Vec<String>,
    pub(super) code_cache: CodeCache,
    pub(super) compile_limits: CompileLimits,
    registries: Registries,
    #[educe(Default = GUEST_STACK)]
    guest_stack: usize,
    reserve_instances: u32,
    pooled_instances: Option<u32>,
    #[educe(Default = INTERPRETER_POOL)]
    interpreter_pool: u64,
    #[educe(Default = UnknownImports::Refuse)]
    pub(super) unknown_imports: UnknownImports,
    #[cfg(feature = "http")]
    proxies_from_env: bool,
    #[cfg(feature = "http")]
    trace_headers: Option<super::http::TraceHeaders>,
    #[cfg(feature = "http")]
    outgoing_http_layer: Option<super::http::PlatformLayer>,
    #[educe(Default = true)]
    allow_sockets: bool,
    tenants_in_metrics: usize,
}

/// What [`RuntimeBuilder::store`] takes. Texts and a [`StoreBuilder`] convert into it.
#[derive(Debug, derive_more::From)]
#[non_exhaustive]
pub enum StoreChoice {
    /// An address. The other settings of an earlier builder stay.
    Address(String),
    /// An address with all settings.
    #[from(StoreBuilder)]
    Builder(Box<StoreBuilder>),
    /// A store that is open already, such as one of your own.
    Opened(Arc<dyn Store>),
}

impl<T: Into<String>> From<T> for StoreChoice {
    fn from(address: T) -> Self {
        Self::Address(address.into())
    }
}

impl RuntimeBuilder {
    /// Sets the store: an [address](crate::store::address), or a [`StoreBuilder`] for time-outs, credentials and a lazy start.
    /// `memory:` by default.
    ///
    /// ```
    /// use bellwether::Runtime;
    /// use bellwether::store::StoreBuilder;
    ///
    /// let plain = Runtime::builder().store("redis://localhost");
    /// let lazy = Runtime::builder().store(StoreBuilder::new("redis://localhost").lazy(true));
    /// ```
    pub fn store(self, store: impl Into<StoreChoice>) -> Self {
        match store.into() {
            StoreChoice::Address(address) => Self { store: self.store.at(address), opened_store: None, ..self },
            StoreChoice::Builder(store) => Self { store: *store, opened_store: None, ..self },
            StoreChoice::Opened(store) => Self { opened_store: Some(store), ..self },
        }
    }

    /// Gives locks a store of their own, so that a cache server that is full cannot delete them. It inherits no settings of
    /// [`RuntimeBuilder::store`]. Locks in different stores do not exclude each other, so all processes need the same one.
    pub fn lock_store(self, store: impl Into<StoreChoice>) -> Self {
        let store = match (self.lock_store, store.into()) {
            (Some(StoreChoice::Builder(earlier)), StoreChoice::Address(address)) => earlier.at(address).into(),
            (_, store) => store,
        };
        Self { lock_store: Some(store), ..self }
    }

    setters! {
        /// Sets the prefix of all lock and cache names in the store. Empty by default. Where runtimes share a store, the
        /// [`Prefix`] of one must not be the start of another's.
        prefix: impl Into<String>,
        /// Sets the name that lock inspection shows for the holder of this runtime's locks. By default `<hostname>:<pid>`.
        holder: Holder,
        /// Sets the stages written in Rust, which are available besides the components. [`Stages::builtin`] by default.
        native_stages: Stages,
        /// Sets how many replicas in service have to hold each lock; see [`Locks::with_quorum`].
        quorum: Quorum,
        /// Sets how much of all [near caches](CacheSettings::near) is copied into this process, and for how long.
        near_limits: NearLimits,
        /// Sets where compiled code is kept between starts. In the user's cache directory by default.
        /// [`RuntimeBuilder::compile_limits`] sets how much is kept.
        code_cache: CodeCache,
        /// Sets for how many instances of guests the memory stays mapped, so that they start faster. 128 by default, and 0 for none.
        ///
        /// It is no limit: further instances, and those that do not fit, start on demand. Each instance finds its memory fresh. A free
        /// place keeps up to 1 MiB. All pools of a process together take at most a quarter of its mappings and its address space.
        /// A process with less than 32 TiB of free addresses has no pool.
        pooled_instances: u32 => Some,
        /// Sets how many bytes of memory stay ready for guests in Python and TypeScript. 256 MiB by default, and 0 for none.
        ///
        /// Each 8 MiB let one more such call at a time run without page faults, up to 127 or the [pool](RuntimeBuilder::pooled_instances)'s
        /// size. Only the pages that were touched are kept. One runtime of a process has this pool at a time, and only from Linux 6.7 on.
        interpreter_pool: u64,
        /// Sets the bytes of each guest's call stack, from 64 KiB to 256 MiB. 512 KiB by default. A deeper recursion traps.
        ///
        /// No limit of `memory` counts this stack, and the pool keeps the part that was used. C and Rust have a second stack in their own
        /// memory, whose size their linker sets.
        guest_stack: usize,
        /// Reports the usage of tenants as metrics with the label `tenant`. This many tenants get a label of their own, and
        /// later ones share `other` until one of these is removed. With 0, the default, there are no such metrics.
        tenants_in_metrics: usize,
        /// Sets the limits of the compiler for each guest and stage. Except on Linux, they need [`super::compiler_process`].
        compile_limits: CompileLimits,
        /// Sets the registries from which components may be pulled. By default there are none.
        registries: Registries,
        /// Limits how many instances of guests there are at once. Further ones fail to start. It is also the size of the
        /// [pool](RuntimeBuilder::pooled_instances), unless that is set. With 0, the default, only the budget of the process is a limit.
        reserve_instances: u32,
        /// Sets whether the HTTP requests of guests use the proxies that `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` name. By
        /// default they do not. A guest's policy has to allow the host of a request, and need not allow the proxy.
        #[cfg(feature = "http")]
        proxies_from_env: bool,
        /// Sets whether guests may use sockets for the hosts of their policies. By default they may. Without sockets, a guest cannot get
        /// around the [layer](Self::outgoing_http_layer).
        #[cfg(feature = "http")]
        allow_sockets: bool,
    }

    /// Registers a component for all tenants, under this name for each kind of stage that it exports. `wasm` is a path, a reference or bytes.
    /// [`Tenant::add_stage`](super::Tenant::add_stage) registers one for a single tenant.
    pub fn stage_with(mut self, name: impl Into<String>, wasm: impl Into<ComponentSource>, options: StageOptions) -> Self {
        self.stages.push(Stage { name: name.into(), source: wasm.into(), options });
        self
    }

    /// Registers a lock class under this name, for [`LockHandle::class`](crate::lock::LockHandle::class) and for guests whose grant includes it.
    pub fn lock_class(mut self, name: impl Into<String>, class: Arc<dyn LockClass>) -> Self {
        self.lock_classes.push((name.into(), class));
        self
    }

    /// Gives settings to all caches, including those of tenants and guests: see [`Caches::with_defaults`]. A stage that is chosen here
    /// takes precedence over [`StageOptions::by_default`].
    pub fn cache_defaults(self, settings: CacheSettings) -> Self {
        Self { cache_defaults: settings.or(self.cache_defaults), ..self }
    }

    /// Gives settings to the cache with this name, for all tenants: see [`Caches::with_settings`]. Locks are kept apart from the keys
    /// of its [layout](CacheSettings::layout).
    pub fn cache_settings(mut self, name: impl Into<String>, settings: CacheSettings) -> Self {
        let earlier = self.cache_settings.entry(name.into()).or_default();
        *earlier = settings.or(std::mem::take(earlier));
        self
    }

    /// Sets the caches that [metrics](crate::cache::metrics) name. All others are `other` there.
    pub fn caches_in_metrics(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.caches_in_metrics = names.into_iter().map(Into::into).collect();
        self
    }

    /// Sets whether programs and HTTP handlers are loaded even if they import what this host does not have. They trap if they call it. By
    /// default they are refused.
    pub fn trap_unknown_imports(mut self, traps: bool) -> Self {
        self.unknown_imports = if traps { UnknownImports::Trap } else { UnknownImports::Refuse };
        self
    }

    /// Sets the function that adds the headers of the current trace, such as `traceparent`, to each HTTP request of a guest. It is
    /// called within the span `outgoing_request`, and must not block. By default, requests have only the headers of their guest.
    #[cfg(feature = "http")]
    pub fn trace_headers(mut self, add: impl Fn(&mut http::HeaderMap) + Send + Sync + 'static) -> Self {
        self.trace_headers = Some(super::http::TraceHeaders::new(add));
        self
    }

    /// Puts a tower layer around the HTTP requests of all guests. It can add a credential that the guest never sees, refuse a
    /// request, or answer it. Each request has its [`Caller`](super::Caller) among its extensions.
    ///
    /// The layer gets only requests to hosts that the guest's policy allows, and no TRACE or CONNECT. The guest's limits, time-outs and
    /// deadline still apply. An [`OutgoingError`](super::OutgoingError) reaches the guest, and the text of any other error does not.
    /// A refusal stops only a guest that has no [sockets](Self::allow_sockets).
    ///
    /// ```
    /// use bellwether::runtime::{Caller, OutgoingBody, Runtime};
    ///
    /// let name_tenant = tower::util::MapRequestLayer::new(|mut request: http::Request<OutgoingBody>| {
    ///     if let Some(tenant) = request.extensions().get::<Caller>().and_then(|caller| caller.tenant().parse().ok()) {
    ///         request.headers_mut().insert("x-tenant", tenant);
    ///     }
    ///     request
    /// });
    /// let builder = Runtime::builder().outgoing_http_layer(name_tenant);
    /// ```
    #[cfg(feature = "http")]
    pub fn outgoing_http_layer<L, B>(mut self, layer: L) -> Self
    where
        L: tower_layer::Layer<super::OutgoingHttp, Service: Clone + Send + Sync + 'static>,
        L::Service: tower_service::Service<
                http::Request<super::OutgoingBody>,
                Response = http::Response<B>,
                Error: Into<Box<dyn std::error::Error + Send + Sync>>,
                Future: Send,
            >,
        B: http_body::Body<Data = bytes::Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
    {
        self.outgoing_http_layer = Some(super::http::PlatformLayer::new(layer.layer(super::OutgoingHttp)));
        self
    }

    /// The limits of the compiler so far, such as those of a configuration.
    #[must_use]
    pub fn get_compile_limits(&self) -> &CompileLimits {
        &self.compile_limits
    }

    /// The registries so far, such as those of a configuration.
    #[must_use]
    pub fn get_registries(&self) -> &Registries {
        &self.registries
    }

    /// [`Runtime::fetch`] with these settings. It needs no store.
    ///
    /// # Errors
    /// As [`Runtime::fetch`].
    pub async fn fetch(&self, source: impl Into<ComponentSource>) -> Result<FetchedComponent, Error> {
        self.loader().fetch(&OwnTurns::default(), source.into()).await
    }

    /// [Fetches](Runtime::fetch) the components of all stages now, so that [`RuntimeBuilder::stages`] has their bytes.
    ///
    /// # Errors
    /// As [`Runtime::fetch`].
    pub async fn fetch_stages(mut self) -> Result<Self, Error> {
        let (loader, turns) = (self.loader(), OwnTurns::default());
        for stage in &mut self.stages {
            stage.source = loader.fetch(&turns, stage.source.clone()).await?.into();
        }
        Ok(self)
    }

    fn loader(&self) -> Loader {
        Loader::new(&self.registries, &self.code_cache, &self.compile_limits)
    }

    /// The registered components, with their names and limits. [`RuntimeBuilder::fetch_stages`] checks their pins.
    pub fn stages(&self) -> impl Iterator<Item = (&str, &Wasm, &StageLimits)> {
        self.stages.iter().map(|stage| (stage.name.as_str(), &stage.source.wasm, &stage.options.limits))
    }

    /// The settings `encryption` that a configuration has given to caches.
    pub(crate) fn keyrings(&self) -> impl Iterator<Item = &Option<Keyring>> {
        self.cache_settings.values().chain([&self.configured_caches]).filter_map(|settings| settings.encryption.as_ref())
    }

    /// The size of the largest value that the settings of any cache allow.
    fn largest_value(&self) -> usize {
        let of_all = self.cache_defaults.limits.or(self.configured_caches.limits).unwrap_or_default();
        let own = self.cache_settings.values().filter_map(|settings| settings.limits);
        own.map(|limits| limits.value_bytes).fold(of_all.value_bytes, usize::max)
    }

    /// Opens the store and loads the stages.
    ///
    /// # Errors
    /// [`crate::error::Unavailable`] when the store cannot be reached; [`crate::error::Invalid`] for an address, a prefix, a stage, a
    /// lock class or a setting that cannot be used.
    pub async fn build(self) -> Result<Runtime, Error> {
        let prefix = Prefix::new(&self.prefix)?;
        let loader = self.loader();
        let loaded_stages = LoadedStages::new(self.code_cache.clone(), self.compile_limits.clone(), self.largest_value());
        let (stages, defaults) = loaded_stages.load(&loader, self.native_stages, self.stages).await?;
        let with_stages = defaults
            .into_iter()
            .fold(self.configured_caches, |settings, (kind, name)| settings.stage(kind, StageChoice::Named(name)));
        let places =
            self.pooled_instances.unwrap_or(if self.reserve_instances > 0 { self.reserve_instances } else { POOLED_INSTANCES });
        let pools = PoolSizes { places, interpreter_bytes: self.interpreter_pool };
        let code = Code::new(
            Target::guest(self.guest_stack, self.compile_limits.proposals())?,
            &self.code_cache,
            self.compile_limits,
            pools,
            self.unknown_imports,
        )?;
        let store = match self.opened_store {
            None => self.store.open().await?,
            Some(store) => store,
        };
        let lock_store = match self.lock_store {
            None => Arc::clone(&store),
            Some(StoreChoice::Address(address)) => StoreBuilder::new(address).open().await?,
            Some(StoreChoice::Builder(builder)) => builder.open().await?,
            Some(StoreChoice::Opened(store)) => store,
        };
        let mut locks =
            Locks::new(Arc::clone(&lock_store)).with_prefix(prefix.clone()).with_quorum(self.quorum).with_holder(self.holder);
        for (name, class) in self.lock_classes {
            locks = locks.with_class(&name, class)?;
        }
        let mut caches = Caches::new(Arc::clone(&store))
            .with_prefix(prefix.clone())
            .with_stages(stages)
            .with_near_limits(self.near_limits)
            .with_names_in_metrics(self.caches_in_metrics)
            .with_defaults(self.cache_defaults.or(with_stages))?;
        for (name, settings) in self.cache_settings {
            caches = caches.with_settings(&name, settings)?;
        }
        caches.check_own_policies()?;
        let foreign_keys = caches.foreign_keys();
        super::metrics::describe();
        let ending_guests = TaskTracker::new();
        // A closed tracker still accepts tasks. It only means that `wait` returns when there are none.
        ending_guests.close();
        Ok(Runtime {
            inner: Arc::new(Inner {
                store,
                lock_store,
                locks: locks.apart_from(&foreign_keys),
                caches: caches.into(),
                stages: loaded_stages,
                prefix,
                code,
                slots: super::call::capacity::Slots::new(self.reserve_instances),
                loader,
                #[cfg(feature = "http")]
                http: Arc::new(super::http::HttpClient::new(self.proxies_from_env, self.trace_headers, self.outgoing_http_layer)),
                allows_sockets: self.allow_sockets,
                tenants: super::tenant::Registry::new(self.tenants_in_metrics, foreign_keys),
                ending_guests,
                observers: std::sync::OnceLock::new(),
            }),
        })
    }
}
