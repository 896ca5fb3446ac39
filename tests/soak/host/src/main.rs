//! A host process of the soak. It answers requests until its standard input ends.
//!
//! This program has to compile with every release that `cargo xtask soak --beside` is used with.

use std::io::Write as _;
use std::sync::Arc;

use anyhow::{Context, Result};
use bellwether::config::Config;
use bellwether_soak_host::protocol::{Answer, Request};
use tracing_subscriber::filter::LevelFilter;

mod status;
mod tenants;

fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let (config, plugin) =
        args.next().zip(args.next()).context("give a configuration and a plugin, or run `cargo xtask soak`")?;
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_ansi(false).with_writer(std::io::stderr).init();
    let meter = status::Meter::install()?;
    let tokio = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let runtime = tokio.block_on(Config::load(config)?.into_builder()?.build())?;
    let tenants = Arc::new(tenants::Tenants::load(&runtime, plugin.as_ref())?);
    for line in std::io::stdin().lines() {
        match serde_json::from_str(&line?)? {
            (id, Request::Status) => send(id, meter.status().map(Answer::Status)),
            (id, Request::Call { tenant, operation }) => {
                let tenants = Arc::clone(&tenants);
                tokio.spawn(async move { send(id, tenants.call(id, tenant, operation).await) });
            }
        }
    }
    tokio.block_on(runtime.wait_idle());
    Ok(())
}

fn send(id: u64, answer: Result<Answer>) {
    let answer = answer.unwrap_or_else(|why| Answer::Failed(format!("{why:#}")));
    if let Ok(line) = serde_json::to_string(&(id, answer)) {
        // A write fails only if the soak is gone. The input of this process then ends too.
        _ = writeln!(std::io::stdout(), "{line}");
    }
}
