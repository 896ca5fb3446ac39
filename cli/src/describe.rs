//! `bellwether openapi`: describes the API that `serve` offers for a plugin.

use std::path::PathBuf;

use bellwether::config::ConfiguredGuest;
use bellwether::runtime::{ComponentInfo, ReadingTrial};
use clap::{ArgGroup, Args};
use serde_json::json;

use crate::api::Api;
use crate::failure::{Failure, status};
use crate::settings::Settings;
use crate::world_source::WorldOptions;
use crate::{output, world_source};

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
            ComponentInfo::read(component.clone())?;
            let limits = settings.components().map(|(builder, _)| builder.get_compile_limits().clone()).unwrap_or_default();
            world_source::of_component(&component, &ReadingTrial::within(limits)).map_err(unusable)?
        }
        (None, None) => return Err(Failure::usage("name a plugin, or give --world")),
    };
    let api = Api::of(&world).map_err(unusable)?;
    api.left_out.iter().for_each(|note| output::warn(note));
    // An empty requirement lets a client go without a token.
    let document = api.document("/", &json!([{}, { "token": [] }])).concat();
    output::json(
        &serde_json::from_slice(&document).map_err(|why| unusable(format!("has types that are nested too deeply: {why}")))?,
    )
    .map(|()| 0)
}
