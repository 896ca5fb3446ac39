//! What is known of one core module, and the two things that are made of it: its type, and its memory as a module apart.

use std::ops::Range;

use wasm_encoder::reencode::{Reencode as _, RoundtripReencoder};
use wasm_encoder::{
    EntityType, ExportKind, ExportSection, ImportSection, MemorySection, Module, ModuleType, RawSection, SectionId,
};
use wasmparser::{
    Data, DataKind, Export, ExternalKind, FuncType, GlobalType, Import, ImportSectionReader, MemoryType, Operator, Payload,
    RefType, TableType, TypeRef, ValType,
};

/// The least code of a library that is compiled apart, in bytes. Each imported module makes the start of an instance a little slower.
const LIBRARY_CODE: usize = 64 << 10;

/// The least number of data segments in a snapshot. A linker writes a few, and a snapshot one for each stretch between zeros.
const SNAPSHOT_SEGMENTS: u32 = 100;

/// The name of the instance from which a snapshot's module imports its memory.
pub(super) const DATA_INSTANCE: &str = "bellwether-data";
const MEMORY: &str = "memory";

#[derive(Default)]
pub(super) struct CoreModule<'a> {
    pub(super) bytes: &'a [u8],
    /// Its offset in the file.
    pub(super) start: usize,
    /// The place of its code within `bytes`.
    pub(super) code: Range<usize>,
    sections: Vec<(u8, &'a [u8])>,
    types: Vec<FuncType>,
    import_section: Option<ImportSectionReader<'a>>,
    imports: Vec<Import<'a>>,
    exports: Vec<Export<'a>>,
    /// The types of all items by their index, the imported ones included.
    functions: Vec<u32>,
    tables: Vec<TableType>,
    memories: Vec<MemoryType>,
    globals: Vec<GlobalType>,
    pub(super) own_memories: u32,
    pub(super) own_tables: u32,
    has_variables: bool,
    segments: u32,
    /// Whether a data segment is passive, has a computed place, or would trap. The order of the start then matters.
    has_dependent_data: bool,
}

/// A module without its memory, and a module that has only the memory.
pub(super) struct Separated {
    pub(super) code_module: Vec<u8>,
    /// The start of the code within `code_module`.
    pub(super) code_start: usize,
    pub(super) data_module: Vec<u8>,
    pub(super) data_type: ModuleType,
}

impl<'a> CoreModule<'a> {
    /// Takes the payloads up to the module's end. `None` for one with tags or with types other than those of functions.
    pub(super) fn read(
        bytes: &'a [u8],
        start: usize,
        payloads: impl Iterator<Item = wasmparser::Result<Payload<'a>>>,
    ) -> Option<Self> {
        let mut module = Self { bytes, start, ..Self::default() };
        for payload in payloads {
            let payload = payload.ok()?;
            if let Some((id, range)) = payload.as_section() {
                let range = range.start.checked_sub(start)?..range.end.checked_sub(start)?;
                module.sections.push((id, bytes.get(range.clone())?));
                if id == SectionId::Code as u8 {
                    module.code = range;
                }
            }
            match payload {
                Payload::End(_) => return Some(module),
                payload => module.add(payload)?,
            }
        }
        None
    }

    fn add(&mut self, payload: Payload<'a>) -> Option<()> {
        match payload {
            Payload::TypeSection(types) => self.types = types.into_iter_err_on_gc_types().collect::<Result<_, _>>().ok()?,
            Payload::ImportSection(imports) => {
                self.imports = imports.clone().into_imports().collect::<Result<_, _>>().ok()?;
                self.import_section = Some(imports);
                for import in &self.imports {
                    match import.ty {
                        TypeRef::Func(ty) => self.functions.push(ty),
                        TypeRef::Table(ty) => self.tables.push(ty),
                        TypeRef::Memory(ty) => self.memories.push(ty),
                        TypeRef::Global(ty) => self.globals.push(ty),
                        TypeRef::Tag(_) | TypeRef::FuncExact(_) => return None,
                    }
                }
            }
            Payload::FunctionSection(functions) => {
                for ty in functions {
                    self.functions.push(ty.ok()?);
                }
            }
            Payload::TableSection(tables) => {
                self.own_tables = tables.count();
                for table in tables {
                    self.tables.push(table.ok()?.ty);
                }
            }
            Payload::MemorySection(memories) => {
                self.own_memories = memories.count();
                for memory in memories {
                    self.memories.push(memory.ok()?);
                }
            }
            Payload::GlobalSection(globals) => {
                for global in globals {
                    let ty = global.ok()?.ty;
                    self.has_variables |= ty.mutable;
                    self.globals.push(ty);
                }
            }
            Payload::ExportSection(exports) => self.exports = exports.into_iter().collect::<Result<_, _>>().ok()?,
            Payload::DataSection(segments) => {
                self.segments = segments.count();
                for segment in segments {
                    self.has_dependent_data |= !fits_at_constant_place(&segment.ok()?, self.memories.first()?);
                }
            }
            Payload::TagSection(_) => return None,
            _ => {}
        }
        Some(())
    }

    pub(super) fn is_interpreter(&self) -> bool {
        self.is_snapshot() || self.is_large_library()
    }

    pub(super) fn is_snapshot(&self) -> bool {
        self.segments >= SNAPSHOT_SEGMENTS && self.has_separable_memory()
    }

    pub(super) fn is_large_library(&self) -> bool {
        self.own_memories == 0 && self.code.len() >= LIBRARY_CODE
    }

    /// A snapshot has saved the values of those variables too.
    pub(super) fn has_variables_but_no_memory(&self) -> bool {
        self.own_memories == 0 && self.has_variables
    }

    /// With a single memory, the import of that memory changes no index.
    pub(super) fn has_separable_memory(&self) -> bool {
        self.own_memories == 1 && self.memories.len() == 1 && !self.has_dependent_data
    }

    /// Its imports and exports. `None` if it refers to its own types, which wasmtime does not support in the type of a module.
    pub(super) fn ty(&self) -> Option<ModuleType> {
        let mut ty = ModuleType::new();
        for function in &self.types {
            function.params().iter().chain(function.results()).all(|&value| is_plain(value)).then_some(())?;
            ty.ty().func_type(&RoundtripReencoder.func_type(function.clone()).ok()?);
        }
        for import in &self.imports {
            ty.import(import.module, import.name, entity(import.ty)?);
        }
        for export in &self.exports {
            let index = export.index as usize;
            let item = match export.kind {
                ExternalKind::Func => TypeRef::Func(*self.functions.get(index)?),
                ExternalKind::Table => TypeRef::Table(*self.tables.get(index)?),
                ExternalKind::Memory => TypeRef::Memory(*self.memories.get(index)?),
                ExternalKind::Global => TypeRef::Global(*self.globals.get(index)?),
                ExternalKind::Tag | ExternalKind::FuncExact => return None,
            };
            ty.export(export.name, entity(item)?);
        }
        Some(ty)
    }

    /// The most pages that it asks of a memory that it imports.
    pub(super) fn imported_pages(&self) -> u64 {
        let pages = |import: &Import<'_>| if let TypeRef::Memory(memory) = import.ty { memory.initial } else { 0 };
        self.imports.iter().map(pages).max().unwrap_or(0)
    }

    /// Takes out a [separable memory](Self::has_separable_memory), of which other modules ask for `imported_pages`. Code that names
    /// a data segment is no longer valid.
    pub(super) fn separate_memory(&self, imported_pages: u64) -> Option<Separated> {
        let memory = RoundtripReencoder.memory_type(*self.memories.first()?).ok()?;
        // The real size differs between snapshots, so the code must not show it.
        let least_size = wasm_encoder::MemoryType { minimum: memory.minimum.min(imported_pages), ..memory };
        let mut imports = ImportSection::new();
        if let Some(section) = self.import_section.clone() {
            RoundtripReencoder.parse_import_section(&mut imports, section).ok()?;
        }
        imports.import(DATA_INSTANCE, MEMORY, least_size);

        let (mut code_module, mut data_module, mut code_start) = (Module::new(), Module::new(), 0);
        data_module.section(MemorySection::new().memory(memory));
        data_module.section(ExportSection::new().export(MEMORY, ExportKind::Memory, 0));
        let mut imports = Some(imports);
        for &(id, data) in &self.sections {
            let is = |section: SectionId| id == section as u8;
            if let Some(imports) = imports.take_if(|_| !is(SectionId::Custom) && !is(SectionId::Type)) {
                code_module.section(&imports);
            }
            if is(SectionId::Data) {
                data_module.section(&RawSection { id, data });
            } else if ![SectionId::Import, SectionId::Memory, SectionId::DataCount].into_iter().any(is) {
                code_module.section(&RawSection { id, data });
            }
            if is(SectionId::Code) {
                code_start = code_module.len() - data.len();
            }
        }
        let mut data_type = ModuleType::new();
        data_type.export(MEMORY, least_size.into());
        Some(Separated { code_module: code_module.finish(), code_start, data_module: data_module.finish(), data_type })
    }
}

fn fits_at_constant_place(segment: &Data<'_>, memory: &MemoryType) -> bool {
    use Operator::{End, I32Add, I32Const, I64Add, I64Const};

    let DataKind::Active { offset_expr, .. } = &segment.kind else { return false };
    let operators: Vec<_> = offset_expr.get_operators_reader().into_iter().map_while(Result::ok).take(4).collect();
    // The addition of 0 turns the image of a memory off.
    let start = match operators[..] {
        [I32Const { value }, End] | [I32Const { value }, I32Const { value: 0 }, I32Add, End] => value.cast_unsigned().into(),
        [I64Const { value }, End] | [I64Const { value }, I64Const { value: 0 }, I64Add, End] => value.cast_unsigned(),
        _ => return false,
    };
    let size = memory.initial.saturating_mul(2_u64.saturating_pow(memory.page_size_log2.unwrap_or(16)));
    start.saturating_add(segment.data.len() as u64) <= size
}

fn entity(item: TypeRef) -> Option<EntityType> {
    let is_supported = match item {
        TypeRef::Table(table) => is_plain(table.element_type.into()),
        TypeRef::Global(global) => is_plain(global.content_type),
        _ => true,
    };
    is_supported.then(|| RoundtripReencoder.entity_type(item).ok())?
}

fn is_plain(value: ValType) -> bool {
    value.as_reference_type().is_none_or(|reference| reference == RefType::FUNCREF)
}
