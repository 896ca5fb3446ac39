//! Types and lints for macOS and Windows.
//!
//! Clippy fails on any warning. It links nothing, and does not compile the C code of dependencies such as mimalloc. For libproc
//! (process metrics), it uses the bindings shipped for that crate's documentation, because generating them needs Apple's headers.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use xshell::{Cmd, cmd};

use crate::steps::{Steps, all};
use crate::toolchain;

/// Stands in for the one build script that needs Apple's headers for Rust code.
pub(crate) const RUSTC_WRAPPER: &str = "xtask/src/systems/rustc-wrapper.sh";

/// The links that the library and the SDK do not need for a build. Others are refused.
const ALLOWED_LINKS: [&str; 5] = ["LICENSE-APACHE", "LICENSE-MIT", "guest-sdk/wit", "cli/wit", "cli/templates"];

/// Runs the check.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    toolchain::ensure_lints(steps)?;
    all([
        step_for(steps, "the workspace for macOS", "aarch64-apple-darwin", workspace),
        step_for(steps, "the library for Windows", "x86_64-pc-windows-gnu", library_without_links),
    ])
}

fn step_for(steps: &Steps, title: &str, target: &str, check: fn(&Steps, &str) -> Result<()>) -> Result<()> {
    if let Err(why) = toolchain::ensure_target(steps, target) {
        steps.skip(title, &why.to_string());
        return Ok(());
    }
    steps.step(title, || check(steps, target))
}

fn clippy<'a>(steps: &'a Steps, target: &str, selection: &[&str]) -> Result<Cmd<'a>> {
    let shell = steps.shell();
    let clippy = cmd!(shell, "cargo clippy --target {target} {selection...} --keep-going -- --deny warnings");
    if cmd!(shell, "rustc --print host-tuple").read()? == target {
        return Ok(clippy);
    }
    // Build scripts would need compilers of C and C++ for that system, although a check does not use what they build.
    Ok(clippy.envs(["CC", "CXX", "AR"].map(|tool| (format!("{tool}_{target}"), "true"))))
}

fn workspace(steps: &Steps, target: &str) -> Result<()> {
    let wrapper = steps.shell().current_dir().join(RUSTC_WRAPPER);
    Ok(clippy(steps, target, &["--workspace", "--all-targets"])?.env("RUSTC_WRAPPER", wrapper).run()?)
}

/// Git on Windows checks symbolic links out as text, so this checks a copy that has none.
fn library_without_links(steps: &Steps, target: &str) -> Result<()> {
    let shell = steps.shell();
    let copy = steps.target().join("without-links");
    shell.remove_path(&copy)?;
    shell.create_dir(&copy)?;
    for part in ["Cargo.toml", "Cargo.lock", "clippy.toml", "cli", "examples", "guest-sdk", "host", "stages", "tests", "xtask"] {
        copy_without_links(&shell.current_dir().join(part), &copy.join(part))?;
    }
    let _there = shell.push_dir(&copy);
    let _target = shell.push_env("CARGO_TARGET_DIR", steps.target());
    Ok(clippy(steps, target, &["--package", "bellwether", "--package", "bellwether-guest", "--all-features"])?.run()?)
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
