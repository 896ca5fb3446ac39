//! Compiles components for one engine, and each part that they have in common once.

use std::sync::Arc;

use wasmtime::component::Component;
use wasmtime::{Engine, Module};

use super::compiled::CompiledComponent;
use super::part::{MachineCode, Part, check_size};
use super::shared_code::{CodeDigest, SharedCode};
use super::split::{ImportedModule, Move, Needs, Split, Splitting, split};
use super::{Footprint, OpenCodeCache, Target, without_async};
use crate::component_info::ComponentDigest;
use crate::error::Error;

/// Clones share the parts. It has no limits: see [`super::compile_within`].
#[derive(Clone, derive_more::Debug)]
#[debug("PartCompiler")]
pub(crate) struct PartCompiler {
    pub(crate) target: Target,
    engine: Engine,
    cache: Option<OpenCodeCache>,
    modules: Arc<SharedCode<Part<Module>>>,
    rests: Arc<SharedCode<Part<Component>>>,
}

impl PartCompiler {
    /// With an engine whose instances start on demand.
    pub(crate) fn new(target: Target, cache: Option<OpenCodeCache>) -> Result<Self, Error> {
        Ok(Self::of_engine(target, target.engine()?, cache))
    }

    pub(super) fn of_engine(target: Target, engine: Engine, cache: Option<OpenCodeCache>) -> Self {
        Self { target, engine, cache, modules: Arc::default(), rests: Arc::default() }
    }

    pub(crate) fn cache(&self) -> Option<&OpenCodeCache> {
        self.cache.as_ref()
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The parts that it has, and would not compile again.
    pub(super) fn parts_in_use(&self) -> Vec<CodeDigest> {
        [self.modules.in_use(), self.rests.in_use()].concat()
    }

    pub(super) fn compile(
        &self,
        wasm: &[u8],
        digest: ComponentDigest,
        splitting: Splitting,
    ) -> wasmtime::Result<CompiledComponent> {
        let Some((changed, moves)) = self.rewrite(wasm) else { return self.compile_unchanged(wasm, digest, splitting) };
        Ok(self.compile_unchanged(&changed, ComponentDigest::of(&changed), splitting)?.after_moves(moves))
    }

    /// `None` if its engine takes the component as it is.
    fn rewrite(&self, wasm: &[u8]) -> Option<(Vec<u8>, Vec<Move>)> {
        matches!(self.target, Target::Stage { .. }).then(|| without_async::rewrite(wasm))?
    }

    fn compile_unchanged(
        &self,
        wasm: &[u8],
        digest: ComponentDigest,
        splitting: Splitting,
    ) -> wasmtime::Result<CompiledComponent> {
        // The compiler has the better error for a damaged file.
        let footprint = Footprint::read(wasm);
        footprint.iter().try_for_each(Footprint::check_instances)?;
        let module = |module: &ImportedModule<'_>| match module {
            ImportedModule::Code(code) => self.modules.get_or_compile(code, |digest| self.load(code, digest)),
            ImportedModule::Data(data) => self.load(data, ComponentDigest::of(data)).map(Arc::new),
        };
        let in_parts = in_parts(&self.engine, wasm, splitting, |split| {
            let rest = self.rests.get_or_compile(&split.rest, |digest| self.load(&split.rest, digest))?;
            let modules = split.modules.iter().map(module).collect::<wasmtime::Result<_>>()?;
            Ok((rest, modules, split.moves.clone(), Some(split.needs)))
        });
        let (component, modules, moves, needs) = in_parts.unwrap_or_else(|| {
            let whole = self.load::<Component>(wasm, digest)?;
            let needs = whole.code.resources_required().map(|it| Needs { memories: it.num_memories, tables: it.num_tables });
            Ok((Arc::new(whole), Vec::new(), Vec::new(), needs))
        })?;
        check_size(modules.iter().map(|module| module.code.size()).sum::<usize>() + component.code.size(), wasm)?;
        let footprint = footprint?;
        // No limit would count its growth, and no deadline could end a wait on it.
        wasmtime::ensure!(!footprint.has_shared_memory, "it has a shared memory: build it without threads");
        let needs = needs.map(|needs| Needs { memories: needs.memories.saturating_add(footprint.has_heap.into()), ..needs });
        Ok(CompiledComponent { component, modules, moves, needs, footprint })
    }

    /// Copies the code of another engine.
    pub(super) fn copy(&self, original: &CompiledComponent) -> wasmtime::Result<CompiledComponent> {
        let modules = original.modules.iter().map(|module| self.modules.get_or_make(module.digest, || module.copy(&self.engine)));
        Ok(CompiledComponent {
            component: self.rests.get_or_make(original.component.digest, || original.component.copy(&self.engine))?,
            modules: modules.collect::<wasmtime::Result<_>>()?,
            moves: original.moves.clone(),
            ..*original
        })
    }

    fn load<T: MachineCode>(&self, wasm: &[u8], digest: ComponentDigest) -> wasmtime::Result<Part<T>> {
        Part::load(&self.engine, self.cache(), wasm, digest)
    }
}

/// Compiles a component for nothing but the code cache, without the parts that are `in_use` in the process that will load it.
///
/// `turn` waits while another process compiles the same part, and keeps others waiting until its result is dropped.
pub(super) fn try_out<T>(
    compiler: &PartCompiler,
    wasm: &[u8],
    splitting: Splitting,
    in_use: &[CodeDigest],
    turn: impl Fn(ComponentDigest) -> T,
) -> wasmtime::Result<()> {
    let changed = compiler.rewrite(wasm);
    let wasm = changed.as_ref().map_or(wasm, |(changed, _)| changed);
    Footprint::read(wasm).iter().try_for_each(Footprint::check_instances)?;
    let turn_if_new = |part: &[u8]| {
        let digest = ComponentDigest::of(part);
        (!in_use.contains(digest.as_bytes())).then(|| (digest, turn(digest)))
    };
    let in_parts = in_parts(&compiler.engine, wasm, splitting, |split| {
        let rest = turn_if_new(&split.rest).map(|(digest, _turn)| compiler.load::<Component>(&split.rest, digest));
        let mut size = rest.transpose()?.map_or(0, |rest| rest.code.size());
        for module in &split.modules {
            let part = match module {
                ImportedModule::Code(code) => {
                    turn_if_new(code).map(|(digest, _turn)| compiler.load::<Module>(code, digest)).transpose()?
                }
                ImportedModule::Data(data) => Some(compiler.load::<Module>(data, ComponentDigest::of(data))?),
            };
            size += part.map_or(0, |part| part.code.size());
            check_size(size, wasm)?;
        }
        Ok(())
    });
    in_parts.unwrap_or_else(|| compiler.load::<Component>(wasm, ComponentDigest::of(wasm)).map(drop))
}

/// `None` if the component is to be compiled whole. That includes one with an invalid part, so that an error names a place in the
/// author's file. Other errors, such as a table that fits no reserved slot, would only come again.
fn in_parts<T>(
    engine: &Engine,
    wasm: &[u8],
    splitting: Splitting,
    compile: impl FnOnce(&Split<'_>) -> wasmtime::Result<T>,
) -> Option<wasmtime::Result<T>> {
    let split = split(wasm, splitting)?;
    match compile(&split) {
        Err(why) if !split.is_valid(engine.get_wasm_features()) => {
            tracing::debug!("a component is compiled whole, as one of its parts is not valid: {why:#}");
            None
        }
        compiled => Some(compiled),
    }
}
