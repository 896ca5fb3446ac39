//! All tests.

use anyhow::{Result, ensure};
use clap::Args;
use xshell::cmd;

use crate::background::Job;
use crate::steps::{Steps, all};
use crate::{components, servers, system_packages, test_programs, toolchain};

/// The test programs that are steps of their own, because they take long.
const SUITES: [(&str, &str); 3] =
    [("all", "tests with servers"), ("cli", "tests of the command line"), ("components", "tests of components")];

/// Runs all tests.
///
/// A suite that fails does not stop the others. The run ends with a table of its steps. `lint` and `release-check` have the other checks.
///
/// What is missing is added first: the wasm target by rustup; redis-server, python3's venv, libfaketime, tmux, wrk and curl by
/// the system's package manager, if this user is root or sudo asks for no password. If not, the one command to run is printed.
/// Debian's docker-registry and nginx are unpacked below `target/`, so that no service starts. Other systems install nginx.
///
/// With a name, only the tests that have it in theirs run, and none of the other steps. All tests are built for that.
///
/// cargo-nextest is not used, because it starts a process for each test. Tests of one process share servers and compiled code.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Runs only the tests whose name contains this, and fails if there are none.
    name: Option<String>,

    /// Runs the tests of stores, locks, tags and near caches on each version of the server of `docs/testing.md`, and nothing else. They
    /// are installed under `target/` from conda-forge, which needs micromamba, mamba or conda.
    #[arg(long)]
    servers: bool,

    /// Fails if a step is skipped.
    #[arg(long)]
    strict: bool,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    let name = options.name.as_deref();
    let result = if options.servers {
        system_packages::ensure_for_stores(steps).and_then(|()| servers::test_all(steps, name))
    } else if let Some(name) = name {
        steps.step(&format!("tests named {name}"), || run_named(steps, &["--workspace", "--tests"], name))
    } else {
        run_all(steps)
    };
    steps.finish(result, options.strict)
}

/// Runs the tests of these targets whose name contains this.
pub(crate) fn run_named(steps: &Steps, targets: &[&str], name: &str) -> Result<()> {
    let shell = steps.shell();
    cmd!(shell, "cargo test {targets...} --no-run").run()?;
    let count = names(steps, targets, &[name])?.len() - names(steps, targets, &[name, "--ignored"])?.len();
    ensure!(count > 0, "no test has {name:?} in its name");
    Ok(cmd!(shell, "cargo test {targets...} --no-fail-fast -- {name}").run()?)
}

/// The names of the tests of these targets that the arguments select, the ignored ones included.
pub(crate) fn names(steps: &Steps, targets: &[&str], args: &[&str]) -> Result<Vec<String>> {
    let shell = steps.shell();
    let listed = cmd!(shell, "cargo test --quiet {targets...} -- --list {args...}").quiet().read()?;
    Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

fn run_all(steps: &Steps) -> Result<()> {
    steps.step("looking for what is needed", || {
        toolchain::ensure_wasm(steps)?;
        system_packages::ensure_all(steps)
    })?;
    steps.step("building the components", || components::build_for_tests(steps))?;
    let mut programs = steps.step("building the tests", || test_programs::build(steps, &[]))?;
    let mut jobs = Vec::new();
    for (name, title) in SUITES {
        let commands: Vec<_> = programs.extract_if(.., |program| program.name == name).map(|it| it.command(steps)).collect();
        ensure!(!commands.is_empty(), "there is no test program {name}");
        jobs.push(Job { title: title.to_owned(), commands });
    }
    let commands = programs.iter().map(|program| program.command(steps)).collect();
    jobs.insert(0, Job { title: "tests of units, examples and docs".to_owned(), commands });
    let tested = all(jobs.into_iter().map(|job| job.run(steps)));
    let examples = cmd!(steps.shell(), "cargo test --workspace --doc --no-fail-fast");
    all([tested, steps.step("examples in doc comments", || Ok(examples.run()?))])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io::Write as _;

    /// Cargo has no way to say that it leaves packages out, so this test does, after those of the library and the program.
    #[test]
    fn plain_cargo_test_names_the_packages_that_it_covers() {
        let manifest: toml::Table = include_str!("../../Cargo.toml").parse().unwrap();
        let covered = ["host", "cli", "xtask"];
        assert_eq!(manifest["workspace"]["default-members"], covered.to_vec().into());
        // `cargo xtask test` starts this program without cargo's variables.
        if std::env::var_os("CARGO_PKG_NAME").is_some() {
            let note = format!(
                "\nnote: without --workspace, `cargo test` covers only {}. It leaves out the suites of stores and components, \
                 the SDK and the examples. `cargo xtask test` runs all tests.\n\n",
                covered.join(", ")
            );
            // The harness would capture `eprint!`.
            std::io::stderr().write_all(note.as_bytes()).unwrap();
        }
    }
}
