//! `bellwether openapi`: describes the API that `serve` offers for a plugin.

use std::path::PathBuf;

use bellwether::config::ConfiguredGuest;
use bellwether::runtime::PluginFunction;
use clap::{ArgGroup, Args};
use serde_json::{Map, Value, json};
use wit_bindgen_core::wit_parser::TypeDefKind;

use self::schemas::{Direction, Schemas};
use crate::failure::{Failure, status};
use crate::output;
use crate::settings::Settings;
use crate::world::{Function, World, WorldOptions};

mod schemas;

/// Prints the OpenAPI document of a plugin, from which tools generate clients.
///
/// It describes the API that `bellwether serve` offers, which also has it as `/openapi.json`. Only WIT has comments, so give --world to get
/// descriptions.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("source").args(["component", "world"]).required(true))]
#[allow(clippy::doc_markdown, reason = "a help text shows backticks as they are")]
pub(crate) struct Options {
    /// The plugin: a .wasm file, a reference (`oci://REGISTRY/NAME:TAG`), or the name of a guest in the configuration.
    component: Option<PathBuf>,

    #[command(flatten)]
    world: WorldOptions,
}

const EXAMPLES: &str = "\
Examples:
  bellwether openapi tickets.wasm > openapi.json
  bellwether openapi --world shop.wit > openapi.json";

/// Performs [`Options`].
pub(crate) async fn openapi(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let configured = options.component.as_deref().map(|name| settings.guest(name)).transpose()?.flatten();
    let file = configured.as_ref().map(ConfiguredGuest::component).or(options.component.as_deref());
    let unusable =
        |why| Failure::new(status::UNUSABLE, format!("{} {why}", file.map_or("the world".into(), |it| it.to_string_lossy())));
    let world = match (options.world.or_of(configured.as_ref())?, file) {
        (Some(world), _) => world,
        (None, Some(file)) => {
            let component = settings.fetch(file, configured.as_ref().and_then(ConfiguredGuest::sha256)).await?;
            World::of_component(component.bytes()).map_err(unusable)?
        }
        (None, None) => return Err(Failure::usage("name a plugin, or give --world")),
    };
    let api = Api::of(&world).map_err(unusable)?;
    api.left_out.iter().for_each(|note| output::warn(note));
    // An empty requirement lets a client go without a token.
    output::json(&api.document("/", json!([{}, { "token": [] }]))).map(|()| 0)
}

/// The functions of a world that JSON can call, and their description.
#[derive(PartialEq)]
pub(crate) struct Api {
    pub(crate) functions: Vec<PluginFunction>,
    /// A sentence for each function that JSON cannot call.
    pub(crate) left_out: Vec<String>,
    document: Value,
}

impl Api {
    /// An error continues a sentence about the plugin or the world.
    pub(crate) fn of(world: &World) -> Result<Self, String> {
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
        let parts = |it: &Function<'_>| {
            (it.interface_name(), it.wit.name.clone(), it.wit.params.iter().map(|it| it.name.clone()).collect())
        };
        let named = PluginFunction::named(callable.iter().map(parts).collect());
        let (mut schemas, mut paths, mut functions) = (Schemas::new(world), Map::new(), Vec::new());
        for (function, named) in callable.into_iter().zip(named).filter_map(|(function, named)| Some((function, named?))) {
            paths.insert(format!("/{}", named.name()), json!({ "post": operation(named.name(), function, &mut schemas) }));
            functions.push(named);
        }
        if functions.is_empty() {
            let reasons = left_out.iter().fold(String::new(), |text, why| text + "\n  " + why);
            return Err(format!("exports no function that JSON can call: export one without resources and streams{reasons}"));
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
        let document = json!({ "openapi": "3.1.0", "info": described(info, own.docs.contents.as_deref()), "paths": paths, "components": components });
        Ok(Self { functions, left_out, document })
    }

    /// The document for a route at this path, with these requirements of security.
    pub(crate) fn document(&self, path: &str, security: Value) -> Value {
        let mut document = self.document.clone();
        (document["servers"], document["security"]) = (json!([{ "url": path }]), security);
        document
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
