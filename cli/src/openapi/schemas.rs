//! The JSON schemas of WIT types. They have exactly what the library reads and writes.

use std::collections::HashMap;

use heck::ToUpperCamelCase as _;
use serde_json::{Map, Value, json};
use wit_bindgen_core::wit_parser::{Type, TypeDefKind as Kind, TypeId};

use super::described;
use crate::world::World;

pub(super) const PROBLEM: &str = "Problem";

/// A small component can use one type many times in the next, so the number of schemas has a limit.
const MAX_SCHEMAS: usize = 50_000;

const BASE64: &str = "^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$";

/// A request can also have numbers for integers of 64 bits and for bytes. A response has strings.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Direction {
    Request,
    Response,
}

/// Writes schemas, and collects those of named types.
pub(super) struct Schemas<'a> {
    world: &'a World,
    named: Map<String, Value>,
    names: HashMap<(TypeId, Direction), String>,
    count: usize,
}

pub(super) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

impl<'a> Schemas<'a> {
    pub(super) fn new(world: &'a World) -> Self {
        let kinds = ["bad-request", "refused", "timeout", "trap"].map(|kind| format!("urn:bellwether:{kind}"));
        let problem = json!({
            "description": "Why a call has no result (RFC 9457).",
            "type": "object",
            "required": ["type", "title", "status", "detail"],
            "properties": {
                "type": { "type": "string", "enum": kinds },
                "title": { "type": "string" },
                "status": { "type": "integer" },
                "detail": { "type": "string" },
                "argument": { "type": "string", "description": "The path of a wrong argument, such as `order.items[2].count`." },
            },
        });
        Self { world, named: Map::from_iter([(PROBLEM.to_owned(), problem)]), names: HashMap::new(), count: 0 }
    }

    /// The named schemas. An error continues a sentence about the world.
    pub(super) fn finish(self) -> Result<Map<String, Value>, String> {
        if self.count > MAX_SCHEMAS {
            Err(format!("has types with more than {MAX_SCHEMAS} parts: use fewer"))
        } else {
            Ok(self.named)
        }
    }

    /// An object with these fields and their comments. An `option` can be left out.
    pub(super) fn object<'f>(
        &mut self,
        fields: impl Iterator<Item = (&'f str, Type, Option<&'f str>)>,
        direction: Direction,
    ) -> Value {
        let (mut properties, mut required) = (Map::new(), Vec::new());
        for (name, ty, comment) in fields {
            properties.insert(name.to_owned(), described(self.of(ty, direction), comment));
            required.extend((!self.is_option(ty)).then_some(name));
        }
        json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
    }

    /// `null` stands in for a value that the WIT does not have.
    pub(super) fn payload(&mut self, ty: Option<Type>, direction: Direction) -> Value {
        ty.map_or_else(|| json!({ "type": "null" }), |ty| self.of(ty, direction))
    }

    fn of(&mut self, ty: Type, direction: Direction) -> Value {
        self.count += 1;
        let whole = |min: i64, max: i64| json!({ "type": "integer", "minimum": min, "maximum": max });
        let float = |number: Value| json!({ "anyOf": [number, { "type": "string", "enum": ["nan", "inf", "-inf"] }] });
        match ty {
            _ if self.count > MAX_SCHEMAS => json!({}),
            Type::Bool => json!({ "type": "boolean" }),
            Type::S8 => whole(i8::MIN.into(), i8::MAX.into()),
            Type::U8 => whole(0, u8::MAX.into()),
            Type::S16 => whole(i16::MIN.into(), i16::MAX.into()),
            Type::U16 => whole(0, u16::MAX.into()),
            Type::S32 => whole(i32::MIN.into(), i32::MAX.into()),
            Type::U32 => whole(0, u32::MAX.into()),
            Type::S64 => large_integer("int64", i64::MIN, i64::MAX.cast_unsigned(), direction),
            Type::U64 => large_integer("uint64", 0, u64::MAX, direction),
            // The bounds are the shortest form of the largest value.
            Type::F32 => {
                float(json!({ "type": "number", "format": "float", "minimum": -3.402_823_5e38, "maximum": 3.402_823_5e38 }))
            }
            Type::F64 => float(json!({ "type": "number", "format": "double", "minimum": f64::MIN, "maximum": f64::MAX })),
            Type::Char => json!({ "type": "string", "minLength": 1, "maxLength": 1 }),
            Type::String | Type::ErrorContext => json!({ "type": "string" }),
            Type::Id(id) => self.of_definition(id, direction),
        }
    }

    fn of_definition(&mut self, id: TypeId, direction: Direction) -> Value {
        let (world, definition) = (self.world, &self.world.resolve.types[id]);
        let comment = definition.docs.contents.as_deref();
        let name = match (&definition.kind, &definition.name) {
            (Kind::Record(_) | Kind::Variant(_) | Kind::Enum(_) | Kind::Flags(_), Some(name)) => name,
            (kind, _) => return described(self.of_kind(kind, direction), comment),
        };
        if let Some(name) = self.names.get(&(id, direction)) {
            return reference(name);
        }
        let differs = |ty| matches!(world.dealias(ty), Type::S64 | Type::U64) || is_bytes(world, world.kind(ty));
        if direction == Direction::Request && !world.contains(Type::Id(id), &differs) {
            let schema = self.of_definition(id, Direction::Response);
            self.names.insert((id, direction), self.names[&(id, Direction::Response)].clone());
            return schema;
        }
        let schema = described(self.of_kind(&definition.kind, direction), comment);
        let mut name: String = name.to_upper_camel_case().chars().take(100).collect();
        name.push_str(if direction == Direction::Request { "Input" } else { "" });
        // Two interfaces can have types of the same name.
        while self.named.contains_key(&name) {
            name = format!("{name}{}", self.named.len());
        }
        self.named.insert(name.clone(), schema);
        reference(self.names.entry((id, direction)).or_insert(name))
    }

    fn of_kind(&mut self, kind: &Kind, direction: Direction) -> Value {
        let case = |name: &str, payload: Value| json!({ "type": "object", "properties": { name: payload }, "required": [name], "additionalProperties": false });
        let one_of = |names: Vec<&str>| json!({ "type": "string", "enum": names });
        match kind {
            Kind::Type(original) => self.of(*original, direction),
            Kind::List(item) if is_bytes(self.world, Some(kind)) => {
                let text = json!({ "type": "string", "contentEncoding": "base64", "pattern": BASE64 });
                match direction {
                    Direction::Request => json!({ "anyOf": [text, { "type": "array", "items": self.of(*item, direction) }] }),
                    Direction::Response => json!({ "type": "string", "contentEncoding": "base64" }),
                }
            }
            Kind::List(item) => json!({ "type": "array", "items": self.of(*item, direction) }),
            Kind::Tuple(tuple) => {
                let items: Vec<_> = tuple.types.iter().map(|ty| self.of(*ty, direction)).collect();
                json!({ "type": "array", "minItems": items.len(), "maxItems": items.len(), "prefixItems": items })
            }
            Kind::Record(record) => {
                self.object(record.fields.iter().map(|it| (it.name.as_str(), it.ty, it.docs.contents.as_deref())), direction)
            }
            Kind::Variant(variant) => {
                let cases = variant.cases.iter().map(|it| {
                    let schema = it.ty.map_or_else(|| one_of(vec![&it.name]), |ty| case(&it.name, self.of(ty, direction)));
                    described(schema, it.docs.contents.as_deref())
                });
                json!({ "oneOf": cases.collect::<Vec<_>>() })
            }
            Kind::Enum(cases) => one_of(cases.cases.iter().map(|it| it.name.as_str()).collect()),
            Kind::Flags(flags) => {
                json!({ "type": "array", "uniqueItems": true, "items": one_of(flags.flags.iter().map(|it| it.name.as_str()).collect()) })
            }
            Kind::Option(inner) => {
                let schema = self.of(*inner, direction);
                json!({ "anyOf": [if self.is_option(*inner) { case("some", schema) } else { schema }, { "type": "null" }] })
            }
            Kind::Result(result) => {
                json!({ "oneOf": [case("ok", self.payload(result.ok, direction)), case("err", self.payload(result.err, direction))] })
            }
            // Functions with other types are left out.
            _ => json!({}),
        }
    }

    fn is_option(&self, ty: Type) -> bool {
        matches!(self.world.kind(ty), Some(Kind::Option(_)))
    }
}

fn is_bytes(world: &World, kind: Option<&Kind>) -> bool {
    matches!(kind, Some(Kind::List(item)) if world.dealias(*item) == Type::U8)
}

fn large_integer(format: &str, min: i64, max: u64, direction: Direction) -> Value {
    if direction == Direction::Response {
        return json!({ "type": "string", "format": format });
    }
    let negative = if min < 0 { format!("|-(?:{})", from_1_to(min.unsigned_abs())) } else { String::new() };
    let text = json!({ "type": "string", "pattern": format!("^(?:0|{}{negative})$", from_1_to(max)) });
    json!({ "anyOf": [text, { "type": "integer", "minimum": min, "maximum": max }] })
}

/// A regular expression for these numbers: those with fewer digits, those with a lower digit at some place, and `max`.
fn from_1_to(max: u64) -> String {
    let max = max.to_string();
    let lower = max.bytes().enumerate().filter_map(|(at, digit)| {
        let least = if at == 0 { b'1' } else { b'0' };
        (digit > least)
            .then(|| format!("{}[{}-{}][0-9]{{{}}}", &max[..at], char::from(least), char::from(digit - 1), max.len() - at - 1))
    });
    [format!("[1-9][0-9]{{0,{}}}", max.len() - 2)].into_iter().chain(lower).chain([max.clone()]).collect::<Vec<_>>().join("|")
}
