//! `guest-start`: the time from a loaded guest to its first instruction.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{anyhow, ensure};
use bellwether::Runtime;
use bellwether::guest::Grant;
use bellwether::runtime::{Capture, Guest, GuestRun, Output};
use wasmtime::component::{Component, Linker};
use wasmtime::{Config, Engine, Store};
use wasmtime_wasi::p3::bindings::CommandPre;

use crate::measure::{Figure, median};
use crate::report::Report;

/// The number of starts in a round.
const STARTS: usize = 200;

/// Loads a guest that may use all locks and caches of the runtime, without the quotas of a listed tenant.
pub(crate) async fn load(runtime: &Runtime, component: &Path) -> Result<bellwether::Guest, bellwether::Error> {
    runtime.unlisted_tenant("bench", bellwether::GuestPolicy::default().grant(Grant::all()))?.load(component).await
}

/// Measures the start of the guest `test-hostile`, compared with its instantiation by wasmtime.
pub(crate) async fn run(component: &Path, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    const CASE: &str = "guest-start";
    if !report.wants(CASE) {
        return Ok(());
    }
    let runtime = Runtime::builder().build().await?;
    let guest = load(&runtime, component).await?;

    let (engine, command) = prepare(component).map_err(plain)?;

    let (mut ours, mut bare) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        for _ in 0..STARTS {
            ours.push(start(&guest).await?);
            bare.push(instantiate(&engine, &command).await.map_err(plain)?);
        }
    }
    let figure = Figure::of_times(CASE, (median(&mut ours), median(&mut bare)), rounds * STARTS);
    report.print(&figure.against("instantiation by wasmtime").goal("≤ 2 ×"))
}

/// Compiles the guest for an engine like that of the library. Its imports are there, but do nothing.
fn prepare(component: &Path) -> wasmtime::Result<(Engine, CommandPre<()>)> {
    let engine = Engine::new(Config::new().wasm_component_model_async(true).epoch_interruption(true))?;
    let component = Component::from_file(&engine, component)?;
    let mut linker = Linker::new(&engine);
    linker.define_unknown_imports_as_traps(&component)?;
    let command = CommandPre::new(linker.instantiate_pre(&component)?)?;
    Ok((engine, command))
}

/// wasmtime's errors are not those of the standard library.
#[allow(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
fn plain(why: wasmtime::Error) -> anyhow::Error {
    anyhow!("{why:#}")
}

/// Runs the guest, which prints the time of its first instruction.
async fn start(guest: &Guest) -> anyhow::Result<Duration> {
    let stdout = Capture::default();
    let began = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let status = guest.run(GuestRun::default().args(["start"]).stdout(Output::Capture(stdout.clone()))).await?;
    ensure!(status.success(), "the guest ended with {status}");
    Ok(Duration::from_nanos(stdout.text().trim_end().parse()?).saturating_sub(began))
}

/// Instantiates the guest without running it.
async fn instantiate(engine: &Engine, command: &CommandPre<()>) -> wasmtime::Result<Duration> {
    let began = Instant::now();
    let mut store = Store::new(engine, ());
    store.set_epoch_deadline(1 << 30);
    command.instantiate_async(&mut store).await?;
    Ok(began.elapsed())
}
