//! The lints of the library with its default features. The workspace turns on every feature, which hides code that is unused by default.
//!
//! `cargo clippy --package bellwether` would check wasmtime again, with other features. So the library's sources get a second
//! manifest in a linked workspace. No member turns on a feature of that package, and `lint` has checked its dependencies already.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use toml::Table;
use xshell::cmd;

use crate::linked_workspace::{self, renamed_manifest, section, write};
use crate::steps::Steps;

/// The second package of the library.
const LIBRARY: &str = "bellwether-default";

/// That of its part `wasi`, whose features follow the library's.
const WASI: &str = "bellwether-default-wasi";

/// Runs clippy.
pub(crate) fn lint(steps: &Steps) -> Result<()> {
    let (shell, workspace) = (steps.shell(), steps.target().join("default-features"));
    let root = shell.current_dir();
    let mut library = link(&root.join("host"), &workspace.join(LIBRARY), LIBRARY)?;
    let wasi = link(&root.join("host/wasi"), &workspace.join(WASI), WASI)?;
    let dependency = section(section(&mut library, "dependencies")?, "bellwether-wasi")?;
    dependency.remove("workspace");
    dependency.extend(toml::toml! { package = WASI path = (format!("../{WASI}")) });
    for (package, manifest) in [(LIBRARY, library), (WASI, wasi)] {
        write(&workspace.join(package).join("Cargo.toml"), &toml::to_string(&manifest)?)?;
    }
    write(
        &workspace.join(LIBRARY).join("tests/default_features.rs"),
        "//! Selects the features that dependencies have in tests.\n",
    )?;
    linked_workspace::create(steps, &workspace, &[LIBRARY.into(), WASI.into()], Table::new())?;
    let _there = shell.push_dir(&workspace);
    let clippy = cmd!(shell, "cargo clippy --workspace --test default_features -- --deny warnings");
    Ok(clippy.env("CARGO_TARGET_DIR", steps.target()).env("CLIPPY_CONF_DIR", root).run()?)
}

/// Links the sources of a package into a directory, and returns the manifest for them.
fn link(package: &Path, to: &Path, name: &str) -> Result<Table> {
    fs::create_dir_all(to)?;
    for source in ["src", "wit", "README.md"] {
        let (original, link) = (package.join(source), to.join(source));
        if original.exists() && !link.exists() {
            std::os::unix::fs::symlink(original, &link).with_context(|| format!("cannot create {}", link.display()))?;
        }
    }
    let mut manifest = renamed_manifest(&package.join("Cargo.toml"), name)?;
    manifest.remove("dev-dependencies");
    Ok(manifest)
}
