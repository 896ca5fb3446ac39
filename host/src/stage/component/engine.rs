//! Compiles and loads stages, on an engine that all stages of a program share.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use wasmtime::{Config, Engine, InstanceAllocationStrategy, PoolingAllocationConfig};

use super::code::Code;
use super::instance::Blueprint;
use super::kept::Kept;
use super::threads::Threads;
use super::{LoadedSettings, StageComponent, StageLimits, StageSettings, accepted};
use crate::account::Account;
use crate::clock::MAX_TIME;
use crate::component_info::{ComponentDigest, ComponentInfo};
use crate::engine::{CodeCache, CompileLimits, EpochTicker, OpenCodeCache, PartCompiler, SharedCode, Target, compile_within};
use crate::error::{Error, Invalid, StageFault};

/// The most table elements in a reserved slot. Instances of a component with larger tables use no reserved slots.
const TABLE: usize = 20_000;

/// The number of copy-on-write images from which the stages of tenants get none, because each takes a file descriptor. Their data is
/// copied into each instance instead.
const MAX_IMAGES: usize = 128;

/// The settings of a [`StageEngine`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StageEngineOptions {
    /// Where compiled code is kept between starts. In the user's cache directory by default.
    pub code_cache: CodeCache,
    /// The number of instances, of all [fresh](StageLimits::fresh) stages together, for which address space is reserved. They start
    /// several times as fast as further ones. Each reservation takes some 4 GiB of addresses, and no memory. 256 by default, 0 for none.
    pub reserved: u32,
}

impl Default for StageEngineOptions {
    fn default() -> Self {
        Self { code_cache: CodeCache::default(), reserved: 256 }
    }
}

/// Loads stages. Cheap to clone. One engine is enough for a program.
#[derive(Debug, Clone)]
pub struct StageEngine {
    shared: Arc<Shared>,
    compile_limits: CompileLimits,
}

impl StageEngine {
    /// Creates an engine. If the address space for [`StageEngineOptions::reserved`] is not available, each instance gets its own when it
    /// starts.
    ///
    /// # Errors
    /// [`Invalid::Config`] if the code cache's directory cannot be used, or this machine cannot run WebAssembly.
    pub fn new(options: &StageEngineOptions) -> Result<Self, Error> {
        let cache = options.code_cache.open()?;
        let (mapping, copying) = (on_demand(cache.as_ref(), true)?, on_demand(cache.as_ref(), false)?);
        let ticker = EpochTicker::start("bellwether-epoch", vec![mapping.clone(), copying.clone()])
            .map_err(|error| unusable(&format!("no thread could be started: {error}")))?;
        let shared = Arc::new(Shared {
            mapping: PartCompiler::new(mapping),
            copying: PartCompiler::new(copying),
            pooling: OnceLock::new(),
            code: SharedCode::default(),
            pooled_code: SharedCode::default(),
            images: Arc::default(),
            kept: Arc::default(),
            threads: Threads::new(),
            ticker,
            cache,
            options: options.clone(),
        });
        Ok(Self { shared, compile_limits: CompileLimits::default() })
    }

    /// Sets the limits of the compiler for each component that is loaded from now on.
    #[must_use]
    pub fn with_compile_limits(mut self, limits: CompileLimits) -> Self {
        self.compile_limits = limits;
        self
    }

    /// Compiles a component, or takes its code from the code cache, and checks that it starts. `name` is its name in messages.
    /// Stages with equal bytes share their code, and so do equal interpreters in different stages.
    ///
    /// Compiling blocks the thread: 50 ms for a small Rust component, seconds for the first one that contains an interpreter.
    ///
    /// # Errors
    /// [`Invalid::Component`] if the bytes are not a component, or if it imports what stages cannot import, exports no stage, or does not
    /// start. [`Invalid::Config`] for limits under which no call can succeed.
    pub fn load(&self, name: &str, wasm: &[u8], limits: StageLimits) -> Result<StageComponent, Error> {
        self.load_with_settings(name, wasm, limits, &StageSettings::default())
    }

    /// [`StageEngine::load`] for a stage that has settings. Each instance prepares them when it starts, within the deadline.
    ///
    /// # Errors
    /// As [`StageEngine::load`]. [`Invalid::Component`] also for settings that cannot be read or are too large, and with the stage's own
    /// message for those that it refuses.
    pub fn load_with_settings(
        &self,
        name: &str,
        wasm: &[u8],
        limits: StageLimits,
        settings: &StageSettings,
    ) -> Result<StageComponent, Error> {
        let settings = settings.load().map_err(|why| Invalid::Component { name: name.to_owned(), why })?;
        self.start(None, name, wasm, self.code_for(None, name, wasm, &limits)?, limits, Some(settings))
    }

    /// The number of components whose code was found in the code cache since this engine was created.
    #[must_use]
    pub fn code_cache_hits(&self) -> usize {
        self.shared.cache.as_ref().map_or(0, OpenCodeCache::hits)
    }

    /// The first half of [`StageEngine::load`], for a stage that can belong to one tenant. It runs no code of the stage.
    pub(crate) fn code_for(
        &self,
        owner: Option<&Arc<Account>>,
        name: &str,
        wasm: &[u8],
        limits: &StageLimits,
    ) -> Result<StageCode, Error> {
        check(name, limits)?;
        owner.map_or(Ok(()), |owner| owner.check_processor_time())?;
        let shared = &self.shared;
        let compiler =
            if owner.is_none() || shared.images.load(Relaxed) < MAX_IMAGES { &shared.mapping } else { &shared.copying };
        let code = shared.code.get_or_compile(wasm, |digest| self.compile(compiler, name, wasm, digest));
        let code = code.map_err(|why| Invalid::Component { name: name.to_owned(), why })?;
        let pooled = self.wants_slots(&code, limits).then(|| self.pooled_code(name, wasm)).flatten();
        Ok(StageCode { code, pooled })
    }

    /// The result of [`StageEngine::code_for`], if that has nothing to compile.
    pub(crate) fn code_in_use(&self, digest: ComponentDigest, limits: &StageLimits) -> Option<StageCode> {
        let code = self.shared.code.get(digest)?;
        let pooled = if self.wants_slots(&code, limits) { Some(self.shared.pooled_code.get(digest)?) } else { None };
        Some(StageCode { code, pooled })
    }

    fn wants_slots(&self, code: &Code, limits: &StageLimits) -> bool {
        limits.fresh && code.has_images() && !matches!(self.shared.pooling.get(), Some(None))
    }

    /// The second half, which compiles nothing. Without `settings`, its instances are not configured, and must not be called.
    pub(crate) fn start(
        &self,
        owner: Option<&Arc<Account>>,
        name: &str,
        wasm: &[u8],
        StageCode { code, pooled }: StageCode,
        limits: StageLimits,
        settings: Option<LoadedSettings>,
    ) -> Result<StageComponent, Error> {
        let unusable = |why: String| Error::from(Invalid::Component { name: name.to_owned(), why });
        if let (None, Some((setting, _))) = (&code.exports.configure, settings.as_ref().and_then(|settings| settings.0.first())) {
            return Err(unusable(format!("takes no settings: leave out `{setting}`, or build it with the interface `settings`")));
        }
        let blueprint = Blueprint::new(name, code, pooled, limits, settings, &self.shared);
        let _measured = owner.and_then(|owner| owner.measure());
        blueprint.start(owner, false).map(drop).map_err(|fault| match fault {
            StageFault::Quota(quota) => quota.into(),
            StageFault::Closed(why) => why.into(),
            StageFault::Start(why) => unusable(format!("does not start: {why}")),
            fault => unusable(format!("does not start: {fault}")),
        })?;
        Ok(StageComponent::new(blueprint, wasm, owner))
    }

    /// The code for reserved slots, if there are any and the component fits them. The code cache has it by now, because the way
    /// in which instances are allocated does not change it.
    fn pooled_code(&self, name: &str, wasm: &[u8]) -> Option<Arc<Code>> {
        let Shared { cache, options, ticker, .. } = &*self.shared;
        let reserve =
            || pooling(&mut config(cache.as_ref()), options.reserved).inspect(|engine| ticker.add(engine)).map(PartCompiler::new);
        let compiler = self.shared.pooling.get_or_init(reserve).as_ref()?;
        let code = self.shared.pooled_code.get_or_compile(wasm, |digest| self.compile(compiler, name, wasm, digest));
        code.inspect_err(|why| tracing::debug!(stage = name, "a stage has no reserved address space, where it {why}")).ok()
    }

    fn compile(&self, compiler: &PartCompiler, name: &str, wasm: &[u8], digest: ComponentDigest) -> Result<Code, String> {
        accepted::refusal(&ComponentInfo::parse(wasm)?).map_or(Ok(()), Err)?;
        let target = Target::Stage { has_images: compiler.engine().get_memory_init_cow() };
        let component = compile_within(&self.compile_limits, name, wasm, target, self.shared.cache.as_ref(), compiler)?;
        Code::link(component, digest, &self.shared.images)
    }
}

/// All code that a stage needs.
pub(crate) struct StageCode {
    code: Arc<Code>,
    /// The same for reserved slots.
    pooled: Option<Arc<Code>>,
}

/// The state that all stages of an engine share.
#[derive(Debug)]
pub(super) struct Shared {
    /// Maps the data of a component into its instances.
    mapping: PartCompiler,
    /// Copies it: see [`MAX_IMAGES`].
    copying: PartCompiler,
    /// Has the reserved slots, from the first fresh stage on. Other stages would fill them with idle instances.
    pooling: OnceLock<Option<PartCompiler>>,
    code: SharedCode<Code>,
    pooled_code: SharedCode<Code>,
    images: Arc<AtomicUsize>,
    pub(super) kept: Arc<Kept>,
    pub(super) threads: Threads,
    pub(super) ticker: EpochTicker,
    cache: Option<OpenCodeCache>,
    options: StageEngineOptions,
}

fn unusable(why: &str) -> Error {
    Invalid::Config { what: "the stage engine".to_owned(), why: why.to_owned() }.into()
}

/// The common settings of all engines. Floating-point results are deterministic, so that an entry has the same name on all machines.
fn config(cache: Option<&OpenCodeCache>) -> Config {
    let mut config = Config::new();
    config
        .cache(cache.map(OpenCodeCache::for_engine))
        .concurrency_support(false)
        .epoch_interruption(true)
        .cranelift_nan_canonicalization(true)
        .relaxed_simd_deterministic(true);
    config
}

/// An engine whose instances get their address space when they start.
pub(crate) fn on_demand(cache: Option<&OpenCodeCache>, has_images: bool) -> Result<Engine, Error> {
    Engine::new(config(cache).memory_init_cow(has_images)).map_err(|error| unusable(&format!("{error:#}")))
}

/// The engine whose instances use reserved slots.
fn pooling(config: &mut Config, reserved: u32) -> Option<Engine> {
    if reserved == 0 {
        return None;
    }
    let mut slots = PoolingAllocationConfig::new();
    slots
        .total_memories(reserved)
        .total_tables(reserved)
        .total_component_instances(reserved)
        // This is only counted, not reserved. A component has one core instance for each module that it was linked from.
        .total_core_instances(reserved.saturating_mul(64))
        .total_stacks(1)
        .table_elements(TABLE)
        // Tables are small: clearing one is cheaper than a system call.
        .table_keep_resident(TABLE * size_of::<usize>())
        .max_unused_warm_slots(reserved);
    config.allocation_strategy(InstanceAllocationStrategy::Pooling(slots));
    Engine::new(config)
        .inspect_err(|error| {
            tracing::debug!("no address space could be reserved, so stages start more slowly: {error:#}");
        })
        .ok()
}

fn check(name: &str, limits: &StageLimits) -> Result<(), Invalid> {
    let of = |what: &str, why: &str| Invalid::Config { what: format!("the {what} of the stage {name:?}"), why: why.to_owned() };
    if limits.instances == 0 {
        return Err(of("instances", "it is 0, so no call could be made: allow at least 1"));
    }
    if limits.deadline < Duration::from_millis(1) {
        return Err(of("deadline", "it is under 1 ms, so no call could end in time: set at least 1 ms"));
    }
    if limits.deadline > MAX_TIME {
        return Err(of("deadline", "it is over 100 years: set a shorter one"));
    }
    Ok(())
}
