//! `bellwether check`: tests a component by the rules of its kind.

use std::path::PathBuf;
use std::time::Duration;

use bellwether::runtime::{ComponentDigest, ComponentInfo, ComponentKind, FetchedComponent};
use clap::Args;

use self::against::OldBuild;
use self::cached_values::CachedValues;
use self::report::Report;
use self::serializer::Schema;
use self::type_difference::Fit;
use crate::failure::{Failure, status};
use crate::output;
use crate::rights::Rights;
use crate::settings::Settings;
use crate::world_source::WorldOptions;

pub(crate) use self::stage::{StageInput, load as load_stage};
pub(crate) use self::world::misfits;

mod against;
mod budget;
mod cached_values;
mod compressor;
mod conversions;
mod derived;
mod field_use;
mod guest;
mod identity;
mod inputs;
mod report;
mod serializer;
mod stage;
mod type_difference;
mod values;
mod variants;
mod world;

/// Tests a component. Needs no store.
///
/// Stages are called with many inputs: a serializer has to return every value unchanged, a compressor has to restore its input and to refuse
/// what is damaged, and an identity has to give different entries different names. The smallest input that shows a fault is printed.
/// Each --value is also tried with one field changed at a time, and with single bytes of its stored form changed, which finds the other
/// variants of an enum.
///
/// With --against, a stage is compared with an older build. The report says whether each reads what the other wrote, and so whether they may
/// share a `format`.
///
/// Guests and HTTP handlers run with a store in memory that is unavailable, answers late, or loses locks. A guest has to handle
/// the errors that it gets: it may end with one, but not trap. Each run gets the standard input of this program.
///
/// With --world, a plugin is compared with the world of its platform: it has to have its types, and to import nothing else from the platform.
/// As in `serve`, it can lack the functions, optional fields and optional parameters that the world has gained.
///
/// The exit status is 1 if something is wrong.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// The component: a .wasm file, or a reference (`oci://…`).
    file: PathBuf,

    /// Refuses the component unless it has this digest, as `sha256sum` prints it.
    #[arg(long, value_name = "DIGEST")]
    sha256: Option<ComponentDigest>,

    /// Prints JSON.
    #[arg(long)]
    json: bool,

    /// How long one call may take. By default, a stage has 1s and a guest 10s. Give more to a debug build, or on a busy machine.
    #[arg(long, value_name = "TIME", value_parser = crate::time::parse, allow_hyphen_values = true)]
    deadline: Option<Duration>,

    #[command(flatten)]
    input: StageInput,

    #[command(flatten)]
    cached: CachedValues,

    #[command(flatten)]
    schema: Schema,

    #[command(flatten)]
    old: OldBuild,

    #[command(flatten)]
    world: WorldOptions,

    /// Refuses a plugin that lacks any part of the world, as a platform in Rust does.
    #[arg(long, requires = "world")]
    exact: bool,

    /// The path that an HTTP handler is asked for.
    #[arg(long, value_name = "PATH", default_value = "/", value_parser = path)]
    path: String,

    #[command(flatten)]
    rights: Rights,

    /// The arguments of a guest.
    #[arg(last = true, value_name = "ARGS")]
    args: Vec<String>,
}

fn path(given: &str) -> Result<String, &'static str> {
    if given.starts_with('/') { Ok(given.to_owned()) } else { Err("it does not begin with a slash") }
}

const EXAMPLES: &str = "\
Examples:
  bellwether check msgpack.wasm
  bellwether check zstd.wasm --setting-file dictionary=pages.dict
  bellwether check orders.wasm --may-refuse --value '{\"id\": 1}' --against orders-1.wasm
  bellwether check app.wasm -- report.json     a guest with arguments
  bellwether check rule.wasm --world shop.wit
  bellwether check lz4.wasm --json | jq .problems";

/// Performs [`Options`].
pub(crate) async fn check(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let fetched = settings.fetch(&options.file, options.sha256).await?;
    let info = ComponentInfo::read(fetched.clone())?;
    let platform = options.world.read(true)?;
    // A platform can give imports to a program or a handler too.
    if let Some(why) = settings.refusal(&info).filter(|_| platform.is_none() || info.kind() == ComponentKind::CoreModule) {
        return Err(Failure::new(status::UNUSABLE, format!("{}: it {why}", options.file.display())));
    }
    if options.old.file.is_some() && (info.kind() != ComponentKind::Stage || platform.is_some()) {
        return Err(Failure::usage(
            "--against compares two builds of a stage: leave it out for other components, and with --world",
        ));
    }
    let mut report = Report::of(&options.file, fetched.bytes().len() as u64, &info);
    if let Some((platform, _)) = &platform {
        world::check(settings, platform, &fetched, &info, if options.exact { Fit::Exact } else { Fit::Grown }, &mut report)
            .await?;
    } else {
        check_kind(settings, options, &fetched, info.kind(), &mut report).await?;
    }
    report.print(options.json)?;
    Ok(if report.is_good() { 0 } else { status::ABSENT })
}

async fn check_kind(
    settings: &Settings,
    options: &Options,
    fetched: &FetchedComponent,
    kind: ComponentKind,
    report: &mut Report,
) -> Result<(), Failure> {
    match kind {
        ComponentKind::Stage => stage::check(settings, options, fetched, report).await?,
        ComponentKind::Guest { .. } => guest::check_program(settings, options, fetched, report).await?,
        ComponentKind::HttpHandler { .. } => guest::check_handler(settings, options, fetched, report).await?,
        ComponentKind::Plugin => output::note(
            "what this plugin does is not tested: give --world the WIT of its platform, and try it with `bellwether call`",
        ),
        kind => {
            let why = format!("{} is a {kind}, which cannot be tested", options.file.display());
            return Err(Failure::usage(why));
        }
    }
    Ok(())
}
