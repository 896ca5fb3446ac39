//! The test programs of the workspace. They are started without cargo, so that it can compile something else meanwhile.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;
use xshell::cmd;

use crate::background::Job;
use crate::components;
use crate::steps::Steps;

/// The least number of tests that run at once. Most of them wait for servers, so one for each core would leave a small machine idle.
const MIN_THREADS: usize = 6;

/// Tests in a module of this name keep all cores busy, and would delay the tests beside them.
pub(crate) const FLOODS: &str = "floods::";

/// Tests in a module of this name repeat at length what an ordinary test does briefly.
pub(crate) const LONG_RUNS: &str = "long_runs::";

/// With this variable, a debug build of the library does not lower the priority of guests and of their compiler.
pub(crate) const USUAL_PRIORITY: &str = "BELLWETHER_TEST_USUAL_PRIORITY";

/// A test program that cargo has built.
pub(crate) struct TestProgram {
    /// The name of its target.
    pub(crate) name: String,
    file: PathBuf,
    /// The folder of its package.
    pub(crate) package: PathBuf,
}

/// Builds these targets, or all. The whole workspace is selected, so that no dependency is compiled for two sets of features.
pub(crate) fn build(steps: &Steps, targets: &[&str]) -> Result<Vec<TestProgram>> {
    let build = cmd!(steps.shell(), "cargo test --workspace {targets...} --no-run --message-format json-render-diagnostics");
    let programs: Vec<_> = build.read()?.lines().filter_map(TestProgram::from_message).collect();
    ensure!(!programs.is_empty(), "cargo named no test program");
    Ok(programs)
}

/// A step with the tests that these arguments of the harness select. Floods come last, one at a time.
pub(crate) fn job(steps: &Steps, title: &str, programs: &[TestProgram], filters: &[&str]) -> Result<Job> {
    let (mut commands, mut alone) = (Vec::new(), Vec::new());
    for program in programs {
        let (floods, others): (Vec<_>, Vec<_>) = program.tests(steps, filters)?.into_iter().partition(|it| it.contains(FLOODS));
        if !others.is_empty() {
            commands.push_mut(program.command(steps)).args(filters).args(floods.iter().flat_map(|flood| ["--skip", flood]));
        }
        if !floods.is_empty() {
            alone.push_mut(program.command(steps)).env("RUST_TEST_THREADS", "1").arg("--exact").args(floods);
        }
    }
    commands.extend(alone);
    ensure!(!commands.is_empty(), "there are no {title}");
    Ok(Job { title: title.to_owned(), commands })
}

/// The variable that gives all tests one code cache in place of the user's. `tests/tests/components/compiled.rs` names it too.
pub(crate) fn code_cache(steps: &Steps) -> (&'static str, PathBuf) {
    ("XDG_CACHE_HOME", steps.target().join("tmp/code"))
}

/// The tests that a harness would run. `list` calls it with further arguments.
pub(crate) fn listed_tests(list: impl Fn(&[&str]) -> Result<String>) -> Result<Vec<String>> {
    let (all, ignored) = (list(&["--list"])?, list(&["--list", "--ignored"])?);
    let running = all.lines().filter(|line| !ignored.lines().any(|ignored| ignored == *line));
    Ok(running.filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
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

    /// The tests that it runs with these arguments.
    pub(crate) fn tests(&self, steps: &Steps, filters: &[&str]) -> Result<Vec<String>> {
        listed_tests(|list| Ok(steps.shell().cmd(&self.file).args(list).args(filters).read()?))
    }

    /// The command that runs its tests.
    pub(crate) fn command(&self, steps: &Steps) -> Command {
        let mut command = Command::new(&self.file);
        command.current_dir(&self.package).envs([components::built_for_tests(steps), code_cache(steps)]).env(USUAL_PRIORITY, "1");
        if std::env::var_os("RUST_TEST_THREADS").is_none() {
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            command.env("RUST_TEST_THREADS", cores.max(MIN_THREADS).to_string());
        }
        command
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn job_of_this_program(filters: &[&str]) -> Result<Job> {
        let this = TestProgram { name: String::new(), file: std::env::current_exe()?, package: ".".into() };
        job(&Steps::new()?, "such tests", &[this], filters)
    }

    #[test]
    fn job_without_tests_is_an_error() {
        assert_eq!(job_of_this_program(&["no such name"]).err().unwrap().to_string(), "there are no such tests");
    }

    /// This test is its own example of a flood.
    mod floods {
        use super::*;

        #[test]
        fn flood_runs_last_and_alone() {
            let mut commands = job_of_this_program(&["test_programs::tests::"]).unwrap().commands;
            let listed = commands.iter_mut().map(|command| command.args(["--list", "-q"]).output().unwrap().stdout);
            let listed: Vec<_> =
                listed.map(|names| String::from_utf8(names).unwrap().replace("test_programs::tests::", "")).collect();
            assert_eq!(listed, ["job_without_tests_is_an_error: test\n", "floods::flood_runs_last_and_alone: test\n"]);
            assert!(commands[1].get_envs().any(|(name, value)| name == "RUST_TEST_THREADS" && value.unwrap() == "1"));
        }
    }
}
