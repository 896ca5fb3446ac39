//! Builds the benchmark of plugins that `serve` offers. `tests/bench/sidecar/measure.py` has its method.

use anyhow::Result;
use xshell::{Cmd, cmd};

use super::Options;
use super::build::{extism_plugin, program_profile};
use crate::python_tools::PythonTools;
use crate::steps::Steps;
use crate::{components, system_packages};

const SCRIPT: &str = "tests/bench/sidecar/measure.py";

/// The measured versions. `extism-sys` is Extism's core.
const PEERS: [&str; 4] = ["extism==1.1.1", "extism-sys==1.41.0", "hiredis==3.5.0", "redis==8.1.0"];

/// Returns the command that measures.
pub(super) fn bench<'a>(steps: &'a Steps, options: &Options) -> Result<Cmd<'a>> {
    system_packages::ensure_for_stores(steps)?;
    let python = steps.step("installing Extism and redis-py, and checking the script", || {
        let tools = PythonTools::install(steps, &steps.target().join("peers").join("sidecar"), &PEERS)?;
        tools.lint(steps, SCRIPT)?;
        Ok(tools.program("python"))
    })?;
    let (shell, profile) = (steps.shell(), program_profile(options));
    // In one build, both servers have the same code of the library. With --readme, they are built together with the bench.
    if !options.readme {
        let build = cmd!(shell, "cargo build --profile {profile} --package bellwether-cli --package bench-sidecar");
        steps.step("building the servers (the first time this compiles wasmtime, optimised)", || Ok(build.run()?))?;
    }
    let (programs, plugins) = (steps.target().join(profile), components::build(steps, &["example-tickets", "test-json"])?);
    let files = [
        ("--bellwether", programs.join("bellwether")),
        ("--axum", programs.join("bench-sidecar")),
        ("--tickets", plugins.of("example-tickets")),
        ("--echo", plugins.of("test-json")),
        // In a build of its own, so that the other plugins do not get the SDK's feature `system`.
        ("--asking", components::build(steps, &["bench-asking"])?.of("bench-asking")),
        ("--world", "tests/bench/components/asking/asking.wit".into()),
        ("--extism-tickets", extism_plugin(steps)?),
    ];
    Ok(files
        .into_iter()
        .fold(cmd!(shell, "{python} {SCRIPT}"), |command, (option, file)| command.arg(option).arg(file))
        .args(options.arguments()))
}
