//! Splits a component that contains an interpreter into parts, so that equal parts can be compiled once.
//!
//! The tools for Python and JavaScript run the author's program until it has started, and save the interpreter's memory as the
//! data of a module: a *snapshot*. Two such components differ in that data, and hardly in their code. So the component imports
//! three kinds of modules that it contained, and the host links them in:
//!
//! - **The memory of a snapshot, with its data.** The snapshot's module stays, and imports that memory.
//! - **Large libraries,** which import their memory already. Python is three of them, whatever the component's world is.
//! - **Modules with variables of their own,** whose values the tools save too.
//!
//! The rest is equal for all components that the same tools have built for the same world. No instruction is changed, and every
//! function keeps its index.

mod core_module;
mod outline;
mod writer;

use std::ops::Range;

use wasmparser::{Parser, Validator, WasmFeatures};

use outline::Outline;

/// Which components are split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Splitting {
    Off,
    /// Those with a snapshot or a large library. Others would gain nothing.
    Interpreters,
    /// All that can be split, at every module. Tests use this.
    Everything,
}

/// The parts of a component. Together they behave as it does, and they are all valid only if it is.
#[derive(Debug)]
pub(crate) struct Split<'a> {
    /// The component without `modules`.
    pub(crate) rest: Vec<u8>,
    /// What `rest` imports, each under the [`import_name`] of its index.
    pub(crate) modules: Vec<ImportedModule<'a>>,
    pub(crate) moves: Vec<Move>,
    pub(crate) needs: Needs,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ImportedModule<'a> {
    /// A module as it was in the file.
    Code(&'a [u8]),
    /// The memory of a snapshot. No other component is likely to have the same.
    Data(Vec<u8>),
}

/// Where a section of code was in the file. Backtraces show offsets in the file.
#[derive(Debug, Clone)]
pub(crate) struct Move {
    /// The index of the imported module that has the section now; `None` for the rest.
    pub(crate) module: Option<usize>,
    /// Its place there.
    pub(crate) now: Range<usize>,
    /// Its start in the file.
    pub(crate) before: usize,
}

/// What one instance of a component creates.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Needs {
    pub(crate) memories: u32,
    pub(crate) tables: u32,
}

/// `None` if the component is to be compiled whole: it has nothing to share, is not valid, or has a form that is not known here.
///
/// A hostile component can make this as slow as its validation, so call it within the compiler's limits.
pub(crate) fn split(wasm: &[u8], splitting: Splitting) -> Option<Split<'_>> {
    if splitting == Splitting::Off {
        return None;
    }
    let outline = Outline::read(wasm)?;
    let is_worth_it = splitting == Splitting::Everything || outline.modules().any(core_module::CoreModule::is_interpreter);
    // An index that refers to nothing in the file could refer to something that is added here.
    (is_worth_it && has_valid_structure(wasm, WasmFeatures::all())).then(|| writer::write(outline, splitting))?
}

/// The name under which the rest of a component imports a module.
pub(crate) fn import_name(module: usize) -> String {
    format!("bellwether-module-n{module}")
}

impl Split<'_> {
    /// Whether all parts are valid with these features, their code included.
    pub(crate) fn is_valid(&self, features: WasmFeatures) -> bool {
        let mut parts = self.modules.iter().map(ImportedModule::bytes).chain([self.rest.as_slice()]);
        parts.all(|part| Validator::new_with_features(features).validate_all(part).is_ok())
    }
}

impl ImportedModule<'_> {
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Code(bytes) => bytes,
            Self::Data(bytes) => bytes,
        }
    }
}

impl Move {
    /// The offset in the file for an offset in a part, if that is in this section.
    pub(crate) fn offset_before(&self, module: Option<usize>, offset: usize) -> Option<usize> {
        (self.module == module && self.now.contains(&offset)).then(|| offset - self.now.start + self.before)
    }
}

/// Validates all but the bodies of functions, which the compiler validates in the parts.
pub(super) fn has_valid_structure(wasm: &[u8], features: WasmFeatures) -> bool {
    let mut validator = Validator::new_with_features(features);
    parser(0).parse_all(wasm).all(|payload| payload.is_ok_and(|payload| validator.payload(&payload).is_ok()))
}

/// The compiler decides which features it supports.
pub(super) fn parser(offset: usize) -> Parser {
    let mut parser = Parser::new(offset as u64);
    parser.set_features(WasmFeatures::all());
    parser
}
