//! Builds and starts `examples/embed/demo`.

use anyhow::Result;
use clap::Args;
use xshell::cmd;

use crate::components;
use crate::steps::Steps;

/// Shows a stampede, a lock and a stage component in numbers.
///
/// Many guests want one expired value, and one computes it. They take turns on a lock, with rising fences. A compressor component
/// changes the stored size of a value.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The store, such as `redis://127.0.0.1:6379`.
    #[arg(long, value_name = "URL", default_value = "memory:")]
    store: String,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, Options { store }: &Options) -> Result<()> {
    let shell = steps.shell();
    let built = components::build(steps, &["example-crowd", "example-lz4"])?;
    steps.step("building the host (the first time this compiles wasmtime)", || {
        Ok(cmd!(shell, "cargo build --profile demo --package example-demo").run()?)
    })?;
    let (program, components) = (steps.target().join("demo/example-demo"), built.all().map(|(_, file)| file));
    steps.say("running the guests");
    // The address can contain a password, which an error would show.
    Ok(cmd!(shell, "{program} {store} {components...}").secret().quiet().run()?)
}
