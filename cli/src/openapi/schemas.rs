//! The JSON schemas of WIT types, in forms that generators get right.
//!
//! A type has one schema for requests and responses: the form that the library writes, by the rules of
//! [`bellwether::json_forms`]. The library also reads numbers for integers of 64 bits and for bytes. The schemas leave those out, because
//! no integer of Go or Java has all of `u64`.

use std::collections::HashMap;

use bellwether::json_forms::{ERR, Integer, NOT_FINITE, OK, SOME};
use serde_json::{Value, json};
use wit_bindgen_core::wit_parser::{Function, Type, TypeDefKind as Kind, TypeId};

use super::names::{Name, Names, Place, Wishes};
use super::node::Node;
use super::scalars::{bytes_schema, f32_schema, f64_schema, integer_schema};
use crate::world::World;

/// A small component can use one type many times in the next, so the number of schemas has a limit.
const MAX_SCHEMAS: usize = 50_000;

/// The schemas of a function.
pub(super) struct Operation {
    pub(super) id: Name,
    pub(super) arguments: Node,
    pub(super) result: Node,
}

/// A case of a variant, a result or a nested option.
struct Case<'a> {
    name: &'a str,
    payload: Payload,
    comment: Option<&'a str>,
}

#[derive(Clone, Copy)]
enum Payload {
    /// The case is a string.
    Absent,
    Null,
    Value(Type),
}

/// Writes schemas, and collects those that have names. Each object, enum and union has one, so that no generator invents it.
pub(super) struct Schemas<'a> {
    world: &'a World,
    wishes: Wishes,
    named: Vec<(Name, Node)>,
    of_types: HashMap<TypeId, Name>,
    own: HashMap<&'static str, Name>,
    count: usize,
}

impl<'a> Schemas<'a> {
    pub(super) fn new(world: &'a World) -> Self {
        Self { world, wishes: Wishes::default(), named: Vec::new(), of_types: HashMap::new(), own: HashMap::new(), count: 0 }
    }

    /// The object of the named schemas, and all names. An error continues a sentence about the world.
    pub(super) fn finish(mut self) -> Result<(Node, Names), String> {
        if self.count > MAX_SCHEMAS {
            return Err(format!("has types that need more than {MAX_SCHEMAS} schemas: use fewer"));
        }
        let names = self.wishes.choose(self.world);
        self.named.sort_unstable_by_key(|(name, _)| &names[*name]);
        Ok((Node::Object(self.named.into_iter().map(|(name, schema)| (names[name].clone(), schema)).collect()), names))
    }

    pub(super) fn problem(&mut self) -> Node {
        let kinds = ["bad-request", "refused", "timeout", "trap", "not-implemented", "platform"]
            .map(|kind| format!("urn:bellwether:{kind}"));
        let argument =
            json!({ "type": "string", "description": "The path of a wrong argument, such as `order.items[2].count`." });
        let properties = Node::of("type", json!({ "type": "string", "enum": kinds }))
            .with("title", json!({ "type": "string" }))
            .with("status", json!({ "type": "integer", "format": "int32" }))
            .with("detail", json!({ "type": "string" }))
            .with("argument", argument);
        let problem = json!({
            "description": "Why a call has no result (RFC 9457).",
            "type": "object",
            "required": ["type", "title", "status", "detail"],
            // Unless it is told so, a client in Go refuses the members that a later server adds.
            "additionalProperties": true,
        });
        self.own("Problem", Node::from(problem).with("properties", properties))
    }

    /// For `sell`, the schemas are called `SellBody`, `SellResult`, `SellOk` and `SellErr`.
    pub(super) fn operation(&mut self, name: &str, function: &Function) -> Operation {
        let id = self.wishes.of_operation(name);
        let body = self.wishes.at(Place::of(id).then("body"));
        let arguments = self.object(function.params.iter().map(|it| (it.name.as_str(), it.ty, None)), body);
        let result = function.result.map_or_else(null, |ty| self.result(ty, &Place::of(id)));
        Operation { id, arguments: self.define(body, arguments), result }
    }

    fn result(&mut self, ty: Type, operation: &Place) -> Node {
        let (world, place) = (self.world, operation.then("result"));
        let is_text = |ty| matches!(world.dealias(ty), Type::String | Type::Char | Type::S64 | Type::U64) || is_bytes(world, ty);
        let is_scalar = |ty| is_text(ty) || !matches!(world.dealias(ty), Type::Id(_) | Type::F32 | Type::F64);
        let (inner, is_optional) = match world.kind(ty) {
            Some(Kind::Result(result)) => {
                let (name, schema) = (self.wishes.at(place), self.union(&outcomes(result.ok, result.err), operation));
                return self.define(name, schema);
            }
            Some(Kind::Option(inner)) if is_scalar(*inner) => (*inner, true),
            _ if is_text(ty) => (ty, false),
            _ => return self.of(ty, &place),
        };
        // A client in Go returns a bare string with its quotes and escapes, and 0 for `null`. It parses a union, which needs two members.
        let (schema, name) = (self.of(inner, &place), self.wishes.at(place));
        let mut members = vec![schema.clone(), schema];
        members.extend(is_optional.then(|| json!({ "type": "null" }).into()));
        self.define(name, Node::of("anyOf", members))
    }

    fn define(&mut self, name: Name, schema: Node) -> Node {
        self.named.push((name, schema));
        Node::reference(name)
    }

    /// A schema that is the same in every document.
    fn own(&mut self, text: &'static str, schema: Node) -> Node {
        if let Some(name) = self.own.get(text) {
            return Node::reference(*name);
        }
        let name = self.wishes.fixed(text);
        self.own.insert(text, name);
        self.define(name, schema)
    }

    /// An object with these fields and their comments. An `option` can be left out.
    fn object<'f>(&mut self, fields: impl Iterator<Item = (&'f str, Type, Option<&'f str>)>, name: Name) -> Node {
        let (mut properties, mut required) = (Vec::new(), Vec::new());
        for (field, ty, comment) in fields {
            properties.push((field.to_owned(), self.of(ty, &Place::of(name).then(field)).described(comment)));
            required.extend((!is_option(self.world, ty)).then_some(field));
        }
        closed_object(Node::Object(properties), &required)
    }

    fn of(&mut self, ty: Type, place: &Place) -> Node {
        self.count += 1;
        match ty {
            _ if self.count > MAX_SCHEMAS => json!({}).into(),
            Type::Bool => json!({ "type": "boolean" }).into(),
            Type::S8 => integer_schema(Integer::S8).into(),
            Type::U8 => integer_schema(Integer::U8).into(),
            Type::S16 => integer_schema(Integer::S16).into(),
            Type::U16 => integer_schema(Integer::U16).into(),
            Type::S32 => integer_schema(Integer::S32).into(),
            Type::U32 => integer_schema(Integer::U32).into(),
            Type::S64 => integer_schema(Integer::S64).into(),
            Type::U64 => integer_schema(Integer::U64).into(),
            Type::F32 => self.float("F32", f32_schema()),
            Type::F64 => self.float("F64", f64_schema()),
            Type::Char => json!({ "type": "string", "minLength": 1, "maxLength": 1 }).into(),
            Type::String | Type::ErrorContext => json!({ "type": "string" }).into(),
            Type::Id(id) => self.of_definition(id, place),
        }
    }

    fn float(&mut self, name: &'static str, number: Value) -> Node {
        // Without these names, `inf` and `-inf` would be the same constant.
        let texts = json!({ "type": "string", "enum": NOT_FINITE, "x-enum-varnames": ["NAN", "INFINITY", "NEGATIVE_INFINITY"] });
        let not_finite = self.own("NotFinite", texts.into());
        self.own(name, Node::of("anyOf", vec![number.into(), not_finite]))
    }

    fn of_definition(&mut self, id: TypeId, place: &Place) -> Node {
        if let Some(name) = self.of_types.get(&id) {
            return Node::reference(*name);
        }
        let (world, definition) = (self.world, &self.world.resolve.types[id]);
        let schema = match &definition.kind {
            Kind::Record(_) | Kind::Variant(_) | Kind::Enum(_) | Kind::Flags(_) => {
                let name = if definition.name.is_some() { self.wishes.of_type(id) } else { self.wishes.at(place.clone()) };
                self.of_types.insert(id, name);
                let schema = self.of_declared(&definition.kind, name);
                return self.define(name, schema.described(definition.docs.contents.as_deref()));
            }
            Kind::Type(original) => self.of(*original, place),
            Kind::List(_) if is_bytes(world, Type::Id(id)) => bytes_schema().into(),
            Kind::List(item) => Node::of("type", json!("array")).with("items", self.of(*item, place)),
            Kind::Tuple(tuple) => {
                let items: Vec<_> =
                    tuple.types.iter().enumerate().map(|(at, ty)| self.of(*ty, &place.then(&format!("item{at}")))).collect();
                Node::from(json!({ "type": "array", "minItems": items.len(), "maxItems": items.len() }))
                    .with("prefixItems", items)
            }
            Kind::Option(inner) => {
                let some = if is_option(world, *inner) {
                    let cases = [Case { name: SOME, payload: Payload::Value(*inner), comment: None }];
                    self.union_or_only_case(&cases, place)
                } else {
                    self.of(*inner, place)
                };
                Node::of("anyOf", vec![some, json!({ "type": "null" }).into()])
            }
            Kind::Result(result) => {
                let name = self.wishes.at(place.clone());
                let schema = self.union(&outcomes(result.ok, result.err), &Place::of(name));
                self.define(name, schema)
            }
            // Functions with other types are left out.
            _ => json!({}).into(),
        };
        schema.described(definition.docs.contents.as_deref())
    }

    fn of_declared(&mut self, kind: &Kind, name: Name) -> Node {
        match kind {
            Kind::Record(record) => {
                self.object(record.fields.iter().map(|it| (it.name.as_str(), it.ty, it.docs.contents.as_deref())), name)
            }
            Kind::Variant(variant) => {
                let cases = variant.cases.iter().map(|it| Case {
                    name: &it.name,
                    payload: it.ty.map_or(Payload::Absent, Payload::Value),
                    comment: it.docs.contents.as_deref(),
                });
                self.union(&cases.collect::<Vec<_>>(), &Place::of(name))
            }
            Kind::Enum(cases) => one_of(cases.cases.iter().map(|it| it.name.as_str())),
            Kind::Flags(flags) => {
                let item = self.wishes.at(Place::of(name).then("item"));
                let item = self.define(item, one_of(flags.flags.iter().map(|it| it.name.as_str())));
                Node::from(json!({ "type": "array", "uniqueItems": true })).with("items", item)
            }
            _ => json!({}).into(),
        }
    }

    fn union_or_only_case(&mut self, cases: &[Case<'_>; 1], place: &Place) -> Node {
        if !self.is_lost_in_go(&cases[0]) {
            return self.case(&cases[0], place.then(cases[0].name));
        }
        let (name, schema) = (self.wishes.at(place.clone()), self.union(cases, place));
        self.define(name, schema)
    }

    /// The cases are named after `place`.
    fn union(&mut self, cases: &[Case<'_>], place: &Place) -> Node {
        let mut members: Vec<_> = cases.iter().map(|case| self.case(case, place.then(case.name))).collect();
        for case in cases {
            if self.is_lost_in_go(case) {
                members.push(self.case(&Case { payload: Payload::Null, ..*case }, place.then(case.name).then("none")));
            }
        }
        // A client in Go refuses every string in `oneOf`. But there a lenient parser fails, and in `anyOf` it takes the first case.
        let is_one_of = members.len() == cases.len() && !cases.iter().any(|case| matches!(case.payload, Payload::Absent));
        Node::of(if is_one_of { "oneOf" } else { "anyOf" }, members)
    }

    /// A client in Go drops a field whose slice is `nil`, so it can neither send nor receive `{"ok": null}` for an optional array. A
    /// second schema has that value.
    fn is_lost_in_go(&self, case: &Case<'_>) -> bool {
        let (world, Payload::Value(ty)) = (self.world, case.payload) else { return false };
        let is_array =
            |ty| matches!(world.kind(ty), Some(Kind::List(_) | Kind::Tuple(_) | Kind::Flags(_))) && !is_bytes(world, ty);
        matches!(world.kind(ty), Some(Kind::Option(inner)) if is_array(*inner))
    }

    fn case(&mut self, case: &Case<'_>, place: Place) -> Node {
        self.count += 1;
        if self.count > MAX_SCHEMAS {
            return json!({}).into();
        }
        let name = self.wishes.at(place);
        let object = |payload| closed_object(Node::of(case.name, payload), &[case.name]);
        let schema = match case.payload {
            Payload::Absent => one_of([case.name].into_iter()),
            Payload::Null => object(null()),
            Payload::Value(ty) => object(self.of(ty, &Place::of(name).then("value"))),
        };
        self.define(name, schema.described(case.comment))
    }
}

pub(super) fn is_option(world: &World, ty: Type) -> bool {
    matches!(world.kind(ty), Some(Kind::Option(_)))
}

fn is_bytes(world: &World, ty: Type) -> bool {
    matches!(world.kind(ty), Some(Kind::List(item)) if world.dealias(*item) == Type::U8)
}

fn outcomes(ok: Option<Type>, err: Option<Type>) -> [Case<'static>; 2] {
    [(OK, ok), (ERR, err)].map(|(name, ty)| Case { name, payload: ty.map_or(Payload::Null, Payload::Value), comment: None })
}

fn closed_object(properties: Node, required: &[&str]) -> Node {
    let object = Node::of("type", json!("object")).with("properties", properties);
    object.with("required", json!(required)).with("additionalProperties", json!(false))
}

fn one_of<'n>(names: impl Iterator<Item = &'n str>) -> Node {
    json!({ "type": "string", "enum": names.collect::<Vec<_>>() }).into()
}

/// Stands in for a value that the WIT does not have. Go and Java have no type for `null` alone, and no enum of it.
fn null() -> Node {
    json!({ "type": ["boolean", "null"], "const": null }).into()
}
