//! Builds the host program and the components of the soak with the library and the SDK of another commit.

use std::path::{Path, PathBuf};

use anyhow::Result;
use toml::Table;
use xshell::cmd;

use crate::linked_workspace::{self, extract, renamed_manifest, section, write};
use crate::steps::Steps;
use crate::toolchain::WASM;

/// The package of the other library. Members of a workspace need different names.
const LIBRARY: &str = "bellwether-beside";

/// Returns the file of the program, and the directory of the components.
pub(super) fn build(steps: &Steps, commit: &str) -> Result<(PathBuf, PathBuf)> {
    let (shell, id) = (steps.shell(), steps.commit_id("--beside", commit)?);
    let components = build_components(steps, &id)?;
    let workspace = steps.target().join("soak/beside");
    let program = format!("bellwether-soak-host-{id}");
    write_library(steps, &id, &workspace.join(&id))?;
    write_program(steps, &program, &workspace.join(&id).join("program"))?;
    linked_workspace::create(steps, &workspace, &[format!("{id}/host"), format!("{id}/program")], Table::new())?;
    let _there = shell.push_dir(&workspace);
    let _target = shell.push_env("CARGO_TARGET_DIR", steps.target());
    // The test is empty. It selects the features with which the dependencies are already compiled.
    cmd!(shell, "cargo build --workspace --bin {program} --test features").run()?;
    Ok((steps.target().join("debug").join(program), components))
}

/// Both hosts run these, because the other one may not know the present version of the WIT.
fn build_components(steps: &Steps, id: &str) -> Result<PathBuf> {
    let (shell, workspace) = (steps.shell(), steps.target().join("soak/components").join(id));
    extract(steps, id, &["."], &workspace)?;
    extract(steps, "HEAD", &["tests/guests/soak", "tests/soak/host/wit"], &workspace)?;
    let (_there, target) = (shell.push_dir(&workspace), workspace.join("target"));
    cmd!(shell, "cargo build --target {WASM} --target-dir {target} --package test-soak --package example-msgpack").run()?;
    Ok(target.join(WASM).join("debug"))
}

fn write_library(steps: &Steps, id: &str, to: &Path) -> Result<()> {
    extract(steps, id, &["host", "wit"], to)?;
    let file = to.join("host/Cargo.toml");
    let mut manifest = renamed_manifest(&file, LIBRARY)?;
    manifest.remove("dev-dependencies");
    // The library needs its parts from the same commit.
    for part in ["cbor", "wasi"] {
        let dependency = section(section(&mut manifest, "dependencies")?, &format!("bellwether-{part}"))?;
        let (package, file) = (format!("{LIBRARY}-{part}"), to.join("host").join(part).join("Cargo.toml"));
        write(&file, &toml::to_string(&renamed_manifest(&file, &package)?)?)?;
        dependency.remove("workspace");
        dependency.extend(toml::toml! { package = package path = part });
    }
    write(&file, &toml::to_string(&manifest)?)
}

fn write_program(steps: &Steps, name: &str, to: &Path) -> Result<()> {
    let original = steps.shell().current_dir().join("tests/soak/host");
    let mut manifest = renamed_manifest(&original.join("Cargo.toml"), name)?;
    let library = toml::toml! {
        package = LIBRARY
        path = "../host"
    };
    section(&mut manifest, "dependencies")?.insert("bellwether".into(), library.into());
    section(&mut manifest, "lib")?.insert("name".into(), "bellwether_soak_host".into());
    // Without this section, the program has the name of the package, and does not overwrite the usual one.
    manifest.remove("bin");
    write(&to.join("Cargo.toml"), &toml::to_string(&manifest)?)?;
    write(&to.join("tests/features.rs"), "//! Selects the features of tests.\n")?;
    for directory in ["src", "wit"].into_iter().filter(|directory| !to.join(directory).exists()) {
        std::os::unix::fs::symlink(original.join(directory), to.join(directory))?;
    }
    Ok(())
}
