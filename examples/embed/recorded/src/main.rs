//! A program that embeds bellwether and adds a lock class.
//!
//! The class `recorded` writes the holder of a lock, and the purpose, into a cache on the same store. Waiters can read it there, and so can
//! programs on other machines.
//!
//! The environment variable `BELLWETHER_STORE` sets the store of locks and records, `memory:` by default.
//!
//! ```text
//! cargo build --package example-backup --target wasm32-wasip2
//! cargo run --package example-recorded -- run target/wasm32-wasip2/debug/example_backup.wasm photos
//! cargo run --package example-recorded -- who backup
//! ```

#![allow(clippy::print_stdout, reason = "the program's output")]

mod recorded;
#[cfg(test)]
mod tests;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use bellwether::guest::{Grant, Names};
use bellwether::runtime::{ExitStatus, StoreChoice};
use bellwether::store::{Store, StoreBuilder};
use bellwether::{Caches, GuestPolicy, GuestRun, Prefix, Runtime, Tenant};
use recorded::{Holder, Record, Recorded};

/// The prefix of all names of this example in the store.
const PREFIX: &str = "example-recorded:";

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    if let Some(done) = bellwether::runtime::compiler_process() {
        return Ok(done); // this process has compiled a component for the service, within limits
    }
    let address = std::env::var("BELLWETHER_STORE").unwrap_or_else(|_| "memory:".to_owned());
    let store = StoreBuilder::new(&address).open().await?;
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["run", guest, args @ ..] => run(store, guest, args).await?,
        ["who", lock] => who(store, lock).await?,
        _ => bail!("usage: `run GUEST.wasm ARGS` or `who LOCK`"),
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a guest whose locks can be recorded.
async fn run(store: Arc<dyn Store>, guest: &str, args: &[&str]) -> anyhow::Result<()> {
    let runtime = runtime(store, &format!("process {}", std::process::id())).await?;
    let guest = tenant(&runtime)?.load(guest).await?;
    let run = GuestRun::default().args(args.iter().copied()).inherit_stdio();
    let end = tokio::select! {
        end = guest.run(run) => end.map(ExitStatus::code),
        // Dropping the run ends the guest, which releases its locks and deletes their records.
        _ = tokio::signal::ctrl_c() => Ok(130),
    };
    runtime.shutdown_within(Duration::ZERO).await;
    std::process::exit(end?.into());
}

/// Prints the holder of a lock.
async fn who(store: Arc<dyn Store>, lock: &str) -> anyhow::Result<()> {
    match record(store)?.holder(lock).await? {
        Some(Holder { who, why, since }) => println!("{who}, since {since} (Unix time), for {why}"),
        None => println!("nobody"),
    }
    Ok(())
}

/// Adds the tenant of the guests. They can use no other class, and can read the records.
fn tenant(runtime: &Runtime) -> anyhow::Result<Tenant> {
    let grant = Grant {
        locks: Names::All,
        lock_classes: Names::matching(["recorded"])?,
        caches: Names::matching([recorded::CACHE])?,
        ..Grant::none()
    };
    // The guests share the locks and the records with this program, so they have no prefix of their own.
    Ok(runtime.tenant("guests", GuestPolicy::default().grant(grant).shared_prefix(true))?)
}

/// Creates a runtime with the class, which records `holder` as the holder of its locks.
async fn runtime(store: Arc<dyn Store>, holder: &str) -> anyhow::Result<Runtime> {
    let recorded = Recorded::new(record(Arc::clone(&store))?, holder);
    let builder = Runtime::builder().store(StoreChoice::Opened(store)).prefix(PREFIX);
    Ok(builder.lock_class("recorded", Arc::new(recorded)).build().await?)
}

fn record(store: Arc<dyn Store>) -> anyhow::Result<Record> {
    Ok(Record::open(&Caches::new(store).with_prefix(Prefix::new(PREFIX)?))?)
}
