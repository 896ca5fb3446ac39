//! The code of guests, and the engine that compiles and runs it.

use std::process::ExitCode;
use std::sync::Arc;

use wasmtime::component::{InstancePre, Linker};
use wasmtime::{Config, Enabled, Engine, PoolingAllocationConfig};

use super::platform_imports::has_platform_resources;
use super::slots::Slots;
use super::source::Wasm;
use super::state::Host;
use super::unknown_imports::{UnknownImports, define_as_traps};
use super::{accepted, check, wasi_config, wasi_logging};
use crate::component_info::{ComponentDigest, ComponentInfo};
use crate::engine::{
    CodeCache, CompileLimits, CompiledComponent, EpochTicker, Footprint, OpenCodeCache, PartCompiler, SharedCode, Target,
    compile_within,
};
use crate::error::{Error, Invalid};
use crate::stage::component::on_demand;

/// The engine of guests, and the imports that they can use.
pub(super) struct Code {
    cache: Option<OpenCodeCache>,
    compile_limits: CompileLimits,
    compiler: PartCompiler,
    linker: Arc<Linker<Host>>,
    /// The same without the interfaces that a platform may define itself.
    base_linker: Linker<Host>,
    pub(super) unknown_imports: UnknownImports,
    shared: SharedCode<GuestCode>,
    pub(super) ticker: Arc<EpochTicker>,
    pub(super) slots: Slots,
}

/// What all loads of the same bytes share, and their instances.
pub(super) struct GuestCode {
    pub(super) component: CompiledComponent,
    pub(super) footprint: Footprint,
    pub(super) has_platform_resources: bool,
    digest: ComponentDigest,
}

/// A component that was found to have the exports `E`.
pub(super) struct Build<E> {
    pub(super) exports: E,
    /// Later loads of the same bytes find the code for as long as this lives.
    code: Arc<GuestCode>,
}

impl<E> Build<E> {
    pub(super) fn code(&self) -> &Arc<GuestCode> {
        &self.code
    }

    pub(super) fn digest(&self) -> ComponentDigest {
        self.code.digest
    }
}

impl Code {
    /// With address space for `reserved` instances, if it is not 0 and the system has it.
    pub(super) fn new(
        code_cache: &CodeCache,
        compile_limits: CompileLimits,
        reserved: u32,
        unknown_imports: UnknownImports,
    ) -> Result<Self, Error> {
        let cannot = |why: String| Error::from(Invalid::Config { what: "the engine for guests".to_owned(), why });
        let cache = code_cache.open()?;
        let (engine, reserved) = engine(cache.as_ref(), reserved)?;
        let base_linker = linker(&engine).map_err(|why| cannot(format!("{why:#}")))?;
        let linker = completed(base_linker.clone());
        let ticker = EpochTicker::start("bellwether-guests", vec![engine.clone()])
            .map(Arc::new)
            .map_err(|why| cannot(format!("no thread could be started: {why}")))?;
        let (compiler, shared, slots) = (PartCompiler::new(engine), SharedCode::default(), Slots::new(reserved));
        Ok(Self { cache, compile_limits, compiler, linker, base_linker, unknown_imports, shared, ticker, slots })
    }

    pub(super) fn engine(&self) -> &Engine {
        self.compiler.engine()
    }

    /// What every guest can import.
    pub(super) fn linker(&self) -> &Arc<Linker<Host>> {
        &self.linker
    }

    /// The same with the imports of a platform.
    pub(super) fn linker_with(
        &self,
        add: impl FnOnce(&mut Linker<Host>) -> wasmtime::Result<()>,
    ) -> wasmtime::Result<Arc<Linker<Host>>> {
        let mut linker = self.base_linker.clone();
        add(&mut linker)?;
        linker.allow_shadowing(false);
        Ok(completed(linker))
    }

    /// Links a program or an HTTP handler. `imports` is the linker of a platform that adds its own. An error says which import is
    /// missing, and what to do.
    pub(super) fn link(
        &self,
        component: &CompiledComponent,
        imports: Option<&Linker<Host>>,
    ) -> Result<InstancePre<Host>, String> {
        let linker = imports.unwrap_or(&self.linker);
        if self.unknown_imports == UnknownImports::Refuse {
            return check::linked(component, linker);
        }
        let mut linker = linker.clone();
        define_as_traps(&mut linker, component).map_err(|why| format!("has imports that cannot be linked to traps: {why:#}"))?;
        check::linked(component, &linker)
    }

    /// How the check before compiling treats imports that this host does not have. Only linking shows what a platform has added.
    pub(super) fn unknown_imports_with(&self, imports: Option<&Linker<Host>>) -> UnknownImports {
        if imports.is_some() { UnknownImports::Trap } else { self.unknown_imports }
    }

    /// The number of components whose code was found in the code cache.
    pub(super) fn cache_hits(&self) -> usize {
        self.cache.as_ref().map_or(0, OpenCodeCache::hits)
    }

    pub(super) fn cache(&self) -> Option<&OpenCodeCache> {
        self.cache.as_ref()
    }

    /// The code of a component that is loaded in this process. It does not wait for a compilation.
    pub(super) fn in_use(&self, digest: ComponentDigest) -> Option<Arc<GuestCode>> {
        self.shared.get(digest)
    }

    /// Compiles a program and finds its entry point.
    pub(super) fn command(&self, wasm: &Wasm, imports: Option<&Linker<Host>>) -> Result<Arc<Build<check::Command>>, Error> {
        let wasm = Wasm::named(wasm.name(), wasm.read()?);
        let refusal = accepted::of_program(&ComponentInfo::read(wasm.clone())?, self.unknown_imports_with(imports));
        refusal.map_or(Ok(()), |why| Err(Invalid::Component { name: wasm.name(), why }))?;
        self.compile(&wasm, |component| check::command(component, self, imports))
    }

    /// Compiles a component, and checks it. The check's error says why it cannot be used, and what to do.
    pub(super) fn compile<E>(
        &self,
        wasm: &Wasm,
        check: impl FnOnce(&CompiledComponent) -> Result<E, String>,
    ) -> Result<Arc<Build<E>>, Error> {
        let (name, bytes) = (wasm.name(), wasm.read()?);
        let code = self.shared.get_or_compile(&bytes, |digest| self.compile_new(&name, &bytes, digest));
        let build = code.and_then(|code| Ok(Arc::new(Build { exports: check(&code.component)?, code })));
        build.map_err(|why| Invalid::Component { name, why }.into())
    }

    fn compile_new(&self, name: &str, bytes: &[u8], digest: ComponentDigest) -> Result<GuestCode, String> {
        ComponentInfo::parse(bytes)?.is_no_component().map_or(Ok(()), Err)?;
        let began = std::time::Instant::now();
        let component = compile_within(&self.compile_limits, name, bytes, Target::Guest, self.cache(), &self.compiler)?;
        tracing::debug!(guest = name, took = ?began.elapsed(), "compiled a guest, or found it in the code cache");
        let mut footprint = Footprint::read(bytes).map_err(|why| format!("cannot be read: {why}"))?;
        if let Some(needs) = component.needs().filter(|_| self.slots.are_reserved()) {
            // Each component instance can wait on a stack of its own.
            let places = footprint.handle_tables.max(needs.tables.into()).div_ceil(PER_SLOT.into());
            footprint.extra_places = places.max(needs.memories.into()).saturating_sub(1);
        }
        Ok(GuestCode { has_platform_resources: has_platform_resources(&component), component, footprint, digest })
    }
}

/// An engine, and the number of instances that it could reserve.
fn engine(code_cache: Option<&OpenCodeCache>, reserved: u32) -> Result<(Engine, u32), Error> {
    let mut config = Config::new();
    config.wasm_component_model_async(true).epoch_interruption(true).cache(code_cache.map(OpenCodeCache::for_engine));
    if reserved > 0 {
        // This does not change the compiled code.
        match Engine::new(config.clone().allocation_strategy(slots(reserved))) {
            Ok(engine) => return Ok((engine, reserved)),
            Err(why) => tracing::info!("no address space could be reserved, so guests start more slowly: {why:#}"),
        }
    }
    Engine::new(&config)
        .map(|engine| (engine, 0))
        .map_err(|why| Invalid::Config { what: "the engine for guests".to_owned(), why: format!("{why:#}") }.into())
}

/// Slots for this number of instances. Most components have one memory, a few tables, and some core instances that link them.
fn slots(instances: u32) -> PoolingAllocationConfig {
    let mut slots = PoolingAllocationConfig::new();
    slots
        .total_component_instances(instances)
        // These are only counted, and each guest has its own limit.
        .total_core_instances(u32::MAX)
        .total_memories(instances.saturating_add(instances / 4))
        .total_tables(instances.saturating_mul(PER_SLOT))
        .total_stacks(instances.saturating_mul(PER_SLOT))
        .table_elements(TABLE)
        // What a small guest has used is cleared, which takes less time than to return it to the system and get it again.
        .linear_memory_keep_resident(KEPT)
        .table_keep_resident(KEPT / 16)
        .async_stack_keep_resident(KEPT / 16)
        .pagemap_scan(Enabled::Auto)
        .max_unused_warm_slots(instances);
    slots
}

/// The tables of a slot, and its stacks.
const PER_SLOT: u32 = 4;

/// The most elements in a table of a guest with a reserved slot: the default of the limit `table`.
const TABLE: usize = 1_000_000;

/// How much memory a free slot keeps, in bytes.
const KEPT: usize = 1 << 20;

/// Lets new components be compiled by another process, in which the compiler has [limits](CompileLimits). Call this first in `main`, before any
/// thread starts: that process is this program again, and there the result is its exit code.
///
/// ```
/// use std::process::ExitCode;
///
/// fn main() -> ExitCode {
///     if let Some(done) = bellwether::runtime::compiler_process() {
///         return done;
///     }
///     // The program begins here.
///     ExitCode::SUCCESS
/// }
/// ```
///
/// Without it, components are compiled on a thread. If that takes too long, loading fails, but the thread goes on.
#[must_use]
pub fn compiler_process() -> Option<ExitCode> {
    crate::engine::compiler_process(|target, cache| match target {
        Target::Guest => engine(cache, 0).map(|(engine, _)| engine),
        Target::Stage { has_images } => on_demand(cache, has_images),
    })
}

/// Adds the interfaces that a platform may define itself, where it has not.
fn completed(mut linker: Linker<Host>) -> Arc<Linker<Host>> {
    // Each fails only if the linker has it already.
    for name in wasi_config::INTERFACES {
        let _ = wasi_config::add_to_linker(&mut linker, name);
    }
    for name in wasi_logging::INTERFACES {
        let _ = wasi_logging::add_to_linker(&mut linker, name);
    }
    Arc::new(linker)
}

/// A linker with all other interfaces of this host.
fn linker(engine: &Engine) -> wasmtime::Result<Linker<Host>> {
    let mut linker = Linker::new(engine);
    bellwether_wasi::add_to_linker(&mut linker)?;
    super::network::add_to_linker(&mut linker)?;
    #[cfg(feature = "http")]
    super::http::add_to_linker(&mut linker)?;
    crate::guest::add_to_linker(&mut linker)?;
    Ok(linker)
}
