//! Finds the place where the types of two functions differ. Types count by their structure, as in the linker.

use std::collections::{HashMap, HashSet, VecDeque};

use bellwether::printable::short_line;
use wit_bindgen_core::wit_parser::{Handle, Type, TypeDefKind, TypeOwner};

use crate::world::{Function, World};

/// The most characters of a path or a type in a message.
const LONGEST: usize = 200;

/// How a plugin has to fit a world.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    /// As the linker wants it.
    Exact,
    /// The world can have functions, optional fields and optional parameters that the plugin lacks.
    Grown,
}

/// A clause about the difference that is nearest to the signature. Each pair of types is compared once, however often it is used.
pub(super) fn first_difference(of_world: &Function<'_>, of_plugin: &Function<'_>, fit: Fit) -> Option<String> {
    let (one, other, world, plugin) = (of_world.wit, of_plugin.wit, of_world.world, of_plugin.world);
    // Only JSON can leave a part out.
    let fit = if of_world.types().into_iter().all(|ty| world.is_plain(ty)) { fit } else { Fit::Exact };
    let mut parameters: Vec<_> = one.params.iter().map(|it| (it.name.as_str(), it.ty)).collect();
    // Parameters can be renamed. So only their names tell which one is new, and then all have to agree.
    if fit == Fit::Grown && one.params.len() > other.params.len() {
        parameters = without_new(world, parameters, other.params.iter().map(|it| it.name.as_str()));
    }
    let are_named_alike = parameters.iter().map(|it| it.0).eq(other.params.iter().map(|it| it.name.as_str()));
    if one.params.len() != other.params.len() && !are_named_alike {
        let (count, plural) = (one.params.len(), if one.params.len() == 1 { "" } else { "s" });
        return Some(format!("the world has {count} parameter{plural}, and the plugin {}", other.params.len()));
    }
    // JSON names its arguments, so such a plugin would get one under the name of another.
    let places: HashMap<_, _> = parameters.iter().enumerate().map(|(at, (name, _))| (*name, at)).collect();
    let moved = other.params.iter().enumerate().find(|(at, it)| places.get(it.name.as_str()).is_some_and(|place| place != at));
    if let Some((_, moved)) = moved.filter(|_| fit == Fit::Grown) {
        return Some(format!("the parameter `{}` has another position in the world", moved.name));
    }
    let is_new = |ty| fit == Fit::Grown && other.result.is_none() && matches!(world.kind(ty), Some(TypeDefKind::Option(_)));
    if one.result.is_some() != other.result.is_some() && !one.result.is_some_and(is_new) {
        return Some(format!("only the {} has a result", if one.result.is_some() { "world" } else { "plugin" }));
    }
    let of_world = parameters.into_iter().chain(one.result.map(|ty| ("", ty)));
    let pairs = of_world.zip(other.parameter_and_result_types()).map(|((name, ty), other)| (name.to_owned(), (ty, other)));
    let (mut open, mut compared) = (pairs.collect::<VecDeque<_>>(), HashSet::new());
    while let Some((path, (ty, other))) = open.pop_front() {
        if !compared.insert((ty, other)) {
            continue;
        }
        let (mut own, others) = (outline(world, ty), outline(plugin, other));
        let labels = labels_of_parts(world, ty).into_iter().chain(std::iter::repeat(""));
        let (mut parts, other_parts): (Vec<_>, _) = (labels.zip(world.parts(ty)).collect(), plugin.parts(other));
        if fit == Fit::Grown && [own.0, others.0] == ["record"; 2] {
            parts = without_new(world, parts, others.1.iter().map(String::as_str));
            own.1 = parts.iter().map(|(name, _)| (*name).to_owned()).collect();
        }
        if own != others || parts.len() != other_parts.len() {
            return Some(format!("{} {}", subject(&path), explain((world, ty, own), (plugin, other, others))));
        }
        let path_of = |label: &str| if label.is_empty() { path.clone() } else { short_line(&format!("{path}.{label}"), LONGEST) };
        open.extend(parts.into_iter().zip(other_parts).map(|((label, part), other)| (path_of(label), (part, other))));
    }
    None
}

/// The fields or parameters of a world, without the optional ones that a plugin does not know.
fn without_new<'a, 'b>(
    world: &World,
    mut all: Vec<(&'a str, Type)>,
    known: impl Iterator<Item = &'b str>,
) -> Vec<(&'a str, Type)> {
    let known: HashSet<_> = known.collect();
    all.retain(|(name, ty)| known.contains(name) || !matches!(world.kind(*ty), Some(TypeDefKind::Option(_))));
    all
}

/// The path of a result has no first name.
fn subject(path: &str) -> String {
    match path.strip_prefix('.') {
        Some(field) => format!("`{field}` of the result"),
        None if path.is_empty() => "the result".to_owned(),
        None => format!("`{path}`"),
    }
}

fn explain(
    (world, ty, (kind, members)): (&World, Type, Outline),
    (plugin, other, (other_kind, others)): (&World, Type, Outline),
) -> String {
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

/// The kind of a type, and its members.
type Outline = (&'static str, Vec<String>);

/// All that matters of a type, except for its parts. Only for a resource do its name and its interface matter.
fn outline(world: &World, ty: Type) -> Outline {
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
