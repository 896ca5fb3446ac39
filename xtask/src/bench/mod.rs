//! The figures of the design, measured.

mod against;
mod bounds;
mod build;
mod chart;
mod commit;
mod comparison;
mod figure;
mod guests;
mod readme;
mod selection;
mod sidecar;
mod verdict;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, ValueEnum};

use self::selection::by_build;
use self::verdict::Verdict;
use crate::steps::{self, Steps};

/// The variable that names a file, to which all processes of the bench add their figures.
const RECORD: &str = "BELLWETHER_BENCH_RECORD";

/// Measures the README's everyday figures, and fails if round trips, allocations or stored bytes have risen beyond their bounds.
///
/// Builds optimised first, and prints each figure beside its raw reference of the same run. Machines are noisy: compare the ratios,
/// and not the absolute values of two runs. Times fail a run only with --against. Open goals never do.
#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "flags of the command line")]
pub(crate) struct Options {
    /// The groups to measure, instead of the README's cases.
    what: Vec<What>,
    /// Measures all groups. The first time this builds wasmtime four times.
    #[arg(long, conflicts_with_all = ["what", "cases"])]
    all: bool,
    /// Measures all figures of the README and its chart, with one build: the default cases, the peers, and the groups sdk and extism.
    #[arg(long, conflicts_with_all = ["what", "cases", "all"])]
    readme: bool,
    /// Measures only calls of a plugin through `serve`, against an axum service and Extism's Python SDK. --all does not have these.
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
    #[arg(long, value_name = "COMMIT")]
    against: Option<String>,
    /// How often each side of --against runs.
    #[arg(long, requires = "against", default_value_t = 5, value_parser = clap::value_parser!(u16).range(3..))]
    turns: u16,
    /// Measures nothing, and draws the README's chart from a file with the output of --readme --json.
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
    /// What the SDKs for Python and TypeScript cost, beside those of the last release. The first time this builds seven guests.
    Sdk,
    /// What the README's plugin costs beside the same with Extism and redis-rs. The first time this builds Extism.
    Extism,
    /// What a lock costs beside a bare SET NX, a hand-off beside a BLPOP, and both beside other libraries.
    Lock,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    if let Some(record) = &options.chart {
        let figures = figure::parse(&steps.shell().read_file(std::path::absolute(record)?)?)?;
        return Ok(steps.shell().write_file(chart::FILE, chart::draw(&figures)?)?);
    }
    if options.sidecar {
        return sidecar::run(steps, options);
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
    let folder = steps.shell().create_temp_dir()?;
    let record = folder.path().join("figures.jsonl");
    steps.shell().write_file(&record, "")?;
    let measured = steps::all(by_build(options.groups()?).map(|what| {
        let command = build::bench(steps, options, &what, None)?.args(options.json.then_some("--json"));
        steps.step("measuring", || Ok(command.env(RECORD, &record).run()?))
    }));
    let figures = figure::parse(&steps.shell().read_file(&record)?)?;
    // A list of all missing cases would bury the error of a build.
    if figures.is_empty() && measured.is_err() {
        return measured;
    }
    let (bounds, quoted) = options.expected()?;
    let verdict = Verdict::of(&figures, &bounds, &quoted);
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
    let counts = if bounds.is_empty() { "none of these cases has a bound" } else { "no count is beyond its bound" };
    steps.say(&format!("passed: {counts}. To judge times, give --against."));
    Ok(())
}
