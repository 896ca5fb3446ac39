//! A compiled component, which is used in the same way whether it was [split](super::split) or not.

use std::ops::Deref;
use std::sync::Arc;

use wasmtime::component::{Component, InstancePre, Linker};
use wasmtime::{FrameInfo, Module, WasmBacktrace};

use super::split::{Move, Needs, import_name};

const IMAGE_ATTEMPTS: usize = 3;

/// Other loads find the parts for as long as this lives.
pub(crate) struct CompiledComponent {
    component: Arc<Component>,
    /// What the split has taken out of the component.
    modules: Vec<Arc<Module>>,
    moves: Vec<Move>,
    needs: Option<Needs>,
}

impl CompiledComponent {
    pub(super) fn whole(component: Component) -> Self {
        let needs = component.resources_required().map(|it| Needs { memories: it.num_memories, tables: it.num_tables });
        Self { component: Arc::new(component), modules: Vec::new(), moves: Vec::new(), needs }
    }

    pub(super) fn of_parts(rest: Arc<Component>, modules: Vec<Arc<Module>>, moves: Vec<Move>, needs: Needs) -> Self {
        Self { component: rest, modules, moves, needs: Some(needs) }
    }

    /// Creates the images of its memories, which the first instance would do otherwise.
    ///
    /// Linux can refuse to seal an image while the kernel still uses one of its new pages, so a failure is tried again. A lasting one, such
    /// as a lack of file descriptors, is reported when an instance starts.
    pub(super) fn create_images(&self) {
        let create = || {
            self.component.initialize_copy_on_write_image()?;
            self.modules.iter().try_for_each(|module| module.initialize_copy_on_write_image())
        };
        for _ in 0..IMAGE_ATTEMPTS {
            match create() {
                Ok(()) => return,
                Err(why) => tracing::debug!("the image of a memory was not created: {why:#}"),
            }
        }
    }

    /// If it is, all modules that it imports are its own.
    pub(crate) fn is_split(&self) -> bool {
        !self.modules.is_empty()
    }

    /// `None` if it imports modules of others.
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
            linker.root().module(&import_name(index), module)?;
        }
        linker.instantiate_pre(self)
    }

    /// Corrects a text that contains the backtrace of a trap in one of its instances, so that it has the offsets in the file.
    pub(crate) fn correct_offsets(&self, text: &mut String, trap: &wasmtime::Error) {
        let frames = trap.downcast_ref::<WasmBacktrace>().map(WasmBacktrace::frames).unwrap_or_default();
        for (number, frame) in frames.iter().enumerate() {
            if let Some((now, before)) = self.offsets(frame) {
                *text = text.replacen(&format!(" {number}: {now:#8x} - "), &format!(" {number}: {before:#8x} - "), 1);
            }
        }
    }

    /// The offset of a frame in its part, and in the file.
    fn offsets(&self, frame: &FrameInfo) -> Option<(usize, usize)> {
        let now = frame.module_offset()?;
        let module = self.modules.iter().position(|module| Module::same(module, frame.module()));
        Some((now, self.moves.iter().find_map(|code| code.offset_before(module, now))?))
    }
}

impl Deref for CompiledComponent {
    type Target = Component;

    fn deref(&self) -> &Component {
        &self.component
    }
}
