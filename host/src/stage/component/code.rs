//! The compiled and linked code of a component, which all stages with equal bytes share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use wasmtime::component::InstancePre;

use super::exports::Exports;
use super::sandbox;
use super::state::{InstanceState, MAX_MEMORIES};
use crate::component_info::ComponentDigest;
use crate::engine::CompiledComponent;

/// The code for one wasmtime engine.
#[derive(derive_more::Debug)]
#[debug("Code")]
pub(super) struct Code {
    pub(super) component: CompiledComponent,
    pub(super) digest: ComponentDigest,
    pub(super) pre: InstancePre<InstanceState>,
    pub(super) exports: Exports,
    /// How many memories an instance counts as.
    pub(super) memories: usize,
    /// The engine's count of copy-on-write images, if this code has any.
    images: Option<Arc<AtomicUsize>>,
}

impl Code {
    /// Links a component, and counts its images until it is dropped. An error continues a sentence about the component.
    pub(super) fn link(component: CompiledComponent, digest: ComponentDigest, images: &Arc<AtomicUsize>) -> Result<Self, String> {
        let (pre, exports) = (sandbox::link(&component)?, Exports::of(&component)?);
        let memories = component.needs().map_or(MAX_MEMORIES, |needs| needs.memories as usize);
        let memories = memories.clamp(1, MAX_MEMORIES);
        let images = component.engine().get_memory_init_cow().then(|| {
            images.fetch_add(memories, Relaxed);
            Arc::clone(images)
        });
        Ok(Self { component, digest, pre, exports, memories, images })
    }

    pub(super) fn has_images(&self) -> bool {
        self.images.is_some()
    }
}

impl Drop for Code {
    fn drop(&mut self) {
        if let Some(images) = &self.images {
            images.fetch_sub(self.memories, Relaxed);
        }
    }
}
