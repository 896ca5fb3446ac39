//! The figures of the design, measured.

mod against;
mod bounds;
mod build;
mod chart;
mod commit;
mod comparison;
mod figure;
mod guests;
mod machine;
mod published;
mod selection;
mod sidecar;
mod template;
mod verdict;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, ValueEnum};

use self::selection::by_build;
use self::verdict::Verdict;
use crate::steps::{self, Steps};
use crate::system_packages;

/// The variable that names a file, to which all processes of the bench add their figures.
const RECORD: &str = "BELLWETHER_BENCH_RECORD";

/// Measures everyday calls, and fails if round trips, allocations or stored bytes have risen beyond their bounds.
///
/// Builds optimised first, and prints each figure beside its raw reference of the same run. Machines are noisy: compare the ratios,
/// and not the absolute values of two runs. Each file in tests/bench/src begins with the method of its cases.
///
/// The verdict comes last, on standard error. A run fails for a count beyond its bound in xtask/src/bench/bounds.rs, and if an
/// everyday or bounded case has no figure. Times fail a run only with --against. Open goals are listed, and
/// fail nothing. Counts that depend on timing or on the system have only a goal.
///
/// The groups herd and lock build without wasmtime. So do the cases of cache that --case names, except the two with a component.
#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "flags of the command line")]
pub(crate) struct Options {
    /// The groups to measure, instead of the everyday calls.
    what: Vec<What>,
    /// Measures all groups, for about an hour. The first time this builds wasmtime four times.
    #[arg(long, conflicts_with_all = ["what", "cases"])]
    all: bool,
    /// Measures all published figures, for a quarter of an hour, and writes them to README.md, its chart and docs/measurements.md.
    /// Their record becomes tests/bench/record.jsonl. With --rounds or --against, nothing is written.
    #[arg(long, conflicts_with_all = ["what", "cases", "all"])]
    readme: bool,
    /// Measures only the group sidecar.
    #[arg(long, conflicts_with_all = ["what", "cases", "all", "readme", "against"])]
    sidecar: bool,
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
    ///
    /// A case is SLOWER or faster if the medians differ by over 5 %, and 95 % of all pairs of runs agree, in their values or their
    /// ratios. It is noisy if the medians differ but the runs overlap, and otherwise the same. Chance marks about one case in a
    /// hundred, so repeat a slower case on its own.
    ///
    /// The commit is copied to target/bench-against, and runs its own code of each case, with the present toolchain and
    /// profiles. Bounds are not checked. Sizes, counts, handlers in Python and TypeScript, and the groups load, overload, sdk, extism
    /// and sidecar are not compared.
    #[arg(long, value_name = "COMMIT")]
    against: Option<String>,
    /// How often each side of --against runs.
    #[arg(long, requires = "against", default_value_t = 5, value_parser = clap::value_parser!(u16).range(3..))]
    turns: u16,
    /// Measures nothing, and writes the chart and the pages as --readme does, from a record or from the output of --readme --json.
    #[arg(long, value_name = "FILE", exclusive = true)]
    chart: Option<PathBuf>,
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
    /// What a tenant gets done with more calls than it can serve, and how soon it recovers.
    Overload,
    /// What it costs that a guest answers HTTP requests. The first time this installs `wasmtime`, for comparison, and builds
    /// handlers in Python and TypeScript.
    Http,
    /// What it costs to load a component in Python or TypeScript. The first time this builds three in each language.
    Load,
    /// What the SDKs for Python and TypeScript cost. The first time this builds seven components.
    Sdk,
    /// What the README's plugin costs beside the same with Extism and redis-rs. The first time this builds Extism.
    Extism,
    /// What a call of a plugin through `serve` costs, beside an axum service and Extism's Python SDK.
    Sidecar,
    /// What a lock costs beside a bare SET NX, a hand-off beside a BLPOP, and both beside other libraries.
    Lock,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    if let Some(record) = &options.chart {
        return published::write(steps, &steps.shell().read_file(std::path::absolute(record)?)?);
    }
    let result = match &options.against {
        Some(commit) => against::run(steps, options, commit),
        None => measure_and_judge(steps, options),
    };
    if options.is_default() {
        steps.say(&options.left_out()?);
    }
    result
}

fn measure_and_judge(steps: &Steps, options: &Options) -> Result<()> {
    // The file outlasts a run that fails.
    let record = steps.target().join("bench-record.jsonl");
    let mut first_line = String::new();
    if options.readme {
        system_packages::ensure_redis(steps)?;
        first_line = machine::figure(steps)? + "\n";
    }
    if options.json {
        print!("{first_line}");
    }
    steps.shell().write_file(&record, &first_line)?;
    let measured = steps::all(by_build(options.groups()?).map(|what| {
        let command = build::bench(steps, options, &what, None)?.args(options.json.then_some("--json"));
        steps.step("measuring", || Ok(command.env(RECORD, &record).run()?))
    }));
    let record = steps.shell().read_file(&record)?;
    // A list of all missing cases would bury the error of a build.
    if record == first_line && measured.is_err() {
        return measured;
    }
    let (bounds, quoted) = options.expected()?;
    let verdict = Verdict::of(&figure::parse(&record)?, &bounds, &quoted);
    for (title, lines) in [("counts within their bounds", &verdict.kept), ("open goals, which fail nothing", &verdict.open_goals)]
    {
        if !lines.is_empty() {
            steps.say(title);
        }
        for line in lines {
            Steps::note(line);
        }
    }
    steps::all([measured, verdict.result()])?;
    if options.readme && options.rounds.is_none() {
        published::write(steps, &record)?;
    }
    let counts = if bounds.is_empty() { "none of these cases has a bound" } else { "no count is beyond its bound" };
    steps.say(&format!("passed: {counts}. To judge times, give --against."));
    Ok(())
}
