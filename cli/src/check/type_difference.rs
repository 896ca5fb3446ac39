//! Finds the place where the types of two functions differ. Types count by their structure, as in the linker.

use std::collections::{HashSet, VecDeque};

use bellwether::printable::short_line;
use wit_bindgen_core::wit_parser::{Handle, Type, TypeDefKind, TypeOwner};

use crate::world::{Function, World};

/// The most characters of a path or a type in a message.
const LONGEST: usize = 200;

/// A clause about the difference that is nearest to the signature. Each pair of types is compared once, however often it is used.
pub(super) fn first_difference(of_world: &Function<'_>, of_plugin: &Function<'_>) -> Option<String> {
    let (one, other) = (of_world.wit, of_plugin.wit);
    if one.params.len() != other.params.len() {
        let (count, plural) = (one.params.len(), if one.params.len() == 1 { "" } else { "s" });
        return Some(format!("the world has {count} parameter{plural}, and the plugin {}", other.params.len()));
    }
    if one.result.is_some() != other.result.is_some() {
        return Some(format!("only the {} has a result", if one.result.is_some() { "world" } else { "plugin" }));
    }
    let paths = one.params.iter().map(|param| param.name.clone()).chain([String::new()]);
    let mut open: VecDeque<_> = paths.zip(one.parameter_and_result_types().zip(other.parameter_and_result_types())).collect();
    let (world, plugin, mut compared) = (of_world.world, of_plugin.world, HashSet::new());
    while let Some((path, (ty, other))) = open.pop_front() {
        if !compared.insert((ty, other)) {
            continue;
        }
        let (parts, other_parts) = (world.parts(ty), plugin.parts(other));
        if outline(world, ty) != outline(plugin, other) || parts.len() != other_parts.len() {
            return Some(format!("{} {}", subject(&path), explain((world, ty), (plugin, other))));
        }
        let mut labels = labels_of_parts(world, ty).into_iter();
        let mut path_of_next =
            || labels.next().map_or_else(|| path.clone(), |label| short_line(&format!("{path}.{label}"), LONGEST));
        open.extend(parts.into_iter().zip(other_parts).map(|pair| (path_of_next(), pair)));
    }
    None
}

/// The path of a result has no first name.
fn subject(path: &str) -> String {
    match path.strip_prefix('.') {
        Some(field) => format!("`{field}` of the result"),
        None if path.is_empty() => "the result".to_owned(),
        None => format!("`{path}`"),
    }
}

fn explain((world, ty): (&World, Type), (plugin, other): (&World, Type)) -> String {
    let ((kind, members), (other_kind, others)) = (outline(world, ty), outline(plugin, other));
    let member = match kind {
        "record" => "field",
        "variant" | "enum" => "case",
        "flags" => "flag",
        _ => "",
    };
    if kind == other_kind && matches!(world.kind(ty), Some(TypeDefKind::Handle(_))) {
        return "is a resource of another interface or with another name in the plugin".to_owned();
    }
    if kind != other_kind || member.is_empty() {
        let [ty, other] = [world.type_name(ty), plugin.type_name(other)].map(|name| short_line(&name, LONGEST));
        return format!("is `{ty}` in the world, and `{other}` in the plugin");
    }
    for (side, own, rest) in [("world", &members, &others), ("plugin", &others, &members)] {
        let rest: HashSet<_> = rest.iter().collect();
        if let Some(name) = own.iter().find(|name| !rest.contains(name)) {
            return format!("has the {member} `{name}` only in the {side}");
        }
    }
    let moved = members.iter().zip(&others).find(|(name, other)| name != other);
    moved.map_or_default(|(name, other)| format!("has the {member} `{name}` in the world where the plugin has `{other}`"))
}

fn labels_of_parts(world: &World, ty: Type) -> Vec<&str> {
    match world.kind(ty) {
        Some(TypeDefKind::Record(record)) => record.fields.iter().map(|field| field.name.as_str()).collect(),
        Some(TypeDefKind::Variant(variant)) => {
            variant.cases.iter().filter(|case| case.ty.is_some()).map(|case| case.name.as_str()).collect()
        }
        Some(TypeDefKind::Result(result)) => [result.ok.map(|_| "ok"), result.err.map(|_| "err")].into_iter().flatten().collect(),
        _ => Vec::new(),
    }
}

/// All that matters of a type, except for its parts. Only for a resource do its name and its interface matter.
fn outline(world: &World, ty: Type) -> (&'static str, Vec<String>) {
    let Some(kind) = world.kind(ty) else { return ("", vec![world.type_name(ty)]) };
    let members = match kind {
        TypeDefKind::Record(record) => record.fields.iter().map(|field| field.name.clone()).collect(),
        TypeDefKind::Variant(variant) => {
            variant.cases.iter().map(|case| format!("{}{}", case.name, if case.ty.is_some() { "(…)" } else { "" })).collect()
        }
        TypeDefKind::Enum(cases) => cases.cases.iter().map(|case| case.name.clone()).collect(),
        TypeDefKind::Flags(flags) => flags.flags.iter().map(|flag| flag.name.clone()).collect(),
        TypeDefKind::Result(result) => vec![result.ok.is_some().to_string()],
        TypeDefKind::FixedLengthList(_, length) => vec![length.to_string()],
        TypeDefKind::Handle(Handle::Own(resource) | Handle::Borrow(resource)) => {
            let Type::Id(resource) = world.dealias(Type::Id(*resource)) else { return ("", Vec::new()) };
            let interface = match world.resolve.types[resource].owner {
                TypeOwner::Interface(id) => world.resolve.canonicalized_id_of(id),
                _ => None,
            };
            [world.type_name(ty)].into_iter().chain(interface).collect()
        }
        _ => Vec::new(),
    };
    (kind.as_str(), members)
}
