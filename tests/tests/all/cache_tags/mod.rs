//! Tags on real servers: how many requests they cost, and which entries an invalidation removes.

mod clearing;
mod costs;
mod failovers;
mod many;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether::cache::{Cache, CacheSettings, Caches, Found, Herd};
use bellwether::store::{DiscardRequest, StoreBuilder};
use bellwether_tests::commands::Counting;
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Server};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::shared_servers::CLUSTER;

/// Longer than any test.
const LONG: Duration = Duration::from_hours(1);

async fn caches(url: &str) -> Caches {
    Caches::new(StoreBuilder::new(url).response_timeout(Duration::from_secs(20)).open().await.unwrap())
}

async fn vacancy(cache: &Cache, key: &str, tags: &[&str]) -> bellwether::cache::Vacancy {
    match cache.with_tags(tags).unwrap().lookup::<u8>(key, Duration::ZERO).await.unwrap() {
        Found::Vacant(vacancy) => vacancy,
        other => panic!("{other:?} instead of a vacancy"),
    }
}

async fn cache(url: &str, settings: CacheSettings) -> Cache {
    caches(url).await.cache("pages").settings(settings).open().unwrap()
}

async fn plain(url: &str) -> Cache {
    cache(url, CacheSettings::default()).await
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("key-{n}")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalidation_removes_entries_on_all_nodes_of_a_cluster() {
    let open = async || caches(&CLUSTER.url()).await.cache("tags on all nodes").open().unwrap();
    let (here, there) = (open().await, open().await);
    let keys = keys(60);
    let tags: Vec<_> = (0..8).map(|n| format!("tag-{n}")).collect();
    let tagged = here.with_tags(&tags).unwrap();
    for tag in &tags {
        tagged.set_many(keys.iter().map(|key| (key, 1)), None).await.unwrap();
        assert_eq!(there.get_many::<u8, _>(&keys).await.unwrap(), vec![Some(1); 60]);
        assert!(there.invalidate_tag(tag).await.unwrap());
        assert!(!there.invalidate_tag(tag).await.unwrap());
        assert_eq!(here.get_many::<u8, _>(&keys).await.unwrap(), vec![None; 60]);
    }
    tagged.set_many(keys.iter().map(|key| (key, 1)), None).await.unwrap();
    assert_eq!(there.stats(u64::MAX).await.unwrap().entries, 60);
    assert_eq!(there.clear().await.unwrap(), 60);
    for tag in &tags {
        assert!(!there.invalidate_tag(tag).await.unwrap());
    }
}

/// A writer updates a database row and then invalidates it in the cache, while readers use the cache. A read that begins after an
/// invalidation must not return an older row.
async fn no_read_returns_a_row_older_than_the_last_invalidation(url: &str, herd: bool, known: bool) {
    const CACHE: &str = "invalidated rows";
    let herd = herd.then_some(Herd { herd_timeout: Duration::from_secs(20), extend_timeout: Duration::from_secs(20) });
    let settings = CacheSettings::default().herd(herd).expire(herd.map(|_| Duration::from_millis(15)));
    let (row, invalidated) = (&AtomicU64::new(1), &AtomicU64::new(1));
    let (filled, begun) = (&AtomicU64::new(0), Instant::now());
    // A busy machine gets more time for enough values and rows.
    let goes_on = &|| {
        let (filled, written) = (filled.load(Ordering::SeqCst), invalidated.load(Ordering::SeqCst));
        assert!(begun.elapsed() < PATIENCE, "{filled} were stored, {written} written");
        begun.elapsed() < Duration::from_millis(1_500) || filled <= 10 || written <= 10
    };
    let readers = (0..4_u64).map(|number| {
        let settings = settings.clone();
        async move {
            let cache = caches(url).await.cache(CACHE).settings(settings).open().unwrap();
            let tagged = if known { cache.with_tags(["row", "table"]).unwrap() } else { cache };
            while goes_on() {
                let least = invalidated.load(Ordering::SeqCst);
                let value = match tagged.lookup::<u64>("row", Duration::from_millis(50)).await.unwrap() {
                    Found::Hit(value) => value,
                    Found::Vacant(vacancy) => {
                        let read = row.load(Ordering::SeqCst);
                        // Some computations take longer than an invalidation.
                        sleep(Duration::from_millis(read % 4)).await;
                        let tags: &[&str] = if known { &[] } else { &["row", "table"] };
                        filled.fetch_add(vacancy.fill_tagged(&read, None, tags).await.unwrap().into(), Ordering::SeqCst);
                        read
                    }
                    _ => continue,
                };
                assert!(
                    value >= least,
                    "reader {number} got row {value}, but the cache was invalidated after row {least} was written"
                );
                if let Some(value) = tagged.get::<u64>("row").await.unwrap() {
                    assert!(
                        value >= least,
                        "reader {number} got row {value}, but the cache was invalidated after row {least} was written"
                    );
                }
            }
        }
    });
    let writer = async {
        let cache = caches(url).await.cache(CACHE).open().unwrap();
        let mut written = 1;
        while goes_on() {
            written += 1;
            row.store(written, Ordering::SeqCst);
            cache.invalidate_tag(if written % 2 == 0 { "row" } else { "table" }).await.unwrap();
            invalidated.store(written, Ordering::SeqCst);
            sleep(Duration::from_millis(written % 7)).await;
        }
    };
    tokio::join!(join_all(readers), writer);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn value_computed_from_old_data_does_not_survive_an_invalidation() {
    let server = Server::start().unwrap();
    for (herd, known) in [(false, true), (false, false), (true, true), (true, false)] {
        server.command::<()>(&["FLUSHALL"]).unwrap();
        no_read_returns_a_row_older_than_the_last_invalidation(&server.url(), herd, known).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn value_computed_from_old_data_does_not_survive_an_invalidation_on_a_cluster() {
    for known in [true, false] {
        no_read_returns_a_row_older_than_the_last_invalidation(&CLUSTER.url(), true, known).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tagged_entry_is_not_kept_in_the_near_cache() {
    let server = Server::start().unwrap();
    let near = cache(&server.url(), CacheSettings::default().near(true)).await;
    let there = plain(&server.url()).await;
    there.set("plain", &1, None).await.unwrap();
    let mut counting = Counting::on(&server).unwrap();
    let mut gets = async |key: &'static str| {
        counting.restart().unwrap();
        assert_eq!(near.get::<u8>(key).await.unwrap(), Some(1));
        counting.so_far().unwrap().of("get")
    };
    let end = Instant::now() + PATIENCE;
    while gets("plain").await > 0 {
        assert!(Instant::now() < end, "the near cache keeps no copies");
        sleep(Duration::from_millis(5)).await;
    }
    for _ in 0..10 {
        there.with_tags(["x"]).unwrap().set("tagged", &1, None).await.unwrap();
        for _ in 0..3 {
            assert_eq!(gets("tagged").await, 2);
        }
        there.invalidate_tag("x").await.unwrap();
        assert_eq!(near.get::<u8>("tagged").await.unwrap(), None, "an invalidated entry is read");
    }
}

#[tokio::test]
async fn conditional_discard_keeps_an_entry_whose_tag_is_current() {
    let server = Server::start().unwrap();
    let (store, cache) = (StoreBuilder::new(server.url()).open().await.unwrap(), plain(&server.url()).await);
    cache.with_tags(["x"]).unwrap().set("a", &1, None).await.unwrap();
    let (key, tag) = ("cache:pages:a", "cache:pages:{}tag:x");
    let seen = store.get(key).await.unwrap().unwrap();
    for stays in [true, false] {
        let unless_current = Some((tag, bellwether::envelope::tags(&seen)[0].generation));
        store.discard(DiscardRequest { key, seen: &seen, unless_current }).await.unwrap();
        assert_eq!(store.get(key).await.unwrap().is_some(), stays);
        cache.invalidate_tag("x").await.unwrap();
    }
}
