//! The checks that take too long for every edit.

use anyhow::{Context as _, Result};
use clap::Args;
use xshell::cmd;

use crate::background::Job;
use crate::os::IS_LINUX;
use crate::plan::{Check, Plan};
use crate::steps::{Steps, all};
use crate::toolchain::WASM;
use crate::{
    background, chaos, components, conda, connector, dependencies, deploy, docs, languages, last_release, package, servers,
    sidecar, soak, system_packages, systems, test_programs, toolchain,
};

/// Runs the checks that `lint` and `test` leave out: all of them, unless an argument chooses some.
///
/// A step whose tools are missing is skipped. The end of the run names such steps, and the checks that were left out.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub(crate) struct Options {
    /// Runs only these checks.
    #[arg(value_name = "NAME")]
    names: Vec<Check>,

    /// Runs only the checks that every change gets, as plain `.ci/run` does.
    #[arg(long)]
    quick: bool,

    /// Runs the quick checks, and those that the files need which differ from this commit. Uncommitted files count too.
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,

    /// Runs all checks, and fails if a step is skipped.
    #[arg(long)]
    strict: bool,
}

/// How a check shares the machine.
#[derive(Clone, Copy)]
enum Work {
    /// Builds programs, which then mostly wait for servers.
    Jobs(fn(&Steps) -> Result<Vec<Job>>),
    /// Has no deadlines, and so runs beside the jobs with the lowest priority.
    Beside(fn(&Steps) -> Result<()>),
    /// A part of [`languages::check`]. It needs the usual priority, because `bellwether check` gives a call one second of real time.
    Language,
    /// Runs at the end, with nothing beside it.
    Alone(fn(&Steps) -> Result<()>),
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    let (plan, reason) = options.plan(steps)?;
    steps.say(&format!("checks: {}", names(plan.checks())));
    let result = steps.finish(run_plan(steps, &plan), options.strict);
    if plan.left_out().next().is_some() {
        steps.say(&format!("left out, because {reason}: {}", names(plan.left_out())));
        Steps::note("`cargo xtask release-check NAME` runs one of them");
    }
    result
}

impl Options {
    /// The checks to run, and why the others are left out.
    fn plan(&self, steps: &Steps) -> Result<(Plan, String)> {
        if let Some(commit) = &self.since {
            let plan = Plan::for_changes(changed_files(steps, commit)?.split_terminator('\0'));
            return Ok((plan, format!("no change since {commit} needs them")));
        }
        Ok(match self.names.as_slice() {
            [] if self.quick => (Plan::quick(), "they are slow".to_owned()),
            [] => (Plan::all(), String::new()),
            names => (Plan::of(names), "they were not named".to_owned()),
        })
    }
}

/// The paths that differ from a commit, each with a NUL at its end. A file that has moved has both its paths.
fn changed_files(steps: &Steps, commit: &str) -> Result<String> {
    let (shell, id) = (steps.shell(), steps.commit_id("--since", commit)?);
    let changed = cmd!(shell, "git diff --name-only --no-renames -z {id} --").read()?;
    Ok(changed + &cmd!(shell, "git ls-files --others --exclude-standard -z").read()?)
}

fn names(checks: impl Iterator<Item = Check>) -> String {
    checks.map(|check| check.to_string()).collect::<Vec<_>>().join(" ")
}

fn work_of(check: Check) -> Work {
    match check {
        Check::Chaos => Work::Jobs(|steps| Ok(vec![chaos::short(steps)?])),
        Check::OtherServers => Work::Jobs(servers::oldest_and_newest),
        Check::SplitComponents => Work::Jobs(|steps| Ok(vec![split_components(steps)?])),
        Check::Oras => Work::Jobs(|steps| exchange_with_oras(steps).map(Vec::from_iter)),
        Check::Dashboard => Work::Jobs(|steps| deploy::dashboard(steps).map(Vec::from_iter)),
        Check::Scheduler => Work::Beside(scheduler),
        Check::LastRelease => Work::Beside(last_release::check),
        Check::RedisAlone => Work::Beside(|steps| steps.step("the library with redis alone", || check_features(steps, "redis"))),
        Check::PackagesAlone => Work::Beside(|steps| steps.step("each published package alone", || check_alone(steps))),
        Check::DeployFiles => Work::Beside(deploy::check_files),
        Check::Dependencies => Work::Beside(dependencies::check),
        Check::Rustdoc => Work::Beside(rustdoc),
        Check::Site => Work::Beside(docs::check),
        Check::BenchPeers => Work::Beside(bench_with_peers),
        Check::OtherSystems => Work::Beside(systems::types::check),
        Check::Python
        | Check::Typescript
        | Check::PythonComponents
        | Check::TypescriptComponents
        | Check::RustComponents
        | Check::CComponents
        | Check::Requests
        | Check::PythonPackages
        | Check::TypescriptPackages
        | Check::ThreeLanguages => Work::Language,
        Check::Search => Work::Alone(|steps| chaos::check_search(steps, "the short search", &["--short", "--pairs", "2"])),
        Check::FullSearch => Work::Alone(|steps| chaos::check_search(steps, "the full search", &[])),
        Check::Connector => Work::Alone(|steps| connector::run(steps, &connector::Options::default())),
        Check::Sidecar => Work::Alone(sidecar::check),
        Check::Platform => Work::Alone(sidecar::check_platform),
        Check::Aarch64 => Work::Alone(systems::aarch64::check),
        Check::Soak => Work::Alone(soak::check),
        Check::PackedPackages => Work::Alone(package::check),
    }
}

fn run_plan(steps: &Steps, plan: &Plan) -> Result<()> {
    let (mut builds, mut beside, mut alone, mut has_languages) = (Vec::new(), Vec::new(), Vec::new(), false);
    for check in plan.checks() {
        match work_of(check) {
            Work::Jobs(build) => builds.push(build),
            Work::Beside(check) => beside.push(check),
            Work::Alone(check) => alone.push(check),
            Work::Language => has_languages = true,
        }
    }
    let mut jobs = Vec::new();
    let prepared = steps.step("building and installing what is needed", || {
        toolchain::ensure_lints(steps)?;
        toolchain::ensure_wasm(steps)?;
        system_packages::ensure_all(steps)?;
        if builds.is_empty() {
            return Ok(());
        }
        components::build_for_tests(steps)?;
        all(builds.iter().map(|build| build(steps).map(|built| jobs.extend(built))))
    });
    let checked = background::run_beside(steps, jobs, |steps| all(beside.iter().map(|check| check(steps))));
    let languages = if has_languages { languages::check(steps, plan, &languages::Options::default()) } else { Ok(()) };
    all([prepared, checked, languages, all(alone.iter().map(|check| check(steps)))])
}

fn rustdoc(steps: &Steps) -> Result<()> {
    let rustdoc = cmd!(steps.shell(), "cargo doc --workspace --no-deps").env("RUSTDOCFLAGS", "--deny warnings");
    steps.step("rustdoc", || Ok(rustdoc.run()?))
}

fn bench_with_peers(steps: &Steps) -> Result<()> {
    let clippy =
        cmd!(steps.shell(), "cargo clippy --package bellwether-bench --no-default-features --features peers --all-targets");
    steps.step("the bench with its peers", || Ok(clippy.args(["--", "--deny", "warnings"]).run()?))
}

/// The components of the tests have no interpreter, so `test` compiles them whole.
fn split_components(steps: &Steps) -> Result<Job> {
    let programs = test_programs::build(steps, &["--test", "components"])?;
    // These count the parts that the usual rule gives.
    let filters = ["--skip", "shared_interpreters::", "--skip", "code_cache::"];
    let mut job = test_programs::job(steps, "tests of components that are split", &programs, &filters)?;
    for command in &mut job.commands {
        command.env("BELLWETHER_TEST_SPLIT_EVERYTHING", "1");
    }
    Ok(job)
}

/// The simulation has a clock of its own, so a busy machine changes nothing.
fn scheduler(steps: &Steps) -> Result<()> {
    let programs = test_programs::build(steps, &["--lib"])?;
    let library = programs.iter().find(|it| it.name == "bellwether").context("the library has no test program")?;
    steps.step("the scheduler against round robin", || {
        let ended = library.command(steps).args(["--ignored", "scheduler::rules::"]).output()?;
        let printed = String::from_utf8_lossy(&ended.stdout);
        anyhow::ensure!(ended.status.success() && printed.contains("further_seeds::"), "{printed}");
        Ok(())
    })
}

/// Another client has to read what `bellwether push` writes, and the other way round.
fn exchange_with_oras(steps: &Steps) -> Result<Option<Job>> {
    const TITLE: &str = "an exchange with oras";
    if !IS_LINUX {
        steps.skip(TITLE, "the tests have a registry only on Linux");
        return Ok(None);
    }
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
    for features in ["oci", "redis,http-cache,encryption", "redis", ""] {
        check_features(steps, features)?;
    }
    // The SDK has other dependencies in a guest.
    Ok(cmd!(shell, "cargo check --package bellwether-guest --target {WASM}").run()?)
}

fn check_features(steps: &Steps, features: &str) -> Result<()> {
    Ok(cmd!(steps.shell(), "cargo check --package bellwether --no-default-features --features {features}").run()?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use clap::FromArgMatches as _;

    use super::*;

    fn plan(steps: &Steps, args: &[&str]) -> Result<Plan> {
        let command = Options::augment_args(clap::Command::new("release-check").no_binary_name(true));
        Ok(Options::from_arg_matches(&command.try_get_matches_from(args)?)?.plan(steps)?.0)
    }

    #[test]
    fn arguments_choose_checks_and_strict_has_all() {
        let steps = Steps::new().unwrap();
        assert_eq!(plan(&steps, &["--strict"]).unwrap(), Plan::all());
        assert_eq!(plan(&steps, &["--quick"]).unwrap(), Plan::quick());
        assert_eq!(plan(&steps, &["soak", "oras"]).unwrap(), Plan::of(&[Check::Soak, Check::Oras]));
        assert!(plan(&steps, &["--strict", "soak"]).is_err());
    }

    #[test]
    fn since_sees_moved_and_new_files_and_refuses_an_unknown_commit() {
        let steps = Steps::new().unwrap();
        let (shell, folder) = (steps.shell(), steps.shell().create_temp_dir().unwrap());
        shell.change_dir(folder.path());
        let script = "git init -q; mkdir docs .github; echo rules > deny.toml; git add .
            git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm first
            git mv deny.toml docs/; touch '.github/größe 2.yml'";
        crate::templates::sh(&steps, script).unwrap();
        assert_eq!(plan(&steps, &["--since", "HEAD"]).unwrap(), Plan::for_changes(["deny.toml", "docs/", ".github/"]));
        assert!(plan(&steps, &["--since", "docs"]).unwrap_err().to_string().contains("is not a commit"));
    }
}
