//! The tests: the ordinary ones, and the long ones that `.ci/run` adds.
//!
//! Many tests wait for a lease or a failover, so at least six run at once (`RUST_TEST_THREADS`). All tests get one code cache,
//! `target/tmp/code`, in place of the user's.
//!
//! Guests that compute and the compiler have a low priority, and would starve on a busy machine. The chores therefore set
//! `BELLWETHER_TEST_USUAL_PRIORITY`, which only debug builds obey. The tests in `hostile/` and those of `--guest-priority` remove it.

use anyhow::{Result, ensure};
use clap::Args;
use xshell::cmd;

use crate::steps::{Steps, all};
use crate::test_programs::{FLOODS, LONG_RUNS, TestProgram};
use crate::{components, servers, system_packages, test_programs, toolchain};

/// The test programs that are steps of their own, because they take long.
const SUITES: [(&str, &str); 3] =
    [("all", "tests with servers"), ("cli", "tests of the command line"), ("components", "tests of components")];

/// The packages that test or measure the product, by their names and folders. The ordinary run does not build them.
const TOOLS: [(&str, &str); 5] = [
    ("bellwether-bench", "tests/bench"),
    ("bellwether-chaos", "tests/chaos"),
    ("bellwether-soak", "tests/soak"),
    ("bellwether-soak-host", "tests/soak/host"),
    ("xtask", "xtask"),
];

/// Tests every feature, with real servers and components.
///
/// Floods, long runs and the tests of this workspace's tools are left to `--long`.
///
/// A suite that fails does not stop the others. The run ends with a table of its steps. `lint` and `release-check` have the other checks.
///
/// What is missing is added first: the wasm target by rustup; redis-server, python3's venv, libfaketime, tmux, wrk and curl by
/// the system's package manager, if this user is root or sudo asks for no password. If not, the one command to run is printed.
/// Debian's docker-registry and nginx are unpacked below `target/`, so that no service starts. Other systems install nginx.
///
/// With a name, only the tests that have it in theirs run, also the long ones. All tests are built for that.
///
/// cargo-nextest is not used, because it starts a process for each test. Tests of one process share servers and compiled code.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Runs only the tests whose name contains this, and fails if there are none.
    name: Option<String>,

    /// Runs what is otherwise left out, and nothing else: the tests of tools, long runs, and then one flood at a time.
    #[arg(long, conflicts_with_all = ["name", "servers"])]
    long: bool,

    /// Runs the tests of stores, locks, tags and near caches on further versions of the server, and nothing else. They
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
    let mut left_out = None;
    let result = if options.servers {
        system_packages::ensure_for_stores(steps).and_then(|()| servers::test_all(steps, name))
    } else if let Some(name) = name {
        run_named(steps, name)
    } else if options.long {
        run_long(steps)
    } else {
        build(steps, &without_tools()).and_then(|programs| {
            left_out = Some((count(steps, &programs, FLOODS)?, count(steps, &programs, LONG_RUNS)?));
            run_ordinary(steps, programs)
        })
    };
    let result = steps.finish(result, options.strict);
    if let Some((floods, long_runs)) = left_out {
        let tools = TOOLS.map(|(_, folder)| folder).join(", ");
        steps.say(&format!("left out: {floods} floods, {long_runs} long runs, and the tests of {tools}"));
        Steps::note("`cargo xtask test --long` runs them, and so does `.ci/run`");
    }
    result
}

fn without_tools() -> Vec<&'static str> {
    TOOLS.iter().flat_map(|(package, _)| ["--exclude", package]).collect()
}

fn build(steps: &Steps, selection: &[&str]) -> Result<Vec<TestProgram>> {
    steps.step("looking for what is needed", || {
        toolchain::ensure_wasm(steps)?;
        system_packages::ensure_all(steps)
    })?;
    steps.step("building the components", || components::build_for_tests(steps))?;
    steps.step("building the tests", || test_programs::build(steps, selection))
}

fn count(steps: &Steps, programs: &[TestProgram], name: &str) -> Result<usize> {
    programs.iter().map(|program| Ok(program.tests(steps, &[name])?.len())).sum()
}

fn run_ordinary(steps: &Steps, mut programs: Vec<TestProgram>) -> Result<()> {
    let mut suites = Vec::new();
    for (name, title) in SUITES {
        let suite: Vec<_> = programs.extract_if(.., |program| program.name == name).collect();
        ensure!(!suite.is_empty(), "there is no test program {name}");
        suites.push((title, suite));
    }
    suites.insert(0, ("tests of units, examples and docs", programs));
    let ordinary = ["--skip", FLOODS, "--skip", LONG_RUNS];
    let tested = all(suites.iter().map(|(title, suite)| test_programs::job(steps, title, suite, &ordinary)?.run(steps)));
    // Without `--quiet`, cargo warns for each component that its type of crate has no doc tests. The compiler's warnings still show.
    let examples = cmd!(steps.shell(), "cargo test --workspace --doc --no-fail-fast --quiet").args(without_tools());
    let examples = examples.envs([test_programs::code_cache(steps)]);
    all([tested, steps.step("examples in doc comments", || Ok(examples.run()?))])
}

fn run_long(steps: &Steps) -> Result<()> {
    let is_tool = |program: &TestProgram| TOOLS.iter().any(|(_, folder)| program.package.ends_with(folder));
    let (tools, others): (Vec<_>, Vec<_>) = build(steps, &[])?.into_iter().partition(is_tool);
    let parts: [(_, _, &[&str]); 3] =
        [("tests of tools", &tools, &[]), ("long runs", &others, &[LONG_RUNS]), ("floods", &others, &[FLOODS])];
    all(parts.map(|(title, programs, filters)| test_programs::job(steps, title, programs, filters)?.run(steps)))
}

fn run_named(steps: &Steps, name: &str) -> Result<()> {
    toolchain::ensure_wasm(steps)?;
    components::build_for_tests(steps)?;
    test_programs::job(steps, &format!("tests named {name}"), &test_programs::build(steps, &[])?, &[name])?.run(steps)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;
    use std::io::Write as _;

    use super::*;

    /// With other features, `--long` would compile wasmtime and all tests again.
    #[test]
    fn tools_add_no_feature_to_a_dependency_of_the_ordinary_tests() {
        let steps = Steps::new().unwrap();
        let [ordinary, whole] = [without_tools(), Vec::new()].map(|selection| {
            let tree = cmd!(steps.shell(), "cargo tree --workspace {selection...} --prefix none --format '{p} {f}'");
            tree.read().unwrap().lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect::<BTreeSet<_>>()
        });
        let changed: Vec<_> = ordinary.difference(&whole).collect();
        assert!(changed.is_empty(), "add the tools' features of these crates to xtask/shared-features: {changed:#?}");
    }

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
                 the SDK and the examples. `cargo xtask test` has them.\n\n",
                covered.join(", ")
            );
            // The harness would capture `eprint!`.
            std::io::stderr().write_all(note.as_bytes()).unwrap();
        }
    }
}
