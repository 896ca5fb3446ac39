//! The checks that take too long for every edit.

use anyhow::Result;
use clap::Args;
use xshell::cmd;

use crate::background::Job;
use crate::steps::{Steps, all};
use crate::toolchain::WASM;
use crate::{
    background, chaos, compatibility, components, conda, dependencies, deploy, package, servers, soak, stages, system_packages,
    systems, templates, test_programs, toolchain,
};

/// Runs the checks that `lint` and `test` leave out.
///
/// They cover dependencies, templates, packages (also each alone), compatibility with releases, other features and systems, rustdoc, other versions of the
/// server, an exchange with oras, the files to deploy with, the workflows, and short runs of chaos and soak.
/// A step whose tools are missing is skipped, and the table at the end names it.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Fails if a step is skipped.
    #[arg(long)]
    strict: bool,

    /// Skips the checks that compile the workspace again for other features or systems: rustdoc, each published package alone, the
    /// bench with its peers, the types for macOS and Windows, and the packed packages.
    #[arg(long, conflicts_with = "strict")]
    quick: bool,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    steps.finish(run_all(steps, options), options.strict)
}

fn run_all(steps: &Steps, options: &Options) -> Result<()> {
    let mut jobs = Vec::new();
    let prepared = steps.step("building and installing what is needed", || {
        toolchain::ensure_lints(steps)?;
        toolchain::ensure_wasm(steps)?;
        system_packages::ensure_all(steps)?;
        all([
            servers::oldest_and_newest(steps).map(|servers| jobs.extend(servers)),
            chaos::short(steps).map(|job| jobs.push(job)),
            soak::short(steps).map(|job| jobs.push(job)),
            split_components(steps).map(|job| jobs.push(job)),
            exchange_with_oras(steps).map(|job| jobs.extend(job)),
            deploy::dashboard(steps).map(|job| jobs.extend(job)),
        ])
    });
    let unless_quick = |steps: &Steps, title: &str, check: fn(&Steps) -> Result<()>| {
        if options.quick {
            steps.skip(title, "run `cargo xtask release-check` without --quick");
            return Ok(());
        }
        check(steps)
    };
    let checked = background::run_beside(steps, jobs, |steps| {
        all([
            dependencies::check(steps),
            deploy::check_files(steps),
            steps.step("the stage in Python", || stages::check_python(steps)),
            compatibility::run(steps),
            unless_quick(steps, "rustdoc, other features and other systems", check_other_builds),
        ])
    });
    // These steps do not run at the lowest priority, because `bellwether check` gives each call of a stage one second of real time.
    let built = templates::run(steps, &templates::Options::default());
    all([prepared, checked, built, unless_quick(steps, "the packed packages", package::run)])
}

/// Each of these checks has other features or another target than the tests, so cargo checks the dependencies again for it.
fn check_other_builds(steps: &Steps) -> Result<()> {
    let shell = steps.shell();
    let rustdoc = cmd!(shell, "cargo doc --workspace --no-deps").env("RUSTDOCFLAGS", "--deny warnings");
    let peers = cmd!(shell, "cargo clippy --package bellwether-bench --no-default-features --features peers --all-targets");
    all([
        steps.step("rustdoc", || Ok(rustdoc.run()?)),
        steps.step("each published package alone", || check_alone(steps)),
        steps.step("the bench with its peers", || Ok(peers.args(["--", "--deny", "warnings"]).run()?)),
        systems::run(steps, &systems::Options::default()),
    ])
}

/// The components of the tests have no interpreter, so `test` compiles them whole.
fn split_components(steps: &Steps) -> Result<Job> {
    components::build_for_tests(steps)?;
    let mut commands: Vec<_> =
        test_programs::build(steps, &["--test", "components"])?.iter().map(|it| it.command(steps)).collect();
    for command in &mut commands {
        // These count the parts that the usual rule gives.
        command.env("BELLWETHER_TEST_SPLIT_EVERYTHING", "1").args(["--skip", "shared_interpreters::", "--skip", "code_cache::"]);
    }
    Ok(Job { title: "tests of components that are split".to_owned(), commands })
}

/// Another client has to read what `bellwether push` writes, and the other way round.
fn exchange_with_oras(steps: &Steps) -> Result<Option<Job>> {
    const TITLE: &str = "an exchange with oras";
    let oras = if steps.works("oras", &["version"]) { Ok("oras".into()) } else { conda::program(steps, "oras", "1.2.3", "oras") };
    let Ok(oras) = oras.inspect_err(|why| steps.skip(TITLE, &format!("oras is missing: {why}"))) else { return Ok(None) };
    let mut commands: Vec<_> = test_programs::build(steps, &["--test", "cli"])?.iter().map(|it| it.command(steps)).collect();
    for command in &mut commands {
        command.env("BELLWETHER_TEST_ORAS", &oras).args(["--ignored", "registries::oras_"]);
    }
    Ok(Some(Job { title: TITLE.to_owned(), commands }))
}

/// In a workspace, one package turns on features of a dependency that another has forgotten to ask for. Users do not have that help.
fn check_alone(steps: &Steps) -> Result<()> {
    let shell = steps.shell();
    for (package, _) in package::PUBLISHED {
        cmd!(shell, "cargo check --package {package}").run()?;
    }
    for features in ["oci", "redis,http-cache", "redis", ""] {
        cmd!(shell, "cargo check --package bellwether --no-default-features --features {features}").run()?;
    }
    // The SDK has other dependencies in a guest.
    Ok(cmd!(shell, "cargo check --package bellwether-guest --target {WASM}").run()?)
}
