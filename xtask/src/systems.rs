//! The library and the SDK on other systems than Linux.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use clap::Args;
use xshell::cmd;

use crate::steps::{Steps, all};
use crate::toolchain;

const SYSTEMS: [(&str, &str); 2] = [("macOS", "aarch64-apple-darwin"), ("Windows", "x86_64-pc-windows-gnu")];

/// The links that the library and the SDK do not need for a build. Others are refused, because most runs check only some features.
const ALLOWED_LINKS: [&str; 5] = ["LICENSE-APACHE", "LICENSE-MIT", "guest-sdk/wit", "cli/wit", "cli/templates"];

/// Checks the types of the library and the SDK for macOS and Windows, in a copy without symbolic links.
///
/// Nothing is linked or run, and the C code of dependencies is not compiled.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Also checks the features that need wasmtime, which takes some minutes for each system.
    #[arg(long)]
    all_features: bool,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    let shell = steps.shell();
    let copy = steps.target().join("without-links");
    shell.remove_path(&copy)?;
    shell.create_dir(&copy)?;
    for part in ["Cargo.toml", "Cargo.lock", "cli", "examples", "guest-sdk", "host", "stages", "tests", "xtask"] {
        copy_without_links(&shell.current_dir().join(part), &copy.join(part))?;
    }
    let _there = shell.push_dir(&copy);
    let _target = shell.push_env("CARGO_TARGET_DIR", steps.target());
    let features: &[&str] =
        if options.all_features { &["--all-features"] } else { &["--no-default-features", "--features", "redis,http-cache"] };
    all(SYSTEMS.map(|(system, target)| {
        let title = format!("types for {system}");
        if let Err(why) = toolchain::ensure_target(steps, target) {
            steps.skip(&title, &why.to_string());
            return Ok(());
        }
        let check = cmd!(shell, "cargo check --package bellwether --package bellwether-guest --target {target} {features...}");
        // Build scripts would need a C compiler for that system, although a check does not use what they build.
        let without_c = ["CC", "AR"].map(|tool| (format!("{tool}_{target}"), "true"));
        steps.step(&title, || Ok(check.envs(without_c).run()?))
    }))
}

fn copy_without_links(from: &Path, to: &Path) -> Result<()> {
    let metadata = from.symlink_metadata()?;
    if metadata.is_symlink() {
        let allowed = from.ancestors().any(|path| ALLOWED_LINKS.iter().any(|link| path.ends_with(link)));
        ensure!(allowed, "{} is a symbolic link, which a checkout on Windows may lack: use a file", from.display());
    } else if metadata.is_file() {
        fs::copy(from, to)?;
        // Cargo would check a file with a new date again.
        fs::File::open(to)?.set_modified(metadata.modified()?)?;
    } else if metadata.is_dir() && !["target", ".venv", "node_modules"].iter().any(|built| from.ends_with(built)) {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_without_links(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}
