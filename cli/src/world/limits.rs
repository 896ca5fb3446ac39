//! The limits of a world. A short text can use one type many times in the next, and tools write each use out.

use wit_bindgen_core::wit_parser::{Type, TypeDef, TypeDefKind, WorldItem};

use super::World;

/// The most functions, imported and exported. All of WASI has some 500.
const MAX_FUNCTIONS: usize = 5_000;

/// The most levels of a type, with its aliases. No component can have more.
const MAX_LEVELS: usize = 100;

/// The most parts of all types and functions, if each use of a type counts. No component can have more.
const MAX_PARTS: usize = 1_000_000;

/// This many bytes of names count as one more part.
const NAME_BYTES: usize = 16;

#[derive(Clone, Copy, Default)]
struct Size {
    levels: usize,
    parts: usize,
}

/// An error continues a sentence about the world or its component.
pub(super) fn check(world: &World) -> Result<(), String> {
    // A type comes after those that it uses.
    let mut sizes = Vec::<Size>::new();
    let size = |sizes: &[Size], ty| match ty {
        Type::Id(id) => sizes.get(id.index()).copied().unwrap_or_default(),
        _ => Size { levels: 0, parts: 1 },
    };
    for (id, definition) in &world.resolve.types {
        let parts = if let TypeDefKind::Type(original) = definition.kind { vec![original] } else { world.parts(Type::Id(id)) };
        let own = Size { levels: 1, parts: 1 + name_bytes(definition) / NAME_BYTES };
        let whole = parts.into_iter().map(|part| size(&sizes, part)).fold(own, |whole, part| Size {
            levels: whole.levels.max(part.levels + 1),
            parts: whole.parts.saturating_add(part.parts),
        });
        if whole.levels > MAX_LEVELS {
            return Err(format!("has a type with more than {MAX_LEVELS} levels: nest it less, and use fewer aliases"));
        }
        sizes.push(whole);
    }
    let (mut functions, mut parts) = (0, 0_usize);
    for (key, item) in world.imports().iter().chain(world.exports()) {
        let mut types = match item {
            WorldItem::Interface { id, .. } => world.resolve.interfaces[*id].types.values().map(|id| Type::Id(*id)).collect(),
            WorldItem::Type { id, .. } => vec![Type::Id(*id)],
            WorldItem::Function(_) => Vec::new(),
        };
        let interface = world.resolve.name_world_key(key).len();
        for function in world.functions([(key, item)]).into_iter().map(|function| function.wit) {
            let names = function.params.iter().fold(interface + function.name.len(), |sum, it| sum + it.name.len());
            (functions, parts) = (functions + 1, parts.saturating_add(names / NAME_BYTES));
            types.extend(function.parameter_and_result_types());
        }
        parts = types.into_iter().fold(parts, |sum, ty| sum.saturating_add(size(&sizes, ty).parts));
        if functions > MAX_FUNCTIONS {
            return Err(format!("has more than {MAX_FUNCTIONS} functions: use fewer"));
        }
        if parts > MAX_PARTS {
            return Err(format!("has types with more than {MAX_PARTS} parts, if each use of a type counts: use fewer"));
        }
    }
    Ok(())
}

/// The bytes of the texts that a use of this type can repeat.
fn name_bytes(definition: &TypeDef) -> usize {
    let members = match &definition.kind {
        TypeDefKind::Record(record) => record.fields.iter().map(|it| it.name.len()).sum(),
        TypeDefKind::Variant(variant) => variant.cases.iter().map(|it| it.name.len()).sum(),
        TypeDefKind::Enum(cases) => cases.cases.iter().map(|it| it.name.len()).sum(),
        TypeDefKind::Flags(flags) => flags.flags.iter().map(|it| it.name.len()).sum(),
        _ => definition.docs.contents.as_ref().map_or(0, String::len),
    };
    members + definition.name.as_ref().map_or(0, String::len)
}
