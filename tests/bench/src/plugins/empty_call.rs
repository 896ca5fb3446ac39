//! `plugin-call`: the cost of calling a plugin by the runtime.

use std::time::{Duration, Instant};

use anyhow::anyhow;
use bellwether::Runtime;
use bellwether::runtime::PluginInstance;
use bellwether::wasmtime::component::{Component, Linker};
use bellwether::wasmtime::{Config, Engine, Store};

use crate::measure::{Figure, median};
use crate::report::Report;

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package bench:plugin; world plugin { export call: func(); }",
        exports: { default: async },
    });
}
bellwether::plugin_world!(wit::Plugin, wit::PluginPre);

/// A plugin whose function does nothing.
const EMPTY: &str = r#"(component
    (core module $m (memory 1) (func (export "call")))
    (core instance $i (instantiate $m))
    (func (export "call") (canon lift (core func $i "call"))))"#;

/// The number of calls in a round.
const CALLS: u32 = 10_000;

/// Measures an empty call on a running instance, compared with the typed call of wasmtime.
pub(crate) async fn run(rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    const CASE: &str = "plugin-call";
    if !report.wants(CASE) {
        return Ok(());
    }
    let plain = |why: bellwether::wasmtime::Error| anyhow!("{why:#}");
    let wasm = wat::parse_str(EMPTY)?;
    let runtime = Runtime::builder().build().await?;
    let tenant = runtime.unlisted_tenant("bench", bellwether::GuestPolicy::default())?;
    let mut plugin = tenant.load_plugin::<wit::Plugin>(wasm.clone()).await?.start().await?;

    let engine = Engine::new(Config::new().wasm_component_model_async(true).epoch_interruption(true)).map_err(plain)?;
    let mut store = Store::new(&engine, ());
    store.set_epoch_deadline(1 << 30);
    let component = Component::from_binary(&engine, &wasm).map_err(plain)?;
    let bare = wit::Plugin::instantiate_async(&mut store, &component, &Linker::new(&engine)).await.map_err(plain)?;

    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds * 10 {
        ours.push(calls(&mut plugin).await?);
        let start = Instant::now();
        for _ in 0..CALLS {
            bare.call_call(&mut store).await.map_err(plain)?;
        }
        theirs.push(start.elapsed() / CALLS);
    }
    let figure = Figure::of_times(CASE, (median(&mut ours), median(&mut theirs)), rounds * 10 * CALLS as usize);
    report.print(&figure.against("the typed call of wasmtime").goal("≤ 1.5 ×"))
}

async fn calls(plugin: &mut PluginInstance<wit::Plugin>) -> anyhow::Result<Duration> {
    let start = Instant::now();
    for _ in 0..CALLS {
        bellwether::call!(plugin, call_call()).await?;
    }
    Ok(start.elapsed() / CALLS)
}
