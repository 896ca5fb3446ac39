//! Guests and stages, built as WebAssembly components.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use xshell::cmd;

use crate::steps::Steps;
use crate::toolchain::{self, WASM};

/// The packages under `examples/guests` and `examples/stages`.
pub(crate) const EXAMPLES: [&str; 6] =
    ["example-crowd", "example-licences", "example-backup", "example-msgpack", "example-lz4", "example-tenant"];

/// The packages under `tests/bench/components`, and those that the bench shares with tests, examples and users.
pub(crate) const BENCH: [&str; 14] = [
    "bench-stage",
    "bench-guest",
    "bench-blocking",
    "bench-plugin",
    "bench-http",
    "bench-http-0-3",
    "test-any-kind",
    "test-hostile",
    "test-http",
    "example-loyalty",
    "example-msgpack",
    "example-rmp",
    "example-tickets",
    "stage-zstd",
];

/// The variable that names a folder with the components of tests.
pub(crate) const BUILT: &str = "BELLWETHER_TEST_COMPONENTS";

/// How they are built; see the workspace's `Cargo.toml`.
const PROFILE: &str = "component";

/// Where the components are after a build.
pub(crate) struct Components {
    directory: PathBuf,
    packages: &'static [&'static str],
}

impl Components {
    /// The component of a package, by the package's name.
    pub(crate) fn of(&self, package: &str) -> PathBuf {
        self.directory.join(package.replace('-', "_")).with_extension("wasm")
    }

    /// All packages with their components.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, PathBuf)> + '_ {
        self.packages.iter().map(|package| (*package, self.of(package)))
    }
}

/// Builds these packages, optimised: a stage is called for every value.
pub(crate) fn build(steps: &Steps, packages: &'static [&'static str]) -> Result<Components> {
    steps.step("building the components", || {
        toolchain::ensure_wasm(steps)?;
        let shell = steps.shell();
        let flags = packages.iter().flat_map(|package| ["--package", package]);
        cmd!(shell, "cargo build --profile {PROFILE} --target {WASM} {flags...}").run()?;
        let built = Components { directory: steps.target().join(WASM).join(PROFILE), packages };
        for (package, file) in built.all() {
            ensure!(file.exists(), "cargo built {package}, but {} is not there", file.display());
            Steps::note(&format!("{package}: {} KiB", size(&file)? / 1024));
        }
        Ok(built)
    })
}

/// Builds the components that tests use, by the same command as the tests, which then have nothing left to build.
pub(crate) fn build_for_tests(steps: &Steps) -> Result<()> {
    let shell = steps.shell();
    Ok(cmd!(shell, "cargo build-test-components").run()?)
}

/// The variable that tells a test where [`build_for_tests`] has put the components, so that it need not call cargo.
pub(crate) fn built_for_tests(steps: &Steps) -> (&'static str, PathBuf) {
    (BUILT, steps.target().join(WASM).join("debug"))
}

fn size(file: &Path) -> Result<u64> {
    Ok(file.metadata().with_context(|| format!("cannot read {}", file.display()))?.len())
}
