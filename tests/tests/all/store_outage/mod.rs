//! Redis stores during and after outages: one call pays for an outage, and not all.

use std::sync::Arc;
use std::time::Duration;

use bellwether::Error;
use bellwether::error::UnavailableReason;
use bellwether::store::{Attempt, Entry, Release, ReleaseOutcome, Store, StoreBuilder, Token};
use bellwether_tests::wait::{BEFORE_TIMEOUTS, PATIENCE};
use bellwether_tests::{Cluster, Proxy, Sentinel, Server, ServerOptions, until};
use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep};

mod dead_servers;
mod dropped_connections;
mod late_servers;
mod runtimes;
mod slow_links;
mod temporary_states;

use crate::attempts::Attempts;
use crate::entry_calls::EntryCalls as _;
use crate::fixtures::{lock, ms, outage, recovers};
use crate::stepped_clock::{timed, timed_slowly};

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

/// Makes many calls, which all have to fail at their first poll. So none has waited for a connection, a reply or a timer.
fn all_fail_at_once(store: &dyn Store, key: &str) {
    fn at_once<T>(call: impl Future<Output = T>) -> T {
        tokio::task::unconstrained(call).now_or_never().expect("a call waits for a server that is known to be down")
    }
    for _ in 0..50 {
        outage(at_once(store.get(key)));
        outage(at_once(store.set(&[entry(key)], None)));
        outage(at_once(store.delete(&[key.to_owned()])));
        outage(at_once(store.get_whole(&[key.to_owned()])));
    }
}

/// Waits until entries can be read again, and returns how long that took.
async fn wait_until_available(store: &dyn Store, key: &str) -> Duration {
    recovers(store, key, BEFORE_TIMEOUTS).await
}
