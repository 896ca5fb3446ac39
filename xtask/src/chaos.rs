//! Locks and caches under faults.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use xshell::cmd;

use crate::background::Job;
use crate::linked_workspace::extract;
use crate::steps::Steps;
use crate::system_packages;

/// The program that does it.
const PROGRAM: &str = "bellwether-chaos";

/// What the short run of `release-check` is started with: always the same faults, and about two minutes in all. The seed has
/// failovers, a split, a slow link, a half-moved slot, a moving address and a starved client.
const SHORT: [&str; 4] = ["--seed", "122", "--seconds", "68"];

/// Uses locks and caches from many processes while servers, network and clients are made to fail, and checks what happened.
///
/// Prints a table for each topology: what was acquired, how often two held at once, which writes came with an old fence, how long
/// anybody waited. Fails if a promise was broken; docs/reference/locks.md says which kind of lock promises what. The seed is
/// printed, and `--seed` brings the same faults again. Clocks are only stepped where libfaketime is installed.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// How long faults go on, all topologies together.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// What all choices come from.
    #[arg(long)]
    seed: Option<u64>,
    /// A kind of lock, as `simple`; can be given again. All kinds if none is given.
    #[arg(long)]
    kind: Vec<String>,
    /// `single`, `sentinel`, `cluster` or `managed`; can be given again. All if none is given.
    #[arg(long)]
    topology: Vec<String>,
    /// A fault of servers by its name in the report, as `split`; can be given again. All if none is given.
    #[arg(long)]
    fault: Vec<String>,
    /// Builds every second client from this commit, as during an upgrade. Its history needs the present format.
    #[arg(long, value_name = "COMMIT")]
    beside: Option<String>,
    /// Prints the schedule of faults, and does nothing.
    #[arg(long)]
    plan: bool,
    /// Keeps the history of every run in this directory. Otherwise only that of a run that broke a promise is kept.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    system_packages::ensure_redis(steps)?;
    let seconds = (options.minutes * 60).to_string();
    let mut flags = vec!["--seconds".into(), seconds];
    flags.extend(options.seed.iter().flat_map(|seed| ["--seed".into(), seed.to_string()]));
    flags.extend(options.kind.iter().flat_map(|kind| ["--kind".into(), kind.clone()]));
    flags.extend(options.topology.iter().flat_map(|topology| ["--topology".into(), topology.clone()]));
    flags.extend(options.fault.iter().flat_map(|fault| ["--fault".into(), fault.clone()]));
    flags.extend(options.plan.then(|| "--plan".into()));
    flags.extend(options.keep.iter().flat_map(|keep| ["--keep".into(), keep.display().to_string()]));
    let shell = steps.shell();
    let released = options.beside.as_deref().map(|commit| build_released(steps, commit)).transpose()?;
    let released = released.map(|program| ("BELLWETHER_CHAOS_BESIDE", program));
    Ok(cmd!(shell, "cargo run --quiet --package {PROGRAM} -- run {flags...}").envs(released).run()?)
}

fn build_released(steps: &Steps, commit: &str) -> Result<PathBuf> {
    let (shell, commit) = (steps.shell(), steps.commit_id("--beside", commit)?);
    let root = steps.target().join("released-chaos").join(&commit);
    extract(steps, &commit, &[], &root)?;
    let _there = shell.push_dir(&root);
    cmd!(shell, "cargo build --quiet --locked --package {PROGRAM} --target-dir target").env("CARGO_INCREMENTAL", "0").run()?;
    Ok(root.join("target/debug").join(PROGRAM))
}

/// Loses, repeats and delays each request of short scenarios on healthy servers, and checks what happened.
///
/// `cargo xtask search --help` lists the arguments. A failure prints the command that replays it.
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub(crate) struct SearchOptions {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

/// Runs the chore `search`.
pub(crate) fn search(steps: &Steps, SearchOptions { args }: &SearchOptions) -> Result<()> {
    system_packages::ensure_redis(steps)?;
    Ok(cmd!(steps.shell(), "cargo run --quiet --package {PROGRAM} -- search {args...}").run()?)
}

/// A search of `release-check`.
pub(crate) fn check_search(steps: &Steps, title: &str, args: &[&str]) -> Result<()> {
    steps.step(title, || {
        let program = build(steps)?;
        Ok(cmd!(steps.shell(), "{program} search --seed 1 {args...}").run()?)
    })
}

/// The short run of `release-check`.
pub(crate) fn short(steps: &Steps) -> Result<Job> {
    let program = build(steps)?;
    Ok(Job { title: "chaos".to_owned(), commands: vec![cmd!(steps.shell(), "{program} run {SHORT...}").into()] })
}

fn build(steps: &Steps) -> Result<PathBuf> {
    let shell = steps.shell();
    // As a test of it is built, with the features that all tests have: `cargo build` leaves out those that only tests need, and would
    // compile everything once more for the others.
    cmd!(shell, "cargo test --workspace --test plan --no-run").run()?;
    Ok(steps.target().join("debug").join(PROGRAM))
}
