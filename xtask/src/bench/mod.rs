//! The figures of the design, measured.

mod against;
mod build;
mod commit;
mod comparison;

use anyhow::{Result, anyhow};
use clap::{Args, ValueEnum};

use crate::steps::Steps;

/// Measures figures and prints each beside its raw reference of the same run, and its goal.
///
/// Builds everything optimised first. Machines are noisy: compare the ratios, which meet the same machine, and not the absolute
/// values of two runs.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// What to measure; everything if nothing is named.
    what: Vec<What>,
    /// Prints the figures of this case only, or of all that begin so if it ends in `*`. Can be repeated.
    #[arg(long = "case", value_name = "NAME")]
    cases: Vec<String>,
    /// Prints a line of JSON for each figure: case, value, unit, reference, ratio, n, goal, missed.
    #[arg(long)]
    json: bool,
    /// How often each measurement is repeated: 7 times if this is not said, and for 30 expiries of herds.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: Option<u16>,
    /// Builds this commit like the work tree, runs both in turns, and fails if a case became slower. With --json, a line has:
    /// case, unit, verdict, before, now.
    #[arg(long, value_name = "COMMIT")]
    against: Option<String>,
    /// How often each side of --against runs.
    #[arg(long, requires = "against", default_value_t = 5, value_parser = clap::value_parser!(u16).range(3..))]
    turns: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum What {
    /// What it costs that a stage is a component. The first time this builds Extism, for comparison.
    Stage,
    /// What the pipeline costs beside a bare GET.
    Cache,
    /// How often a value is computed that many want when it expires, and how long they wait.
    Herd,
    /// What it costs that the caller is a guest.
    Guest,
    /// What tenants cost the host, and each other.
    Tenants,
    /// What it costs that a guest answers HTTP requests. The first time this installs `wasmtime`, for comparison, and builds
    /// handlers in Python and TypeScript.
    Http,
    /// What it costs to load a component in Python or TypeScript. The first time this builds three in each language.
    Load,
    /// What a lock costs beside a bare SET NX, a hand-off beside a BLPOP, and both beside other libraries.
    Lock,
}

/// The only cases of the group `cache` that need wasmtime.
const CACHE_CASES_WITH_COMPONENTS: [&str; 2] = ["cache-throughput-64-zlib", "cache-distant-increment-stage"];

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    if let Some(commit) = &options.against {
        return against::run(steps, options, commit);
    }
    by_build(options.groups()?).try_for_each(|what| {
        let command = build::bench(steps, options, &what, None)?.args(options.json.then_some("--json"));
        steps.step("measuring", || Ok(command.run()?))
    })
}

/// Separates the groups of the library from that of the program, which has another profile and allocator.
fn by_build(groups: Vec<What>) -> impl Iterator<Item = Vec<What>> {
    let (program, library): (Vec<_>, Vec<_>) = groups.into_iter().partition(|what| *what == What::Http);
    [library, program].into_iter().filter(|what| !what.is_empty())
}

impl Options {
    fn wants(&self, case: &str) -> bool {
        let is_named = |name: &String| name.strip_suffix('*').map_or(name == case, |begin| case.starts_with(begin));
        self.cases.is_empty() || self.cases.iter().any(is_named)
    }

    /// Without components, the bench is built without wasmtime, in a fraction of the time.
    fn needs_components(&self, what: What) -> bool {
        match what {
            What::Lock | What::Herd => false,
            What::Cache => CACHE_CASES_WITH_COMPONENTS.iter().any(|case| self.wants(case)),
            _ => true,
        }
    }

    /// What to measure: what is named, or else what the cases are of, or else everything.
    fn groups(&self) -> Result<Vec<What>> {
        if !self.what.is_empty() {
            return Ok(self.what.clone());
        }
        if self.cases.is_empty() {
            return Ok(What::value_variants().to_vec());
        }
        let group = |case: &String| {
            let name = match case.split('-').next().unwrap_or_default().trim_end_matches('*') {
                "inspect" => "stage",
                "near" if case == "near-hit-guest" => "guest",
                "neighbour" | "guests" => "tenants",
                "plugin" | "blocking" => "guest",
                "near" | "entry" | "outage" => "cache",
                "herd" if case == "herd-claim" || case == "herd-soft-p99" => "cache",
                name => name,
            };
            What::from_str(name, false).map_err(|_| anyhow!("no figure is called {case}"))
        };
        let mut groups = self.cases.iter().map(group).collect::<Result<Vec<_>>>()?;
        groups.dedup();
        Ok(groups)
    }
}
