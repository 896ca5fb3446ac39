//! Locks and caches in a slot of a cluster that is half moved. All keys have the hash tag [`TAG`].

use std::sync::Arc;
use std::time::Duration;

use bellwether::clock::Millis;
use bellwether::lock::Locks;
use bellwether::names::{LockKeys, LockMode, Prefix};
use bellwether::store::{Attempt, LeaseStatus, Release, ReleaseOutcome, Renewal, Store, StoreBuilder, Token};
use bellwether_tests::cluster::Move;
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, until};

use crate::attempts::{Attempts, acquire_request};
use crate::fixtures::token;

mod caches;
mod continuous;
mod guards;
mod interruptions;
mod split_keys;

const TAG: &str = "{moved}";
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);

/// A fence of the year 2223, so that the clocks of both nodes are behind it.
const AHEAD: u64 = 8_000_000_000_000_000;

fn cluster() -> Cluster {
    Cluster::start_without_replicas().unwrap()
}

/// Opens a store with its own connections, like another process.
async fn open(cluster: &Cluster) -> Arc<dyn Store> {
    open_within(cluster, 20 * SECOND).await
}

async fn open_within(cluster: &Cluster, response_timeout: Duration) -> Arc<dyn Store> {
    StoreBuilder::new(cluster.url()).connect_timeout(20 * SECOND).response_timeout(response_timeout).open().await.unwrap()
}

fn prefix() -> Prefix {
    Prefix::new(&format!("{TAG}:")).unwrap()
}

fn locks(store: Arc<dyn Store>) -> Locks {
    Locks::new(store).with_prefix(prefix())
}

fn keys(name: &str) -> LockKeys {
    LockKeys::new(&prefix(), name).unwrap()
}

fn minutes(count: u32) -> Millis {
    Millis::new("lease", count * MINUTE).unwrap()
}

/// Gives a lock the last fence [`AHEAD`], before its slot moves.
fn set_fence_ahead(cluster: &Cluster, lock: &LockKeys) {
    cluster.primary_of(TAG).unwrap().command::<()>(&["SET", lock.fence(), &AHEAD.to_string(), "PX", "300000"]).unwrap();
}

/// Acquires a lock that has to be free, and returns the fence.
async fn take(store: &Arc<dyn Store>, lock: &LockKeys, token: &Token) -> u64 {
    match store.acquire(lock, token, Some(minutes(2))).await {
        Ok(Attempt::Acquired { fence }) => fence,
        other => panic!("{}: {other:?}", lock.name()),
    }
}

async fn release(store: &Arc<dyn Store>, lock: &LockKeys, token: &Token) -> ReleaseOutcome {
    store.release(lock, Release::of(token)).await.unwrap()
}

fn time_to_live(moving: &Move<'_>, key: &str) -> i64 {
    moving.command(&["PTTL", key]).unwrap()
}
