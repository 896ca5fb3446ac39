//! `bellwether inspect`: what a component file is, without compiling it.

use std::path::PathBuf;

use bellwether::runtime::{ComponentDigest, ComponentInfo, ComponentKind};
use clap::Args;
use serde_json::json;

use crate::failure::{Failure, status};
use crate::output;
use crate::settings::Settings;

/// Shows what a component is: its kind, what it needs, and whether this version accepts it.
///
/// This takes milliseconds, as nothing is compiled. If the component is not accepted, the exit status is 126, and the output says what to change in
/// its build.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  bellwether inspect app.wasm\n  bellwether inspect app.wasm --json | jq .needs")]
pub(crate) struct Options {
    /// The component: a .wasm file, or a reference (`oci://…`).
    file: PathBuf,

    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

/// Performs [`Options`].
pub(crate) async fn inspect(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let component = settings.fetch_any_size(&options.file).await?;
    let (digest, info) = (component.digest(), ComponentInfo::read(component)?);
    let refusal = settings.refusal(&info);
    if options.json {
        print_json(&info, digest, refusal.as_deref())?;
    } else {
        print_text(&info, digest, refusal.as_deref())?;
    }
    Ok(if refusal.is_some() { status::UNUSABLE } else { 0 })
}

fn print_text(info: &ComponentInfo, digest: ComponentDigest, refusal: Option<&str>) -> Result<(), Failure> {
    let row = |what: &str, text: String| [what.to_owned(), text];
    let mut rows = vec![row("kind", info.kind().to_string())];
    if info.kind() == ComponentKind::Stage {
        rows.push(row("stages", listed(&info.stages())));
    }
    let accepted = if info.kind() == ComponentKind::Plugin { "by programs that call its exports" } else { "yes" };
    rows.push(row("accepted", refusal.map_or_else(|| accepted.to_owned(), |why| format!("no: it {why}"))));
    rows.push(row("sha256", digest.to_string()));
    rows.push(row("needs", listed(&info.needs())));
    rows.push(row("built against", listed(&info.contracts())));
    rows.push(row("written in", info.language().map_or_else(|| "unknown".to_owned(), |language| language.to_string())));
    rows.extend(info.tools().map(|name| row("tool", name.to_owned())));
    rows.extend(info.exports().map(|name| row("export", name.to_owned())));
    rows.extend(info.imports().map(|name| row("import", name.to_owned())));
    output::table(&rows)
}

fn listed<T: ToString>(items: &[T]) -> String {
    let texts: Vec<_> = items.iter().map(ToString::to_string).collect();
    if texts.is_empty() { "none".to_owned() } else { texts.join(", ") }
}

fn print_json(info: &ComponentInfo, digest: ComponentDigest, refusal: Option<&str>) -> Result<(), Failure> {
    let (kind, asynchronous) = match info.kind() {
        ComponentKind::Guest { asynchronous } => ("guest", Some(asynchronous)),
        ComponentKind::HttpHandler { asynchronous } => ("http-handler", Some(asynchronous)),
        ComponentKind::Stage => ("stage", None),
        ComponentKind::Plugin => ("plugin", None),
        ComponentKind::Empty => ("empty", None),
        ComponentKind::CoreModule => ("core-module", None),
        _ => ("other", None),
    };
    output::json(&json!({
        "kind": kind,
        "asynchronous": asynchronous,
        "stages": info.stages().iter().map(ToString::to_string).collect::<Vec<_>>(),
        "accepted": refusal.is_none(),
        "refusal": refusal,
        "sha256": digest.to_string(),
        "needs": info.needs().iter().map(ToString::to_string).collect::<Vec<_>>(),
        "contracts": info.contracts(),
        "language": info.language().map(|language| language.to_string()),
        "tools": info.tools().collect::<Vec<_>>(),
        "exports": info.exports().collect::<Vec<_>>(),
        "imports": info.imports().collect::<Vec<_>>(),
    }))
}
