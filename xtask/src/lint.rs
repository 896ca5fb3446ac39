//! Formatting and lints.

use anyhow::Result;
use xshell::cmd;

use crate::steps::{Steps, all};
use crate::toolchain;

/// Runs the chore.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    toolchain::ensure_lints(steps)?;
    let shell = steps.shell();
    let clippy = cmd!(shell, "cargo clippy --workspace --all-targets --keep-going -- --deny warnings");
    all([steps.step("rustfmt", || Ok(cmd!(shell, "cargo fmt --all --check").run()?)), steps.step("clippy", || Ok(clippy.run()?))])
}
