//! Estimates what wasmtime allocates for an instance without asking its limiter. A small file can instantiate its parts many times.

use wasmparser::{
    AbstractHeapType, ComponentAlias, ComponentExternalKind as Kind, ComponentInstance, ComponentOuterAliasKind,
    ComponentTypeRef, Encoding, HeapType, Instance, Payload, RefType,
};

use super::split::parser;

/// The most core instances of a guest, and the most tables. Each shared library of a component needs a few.
pub(crate) const INSTANCES: usize = 1_000;

/// The most memories of a guest. Each takes 4 GiB of address space, however small it is.
pub(crate) const MEMORIES: u32 = 64;

/// The most core instances of a build that is compiled. Each level of components can double them, and wasmtime lists them all.
const MAX_COMPILED_INSTANCES: u64 = 100_000;

/// The bytes of an empty core instance.
const INSTANCE: u64 = 512;

/// The most bytes for each of its functions, globals and the like.
const ITEM: u64 = 32;

/// What one instance of a component needs, with all that it instantiates.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Footprint {
    /// The bytes of its core instances.
    pub(crate) bytes: u64,
    /// The number of those whose modules are known.
    instances: u64,
    /// Its component instances that can have handles.
    pub(crate) handle_tables: u64,
    /// Whether it has objects or exceptions. All its modules share one heap for them, which is as large a mapping as a memory.
    pub(crate) has_heap: bool,
    /// Whether it declares types of objects.
    pub(crate) has_objects: bool,
    pub(super) has_shared_memory: bool,
    /// Instances of modules that were passed around. Each counts as the largest one.
    unknown: u64,
}

/// A module or a component that is being read.
#[derive(Default)]
struct Scope {
    is_module: bool,
    has_handles: bool,
    sum: Footprint,
    modules: Vec<Footprint>,
    components: Vec<Footprint>,
}

impl Footprint {
    /// Reads a component, which need not be valid.
    pub(crate) fn read(bytes: &[u8]) -> wasmparser::Result<Self> {
        let (mut scope, mut outer, mut largest) = (Scope::default(), Vec::new(), 0_u64);
        let (mut has_heap, mut has_objects, mut has_shared_memory) = (false, false, false);
        for payload in parser(0).parse_all(bytes) {
            match payload.inspect(|payload| has_heap |= needs_heap(payload))? {
                types @ Payload::TypeSection(_) => has_objects |= needs_heap(&types),
                Payload::MemorySection(memories) => {
                    has_shared_memory |= memories.into_iter().flatten().any(|memory| memory.shared);
                }
                Payload::Version { encoding, .. } => {
                    let inner = Scope { is_module: encoding == Encoding::Module, ..Scope::default() };
                    outer.push(std::mem::replace(&mut scope, inner));
                }
                Payload::End(_) => {
                    let Scope { is_module, mut sum, .. } = std::mem::replace(&mut scope, outer.pop().unwrap_or_default());
                    if is_module {
                        (sum.bytes, sum.instances) = (sum.bytes + INSTANCE, 1);
                        largest = largest.max(sum.bytes);
                        scope.modules.push(sum);
                    } else {
                        scope.components.push(sum);
                    }
                }
                payload => scope.add_section(payload)?,
            }
        }
        let all = scope.components.pop().unwrap_or_default();
        let bytes = all.bytes.saturating_add(all.unknown.saturating_mul(largest));
        Ok(Self { bytes, has_heap, has_objects, has_shared_memory, ..all })
    }

    pub(super) fn check_instances(&self) -> wasmtime::Result<()> {
        let most = MAX_COMPILED_INSTANCES;
        wasmtime::ensure!(self.instances <= most, "it has more than {most} core instances: use at most {INSTANCES}");
        Ok(())
    }

    fn add(&mut self, part: Option<&Self>) {
        let Some(part) = part else { return };
        self.bytes = self.bytes.saturating_add(part.bytes);
        self.instances = self.instances.saturating_add(part.instances);
        self.handle_tables = self.handle_tables.saturating_add(part.handle_tables);
        self.unknown = self.unknown.saturating_add(part.unknown);
    }
}

/// The bodies of functions are not read, because that would slow down every load. Without these declarations, they can cause only an
/// empty heap. The budget finds that in its next reading of the system, and a pool has a spare memory for each instance.
fn needs_heap(section: &Payload<'_>) -> bool {
    use AbstractHeapType::{Func, NoFunc};
    let is_object = |to: RefType| matches!(to.heap_type(), HeapType::Abstract { ty, .. } if !matches!(ty, Func | NoFunc));
    match section {
        Payload::TagSection(tags) => tags.count() > 0,
        Payload::TypeSection(types) => types.clone().into_iter_err_on_gc_types().any(|function| function.is_err()),
        Payload::TableSection(tables) => tables.clone().into_iter().flatten().any(|table| is_object(table.ty.element_type)),
        Payload::GlobalSection(globals) => {
            globals.clone().into_iter().flatten().filter_map(|global| global.ty.content_type.as_reference_type()).any(is_object)
        }
        _ => false,
    }
}

impl Scope {
    fn add_section(&mut self, payload: Payload<'_>) -> wasmparser::Result<()> {
        match payload {
            Payload::ImportSection(items) => self.sum.bytes += ITEM * u64::from(items.count()),
            Payload::FunctionSection(items) => self.sum.bytes += ITEM * u64::from(items.count()),
            Payload::GlobalSection(items) => self.sum.bytes += ITEM * u64::from(items.count()),
            Payload::TagSection(items) => self.sum.bytes += ITEM * u64::from(items.count()),
            Payload::DataCountSection { count, .. } => self.sum.bytes += ITEM * u64::from(count),
            // An element can be one byte in the file.
            Payload::ElementSection(items) => self.sum.bytes += ITEM / 2 * items.range().len() as u64,
            Payload::ComponentCanonicalSection(_) if !self.has_handles => {
                self.has_handles = true;
                self.sum.handle_tables = self.sum.handle_tables.saturating_add(1);
            }
            Payload::InstanceSection(instances) => {
                for instance in instances {
                    if let Instance::Instantiate { module_index, .. } = instance? {
                        self.sum.add(self.modules.get(module_index as usize));
                    }
                }
            }
            Payload::ComponentInstanceSection(instances) => {
                for instance in instances {
                    if let ComponentInstance::Instantiate { component_index, .. } = instance? {
                        self.sum.add(self.components.get(component_index as usize));
                    }
                }
            }
            Payload::ComponentImportSection(imports) => {
                for import in imports {
                    match import?.ty {
                        ComponentTypeRef::Module(_) => self.add_unknown(Kind::Module),
                        ComponentTypeRef::Component(_) => self.add_unknown(Kind::Component),
                        _ => {}
                    }
                }
            }
            Payload::ComponentExportSection(exports) => {
                for export in exports {
                    self.add_unknown(export?.kind);
                }
            }
            Payload::ComponentAliasSection(aliases) => {
                for alias in aliases {
                    self.add_unknown(match alias? {
                        ComponentAlias::InstanceExport { kind, .. } => kind,
                        ComponentAlias::Outer { kind: ComponentOuterAliasKind::CoreModule, .. } => Kind::Module,
                        ComponentAlias::Outer { kind: ComponentOuterAliasKind::Component, .. } => Kind::Component,
                        _ => continue,
                    });
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Gives the next index to something that is defined elsewhere. The usual tools instantiate parts where they define them.
    fn add_unknown(&mut self, kind: Kind) {
        let most = INSTANCES as u64;
        match kind {
            Kind::Module => self.modules.push(Footprint { unknown: 1, ..Footprint::default() }),
            Kind::Component => self.components.push(Footprint { unknown: most, handle_tables: most, ..Footprint::default() }),
            _ => {}
        }
    }
}
