//! The figures of the design, measured.

use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::{Args, ValueEnum};
use xshell::cmd;

use crate::steps::Steps;
use crate::{components, system_packages, templates};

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

/// The library is measured as a user's service builds it, and the program as `cargo install` does. See the workspace's `Cargo.toml`.
const LIBRARY_PROFILE: &str = "service";
const PROGRAM_PROFILE: &str = "release";

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    let (program, library): (Vec<_>, Vec<_>) = options.groups()?.into_iter().partition(|what| *what == What::Http);
    let runs = [(LIBRARY_PROFILE, library), (PROGRAM_PROFILE, program)];
    runs.iter().filter(|(_, what)| !what.is_empty()).try_for_each(|(profile, what)| measure(steps, options, profile, what))
}

/// The references are built with the same profile as what they are compared with.
fn measure(steps: &Steps, options: &Options, profile: &str, what: &[What]) -> Result<()> {
    let locks = what.contains(&What::Lock);
    // What locks and herds need is built without wasmtime, in a fraction of the time.
    let components = what.iter().any(|what| !matches!(what, What::Lock | What::Herd));
    if locks {
        system_packages::ensure_for_stores(steps)?;
    } else {
        system_packages::ensure_redis(steps)?;
    }

    let shell = steps.shell();
    let http = what.contains(&What::Http);
    if http {
        system_packages::ensure_wrk(steps)?;
    }
    let load = what.contains(&What::Load);
    // The program is built together with the bench. On its own, it would give the library other features, and compile it again.
    let (program, features) =
        ((http || load).then_some("--package=bellwether-cli"), (!components).then_some("--no-default-features"));
    let allocator = http.then_some("--features=bellwether-bench/program-allocator");
    let cargo = cmd!(
        shell,
        "cargo build --profile {profile} --package bellwether-bench {program...} --features bellwether-bench/peers {features...} {allocator...}"
    );
    let note = if components { " (the first time this compiles wasmtime, optimised)" } else { "" };
    steps.step(&format!("building{note}"), || Ok(cargo.run()?))?;
    let mut command = shell.cmd(steps.target().join(profile).join("bellwether-bench"));
    if components {
        let built = components::build(steps, &components::BENCH)?;
        command = command.arg("--stage").arg(built.of("bench-stage")).arg("--guest").arg(built.of("bench-guest"));
        if what.contains(&What::Stage) {
            command = command.arg("--extism").arg(extism(steps)?);
        }
        let program = steps.target().join(profile).join("bellwether");
        if load {
            command = command.arg("--languages").arg(templates::bench_components(steps, &program)?);
        }
        if http {
            command = command.arg("--http").arg(built.of("bench-http")).arg("--bellwether").arg(&program);
            for (language, component) in templates::bench_handlers(steps, &program)? {
                command = command.arg(format!("--http-{language}")).arg(component);
            }
            command = command.arg("--wasmtime").arg(wasmtime(steps)?);
        }
    }
    let names = what.iter().filter_map(What::to_possible_value);
    command = command.args(names.map(|name| name.get_name().to_owned()));
    command = command.args(options.cases.iter().flat_map(|case| ["--case", case.as_str()]));
    let rounds = options.rounds.map(|rounds| format!("--rounds={rounds}"));
    command = command.args(rounds).args(options.json.then_some("--json"));
    steps.step("measuring", || Ok(command.run()?))
}

/// The program `wasmtime`, below the target directory. Cargo installs it if need be.
fn wasmtime(steps: &Steps) -> Result<PathBuf> {
    const VERSION: &str = "48.0.8";
    let root = steps.target().join("peers").join(format!("wasmtime-{VERSION}"));
    let program = root.join("bin").join("wasmtime");
    if !program.exists() {
        let shell = steps.shell();
        let features = "serve,run,cranelift,parallel-compilation,pooling-allocator,component-model-async";
        let install = cmd!(
            shell,
            "cargo install wasmtime-cli --quiet --locked --version {VERSION} --no-default-features --features {features} --root {root}"
        );
        steps.step("installing wasmtime, for comparison", || Ok(install.run()?))?;
    }
    Ok(program)
}

/// A program that calls a plugin by Extism. It is built below the target directory, with a wasmtime of its own.
fn extism(steps: &Steps) -> Result<PathBuf> {
    let target = steps.target().join("peers").join("extism");
    let shell = steps.shell();
    let build =
        cmd!(shell, "cargo build --release --locked --target-dir {target} --manifest-path tests/bench/peers/extism/Cargo.toml");
    steps.step("building Extism, for comparison (the first time this compiles its wasmtime)", || Ok(build.run()?))?;
    Ok(target.join("release").join("bench-extism"))
}

impl Options {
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
                "near" | "entry" => "cache",
                "herd" if case == "herd-claim" => "cache",
                name => name,
            };
            What::from_str(name, false).map_err(|_| anyhow!("no figure is called {case}"))
        };
        let mut groups = self.cases.iter().map(group).collect::<Result<Vec<_>>>()?;
        groups.dedup();
        Ok(groups)
    }
}
