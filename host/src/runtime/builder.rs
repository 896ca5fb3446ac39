//! Configures and opens a runtime.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio_util::task::TaskTracker;

use super::code::{Code, Wasm};
use super::limits::GuestLimits;
use super::policy::DefaultPolicy;
use super::stages::{LoadedStages, Stage, StageOptions};
use super::unknown_imports::UnknownImports;
use super::{CodeCache, CompileLimits, GuestPolicy, Inner, Runtime, StageLimits};
use crate::cache::{CacheOptions, CachePolicy, Caches, EnvelopeChoice, ForeignLayout, Pins, Resilience, StageChoice};
use crate::error::{Error, StageKind};
use crate::guest::Grant;
use crate::lock::{LockClass, Locks, Quorum};
use crate::names::{Holder, Prefix};
use crate::stage::Stages;
use crate::store::{Store, StoreBuilder, StoreOptions};

/// The settings of a [`Runtime`]. [`RuntimeBuilder::build`] checks all of them.
///
/// The setters can be called in any order: none of them undoes another. One that is called again replaces what it set before.
#[derive(Debug)]
#[must_use = "a builder does nothing until it is built"]
pub struct RuntimeBuilder {
    store: StoreBuilder,
    /// Used in place of `store` if present.
    opened_store: Option<Arc<dyn Store>>,
    prefix: String,
    holder: Holder,
    native_stages: Stages,
    stages: Vec<Stage>,
    quorum: Quorum,
    lock_classes: Vec<(String, Arc<dyn LockClass>)>,
    policy: CachePolicy,
    /// Apart from the policy, so that `cache_policy` does not undo them.
    cache_defaults: CacheDefaults,
    own_cache_policies: Vec<(String, CacheOptions, Pins)>,
    cache_version: String,
    own_cache_versions: Vec<(String, String)>,
    cache_layouts: BTreeMap<String, ForeignLayout>,
    resilience: Resilience,
    defaults: DefaultPolicy,
    code_cache: CodeCache,
    compile_limits: CompileLimits,
    reserved_instances: u32,
    unknown_imports: UnknownImports,
    #[cfg(feature = "http")]
    uses_proxies: bool,
    tenants_in_metrics: usize,
}

/// Parts of the policy's defaults that were set one by one.
#[derive(Debug, Default)]
struct CacheDefaults {
    identity: Option<StageChoice>,
    serializer: Option<StageChoice>,
    compressor: Option<StageChoice>,
    envelope: Option<EnvelopeChoice>,
}

impl CacheDefaults {
    fn stage(&mut self, kind: StageKind) -> &mut Option<StageChoice> {
        match kind {
            StageKind::Identity => &mut self.identity,
            StageKind::Serializer => &mut self.serializer,
            StageKind::Compressor => &mut self.compressor,
        }
    }

    /// The policy with these parts in place of its own.
    fn apply(self, mut policy: CachePolicy) -> CachePolicy {
        let defaults = &mut policy.defaults;
        defaults.envelope = self.envelope.unwrap_or(defaults.envelope);
        let stages = [
            (&mut defaults.identity, self.identity),
            (&mut defaults.serializer, self.serializer),
            (&mut defaults.compressor, self.compressor),
        ];
        for (default, set) in stages {
            if let Some(set) = set {
                *default = set;
            }
        }
        policy
    }
}

impl Default for RuntimeBuilder {
    fn default() -> Self {
        Self {
            store: StoreBuilder::new("memory:"),
            opened_store: None,
            prefix: String::new(),
            holder: Holder::default(),
            native_stages: Stages::builtin(),
            stages: Vec::new(),
            quorum: Quorum::default(),
            lock_classes: Vec::new(),
            policy: CachePolicy::default(),
            cache_defaults: CacheDefaults::default(),
            own_cache_policies: Vec::new(),
            cache_version: String::new(),
            own_cache_versions: Vec::new(),
            cache_layouts: BTreeMap::new(),
            resilience: Resilience::default(),
            defaults: DefaultPolicy::default(),
            code_cache: CodeCache::default(),
            compile_limits: CompileLimits::default(),
            reserved_instances: 0,
            unknown_imports: UnknownImports::Refuse,
            #[cfg(feature = "http")]
            uses_proxies: false,
            tenants_in_metrics: 0,
        }
    }
}

impl RuntimeBuilder {
    /// Sets the address of the store, in the form that [`store::open`](crate::store::open) accepts. `memory:` by default. It takes
    /// the place of [`RuntimeBuilder::opened_store`]: of the two, the last call counts.
    pub fn store(mut self, address: impl Into<String>) -> Self {
        self.store = self.store.at(address);
        self.opened_store = None;
        self
    }

    /// The address of the store as set so far, including any password.
    #[must_use]
    pub fn store_url(&self) -> &str {
        match &self.opened_store {
            None => self.store.url(),
            Some(store) => store.address(),
        }
    }

    /// Uses a store that is already open, in place of an address.
    pub fn opened_store(mut self, store: Arc<dyn Store>) -> Self {
        self.opened_store = Some(store);
        self
    }

    /// Sets the timeouts of the store that is opened by its address.
    pub fn store_options(mut self, options: StoreOptions) -> Self {
        self.store = self.store.options(options);
        self
    }

    /// Sets whether the runtime is built even if its store cannot be reached yet: see [`StoreBuilder::lazy`].
    pub fn lazy_store(mut self, lazy: bool) -> Self {
        self.store = self.store.lazy(lazy);
        self
    }

    /// Changes how the store is opened, with any setter of [`StoreBuilder`].
    ///
    /// ```
    /// use bellwether::Runtime;
    /// use bellwether::store::address::CredentialsProvider;
    ///
    /// let password = CredentialsProvider::password_file("/run/secrets/redis");
    /// let runtime = Runtime::builder().store("rediss://cache").open_store_by(|store| store.credentials(password));
    /// ```
    pub fn open_store_by(mut self, change: impl FnOnce(StoreBuilder) -> StoreBuilder) -> Self {
        self.store = change(self.store);
        self
    }

    /// Sets the prefix of all lock and cache names in the store. Empty by default. Where tenants share a store, no tenant's prefix may
    /// be the start of another's: see [`crate::names`].
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets the name that lock inspection shows for the holder of this runtime's locks. By default `<hostname>:<pid>`.
    pub fn holder(mut self, holder: Holder) -> Self {
        self.holder = holder;
        self
    }

    /// Registers a component under this name for each type of stage that it exports. `wasm` is a path or bytes.
    pub fn stage(self, name: impl Into<String>, wasm: impl Into<Wasm>) -> Self {
        self.stage_with(name, wasm, StageOptions::default())
    }

    /// Registers a component as [`RuntimeBuilder::stage`] does, with options. [`RuntimeBuilder::default_stage`] takes precedence
    /// over [`StageOptions::by_default`], whichever is called first.
    pub fn stage_with(mut self, name: impl Into<String>, wasm: impl Into<Wasm>, options: StageOptions) -> Self {
        self.stages.push(Stage { name: name.into(), wasm: wasm.into(), options });
        self
    }

    /// Registers a component as [`RuntimeBuilder::stage`] does, with its own limits.
    pub fn stage_with_limits(self, name: impl Into<String>, wasm: impl Into<Wasm>, limits: StageLimits) -> Self {
        self.stage_with(name, wasm, StageOptions::default().limits(limits))
    }

    /// Sets whether all guests use the same instances of the stage that was registered last: see
    /// [`StageComponent::shared`](crate::stage::component::StageComponent::shared).
    pub fn shared_stage(mut self, shared: bool) -> Self {
        if let Some(stage) = self.stages.last_mut() {
            stage.options.shared = shared;
        }
        self
    }

    /// Names the format of the stage that was registered last: see
    /// [`StageComponent::format`](crate::stage::component::StageComponent::format).
    pub fn stage_format(mut self, name: impl Into<String>) -> Self {
        if let Some(stage) = self.stages.last_mut() {
            stage.options.format = Some(name.into());
        }
        self
    }

    /// Sets the stages written in Rust, which are available besides the components. [`Stages::builtin`] by default.
    pub fn native_stages(mut self, stages: Stages) -> Self {
        self.native_stages = stages;
        self
    }

    /// Sets how many replicas have to hold a quorum lock. A majority by default.
    pub fn quorum(mut self, quorum: Quorum) -> Self {
        self.quorum = quorum;
        self
    }

    /// Registers a lock class under this name, for [`LockHandle::class`](crate::lock::LockHandle::class) and for guests whose grant includes it.
    pub fn lock_class(mut self, name: impl Into<String>, class: Arc<dyn LockClass>) -> Self {
        self.lock_classes.push((name.into(), class));
        self
    }

    /// Sets the default options of caches, and which of them guests cannot change. [`RuntimeBuilder::default_stage`] and
    /// [`RuntimeBuilder::default_envelope`] take precedence over the defaults in it, whichever is called first.
    pub fn cache_policy(mut self, policy: CachePolicy) -> Self {
        self.policy = policy;
        self
    }

    /// Gives the cache with this name options and pins of its own: see [`Caches::with_policy_of`].
    pub fn cache_policy_of(mut self, name: impl Into<String>, defaults: CacheOptions, pins: Pins) -> Self {
        self.own_cache_policies.push((name.into(), defaults, pins));
        self
    }

    /// Sets the version of caches that have none of their own: see [`Caches::with_version`].
    pub fn cache_version(mut self, version: impl Into<String>) -> Self {
        self.cache_version = version.into();
        self
    }

    /// Sets the version of the cache with this name: see [`Caches::with_version_of`].
    pub fn cache_version_of(mut self, name: impl Into<String>, version: impl Into<String>) -> Self {
        self.own_cache_versions.push((name.into(), version.into()));
        self
    }

    /// Gives the cache with this name another program's layout, and keeps locks apart from its keys: see [`Caches::with_layout_of`].
    pub fn cache_layout_of(mut self, name: impl Into<String>, layout: ForeignLayout) -> Self {
        self.cache_layouts.insert(name.into(), layout);
        self
    }

    /// Sets what caches do while the store cannot be reached. It applies to the caches of guests too.
    pub fn cache_resilience(mut self, resilience: Resilience) -> Self {
        self.resilience = resilience;
        self
    }

    /// Sets the stage of one type for caches that do not choose one by name.
    pub fn default_stage(mut self, kind: StageKind, stage: StageChoice) -> Self {
        *self.cache_defaults.stage(kind) = Some(stage);
        self
    }

    /// Sets the envelope around the entries of caches that do not choose one.
    pub fn default_envelope(mut self, envelope: EnvelopeChoice) -> Self {
        self.cache_defaults.envelope = Some(envelope);
        self
    }

    /// Sets the policy of guests that have none of their own. [`RuntimeBuilder::grant`] and [`RuntimeBuilder::guest_limits`] take precedence
    /// over those in it, whichever is called first.
    pub fn guest_policy(mut self, policy: GuestPolicy) -> Self {
        self.defaults.policy = policy;
        self
    }

    /// Sets what guests may do, unless a run has its own grant. Nothing by default.
    pub fn grant(mut self, grant: Grant) -> Self {
        self.defaults.grant = Some(grant);
        self
    }

    /// Sets how much guests may use, unless a run has its own limits.
    pub fn guest_limits(mut self, limits: GuestLimits) -> Self {
        self.defaults.limits = Some(limits);
        self
    }

    /// Sets where compiled code is kept between starts. In the user's cache directory by default.
    /// [`RuntimeBuilder::compile_limits`] sets how much is kept.
    pub fn code_cache(mut self, code_cache: CodeCache) -> Self {
        self.code_cache = code_cache;
        self
    }

    /// Reserves address space for this many guests at once, so that each starts faster. By default none is reserved. Further guests then fail to
    /// start, and a table can have at most 1,000,000 elements, whatever the limits say. A place that a guest has left keeps up to 1 MiB of memory
    /// for the next one. If the system does not have the address space, nothing is reserved, and none of this applies.
    pub fn reserve_instances(mut self, instances: u32) -> Self {
        self.reserved_instances = instances;
        self
    }

    /// Sets whether programs and HTTP handlers are loaded even if they import what this host does not have. They trap if they call it. By
    /// default they are refused.
    pub fn trap_unknown_imports(mut self, traps: bool) -> Self {
        self.unknown_imports = if traps { UnknownImports::Trap } else { UnknownImports::Refuse };
        self
    }

    /// Sets whether the HTTP requests of guests use the proxies that `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` name. By
    /// default they do not. A guest's policy has to allow the host of a request, and need not allow the proxy.
    #[cfg(feature = "http")]
    pub fn proxies_from_env(mut self, uses_proxies: bool) -> Self {
        self.uses_proxies = uses_proxies;
        self
    }

    /// Reports the usage of tenants as metrics with the label `tenant`. The first `max` ids get a label of their own, and all
    /// later ones share `other`. With 0, the default, there are no such metrics.
    pub fn tenants_in_metrics(mut self, max: usize) -> Self {
        self.tenants_in_metrics = max;
        self
    }

    /// Sets the limits of the compiler for each guest and stage. Call [`super::compiler_process`] first in `main`, so that they hold.
    pub fn compile_limits(mut self, limits: CompileLimits) -> Self {
        self.compile_limits = limits;
        self
    }

    /// The registered components, with their names and limits.
    pub fn stages(&self) -> impl Iterator<Item = (&str, &Wasm, &StageLimits)> {
        self.stages.iter().map(|stage| (stage.name.as_str(), &stage.wasm, &stage.options.limits))
    }

    pub(super) fn compiler_settings(&self) -> (&CodeCache, &CompileLimits, UnknownImports) {
        (&self.code_cache, &self.compile_limits, self.unknown_imports)
    }

    /// Opens the store and loads the stages.
    ///
    /// # Errors
    /// [`crate::error::Unavailable`] when the store cannot be reached; [`crate::error::Invalid`] for an address, a prefix, a stage, a
    /// lock class or a setting that cannot be used.
    pub async fn build(mut self) -> Result<Runtime, Error> {
        let prefix = Prefix::new(&self.prefix)?;
        let loaded_stages = LoadedStages::new(self.code_cache.clone(), self.compile_limits.clone());
        let (stages, defaults) = loaded_stages.load(self.native_stages, self.stages).await?;
        for (kind, name) in defaults {
            self.cache_defaults.stage(kind).get_or_insert(StageChoice::Named(name));
        }
        let code = Code::new(&self.code_cache, self.compile_limits, self.reserved_instances, self.unknown_imports)?;
        let store = match self.opened_store {
            None => self.store.open().await?,
            Some(store) => store,
        };
        let mut locks =
            Locks::new(Arc::clone(&store)).with_prefix(prefix.clone()).with_quorum(self.quorum).with_holder(self.holder);
        for (name, class) in self.lock_classes {
            locks = locks.with_class(&name, class)?;
        }
        let mut caches = Caches::new(Arc::clone(&store))
            .with_prefix(prefix.clone())
            .with_stages(stages)
            .with_policy(self.cache_defaults.apply(self.policy))
            .with_version(&self.cache_version)
            .with_resilience(self.resilience);
        for (name, version) in self.own_cache_versions {
            caches = caches.with_version_of(&name, &version);
        }
        for (name, defaults, pins) in self.own_cache_policies {
            caches = caches.with_policy_of(&name, defaults, pins);
        }
        for (name, layout) in self.cache_layouts {
            caches = caches.with_layout_of(&name, layout)?;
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
                locks: locks.apart_from(&foreign_keys),
                caches,
                stages: loaded_stages,
                prefix,
                code,
                #[cfg(feature = "http")]
                http: Arc::new(super::http::HttpClient::new(self.uses_proxies)),
                defaults: self.defaults.build(),
                tenants: super::tenant::Registry::new(self.tenants_in_metrics, foreign_keys),
                ending_guests,
            }),
        })
    }
}

/// Runs compilation, which takes long, on a thread where it does not block other tasks.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Result<T, Error> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(failed) => match failed.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The tokio runtime is shutting down, and this future ends with it.
            Err(_) => std::future::pending().await,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_defaults_do_not_depend_on_the_order_of_calls() {
        let policy = || CachePolicy {
            defaults: CacheOptions { serializer: "json".into(), compressor: "zlib".into(), ..CacheOptions::default() },
            ..CachePolicy::default()
        };
        let parts = |builder: RuntimeBuilder| {
            builder.default_stage(StageKind::Compressor, StageChoice::None).default_envelope(EnvelopeChoice::None)
        };
        let before = parts(Runtime::builder()).cache_policy(policy());
        let after = parts(Runtime::builder().cache_policy(policy()));
        for builder in [before, after] {
            let defaults = builder.cache_defaults.apply(builder.policy).defaults;
            assert_eq!((defaults.serializer, defaults.compressor), ("json".into(), StageChoice::None));
            assert_eq!(defaults.envelope, EnvelopeChoice::None);
        }
    }
}
