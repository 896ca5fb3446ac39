//! The chores of this workspace, as `cargo xtask CHORE`.

use std::os::unix::process::CommandExt as _;

use anyhow::Context as _;
use clap::{Parser, Subcommand};

mod background;
mod bench;
mod chaos;
mod components;
mod conda;
mod connector;
mod default_features;
mod demo;
mod dependencies;
mod deploy;
mod docs;
mod fuzz;
mod languages;
mod last_release;
mod libraries;
mod linked_workspace;
mod lint;
mod os;
mod package;
mod plan;
mod progress;
mod python_codec;
mod python_tools;
mod quick;
mod redis;
mod release_check;
mod report;
mod sdks;
mod servers;
mod sidecar;
mod soak;
mod stages;
mod steps;
mod system_packages;
mod systems;
mod templates;
mod test;
mod test_programs;
mod toolchain;

/// The chores of this workspace.
#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask", after_help = EXAMPLES)]
struct Args {
    #[command(subcommand)]
    chore: Chore,
}

const EXAMPLES: &str = "\
Examples:
  cargo xtask demo                                  a stampede, a lock and a stage component, in numbers
  cargo xtask demo --store redis://127.0.0.1:6379   the same on a server
  cargo xtask connector python                      a plugin forwards signed webhooks to a local API, for two tenants
  cargo xtask docs                                  the manual with a search, and the API references
  cargo xtask redis --cluster                       a local Redis Cluster to try things with, until Ctrl-C
  cargo xtask bench                                 everyday calls; fails if round trips, allocations or bytes rise
  cargo xtask bench --readme                        measures and writes the figures of the README and the manual
  cargo xtask bench cache --json                    speed of caches against plain commands, as JSON lines
  cargo xtask bench lock --against main             the cases of locks that became slower since this commit
  cargo xtask bench herd --rounds 5                 how often four processes compute an expired value, and how long they wait
  cargo xtask chaos --minutes 30 --seed 7           locks while real servers, network and clients fail
  cargo xtask soak --minutes 15 --beside main       a service with plugins on healthy servers, beside another release
  cargo xtask fuzz --seconds 60                     the readers of stored bytes, with input from libFuzzer
  cargo xtask test --servers                        stores, locks and caches on Redis 6.2 and 8.8 and on Valkey 9.1
  cargo xtask quick lock::                          unit tests of the library whose name contains this, without wasmtime
  cargo xtask test                                  every feature, with real servers and components
  cargo xtask test --long                           floods, long runs, and the tests of these tools
  cargo xtask lint                                  formatting and lints
  cargo xtask release-check --since main            the slower checks that the changes since this commit need
  cargo xtask release-check --strict                all slower checks, of which none may be skipped";

#[derive(Debug, Subcommand)]
enum Chore {
    Demo(demo::Options),
    Connector(connector::Options),
    Test(test::Options),
    /// Checks formatting and lints. Adds rustfmt and clippy by rustup if they are missing.
    Lint,
    ReleaseCheck(release_check::Options),
    /// Checks types and lints: of the whole workspace for macOS, and of the library and the SDK for Windows.
    ///
    /// Nothing is linked or run, and the C code of dependencies is not compiled.
    Systems,
    Quick(quick::Options),
    Redis(redis::Options),
    Bench(bench::Options),
    Chaos(chaos::Options),
    Search(chaos::SearchOptions),
    Soak(soak::Options),
    Fuzz(fuzz::Options),
    Package(package::Options),
    /// Checks the alert rules, the systemd unit, the Dockerfile and the workflows. Compiles nothing.
    Deploy,
    /// Builds the site: the manual with a search, and the API references for Rust, Python, TypeScript and the WIT.
    ///
    /// The site is in `target/site`, and needs no server and no network. Building it needs Python and Node.js. mdBook comes
    /// from the PATH, or else from conda-forge.
    Docs,
    /// Builds the example guests and stages as WebAssembly components.
    Components,
    /// Builds the stages that come with the project: Zstandard, Protobuf, and the identity for aredis.
    Stages,
    /// Builds the compiled codec that the SDK for Python ships. Run it after a change of its source or of the toolchain.
    PythonCodec,
    Templates(languages::Options),
    /// Writes the generated files, after a change in `wit/` or in the SDK's locks and caches.
    Wit,
}

fn main() -> anyhow::Result<()> {
    without_cargos_variables()?;
    let args = Args::parse();
    let steps = steps::Steps::new()?;
    // The demo gets the limits that a user's own program would have.
    if !matches!(args.chore, Chore::Demo(_))
        && let Err(why) = os::raise_descriptor_limit()
    {
        steps::Steps::note(&format!("cannot raise the limit of open files ({why}): if tests run out of them, raise `ulimit -n`"));
    }
    match args.chore {
        Chore::Demo(options) => demo::run(&steps, &options),
        Chore::Connector(options) => steps.finish(connector::run(&steps, &options), false),
        Chore::Test(options) => test::run(&steps, &options),
        Chore::Lint => steps.finish(lint::run(&steps), false),
        Chore::ReleaseCheck(options) => release_check::run(&steps, &options),
        Chore::Systems => steps.finish(systems::types::check(&steps), false),
        Chore::Quick(options) => quick::run(&steps, &options),
        Chore::Bench(options) => bench::run(&steps, &options),
        Chore::Search(options) => chaos::search(&steps, &options),
        Chore::Chaos(options) => chaos::run(&steps, &options),
        Chore::Soak(options) => soak::run(&steps, &options),
        Chore::Fuzz(options) => fuzz::run(&steps, &options),
        Chore::Redis(options) => redis::run(&steps, &options),
        Chore::Package(options) => steps.finish(package::run(&steps, &options), false),
        Chore::Deploy => steps.finish(deploy::check_files(&steps), false),
        Chore::Docs => docs::run(&steps),
        Chore::Templates(options) => steps.finish(languages::run(&steps, &options), false),
        Chore::PythonCodec => python_codec::run(&steps),
        Chore::Stages => stages::run(&steps),
        Chore::Wit => Ok(xshell::cmd!(steps.shell(), "cargo run --quiet --package xtask-generate").run()?),
        Chore::Components => components::build(&steps, &components::EXAMPLES).map(|built| {
            for (_, file) in built.all() {
                println!("{}", file.display());
            }
        }),
    }
}

/// Continues as the same program without the variables that `cargo run` has set for it. Build scripts depend on some of them:
/// with them, cargo would compile a part of the dependencies again after each change between `cargo xtask` and `cargo test`.
fn without_cargos_variables() -> anyhow::Result<()> {
    let set: Vec<_> = std::env::vars_os()
        .map(|(name, _)| name)
        .filter(|name| {
            name.to_str().is_some_and(|name| ["CARGO_MANIFEST_", "CARGO_PKG_"].iter().any(|start| name.starts_with(start)))
        })
        .collect();
    if set.is_empty() {
        return Ok(());
    }
    let mut again = std::process::Command::new(std::env::current_exe()?);
    again.args(std::env::args_os().skip(1));
    for name in &set {
        again.env_remove(name);
    }
    Err(again.exec()).context("cannot start this program again")
}
