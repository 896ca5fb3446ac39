//! The API that `serve` offers for a world, and the one that it asks of a backend.

use std::sync::Arc;

use bellwether::runtime::{Labels, PluginFunction, ValueType};
use bytes::Bytes;
use serde_json::Value;
use wit_bindgen_core::wit_parser::{Type, TypeDefKind as Kind};

use crate::openapi::{self, Document, Side};
use crate::world::{Function, Items, World};

/// The functions of a world that JSON can call, and their description.
pub(crate) struct Api {
    pub(crate) functions: Arc<[Arc<PluginFunction>]>,
    /// A sentence for each function that JSON cannot call.
    pub(crate) left_out: Vec<String>,
    document: Document,
}

impl Api {
    /// The exports of a build's own world. An error continues a sentence about the plugin or the world.
    pub(crate) fn of(world: &World) -> Result<Self, String> {
        Self::new(world, Side::Exports, |named, _| named)
    }

    /// The same for the world of a platform. Its functions have their types, because a build can lack the newer parts of them.
    pub(crate) fn of_platform(world: &World, side: Side) -> Result<Self, String> {
        Self::new(world, side, with_types)
    }

    fn new(world: &World, side: Side, complete: fn(PluginFunction, Function<'_>) -> PluginFunction) -> Result<Self, String> {
        let (named, left_out) = named(world, side.items(world));
        if named.is_empty() {
            let reasons = left_out.iter().fold(String::new(), |text, why| text + "\n  " + why);
            let verb = if side == Side::Exports { "export" } else { "import" };
            return Err(format!("{verb}s no function that JSON can call: {verb} one without resources and streams{reasons}"));
        }
        let document = Document::of(world, side, named.iter().map(|(named, function)| (named.name(), *function)))?;
        Ok(Self { functions: named.into_iter().map(|(named, it)| Arc::new(complete(named, it))).collect(), left_out, document })
    }

    /// A sentence for each type and function that has another name in generated clients.
    pub(crate) fn renamed(&self) -> &[String] {
        &self.document.renamed
    }

    /// The parts of the document for a route at this path, with these requirements of security.
    pub(crate) fn document(&self, path: &str, security: &Value) -> [Bytes; 2] {
        self.document.for_route(path, security)
    }
}

/// The imports of a world that a backend can answer, and whether each is `async`.
pub(crate) fn imports(world: &World) -> Vec<(PluginFunction, bool)> {
    named(world, world.imports()).0.into_iter().map(|(named, it)| (with_types(named, it), it.wit.kind.is_async())).collect()
}

/// The functions that JSON can call, and a sentence for each of the others. Those of WASI and of bellwether are neither.
fn named<'a>(world: &'a World, items: &'a Items) -> (Vec<(PluginFunction, Function<'a>)>, Vec<String>) {
    let (callable, left_out) = openapi::callable(world, items);
    let parts =
        |it: &Function<'_>| (it.interface_name(), it.wit.name.clone(), it.wit.params.iter().map(|it| it.name.clone()).collect());
    let named = PluginFunction::named(callable.iter().map(parts).collect());
    (named.into_iter().zip(callable).filter_map(|(named, it)| Some((named?, it))).collect(), left_out)
}

fn with_types(named: PluginFunction, Function { world, wit, .. }: Function<'_>) -> PluginFunction {
    named.with_types(wit.params.iter().map(|it| value_type(world, it.ty)).collect(), wit.result.map(|ty| value_type(world, ty)))
}

/// The type has to be plain. The limits of a world bound the depth and the size.
fn value_type(world: &World, ty: Type) -> ValueType {
    let of = |ty| value_type(world, ty);
    let parts = || world.parts(ty).into_iter().map(of).collect();
    match (world.dealias(ty), world.kind(ty)) {
        (_, Some(Kind::List(item))) if world.dealias(*item) == Type::U8 => ValueType::Bytes,
        (_, Some(Kind::List(item))) => ValueType::List(Box::new(of(*item))),
        (_, Some(Kind::Option(inner))) => ValueType::Option(Box::new(of(*inner))),
        (_, Some(Kind::Tuple(_))) => ValueType::Tuple(parts()),
        (_, Some(Kind::Record(it))) => ValueType::Record(it.fields.iter().map(|it| &it.name).collect::<Labels>(), parts()),
        (_, Some(Kind::Variant(it))) => {
            ValueType::Variant(it.cases.iter().map(|it| &it.name).collect(), it.cases.iter().map(|it| it.ty.map(of)).collect())
        }
        (_, Some(Kind::Enum(it))) => ValueType::Enum(it.cases.iter().map(|it| &it.name).collect()),
        (_, Some(Kind::Flags(it))) => ValueType::Flags(it.flags.iter().map(|it| &it.name).collect()),
        (_, Some(Kind::Result(it))) => ValueType::Result(Box::new([it.ok.map(of), it.err.map(of)])),
        (Type::Bool, _) => ValueType::Bool,
        (Type::S8, _) => ValueType::S8,
        (Type::U8, _) => ValueType::U8,
        (Type::S16, _) => ValueType::S16,
        (Type::U16, _) => ValueType::U16,
        (Type::S32, _) => ValueType::S32,
        (Type::U32, _) => ValueType::U32,
        (Type::S64, _) => ValueType::S64,
        (Type::U64, _) => ValueType::U64,
        (Type::F32, _) => ValueType::F32,
        (Type::F64, _) => ValueType::F64,
        (Type::Char, _) => ValueType::Char,
        (Type::String | Type::ErrorContext | Type::Id(_), _) => ValueType::String,
    }
}
