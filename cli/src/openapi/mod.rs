//! The document that describes the API of a world.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Value, json};
use wit_bindgen_core::wit_parser::TypeDefKind;

use self::schemas::{Direction, Schemas};
use crate::world::{Function, World};

mod schemas;

/// The exports that JSON can call, and a sentence for each of the others.
pub(crate) fn callable(world: &World) -> (Vec<Function<'_>>, Vec<String>) {
    let (mut callable, mut left_out) = (Vec::new(), Vec::new());
    for function in world.functions(world.exports()) {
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
#[derive(PartialEq)]
pub(crate) struct Document(Bytes);

impl Document {
    /// Describes these functions under these names. An error continues a sentence about the world.
    pub(crate) fn of<'a>(world: &World, functions: impl Iterator<Item = (&'a str, Function<'a>)>) -> Result<Self, String> {
        let (mut schemas, mut paths) = (Schemas::new(world), BTreeMap::new());
        for (name, function) in functions {
            let (path, item) = (json!(format!("/{name}")), json!({ "post": operation(name, function, &mut schemas) }));
            paths.insert(name, format!("{path}:{item}"));
        }
        let (own, package) = (&world.resolve.worlds[world.id], world.resolve.worlds[world.id].package);
        let version = package.and_then(|it| world.resolve.packages[it].name.version.as_ref());
        // The world of every built component is called `root`.
        let title = if own.name == "root" { "plugin" } else { &own.name };
        let info = json!({ "title": title, "version": version.map_or_else(|| "0.0.0".to_owned(), ToString::to_string) });
        let components = json!({
            "schemas": schemas.finish()?,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        });
        let (info, paths) = (described(info, own.docs.contents.as_deref()), paths.into_values().collect::<Vec<_>>().join(","));
        Ok(Self(format!(r#""info":{info},"paths":{{{paths}}},"components":{components}}}"#).into()))
    }

    /// The two parts of the document for a route at this path, with these requirements of security.
    pub(crate) fn for_route(&self, path: &str, security: &Value) -> [Bytes; 2] {
        let start = format!(r#"{{"openapi":"3.1.0","servers":{},"security":{security},"#, json!([{ "url": path }]));
        [start.into(), self.0.clone()]
    }
}

fn operation(name: &str, function: Function<'_>, schemas: &mut Schemas<'_>) -> Value {
    let parameters = function.wit.params.iter().map(|it| (it.name.as_str(), it.ty, None));
    let (arguments, mut result) =
        (schemas.object(parameters, Direction::Request), schemas.payload(function.wit.result, Direction::Response));
    // Generators name a class after its operation and its title, as in `SellOk`. Two results in one record would get the same names.
    if let Some(TypeDefKind::Result(_)) = function.wit.result.and_then(|ty| function.world.kind(ty)) {
        for (case, title) in result["oneOf"].as_array_mut().into_iter().flatten().zip(["ok", "err"]) {
            case["title"] = title.into();
        }
    }
    let problem = |description: &str| {
        let content = json!({ "application/problem+json": { "schema": schemas::reference(schemas::PROBLEM) } });
        json!({ "description": description, "content": content })
    };
    let (bad_request, refused) =
        (problem("The request is wrong. The plugin has not run."), problem("The call was refused. A retry is safe."));
    let mut responses = json!({
        "200": { "description": "The result.", "content": { "application/json": { "schema": result } } },
        "429": refused,
        "500": problem("The plugin has trapped, or was stopped."),
        "503": refused,
        "504": problem("The call took too long. It may have had effects."),
    });
    for status in ["400", "401", "403", "404", "408", "413", "415"] {
        responses[status] = bad_request.clone();
    }
    let body = json!({ "required": true, "content": { "application/json": { "schema": arguments } } });
    described(json!({ "operationId": name, "requestBody": body, "responses": responses }), function.wit.docs.contents.as_deref())
}

/// Adds the comment of the WIT, if there is one.
fn described(mut object: Value, comment: Option<&str>) -> Value {
    if let Some(comment) = comment {
        object["description"] = comment.trim().into();
    }
    object
}
