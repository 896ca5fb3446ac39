//! Programs that were written for a release still compile.
//!
//! Two checks complete each other. The programs of each release use much of the API, with its types. cargo-semver-checks sees every
//! public item, but does not compare types.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use toml::{Table, Value};
use xshell::cmd;

use crate::linked_workspace::{self, extract, renamed_manifest, section, write};
use crate::steps::Steps;

/// The commits of the releases, the newest first.
const RELEASES: [&str; 2] = ["85c1061", "d172a53"];

/// The packages of a release that use the library or the SDK, as patterns for the start of their manifest's path.
const PROGRAMS: [&str; 5] = ["cli/Cargo.toml", "examples/", "tests/Cargo.toml", "tests/guests/sdk/", "tests/guests/blocking/"];

/// Runs the chore.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    if let Some(missing) = RELEASES.iter().find(|commit| !steps.works("git", &["cat-file", "-e", commit])) {
        steps.skip("compatibility", &format!("this checkout lacks the commit {missing}: run `git fetch --unshallow`"));
        return Ok(());
    }
    steps.step("the programs of the releases", || check_programs(steps))?;
    let title = "cargo-semver-checks";
    if !steps.works("cargo", &["semver-checks", "--version"]) {
        steps.skip(title, "it is missing: run `cargo install cargo-semver-checks --locked`");
        return Ok(());
    }
    let [newest, ..] = RELEASES;
    let check = cmd!(steps.shell(), "cargo semver-checks --baseline-rev {newest} --release-type minor --all-features");
    steps.step(title, || Ok(check.args(["--package", "bellwether", "--package", "bellwether-guest"]).run()?))
}

/// Checks the unchanged sources of the releases against the current library and SDK.
fn check_programs(steps: &Steps) -> Result<()> {
    let shell = steps.shell();
    let workspace = steps.target().join("released");
    let mut members = Vec::new();
    for release in RELEASES {
        let root = workspace.join(release);
        extract(steps, release, &[".", ":!Cargo.toml"], &root)?;
        let files = cmd!(shell, "git ls-tree -r --name-only {release}").quiet().read()?;
        let programs = files.lines().filter(|file| PROGRAMS.iter().any(|start| file.starts_with(start)));
        for package in programs.filter_map(|file| file.strip_suffix("/Cargo.toml")) {
            adapt_manifest(release, &root, package)?;
            members.push(format!("{release}/{package}"));
        }
    }
    linked_workspace::create(steps, &workspace, &members, Table::new())?;
    let _there = shell.push_dir(&workspace);
    let _target = shell.push_env("CARGO_TARGET_DIR", steps.target());
    Ok(cmd!(shell, "cargo check --workspace --test released-*").run()?)
}

/// Gives a package a name of its own, and makes each of its targets a test named `released-…`. One pattern then selects them all.
fn adapt_manifest(release: &str, root: &Path, package: &str) -> Result<()> {
    let directory = root.join(package);
    let (file, name) = (directory.join("Cargo.toml"), format!("released-{release}-{}", package.replace('/', "-")));
    let mut manifest = renamed_manifest(&file, &name)?;
    let mut sources = Vec::new();
    if package == "tests" {
        manifest.insert("lib".into(), toml::toml! { name = "bellwether_tests" }.into());
        for entry in fs::read_dir(directory.join("tests"))? {
            let path = entry?.path();
            sources.push(if path.is_dir() { path.join("main.rs") } else { path });
        }
    } else {
        sources.extend(["src/main.rs", "src/lib.rs"].map(|source| directory.join(source)));
        manifest.retain(|key, _| key != "bin" && key != "lib");
    }
    sources.retain(|source| source.exists());
    sources.sort();
    let tests = sources.iter().enumerate().map(|(index, source)| {
        let (name, path) = (format!("{name}-{index}"), source.display().to_string());
        toml::toml! { name = name path = path }.into()
    });
    manifest.insert("test".into(), Value::Array(tests.collect()));
    section(&mut manifest, "package")?.extend(toml::toml! { autolib = false autobins = false autotests = false });
    // Old names are deprecated on purpose.
    manifest.insert("lints".into(), toml::toml! { [rust] deprecated = "allow" }.into());
    // An older exporter turns on a feature of a crate below wasmtime, which would then be checked again. The lock file decides.
    if let Some(Value::Table(exporter)) = section(&mut manifest, "dependencies")?.get_mut("metrics-exporter-prometheus") {
        exporter.insert("version".into(), "*".into());
    }
    // The test harness makes no promises, so each release uses its own.
    if let Some(harness) = manifest.get_mut("dev-dependencies").and_then(|all| all.get_mut("bellwether-tests")) {
        let (package, path) = (format!("released-{release}-tests"), root.join("tests").display().to_string());
        *harness = toml::toml! { package = package path = path }.into();
    }
    write(&file, &toml::to_string(&manifest).context("cannot write a manifest")?)
}
