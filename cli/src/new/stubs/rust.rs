//! Stubs in Rust, with the names that wit-bindgen gives.

use heck::{ToSnakeCase as _, ToUpperCamelCase as _};
use wit_bindgen_core::name_package_module;
use wit_bindgen_core::wit_parser::{Handle, Type, TypeDefKind, TypeId, WorldKey};

use super::{
    Files, Home, Names, Scope, comment, escaped, has_empty_value, home_of, indented, is_constructor, is_method, limits, original,
    params, platform_comment, platform_functions, scopes, tested, wit_name,
};
use crate::world::{Function, World};

const KEYWORDS: &str = "abstract as async await become box break const continue crate do dyn else enum extern false final fn for if impl \
    in let loop macro match mod move mut override priv pub ref return self static struct super trait true try type typeof unsafe \
    unsized use virtual where while yield";

const HEAD: &str = r#"//! A plugin: it exports the functions of the world in `wit`. Each returns an empty value until you write it.
//!
//! Locks and caches are in `bellwether_guest::blocking`, requests and settings in `bellwether_guest::system`. `eprintln!` logs.
#![allow(unused_variables, reason = "remove this line when the functions use their arguments")]
#![cfg_attr(not(target_family = "wasm"), allow(dead_code, reason = "only a component has exports"))]
"#;

const PLATFORM: &str = r#"//! Connects the plugin with the world in `wit`.

use crate::Plugin;

pub mod bindings {
    wit_bindgen::generate!({ path: "wit", generate_all });
}

// The linkers of other targets refuse the names of the exports.
#[cfg(target_family = "wasm")]
bindings::export!(Plugin with_types_in bindings);
"#;

const CHECK_OF_EXPORTS: &str = "bellwether_guest::check_exports!(Plugin, bindings);\n";

const FUNCTIONS: &str = "\
// A test answers these, as in `platform::NAME::answer(|…| …)`. If the world gains a function, add its line.
bellwether_guest::platform_functions!";

/// A wrapper is also a type, which must not hide one of these.
const TYPES_AND_MODULES: &str = "bellwether_guest bindings bool char f32 f64 i8 i16 i32 i64 str u8 u16 u32 u64 wit_bindgen";

/// For a world of which no export can be called without a host.
const TEST_OF_CACHE: &str = r#"//! Only a host can call the exports. Put their logic into functions on plain values, and test those here.

use bellwether_guest::blocking::Cache;

#[test]
fn caches_are_in_memory() {
    assert_eq!(Cache::open("visits").unwrap().increment("Ann", 1).unwrap(), 1);
}
"#;

pub(super) fn generate(world: &World) -> Files {
    let mut writer = Writer::new(world);
    let code: String = scopes(world).iter().map(|scope| writer.scope(scope)).collect();
    let imports = writer.imports("");
    let wrapped = wrapped_functions(world);
    let platform = platform_comment(world, "//", |function| {
        let found = wrapped.iter().find(|(other, _)| other.full_name() == function.full_name());
        found.map_or_else(|| writer.binding(function), |(_, name)| format!("platform::{name}"))
    });
    let head = format!("{HEAD}\n{imports}use platform::bindings;\n{platform}\nmod platform;\n\nstruct Plugin;\n");
    vec![
        ("src/lib.rs".to_owned(), format!("{head}{code}\n#[cfg(test)]\nmod tests;\n")),
        ("src/platform.rs".to_owned(), platform_module(world, &wrapped)),
        ("src/tests.rs".to_owned(), test(world).unwrap_or_else(|| TEST_OF_CACHE.to_owned())),
    ]
}

/// The functions of the platform that a test can answer, with the names of their wrappers. A test cannot create a resource.
fn wrapped_functions(world: &World) -> Vec<(Function<'_>, String)> {
    let (mut functions, mut names) = (platform_functions(world), Names::new(TYPES_AND_MODULES));
    functions.retain(|function| !function.wit.kind.is_async() && function.types().into_iter().all(|ty| world.is_plain(ty)));
    let pairs = functions.into_iter().map(|function| (function, names.define(&function.full_name(), &snake(&function.name()))));
    pairs.collect()
}

fn platform_module(world: &World, wrapped: &[(Function<'_>, String)]) -> String {
    // The check would refuse an `async func`, which has another symbol.
    let has_name_of_c = world.functions(world.exports()).iter().any(|function| limits::is_c_function(&function.name()));
    let mut writer = Writer { has_full_paths: true, ..Writer::new(world) };
    let lines: Vec<_> = wrapped.iter().map(|(function, name)| writer.wrapper(function, name)).collect();
    let functions = if lines.is_empty() { String::new() } else { block(FUNCTIONS, &lines) };
    format!("{PLATFORM}{}{functions}", if has_name_of_c { "" } else { CHECK_OF_EXPORTS })
}

fn test(world: &World) -> Option<String> {
    let function = tested(world)?;
    let mut writer = Writer { in_interface: function.interface.is_some(), ..Writer::new(world) };
    let module = writer.module(function.interface.map_or(Home::World, Home::Export));
    writer.names.import(&module, "Guest");
    let arguments = params(&function).map(|param| writer.empty(param.ty)).collect::<Option<Vec<_>>>()?;
    let call = format!("Plugin::{}({})", snake(&function.wit.name), arguments.join(", "));
    let body = match function.wit.result {
        None => format!("{call};"),
        Some(ty) => {
            // The types of the bindings have no `==`.
            let is_generated =
                |ty| world.is_resource(ty) || matches!(world.kind(ty), Some(TypeDefKind::Record(_) | TypeDefKind::Variant(_)));
            let both = if world.contains(ty, &is_generated) {
                r#"format!("{result:?}"), format!("{expected:?}")"#
            } else {
                "result, expected"
            };
            format!("let result = {call};\nlet expected: {} = {};\nassert_eq!({both});", writer.ty(ty), writer.empty(ty)?)
        }
    };
    let test = block(&format!("#[test]\nfn {}_answers()", function.wit.name.to_snake_case()), &[body]);
    Some(format!("use crate::Plugin;\n{}{test}", writer.imports("crate::")))
}

struct Writer<'a> {
    world: &'a World,
    names: Names,
    in_interface: bool,
    /// Whether types are named without `use`.
    has_full_paths: bool,
}

impl<'a> Writer<'a> {
    fn new(world: &'a World) -> Self {
        Self {
            world,
            names: Names::new("Plugin Result Option Ok Err Some None String Vec"),
            in_interface: false,
            has_full_paths: false,
        }
    }

    fn imports(&self, root: &str) -> String {
        let lines = self.names.imports().into_iter().map(|(module, items)| match &items[..] {
            [item] => format!("use {root}{module}::{item};\n"),
            items => format!("use {root}{module}::{{{}}};\n", items.join(", ")),
        });
        lines.collect()
    }

    fn scope(&mut self, scope: &Scope<'_>) -> String {
        self.in_interface = scope.interface.is_some();
        let module = self.module(scope.interface.map_or(Home::World, Home::Export));
        let (mut members, mut resources) = (Vec::new(), Vec::new());
        for (resource, functions) in &scope.resources {
            let name = camel(wit_name(self.world, *resource));
            let state = self.names.define(&module, &format!("{name}State"));
            members.push(format!("type {name} = {state};\n"));
            let functions: Vec<_> = functions.iter().map(|function| self.function(function)).collect();
            resources
                .push(format!("\nstruct {state};\n{}", block(&format!("impl {module}::Guest{name} for {state}"), &functions)));
        }
        members.extend(scope.functions.iter().map(|function| self.function(function)));
        block(&format!("impl {module}::Guest for Plugin"), &members) + &resources.concat()
    }

    fn function(&mut self, function: &Function<'_>) -> String {
        let own = is_method(function).then(|| "&self".to_owned());
        let params =
            own.into_iter().chain(params(function).map(|param| format!("{}: {}", snake(&param.name), self.ty(param.ty))));
        let params = params.collect::<Vec<_>>().join(", ");
        let (result, value) = match function.wit.result.map(|ty| (ty, self.world.kind(ty))) {
            None => (String::new(), String::new()),
            Some((_, Some(TypeDefKind::Result(result)))) if is_constructor(function) => {
                (format!(" -> Result<Self, {}>", self.optional_ty(result.err)), "Ok(Self)".to_owned())
            }
            Some(_) if is_constructor(function) => (" -> Self".to_owned(), "Self".to_owned()),
            Some((ty, _)) => (format!(" -> {}", self.ty(ty)), self.empty(ty).unwrap_or_else(|| "todo!()".to_owned())),
        };
        let name = if is_constructor(function) { "new".to_owned() } else { snake(function.wit.item_name()) };
        let body = if value.is_empty() { "{}".to_owned() } else { format!("{{\n    {value}\n}}") };
        let asynchronous = if function.wit.kind.is_async() { "async " } else { "" };
        format!("{}{asynchronous}fn {name}({params}){result} {body}\n", comment(&function.wit.docs, "///"))
    }

    /// A line of `platform_functions!`.
    fn wrapper(&mut self, function: &Function<'_>, name: &str) -> String {
        let params: Vec<_> =
            params(function).map(|param| format!("{}: {}", snake(&param.name), self.parameter(param.ty))).collect();
        let result = function.wit.result.map_or_default(|ty| format!(" -> {}", self.ty(ty)));
        format!("{}fn {name}({}){result} = {};\n", comment(&function.wit.docs, "///"), params.join(", "), self.binding(function))
    }

    /// The path of an imported function.
    fn binding(&self, function: &Function<'_>) -> String {
        format!("{}::{}", self.module(function.interface.map_or(Home::World, Home::Import)), snake(&function.wit.name))
    }

    /// A plain type as the parameter of an import. It is borrowed if it contains a list or a string.
    fn parameter(&mut self, ty: Type) -> String {
        let world = self.world;
        let is_list = |ty| world.dealias(ty) == Type::String || matches!(world.kind(ty), Some(TypeDefKind::List(_)));
        if world.contains(ty, &is_list) { self.borrowed(ty) } else { self.ty(ty) }
    }

    /// The outermost lists, strings and named types become references.
    fn borrowed(&mut self, ty: Type) -> String {
        let world = self.world;
        let is_named = matches!(ty, Type::Id(id) if world.resolve.types[id].name.is_some());
        match world.kind(ty) {
            None if world.dealias(ty) == Type::String => "&str".to_owned(),
            None if !is_named => self.ty(ty),
            Some(TypeDefKind::List(item)) => format!("&[{}]", self.ty(*item)),
            Some(TypeDefKind::Option(inner)) if !is_named => format!("Option<{}>", self.borrowed(*inner)),
            Some(TypeDefKind::Result(result)) if !is_named => {
                let [ok, err] = [result.ok, result.err].map(|ty| ty.map_or_else(|| "()".to_owned(), |ty| self.borrowed(ty)));
                format!("Result<{ok}, {err}>")
            }
            Some(TypeDefKind::Tuple(parts)) if !is_named => {
                tuple(&parts.types.iter().map(|part| self.borrowed(*part)).collect::<Vec<_>>())
            }
            _ => format!("&{}", self.ty(ty)),
        }
    }

    fn ty(&mut self, ty: Type) -> String {
        let world = self.world;
        let id = match world.dealias(ty) {
            Type::Id(id) => id,
            Type::String => return "String".to_owned(),
            Type::S8 | Type::S16 | Type::S32 | Type::S64 => return world.type_name(ty).replace('s', "i"),
            _ => return world.type_name(ty),
        };
        match &world.resolve.types[id].kind {
            TypeDefKind::List(item) => format!("Vec<{}>", self.ty(*item)),
            TypeDefKind::Option(inner) => format!("Option<{}>", self.ty(*inner)),
            TypeDefKind::Result(result) => format!("Result<{}, {}>", self.optional_ty(result.ok), self.optional_ty(result.err)),
            TypeDefKind::Tuple(parts) => tuple(&parts.types.iter().map(|part| self.ty(*part)).collect::<Vec<_>>()),
            TypeDefKind::Handle(Handle::Own(resource)) => self.named(original(world, *resource), ""),
            TypeDefKind::Handle(Handle::Borrow(resource)) => {
                let resource = original(world, *resource);
                match home_of(world, resource, self.in_interface) {
                    Home::Export(_) => format!("{}<'_>", self.named(resource, "Borrow")),
                    _ => format!("&{}", self.named(resource, "")),
                }
            }
            _ if world.contains(ty, &|part| matches!(world.kind(part), Some(TypeDefKind::Handle(Handle::Borrow(_))))) => {
                self.named(id, "") + "<'_>"
            }
            _ => self.named(id, ""),
        }
    }

    fn optional_ty(&mut self, ty: Option<Type>) -> String {
        ty.map_or_else(|| "()".to_owned(), |ty| self.ty(ty))
    }

    /// `None` if the value needs a resource.
    fn empty(&mut self, ty: Type) -> Option<String> {
        let world = self.world;
        has_empty_value(world, ty).then_some(())?;
        Some(match (world.dealias(ty), world.kind(ty)) {
            (Type::Bool, _) => "false".to_owned(),
            (Type::String, _) => "String::new()".to_owned(),
            (Type::Char, _) => "' '".to_owned(),
            (Type::F32 | Type::F64, _) => "0.0".to_owned(),
            (_, Some(TypeDefKind::List(_))) => "Vec::new()".to_owned(),
            (_, Some(TypeDefKind::Option(_))) => "None".to_owned(),
            (_, Some(TypeDefKind::Result(result))) => {
                format!("Ok({})", result.ok.map_or_else(|| Some("()".to_owned()), |ok| self.empty(ok))?)
            }
            (_, Some(TypeDefKind::Tuple(parts))) => {
                tuple(&parts.types.iter().map(|part| self.empty(*part)).collect::<Option<Vec<_>>>()?)
            }
            (Type::Id(id), Some(TypeDefKind::Record(record))) => {
                let fields = record.fields.iter().map(|field| Some(format!("{}: {}", snake(&field.name), self.empty(field.ty)?)));
                let fields = fields.collect::<Option<Vec<_>>>()?;
                format!("{} {{ {} }}", self.named(id, ""), fields.join(", "))
            }
            (Type::Id(id), Some(TypeDefKind::Variant(variant))) => {
                let case = variant.cases.first()?;
                let payload =
                    case.ty.map_or_else(|| Some(String::new()), |payload| Some(format!("({})", self.empty(payload)?)))?;
                format!("{}::{}{payload}", self.named(id, ""), case.name.to_upper_camel_case())
            }
            (_, Some(TypeDefKind::Enum(cases))) => {
                format!("{}::{}", self.ty(ty), cases.cases.first()?.name.to_upper_camel_case())
            }
            (_, Some(TypeDefKind::Flags(_))) => format!("{}::empty()", self.ty(ty)),
            _ => "0".to_owned(),
        })
    }

    fn named(&mut self, id: TypeId, suffix: &str) -> String {
        let module = self.module(home_of(self.world, id, self.in_interface));
        let name = camel(wit_name(self.world, id)) + suffix;
        if self.has_full_paths { format!("{module}::{name}") } else { self.names.import(&module, &name) }
    }

    fn module(&self, home: Home<'_>) -> String {
        let (root, key) = match home {
            Home::World => return "bindings".to_owned(),
            Home::Import(key) => ("bindings", key),
            Home::Export(key) => ("bindings::exports", key),
        };
        let (resolve, name) = (&self.world.resolve, snake(self.world.short_name(key)));
        match if let WorldKey::Interface(id) = key { resolve.interfaces[*id].package } else { None } {
            None => format!("{root}::{name}"),
            Some(package) => {
                let (namespace, package) = (&resolve.packages[package].name.namespace, name_package_module(resolve, package));
                format!("{root}::{}::{}::{name}", snake(namespace), snake(&package))
            }
        }
    }
}

fn block(head: &str, members: &[String]) -> String {
    if members.is_empty() {
        format!("\n{head} {{}}\n")
    } else {
        format!("\n{head} {{\n{}}}\n", indented(&members.join("\n"), "    "))
    }
}

fn tuple(parts: &[String]) -> String {
    format!("({}{})", parts.join(", "), if parts.len() == 1 { "," } else { "" })
}

fn snake(name: &str) -> String {
    escaped(name.to_snake_case(), KEYWORDS)
}

fn camel(name: &str) -> String {
    escaped(name.to_upper_camel_case(), "Guest")
}
