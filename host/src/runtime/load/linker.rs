//! What guests can import. A linker belongs to one engine, so each pool has linkers of its own.

use std::sync::Arc;

use wasmtime::Engine;
use wasmtime::component::Linker;

use super::pooled_code::PerPool;
use crate::runtime::instance::state::{CloneState, Host};
use crate::runtime::wasi;

/// The linkers of one engine.
pub(crate) struct Linkers {
    /// What every guest can import.
    pub(crate) complete: Arc<Linker<Host>>,
    /// The same without the interfaces that a platform may define itself.
    base: Linker<Host>,
}

/// The imports of guests together with the functions of a platform.
#[derive(Clone)]
pub(crate) struct PlatformLinkers {
    pub(crate) on_demand: Arc<Linker<Host>>,
    /// `None` if these guests never use that pool.
    pub(crate) pooled: PerPool<Option<Arc<Linker<Host>>>>,
    /// What these functions expect in each instance.
    pub(crate) state: Option<CloneState>,
}

impl Linkers {
    pub(crate) fn new(engine: &Engine) -> wasmtime::Result<Self> {
        let mut base = Linker::new(engine);
        bellwether_wasi::add_to_linker(&mut base)?;
        wasi::network::add_to_linker(&mut base)?;
        #[cfg(feature = "http")]
        crate::runtime::http::add_to_linker(&mut base)?;
        crate::guest::add_to_linker(&mut base)?;
        Ok(Self { complete: completed(base.clone()), base })
    }

    /// A linker with the functions of a platform too.
    pub(crate) fn with(
        &self,
        add: impl FnOnce(&mut Linker<Host>) -> wasmtime::Result<()>,
    ) -> wasmtime::Result<Arc<Linker<Host>>> {
        let mut linker = self.base.clone();
        add(&mut linker)?;
        linker.allow_shadowing(false);
        Ok(completed(linker))
    }
}

/// Adds the interfaces that a platform may define itself, where it has not.
fn completed(mut linker: Linker<Host>) -> Arc<Linker<Host>> {
    // Each fails only if the linker has it already.
    for name in wasi::config::INTERFACES {
        let _ = wasi::config::add_to_linker(&mut linker, name);
    }
    for name in wasi::logging::INTERFACES {
        let _ = wasi::logging::add_to_linker(&mut linker, name);
    }
    Arc::new(linker)
}
