//! The code of guests, and the engine that compiles and runs it.

use std::sync::Arc;

use super::builds::Exports;
use super::linker::{Linkers, PlatformLinkers};
use super::platform_imports::has_platform_resources;
use super::pooled_code::{GuestPools, PerPool, PoolSizes, PooledBuild};
use super::source::Wasm;
use super::unknown_imports::UnknownImports;
use crate::component_info::{ComponentDigest, ComponentInfo};
use crate::engine::{CodeCache, CompileLimits, EpochTicker, OpenCodeCache, PartCompiler, SharedCode, Target, compile_within};
use crate::error::{Error, Invalid};
use crate::runtime::loaded::GuestCode;

/// The engine of guests, and the imports that they can use.
pub(crate) struct Code {
    pub(crate) compile_limits: CompileLimits,
    compiler: PartCompiler,
    pub(crate) linkers: Linkers,
    pub(crate) unknown_imports: UnknownImports,
    shared: SharedCode<GuestCode>,
    pub(crate) ticker: Arc<EpochTicker>,
    pub(crate) pools: Option<Arc<GuestPools>>,
}

/// A component that was found to have the exports `E`.
pub(crate) struct Build<E> {
    pub(crate) exports: E,
    /// Later loads of the same bytes find the code for as long as this lives.
    pub(crate) code: Arc<GuestCode>,
    pub(crate) pooled: PerPool<PooledBuild<E>>,
}

impl<E> Build<E> {
    pub(crate) fn new(exports: E, code: Arc<GuestCode>) -> Arc<Self> {
        Arc::new(Self { exports, code, pooled: PerPool::default() })
    }
}

impl Code {
    pub(crate) fn new(
        target: Target,
        code_cache: &CodeCache,
        compile_limits: CompileLimits,
        pools: PoolSizes,
        unknown_imports: UnknownImports,
    ) -> Result<Self, Error> {
        let compiler = PartCompiler::new(target, code_cache.open()?)?;
        let linkers = Linkers::new(compiler.engine()).map_err(|why| target.unusable(format!("{why:#}")))?;
        let ticker = EpochTicker::start("bellwether-guests", vec![compiler.engine().clone()])
            .map(Arc::new)
            .map_err(|why| target.unusable(format!("no thread could be started: {why}")))?;
        let pools = GuestPools::reserve(target, pools, unknown_imports, &ticker);
        Ok(Self { compile_limits, compiler, linkers, unknown_imports, shared: SharedCode::default(), ticker, pools })
    }

    /// The number of components whose code was found in the code cache.
    pub(crate) fn cache_hits(&self) -> usize {
        self.cache().map_or(0, OpenCodeCache::hits)
    }

    pub(crate) fn cache(&self) -> Option<&OpenCodeCache> {
        self.compiler.cache()
    }

    /// The code of a component that is loaded in this process. It does not wait for a compilation.
    pub(crate) fn in_use(&self, digest: ComponentDigest) -> Option<Arc<GuestCode>> {
        self.shared.get(digest)
    }

    /// Compiles a component, and finds its exports. `tenant` is the number of its account. This blocks the thread.
    pub(crate) fn build<E: Exports>(
        &self,
        wasm: &Wasm,
        imports: Option<&PlatformLinkers>,
        tenant: Option<u64>,
    ) -> Result<Arc<Build<E>>, Error> {
        let (name, bytes) = (wasm.name(), wasm.read(self.compile_limits.size)?);
        let unusable = |why| Invalid::Component { name: name.clone(), why };
        // Only linking shows what a platform has added.
        E::examine(&bytes, if imports.is_some() { UnknownImports::Trap } else { self.unknown_imports }).map_err(unusable)?;
        let code = self.compile(&name, &bytes, tenant)?;
        let linker = imports.map_or(&self.linkers.complete, |imports| &imports.on_demand);
        Ok(Build::new(E::link(&code.component, linker, self.unknown_imports).map_err(unusable)?, code))
    }

    /// The same without linking.
    pub(crate) fn compile(&self, name: &str, bytes: &[u8], tenant: Option<u64>) -> Result<Arc<GuestCode>, Error> {
        self.shared.get_or_compile(bytes, |digest| {
            let info = ComponentInfo::parse(bytes).and_then(|info| info.is_no_component().map_or(Ok(info), Err));
            let info = info.map_err(|why| Invalid::Component { name: name.to_owned(), why })?;
            let began = std::time::Instant::now();
            let component = compile_within(&self.compile_limits, name, bytes, digest, &self.compiler, tenant)?;
            tracing::debug!(guest = name, took = ?began.elapsed(), "compiled a guest, or found it in the code cache");
            Ok(GuestCode {
                has_platform_resources: has_platform_resources(&component),
                is_interpreted: info.is_interpreted(),
                component,
                digest,
            })
        })
    }
}
