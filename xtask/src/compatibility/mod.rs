//! Programs that were written for a release still compile and run.
//!
//! Four checks complete each other. The programs of each release use much of the API, with its types. cargo-semver-checks sees every
//! public item, but does not compare types. Only code that runs shows a change of behaviour: applications for the SDKs, and a
//! release's own tests for the library and the program.

use anyhow::Result;
use xshell::cmd;

use crate::steps::{Steps, all};

mod applications;
mod breaks;
mod python;
pub(crate) mod released_tests;
mod rust;
mod types;
mod typescript;

/// The commits of the releases, the newest first.
pub(crate) const RELEASES: [&str; 8] =
    ["5d042e56", "ec01f2b5", "5f191d24", "9bb1756e", "4282f13", "6000e5e", "85c1061", "d172a53"];

/// Runs the chore.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    all([programs(steps), applications(steps), public_items(steps)])
}

/// Type-checks the programs of all releases.
pub(crate) fn programs(steps: &Steps) -> Result<()> {
    check_types(steps, "the programs of the releases", &RELEASES)
}

/// The same for the last release alone, in a part of the time.
pub(crate) fn programs_of_last_release(steps: &Steps) -> Result<()> {
    check_types(steps, "the programs of the last release", &RELEASES[..1])
}

fn check_types(steps: &Steps, title: &str, releases: &[&str]) -> Result<()> {
    if has_history(steps, title) { steps.step(title, || types::check(steps, releases)) } else { Ok(()) }
}

/// Runs released applications with the present SDKs. Some of their tests have deadlines in real time.
pub(crate) fn applications(steps: &Steps) -> Result<()> {
    if has_history(steps, "released applications") { applications::run(steps) } else { Ok(()) }
}

/// Whether the checkout has the releases. If not, the step with this title is skipped.
pub(crate) fn has_history(steps: &Steps, title: &str) -> bool {
    let Some(missing) = RELEASES.iter().find(|commit| !steps.works("git", &["cat-file", "-e", commit])) else { return true };
    steps.skip(title, &format!("this checkout lacks the commit {missing}: run `git fetch --unshallow`"));
    false
}

/// Compares every public item with the newest release.
pub(crate) fn public_items(steps: &Steps) -> Result<()> {
    let title = "cargo-semver-checks";
    if !has_history(steps, title) {
        return Ok(());
    }
    if !steps.works("cargo", &["semver-checks", "--version"]) {
        steps.skip(title, "it is missing: run `cargo install cargo-semver-checks --locked`");
        return Ok(());
    }
    let [newest, ..] = RELEASES;
    let check = cmd!(steps.shell(), "cargo semver-checks --baseline-rev {newest} --release-type minor --all-features");
    steps.step(title, || Ok(check.args(["--package", "bellwether", "--package", "bellwether-guest"]).run()?))
}
