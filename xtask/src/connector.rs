//! Builds the plugins of `examples/connector` as an author would, and runs its service with each.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use xshell::cmd;

use crate::steps::{Steps, all};
use crate::templates::{Language, PYTHON, RUST, TYPESCRIPT, sh};
use crate::{languages, system_packages, test_programs, toolchain};

const EXAMPLE: &str = "examples/connector";

/// Each language, and the file of its plugin.
const PLUGINS: [(Language, &str); 3] = [(RUST, "src/lib.rs"), (PYTHON, "app.py"), (TYPESCRIPT, "src/component.ts")];

/// The guide says that each plugin is shorter than this.
const LINES: usize = 80;

/// Forwards signed webhooks to a local API, with a plugin in each language.
///
/// Each plugin is created by `bellwether new`, tested and built. Two processes on a Redis Cluster then get 1,000 webhooks of two
/// tenants, each three times. A language whose tools are missing is skipped.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Runs only these languages.
    #[arg(value_parser = [RUST.name, PYTHON.name, TYPESCRIPT.name])]
    languages: Vec<String>,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    toolchain::ensure_wasm(steps)?;
    system_packages::ensure_redis(steps)?;
    let built = steps.step("building the service", || test_programs::build(steps, &["--test", "fleet"]))?;
    let fleet = built.first().context("cargo named no test program")?;
    let chosen =
        PLUGINS.iter().filter(|(it, _)| options.languages.is_empty() || options.languages.iter().any(|name| name == it.name));
    languages::with_new_projects(steps, |program| {
        all(chosen.map(|(language, source)| {
            language.step(steps, &format!("the connector in {}", language.name), || {
                let plugin = build(steps, program, language, source)?;
                let ended =
                    fleet.command(steps).env("CONNECTOR", plugin).args(["--ignored", "--nocapture", "--quiet"]).status()?;
                ensure!(ended.success(), "the fleet has failed with the plugin in {}", language.name);
                Ok(())
            })
        }))
    })
}

/// Puts the example's files into a new project, and returns the component.
fn build(steps: &Steps, program: &Path, language: &Language, source: &str) -> Result<PathBuf> {
    let shell = steps.shell();
    let (world, own) = (shell.current_dir().join(EXAMPLE).join("wit"), shell.current_dir().join(EXAMPLE).join(language.name));
    ensure!(shell.read_file(own.join(source))?.lines().count() < LINES, "{source} must have fewer than {LINES} lines");
    let _there = shell.push_dir(language.create_for_world(steps, program, "connector", &world)?);
    cmd!(shell, "cp -R {own}/. .").quiet().run()?;
    let prepare = match language.name {
        "rust" => "cargo add --quiet $(cat dependencies.txt)",
        "python" => ".venv/bin/componentize-py --wit-path wit --world plugin bindings build/types; export MYPYPATH=build/types",
        _ => "",
    };
    sh(steps, &[language.install, prepare, language.test, language.build].join("\n"))?;
    Ok(language.component(steps, "connector"))
}
