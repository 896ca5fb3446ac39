//! Reads the outline of a component: its types, imports and exports, and the notes of the tools that built it.
//!
//! The file can be hostile, and this runs in the process of the host, before anything else reads it. So the work and the memory are
//! proportional to what is read, and nothing follows a number in the file without a limit. Only a process of its own validates the file.

use std::collections::HashMap;

use wasmparser::{
    Chunk, ComponentAlias, ComponentExternalKind, ComponentOuterAliasKind, ComponentType, ComponentTypeRef,
    ComponentTypeSectionReader, CustomSectionReader, InstanceTypeDeclaration, KnownCustom, Parser, Payload, TypeBounds,
    WasmFeatures,
};

use super::{ComponentInfo, Import, ImportContent, Language};
use crate::printable;

/// The most imports, and the most exports. Components of large applications have a hundred.
const MAX_NAMES: usize = 10_000;

/// The largest section of types that is read, in bytes. Those of real components have some KiB. Types take a hundred times their size in memory.
const MAX_TYPES: usize = 256 << 10;

/// The most levels of components within components, and of types within types, as parsers call themselves for each. Real components
/// have three.
const MAX_LEVELS: usize = 100;

/// The most sections, with those of all modules. A component has about five for each function that it imports or exports.
const MAX_SECTIONS: usize = 100_000;

/// The most bytes of types, imports, exports and instances, outside of modules. Those of an interpreter have some 100 KiB.
const MAX_DECLARATIONS: usize = 4 << 20;

/// The most tools that are listed.
const MAX_TOOLS: usize = 20;

/// The longest text of the file that is repeated, in characters.
const MAX_TEXT: usize = 200;

impl ComponentInfo {
    /// Reads a component. An error says what the bytes are instead, or where they are damaged. It continues a sentence about the file.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, String> {
        const HOW: &str = "build one for the target wasm32-wasip2, for example with `cargo build --target wasm32-wasip2`";
        let is_module = match bytes {
            [] => return Err(format!("is empty: {HOW}")),
            [0, b'a', b's', b'm', _, _, 1, 0, ..] => false,
            [0, b'a', b's', b'm', _, _, 0, 0, ..] => true,
            [0, b'a', b's', b'm', ..] => return Err(format!("is cut off, or of an unknown version of WebAssembly: {HOW}")),
            _ if bytes.trim_ascii_start().starts_with(b"(") => {
                return Err("seems to be WebAssembly text: turn it into a binary with `wasm-tools parse`".to_owned());
            }
            _ => return Err(format!("is not WebAssembly: {HOW}")),
        };
        let mut outline = Outline { file: bytes, ..Outline::default() };
        let read = Extent::default().add(bytes, is_module, 1).and_then(|()| {
            if is_module {
                outline.producers.add_module(bytes);
                // Other readers reserve the length that a section claims, before they notice that the file is shorter.
                return sections(bytes, &mut |_, _| Ok(()));
            }
            sections(bytes, &mut |payload, nested| outline.add_section(payload, nested))
        });
        read.map_err(|damage| match damage {
            Damage::At { offset, why } => format!("is damaged or cut off ({why}, at byte {offset}): copy it or build it again"),
            Damage::TooMany(max, what) => format!("has more than {max} {what}: build it with fewer"),
        })?;
        let Outline { imports, exports, may_export_async, producers, .. } = outline;
        Ok(Self {
            is_module,
            imports,
            exports,
            may_export_async,
            language: producers.language(),
            has_line_table: producers.has_line_table,
            tools: producers.tools,
        })
    }
}

/// Why a file cannot be read.
enum Damage {
    At { offset: u64, why: String },
    TooMany(usize, &'static str),
}

impl From<wasmparser::Error> for Damage {
    fn from(why: wasmparser::Error) -> Self {
        Self::At { offset: why.offset() as u64, why: shortened(why.message()) }
    }
}

/// Passes each section of a component or module to `visit`, with the bytes of a nested one. Code is skipped.
fn sections<'a>(mut bytes: &'a [u8], visit: &mut dyn FnMut(Payload<'a>, &'a [u8]) -> Result<(), Damage>) -> Result<(), Damage> {
    let mut parser = Parser::new(0);
    // The compiler decides which of them it supports.
    parser.set_features(WasmFeatures::all());
    loop {
        let cut_off = |offset| Damage::At { offset, why: "its last section is not complete".to_owned() };
        let payload = match parser.parse(bytes, true)? {
            Chunk::Parsed { consumed, payload } => {
                bytes = bytes.get(consumed..).unwrap_or_default();
                payload
            }
            Chunk::NeedMoreData(_) => return Err(cut_off(parser.offset())),
        };
        let skipped = match &payload {
            Payload::End(_) => return Ok(()),
            Payload::CodeSectionStart { size, .. } => {
                parser.skip_section();
                usize::try_from(*size).unwrap_or(usize::MAX)
            }
            Payload::ModuleSection { unchecked_range, .. } | Payload::ComponentSection { unchecked_range, .. } => {
                unchecked_range.len()
            }
            _ => 0,
        };
        let (nested, rest) = bytes.split_at_checked(skipped).ok_or_else(|| cut_off(parser.offset()))?;
        bytes = rest;
        visit(payload, nested)?;
    }
}

/// What a file has so far of the things that have a limit.
#[derive(Default)]
struct Extent {
    sections: usize,
    declarations: usize,
}

impl Extent {
    /// Adds a module or a component with all that is within it. Damage is left to later readers.
    fn add(&mut self, part: &[u8], is_module: bool, level: usize) -> Result<(), Damage> {
        let read = sections(part, &mut |payload, nested| {
            self.sections += 1;
            within(self.sections, MAX_SECTIONS, "sections")?;
            match (&payload, payload.as_section()) {
                (Payload::ModuleSection { .. } | Payload::ComponentSection { .. }, _) => {
                    within(level, MAX_LEVELS, "levels of components")?;
                    self.add(nested, Parser::is_core_wasm(nested), level + 1)
                }
                (Payload::CustomSection(_), _) | (_, None) => Ok(()),
                _ if is_module => Ok(()),
                (_, Some((_, range))) => {
                    self.declarations += range.len();
                    within(self.declarations, MAX_DECLARATIONS, "bytes of types, imports and exports")?;
                    let types = part.get(range).filter(|_| matches!(payload, Payload::ComponentTypeSection(_)));
                    within(types.map_or(0, most_levels), MAX_LEVELS, "types of instances or components within other types")
                }
            }
        });
        read.or_else(|damage| if matches!(damage, Damage::At { .. }) { Ok(()) } else { Err(damage) })
    }
}

/// What was found so far.
#[derive(Default)]
struct Outline<'a> {
    file: &'a [u8],
    imports: Vec<Import>,
    exports: Vec<String>,
    may_export_async: bool,
    producers: Producers,
    /// The number of types so far.
    types: u64,
    /// The instance types among them, by their index.
    instances: HashMap<u64, ImportContent>,
}

impl Outline<'_> {
    fn add_section(&mut self, payload: Payload<'_>, nested: &[u8]) -> Result<(), Damage> {
        match payload {
            Payload::ComponentTypeSection(types) => self.add_types(types)?,
            Payload::ComponentAliasSection(aliases) => {
                for alias in aliases {
                    self.types += u64::from(is_type(&alias?));
                }
            }
            Payload::ComponentImportSection(imports) => {
                for import in imports {
                    let import = import?;
                    within(self.imports.len() + 1, MAX_NAMES, "imports")?;
                    let content = match import.ty {
                        ComponentTypeRef::Instance(ty) => self.instances.get(&u64::from(ty)).cloned(),
                        ComponentTypeRef::Type(_) => Some(ImportContent::default()),
                        _ => Some(ImportContent { needs_host: true, asynchronous: None }),
                    };
                    self.types += u64::from(matches!(import.ty, ComponentTypeRef::Type(_)));
                    self.imports.push(Import { name: shortened(import.name.name), content });
                }
            }
            Payload::ComponentExportSection(exports) => {
                for export in exports {
                    let export = export?;
                    within(self.exports.len() + 1, MAX_NAMES, "exports")?;
                    // A type is exported because a function uses it, and cannot be used alone.
                    match export.kind {
                        ComponentExternalKind::Type => self.types += 1,
                        _ => self.exports.push(shortened(export.name.name)),
                    }
                }
            }
            Payload::ModuleSection { .. } => self.producers.add_module(nested),
            Payload::ComponentSection { .. } => self.may_export_async |= may_define_functions(nested),
            Payload::CustomSection(section) => self.producers.add(&section),
            _ => {}
        }
        Ok(())
    }

    fn add_types(&mut self, types: ComponentTypeSectionReader<'_>) -> Result<(), Damage> {
        let first = self.types;
        self.types = first.saturating_add(u64::from(types.count()));
        let bytes = self.file.get(types.range()).unwrap_or_default();
        if bytes.len() > MAX_TYPES || self.instances.len() > MAX_NAMES {
            self.may_export_async = true;
            return Ok(());
        }
        for (index, ty) in (first..).zip(types) {
            match ty? {
                ComponentType::Instance(items) => {
                    self.instances.insert(index, content(&items));
                }
                ComponentType::Func(function) => self.may_export_async |= function.async_,
                _ => {}
            }
        }
        Ok(())
    }
}

/// `false` for the nested component that tools write for an exported interface, which only passes functions on.
fn may_define_functions(component: &[u8]) -> bool {
    let mut found = false;
    let read = sections(component, &mut |payload, _| {
        found |= matches!(payload, Payload::ComponentCanonicalSection(_) | Payload::ComponentSection { .. });
        Ok(())
    });
    found || read.is_err()
}

/// How many levels the types of a section can have at most: each further one begins with such a pair of bytes (component model, binary format).
fn most_levels(types: &[u8]) -> usize {
    types.array_windows().filter(|pair| matches!(pair, [0x01, 0x41 | 0x42])).count()
}

fn is_type(alias: &ComponentAlias<'_>) -> bool {
    match alias {
        ComponentAlias::InstanceExport { kind, .. } => *kind == ComponentExternalKind::Type,
        ComponentAlias::Outer { kind, .. } => *kind == ComponentOuterAliasKind::Type,
        ComponentAlias::CoreInstanceExport { .. } => false,
    }
}

/// What an instance of this type consists of.
fn content(items: &[InstanceTypeDeclaration<'_>]) -> ImportContent {
    let mut content = ImportContent::default();
    // Whether each type of the instance is that of an asynchronous function.
    let mut types = Vec::new();
    for item in items {
        match item {
            InstanceTypeDeclaration::Type(ty) => types.push(matches!(ty, ComponentType::Func(func) if func.async_)),
            InstanceTypeDeclaration::Alias(alias) if is_type(alias) => types.push(false),
            InstanceTypeDeclaration::Alias(_) | InstanceTypeDeclaration::CoreType(_) => {}
            InstanceTypeDeclaration::Export { ty: ComponentTypeRef::Type(bounds), .. } => {
                types.push(false);
                content.needs_host |= *bounds == TypeBounds::SubResource;
            }
            InstanceTypeDeclaration::Export { name, ty } => {
                content.needs_host = true;
                let ComponentTypeRef::Func(ty) = ty else { continue };
                if content.asynchronous.is_none() && usize::try_from(*ty).is_ok_and(|ty| types.get(ty) == Some(&true)) {
                    content.asynchronous = Some(shortened(name.name));
                }
            }
        }
    }
    content
}

fn within(count: usize, max: usize, what: &'static str) -> Result<(), Damage> {
    if count <= max { Ok(()) } else { Err(Damage::TooMany(max, what)) }
}

/// What the tools that built a component say about it.
#[derive(Default)]
struct Producers {
    languages: Vec<String>,
    tools: Vec<String>,
    /// The language of the first module that names one. The modules after it are adapters, and parts of libraries.
    of_module: Option<Language>,
    has_line_table: bool,
}

impl Producers {
    /// Adds the notes of a module. Damage in it is found by the compiler.
    fn add_module(&mut self, module: &[u8]) {
        let mut own = Self { tools: std::mem::take(&mut self.tools), ..Self::default() };
        let _ = sections(module, &mut |payload, _| {
            match payload {
                Payload::CustomSection(section) if section.name() == ".debug_line" => self.has_line_table = true,
                Payload::CustomSection(section) => own.add(&section),
                // componentize-py leaves no other trace.
                Payload::ImportSection(section) => own.look_for_python(module.get(section.range())),
                Payload::ExportSection(section) => own.look_for_python(module.get(section.range())),
                _ => {}
            }
            Ok(())
        });
        match own.language() {
            Some(Language::Python) => self.of_module = Some(Language::Python),
            language => self.of_module = self.of_module.or(language),
        }
        self.tools = own.tools;
    }

    fn look_for_python(&mut self, names: Option<&[u8]>) {
        const LIBRARY: &[u8] = b"libpython3";
        if names.is_some_and(|names| names.windows(LIBRARY.len()).any(|part| part == LIBRARY)) {
            self.of_module = Some(Language::Python);
        }
    }

    fn add(&mut self, section: &CustomSectionReader<'_>) {
        let KnownCustom::Producers(fields) = section.as_known() else { return };
        for field in fields.into_iter().map_while(Result::ok).take(3) {
            for value in field.values.into_iter().map_while(Result::ok).take(MAX_TOOLS) {
                let (list, text) = match field.name {
                    "language" => (&mut self.languages, shortened(value.name)),
                    _ => (&mut self.tools, shortened(format!("{} {}", value.name, value.version).trim_end())),
                };
                if list.len() < MAX_TOOLS && !list.contains(&text) {
                    list.push(text);
                }
            }
        }
    }

    fn language(&self) -> Option<Language> {
        let named = |name: &str| self.languages.iter().any(|language| language == name);
        if self.of_module == Some(Language::Python) {
            self.of_module
        } else if named("JavaScript") {
            Some(Language::JavaScript)
        } else if named("Go") {
            Some(Language::Go)
        } else if named("Rust") {
            Some(Language::Rust)
        } else if self.languages.iter().any(|language| language.starts_with('C')) {
            Some(Language::C)
        } else {
            self.of_module
        }
    }
}

/// A text of the file, as it can be printed.
fn shortened(text: &str) -> String {
    printable::short_line(text, MAX_TEXT)
}
