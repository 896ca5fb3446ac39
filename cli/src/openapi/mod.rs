//! The document that describes the API of a world.

use bytes::Bytes;
use serde_json::{Value, json};

use self::names::Names;
use self::node::Node;
pub(crate) use self::pitfalls::pitfalls;
use self::schemas::{Operation, Schemas};
use crate::world::{Function, Items, World};

mod names;
mod node;
mod pitfalls;
mod scalars;
mod schemas;

/// Whose API a document describes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    /// That of `serve`.
    Exports,
    /// That of the backend which answers a plugin's imports.
    Imports,
}

impl Side {
    pub(crate) fn items(self, world: &World) -> &Items {
        if self == Self::Exports { world.exports() } else { world.imports() }
    }
}

/// The imports or exports that JSON can call, and a sentence for each of the others. The runtime has its own imports.
pub(crate) fn callable<'a>(world: &'a World, items: &'a Items) -> (Vec<Function<'a>>, Vec<String>) {
    let (mut callable, mut left_out) = (Vec::new(), Vec::new());
    let is_of_runtime =
        |it: &Function<'_>| it.interface_name().is_some_and(|name| name.starts_with("wasi:") || name.starts_with("bellwether:"));
    for function in world.functions(items).into_iter().filter(|it| !std::ptr::eq(items, world.imports()) || !is_of_runtime(it)) {
        match function.types().into_iter().find(|ty| !world.is_plain(*ty)) {
            None if function.wit.kind.resource().is_none() => callable.push(function),
            special => {
                let ty = special.map_or_else(|| "resource".to_owned(), |ty| world.type_name(ty));
                left_out.push(format!("the function {} is left out, because JSON has no form for `{ty}`", function.name()));
            }
        }
    }
    (callable, left_out)
}

/// The end of a document, which all routes and responses share. As a tree it would take ten times the memory.
pub(crate) struct Document {
    end: Bytes,
    /// A sentence for each type and function that has another name in generated clients.
    pub(crate) renamed: Vec<String>,
}

impl Document {
    /// Describes these functions under these names. An error continues a sentence about the world.
    pub(crate) fn of<'a>(
        world: &World,
        side: Side,
        functions: impl Iterator<Item = (&'a str, Function<'a>)>,
    ) -> Result<Self, String> {
        let mut functions: Vec<_> = functions.collect();
        functions.sort_by_key(|(name, _)| *name);
        let mut schemas = Schemas::new(world);
        let problem = (side == Side::Exports).then(|| schemas.problem());
        let operations: Vec<_> = functions.iter().map(|(name, function)| schemas.operation(name, function.wit)).collect();
        let (schemas, names) = schemas.finish()?;
        let paths = functions.iter().zip(operations).map(|((name, function), operation)| {
            let post = post(operation, problem.as_ref(), &names).described(function.wit.docs.contents.as_deref());
            format!(r#"{}:{{"post":{}}}"#, json!(format!("/{name}")), post.text(&names))
        });
        let paths = paths.collect::<Vec<_>>().join(",");

        let own = &world.resolve.worlds[world.id];
        let version = own.package.and_then(|it| world.resolve.packages[it].name.version.as_ref());
        // The world of every built component is called `root`.
        let title = if own.name == "root" { "plugin" } else { &own.name };
        let info = json!({ "title": title, "version": version.map_or_else(|| "0.0.0".to_owned(), ToString::to_string) });
        let info = Node::from(info).described(own.docs.contents.as_deref());
        let components =
            Node::of("schemas", schemas).with("securitySchemes", json!({ "token": { "type": "http", "scheme": "bearer" } }));
        let end = format!(r#""info":{},"paths":{{{paths}}},"components":{}}}"#, info.text(&names), components.text(&names));
        Ok(Self { end: end.into(), renamed: names.notes })
    }

    /// The two parts of the document for a route at this path, with these requirements of security.
    pub(crate) fn for_route(&self, path: &str, security: &Value) -> [Bytes; 2] {
        let start = format!(r#"{{"openapi":"3.1.0","servers":{},"security":{security},"#, json!([{ "url": path }]));
        [start.into(), self.end.clone()]
    }
}

/// Only the API of `serve` has a `problem`.
fn post(Operation { id, arguments, result }: Operation, problem: Option<&Node>, names: &Names) -> Node {
    let content = |media_type: &str, schema: Node| Node::of("content", Node::of(media_type, Node::of("schema", schema)));
    let body = content("application/json", arguments).with("required", json!(true));
    let operation = Node::of("operationId", json!(names[id])).with("requestBody", body);
    let mut responses = Node::of("200", content("application/json", result).described(Some("The result.")));
    let Some(problem) = problem else {
        let header = |(name, description)| json!({ "name": name, "in": "header", "required": true, "description": description, "schema": { "type": "string" } });
        let headers = [
            ("Bellwether-Tenant", "The id of the tenant whose plugin asks, percent-encoded."),
            ("Bellwether-Call-Id", "The id of the plugin's call."),
        ];
        return operation.with("parameters", json!(headers.map(header))).with("responses", responses);
    };
    for status in ["400", "401", "403", "404", "408", "413", "415", "429", "500", "501", "502", "503", "504"] {
        let description = match status {
            "429" | "503" => "The call was refused. A retry is safe.",
            "500" => "The plugin has trapped, or was stopped.",
            "501" => "This build of the plugin lacks the function.",
            "502" => "The platform has not answered an import. The call may have had effects.",
            "504" => "The call took too long. It may have had effects.",
            _ => "The request is wrong. The plugin has not run.",
        };
        responses = responses.with(status, content("application/problem+json", problem.clone()).described(Some(description)));
    }
    operation.with("responses", responses)
}
