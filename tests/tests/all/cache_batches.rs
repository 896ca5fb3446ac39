//! Many missing entries are computed in one batch, each once among all processes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use bellwether::cache::{CacheLimits, CacheSettings, Found, Herd, Ttl, Vacancy};
use bellwether::names::Prefix;
use bellwether::store::StoreBuilder;
use bellwether::{Cache, Caches};
use bellwether_tests::commands::Counting;
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Server};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::shared_servers::CLUSTER;

const TENANTS: [&str; 2] = ["overlap-one:", "overlap-other:"];
const KEYS: usize = 60;

/// Caches with connections of their own, like those of another process.
async fn process(url: &str) -> Result<Caches> {
    Ok(Caches::new(StoreBuilder::new(url).open().await?))
}

/// Counts how often each value is computed.
#[derive(Clone, Default)]
struct Source(Arc<Mutex<BTreeMap<String, u32>>>);

impl Source {
    async fn load(&self, tenant: &str, keys: Vec<String>) -> Vec<String> {
        let values: Vec<_> = keys.iter().map(|key| format!("{tenant}{key}")).collect();
        for value in &values {
            *self.0.lock().unwrap().entry(value.clone()).or_default() += 1;
        }
        sleep(Duration::from_millis(2)).await;
        values
    }

    /// Gets the entries in one batch, or every fourth caller one by one.
    async fn get(self, cache: Cache, tenant: &str, caller: usize, keys: Vec<String>) -> Result<()> {
        let mut values = Vec::new();
        if caller % 4 == 3 {
            for key in &keys {
                values
                    .push(cache.get_or_insert_with(key, || async { self.load(tenant, vec![key.clone()]).await.concat() }).await?);
            }
        } else {
            values = cache.get_or_insert_many_with(keys.clone(), |missing| self.load(tenant, missing)).await?;
        }
        assert_eq!(values, keys.iter().map(|key| format!("{tenant}{key}")).collect::<Vec<_>>());
        Ok(())
    }
}

async fn overlap(url: &str) -> Result<()> {
    let processes = [process(url).await?, process(url).await?, process(url).await?];
    for round in 0..30 {
        let (source, mut callers) = (Source::default(), JoinSet::new());
        for (caller, caches) in processes.iter().cycle().take(12).enumerate() {
            // Each caller has another order, and some have keys twice.
            let keys: Vec<_> = (0..40).map(|n| format!("{round}-{}", (caller * 17 + n * (caller + round + 1)) % KEYS)).collect();
            for tenant in TENANTS {
                let cache = caches.with_prefix(Prefix::new(tenant)?).cache("pages").open()?;
                callers.spawn(source.clone().get(cache, tenant, caller, keys.clone()));
            }
        }
        timeout(PATIENCE, callers.join_all()).await?.into_iter().collect::<Result<()>>()?;
        let computed = source.0.lock().unwrap();
        assert!(computed.values().all(|times| *times == 1), "{computed:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_overlap_compute_each_entry_once_on_a_server() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    overlap(&server.url()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_overlap_compute_each_entry_once_on_a_cluster() -> Result<()> {
    overlap(&CLUSTER.url()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_stores_the_other_entries_beside_a_key_of_another_program() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let (cache, source) = (process(&server.url()).await?.cache("pages").open()?, Source::default());
    server.command::<u32>(&["RPUSH", &cache.entry_key("b").await?, "item"])?;
    for _ in 0..2 {
        source.clone().get(cache.clone(), "", 0, ["a", "b", "c"].map(String::from).into()).await?;
    }
    assert_eq!(source.0.lock().unwrap().values().copied().collect::<Vec<_>>(), [1, 2, 1]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_keeps_its_claims_beyond_their_lease_and_respects_a_delete() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let herd = Herd { herd_timeout: PATIENCE, extend_timeout: Duration::from_secs(2) };
    let cache = process(&server.url()).await?.cache("pages").herd(herd).open()?;
    let found = cache.lookup_many::<u8, _>(["a", "b", "c"], PATIENCE).await?;
    sleep(herd.extend_timeout * 3 / 2).await;
    server.command::<u32>(&["DEL", &cache.entry_key("b").await?])?;
    let fills = found.into_iter().filter_map(|found| if let Found::Vacant(vacancy) = found { Some((vacancy, 1)) } else { None });
    assert_eq!(Vacancy::fill_many(fills, None).await, [Ok(true), Ok(false), Ok(true)]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_entry_costs_one_script_alone_and_shares_one_in_a_batch() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let cache = process(&server.url()).await?.cache("pages").open()?;
    cache.get_or_insert_with("loads the script", || async { 1 }).await?;
    cache.get_or_insert_many_with(["loads", "the other"], |_| async { vec![1, 2] }).await?;
    let mut counting = Counting::on(&server)?;
    cache.get_or_insert_with("alone", || async { 1 }).await?;
    cache.get_or_insert_many_with((0..640).map(|n| n.to_string()), |missing| async move { vec![1; missing.len()] }).await?;
    let commands = counting.so_far()?;
    assert_eq!((commands.of("get"), commands.of("evalsha")), (1 + 640, 1 + 640 / 32), "{commands}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_beyond_the_size_of_a_call_does_not_read_all_its_entries_in_each_round() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let limits = CacheLimits { batch_bytes: 10_000, ..CacheLimits::default() };
    let cache = process(&server.url()).await?.with_defaults(CacheSettings::default().limits(limits))?.cache("pages").open()?;
    let mut keys: Vec<_> = (0..200).map(|n| n.to_string()).collect();
    for key in &keys {
        cache.set(key, &"x".repeat(1000), None).await?;
    }
    let mut counting = Counting::on(&server)?;
    assert_eq!(cache.get_or_insert_many_with(&keys, |_| async { Vec::<String>::new() }).await?.len(), 200);
    assert_eq!(counting.so_far()?.of("get"), 200);

    // The SDKs of guests ask again for the entries that were busy.
    let mut counting = Counting::on(&server)?;
    while !keys.is_empty() {
        let found = cache.lookup_many::<String, _>(&keys, Duration::ZERO).await?;
        let hits = found.iter().take_while(|found| matches!(found, Found::Hit(_))).count();
        assert_eq!(hits, 10);
        keys.drain(..hits);
    }
    let reads = counting.so_far()?.of("get");
    assert!(reads < 500, "{reads} reads");

    // Smaller values after that are still read in one call.
    let small: Vec<_> = (0..200).map(|n| format!("small-{n}")).collect();
    cache.set_many(small.iter().map(|key| (key, 1)), None).await?;
    assert!(cache.lookup_many::<u8, _>(&small, Duration::ZERO).await?.iter().all(|found| matches!(found, Found::Hit(1))));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_gives_each_entry_its_own_expiry() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let (caches, hour) = (process(&server.url()).await?, Duration::from_hours(1));
    let (herd, keys) = (Herd { herd_timeout: hour, extend_timeout: hour }, (0..100).map(|n| n.to_string()).collect::<Vec<_>>());
    let brief = caches.cache("pages").herd(herd).expire(Duration::from_millis(1)).open()?;
    brief.get_or_insert_many_with(&keys, |missing| async move { vec![1; missing.len()] }).await?;
    sleep(Duration::from_millis(20)).await;
    let spread = caches.cache("pages").herd(herd).expire(hour).expiry_jitter(50).open()?;
    for value in [2, 3] {
        assert_eq!(spread.get_or_insert_many_with(&keys, |stale| async move { vec![value; stale.len()] }).await?, [2; 100]);
    }
    let mut times = Vec::new();
    for key in &keys {
        let Ttl::Remaining(left) = spread.ttl(key).await? else { anyhow::bail!("{key} has no expiry") };
        times.push(left);
    }
    times.sort();
    assert!(times[0] > hour * 14 / 10 && times[99] <= 2 * hour && times[99] > times[0] + hour / 4, "{times:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_fill_concerns_each_entry_alone_and_wakes_its_waiters() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let cache = process(&server.url()).await?.cache("pages").open()?;
    let found = cache.lookup_many::<u8, _>(["a", "b", "c"], PATIENCE).await?;
    let store = StoreBuilder::new(server.url()).open().await?;
    let (last, foreign) = (cache.entry_key("c").await?, cache.entry_key("b").await?);
    let first = cache.entry_key("a").await?;
    let mut watches = [store.watch_entry(&first).await?, store.watch_entry(&last).await?];
    server.command::<u32>(&["DEL", &foreign])?;
    server.command::<u32>(&["RPUSH", &foreign, "item"])?;
    let fills = found.into_iter().filter_map(|found| if let Found::Vacant(vacancy) = found { Some((vacancy, 1)) } else { None });
    assert!(matches!(Vacancy::fill_many(fills, None).await[..], [Ok(true), Err(_), Ok(true)]));
    for watch in &mut watches {
        timeout(PATIENCE, watch.next()).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn computed_value_is_announced_in_a_cluster_only_if_a_caller_waits() -> Result<()> {
    let cluster = spawn_blocking(Cluster::start_without_replicas).await??;
    let (one, other) =
        (process(&cluster.url()).await?.cache("pages").open()?, process(&cluster.url()).await?.cache("pages").open()?);
    let server = cluster.primary_of(&one.entry_key("key").await?)?;
    let is_sharded = server.version()? >= (7, 0);
    let mut counting = Counting::on(server)?;
    let mut announcements = || counting.so_far().map(|counts| counts.of("spublish") + counts.of("publish"));
    one.get_or_insert_with("key", || async { 1 }).await?;
    assert_eq!(announcements()?, u64::from(!is_sharded));

    server.command::<u32>(&["DEL", &one.entry_key("key").await?])?;
    let Found::Vacant(vacancy) = one.lookup::<u8>("key", PATIENCE).await? else { panic!("the entry exists") };
    let fill = async {
        let channels = if is_sharded { "SHARDCHANNELS" } else { "CHANNELS" };
        while server.command::<Vec<String>>(&["PUBSUB", channels])?.is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
        anyhow::Ok(vacancy.fill(&2, None).await?)
    };
    let (found, filled) = tokio::join!(other.lookup::<u8>("key", PATIENCE), fill);
    assert!(filled? && matches!(found?, Found::Hit(2)));
    assert_eq!(announcements()?, u64::from(!is_sharded) + 1);
    Ok(())
}
