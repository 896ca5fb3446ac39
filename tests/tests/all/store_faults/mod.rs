//! Redis stores whose servers fail: each call ends in time with a result or a typed error, and the next one works as soon as
//! possible.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bellwether::Error;
use bellwether::cache::{Caches, Found, Herd};
use bellwether::clock::Wait;
use bellwether::error::{Invalid, Limit, Unavailable, UnavailableReason};
use bellwether::glob::Glob;
use bellwether::lock::Locks;
use bellwether::names::{LockKeys, LockMode, Prefix};
use bellwether::store::{
    Attempt, Entry, LeaseStatus, Notification, Release, ReleaseOutcome, Renewal, Store, StoreBuilder, Token,
};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Sentinel, Server, ServerOptions};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

mod all_operations;
mod failovers;
mod outages;
mod outdated_sentinel;
mod refusals;

use crate::attempts::{Attempts, next_but_calls};
use crate::fixtures::{lock, ms, outage, recovers, token};

const LIMIT: Duration = Duration::from_secs(1);

/// Extra time for a call on a busy machine.
const SLACK: Duration = Duration::from_millis(1500);

fn builder(url: &str) -> StoreBuilder {
    StoreBuilder::new(url).connect_timeout(LIMIT).response_timeout(LIMIT)
}

async fn open(url: &str) -> Arc<dyn Store> {
    builder(url).open().await.unwrap()
}

/// For a test in which no request should run out of time.
async fn open_patiently(url: &str) -> Arc<dyn Store> {
    StoreBuilder::new(url).connect_timeout(PATIENCE).response_timeout(PATIENCE).open().await.unwrap()
}

async fn refused(url: &str) -> Unavailable {
    refused_within(url, LIMIT).await
}

async fn refused_within(url: &str, connect_timeout: Duration) -> Unavailable {
    let begin = Instant::now();
    let error = builder(url).connect_timeout(connect_timeout).open().await.unwrap_err();
    assert!(begin.elapsed() < connect_timeout + SLACK, "opening took {:?}", begin.elapsed());
    match error {
        Error::Unavailable(why) => why,
        other => panic!("{other}"),
    }
}

fn entry(key: &str, size: usize) -> Entry {
    Entry { key: key.into(), bytes: vec![b'x'; size].into() }
}

fn acquired(attempt: &Attempt) -> bool {
    matches!(attempt, Attempt::Acquired { .. })
}
