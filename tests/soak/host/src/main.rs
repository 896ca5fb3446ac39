//! A host process of the soak. It answers requests until its standard input ends.
//!
//! This program has to compile with the last release too, for `cargo xtask soak --beside`.

use std::io::Write as _;
use std::sync::Arc;

use anyhow::{Result, bail};
use bellwether::config::Config;
use bellwether_soak_host::protocol::{Answer, Request};
use tracing_subscriber::filter::LevelFilter;

use crate::tenants::Tenants;

mod plugin;
mod status;
mod tenants;

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [config, plugin, serializer] = &args[..] else {
        bail!("give a configuration, a plugin and a serializer, or run `cargo xtask soak`");
    };
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_ansi(false).with_writer(std::io::stderr).init();
    let meter = status::Meter::install()?;
    let tokio = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let runtime = tokio.block_on(Config::load(config)?.into_builder()?.build())?;
    let tenants = Arc::new(tokio.block_on(Tenants::load(runtime, plugin, serializer))?);
    for line in std::io::stdin().lines() {
        let (id, request) = serde_json::from_str(&line?)?;
        let tenants = Arc::clone(&tenants);
        match request {
            Request::Status => send(id, meter.status().map(Answer::Status)),
            Request::Call { tenant, operation } => {
                send_later(&tokio, id, async move { plugin::call(tenants.plugin(tenant)?, id, operation, None).await });
            }
            Request::Add { tenant } => send_later(&tokio, id, async move { tenants.add(tenant).await }),
            Request::Remove { tenant, lock } => send_later(&tokio, id, async move { tenants.remove(tenant, &lock).await }),
            Request::Change { tenant, round } => send_later(&tokio, id, async move { tenants.change(tenant, round).await }),
        }
    }
    tokio.block_on(tenants.shut_down())
}

fn send_later(tokio: &tokio::runtime::Runtime, id: u64, answer: impl Future<Output = Result<Answer>> + Send + 'static) {
    tokio.spawn(async move { send(id, answer.await) });
}

fn send(id: u64, answer: Result<Answer>) {
    let answer = answer.unwrap_or_else(|why| Answer::Failed(format!("{why:#}")));
    if let Ok(line) = serde_json::to_string(&(id, answer)) {
        // A write fails only if the soak is gone. The input of this process then ends too.
        _ = writeln!(std::io::stdout(), "{line}");
    }
}
