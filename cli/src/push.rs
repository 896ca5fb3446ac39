//! `bellwether push`: uploads a component to a registry.

use std::path::PathBuf;

use bellwether::oci::Reference;
use clap::Args;
use serde_json::json;

use crate::failure::Failure;
use crate::output;
use crate::settings::Settings;

/// Uploads a guest or a stage to an OCI registry.
///
/// It prints a reference with a digest, which names this build for ever. All commands and the configuration take a reference in place of
/// a file. The credentials are those of [registries] in the configuration, or else those of `docker login`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// The component: a .wasm file, or a reference to copy it from.
    file: PathBuf,

    /// Where it goes: `oci://REGISTRY/NAME:TAG`.
    reference: String,

    /// Prints an object with `reference`, and with the `sha256` of the file.
    #[arg(long)]
    json: bool,
}

const EXAMPLES: &str = "\
Examples:
  bellwether push app.wasm oci://registry.example.com/shop/app:1.2
  bellwether run oci://registry.example.com/shop/app:1.2";

/// Performs [`Options`].
pub(crate) async fn push(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    // Not by clap, whose error would repeat a password in the text.
    let reference: Reference = options.reference.parse()?;
    let component = settings.fetch_any_size(&options.file).await?;
    let (builder, _) = settings.components()?;
    let pinned =
        builder.get_registries().push(&options.file.display().to_string(), component.bytes().clone(), &reference).await?;
    if options.json {
        output::json(&json!({ "reference": pinned.to_string(), "sha256": component.digest().to_string() }))?;
    } else {
        output::line(&pinned.to_string())?;
    }
    Ok(0)
}
