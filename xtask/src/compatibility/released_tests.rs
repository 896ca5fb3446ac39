//! A release's own tests of the library and of the program pass, unchanged, on the present code.
//!
//! They are `tests/tests` and `cli/tests` from Git. Unit tests are left out, because they use private code.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Args;
use toml::{Table, Value};
use xshell::cmd;

use super::breaks::Breaks;
use super::types::{LEFT_OUT, adapt_dependencies, package_name};
use super::{RELEASES, has_history};
use crate::linked_workspace::{self, extract, renamed_manifest, section, write};
use crate::steps::{Steps, all};
use crate::test_programs::{self, TestProgram};
use crate::toolchain::{self, WASM};
use crate::{components, system_packages};

/// The packages whose folders `tests` use the library and the program from outside.
const PACKAGES: [&str; 2] = ["tests", "cli"];

/// This exception loads components until one is refused, which takes thousands of them. So it is not run.
const TOO_SLOW: &str = "process_budget::loads_leave_descriptors_for_the_service_and_for_other_tenants";

/// Runs the tests of a release, unchanged, on the present library and program.
///
/// The tests get their own harness, and components that are built with their own SDK. Each failure has to be repaired, or to stand in
/// `tests/released/exceptions.toml`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Runs only the tests whose name contains this.
    name: Option<String>,

    /// The release. By default the newest.
    #[arg(long, value_parser = RELEASES)]
    release: Option<String>,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    let (release, name) = (options.release.as_deref().unwrap_or(RELEASES[0]), options.name.as_deref().unwrap_or_default());
    let title = format!("the tests of {release}");
    if !has_history(steps, &title) {
        return Ok(());
    }
    let (components, programs) = steps.step(&format!("building {title}"), || {
        toolchain::ensure_wasm(steps)?;
        system_packages::ensure_all(steps)?;
        Ok((build_components(steps, release)?, build_tests(steps, release)?))
    })?;
    steps.step(&title, || {
        let (mut breaks, mut passed) = (Breaks::default(), 0);
        let ran = all(programs.iter().map(|program| {
            let mut command = program.command(steps);
            // Those tests cannot know that they would have to ask for priorities.
            command.env_remove(test_programs::USUAL_PRIORITY).env(components::BUILT, &components);
            let ended = command.args([name, "--skip", TOO_SLOW]).output()?;
            let count = String::from_utf8_lossy(&ended.stdout).lines().filter_map(|line| test_with("ok", line)).count();
            Steps::note(&format!("{}: {count} passed", program.name));
            passed += count;
            breaks.add_tests(release, &ended, |line| test_with("FAILED", line))
        }));
        let has_run =
            |test: &str| test.strip_prefix(&format!("{release}: ")).is_some_and(|test| test.contains(name) && test != TOO_SLOW);
        all([ran, breaks.verdict_of(steps, "host", has_run)])?;
        ensure!(passed > 0, "no test with {name:?} in its name has passed");
        Ok(())
    })
}

/// The name of the test, if this line of the harness reports that outcome.
fn test_with<'a>(outcome: &str, line: &'a str) -> Option<&'a str> {
    line.strip_prefix("test ")?.strip_suffix(outcome)?.strip_suffix(" ... ")
}

/// Builds the release's components in its own workspace, as its users have built theirs. Returns their folder.
fn build_components(steps: &Steps, release: &str) -> Result<PathBuf> {
    let (shell, root) = (steps.shell(), steps.target().join("released-components").join(release));
    extract(steps, release, &[], &root)?;
    let _there = shell.push_dir(&root);
    cmd!(shell, "cargo build-test-components --locked --target-dir target").env("CARGO_INCREMENTAL", "0").run()?;
    Ok(root.join("target").join(WASM).join("debug"))
}

fn build_tests(steps: &Steps, release: &str) -> Result<Vec<TestProgram>> {
    let (shell, workspace) = (steps.shell(), steps.target().join("released-tests"));
    // Cargo builds the program with its tests.
    test_programs::build(steps, &["--test", "cli"])?;
    let root = workspace.join(release);
    extract(steps, release, &LEFT_OUT, &root)?;
    PACKAGES.iter().try_for_each(|package| write_manifest(release, &root, package))?;
    linked_workspace::create(steps, &workspace, &PACKAGES.map(|package| format!("{release}/{package}")), Table::new())?;
    let _there = shell.push_dir(&workspace);
    let _target = shell.push_env("CARGO_TARGET_DIR", steps.target());
    let _program = shell.push_env("CARGO_BIN_EXE_bellwether", steps.target().join("debug/bellwether"));
    test_programs::build(steps, &["--test", "*-released"])
}

/// Leaves a package only its harness and its tests, which are named `…-released`. The release's program must not be built.
fn write_manifest(release: &str, root: &Path, package: &str) -> Result<()> {
    let file = root.join(package).join("Cargo.toml");
    let mut manifest = renamed_manifest(&file, &package_name(release, package))?;
    let declared = manifest.remove("test");
    let mut tests = Vec::new();
    for entry in std::fs::read_dir(root.join(package).join("tests"))? {
        let path = entry?.path();
        let own_name = path.file_stem().unwrap_or_default().to_string_lossy();
        let mut declared = declared.iter().filter_map(Value::as_array).flatten().filter_map(Value::as_table);
        let mut test = declared.find(|test| test["name"].as_str() == Some(&own_name)).cloned().unwrap_or_default();
        // Filters of the log find a test program by the start of its name.
        let name = format!("{own_name}-released");
        let path = if path.is_dir() { path.join("main.rs") } else { path }.display().to_string();
        test.extend(toml::toml! { name = name path = path });
        tests.push(test);
    }
    manifest.insert("test".into(), tests.into());
    manifest.remove("bin");
    section(&mut manifest, "package")?.extend(toml::toml! { autobins = false autotests = false build = false });
    if package == "tests" {
        manifest.insert("lib".into(), toml::toml! { name = "bellwether_tests" }.into());
    }
    adapt_dependencies(release, root, &mut manifest);
    write(&file, &toml::to_string(&manifest)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_test_is_found_by_its_outcome() {
        let lines = ["test a::b ... ok", "test c ... FAILED", "test d ... ignored", "test result: FAILED. 1 passed"];
        assert_eq!(lines.map(|line| test_with("FAILED", line)), [None, Some("c"), None, None]);
        assert_eq!(lines.map(|line| test_with("ok", line)), [Some("a::b"), None, None, None]);
    }
}
