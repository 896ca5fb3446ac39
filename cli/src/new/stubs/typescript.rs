//! Stubs in TypeScript, with the names that jco gives.

use heck::{ToLowerCamelCase as _, ToUpperCamelCase as _};
use wit_bindgen_core::wit_parser::{Handle, Type, TypeDefKind, TypeId, WorldKey};

use super::{
    Files, Home, Names, Scope, comment, escaped, has_empty_value, home_of, indented, is_constructor, is_method, original, params,
    platform_comment, returned, scopes, tested, wit_name,
};
use crate::world::{Function, World};

const KEYWORDS: &str = "arguments await break case catch class const continue debugger default delete do else enum eval export extends \
    false finally for function if implements import in instanceof interface let new null package private protected public return \
    static super switch this throw true try typeof undefined var void while with yield";

const HEAD: &str = r#"// A plugin: it exports the functions of the world in `wit`. Each returns an empty value until you write it.
//
// Locks, caches and settings: `import { Cache, setting, withLock } from "bellwether-guest"`. `fetch` sends requests, and `console` logs.
"#;

const SDK: &str = "bellwether-guest";

const TEST_HEAD: &str = r#"import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { reset } from "bellwether-guest/testing";

import * as plugin from "./component";

beforeEach(reset);
"#;

/// For a world of which no export can be called without a host.
const TEST_OF_LOADING: &str = r#"// Only a host can call the exports. Put their logic into functions on plain values, and test those here.
test("the plugin loads", () => {
  assert.notDeepEqual(Object.keys(plugin), []);
});
"#;

pub(super) fn generate(world: &World) -> Files {
    // An export must not hide a global that its author needs.
    let (scopes, names) = (scopes(world), Names::new("Array Error Promise console fetch"));
    let mut writer = Writer { world, names, in_interface: false };
    let code: String = scopes.iter().map(|scope| writer.scope(scope, &scopes)).collect();
    let imports = writer.names.imports().into_iter().map(|(module, items)| {
        format!("import {}{{ {} }} from \"{module}\";\n", if module == SDK { "" } else { "type " }, items.join(", "))
    });
    let imports: String = imports.collect();
    let platform = platform_comment(world, "//", |function| {
        let (own, name) = (&function.wit.name, lower(&function.wit.name));
        function
            .interface_name()
            .map_or_else(|| format!("import {name} from \"{own}\";"), |it| format!("import {{ {name} }} from \"{it}\";"))
    });
    let gap = if imports.is_empty() { "" } else { "\n" };
    let test = writer.test(&scopes).unwrap_or_else(|| TEST_OF_LOADING.to_owned());
    vec![
        ("src/component.ts".to_owned(), format!("{HEAD}{gap}{imports}{platform}{code}")),
        ("src/component.test.ts".to_owned(), format!("{TEST_HEAD}\n{test}")),
    ]
}

struct Writer<'a> {
    world: &'a World,
    names: Names,
    in_interface: bool,
}

impl Writer<'_> {
    fn scope(&mut self, scope: &Scope<'_>, all: &[Scope<'_>]) -> String {
        self.in_interface = scope.interface.is_some();
        let Some(key) = scope.interface else {
            let exports = scope.functions.iter().map(|function| {
                let (name, value) = (function.wit.name.to_lower_camel_case(), self.arrow(function));
                format!("\n{}{}", comment(&function.wit.docs, "//"), self.export("", &function.wit.name, &name, &value))
            });
            return exports.collect::<Vec<_>>().concat();
        };
        let (mut classes, mut members) = (Vec::new(), Vec::new());
        for (resource, functions) in &scope.resources {
            let (name, class) = (wit_name(self.world, *resource).to_upper_camel_case(), self.class(key, *resource));
            let methods: Vec<_> = functions.iter().map(|function| self.method(function)).collect();
            classes.push(format!("\nclass {class} {{\n{}}}\n", indented(&methods.join("\n"), "  ")));
            members.push(if name == class { format!("{name},\n") } else { format!("{name}: {class},\n") });
        }
        for function in &scope.functions {
            let (docs, name) = (comment(&function.wit.docs, "//"), function.wit.name.to_lower_camel_case());
            members.push(format!("{docs}{name}: {},\n", self.arrow(function)));
        }
        let (name, object) = (self.world.short_name(key), format!("{{\n{}}}", indented(&members.join("\n"), "  ")));
        let full = self.world.resolve.name_world_key(key);
        let exported = self.exported_name(key, all);
        format!("{}\n{}", classes.concat(), self.export(&full, name, &exported, &object))
    }

    /// Interfaces of one name are exported by their full names, in quotes.
    fn exported_name(&self, key: &WorldKey, all: &[Scope<'_>]) -> String {
        let name = self.world.short_name(key);
        let namesakes = all.iter().filter_map(|other| other.interface).filter(|other| self.world.short_name(other) == name);
        if namesakes.count() == 1 {
            name.to_lower_camel_case()
        } else {
            format!("\"{}\"", self.world.resolve.name_world_key(key))
        }
    }

    fn test(&self, all: &[Scope<'_>]) -> Option<String> {
        let function = tested(self.world)?;
        let owner = match function.interface.map(|key| self.exported_name(key, all)) {
            None => "plugin".to_owned(),
            Some(name) if name.starts_with('"') => format!("plugin[{name}]"),
            Some(name) => format!("plugin.{name}"),
        };
        let arguments = params(&function).map(|param| self.empty(param.ty)).collect::<Option<Vec<_>>>()?;
        let call = format!("{owner}.{}({})", function.wit.name.to_lower_camel_case(), arguments.join(", "));
        let expected = returned(&function).0.and_then(|ty| self.empty(ty)).unwrap_or_else(|| "undefined".to_owned());
        Some(format!(
            "test(\"{} answers\", async () => {{\n  assert.deepEqual(await {call}, {expected});\n}});\n",
            function.name()
        ))
    }

    /// A keyword can be the name of an export, but not of a constant.
    fn export(&mut self, scope: &str, name: &str, exported: &str, value: &str) -> String {
        let constant = self.names.define(scope, &lower(name));
        if constant == exported {
            format!("export const {constant} = {value};\n")
        } else {
            format!("const {constant} = {value};\nexport {{ {constant} as {exported} }};\n")
        }
    }

    /// An asynchronous function, because the calls of the SDK return promises.
    fn arrow(&mut self, function: &Function<'_>) -> String {
        let (result, has_error_text) = returned(function);
        let arrow = format!("async ({}): Promise<{}> => {}", self.params(function), self.optional_ty(result), self.body(result));
        if has_error_text { format!("{}({arrow})", self.names.import(SDK, "withErrorText")) } else { arrow }
    }

    fn method(&mut self, function: &Function<'_>) -> String {
        let (docs, params) = (comment(&function.wit.docs, "//"), self.params(function));
        if is_constructor(function) {
            return format!("{docs}constructor({params}) {{}}\n");
        }
        let (name, result) = (function.wit.item_name().to_lower_camel_case(), returned(function).0);
        let kind = if is_method(function) { "" } else { "static " };
        format!("{docs}{kind}{name}({params}): {} {}\n", self.optional_ty(result), self.body(result))
    }

    fn params(&mut self, function: &Function<'_>) -> String {
        let declared = params(function).map(|param| {
            let ty = self.ty(param.ty);
            // Bytes with another kind of buffer do not fit `fetch` and `crypto.subtle`.
            format!("{}: {ty}{}", lower(&param.name), if ty == "Uint8Array" { "<ArrayBuffer>" } else { "" })
        });
        declared.collect::<Vec<_>>().join(", ")
    }

    fn body(&mut self, result: Option<Type>) -> String {
        match result.map(|ty| self.empty(ty)) {
            None => "{}".to_owned(),
            Some(None) => "{\n  throw new Error(\"this function is not written yet\");\n}".to_owned(),
            Some(Some(value)) => format!("{{\n  return {value};\n}}"),
        }
    }

    fn ty(&mut self, ty: Type) -> String {
        let world = self.world;
        let id = match world.dealias(ty) {
            Type::Id(id) => id,
            Type::Bool => return "boolean".to_owned(),
            Type::String | Type::Char => return "string".to_owned(),
            Type::U64 | Type::S64 => return "bigint".to_owned(),
            _ => return "number".to_owned(),
        };
        match &world.resolve.types[id].kind {
            TypeDefKind::List(item) => {
                typed_array(world, *item).map_or_else(|| format!("Array<{}>", self.ty(*item)), str::to_owned)
            }
            TypeDefKind::Option(inner) if is_tagged(world, ty) => {
                format!("{{ tag: \"none\" }} | {}", tagged("some", &self.ty(*inner)))
            }
            TypeDefKind::Option(inner) => format!("{} | undefined", self.ty(*inner)),
            TypeDefKind::Result(result) => {
                format!("{} | {}", tagged("ok", &self.optional_ty(result.ok)), tagged("err", &self.optional_ty(result.err)))
            }
            TypeDefKind::Tuple(parts) => {
                format!("[{}]", parts.types.iter().map(|part| self.ty(*part)).collect::<Vec<_>>().join(", "))
            }
            TypeDefKind::Handle(Handle::Own(resource) | Handle::Borrow(resource)) => {
                let resource = original(world, *resource);
                match home_of(world, resource, self.in_interface) {
                    Home::Export(key) => self.class(key, resource),
                    _ => self.named(resource),
                }
            }
            _ => self.named(id),
        }
    }

    fn optional_ty(&mut self, ty: Option<Type>) -> String {
        ty.map_or_else(|| "void".to_owned(), |ty| self.ty(ty))
    }

    /// `None` if the value needs a resource.
    fn empty(&self, ty: Type) -> Option<String> {
        let world = self.world;
        has_empty_value(world, ty).then_some(())?;
        let all = |types: &[Type]| types.iter().map(|part| self.empty(*part)).collect::<Option<Vec<_>>>();
        Some(match (world.dealias(ty), world.kind(ty)) {
            (Type::Bool, _) => "false".to_owned(),
            (Type::String, _) => "\"\"".to_owned(),
            (Type::Char, _) => "\" \"".to_owned(),
            (Type::U64 | Type::S64, _) => "0n".to_owned(),
            (_, Some(TypeDefKind::List(item))) => {
                typed_array(world, *item).map_or_else(|| "[]".to_owned(), |array| format!("new {array}()"))
            }
            (_, Some(TypeDefKind::Option(_))) => {
                (if is_tagged(world, ty) { "{ tag: \"none\" }" } else { "undefined" }).to_owned()
            }
            (_, Some(TypeDefKind::Result(result))) => {
                tagged("ok", &result.ok.map_or_else(|| Some("undefined".to_owned()), |ok| self.empty(ok))?)
            }
            (_, Some(TypeDefKind::Tuple(parts))) => format!("[{}]", all(&parts.types)?.join(", ")),
            (_, Some(TypeDefKind::Record(record))) => {
                let fields = record.fields.iter().zip(all(&world.parts(ty))?);
                let fields: Vec<_> =
                    fields.map(|(field, value)| format!("{}: {value}", field.name.to_lower_camel_case())).collect();
                format!("{{ {} }}", fields.join(", "))
            }
            (_, Some(TypeDefKind::Variant(variant))) => {
                let case = variant.cases.first()?;
                case.ty.map_or_else(
                    || Some(format!("{{ tag: \"{}\" }}", case.name)),
                    |ty| Some(tagged(&case.name, &self.empty(ty)?)),
                )?
            }
            (_, Some(TypeDefKind::Enum(cases))) => format!("\"{}\"", cases.cases.first()?.name),
            (_, Some(TypeDefKind::Flags(_))) => "{}".to_owned(),
            _ => "0".to_owned(),
        })
    }

    /// The class of an exported resource.
    fn class(&mut self, interface: &WorldKey, resource: TypeId) -> String {
        self.names.define(&self.world.resolve.name_world_key(interface), &wit_name(self.world, resource).to_upper_camel_case())
    }

    fn named(&mut self, id: TypeId) -> String {
        let module = match home_of(self.world, id, self.in_interface) {
            Home::World => self.world.name(),
            Home::Import(key) | Home::Export(key) => self.world.resolve.name_world_key(key),
        };
        self.names.import(&module, &wit_name(self.world, id).to_upper_camel_case())
    }
}

/// Whether an option needs a tag, because its content can be `undefined` itself.
fn is_tagged(world: &World, option: Type) -> bool {
    world
        .parts(option)
        .into_iter()
        .any(|inner| matches!(world.kind(inner), Some(TypeDefKind::Option(_))) && !is_tagged(world, inner))
}

fn tagged(tag: &str, value: &str) -> String {
    format!("{{ tag: \"{tag}\", val: {value} }}")
}

fn typed_array(world: &World, item: Type) -> Option<&'static str> {
    Some(match world.dealias(item) {
        Type::U8 => "Uint8Array",
        Type::S8 => "Int8Array",
        Type::U16 => "Uint16Array",
        Type::S16 => "Int16Array",
        Type::U32 => "Uint32Array",
        Type::S32 => "Int32Array",
        Type::U64 => "BigUint64Array",
        Type::S64 => "BigInt64Array",
        Type::F32 => "Float32Array",
        Type::F64 => "Float64Array",
        _ => return None,
    })
}

fn lower(name: &str) -> String {
    escaped(name.to_lower_camel_case(), KEYWORDS)
}
