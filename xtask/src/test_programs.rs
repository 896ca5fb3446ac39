//! The test programs of the workspace. They are started without cargo, so that it can compile something else meanwhile.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;
use xshell::cmd;

use crate::components;
use crate::steps::Steps;

/// The least number of tests that run at once. Most of them wait for servers, so one for each core would leave a small machine idle.
const MIN_THREADS: usize = 6;

/// A test program that cargo has built.
pub(crate) struct TestProgram {
    /// The name of its target.
    pub(crate) name: String,
    file: PathBuf,
    package: PathBuf,
}

/// Builds these targets, or all. The whole workspace is selected, so that no dependency is compiled for two sets of features.
pub(crate) fn build(steps: &Steps, targets: &[&str]) -> Result<Vec<TestProgram>> {
    let build = cmd!(steps.shell(), "cargo test --workspace {targets...} --no-run --message-format json-render-diagnostics");
    let programs: Vec<_> = build.read()?.lines().filter_map(TestProgram::from_message).collect();
    ensure!(!programs.is_empty(), "cargo named no test program");
    Ok(programs)
}

impl TestProgram {
    fn from_message(line: &str) -> Option<Self> {
        let message = serde_json::from_str::<Value>(line).ok().filter(|message| message["profile"]["test"] == true)?;
        Some(Self {
            name: message["target"]["name"].as_str()?.to_owned(),
            file: message["executable"].as_str()?.into(),
            package: Path::new(message["manifest_path"].as_str()?).parent()?.to_owned(),
        })
    }

    /// The command that runs its tests.
    pub(crate) fn command(&self, steps: &Steps) -> Command {
        let mut command = Command::new(&self.file);
        command.current_dir(&self.package).envs([components::built_for_tests(steps)]);
        if std::env::var_os("RUST_TEST_THREADS").is_none() {
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            command.env("RUST_TEST_THREADS", cores.max(MIN_THREADS).to_string());
        }
        command
    }
}
