//! Formatting and lints.

use anyhow::Result;
use xshell::cmd;

use crate::steps::{Steps, all};
use crate::toolchain::{self, WASM};

/// Runs the chore.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    toolchain::ensure_lints(steps)?;
    let shell = steps.shell();
    let clippy = cmd!(shell, "cargo clippy --workspace --all-targets --keep-going -- --deny warnings");
    // The workspace turns on every feature, which hides code that is unused by default. The check `packages-alone` needs the same
    // dependencies, so they are compiled once for both.
    let by_default = cmd!(shell, "cargo clippy --package bellwether --lib -- --deny warnings");
    // The SDK's requests exist only in a component.
    let in_guest = cmd!(shell, "cargo clippy --package bellwether-guest --features system --target {WASM} -- --deny warnings");
    all([
        steps.step("rustfmt", || Ok(cmd!(shell, "cargo fmt --all --check").run()?)),
        steps.step("clippy", || Ok(clippy.run()?)),
        steps.step("clippy for the default features", || Ok(by_default.run()?)),
        steps.step("clippy for the SDK in a guest", || toolchain::ensure_wasm(steps).and_then(|()| Ok(in_guest.run()?))),
    ])
}
