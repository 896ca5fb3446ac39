//! Components built from the source in this workspace.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::Deserialize;

/// Cargo's alias that builds all components for tests.
const COMMAND: &str = "build-test-components";

/// Returns the file of a component, built from the package of this workspace with that name, such as `test-probe` or
/// `example-lz4`. The first call builds all components for tests, if their source has changed. It does not if
/// `BELLWETHER_TEST_COMPONENTS` names a directory that has them.
///
/// # Errors
/// If the package does not build, or the compiler lacks the target.
pub fn component(package: &str) -> Result<PathBuf> {
    static BUILT: OnceLock<Result<Vec<PathBuf>, String>> = OnceLock::new();
    let name = package.replace('-', "_");
    if let Some(directory) = std::env::var_os("BELLWETHER_TEST_COMPONENTS") {
        let file = Path::new(&directory).join(name).with_extension("wasm");
        ensure!(file.exists(), "{} is missing: `{COMMAND}` in .cargo/config.toml has to build it", file.display());
        return Ok(file);
    }
    let built = BUILT.get_or_init(|| build().map_err(|why| format!("{why:#}"))).as_ref().map_err(|why| anyhow!("{why}"))?;
    let file = built.iter().find(|file| file.file_stem().is_some_and(|stem| *stem == *name));
    file.cloned().with_context(|| format!("{package} is not among the components that `{COMMAND}` in .cargo/config.toml builds"))
}

/// Returns the target directory of the build.
///
/// # Errors
/// If this program is not in a target directory.
pub fn target() -> Result<PathBuf> {
    // Cargo marks the directory, and promises nothing about the folders inside it.
    let program = std::env::current_exe()?;
    Ok(program
        .ancestors()
        .find(|folder| folder.join("CACHEDIR.TAG").exists())
        .context("a test is not in a target directory")?
        .to_owned())
}

/// Cargo's message about a build result.
#[derive(Deserialize)]
struct Artifact {
    reason: String,
    #[serde(default)]
    filenames: Vec<PathBuf>,
}

/// Builds all components for tests with one command, so that shared dependencies are compiled once.
fn build() -> Result<Vec<PathBuf>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the workspace has no directory")?;
    let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .current_dir(root)
        .args([COMMAND, "--message-format", "json-render-diagnostics"])
        .stdin(Stdio::null())
        .output()
        .context("cargo cannot be started")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    if errors.contains("target may not be installed") || errors.contains("can't find crate for `core`") {
        bail!("the compiler cannot build components: run `rustup target add wasm32-wasip2`");
    }
    if !output.status.success() {
        bail!("the components do not build:\n{errors}");
    }
    let messages = String::from_utf8_lossy(&output.stdout);
    let artifacts = messages.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
    let files = artifacts.filter(|artifact| artifact.reason == "compiler-artifact").flat_map(|artifact| artifact.filenames);
    Ok(files.filter(|file| file.extension().is_some_and(|end| end == "wasm")).collect())
}
