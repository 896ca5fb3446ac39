//! A rule engine whose rules are plugins by several authors, who join, change their rules and leave while it serves orders.
//!
//! Each rule looks at an order and gives a discount. The world in `wit/rule.wit` is all that the shop and its authors agree on.
//! Each author is a tenant, with its own rule, serializer, quotas and part of the store. A rule that fails does not harm the others.
//!
//! ```text
//! cargo build --target wasm32-wasip2 --package=example-{loyalty,msgpack,clearance,rmp}
//! cargo run --package example-rules -- \
//!     ada target/wasm32-wasip2/debug/example_{loyalty,msgpack}.wasm \
//!     bob target/wasm32-wasip2/debug/example_{clearance,rmp}.wasm
//! ```
//!
//! With `REGISTRY=localhost:5000`, rules and serializers can be references into that registry, such as
//! `oci://localhost:5000/ada/rule:1`. `UPDATES` lists further builds for the first author's rule, with spaces between them.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use bellwether::oci::{Registries, Registry};
use bellwether::runtime::Usage;
use bellwether::{Error, Runtime};
use tokio::time::sleep;

use crate::engine::{Engine, Order, policy};

mod engine;
#[cfg(test)]
mod tests;

/// The time between two orders.
const PAUSE: Duration = Duration::from_millis(300);

/// The orders at once of an author with a larger plan.
const MORE_CALLS: usize = 24;

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    if let Some(done) = bellwether::runtime::compiler_process() {
        return Ok(done); // this process has compiled a component for the service, within limits
    }
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (authors @ [[first, ..], ..], []) = args.as_chunks::<3>() else {
        bail!("give three arguments for each author: NAME RULE.wasm SERIALIZER.wasm");
    };
    let store = std::env::var("BELLWETHER_STORE").unwrap_or_else(|_| "memory:".to_owned());
    let registries = match std::env::var("REGISTRY") {
        Ok(host) => Registries::default().with(Registry::new(&host)?),
        Err(_) => Registries::default(),
    };
    let runtime = Runtime::builder().store(store).prefix("example-rules:").registries(registries).build().await?;
    let engine = Engine::new(&runtime)?;
    let outcome = tokio::select! {
        () = serve(&engine) => Ok(()),
        outcome = join_and_leave(&engine, authors, first) => outcome,
    };
    // Also after an error, so that no lock stays until its lease ends.
    runtime.shutdown_within(Duration::from_secs(1)).await;
    for tenant in runtime.tenants() {
        print_usage(tenant.id(), tenant.usage());
    }
    outcome?;
    Ok(ExitCode::SUCCESS)
}

async fn serve(engine: &Engine) {
    for article in ["pears", "figs"].into_iter().cycle() {
        let order = Order { customer: "ann".to_owned(), article: article.to_owned(), total: 1_000 };
        for (author, discount) in engine.discounts(&order).await {
            match discount {
                Ok(cents) => println!("  {article}: {author} gives {cents} cents"),
                Err(why) => println!("  {article}: {author} failed: {why}"),
            }
        }
        sleep(PAUSE).await;
    }
}

async fn join_and_leave(engine: &Engine, joining: &[[String; 3]], leaving: &str) -> Result<(), Error> {
    for [author, rule, serializer] in joining {
        engine.add(author, policy(), rule.as_str(), serializer.as_str()).await?;
        println!("{author} joined");
        sleep(3 * PAUSE).await;
    }
    for build in std::env::var("UPDATES").unwrap_or_default().split_whitespace() {
        match engine.update(leaving, build).await {
            Ok(digest) => println!("{leaving} has the build {digest}"),
            Err(why) => println!("{leaving} keeps its build: {why}"),
        }
        sleep(3 * PAUSE).await;
    }
    engine.allow_calls(leaving, MORE_CALLS)?;
    println!("{leaving} may answer {MORE_CALLS} orders at once");
    sleep(3 * PAUSE).await;
    let usage = engine.remove(leaving).await?;
    println!("{leaving} left");
    print_usage(leaving, usage);
    sleep(3 * PAUSE).await;
    Ok(())
}

fn print_usage(author: &str, usage: Usage) {
    let Usage { calls, processor_time, peak_memory, requests, read_bytes, written_bytes, .. } = usage;
    println!("{author} used {processor_time:.1?} of processor time and up to {} KiB in {calls} calls", peak_memory >> 10);
    println!("{author} read {read_bytes} bytes and wrote {written_bytes} in {requests} requests");
}
