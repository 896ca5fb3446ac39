//! The command line.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};

use crate::lock_kind::LockKind;
use crate::servers::Topology;
use crate::test_run::{self, TestRun};
use crate::{check, client, report};

#[derive(Debug, Parser)]
#[command(version, about = "Tests locks and caches under faults, and checks what they promise")]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Starts servers and clients, injects faults, and judges the history.
    Run(Options),
    /// Loses, repeats and delays each message of short scenarios, and judges their histories.
    Search(crate::search::Options),
    /// Judges a history that was kept.
    Judge {
        /// Topology on which the history was recorded.
        #[arg(long)]
        topology: Topology,
        /// File with the history.
        history: PathBuf,
    },
    /// Uses locks and caches, and records what happens. `run` starts it.
    #[command(hide = true)]
    Client(client::Options),
}

#[derive(Debug, clap::Args)]
struct Options {
    /// How long to inject faults, in seconds, for all topologies together.
    #[arg(long, default_value_t = 75)]
    seconds: u64,
    /// Seed of all random choices. The same seed gives the same faults. By default, a new seed is chosen and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// A kind of lock; can be given again. All kinds by default.
    #[arg(long)]
    kind: Vec<LockKind>,
    /// A topology; can be given again. All topologies by default, one after the other.
    #[arg(long)]
    topology: Vec<Topology>,
    /// A fault of servers, such as `split`; can be given again. All faults by default.
    #[arg(long)]
    fault: Vec<String>,
    /// Only prints the schedule of faults.
    #[arg(long)]
    plan: bool,
    /// Keeps the history of every run in this directory, as JSON. By default, only the history of a run that broke a
    /// promise is kept.
    #[arg(long)]
    keep: Option<PathBuf>,
}

/// Runs the command that the arguments of this process name.
///
/// # Errors
/// If a promise was broken, or the run could not take place.
pub fn main() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    match Args::parse().command {
        Command::Client(options) => runtime.block_on(client::run(&options)),
        Command::Search(options) => runtime.block_on(crate::search::search(&options)),
        Command::Judge { topology, history } => judge(topology, &history),
        Command::Run(options) => run(&options, runtime.handle()),
    }
}

fn judge(topology: Topology, history: &Path) -> Result<()> {
    let history = serde_json::from_slice(&std::fs::read(history)?)?;
    let verdict = check::check(&history, &test_run::rules(topology));
    print!("{}", report::verdict(&verdict));
    ensure!(verdict.violations.is_empty(), "{} promises were broken", verdict.violations.len());
    Ok(())
}

fn run(options: &Options, runtime: &tokio::runtime::Handle) -> Result<()> {
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(..1_000_000));
    let topologies = all_if_empty(&options.topology);
    let kinds = all_if_empty(&options.kind);
    if bellwether_tests::clock::faketime().is_none() {
        println!("left out: clock steps, because libfaketime is not installed");
    }
    let time = Duration::from_secs(options.seconds) / u32::try_from(topologies.len())?;
    println!("seed {seed}: the same faults again with --seed {seed}");
    let mut violations = 0;
    for topology in topologies {
        let kinds: Vec<_> = kinds.iter().copied().filter(|kind| kind.works_on(topology)).collect();
        let test = TestRun { topology, kinds, seed, time, faults: options.fault.clone() };
        if options.plan {
            print!("{}", test.plan());
            continue;
        }
        if test.kinds.is_empty() {
            continue;
        }
        let result = test.run(runtime)?;
        print!("{}", report::report(&test, &result));
        violations += result.verdict.violations.len();
        let directory =
            if result.verdict.violations.is_empty() { options.keep.clone() } else { Some(history_directory(options)?) };
        if let Some(directory) = directory {
            std::fs::create_dir_all(&directory)?;
            let file = directory.join(format!("{}-{seed}.json", topology.name()));
            std::fs::write(&file, serde_json::to_vec(&result.history)?)?;
            println!("  the history is in {}", file.display());
        }
    }
    ensure!(violations == 0, "{violations} promises were broken: repeat the faults with --seed {seed}");
    Ok(())
}

fn history_directory(options: &Options) -> Result<PathBuf> {
    let default = std::env::current_exe()?.parent().context("the path of this program has no directory")?.join("chaos");
    Ok(options.keep.clone().unwrap_or(default))
}

fn all_if_empty<T: clap::ValueEnum + Clone>(named: &[T]) -> Vec<T> {
    if named.is_empty() { T::value_variants().to_vec() } else { named.to_vec() }
}
