//! `lock-*`: the cost of locks, compared with raw commands that have no fences, notifications or cleanup after errors, and with
//! other libraries.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether::lock::{LockHandle, LockOptions, Locks};
use bellwether::store::StoreBuilder;
use bellwether_tests::Server;

use crate::counted;
use crate::report::Report;

mod commands;
mod concurrent;
mod contender;
mod handoff;
mod local;
mod lock_workers;
mod peers;
mod quorum;
mod raw;
mod renewal;
mod replicated;
mod uncontended;
pub(crate) mod worker;
pub(crate) mod writers;

/// The lease of every measured lock. It is the default of ours.
const LEASE: Duration = Duration::from_secs(30);

/// The number of consecutive cycles of one lock before the next lock has its turn. The kernel runs two processes that wake each
/// other on one or on two processors, with round trips of 35 µs or 110 µs. With long turns, that could differ between the
/// compared locks.
const TURN: usize = 10;

/// Measures the selected `lock-*` cases without competition for a lock. Call it on a single-threaded runtime,
/// like those of the processes in hand-off cases. Otherwise, most of the measured time is that of threads waking each other.
pub(crate) async fn run_alone(server: &Server, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    counted::native(&["lock-acquire-release"], report).await?;
    uncontended::run(server, rounds, report)?;
    concurrent::run(server, rounds, report).await?;
    replicated::run(rounds, report).await?;
    quorum::run(report).await
}

/// Measures the other selected `lock-*` cases.
pub(crate) async fn run(server: &Server, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    handoff::run(server, rounds, report).await?;
    local::run(server, rounds, report).await?;
    renewal::run(server, report).await?;
    commands::run(server, report).await
}

/// Opens locks with their own connections.
async fn locks(url: &str) -> anyhow::Result<Locks> {
    Ok(Locks::new(StoreBuilder::new(url).open().await?))
}

/// The options of measured locks, which are the defaults.
fn options() -> LockOptions {
    LockOptions { lease: Some(LEASE), ..LockOptions::default() }
}

/// Acquires and releases a lock.
async fn cycle(lock: &LockHandle) -> anyhow::Result<()> {
    Ok(lock.acquire().await?.release().await?)
}

/// A name that was never locked, as that of an order.
fn new_name(hash_tag: &str) -> String {
    static NEXT: AtomicU64 = AtomicU64::new(1_000_000);
    format!("{hash_tag}order-{}", NEXT.fetch_add(1, Ordering::Relaxed))
}
