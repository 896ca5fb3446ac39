//! Runs released applications in Rust with the present SDK.

use anyhow::{Context as _, Result};
use toml::Table;
use xshell::cmd;

use super::applications::{RELEASES, folder};
use super::types::{TEMPLATES, package_name, write_template_manifest};
use crate::linked_workspace::{extract, renamed_manifest, section, write};
use crate::steps::Steps;
use crate::templates::{self, KINDS};

/// The guests whose cases run both on a host and in memory.
const CASES: [&str; 2] = ["tests/guests/sdk", "tests/guests/blocking"];

/// The applications have a workspace of their own, in which the SDK needs the library without wasmtime.
pub(super) fn run(steps: &Steps) -> Result<()> {
    let (shell, workspace) = (steps.shell(), folder(steps, "rust"));
    let mut members = Vec::new();
    for release in RELEASES {
        let (root, templates) = (workspace.join(release), KINDS.map(|kind| format!("{TEMPLATES}/{kind}")));
        extract(steps, release, &["cli/templates", "tests/guests"], &root)?;
        templates.iter().try_for_each(|template| write_template_manifest(&root, template))?;
        for package in templates.iter().map(String::as_str).chain(CASES) {
            let file = root.join(package).join("Cargo.toml");
            let mut manifest = renamed_manifest(&file, &package_name(release, package))?;
            // Old names are deprecated on purpose.
            manifest.insert("lints".into(), toml::toml! { [rust] deprecated = "allow" }.into());
            write(&file, &toml::to_string(&manifest)?)?;
            members.push(format!("{release}/{package}"));
        }
    }
    let mut ours: Table = shell.read_file("Cargo.toml")?.parse()?;
    let inherited = section(&mut ours, "workspace")?.remove("package").context("the workspace has no package")?;
    let [sdk, values] =
        ["guest-sdk", "tests/released/values.rs"].map(|path| shell.current_dir().join(path).display().to_string());
    let manifest = toml::toml! {
        [workspace]
        members = members
        package = inherited
        dependencies.bellwether-guest.path = sdk

        [package]
        name = "released-values"
        edition = "2024"

        [lib]
        path = values

        [dependencies]
        bellwether-guest.workspace = true
        serde = { version = "1", features = ["derive"] }

        [profile.dev]
        debug = false
        incremental = false
    };
    write(&workspace.join("Cargo.toml"), &toml::to_string(&manifest)?)?;
    shell.copy_file("Cargo.lock", &workspace)?;
    let _there = shell.push_dir(workspace);
    let test = cmd!(shell, "cargo test --quiet --workspace --tests --no-fail-fast");
    Ok(test.env("CARGO_TARGET_DIR", templates::rust_target(steps)).run()?)
}
