//! Scans over all keys of a server do not block other clients, and miss no key during failovers and slot moves.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bellwether::Caches;
use bellwether::error::Error;
use bellwether::glob::Glob;
use bellwether::store::browse::{Browse, ScannedEntry};
use bellwether::store::{Entry, Store, StoreBuilder};
use bellwether_tests::commands::Counting;
use bellwether_tests::{Cluster, Proxy, Sentinel, Server, ServerOptions, until};

use crate::entry_calls::EntryCalls as _;

mod failovers;
mod slot_moves;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sweep_does_not_block_other_clients() {
    sweep_beside_another_client(10_000).await;
}

async fn sweep_beside_another_client(entries: usize) {
    let server = tokio::task::spawn_blocking(Server::start).await.unwrap().unwrap();
    let caches = Caches::new(StoreBuilder::new(server.url()).open().await.unwrap());
    let (swept, kept) = (caches.cache("swept").open().unwrap(), caches.cache("kept").open().unwrap());
    for batch in 0..entries / 5_000 {
        swept.set_many((0..5_000).map(|n| (format!("{batch}/{n}"), n)), None).await.unwrap();
    }
    kept.set("a", &1, None).await.unwrap();
    let mut counting = Counting::on(&server).unwrap();

    let over = Arc::new(AtomicBool::new(false));
    let mut connection = server.connection().unwrap();
    let other = std::thread::spawn({
        let over = Arc::clone(&over);
        move || {
            let mut times = Vec::new();
            while !over.load(Ordering::Relaxed) {
                let began = Instant::now();
                let _: Vec<u8> = redis::cmd("GET").arg("cache:kept:a").query(&mut connection).unwrap();
                times.push(began.elapsed());
            }
            times.sort();
            times
        }
    });
    let began = Instant::now();
    let deleted = swept.delete_pattern("*").await.unwrap();
    let took = began.elapsed();
    over.store(true, Ordering::Relaxed);
    let times = other.join().unwrap();
    let p99 = times[times.len() * 99 / 100];
    println!("{deleted} deleted in {took:?}; meanwhile {} answers to another client, p99 {p99:?}", times.len());

    assert_eq!(deleted, entries as u64);
    assert_eq!(kept.get::<u8>("a").await.unwrap(), Some(1));
    // The other client gets at least one reply between any two batches of the sweep.
    assert!(times.len() > entries / 500, "{} answers", times.len());
    // No command is long, because each has little to do. The server's slow log would also count the time in which it did not run.
    let commands = counting.so_far().unwrap();
    assert_eq!(commands.of("keys"), 0, "{commands}");
    assert!(commands.of("scan") >= deleted / 1_000 && commands.of("evalsha") >= deleted, "{commands}");
}

/// Opens a store with a response timeout that is long enough for a failover.
async fn store_with_long_timeout(url: &str) -> Arc<dyn Store> {
    StoreBuilder::new(url).response_timeout(Duration::from_secs(20)).open().await.unwrap()
}

async fn write_keys(store: &dyn Store, keys: impl Iterator<Item = String>) {
    let entries: Vec<_> = keys.map(|key| Entry { key, bytes: "value".into() }).collect();
    store.set(&entries, None).await.unwrap();
}

/// Scans all keys that begin with `sweep:`, and returns how often each one appeared. Calls `meanwhile` for each key.
async fn scan(store: &dyn Store, meanwhile: impl Fn(&str) + Send + Sync) -> Result<HashMap<String, u32>, Error> {
    let chosen = |rest: &str| {
        meanwhile(rest);
        true
    };
    let browse = Browse { prefix: "sweep:", hint: &Glob::any(), chosen: &chosen, closely: u64::MAX };
    let mut scanned = HashMap::new();
    let mut collect = |batch: Vec<ScannedEntry>| {
        for seen in batch {
            *scanned.entry(seen.key).or_default() += 1;
        }
        ControlFlow::Continue(())
    };
    store.browse(browse, &mut collect).await?;
    Ok(scanned)
}

mod floods {
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn sweep_of_a_hundred_thousand_entries_does_not_block_other_clients() {
        super::sweep_beside_another_client(100_000).await;
    }
}
