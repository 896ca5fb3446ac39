//! Writes the parts of a component. The memory of a snapshot adds a module and core instances, so later ones get new indices.

use wasm_encoder::reencode::{ReencodeComponent as _, RoundtripReencoder};
use wasm_encoder::{
    Component, ComponentAliasSection, ComponentImportSection, ComponentSectionId, ComponentTypeRef, CoreTypeSection,
    InstanceSection, ModuleArg, ModuleType, RawSection,
};
use wasmparser::{ComponentAlias, ComponentAliasSectionReader, Instance, InstanceSectionReader};

use super::core_module::{CoreModule, DATA_INSTANCE};
use super::outline::{Outline, Section};
use super::{ImportedModule, Move, Needs, Split, Splitting, import_name};

/// The most modules that are taken out. Python has six. Each takes mappings of the process, which are limited for all tenants together.
const MAX_IMPORTED: usize = 16;

/// The component must be valid.
pub(super) fn write(outline: Outline<'_>, splitting: Splitting) -> Option<Split<'_>> {
    let imported_pages = outline.modules().map(CoreModule::imported_pages).max().unwrap_or(0);
    let mut writer = Writer { imported_pages, is_forced: splitting == Splitting::Everything, ..Writer::default() };
    for section in outline.0 {
        match section {
            Section::Module(module) => writer.add_module(&module)?,
            Section::CoreInstances(instances) => writer.add_instances(instances)?,
            Section::Aliases(aliases) => writer.add_aliases(aliases)?,
            Section::Other { id, data } => _ = writer.rest.section(&RawSection { id, data }),
        }
    }
    let Writer { rest, imported, moves, needs, .. } = writer;
    (!imported.is_empty()).then(|| Split { rest: rest.finish(), modules: imported, moves, needs })
}

#[derive(Default)]
struct Writer<'a> {
    /// The most that any module asks of a memory.
    imported_pages: u64,
    is_forced: bool,
    rest: Component,
    imported: Vec<ImportedModule<'a>>,
    moves: Vec<Move>,
    needs: Needs,
    /// The modules and core instances of the file, by their index there. A module is taken when it is instantiated.
    modules: Vec<Option<NewModule>>,
    instances: Vec<u32>,
    module_count: u32,
    instance_count: u32,
}

/// A module of the file in the rest.
struct NewModule {
    index: u32,
    /// The index of the module that has its memory now.
    data: Option<u32>,
    needs: Needs,
}

impl<'a> Writer<'a> {
    fn add_module(&mut self, module: &CoreModule<'a>) -> Option<()> {
        let (mut data, mut imported_as) = (None, None);
        let (index, code_start) = if module.is_snapshot() || self.is_forced && module.has_separable_memory() {
            let parts = module.separate_memory(self.imported_pages)?;
            data = Some(self.import(ImportedModule::Data(parts.data_module), &parts.data_type)?);
            self.define(&parts.code_module, parts.code_start)
        } else if self.should_import(module) {
            imported_as = Some(self.imported.len());
            (self.import(ImportedModule::Code(module.bytes), &module.ty()?)?, module.code.start)
        } else {
            self.define(module.bytes, module.code.start)
        };
        let (now, before) = (code_start..code_start + module.code.len(), module.start + module.code.start);
        self.moves.push(Move { module: imported_as, now, before });
        let needs = Needs { memories: module.own_memories, tables: module.own_tables };
        self.modules.push(Some(NewModule { index, data, needs }));
        Some(())
    }

    fn should_import(&self, module: &CoreModule<'a>) -> bool {
        // A backtrace could not tell two equal ones apart.
        (module.is_large_library() || module.has_variables_but_no_memory() || self.is_forced)
            && !self.imported.contains(&ImportedModule::Code(module.bytes))
    }

    /// Returns the module's index, and the start of its code in the rest.
    fn define(&mut self, module: &[u8], code_start: usize) -> (u32, usize) {
        self.rest.section(&RawSection { id: ComponentSectionId::CoreModule.into(), data: module });
        (next(&mut self.module_count), self.rest.as_slice().len() - module.len() + code_start)
    }

    /// Returns the module's index.
    fn import(&mut self, module: ImportedModule<'a>, ty: &ModuleType) -> Option<u32> {
        if self.imported.len() == MAX_IMPORTED {
            return None;
        }
        let mut types = CoreTypeSection::new();
        types.ty().module(ty);
        // The file has no core types, so there is one for each import.
        let (name, ty) = (import_name(self.imported.len()), ComponentTypeRef::Module(self.imported.len().try_into().ok()?));
        self.rest.section(&types).section(ComponentImportSection::new().import(name.as_str(), ty));
        self.imported.push(module);
        Some(next(&mut self.module_count))
    }

    fn add_instances(&mut self, instances: InstanceSectionReader<'_>) -> Option<()> {
        let mut section = InstanceSection::new();
        for instance in instances {
            match instance.ok()? {
                Instance::Instantiate { module_index, args } => {
                    // No tool instantiates a module twice. wasmtime would keep the names of its imports for each time.
                    let module = self.modules.get_mut(module_index as usize)?.take()?;
                    let renumbered = args.iter().map(|arg| Some((arg.name, ModuleArg::Instance(self.instance(arg.index)?))));
                    let mut arguments = renumbered.collect::<Option<Vec<_>>>()?;
                    if let Some(data) = module.data {
                        section.instantiate(data, None::<(&str, ModuleArg)>);
                        arguments.push((DATA_INSTANCE, ModuleArg::Instance(next(&mut self.instance_count))));
                    }
                    section.instantiate(module.index, arguments);
                    self.needs.memories = self.needs.memories.saturating_add(module.needs.memories);
                    self.needs.tables = self.needs.tables.saturating_add(module.needs.tables);
                }
                exports @ Instance::FromExports(_) => RoundtripReencoder.parse_instance(&mut section, exports).ok()?,
            }
            self.instances.push(next(&mut self.instance_count));
        }
        self.rest.section(&section);
        Some(())
    }

    fn add_aliases(&mut self, aliases: ComponentAliasSectionReader<'_>) -> Option<()> {
        let mut section = ComponentAliasSection::new();
        for alias in aliases {
            let mut alias = alias.ok()?;
            if let ComponentAlias::CoreInstanceExport { instance_index, .. } = &mut alias {
                *instance_index = self.instance(*instance_index)?;
            }
            section.alias(RoundtripReencoder.component_alias(alias).ok()?);
        }
        self.rest.section(&section);
        Some(())
    }

    fn instance(&self, index_in_file: u32) -> Option<u32> {
        self.instances.get(index_in_file as usize).copied()
    }
}

/// A valid component has at most some thousands of each.
fn next(count: &mut u32) -> u32 {
    std::mem::replace(count, count.saturating_add(1))
}
