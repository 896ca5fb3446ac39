//! The client process: it acquires locks, writes to the register while it holds them, releases them, reads cached
//! values, counts, and records what happens.
//!
//! Events go to standard output, one line of JSON each. A line on standard input ends the workers and begins the calm
//! phase. The process exits when its standard input ends.

use std::io::Read;
use std::time::Duration;

use anyhow::Result;
use bellwether::cache::Caches;
use bellwether::lock::Locks;
use bellwether::store::StoreBuilder;
use clap::Args;
use tokio::sync::watch;

use crate::history::Record;
use crate::lock_kind::LockKind;
use crate::stalls;

pub(crate) mod any_lock;
mod behavior;
mod counter;
mod event_log;
mod hand_offs;
mod hold;
mod reader;
mod worker;

pub(crate) use any_lock::is_held;
use event_log::{EventLog, record};
pub(crate) use hand_offs::POLL_COUNT_DELAY;
use worker::Worker;

/// Time limit for a connection, and for an operation.
pub(crate) const STORE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long releases in the background may take at the end.
const BACKGROUND_RELEASE_LIMIT: Duration = Duration::from_secs(8);

/// How many tasks of a client use each kind of lock.
pub(crate) const WORKERS: usize = 2;

/// Command-line options of a client process.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    /// URL of the store.
    #[arg(long)]
    pub(crate) store: String,
    /// Port of the register.
    #[arg(long)]
    pub(crate) register: u16,
    /// Number of this process.
    #[arg(long)]
    pub(crate) process: u32,
    /// Seed of all random choices.
    #[arg(long)]
    pub(crate) seed: u64,
    /// Kinds of locks to use.
    #[arg(long)]
    pub(crate) kind: Vec<LockKind>,
    /// Starts to work on a lock that is handed on, before the store has confirmed it.
    #[arg(long)]
    pub(crate) trust_grants: bool,
}

/// Uses locks and caches until standard input ends.
pub(crate) async fn run(options: &Options) -> Result<()> {
    let (Input { mut stop, mut exit }, process) = (watch_input(), options.process);
    hand_offs::start_recording()?;
    stalls::watch_this_process(move |stall| record([Record::Stall(process, stall)]));
    let store = loop {
        // The process may start during a fault.
        match StoreBuilder::new(&options.store).connect_timeout(STORE_TIMEOUT).response_timeout(STORE_TIMEOUT).open().await {
            Ok(store) => break store,
            Err(_) if *stop.borrow() => return Ok(()),
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    };
    let open_locks = || Locks::new(store.clone()).with_full_lease(!options.trust_grants);
    let locks = open_locks();
    let calm_locks: Vec<_> = options.kind.iter().map(|kind| (*kind, open_locks())).collect();
    let log = EventLog::new(options.process);
    let mut tasks = tokio::task::JoinSet::new();
    let caches = Caches::new(store);
    tasks.spawn(counter::run(caches.clone(), locks.clone(), fastrand::Rng::with_seed(options.seed), stop.clone()));
    tasks.spawn(reader::run(caches, process, fastrand::Rng::with_seed(!options.seed), stop.clone()));
    for (number, kind) in options.kind.iter().flat_map(|kind| (0..WORKERS).map(move |_| *kind)).enumerate() {
        let seed = options.seed.wrapping_mul(1_000_003).wrapping_add(u64::try_from(number)?);
        let worker = Worker::new(kind, &locks, log.clone(), options.register, fastrand::Rng::with_seed(seed)).await?;
        tasks.spawn(worker.run(stop.clone()));
    }
    let work = async {
        while let Some(ended) = tasks.join_next().await {
            ended??;
        }
        anyhow::Ok(())
    };
    // The workers take seconds to finish their last attempts, so the calm phase does not wait for them.
    let calm_phase = async {
        stop.wait_for(|stop| *stop).await?;
        let mut turns = hand_offs::take_turns(&calm_locks, fastrand::Rng::with_seed(options.seed))?;
        exit.wait_for(|exit| *exit).await?;
        turns.shutdown().await;
        Ok(())
    };
    tokio::try_join!(work, calm_phase)?;
    let released = async {
        for locks in calm_locks.iter().map(|(_, locks)| locks).chain([&locks]) {
            locks.wait_idle().await;
        }
    };
    tokio::time::timeout(BACKGROUND_RELEASE_LIMIT, released).await?;
    Ok(())
}

/// What the harness has asked for.
struct Input {
    /// Becomes true with the first line of standard input, or with its end.
    stop: watch::Receiver<bool>,
    /// Becomes true when standard input ends: the harness closed it, or is gone.
    exit: watch::Receiver<bool>,
}

fn watch_input() -> Input {
    let ((stop_sender, stop), (exit_sender, exit)) = (watch::channel(false), watch::channel(false));
    // Reading standard input blocks. A thread of its own does not keep the runtime from shutting down.
    std::thread::spawn(move || {
        let _ = std::io::stdin().read_line(&mut String::new());
        stop_sender.send_replace(true);
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        exit_sender.send_replace(true);
    });
    Input { stop, exit }
}
