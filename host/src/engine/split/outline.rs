//! Reads the sections of a component, and refuses one whose modules could not be replaced by imports.

use wasmparser::{
    ComponentAlias, ComponentAliasSectionReader, ComponentExternalKind, ComponentInstance, ComponentOuterAliasKind,
    ComponentTypeRef, InstanceSectionReader, Parser, Payload,
};

use super::core_module::CoreModule;

/// The sections of the outermost component, without the custom ones. Those have no effect, and can differ in each build.
pub(super) struct Outline<'a>(pub(super) Vec<Section<'a>>);

pub(super) enum Section<'a> {
    Module(Box<CoreModule<'a>>),
    /// This and `Aliases` are the only sections with indices of modules or core instances.
    CoreInstances(InstanceSectionReader<'a>),
    Aliases(ComponentAliasSectionReader<'a>),
    Other {
        id: u8,
        data: &'a [u8],
    },
}

impl<'a> Outline<'a> {
    /// `None` unless the outermost component defines all modules, and does nothing with them but instantiate them.
    pub(super) fn read(wasm: &'a [u8]) -> Option<Self> {
        if !Parser::is_component(wasm) {
            return None;
        }
        let (mut sections, mut depth) = (Vec::new(), 0_usize);
        let mut payloads = super::parser(0).parse_all(wasm);
        while let Some(payload) = payloads.next() {
            let payload = payload.ok()?;
            if passes_modules(&payload).ok()? {
                return None;
            }
            match payload {
                Payload::Version { .. } => depth += 1,
                Payload::End(_) => depth = depth.checked_sub(1)?,
                Payload::ModuleSection { unchecked_range, .. } if depth == 1 => {
                    let module = CoreModule::read(wasm.get(unchecked_range.clone())?, unchecked_range.start, &mut payloads)?;
                    sections.push(Section::Module(Box::new(module)));
                }
                Payload::ModuleSection { .. } => return None,
                Payload::CustomSection(_) => {}
                _ if depth > 1 => {}
                Payload::InstanceSection(instances) => sections.push(Section::CoreInstances(instances)),
                Payload::ComponentAliasSection(aliases) => sections.push(Section::Aliases(aliases)),
                payload => {
                    let (id, range) = payload.as_section()?;
                    sections.push(Section::Other { id, data: wasm.get(range)? });
                }
            }
        }
        Some(Self(sections))
    }

    pub(super) fn modules(&self) -> impl Iterator<Item = &CoreModule<'a>> {
        self.0.iter().filter_map(|section| match section {
            Section::Module(module) => Some(&**module),
            _ => None,
        })
    }
}

/// Whether a section imports, exports or passes on a module, or has a core type, as each imported module needs one.
fn passes_modules(payload: &Payload<'_>) -> wasmparser::Result<bool> {
    fn any<T>(items: impl IntoIterator<Item = wasmparser::Result<T>>, is: impl Fn(T) -> bool) -> wasmparser::Result<bool> {
        items.into_iter().try_fold(false, |found, item| Ok(is(item?) || found))
    }
    let is_module = |kind| kind == ComponentExternalKind::Module;
    match payload {
        Payload::CoreTypeSection(_) => Ok(true),
        Payload::ComponentImportSection(imports) => any(imports.clone(), |it| matches!(it.ty, ComponentTypeRef::Module(_))),
        Payload::ComponentExportSection(exports) => any(exports.clone(), |export| is_module(export.kind)),
        Payload::ComponentInstanceSection(instances) => any(instances.clone(), |instance| match instance {
            ComponentInstance::Instantiate { args, .. } => args.iter().any(|argument| is_module(argument.kind)),
            ComponentInstance::FromExports(exports) => exports.iter().any(|export| is_module(export.kind)),
        }),
        Payload::ComponentAliasSection(aliases) => any(aliases.clone(), |alias| match alias {
            ComponentAlias::InstanceExport { kind, .. } => is_module(kind),
            ComponentAlias::CoreInstanceExport { .. } => false,
            ComponentAlias::Outer { kind, .. } => {
                matches!(kind, ComponentOuterAliasKind::CoreModule | ComponentOuterAliasKind::CoreType)
            }
        }),
        _ => Ok(false),
    }
}
