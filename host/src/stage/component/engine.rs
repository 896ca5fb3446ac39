//! Compiles and loads stages, on an engine that all stages of a program share.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use super::code::Code;
use super::instance::Blueprint;
use super::kept::Kept;
use super::threads::Threads;
use super::{LoadedSettings, StageComponent, StageLimits, StageSettings, accepted};
use crate::account::Account;
use crate::clock::MAX_TIME;
use crate::component_info::{ComponentDigest, ComponentInfo};
use crate::engine::budget::BUDGET;
use crate::engine::{
    CodeCache, CompileLimits, CompiledComponent, EpochTicker, MemoryPool, OpenCodeCache, PartCompiler, SharedCode, Target,
    compile_within,
};
use crate::error::{Error, Invalid, StageFault};
use crate::util::lock;

/// The number of copy-on-write images from which the stages of tenants get none, because each takes a file descriptor. Their data is
/// copied into each instance instead.
const MAX_IMAGES: usize = 128;

/// The settings of a [`StageEngine`].
#[derive(Debug, Clone, PartialEq, Eq, educe::Educe)]
#[educe(Default)]
pub struct StageEngineOptions {
    /// Where compiled code is kept between starts. In the user's cache directory by default.
    pub code_cache: CodeCache,
    /// The number of instances, of all [fresh](StageLimits::fresh) stages together, for which address space is reserved. They start
    /// several times as fast as further ones. Each reservation takes some 8 GiB of addresses, and keeps up to 1 MiB of memory
    /// after its use. 256 by default, 0 for none.
    #[educe(Default = 256)]
    pub reserved: u32,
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
        let compile_limits = CompileLimits::default();
        let target = Target::Stage { has_images: true, proposals: compile_limits.proposals() };
        let compiler = PartCompiler::new(target, cache.clone())?;
        let ticker = EpochTicker::start("bellwether-epoch", vec![compiler.engine().clone()])
            .map_err(|error| target.unusable(format!("no thread could be started: {error}")))?;
        let shared = Arc::new(Shared {
            compilers: Mutex::new(vec![compiler]),
            cache,
            pooling: OnceLock::new(),
            code: SharedCode::default(),
            pooled_code: SharedCode::default(),
            images: Arc::default(),
            kept: Arc::default(),
            threads: Threads::new(),
            ticker,
            options: options.clone(),
        });
        BUDGET.add_spare(&shared.kept);
        Ok(Self { shared, compile_limits })
    }

    /// Sets the limits of the compiler for each component that is loaded from now on. They do not apply to one whose code a clone
    /// of this engine has in use.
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
        let code = shared.code.get_or_compile(wasm, |digest| {
            let unusable = |why| Error::from(Invalid::Component { name: name.to_owned(), why });
            ComponentInfo::parse(wasm).and_then(|info| accepted::refusal(&info).map_or(Ok(()), Err)).map_err(unusable)?;
            let compiler = &shared.compiler(self.target(owner.is_none() || shared.images.load(Relaxed) < MAX_IMAGES))?;
            let component = compile_within(&self.compile_limits, name, wasm, digest, compiler, owner.map(|owner| owner.number))?;
            Code::link(component, digest, &shared.images).map_err(unusable)
        })?;
        let pooled = self.wants_slots(&code, limits).then(|| self.pooled_code(name, &code)).flatten();
        Ok(StageCode { code, pooled })
    }

    /// The result of [`StageEngine::code_for`], if that has nothing to compile.
    pub(crate) fn code_in_use(&self, digest: ComponentDigest, limits: &StageLimits) -> Option<StageCode> {
        let code = self.shared.code.get(digest)?;
        let pooled = if self.wants_slots(&code, limits) { Some(self.shared.pooled_code.get(digest)?) } else { None };
        Some(StageCode { code, pooled })
    }

    fn target(&self, has_images: bool) -> Target {
        Target::Stage { has_images, proposals: self.compile_limits.proposals() }
    }

    fn wants_slots(&self, code: &Code, limits: &StageLimits) -> bool {
        limits.fresh
            && MemoryPool::allows(limits.memory, limits.table as u64)
            && code.has_images()
            && !matches!(self.shared.pooling.get(), Some(None))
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
            StageFault::NoRoom(why) => why.into(),
            StageFault::Start(why) => unusable(format!("does not start: {why}")),
            fault => unusable(format!("does not start: {fault}")),
        })?;
        Ok(StageComponent::new(blueprint, wasm, owner))
    }

    /// The code for reserved slots, if there are any and the component fits them.
    fn pooled_code(&self, name: &str, code: &Code) -> Option<Arc<Code>> {
        let Shared { options, ticker, pooling, pooled_code, images, .. } = &*self.shared;
        let reserve = || MemoryPool::reserve(self.target(true), options.reserved).inspect(|pool| ticker.add(pool.engine()));
        let pool = pooling.get_or_init(reserve).as_ref()?;
        let copy = pooled_code.get_or_make(code.digest, || Code::link(pool.copy(&code.component)?, code.digest, images));
        copy.inspect_err(|why| tracing::debug!(stage = name, "a stage starts on demand: {why}")).ok()
    }
}

/// All code that a stage needs.
pub(crate) struct StageCode {
    code: Arc<Code>,
    /// The same for reserved slots.
    pooled: Option<Arc<Code>>,
}

impl StageCode {
    pub(crate) fn component(&self) -> &CompiledComponent {
        &self.code.component
    }
}

/// The state that all stages of an engine share.
#[derive(Debug)]
pub(super) struct Shared {
    /// One for each target that was needed.
    compilers: Mutex<Vec<PartCompiler>>,
    cache: Option<OpenCodeCache>,
    /// Has the reserved slots, from the first fresh stage on. Other stages would fill them with idle instances.
    pub(super) pooling: OnceLock<Option<Arc<MemoryPool>>>,
    code: SharedCode<Code>,
    pooled_code: SharedCode<Code>,
    images: Arc<AtomicUsize>,
    pub(super) kept: Arc<Kept>,
    pub(super) threads: Threads,
    pub(super) ticker: EpochTicker,
    options: StageEngineOptions,
}

impl Shared {
    fn compiler(&self, target: Target) -> Result<PartCompiler, Error> {
        let mut compilers = lock(&self.compilers);
        if let Some(compiler) = compilers.iter().find(|compiler| compiler.target == target) {
            return Ok(compiler.clone());
        }
        let compiler = PartCompiler::new(target, self.cache.clone())?;
        self.ticker.add(compiler.engine());
        compilers.push(compiler.clone());
        Ok(compiler)
    }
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
