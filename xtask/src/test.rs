//! Everything that must pass before a change is merged.

use anyhow::{Result, ensure};
use clap::Args;
use xshell::cmd;

use crate::steps::Steps;
use crate::{chaos, components, dependencies, servers, soak, system_packages, toolchain};

/// Checks everything: format, clippy, tests, documentation.
///
/// Runs, in this order, and stops at the first failure:
///
///   1. rustfmt, as a check
///   2. the licences, sources and known faults of all dependencies, if cargo-deny is there or conda can install it
///   3. clippy over every target of the workspace, warnings denied
///   4. the library with fewer features, and the bench with its peers
///   5. the components that tests run, for wasm32-wasip2
///   6. all tests: of units, across crates, of real servers, and of the documentation
///   7. new components in all languages whose tools are there: created, tested, built and checked
///   8. the packages: packed, built elsewhere, and used
///   9. the tests of stores and locks on the oldest and the newest server, if micromamba, mamba or conda can install them
///  10. locks under faults, for two minutes
///  11. a service on healthy servers, for a minute
///  12. rustdoc, warnings denied
///
/// What is missing is added first: the wasm target, rustfmt and clippy by rustup; redis-server, python3's venv and libfaketime by the
/// system's package manager, if this user is root or sudo asks for no password. If not, the one command to run is printed.
///
/// With a name, only the tests that have it in theirs run, and none of the other steps. All tests are built for that.
///
/// The tests run by `cargo test` and not by cargo-nextest, which starts a process for each test. Tests of one process share components and
/// compiled code.
#[derive(Debug, Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Options {
    /// Runs only the tests whose name contains this, and fails if there are none.
    name: Option<String>,

    /// Runs the tests of stores, locks, tags and near caches on each version of the server of `docs/testing.md`, and nothing else. They
    /// are installed under `target/` from conda-forge, which needs micromamba, mamba or conda.
    #[arg(long)]
    servers: bool,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    let name = options.name.as_deref();
    if options.servers {
        system_packages::ensure_all(steps)?;
        servers::test_all(steps, name)?;
    } else if let Some(name) = name {
        run_named(steps, &["--workspace", "--tests"], name)?;
    } else {
        run_all(steps)?;
    }
    steps.say(&format!("all passed in {}", steps.elapsed()));
    Ok(())
}

/// Runs the tests of these targets whose name contains this.
pub(crate) fn run_named(steps: &Steps, targets: &[&str], name: &str) -> Result<()> {
    let shell = steps.shell();
    cmd!(shell, "cargo test {targets...} --no-run").run()?;
    let count = names(steps, targets, &[name])?.len() - names(steps, targets, &[name, "--ignored"])?.len();
    ensure!(count > 0, "no test has {name:?} in its name");
    Ok(cmd!(shell, "cargo test {targets...} -- {name}").run()?)
}

/// The names of the tests of these targets that the arguments select, the ignored ones included.
pub(crate) fn names(steps: &Steps, targets: &[&str], args: &[&str]) -> Result<Vec<String>> {
    let shell = steps.shell();
    let listed = cmd!(shell, "cargo test --quiet {targets...} -- --list {args...}").quiet().read()?;
    Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

fn run_all(steps: &Steps) -> Result<()> {
    steps.step("looking for what is needed", || {
        toolchain::ensure_lints(steps)?;
        toolchain::ensure_wasm(steps)?;
        system_packages::ensure_all(steps)
    })?;
    let shell = steps.shell();
    steps.step("rustfmt", || Ok(cmd!(shell, "cargo fmt --all --check").run()?))?;
    steps.step("dependencies", || dependencies::check(steps))?;
    // Clippy, tests and rustdoc select the same packages and profile, so that no dependency is compiled for two sets of features.
    steps.step("clippy", || Ok(cmd!(shell, "cargo clippy --workspace --all-targets -- --deny warnings").run()?))?;
    steps.step("the library without components, and without Redis", || {
        for features in ["redis,http-cache", "redis", ""] {
            cmd!(shell, "cargo check --package bellwether --no-default-features --features {features}").run()?;
        }
        Ok(())
    })?;
    steps.step("the bench with its peers, and without components", || {
        let clippy = cmd!(shell, "cargo clippy --package bellwether-bench --no-default-features --features peers --all-targets");
        Ok(clippy.args(["--", "--deny", "warnings"]).run()?)
    })?;
    steps.step("components for the tests", || components::build_for_tests(steps))?;
    steps.step("tests", || Ok(cmd!(shell, "cargo test --workspace").run()?))?;
    crate::templates::run(steps, &crate::templates::Options::default())?;
    crate::package::run(steps)?;
    servers::test_ends(steps)?;
    steps.step("locks under faults", || chaos::short(steps))?;
    steps.step("a service on healthy servers", || soak::short(steps))?;
    let deny = "--deny warnings";
    steps.step("rustdoc", || Ok(cmd!(shell, "cargo doc --workspace --no-deps").env("RUSTDOCFLAGS", deny).run()?))
}
