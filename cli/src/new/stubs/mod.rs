//! The first source of a plugin for the world of a platform: each export is there, and returns an empty value. One has a test.

use std::collections::{BTreeMap, BTreeSet};

use wit_bindgen_core::wit_parser::{
    Docs, FunctionKind, InterfaceId, Param, Type, TypeDefKind, TypeId, TypeOwner, WorldItem, WorldKey,
};

use super::Language;
use crate::failure::Failure;
use crate::world::{Function, World};

mod limits;
mod python;
mod rust;
mod typescript;

/// The paths and texts of source files.
type Files = Vec<(String, String)>;

/// Writes the sources for a world.
///
/// # Errors
/// If the world exports something that the language's tools cannot build, or that has no stubs.
pub(super) fn generate(language: Language, world: &World) -> Result<Files, Failure> {
    let functions = world.functions(world.exports());
    let refused =
        |why: String| Failure::usage(format!("{why}: leave --world out, and put the world into the project's `wit` by hand"));
    if functions.is_empty() {
        return Err(Failure::usage(
            "the world exports no function, so a plugin has nothing to do: name the world that plugins have",
        ));
    }
    for function in &functions {
        if let Some(ty) = function.unsupported_type() {
            return Err(refused(format!("`{}` uses `{}`, for which there are no stubs", function.name(), world.type_name(ty))));
        }
    }
    if let Some(obstacle) = limits::obstacle(language, world) {
        return Err(Failure::usage(obstacle));
    }
    match language {
        Language::Rust => Ok(rust::generate(world)),
        Language::Python => Ok(python::generate(world)),
        Language::TypeScript => Ok(typescript::generate(world)),
        Language::C => Err(refused("there are no stubs for C".to_owned())),
    }
}

/// The exports of the world itself, or of one interface.
struct Scope<'a> {
    interface: Option<&'a WorldKey>,
    /// Those that belong to no resource.
    functions: Vec<Function<'a>>,
    resources: Vec<(TypeId, Vec<Function<'a>>)>,
}

/// The scopes that need code, the world's own first.
fn scopes(world: &World) -> Vec<Scope<'_>> {
    let all = world.functions(world.exports());
    let scope = |interface, types: Vec<TypeId>| {
        let of =
            |resource| all.iter().filter(|it| it.interface == interface && it.wit.kind.resource() == resource).copied().collect();
        let resources = types.into_iter().filter(|id| world.resolve.types[*id].kind == TypeDefKind::Resource);
        Scope { interface, functions: of(None), resources: resources.map(|id| (id, of(Some(id)))).collect() }
    };
    let interfaces = world.exports().iter().filter_map(|(key, item)| {
        Some(scope(Some(key), world.resolve.interfaces[interface_id(item)?].types.values().copied().collect()))
    });
    let scopes = [scope(None, Vec::new())].into_iter().chain(interfaces);
    scopes.filter(|scope| !scope.functions.is_empty() || !scope.resources.is_empty()).collect()
}

fn interface_id(item: &WorldItem) -> Option<InterfaceId> {
    if let WorldItem::Interface { id, .. } = item { Some(*id) } else { None }
}

/// Where the bindings have a type or a function.
#[derive(Clone, Copy)]
enum Home<'a> {
    World,
    Import(&'a WorldKey),
    Export(&'a WorldKey),
}

/// An interface can be both imported and exported. Exported interfaces then mean the export, and the world's own functions the import.
fn home_of(world: &World, ty: TypeId, in_interface: bool) -> Home<'_> {
    let TypeOwner::Interface(owner) = world.resolve.types[ty].owner else { return Home::World };
    let has_type = |(_, item): &(&WorldKey, &WorldItem)| interface_id(item) == Some(owner);
    let export = world.exports().iter().find(has_type).filter(|_| in_interface).map(|(key, _)| Home::Export(key));
    export.or_else(|| world.imports().iter().find(has_type).map(|(key, _)| Home::Import(key))).unwrap_or(Home::World)
}

/// The name of a type in WIT.
fn wit_name(world: &World, ty: TypeId) -> &str {
    world.resolve.types[ty].name.as_deref().unwrap_or_default()
}

/// The resource itself, if this is another name of it.
fn original(world: &World, resource: TypeId) -> TypeId {
    if let Type::Id(id) = world.dealias(Type::Id(resource)) { id } else { resource }
}

/// Whether a stub can return a value of this type, which it cannot if that needs a resource. The value has the first case of a variant.
fn has_empty_value(world: &World, ty: Type) -> bool {
    let needed = match world.kind(ty) {
        Some(TypeDefKind::Handle(_) | TypeDefKind::Resource) => return false,
        Some(TypeDefKind::Record(_) | TypeDefKind::Tuple(_)) => world.parts(ty),
        Some(TypeDefKind::Variant(variant)) => variant.cases.iter().take(1).filter_map(|case| case.ty).collect(),
        Some(TypeDefKind::Result(result)) => result.ok.into_iter().collect(),
        _ => Vec::new(),
    };
    needed.into_iter().all(|part| has_empty_value(world, part))
}

/// The export that the first test calls: it needs neither a resource nor a host's executor. One with a result is preferred.
fn tested(world: &World) -> Option<Function<'_>> {
    let mut functions = world.functions(world.exports());
    functions.retain(|function| {
        function.wit.kind == FunctionKind::Freestanding
            && function.wit.parameter_and_result_types().all(|ty| has_empty_value(world, ty))
    });
    functions.into_iter().min_by_key(|function| returned(function).0.is_none())
}

fn is_method(function: &Function<'_>) -> bool {
    matches!(function.wit.kind, FunctionKind::Method(_) | FunctionKind::AsyncMethod(_))
}

fn is_constructor(function: &Function<'_>) -> bool {
    matches!(function.wit.kind, FunctionKind::Constructor(_))
}

/// The parameters of a function, without the `self` of a method.
fn params<'a>(function: &Function<'a>) -> impl Iterator<Item = &'a Param> + use<'a> {
    function.wit.params.iter().skip(is_method(function).into())
}

/// For languages in which `err` is an exception: the type that a function returns, and whether its error is a text.
fn returned(function: &Function<'_>) -> (Option<Type>, bool) {
    let world = function.world;
    match function.wit.result.and_then(|ty| world.kind(ty)) {
        Some(TypeDefKind::Result(result)) => (result.ok, result.err.map(|ty| world.dealias(ty)) == Some(Type::String)),
        _ => (function.wit.result, false),
    }
}

/// The functions that the platform offers, apart from those of resources and of well-known packages.
fn platform_functions(world: &World) -> Vec<Function<'_>> {
    let is_common = |name: String| name.starts_with("bellwether:") || name.starts_with("wasi:");
    let mut functions = world.functions(world.imports());
    functions.retain(|function| function.wit.kind.resource().is_none() && !function.interface_name().is_some_and(is_common));
    functions
}

/// A list in a comment whose lines begin with `mark`, of how the functions of the platform are reached. Empty if it has none.
fn platform_comment(world: &World, mark: &str, how: impl Fn(&Function<'_>) -> String) -> String {
    let lines: Vec<_> = platform_functions(world).iter().map(|function| format!("{mark}   {}\n", how(function))).collect();
    if lines.is_empty() { String::new() } else { format!("\n{mark} The platform has these functions:\n{}", lines.concat()) }
}

/// The documentation of WIT as a comment whose lines begin with `mark`.
fn comment(docs: &Docs, mark: &str) -> String {
    let lines = docs.contents.iter().flat_map(|text| text.split(['\n', '\u{2028}', '\u{2029}']));
    lines.map(|line| format!("{mark} {}", line.replace('\r', "")).trim_end().to_owned() + "\n").collect()
}

fn indented(text: &str, indentation: &str) -> String {
    text.lines().map(|line| if line.is_empty() { "\n".to_owned() } else { format!("{indentation}{line}\n") }).collect()
}

/// A name that a language keeps for itself gets `_` after it, as in the bindings.
fn escaped(name: String, keywords: &str) -> String {
    if keywords.split_whitespace().any(|keyword| keyword == name) { name + "_" } else { name }
}

/// The names at the top of a source file. A name that is taken gets a number.
struct Names {
    taken: BTreeSet<String>,
    /// The name in the file, by module and by the name there. The module of the file's own names begins with a space.
    known: BTreeMap<(String, String), String>,
}

impl Names {
    /// `reserved` are the names that the code uses without an import.
    fn new(reserved: &str) -> Self {
        Self { taken: reserved.split_whitespace().map(str::to_owned).collect(), known: BTreeMap::new() }
    }

    /// The name that an item of a module has in the file.
    fn import(&mut self, module: &str, item: &str) -> String {
        let Self { taken, known } = self;
        let name = known.entry((module.to_owned(), item.to_owned())).or_insert_with(|| {
            let (mut name, mut number) = (item.to_owned(), 1);
            while !taken.insert(name.clone()) {
                number += 1;
                name = format!("{item}{number}");
            }
            name
        });
        name.clone()
    }

    /// The name of something that the file defines itself. `scope` keeps things of one name apart.
    fn define(&mut self, scope: &str, item: &str) -> String {
        self.import(&format!(" {scope}"), item)
    }

    /// The modules in order, each with its items as `Item` or `Item as Other`.
    fn imports(&self) -> BTreeMap<&str, Vec<String>> {
        let mut modules = BTreeMap::<_, Vec<_>>::new();
        for ((module, item), name) in self.known.iter().filter(|((module, _), _)| !module.starts_with(' ')) {
            modules.entry(module.as_str()).or_default().push(if name == item {
                name.clone()
            } else {
                format!("{item} as {name}")
            });
        }
        modules
    }
}
