//! `bellwether config`: checks configurations, and helps editors to do so.

use std::path::{Path, PathBuf};

use bellwether::config::Config;
use clap::{Args, Subcommand};

use crate::failure::{Failure, status};
use crate::settings::Settings;
use crate::{output, serve};

/// Checks a configuration, or prints what can be in one.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether config check bellwether.toml\n  bellwether config sample > bellwether.toml\n  bellwether config schema > bellwether.schema.json"
)]
pub(crate) struct Options {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Check(Check),
    /// Prints a configuration that equals the defaults, and explains all settings. Its examples are commented out.
    Sample,
    /// Prints a JSON schema, with which editors complete and check the file.
    ///
    /// Many editors find it by this first line of the configuration: `#:schema ./bellwether.schema.json`
    Schema,
}

/// Checks a configuration, its stages, and the components of its guests.
///
/// It pulls, compiles and starts the components as `serve` does, but needs neither the store nor its password. The exit status is 78 if the configuration cannot be used.
#[derive(Debug, Args)]
struct Check {
    /// The configuration. By default the one of --config.
    file: Option<PathBuf>,

    /// Checks just what `serve` loads: guests without a route are left out. If they have locks or caches, the file, --store or `BELLWETHER_STORE` has to name a store. A store that answers has to grant their locks.
    #[arg(long)]
    serve: bool,

    /// Leaves out the builds of guests, the stages of tenants, and the question to the store. What remains are the faults for which a reload refuses the whole file.
    #[arg(long, requires = "serve")]
    skip_builds: bool,
}

/// Performs [`Options`].
pub(crate) async fn config(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    match &options.action {
        Action::Check(Check { file, serve, skip_builds }) => {
            let Some(file) = file.as_ref().or(settings.config()) else {
                return Err(Failure::usage("there is no configuration to check: name its file"));
            };
            Box::pin(serve::check_config(settings, file, *serve, *skip_builds)).await.map_err(|why| refusal(file, why))?;
            output::line(&format!("{} is valid", file.display()))?;
        }
        Action::Sample => output::bytes(Config::sample().as_bytes())?,
        Action::Schema => output::line(&Config::schema())?,
    }
    Ok(0)
}

/// A registry that is down is no fault of the file.
fn refusal(file: &Path, why: Failure) -> Failure {
    if why.status() == status::UNAVAILABLE {
        return why;
    }
    let (file, why) = (file.display().to_string(), why.to_string());
    Failure::new(status::CONFIG, if why.contains(&file) { why } else { format!("{file}: {why}") })
}
