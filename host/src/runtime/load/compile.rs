//! Fills the code cache, for example while an image is built, so that programs which start later compile nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::check::Command;
use super::code::Code;
use super::pooled_code::PoolSizes;
use crate::component_info::{ComponentInfo, ComponentKind};
use crate::engine::{CompiledComponent, GUEST_STACK, Target};
use crate::error::{Error, Invalid};
use crate::runtime::{RuntimeBuilder, Wasm};
use crate::stage::component::{StageEngine, StageEngineOptions, StageLimits};

/// Compiles guests and stages for the code cache of a [`RuntimeBuilder`]: see [`RuntimeBuilder::compiler`].
///
/// Code is found again by the same version of this library on processors with the same instructions.
#[derive(derive_more::Debug)]
#[debug("Compiler({:?})", self.guests.cache())]
pub struct Compiler {
    guests: Code,
    stages: StageEngine,
}

/// What [`Compiler::compile`] did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Compiled {
    /// What the component can be used as.
    pub kind: ComponentKind,
    /// Whether its code was in the cache already.
    pub was_cached: bool,
    /// How long it took.
    pub took: Duration,
}

impl RuntimeBuilder {
    /// A compiler for the code cache of these settings, within their limits. It needs no store.
    ///
    /// # Errors
    /// [`Invalid::Config`] without a code cache that can be used.
    pub fn compiler(&self) -> Result<Compiler, Error> {
        let (code_cache, limits) = (&self.code_cache, &self.compile_limits);
        let target = Target::Guest { stack: GUEST_STACK, proposals: limits.proposals() };
        let guests = Code::new(target, code_cache, limits.clone(), PoolSizes::default(), self.unknown_imports)?;
        if guests.cache().is_none() {
            let why = "is off or cannot be written, so no code could be kept: name a directory for it".to_owned();
            return Err(Invalid::Config { what: "the code cache".to_owned(), why }.into());
        }
        let options = StageEngineOptions { code_cache: code_cache.clone(), ..StageEngineOptions::default() };
        let stages = StageEngine::new(&options)?.with_compile_limits(limits.clone());
        Ok(Compiler { guests, stages })
    }
}

impl Compiler {
    /// Compiles a guest, a handler, a plugin or a stage, and checks it as far as that is possible without its platform. This blocks the thread.
    ///
    /// # Errors
    /// [`Invalid::Component`] if it cannot be used, and [`Invalid::Config`] if the cache has not kept its code.
    pub fn compile(&mut self, wasm: impl Into<Wasm>) -> Result<Compiled, Error> {
        let wasm = wasm.into();
        let bytes = wasm.read(self.guests.compile_limits.size)?;
        let wasm = Wasm::named(wasm.name(), bytes.clone());
        let info = ComponentInfo::read(wasm.clone())?;
        let kind = info.kind();
        if kind == ComponentKind::Stage {
            return self.compile_stage(&wasm.name(), wasm, StageLimits::default());
        }
        let (began, hits) = (Instant::now(), self.guests.cache_hits());
        let code = match info.refusal_with(self.guests.unknown_imports) {
            Some(why) => return Err(Invalid::Component { name: wasm.name(), why }.into()),
            None if matches!(kind, ComponentKind::Guest { .. }) => {
                Arc::clone(&self.guests.build::<Command>(&wasm, None, None)?.code)
            }
            // Only the platform knows what a plugin exports and imports.
            None => self.guests.compile(&wasm.name(), &bytes, None)?,
        };
        self.check_kept(&wasm.name(), &code.component)?;
        let was_cached = self.guests.cache_hits() > hits;
        Ok(Compiled { kind, was_cached, took: began.elapsed() })
    }

    /// [`Compiler::compile`] for a stage with its own limits and a name for errors.
    ///
    /// # Errors
    /// As [`Compiler::compile`].
    pub fn compile_stage(&mut self, name: &str, wasm: impl Into<Wasm>, mut limits: StageLimits) -> Result<Compiled, Error> {
        let bytes = wasm.into().read(self.guests.compile_limits.size)?;
        let (began, hits) = (Instant::now(), self.stages.code_cache_hits());
        // A fresh stage has the same code. It would load it twice, and the second time from the cache.
        limits.fresh = false;
        let code = self.stages.code_for(None, name, &bytes, &limits)?;
        self.check_kept(name, code.component())?;
        self.stages.start(None, name, &bytes, code, limits, None)?;
        let was_cached = self.stages.code_cache_hits() > hits;
        Ok(Compiled { kind: ComponentKind::Stage, was_cached, took: began.elapsed() })
    }

    /// A load only warns of a cache that takes no code, but keeping the code is all that this compiler is for.
    fn check_kept(&self, name: &str, component: &CompiledComponent) -> Result<(), Error> {
        if self.guests.cache().is_some_and(|cache| component.is_in(cache)) {
            return Ok(());
        }
        let why = format!("has not kept the code of {name:?}: make room on its disk, make it writable, or raise `cache_size`");
        Err(Invalid::Config { what: "the code cache".to_owned(), why }.into())
    }
}
