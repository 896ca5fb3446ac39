//! Redis stores during and after outages: one call pays for an outage, and not all.

use std::sync::Arc;
use std::time::Duration;

use bellwether::Error;
use bellwether::clock::Millis;
use bellwether::error::{Unavailable, UnavailableReason};
use bellwether::names::{LockKeys, Prefix};
use bellwether::store::{Attempt, Entry, Release, ReleaseOutcome, Store, StoreBuilder, Token};
use bellwether_tests::{Cluster, Proxy, Sentinel, Server, ServerOptions, until};
use tokio::time::{Instant, sleep};

mod dead_servers;
mod dropped_connections;
mod late_servers;
mod runtimes;
mod slow_links;
mod temporary_states;

use crate::attempts::Attempts;

/// The response timeout.
const LIMIT: Duration = Duration::from_secs(1);

/// Extra time for a call on a busy machine.
const SLACK: Duration = Duration::from_secs(1);

/// How soon the store must notice that a server is available again.
const BACK: Duration = Duration::from_millis(1500);

fn builder(url: &str) -> StoreBuilder {
    StoreBuilder::new(url).connect_timeout(LIMIT).response_timeout(LIMIT)
}

async fn open(url: &str) -> Arc<dyn Store> {
    builder(url).open().await.unwrap()
}

fn entry(key: &str) -> Entry {
    Entry { key: key.into(), bytes: vec![b'x'; 10].into() }
}

fn ms(millis: u64) -> Millis {
    Millis::new("time", Duration::from_millis(millis)).unwrap()
}

fn lock(name: &str) -> LockKeys {
    LockKeys::new(&Prefix::default(), name).unwrap()
}

fn outage<T: std::fmt::Debug>(outcome: Result<T, Error>) -> UnavailableReason {
    match outcome {
        Err(Error::Unavailable(Unavailable { why, .. })) => why,
        other => panic!("{other:?} instead of an unavailable store"),
    }
}

/// Makes many failing calls, one after the other, and returns how long they took together.
async fn all_fail(store: &dyn Store, key: &str) -> Duration {
    let begun = Instant::now();
    for _ in 0..50 {
        outage(store.get(key).await);
        outage(store.set(&entry(key), None).await);
        outage(store.delete(&[key.to_owned()]).await);
        outage(store.get_many(&[key.to_owned()]).await);
    }
    begun.elapsed()
}

/// Waits until entries can be read again, and returns how long that took.
async fn wait_until_available(store: &dyn Store, key: &str) -> Duration {
    let begun = Instant::now();
    while let Err(error) = store.get(key).await {
        assert!(matches!(error, Error::Unavailable(_)), "{error}");
        assert!(begun.elapsed() < 10 * BACK, "still: {error}");
        sleep(Duration::from_millis(10)).await;
    }
    begun.elapsed()
}
