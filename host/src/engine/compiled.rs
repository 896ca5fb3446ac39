//! A compiled component, which is used in the same way whether it was [split](super::split) or not.

use std::ops::Deref;
use std::sync::Arc;

use wasmtime::component::{Component, InstancePre, Linker};
use wasmtime::{FrameInfo, Module, WasmBacktrace};

use super::budget::{Amount, Share};
use super::part::Part;
use super::split::{Move, Needs, import_name};
use super::{Footprint, INSTANCES, MEMORIES, OpenCodeCache};
use crate::error::{NoRoom, SystemResource};

const IMAGE_ATTEMPTS: usize = 3;

/// The memories that are assumed for a component that imports modules of the platform.
const UNKNOWN_MEMORIES: u32 = 4;

/// Other loads find the parts for as long as this lives.
pub(crate) struct CompiledComponent {
    pub(super) component: Arc<Part<Component>>,
    /// What the split has taken out of the component.
    pub(super) modules: Vec<Arc<Part<Module>>>,
    pub(super) moves: Vec<Move>,
    pub(super) needs: Option<Needs>,
    pub(crate) footprint: Footprint,
}

impl CompiledComponent {
    /// Draws what its code takes from the budget, and readies it for instances.
    pub(super) fn admit(self, draw: impl Fn(Amount) -> Result<Share, NoRoom>) -> Result<Self, NoRoom> {
        self.component.admit(&draw)?;
        self.modules.iter().try_for_each(|module| module.admit(&draw))?;
        self.create_images()?;
        Ok(self)
    }

    /// What one instance takes of the budget if it starts on demand.
    pub(crate) fn instance_need(&self) -> Amount {
        let memories = self.needs.map_or(UNKNOWN_MEMORIES, |needs| needs.memories.min(MEMORIES));
        let has_images = self.component.images > 0 || self.modules.iter().any(|module| module.images > 0);
        (Amount::MEMORY + Amount::IMAGE * has_images.into()) * memories.into()
            + Amount::stack(self.engine().get_async_stack_size()) * self.stacks()
    }

    /// Each component instance can wait on a stack of its own. Stages run on the stack of their caller.
    pub(super) fn stacks(&self) -> u64 {
        if self.engine().get_concurrency_support() { self.footprint.handle_tables.clamp(1, INSTANCES as u64) } else { 0 }
    }

    /// Creates the images of its memories, which the first instance would do otherwise.
    ///
    /// Linux can refuse to seal an image while the kernel still uses one of its new pages, so a failure is tried again.
    fn create_images(&self) -> Result<(), NoRoom> {
        let create = || {
            self.initialize_copy_on_write_image()?;
            self.modules.iter().try_for_each(|module| module.code.initialize_copy_on_write_image())
        };
        for _ in 0..IMAGE_ATTEMPTS {
            match create() {
                Ok(()) => return Ok(()),
                Err(why) => tracing::debug!("the image of a memory was not created: {why:#}"),
            }
        }
        Err(NoRoom { resource: SystemResource::Descriptors, is_share: false })
    }

    /// Whether a later start would find all its code.
    pub(crate) fn is_in(&self, cache: &OpenCodeCache) -> bool {
        let mut digests = self.modules.iter().map(|module| module.digest).chain([self.component.digest]);
        digests.all(|digest| cache.file_for(self.engine(), digest).is_intact())
    }

    /// Notes that its code had moved within the file before it was compiled.
    pub(super) fn after_moves(mut self, earlier: Vec<Move>) -> Self {
        for Move { before, .. } in &mut self.moves {
            *before = earlier.iter().find_map(|code| code.offset_before(None, *before)).unwrap_or(*before);
        }
        if self.moves.is_empty() { Self { moves: earlier, ..self } } else { self }
    }

    /// If it is, all modules that it imports are its own.
    pub(crate) fn is_split(&self) -> bool {
        !self.modules.is_empty()
    }

    /// What the split has taken out of the component.
    pub(crate) fn modules(&self) -> Vec<Module> {
        self.modules.iter().map(|module| module.code.clone()).collect()
    }

    /// `None` if it imports modules of others. Its heap counts as a memory.
    pub(crate) fn needs(&self) -> Option<Needs> {
        self.needs
    }

    /// Links it to its own modules, and to the imports of `linker`.
    pub(crate) fn link<T: 'static>(&self, linker: &Linker<T>) -> wasmtime::Result<InstancePre<T>> {
        if !self.is_split() {
            return linker.instantiate_pre(self);
        }
        // In a copy, so that no other component can import them.
        let mut linker = linker.clone();
        for (index, module) in self.modules.iter().enumerate() {
            linker.root().module(&import_name(index), &module.code)?;
        }
        linker.instantiate_pre(self)
    }

    /// Corrects a text that contains the backtrace of a trap in one of its instances, so that it has the offsets in the file.
    pub(crate) fn correct_offsets(&self, text: &mut String, trap: &wasmtime::Error) {
        let frames = trap.downcast_ref::<WasmBacktrace>().map_or_default(WasmBacktrace::frames);
        for (number, frame) in frames.iter().enumerate() {
            if let Some((now, before)) = self.offsets(frame) {
                *text = text.replacen(&format!(" {number}: {now:#8x} - "), &format!(" {number}: {before:#8x} - "), 1);
            }
        }
    }

    /// The offset of a frame in its part, and in the file.
    fn offsets(&self, frame: &FrameInfo) -> Option<(usize, usize)> {
        let now = frame.module_offset()?;
        let module = self.modules.iter().position(|module| Module::same(&module.code, frame.module()));
        Some((now, self.moves.iter().find_map(|code| code.offset_before(module, now))?))
    }
}

impl Deref for CompiledComponent {
    type Target = Component;

    fn deref(&self) -> &Component {
        &self.component.code
    }
}
