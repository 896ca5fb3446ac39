//! Stubs in Python, with the names that componentize-py gives.

use std::fmt::Write as _;

use heck::{ToShoutySnakeCase as _, ToSnakeCase as _, ToUpperCamelCase as _};
use wit_bindgen_core::wit_parser::{Handle, Type, TypeDefKind, TypeId, WorldKey};

use super::{
    Files, Home, Names, comment, escaped, has_empty_value, home_of, indented, interface_id, is_constructor, is_method, original,
    params, platform_comment, returned, scopes, tested, wit_name,
};
use crate::world::{Function, World};

const KEYWORDS: &str = "False None True and as assert async await break class continue def del elif else except finally for from global \
    if import in is lambda nonlocal not or pass raise return try while with yield";

const HEAD: &str = r#""""A plugin: it exports the functions of the world in `wit`. Each returns an empty value until you write it.

Locks, caches and settings: `from bellwether_guest import Cache, lock, setting`. `urllib.request.urlopen` sends requests, and `print` logs.
""""#;

/// A class can use a name before that is defined, and a method called `list` does not hide the type.
const LATE_ANNOTATIONS: &str = "from __future__ import annotations";

const SDK: &str = "bellwether_guest";

/// The module of `Ok`, `Err`, `Result` and `Some`.
const TYPES: &str = "componentize_py_types";

/// For a world of which no export can be called without a host.
const TEST_OF_CACHE: &str = r#""""Only a host can call the exports. Put their logic into functions on plain values, and test those here."""

from importlib import import_module

from bellwether_guest import Cache


def test_plugin_loads_with_caches_in_memory() -> None:
    import_module("app")
    assert Cache("visits").increment("Ann") == 1
"#;

pub(super) fn generate(world: &World) -> Files {
    let (scopes, mut files) = (scopes(world), Vec::new());
    // componentize-py finds the classes by their names, so no import may take one.
    let mut app = Writer::new(world, &scopes.iter().map(|scope| class_of(world, scope.interface)).collect::<Vec<_>>());
    let mut classes = String::new();
    for scope in &scopes {
        app.in_interface = scope.interface.is_some();
        classes += &app.class(&class_of(world, scope.interface), &scope.functions);
        let Some(key) = scope.interface.filter(|_| !scope.resources.is_empty()) else { continue };
        let names: Vec<_> = scope.resources.iter().map(|(id, _)| camel(wit_name(world, *id))).collect();
        let (mut module, name) = (Writer::new(world, &names), resource_module(world, key));
        (module.in_interface, module.resources_of) = (true, Some(key));
        let code: String =
            names.iter().zip(&scope.resources).map(|(name, (_, functions))| module.class(name, functions)).collect();
        let head = format!("\"\"\"The resources of the interface `{}`.\"\"\"\n\n{LATE_ANNOTATIONS}", world.short_name(key));
        files.push((format!("{name}.py"), format!("{head}\n{}{code}", module.imports())));
    }
    let platform = platform_comment(world, "#", |function| match function.interface {
        Some(WorldKey::Name(_)) => format!("{}, which componentize-py cannot import from an inline interface", function.name()),
        key => format!("from {} import {}", module(world, key.map_or(Home::World, Home::Import)), snake(&function.wit.name)),
    });
    files.push(("app.py".to_owned(), format!("{HEAD}\n\n{LATE_ANNOTATIONS}\n{}{platform}{classes}", app.imports())));
    files.push(("test_app.py".to_owned(), test(world).unwrap_or_else(|| TEST_OF_CACHE.to_owned())));
    files
}

/// The module in which componentize-py looks for the resources of an exported interface.
pub(super) fn resource_module(world: &World, interface: &WorldKey) -> String {
    snake(&unique_name(world, Home::Export(interface)))
}

fn class_of(world: &World, interface: Option<&WorldKey>) -> String {
    interface.map_or_else(|| "WitWorld".to_owned(), |key| camel(&unique_name(world, Home::Export(key))))
}

fn test(world: &World) -> Option<String> {
    let function = tested(world)?;
    let mut writer = Writer { in_interface: function.interface.is_some(), ..Writer::new(world, &[]) };
    let class = writer.names.import("app", &class_of(world, function.interface));
    let arguments = params(&function).map(|param| writer.empty(param.ty)).collect::<Option<Vec<_>>>()?;
    let call = format!("{class}().{}({})", snake(&function.wit.name), arguments.join(", "));
    let body = match returned(&function).0.and_then(|ty| writer.empty(ty)) {
        None => call,
        Some(value) if value == "None" || value == "False" => format!("assert {call} is {value}"),
        Some(value) => format!("assert {call} == {value}"),
    };
    Some(format!(
        "{}\n\ndef test_{}_answers() -> None:\n    {body}\n",
        writer.imports().trim_start(),
        function.wit.name.to_snake_case()
    ))
}

struct Writer<'a> {
    world: &'a World,
    names: Names,
    in_interface: bool,
    /// The interface whose resources this file defines.
    resources_of: Option<&'a WorldKey>,
}

impl<'a> Writer<'a> {
    fn new(world: &'a World, classes: &[String]) -> Self {
        Self { world, names: Names::new(&classes.join(" ")), in_interface: false, resources_of: None }
    }

    fn imports(&self) -> String {
        // Linters expect the modules of the project itself after the others.
        let mut blocks = [String::new(), String::new()];
        for (module, items) in self.names.imports() {
            let is_own = ![SDK, TYPES, "wit_world"].contains(&module.split('.').next().unwrap_or_default());
            let _ = writeln!(blocks[usize::from(is_own)], "from {module} import {}", items.join(", "));
        }
        blocks.map(|block| if block.is_empty() { block } else { format!("\n{block}") }).concat()
    }

    fn class(&mut self, name: &str, functions: &[Function<'_>]) -> String {
        let methods: Vec<_> = functions.iter().map(|function| self.method(function)).collect();
        let body = if methods.is_empty() { "pass".to_owned() } else { methods.join("\n") };
        format!("\n\nclass {name}:\n{}", indented(&body, "    "))
    }

    fn method(&mut self, function: &Function<'_>) -> String {
        let is_static = function.wit.kind.resource().is_some() && !is_method(function) && !is_constructor(function);
        let own = if is_static { "cls" } else { "self" };
        let params = params(function).map(|param| format!(", {}: {}", escaped(snake(&param.name), own), self.ty(param.ty)));
        let params = params.collect::<Vec<_>>().concat();
        let (result, has_error_text) = returned(function);
        let result = result.filter(|_| !is_constructor(function));
        let body = match result.map(|ty| self.empty(ty)) {
            None => "pass".to_owned(),
            Some(None) => "raise NotImplementedError".to_owned(),
            Some(Some(value)) => format!("return {value}"),
        };
        let name = if is_constructor(function) { "__init__".to_owned() } else { snake(function.wit.item_name()) };
        let mut decorators = if is_static { "@classmethod\n".to_owned() } else { String::new() };
        if has_error_text && !function.wit.kind.is_async() {
            decorators = format!("{decorators}@{}.fallible\n", self.names.import(SDK, "exports"));
        }
        let (asynchronous, result) = (if function.wit.kind.is_async() { "async " } else { "" }, self.optional_ty(result));
        format!(
            "{}{decorators}{asynchronous}def {name}({own}{params}) -> {result}:\n    {body}\n",
            comment(&function.wit.docs, "#")
        )
    }

    fn ty(&mut self, ty: Type) -> String {
        let world = self.world;
        let id = match world.dealias(ty) {
            Type::Id(id) => id,
            Type::Bool => return "bool".to_owned(),
            Type::String | Type::Char => return "str".to_owned(),
            Type::F32 | Type::F64 => return "float".to_owned(),
            _ => return "int".to_owned(),
        };
        match &world.resolve.types[id].kind {
            TypeDefKind::List(item) if is_byte(world, *item) => "bytes".to_owned(),
            TypeDefKind::List(item) => format!("list[{}]", self.ty(*item)),
            TypeDefKind::Option(inner) if matches!(world.kind(*inner), Some(TypeDefKind::Option(_))) => {
                format!("{}[{}] | None", self.names.import(TYPES, "Some"), self.ty(*inner))
            }
            TypeDefKind::Option(inner) => format!("{} | None", self.ty(*inner)),
            TypeDefKind::Result(result) => {
                format!(
                    "{}[{}, {}]",
                    self.names.import(TYPES, "Result"),
                    self.optional_ty(result.ok),
                    self.optional_ty(result.err)
                )
            }
            TypeDefKind::Tuple(parts) => {
                format!("tuple[{}]", parts.types.iter().map(|part| self.ty(*part)).collect::<Vec<_>>().join(", "))
            }
            TypeDefKind::Handle(Handle::Own(resource) | Handle::Borrow(resource)) => self.resource(original(world, *resource)),
            TypeDefKind::Resource => self.resource(id),
            _ => self.named(id, ""),
        }
    }

    fn optional_ty(&mut self, ty: Option<Type>) -> String {
        ty.map_or_else(|| "None".to_owned(), |ty| self.ty(ty))
    }

    /// An exported resource is the class that the plugin defines.
    fn resource(&mut self, id: TypeId) -> String {
        let name = camel(wit_name(self.world, id));
        match home_of(self.world, id, self.in_interface) {
            Home::Export(key) if self.resources_of == Some(key) => name,
            Home::Export(key) => self.names.import(&resource_module(self.world, key), &name),
            _ => self.named(id, ""),
        }
    }

    /// `None` if the value needs a resource.
    fn empty(&mut self, ty: Type) -> Option<String> {
        let world = self.world;
        has_empty_value(world, ty).then_some(())?;
        Some(match (world.dealias(ty), world.kind(ty)) {
            (Type::Bool, _) => "False".to_owned(),
            (Type::String, _) => "\"\"".to_owned(),
            (Type::Char, _) => "\" \"".to_owned(),
            (Type::F32 | Type::F64, _) => "0.0".to_owned(),
            (_, Some(TypeDefKind::List(item))) => (if is_byte(world, *item) { "b\"\"" } else { "[]" }).to_owned(),
            (_, Some(TypeDefKind::Option(_))) => "None".to_owned(),
            (_, Some(TypeDefKind::Result(result))) => {
                let value = result.ok.map_or_else(|| Some("None".to_owned()), |ok| self.empty(ok))?;
                format!("{}({value})", self.names.import(TYPES, "Ok"))
            }
            (_, Some(TypeDefKind::Tuple(parts))) => {
                let values = parts.types.iter().map(|part| self.empty(*part)).collect::<Option<Vec<_>>>()?;
                format!("({}{})", values.join(", "), if values.len() == 1 { "," } else { "" })
            }
            (_, Some(TypeDefKind::Record(record))) => {
                let fields = record.fields.iter().map(|field| Some(format!("{}={}", snake(&field.name), self.empty(field.ty)?)));
                let fields = fields.collect::<Option<Vec<_>>>()?;
                format!("{}({})", self.ty(ty), fields.join(", "))
            }
            (Type::Id(id), Some(TypeDefKind::Variant(variant))) => {
                let case = variant.cases.first()?;
                let payload = case.ty.map_or_else(|| Some(String::new()), |payload| self.empty(payload))?;
                format!("{}({payload})", self.named(id, &format!("_{}", camel(&case.name))))
            }
            (_, Some(TypeDefKind::Enum(cases))) => {
                format!("{}.{}", self.ty(ty), cases.cases.first()?.name.to_shouty_snake_case())
            }
            (_, Some(TypeDefKind::Flags(_))) => format!("{}(0)", self.ty(ty)),
            _ => "0".to_owned(),
        })
    }

    fn named(&mut self, id: TypeId, suffix: &str) -> String {
        let world = self.world;
        let is_exported_resource = |ty| match world.kind(ty) {
            Some(TypeDefKind::Handle(Handle::Own(id) | Handle::Borrow(id))) => {
                matches!(home_of(world, original(world, *id), true), Home::Export(_))
            }
            _ => false,
        };
        // An interface that is both imported and exported has its types only in the import, unless their resources differ.
        let module = match home_of(world, id, false) {
            import @ Home::Import(_) if !world.contains(Type::Id(id), &is_exported_resource) => module(world, import),
            _ => module(world, home_of(world, id, self.in_interface)),
        };
        self.names.import(&module, &(camel(wit_name(self.world, id)) + suffix))
    }
}

fn module(world: &World, home: Home<'_>) -> String {
    match home {
        Home::World => "wit_world".to_owned(),
        Home::Import(_) => format!("wit_world.imports.{}", snake(&unique_name(world, home))),
        Home::Export(_) => format!("wit_world.exports.{}", snake(&unique_name(world, home))),
    }
}

/// The name of an interface has its package if another import or export has the same name. It also has the version if that is not enough.
fn unique_name(world: &World, home: Home<'_>) -> String {
    let (key, items) = match home {
        Home::World => return String::new(),
        Home::Import(key) => (key, world.imports()),
        Home::Export(key) => (key, world.exports()),
    };
    let name = world.short_name(key);
    let namesakes = items.iter().filter(|(other, item)| interface_id(item).is_some() && world.short_name(other) == name);
    let namesakes: Vec<_> = namesakes.map(|(other, _)| world.resolve.name_world_key(other)).collect();
    let full = world.resolve.name_world_key(key);
    let unversioned = |name: &str| name.split('@').next().unwrap_or_default().to_owned();
    match namesakes.iter().filter(|other| unversioned(other) == unversioned(&full)).count() {
        _ if namesakes.len() == 1 => name.to_owned(),
        1 => unversioned(&full),
        _ => full,
    }
}

fn is_byte(world: &World, ty: Type) -> bool {
    matches!(world.dealias(ty), Type::U8 | Type::S8)
}

fn snake(name: &str) -> String {
    escaped(name.to_snake_case(), KEYWORDS)
}

fn camel(name: &str) -> String {
    escaped(name.to_upper_camel_case(), KEYWORDS)
}
