//! Formatting and lints.

use anyhow::Result;
use xshell::cmd;

use crate::default_features;
use crate::steps::{Steps, all};
use crate::toolchain::{self, WASM};

/// Runs the chore.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    toolchain::ensure_lints(steps)?;
    let shell = steps.shell();
    let clippy = cmd!(shell, "cargo clippy --workspace --all-targets --keep-going -- --deny warnings");
    // The SDK's requests exist only in a component.
    let in_guest = cmd!(shell, "cargo clippy --package bellwether-guest --features system --target {WASM} -- --deny warnings");
    let codec = cmd!(shell, "cargo clippy --package bellwether-python-codec --target {WASM} -- --deny warnings");
    all([
        steps.step("rustfmt", || Ok(cmd!(shell, "cargo fmt --all --check").run()?)),
        steps.step("clippy", || Ok(clippy.run()?)),
        steps.step("clippy for the library with its default features", || default_features::lint(steps)),
        steps.step("clippy for the SDK in a guest", || toolchain::ensure_wasm(steps).and_then(|()| Ok(in_guest.run()?))),
        steps.step("clippy for Python's codec in a guest", || Ok(codec.run()?)),
    ])
}
