//! Tests locks and caches in a long-running service.
//!
//! This program is the load balancer in front of two host processes, which run plugins on healthy servers. It records
//! every request with its answer, and what hosts and servers hold. Then it checks that history.
//!
//! The hosts run a plugin for three tenants, and get requests for the same names, with values from 100 bytes to 4 MB.
//! Policies, plugins and serializers change during the calls. Half-way, one host after the other is replaced. Further
//! tenants are removed while they hold a lock, and have to leave nothing behind. A seed repeats the requests, but not their
//! timing. `check/mod.rs` lists the rules by which a run fails.
//!
//! With `--beside COMMIT`, one host has the library of that commit. All components have its SDK, which both hosts accept.
//! Locks and values have to pass in both directions. The run does not judge the other release's fallbacks and resources, or
//! the growth of the servers' connections and subscriptions.
//!
//! `cargo xtask soak` runs this program.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use bellwether_chaos::Topology;
use clap::{Args, Parser};

mod check;
mod fleet;
mod history;
mod host_process;
mod installation;
mod report;
mod settings;
mod store_usage;
mod test_run;
mod workload;

use history::History;
use installation::Installation;

/// Tests locks and caches in a long-running service on healthy servers.
#[derive(Debug, Parser)]
#[command(version)]
enum Command {
    /// Starts servers and hosts, sends requests, and judges the history.
    Run(Options),
    /// Judges a history that was kept.
    Judge {
        /// File with the history.
        history: PathBuf,
    },
}

#[derive(Debug, Args)]
struct Options {
    /// How long each topology is used.
    #[arg(long, default_value_t = 15)]
    seconds: u32,
    /// Fails if the run has too few samples to judge the growth of resources. That takes about 240 seconds, and a busy
    /// machine gets up to twice the time.
    #[arg(long)]
    require_growth_check: bool,
    /// A topology; can be given again. `single`, `sentinel` and `cluster` by default, one after the other.
    #[arg(long)]
    topology: Vec<Topology>,
    /// Seed of all random choices. By default, a new seed is chosen and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// Another build of the host program, which one of the two processes runs.
    #[arg(long, value_name = "FILE")]
    beside: Option<PathBuf>,
    /// The directory with other builds of the plugin and the serializer, which both processes run.
    #[arg(long, value_name = "DIR")]
    components: Option<PathBuf>,
    /// Keeps the history of every run in this directory, as JSON. By default, only that of a run that failed is kept.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
}

fn main() -> Result<()> {
    let violations = match Command::parse() {
        Command::Run(options) => run(&options)?,
        Command::Judge { history } => {
            let json = std::fs::read(&history).with_context(|| format!("cannot read {}", history.display()))?;
            judge(&serde_json::from_slice(&json).context("the file is not the history of a soak")?)
        }
    };
    ensure!(violations == 0, "{violations} promises were broken");
    Ok(())
}

/// Returns the number of broken promises.
fn run(options: &Options) -> Result<usize> {
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(..1_000_000));
    let installation = Installation::new(options.beside.as_deref(), options.components.as_deref())?;
    // Without faults, a managed store is like a single server.
    let distinct = [Topology::Single, Topology::Sentinel, Topology::Cluster];
    let topologies = if options.topology.is_empty() { &distinct } else { options.topology.as_slice() };
    let mut all = 0;
    for topology in topologies {
        println!("\n{} · seed {seed} · {} s", topology.name(), options.seconds);
        let history = test_run::run(&installation, *topology, seed, options.seconds.into(), options.require_growth_check)?;
        let violations = judge(&history);
        if let Some(directory) = options.keep.as_ref().or((violations > 0).then_some(&installation.output)) {
            std::fs::create_dir_all(directory)?;
            let file = directory.join(format!("{}-{seed}.json", topology.name()));
            std::fs::write(&file, serde_json::to_vec(&history)?)?;
            println!("  the history is in {}", file.display());
        }
        all += violations;
    }
    Ok(all)
}

/// Prints the report, and returns the number of broken promises.
fn judge(history: &History) -> usize {
    let verdict = check::check(history);
    report::print(history, &verdict);
    verdict.values().map(Vec::len).sum()
}
