//! Runs many guests at once, with and without protection, and prints what they did. `cargo xtask demo` builds and starts it.

use std::fmt::Display;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use bellwether::cache::StageChoice;
use bellwether::guest::Grant;
use bellwether::runtime::{Capture, Output, StageOptions};
use bellwether::{Cache, Guest, GuestPolicy, GuestRun, Runtime};
use futures_util::future::try_join_all;

const GUESTS: usize = 32;

#[tokio::main]
async fn main() -> Result<ExitCode> {
    if let Some(done) = bellwether::runtime::compiler_process() {
        return Ok(done); // this process has compiled a component for the service, within limits
    }
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [store, guest, compressor] = &arguments[..] else { bail!("usage: example-demo STORE GUEST.wasm COMPRESSOR.wasm") };
    // On a shared server, the demo must not touch what others have stored.
    let prefix = format!("demo-{}:", UNIX_EPOCH.elapsed()?.as_nanos());
    let builder = Runtime::builder().store(store).prefix(prefix);
    let runtime = builder.stage_with("lz4", compressor.as_str(), StageOptions::default()).build().await?;
    // The guests share their caches with this program.
    let tenant = runtime.tenant("demo", GuestPolicy::default().grant(Grant::all()).shared_prefix(true))?;
    let guest = tenant.load(guest.as_str()).await?;
    let cache = runtime.caches().cache("shop").open()?;

    stampede(&guest, &cache).await?;
    turns(&guest, &cache).await?;
    stored_sizes(&runtime).await?;
    runtime.shutdown_within(Duration::ZERO).await;
    Ok(ExitCode::SUCCESS)
}

async fn stampede(guest: &Guest, cache: &Cache) -> Result<()> {
    heading(&format!("{GUESTS} guests want one expired value"), "computations");
    for (label, task) in [("get, then set", "get-then-set"), ("get_or_insert_with", "get-or-insert")] {
        cache.set("price", &100, Some(Duration::from_millis(1))).await?;
        while cache.exists("price").await? {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        row(label, run_all(guest, task).await?.iter().filter(|printed| *printed == "computed").count());
    }
    cache.delete("price").await?;
    Ok(())
}

async fn turns(guest: &Guest, cache: &Cache) -> Result<()> {
    let take_counter = async || {
        let count: u64 = cache.get("counter").await?.context("no guest has counted")?;
        cache.delete("counter").await?;
        anyhow::Ok(count)
    };
    heading(&format!("{GUESTS} guests add 1 to a counter"), "counter");
    run_all(guest, "increment").await?;
    row("get, then set", take_counter().await?);
    run_all(guest, "update").await?;
    row("update", take_counter().await?);
    let printed = run_all(guest, "locked-increment").await?;
    row("update under a lock", take_counter().await?);

    let turn_and_fence = |printed: &String| {
        let (turn, fence) = printed.split_once(' ').context("a guest did not print its turn and its fence")?;
        Ok((turn.parse()?, fence.parse()?))
    };
    let mut turns = printed.iter().map(turn_and_fence).collect::<Result<Vec<(u64, u64)>>>()?;
    turns.sort_unstable();
    heading("They took turns on that lock", "fence");
    for (turn, fence) in turns.iter().take(2).chain(turns.last()) {
        row(&format!("turn {turn}"), fence);
    }
    let rising = turns.windows(2).filter(|pair| pair[0].1 < pair[1].1).count();
    row("larger than the one before", format!("{rising} of {}", turns.len() - 1));
    Ok(())
}

async fn stored_sizes(runtime: &Runtime) -> Result<()> {
    let orders: Vec<_> = (0..200_u32).map(|id| (id, format!("shipped from warehouse {}", id % 7))).collect();
    heading(&format!("A cache stores {} orders", orders.len()), "bytes");
    for (label, compressor) in [("uncompressed", StageChoice::None), ("with an LZ4 component", "lz4".into())] {
        let cache = runtime.caches().cache("orders").compressor(compressor).open()?;
        cache.set("today", &orders, Some(Duration::from_mins(1))).await?;
        ensure!(cache.get("today").await?.as_ref() == Some(&orders), "the cache returned other orders");
        row(label, cache.stats(1).await?.bytes);
        cache.delete("today").await?;
    }
    Ok(())
}

/// Runs all guests at once, and returns what each has printed.
async fn run_all(guest: &Guest, task: &str) -> Result<Vec<String>> {
    let run = async |_| {
        let stdout = Capture::default();
        let run = GuestRun::default().args([task]).stdout(Output::Capture(stdout.clone())).stderr(Output::Inherit);
        let status = guest.run(run).await?;
        ensure!(status.success(), "a guest ended with {status}");
        Ok(stdout.text().trim().to_owned())
    };
    try_join_all((0..GUESTS).map(run)).await
}

fn heading(title: &str, unit: &str) {
    println!("\n{title:<34}{unit:>18}");
}

fn row(label: &str, value: impl Display) {
    println!("  {label:<32}{value:>18}");
}
