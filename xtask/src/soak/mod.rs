//! A long-running service on healthy servers.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use xshell::cmd;

use crate::background::Job;
use crate::os::IS_LINUX;
use crate::steps::{Steps, all};
use crate::{components, system_packages, toolchain};

mod beside;

/// The program that starts servers and hosts, sends the requests, and judges.
const PROGRAM: &str = "bellwether-soak";

const TOPOLOGIES: [&str; 3] = ["single", "sentinel", "cluster"];

/// What the runs of `release-check` are started with. The rule on leaks needs this long.
const CHECK: [&str; 5] = ["--seed", "11", "--seconds", "240", "--require-growth-check"];

/// Runs plugins of several tenants in two host processes, with a rolling deployment half-way, and checks what happened.
///
/// Fails if a lock or a cache broke a promise, a fallback was used, a resource kept growing, or too little work was done.
/// tests/soak/src/check/mod.rs has the rules. Needs Linux.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// How long each topology is used.
    #[arg(long, default_value_t = 15)]
    minutes: u32,
    /// The same in seconds.
    #[arg(long, conflicts_with = "minutes")]
    seconds: Option<u32>,
    /// `single`, `sentinel` or `cluster`; can be given again. All three if none is given.
    #[arg(long, value_parser = TOPOLOGIES, hide_possible_values = true)]
    topology: Vec<String>,
    /// What all choices come from.
    #[arg(long)]
    seed: Option<u64>,
    /// Builds one of the two hosts with the library of this commit.
    #[arg(long, value_name = "COMMIT")]
    beside: Option<String>,
    /// Keeps the history of every run in this directory. Otherwise only that of a run that failed is kept.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Only builds, and prints the command that starts the run.
    #[arg(long)]
    no_run: bool,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    system_packages::ensure_redis(steps)?;
    toolchain::ensure_wasm(steps)?;
    let seconds = options.seconds.unwrap_or(options.minutes.saturating_mul(60));
    let mut flags = vec!["--seconds".into(), seconds.to_string()];
    flags.extend(options.seed.iter().flat_map(|seed| ["--seed".into(), seed.to_string()]));
    flags.extend(options.topology.iter().flat_map(|topology| ["--topology".into(), topology.clone()]));
    flags.extend(options.keep.iter().flat_map(|keep| ["--keep".into(), keep.display().to_string()]));
    if let Some(commit) = &options.beside {
        let (host, components) = steps.step(&format!("building the host of {commit}"), || beside::build(steps, commit))?;
        flags.extend(["--beside".into(), host.display().to_string()]);
        flags.extend(["--components".into(), components.display().to_string()]);
    }
    let program = steps.step("building the soak", || build(steps))?;
    let command = cmd!(steps.shell(), "{program} run {flags...}");
    if options.no_run {
        println!("{command}");
        return Ok(());
    }
    Ok(command.run()?)
}

/// The runs of `release-check`. Their clients pause between requests, so the topologies can share the machine.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    if !IS_LINUX {
        steps.skip("the soak", "it reads the resources of its hosts from /proc, which needs Linux");
        return Ok(());
    }
    let program = steps.step("building the soak", || build(steps))?;
    all(steps.side_by_side(TOPOLOGIES, |steps, topology| {
        let command = cmd!(steps.shell(), "{program} run {CHECK...} --topology {topology}");
        let commands = vec![command.envs([components::built_for_tests(steps)]).into()];
        Job { title: format!("soak on {topology}"), commands }.run(steps)
    }))
}

fn build(steps: &Steps) -> Result<PathBuf> {
    components::build_for_tests(steps)?;
    // With any test among the targets, cargo uses the features that `cargo test --workspace` does, and what that has compiled.
    cmd!(steps.shell(), "cargo build --workspace --bin {PROGRAM} --bin {PROGRAM}-host --test plan").run()?;
    Ok(steps.target().join("debug").join(PROGRAM))
}
