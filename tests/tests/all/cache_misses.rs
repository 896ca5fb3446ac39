//! A cache whose lookups miss often sends its claims right behind its reads. That changes no result.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Result;
use bellwether::cache::{Found, Herd, StageChoice};
use bellwether::store::StoreBuilder;
use bellwether::{Cache, Caches, Prefix};
use bellwether_tests::commands::Counting;
use bellwether_tests::{Proxy, Server};
use futures_util::future::join_all;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::shared_servers::CLUSTER;

const HOUR: Duration = Duration::from_hours(1);

/// A cache with connections of its own, like that of another process.
async fn process(url: &str) -> Result<Cache> {
    open(&Caches::new(StoreBuilder::new(url).open().await?))
}

fn open(caches: &Caches) -> Result<Cache> {
    Ok(caches.cache("pages").herd(Herd { herd_timeout: HOUR, extend_timeout: HOUR }).open()?)
}

fn new_key() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("new-{}", NEXT.fetch_add(1, Relaxed))
}

/// Returns the cache after 20 misses in a row.
async fn missing(cache: &Cache) -> Result<&Cache> {
    for _ in 0..20 {
        cache.get_or_insert_with(new_key(), || async { 0 }).await?;
    }
    Ok(cache)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frequent_misses_take_two_round_trips_and_their_hits_one() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let proxy = Proxy::start(server.port())?;
    let cache = process(&proxy.url()).await?;
    let tagged = cache.with_tags(["news"])?;
    cache.set("hit", &1, None).await?;
    missing(&tagged).await?;
    proxy.delay(Duration::from_millis(10));
    // The fewest of several calls, because new scripts, checks of the server and a busy machine can only add to the count.
    let mut fewest = [usize::MAX; 4];
    for _ in 0..8 {
        for (kind, fewest) in fewest.iter_mut().enumerate() {
            let before = proxy.round_trips();
            match kind {
                0 => assert_eq!(cache.get_or_insert_with("hit", || async { 2 }).await?, 1),
                1 => assert_eq!(cache.get_or_insert_with(new_key(), || async { 2 }).await?, 2),
                2 => assert_eq!(tagged.get_or_insert_with(new_key(), || async { 2 }).await?, 2),
                _ => assert_eq!(cache.get_or_insert_many_with([new_key(), "hit".into()], |_| async { vec![2] }).await?, [2, 1]),
            }
            *fewest = (*fewest).min(proxy.round_trips() - before);
        }
    }
    assert_eq!(fewest, [1, 2, 3, 2]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frequent_misses_end_with_hits_which_then_send_only_get() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let cache = process(&server.url()).await?;
    cache.set("hit", &1, None).await?;
    missing(&cache).await?;
    for most_claims in [21, 0] {
        let mut counting = Counting::on(&server)?;
        for _ in 0..21 {
            assert_eq!(cache.get_or_insert_with("hit", || async { 2 }).await?, 1);
        }
        let counts = counting.so_far()?;
        // On a busy machine, a late reply ends the claims earlier.
        assert!(counts.of("get") == 21 && counts.of("set") <= most_claims && (counts.of("set") > 0) == (most_claims > 0));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frequent_misses_find_every_kind_of_entry() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    for url in ["memory:".to_owned(), server.url(), CLUSTER.url()] {
        let caches = Caches::new(StoreBuilder::new(url).open().await?).with_prefix(Prefix::new("frequent-misses:")?);
        let (cache, other) = (open(&caches)?, open(&caches)?);
        other.set("hit", &1, None).await?;
        other.set("due", &1, Some(Duration::from_millis(1))).await?;
        other.with_tags(["gone"])?.set("invalidated", &1, None).await?;
        other.invalidate_tag("gone").await?;
        let _computing = other.lookup::<u8>("busy", HOUR).await?;
        sleep(Duration::from_millis(50)).await;

        let lookup = async |key| missing(&cache).await?.lookup::<u8>(key, Duration::ZERO).await.map_err(anyhow::Error::from);
        assert!(matches!(lookup("hit").await?, Found::Hit(1)));
        assert!(matches!(lookup("busy").await?, Found::Busy));
        assert!(matches!(lookup("invalidated").await?, Found::Vacant(_)));
        let refresh = lookup("due").await?;
        assert!(matches!((&refresh, lookup("due").await?), (Found::Vacant(_), Found::Hit(1))));

        let found =
            missing(&cache).await?.lookup_many::<u8, _>(["hit", "missing", "busy", "due", "missing"], Duration::MAX).await?;
        assert!(matches!(found[..], [Found::Hit(1), Found::Vacant(_), Found::Busy, Found::Hit(1), Found::Busy]), "{found:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frequent_misses_let_a_herd_compute_once() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let (one, other) = (process(&server.url()).await?, process(&server.url()).await?);
    for _ in 0..20 {
        let (key, computed) = (new_key(), AtomicU32::new(0));
        let compute = || async { computed.fetch_add(1, Relaxed) };
        let readers = [missing(&one).await?, missing(&other).await?].into_iter().cycle().take(32);
        let values = join_all(readers.map(|cache| cache.get_or_insert_with(&key, compute))).await;
        assert_eq!((values, computed.into_inner()), (vec![Ok(0); 32], 1));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frequent_misses_get_hits_from_a_store_that_takes_no_writes() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let mut refusals = vec![
        [&["CONFIG", "SET", "maxmemory", "1"][..], &["CONFIG", "SET", "maxmemory", "0"]],
        [&["CONFIG", "SET", "min-replicas-to-write", "1"], &["CONFIG", "SET", "min-replicas-to-write", "0"]],
    ];
    if server.version()? >= (6, 2) {
        refusals.push([&["CLIENT", "PAUSE", "60000", "WRITE"], &["CLIENT", "UNPAUSE"]]);
    }
    for [refuse, accept] in refusals {
        let (single, batch) = (process(&server.url()).await?, process(&server.url()).await?);
        single.set("hit", &1, None).await?;
        let (single, batch) = (missing(&single).await?, missing(&batch).await?);
        server.command::<()>(refuse)?;
        // A later read can be behind the first one's claim.
        for _ in 0..3 {
            assert_eq!(single.get_or_insert_with("hit", || async { 2 }).await?, 1, "{refuse:?}");
        }
        assert_eq!(batch.get_or_insert_many_with(["hit", "missing"], |_| async { vec![2] }).await?, [1, 2], "{refuse:?}");
        server.command::<()>(accept)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tagged_fill_is_sent_once_also_if_it_is_refused() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let proxy = Proxy::start(server.port())?;
    let mut urls = vec![proxy.url()];
    if server.version()? >= (7, 0) {
        // No selector has both the entries and their tags.
        let (user, all) = (["ACL", "SETUSER", "split", "on", ">secret", "+@all", "&*"], "+@all &*");
        server.command::<()>(&[&user[..], &[&format!("(~*new-* {all})"), &format!("(~*tag:* {all})")]].concat())?;
        urls.push(format!("redis://split:secret@127.0.0.1:{}", proxy.port()));
    }
    let value = "x".repeat(100_000);
    for url in urls {
        let caches = Caches::new(StoreBuilder::new(url).open().await?);
        let cache = caches.cache("pages").compressor(StageChoice::None).open()?.with_tags(["news"])?;
        cache.get_or_insert_with(new_key(), || async { 0 }).await?;
        for change in ["nothing", "deletion", "invalidation"] {
            let key = new_key();
            let Found::Vacant(vacancy) = cache.lookup::<String>(&key, HOUR).await? else { panic!("there is no vacancy") };
            match change {
                "deletion" => drop(cache.delete(&key).await?),
                "invalidation" => drop(cache.invalidate_tag("news").await?),
                _ => {}
            }
            let before = proxy.bytes_sent();
            assert_eq!(vacancy.fill(&value, None).await?, change == "nothing");
            assert!(proxy.bytes_sent() - before < 2 * value.len(), "{change}");
            assert_eq!(matches!(cache.lookup::<String>(&key, Duration::ZERO).await?, Found::Vacant(_)), change != "nothing");
        }
    }
    Ok(())
}
