//! The tests to run after each edit.

use anyhow::{Result, ensure};
use clap::Args;
use xshell::cmd;

use crate::steps::Steps;
use crate::test_programs::listed_tests;

/// The library with stores on Redis and without components, which would need wasmtime.
const LIBRARY: [&str; 6] = ["--package", "bellwether", "--no-default-features", "--features", "redis", "--lib"];

/// Tests the rules of locks, caches and stores, in under a minute after an edit.
///
/// Runs the unit tests of the library. They need no server, and wasmtime is not compiled.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Runs only the tests whose name contains this, as `lock::`, and fails if there are none.
    name: Option<String>,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    let (shell, name) = (steps.shell(), options.name.as_deref().unwrap_or_default());
    let _incremental = shell.push_env("CARGO_PROFILE_DEV_INCREMENTAL", "true");
    let test = || cmd!(shell, "cargo test {LIBRARY...} -- {name}");
    ensure!(!listed_tests(|list| Ok(test().args(list).read()?))?.is_empty(), "no test has {name:?} in its name");
    Ok(test().run()?)
}
