//! Packs what a release publishes, and tries the packed files. Nothing is published here.
//!
//! The program is built from the packed crates, and a guest with each packed SDK. The program is also installed by pip and npm,
//! with empty caches and no Rust. Signals and exit statuses have to pass through npm's launcher.

use std::path::{self, PathBuf};

use anyhow::{Result, ensure};
use clap::Args;
use xshell::cmd;

use crate::steps::{Steps, all};

mod first_start;
mod program;
mod sources;

pub(crate) use sources::PUBLISHED;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What each package has to contain besides its code.
const LICENCES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

/// Packs the crates, the SDKs and an optimised program as for their registries, and builds and runs guests with what was packed.
///
/// The program becomes a wheel and packages for npm, in `target/package/program`. The last steps time the way from their installation
/// to a first result, with no Rust on the PATH.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Packs and tries only this built program, without compiling it again.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    let to = steps.target().join("package/program");
    if let Some(built) = &options.program {
        return program::pack_and_try(steps, &path::absolute(built)?, &to);
    }
    sources::pack_and_try(steps)?;
    let build = cmd!(steps.shell(), "cargo build --locked --release --package bellwether-cli");
    steps.step("building the optimised program", || Ok(build.run()?))?;
    program::pack_and_try(steps, &steps.target().join("release/bellwether"), &to)
}

/// The same with the program of the tests. Its packages are kept apart from those that can be published.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    let (sources, target) = (sources::pack_and_try(steps), steps.target());
    // The program from the packed crates has taken its place, and contains no SDKs.
    let build = cmd!(steps.shell(), "cargo test --workspace --test cli --no-run");
    let ready = steps.step("building the program to pack", || Ok(build.run()?));
    let (file, to) = (target.join("debug/bellwether"), target.join("package-test/program"));
    all([sources, ready.and_then(|()| program::pack_and_try(steps, &file, &to))])
}

fn ensure_licences(package: &str, listing: &str) -> Result<()> {
    for file in LICENCES {
        ensure!(listing.contains(file), "{package} has no {file}");
    }
    Ok(())
}
