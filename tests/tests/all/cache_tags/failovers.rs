//! Tags during failovers: invalidated entries are never read again, and entries whose tags are lost are misses.

use bellwether::Error;
use bellwether::cache::Vacancy;
use bellwether::cache::contract::{self, Filling, WriteOptions};
use bellwether::names::{Prefix, entry_prefix, tag_key};
use bellwether_tests::{Sentinel, until};
use bytes::Bytes;

use super::*;
use crate::fixtures::value_on;

/// Opens a cache with its own connections. Its claims outlast the test.
async fn opened(url: &str, name: &str) -> Cache {
    let builder = StoreBuilder::new(url).connect_timeout(PATIENCE).response_timeout(Duration::from_secs(1));
    let caches = Caches::new(builder.open().await.unwrap());
    let herd = Herd { herd_timeout: LONG, extend_timeout: LONG };
    caches.cache(name).herd(herd).open().unwrap()
}

/// Repeats a call until the store is available, and returns the result.
async fn retry_until_available<T>(mut ask: impl AsyncFnMut() -> Result<T, Error>) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        match ask().await {
            Ok(answer) => return answer,
            Err(error) => assert!(matches!(error, Error::Unavailable(_)) && Instant::now() < end, "{error}"),
        }
        sleep(Duration::from_millis(10)).await;
    }
}

async fn read(cache: &Cache, key: &str) -> Option<u8> {
    retry_until_available(async || cache.get(key).await).await
}

async fn filled(vacancy: &Vacancy, tag: Option<&str>) -> bool {
    let (tags, fills) = (Vec::from_iter(tag.map(str::to_owned)), [(vacancy, Bytes::from_static(&[7]))]);
    let fill = async || contract::fill(&fills, WriteOptions { expire: Some(LONG), tags: &tags }).await.remove(0);
    retry_until_available(fill).await == Filling::Stored
}

fn key_of_tag(cache: &Cache, tag: &str) -> String {
    tag_key(&entry_prefix(&Prefix::default(), cache.name()).unwrap(), tag)
}

/// Waits until the replicas have the same value as their primary.
fn copied(key: &str, primary: &Server, replicas: &[&Server]) {
    until("the replicas to follow", || {
        let own = value_on(primary, key);
        Ok(replicas.iter().all(|replica| value_on(replica, key) == own).then_some(()))
    })
    .unwrap();
}

/// Invalidates one tag before a failover and another one after it.
async fn invalidated_entries_stay_invalid(
    url: &str,
    here: &Cache,
    [before, after, never]: &[String; 3],
    copied: impl Fn(&str),
    replace: impl FnOnce(),
) {
    here.with_tags([before]).unwrap().set("a", &1, Some(LONG)).await.unwrap();
    here.with_tags([after]).unwrap().set("b", &1, Some(LONG)).await.unwrap();
    let (named, found) = (vacancy(here, "c", &[before]).await, vacancy(here, "d", &[]).await);
    let (named_never, found_never) = (vacancy(here, "e", &[never]).await, vacancy(here, "f", &[]).await);
    assert!(here.invalidate_tag(before).await.unwrap());
    for tag in [before, after, never] {
        copied(&key_of_tag(here, tag));
    }
    for key in ["a", "b", "c", "d", "e", "f"] {
        copied(&here.entry_key(key).await.unwrap());
    }
    replace();

    let there = opened(url, here.name()).await;
    for cache in [here, &there] {
        assert!(!retry_until_available(async || cache.exists("a").await).await);
        let both = retry_until_available(async || cache.get_many::<u8, _>(["a", "b"]).await).await;
        assert_eq!(both, [None, Some(1)]);
        assert_eq!(read(cache, "a").await, None);
    }
    assert!(
        !filled(&named, None).await && !filled(&found, Some(before)).await,
        "values computed before the invalidation of their tag should be rejected"
    );
    assert!(
        filled(&named_never, None).await && filled(&found_never, Some(never)).await,
        "values whose tag was never invalidated should be stored"
    );
    // After a failed attempt, the process may invalidate the tag before the next attempt does.
    let has_failed = std::sync::atomic::AtomicBool::new(false);
    let invalidate =
        async || there.invalidate_tag(after).await.inspect_err(|_| has_failed.store(true, std::sync::atomic::Ordering::Relaxed));
    assert!(retry_until_available(invalidate).await || has_failed.into_inner());
    for cache in [here, &there] {
        let all = retry_until_available(async || cache.get_many::<u8, _>(["a", "b", "c", "d", "e", "f"]).await).await;
        assert_eq!(all, [None, None, None, None, Some(7), Some(7)]);
    }
    here.with_tags([before, after]).unwrap().set("a", &2, Some(LONG)).await.unwrap();
    assert_eq!(read(&there, "a").await, Some(2), "an entry written after the invalidation should be valid");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalidation_survives_a_failover_behind_sentinels() {
    let mut set = Sentinel::start_with_failovers().unwrap();
    let url = set.url();
    let tags = ["x", "y", "z"].map(str::to_owned);
    let failover: fn(&mut Sentinel) = |set| set.failover().unwrap();
    let death: fn(&mut Sentinel) = |set| set.kill_primary().unwrap();
    for (name, replace) in [("failover", failover), ("death", death)] {
        let here = opened(&url, name).await;
        let watched = std::cell::RefCell::new(&mut set);
        let copied = |key: &str| copied(key, watched.borrow().primary().unwrap(), &watched.borrow().replicas().unwrap());
        let replace = || replace(&mut watched.borrow_mut());
        invalidated_entries_stay_invalid(&url, &here, &tags, copied, replace).await;
    }
}

/// Returns three tags whose keys are on the same primary, but not on that of the entry `a`.
async fn tags_elsewhere(cluster: &Cluster, cache: &Cache) -> [String; 3] {
    let shard = |key: &str| cluster.shard_of(key).unwrap()[0];
    let own = shard(&cache.entry_key("a").await.unwrap());
    let mut other = None;
    let tags = (0..1_000).map(|n| format!("tag-{n}"));
    let elsewhere = tags.filter(|tag| {
        let shard = shard(&key_of_tag(cache, tag));
        shard != own && *other.get_or_insert(shard) == shard
    });
    elsewhere.take(3).collect::<Vec<_>>().try_into().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalidation_survives_a_failover_in_a_cluster() {
    let mut cluster = Cluster::start_with_failovers().unwrap();
    let url = cluster.url();
    let failover: fn(&mut Cluster, &str) = |cluster, key| cluster.failover(key).unwrap();
    let death: fn(&mut Cluster, &str) = |cluster, key| cluster.kill_primary_of(key).unwrap();
    for (name, replace) in [("failover", failover), ("death", death)] {
        for of_tags in [true, false] {
            let here = opened(&url, &format!("{name} {of_tags}")).await;
            let tags = tags_elsewhere(&cluster, &here).await;
            let gone = if of_tags { key_of_tag(&here, &tags[0]) } else { here.entry_key("a").await.unwrap() };
            let watched = std::cell::RefCell::new(&mut cluster);
            let copied = |key: &str| {
                let cluster = watched.borrow();
                copied(key, cluster.primary_of(key).unwrap(), &cluster.replicas_of(key).unwrap());
            };
            let replace = || replace(&mut watched.borrow_mut(), &gone);
            invalidated_entries_stay_invalid(&url, &here, &tags, copied, replace).await;
            cluster.revive().unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tag_lost_in_a_failover_invalidates_its_entries() {
    let cluster = Cluster::start().unwrap();
    let here = opened(&cluster.url(), "lost").await;
    let [lost, kept, _] = tags_elsewhere(&cluster, &here).await;
    here.with_tags([&kept]).unwrap().set("b", &1, Some(LONG)).await.unwrap();
    let (of_lost, of_kept) = (key_of_tag(&here, &lost), key_of_tag(&here, &kept));
    let (primary, replicas) = (cluster.primary_of(&of_lost).unwrap(), cluster.replicas_of(&of_lost).unwrap());
    copied(&of_kept, primary, &replicas);

    replicas[0].cut_off().unwrap();
    here.with_tags([&lost]).unwrap().set("a", &1, Some(LONG)).await.unwrap();
    let named = vacancy(&here, "c", &[&lost]).await;
    // The replica has this tag, but misses that it was invalidated and used again.
    assert!(here.invalidate_tag(&kept).await.unwrap());
    here.with_tags([&kept]).unwrap().set("d", &1, Some(LONG)).await.unwrap();
    assert_eq!(here.get_many::<u8, _>(["a", "d"]).await.unwrap(), [Some(1); 2]);
    cluster.take_over(&of_lost, replicas[0]).unwrap();
    assert_eq!(value_on(replicas[0], &of_lost), None, "the failover did not lose the tag");

    let there = opened(&cluster.url(), "lost").await;
    for cache in [&here, &there] {
        assert_eq!(read(cache, "a").await, None);
        assert_eq!(read(cache, "d").await, None);
    }
    assert!(!filled(&named, None).await, "a value should be rejected, because its lost tag may have been invalidated");
    for (key, tag) in [("a", &lost), ("d", &kept)] {
        here.with_tags([tag]).unwrap().set(key, &2, Some(LONG)).await.unwrap();
        assert_eq!(read(&there, key).await, Some(2));
    }
}
