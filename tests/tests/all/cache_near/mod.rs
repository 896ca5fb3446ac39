//! Near caches: when a copy in the process saves a request, and how old it can be.

use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{Cache, CacheSettings, Caches, EnvelopeChoice, Found, NearLimits, StageChoice};
use bellwether::names::Prefix;
use bellwether::store::{Store, StoreBuilder};
use bellwether_tests::wait::{BEFORE_TIMEOUTS, PATIENCE, with_limit};
use bellwether_tests::{Cluster, Sentinel, Server, ServerOptions};
use tokio::time::{Instant, sleep};

mod changes;
mod dropped_connections;
mod failovers;
mod outages;
mod runtimes;

/// The maximum age of copies in all tests but those of the age itself.
const OLD: Duration = Duration::from_mins(10);

async fn cache(url: &str, near: bool, age: Duration) -> Cache {
    opened(url, age, CacheSettings::default().near(near)).await
}

async fn opened(url: &str, age: Duration, settings: CacheSettings) -> Cache {
    cached(StoreBuilder::new(url).open().await.unwrap(), age, settings)
}

fn cached(store: Arc<dyn Store>, age: Duration, settings: CacheSettings) -> Cache {
    let limits = NearLimits { age, ..NearLimits::default() };
    Caches::new(store).with_near_limits(limits).cache("near").settings(settings).open().unwrap()
}

/// A cache with copies, and one without in another process.
async fn near_and_plain(url: &str) -> (Cache, Cache) {
    (cache(url, true, OLD).await, cache(url, false, OLD).await)
}

async fn read(cache: &Cache, key: &str) -> Option<u32> {
    cache.get(key).await.unwrap()
}

/// Waits until the cache returns this value.
async fn wait_for_value(cache: &Cache, key: &str, value: Option<u32>) {
    let end = Instant::now() + PATIENCE;
    loop {
        let read = cache.get::<u32>(key).await;
        if matches!(&read, Ok(read) if *read == value) {
            return;
        }
        assert!(Instant::now() < end, "{key} is still {read:?} and not {value:?}");
        sleep(Duration::from_millis(1)).await;
    }
}

/// Returns how many GET commands the servers have received.
fn gets(servers: &[&Server]) -> u64 {
    let count = |server: &&Server| {
        let info: String = server.command(&["INFO", "commandstats"]).unwrap();
        let line = info.lines().find_map(|line| line.strip_prefix("cmdstat_get:calls=")).map(str::to_owned);
        line.map_or(0, |line| line.split(',').next().unwrap().parse().unwrap())
    };
    servers.iter().map(count).sum()
}

/// Waits until the cache reads the entry without a request.
async fn wait_for_copy(cache: &Cache, key: &str, servers: &[&Server]) {
    let end = Instant::now() + BEFORE_TIMEOUTS;
    loop {
        read(cache, key).await.unwrap();
        let before = gets(servers);
        read(cache, key).await.unwrap();
        if gets(servers) == before {
            return;
        }
        assert!(Instant::now() < end, "the near cache keeps no copy of {key}");
        sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until the cache sends a request to read the entry.
async fn wait_for_request(cache: &Cache, key: &str, server: &Server) {
    let end = Instant::now() + PATIENCE;
    let before = gets(&[server]);
    while gets(&[server]) == before {
        assert!(Instant::now() < end, "{key} is still read from a copy");
        read(cache, key).await.unwrap();
        sleep(Duration::from_millis(5)).await;
    }
}
