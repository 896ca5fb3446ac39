//! `bellwether openapi`: describes the API that `serve` offers for a plugin.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use bellwether::config::{ConfiguredGuest, HttpRoute};
use bellwether::runtime::{ComponentInfo, ReadingTrial};
use clap::{ArgGroup, Args};
use serde_json::json;

use crate::api::Api;
use crate::failure::{Failure, status};
use crate::openapi::Side;
use crate::settings::Settings;
use crate::world_source::WorldOptions;
use crate::{openapi, output, serve, world_source};

/// Prints the OpenAPI document of a plugin, from which tools generate clients.
///
/// It describes the API that `bellwether serve` offers, which also has it as `/openapi.json`. Only WIT has comments, so give --world to get
/// descriptions. The document of a guest has the path of its first route as its server.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("source").args(["component", "world", "admin"]).required(true))]
#[allow(clippy::doc_markdown, reason = "a help text shows backticks as they are")]
pub(crate) struct Options {
    /// The plugin: a .wasm file, a reference (`oci://REGISTRY/NAME:TAG`), or the name of a guest in the configuration.
    component: Option<PathBuf>,

    #[command(flatten)]
    world: WorldOptions,

    /// Describes what a backend has to offer, so that it can answer the imports of the world.
    #[arg(long)]
    imports: bool,

    /// Describes the admin API, by which a backend adds tenants and uploads their plugins.
    #[arg(long, conflicts_with = "imports")]
    admin: bool,
}

const EXAMPLES: &str = "\
Examples:
  bellwether openapi tickets.wasm > openapi.json
  bellwether openapi --world shop.wit > openapi.json
  bellwether openapi --world shop.wit --imports > backend.json
  bellwether openapi --admin > admin.json";

/// Performs [`Options`].
pub(crate) async fn openapi(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    if options.admin {
        return output::json_text(serve::ADMIN_DOCUMENT.trim_end().to_owned()).map(|()| 0);
    }
    let config = if options.component.is_some() { settings.read_config()? } else { None };
    let configured = options.component.as_deref().map(|name| settings.guest_in(config.as_ref(), name)).transpose()?.flatten();
    let file = configured.as_ref().map(ConfiguredGuest::component).or(options.component.as_deref());
    let unusable =
        |why| Failure::new(status::UNUSABLE, format!("{} {why}", file.map_or("the world".into(), |it| it.to_string_lossy())));
    let world = match (options.world.or_of(configured.as_ref())?, file) {
        (Some(world), _) => world,
        (None, Some(file)) => {
            let component = settings.fetch(file, configured.as_ref().and_then(ConfiguredGuest::sha256)).await?;
            ComponentInfo::read(component.clone())?;
            let limits = settings.components().map_or_default(|(builder, _)| builder.get_compile_limits().clone());
            world_source::of_component(&component, &ReadingTrial::within(limits)).map_err(unusable)?
        }
        (None, None) => return Err(Failure::usage("name a plugin, or give --world")),
    };
    let side = if options.imports { Side::Imports } else { Side::Exports };
    let api = Api::of_platform(&world, side).map_err(unusable)?;
    let pitfalls = openapi::pitfalls(&world, &openapi::callable(&world, side.items(&world)).0);
    api.left_out.iter().chain(api.renamed()).chain(&pitfalls).for_each(|note| output::warn(note));
    let mut routes = config.iter().flat_map(|config| &config.http().routes);
    let route =
        configured.as_ref().filter(|_| !options.imports).and_then(|guest| routes.find(|route| route.guest() == guest.name()));
    // An empty requirement lets a client go without a token.
    let document = api.document(&route.map_or_else(|| "/".to_owned(), HttpRoute::path), &json!([{}, { "token": [] }])).concat();
    let document = String::from_utf8_lossy(&document);
    output::json_text(if io::stdout().is_terminal() { indented(&document) } else { document.into_owned() }).map(|()| 0)
}

/// Lays out JSON that has no spaces. Parsing it would sort the fields.
fn indented(json: &str) -> String {
    let (mut text, mut letters, mut depth, mut is_in_string) = (String::new(), json.chars().peekable(), 0_usize, false);
    let new_line = |depth| format!("\n{}", "  ".repeat(depth));
    while let Some(letter) = letters.next() {
        if !is_in_string && matches!(letter, '}' | ']') {
            depth = depth.saturating_sub(1);
            text += &new_line(depth);
        }
        text.push(letter);
        match letter {
            '"' => is_in_string = !is_in_string,
            '\\' => text.extend(letters.next()),
            _ if is_in_string => {}
            '{' | '[' if matches!(letters.peek(), Some('}' | ']')) => text.extend(letters.next()),
            '{' | '[' => {
                depth += 1;
                text += &new_line(depth);
            }
            ',' => text += &new_line(depth),
            ':' => text.push(' '),
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_on_a_terminal_is_laid_out_as_other_json() {
        let value = json!({ "a": [], "b": {}, "c\\": ["{\"[,:]\\", [1, { "d": null }]] });
        assert_eq!(indented(&value.to_string()), format!("{value:#}"));
    }
}
