//! Compiles components for one engine, and each part that they have in common once.

use std::sync::Arc;

use wasmtime::component::Component;
use wasmtime::{Engine, Module};

use super::compiled::CompiledComponent;
use super::shared_code::{CodeDigest, SharedCode, digest};
use super::split::{ImportedModule, Split, Splitting, split};

/// Clones share the parts. It has no limits: see [`super::compile_within`].
#[derive(Clone)]
pub(crate) struct PartCompiler {
    engine: Engine,
    modules: Arc<SharedCode<Module>>,
    rests: Arc<SharedCode<Component>>,
}

impl PartCompiler {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, modules: Arc::default(), rests: Arc::default() }
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The parts that it has, and would not compile again.
    pub(super) fn parts_in_use(&self) -> Vec<CodeDigest> {
        [self.modules.in_use(), self.rests.in_use()].concat()
    }

    pub(super) fn compile(&self, wasm: &[u8], splitting: Splitting) -> wasmtime::Result<CompiledComponent> {
        let engine = &self.engine;
        let module = |module: &ImportedModule<'_>| match module {
            ImportedModule::Code(code) => self.modules.get_or_compile(code, |_| Module::from_binary(engine, code)),
            ImportedModule::Data(data) => Module::from_binary(engine, data).map(Arc::new),
        };
        let in_parts = in_parts(engine, wasm, splitting, |split| {
            let rest = self.rests.get_or_compile(&split.rest, |_| Component::from_binary(engine, &split.rest))?;
            let modules = split.modules.iter().map(module).collect::<wasmtime::Result<_>>()?;
            Ok(CompiledComponent::of_parts(rest, modules, split.moves.clone(), split.needs))
        });
        in_parts
            .unwrap_or_else(|| Component::from_binary(engine, wasm).map(CompiledComponent::whole))
            .inspect(CompiledComponent::create_images)
    }
}

impl std::fmt::Debug for PartCompiler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PartCompiler").finish_non_exhaustive()
    }
}

/// Compiles a component for nothing but the code cache, without the parts that are `in_use` in the process that will load it.
///
/// `turn` waits while another process compiles the same part, and keeps others waiting until its result is dropped.
pub(super) fn try_out<T>(
    engine: &Engine,
    wasm: &[u8],
    splitting: Splitting,
    in_use: &[CodeDigest],
    turn: impl Fn(&CodeDigest) -> T,
) -> wasmtime::Result<()> {
    let turn_if_new = |part: &[u8]| Some(digest(part)).filter(|digest| !in_use.contains(digest)).map(|digest| turn(&digest));
    let in_parts = in_parts(engine, wasm, splitting, |split| {
        if let Some(_turn) = turn_if_new(&split.rest) {
            Component::from_binary(engine, &split.rest)?;
        }
        for module in &split.modules {
            match module {
                ImportedModule::Code(code) => turn_if_new(code).map(|_turn| Module::from_binary(engine, code)).transpose()?,
                ImportedModule::Data(data) => Some(Module::from_binary(engine, data)?),
            };
        }
        Ok(())
    });
    in_parts.unwrap_or_else(|| Component::from_binary(engine, wasm).map(drop))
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
