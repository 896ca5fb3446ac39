//! Caches keep their service available while real servers are killed or paused.

use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bellwether::cache::CacheSettings;
use bellwether::store::StoreBuilder;
use bellwether::{Cache, Caches};
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use futures_util::future::join_all;

/// The response timeout.
const ANSWER: Duration = Duration::from_millis(500);

/// The longest call during an outage. It must not wait until the store is back, or until a wait for a value ends.
const LONGEST_CALL: Duration = Duration::from_secs(20);

async fn caches(server: &Server) -> Caches {
    Caches::new(StoreBuilder::new(server.url()).response_timeout(ANSWER).connect_timeout(ANSWER).open().await.unwrap())
}

/// Gets the value. On a miss, computes it slowly and counts the computation.
async fn get(cache: &Cache, value: u32, computed: &AtomicUsize) -> u32 {
    let compute = || async {
        computed.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(ANSWER).await;
        Ok::<_, Infallible>(value)
    };
    cache.get_or_try_insert_with("a", compute).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_are_computed_during_an_outage_and_stored_after_it() {
    for killed in [true, false] {
        let mut server = Server::start().unwrap();
        let cache = caches(&server).await.cache("pages").open().unwrap();
        let computed = AtomicUsize::new(0);
        assert_eq!(get(&cache, 1, &computed).await, 1);
        if killed {
            server.kill();
        } else {
            server.pause().unwrap();
        }
        for round in 2..4 {
            let begun = Instant::now();
            let values = join_all((0..32).map(|_| get(&cache, round, &computed))).await;
            assert_eq!(values, [round; 32]);
            assert!(begun.elapsed() < LONGEST_CALL, "{:?}", begun.elapsed());
        }
        assert!(cache.delete("a").await.is_err(), "a delete that did not reach the server must fail");
        if killed {
            server.restart().unwrap();
        } else {
            server.resume().unwrap();
        }
        let begun = Instant::now();
        loop {
            let before = computed.load(Ordering::Relaxed);
            get(&cache, 9, &computed).await;
            if computed.load(Ordering::Relaxed) == before {
                break;
            }
            assert!(begun.elapsed() < PATIENCE, "the cache is not used again");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_stand_in_for_a_server_that_is_gone() {
    let mut server = Server::start().unwrap();
    let caches = caches(&server).await.with_defaults(CacheSettings::default().stale_copies(Duration::from_hours(1))).unwrap();
    let cache = caches.cache("pages").near(true).open().unwrap();
    let computed = AtomicUsize::new(0);
    // Not by the near cache: the server would report this write to it, perhaps after the copy is made.
    assert_eq!(get(&caches.cache("pages").open().unwrap(), 1, &computed).await, 1);
    // A hit in the near cache sends no request.
    let begun = Instant::now();
    loop {
        get(&cache, 2, &computed).await;
        let before = server.info("total_commands_processed").unwrap();
        get(&cache, 2, &computed).await;
        // `INFO` itself counts as one command.
        if server.info("total_commands_processed").unwrap() == before + 1 {
            break;
        }
        assert!(begun.elapsed() < PATIENCE, "the near cache keeps no copies");
    }
    server.kill();
    for _ in 0..3 {
        assert_eq!(get(&cache, 3, &computed).await, 1);
        assert_eq!(cache.get::<u32>("a").await.unwrap(), Some(1));
    }
    assert_eq!(computed.load(Ordering::Relaxed), 1);
    assert!(cache.delete("a").await.is_err());
    assert_eq!(get(&cache, 4, &computed).await, 4, "a deleted value is served");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_are_computed_whatever_the_server_refuses() {
    for commands in [
        "CONFIG SET maxmemory 1",
        "CONFIG SET min-replicas-to-write 1",
        "ACL SETUSER default -@scripting",
        "ACL SETUSER default -@write",
        "ACL SETUSER default resetkeys",
        "CONFIG SET requirepass changed;CLIENT KILL TYPE normal",
        "LPUSH cache:pages:a item",
    ] {
        let server = Server::start().unwrap();
        let cache = caches(&server).await.cache("pages").open().unwrap();
        let mut operator = server.connection().unwrap();
        for command in commands.split(';') {
            redis::Cmd::new().arg(command.split(' ').collect::<Vec<_>>()).exec(&mut operator).unwrap();
        }
        let computed = AtomicUsize::new(0);
        assert_eq!(join_all((0..8).map(|_| get(&cache, 1, &computed))).await, [1; 8], "{commands}");
    }
}

/// Handles that share nothing but the server.
async fn processes(server: &Server) -> Vec<Cache> {
    let builder = StoreBuilder::new(server.url()).response_timeout(PATIENCE).connect_timeout(PATIENCE);
    join_all((0..8).map(async |_| Caches::new(builder.clone().open().await.unwrap()).cache("pages").open().unwrap())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_entry_is_replaced_once_among_all_processes() {
    let server = Server::start().unwrap();
    let all = processes(&server).await;
    for damage in [&["PING"][..], &["APPEND", "cache:pages:a", "?"], &["SET", "cache:pages:a", ""]] {
        all[0].set("a", "another type", None).await.unwrap();
        server.command::<()>(damage).unwrap();
        let computed = AtomicUsize::new(0);
        assert_eq!(join_all(all.iter().cycle().take(32).map(|cache| get(cache, 1, &computed))).await, [1; 32]);
        assert_eq!((computed.into_inner(), all[0].get("a").await), (1, Ok(Some(1))));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_source_is_not_asked_by_every_process() {
    let server = Server::start().unwrap();
    let (all, attempts) = (processes(&server).await, AtomicUsize::new(0));
    let fail = || async {
        attempts.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(ANSWER).await;
        Err::<u32, _>("no luck")
    };
    join_all(all.iter().cycle().take(32).map(|cache| cache.get_or_try_insert_with("a", fail))).await;
    // Two, unless a process is too busy to read the notice in time.
    assert!(attempts.load(Ordering::Relaxed) <= 4, "{attempts:?}");
    assert_eq!(get(&all[0], 1, &attempts).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_value_does_not_return_whatever_the_server_has_refused() {
    let server = Server::start().unwrap();
    let mut admin = redis::Client::open(server.url()).unwrap().get_multiplexed_async_connection().await.unwrap();
    let mut run = async |command: &str| {
        let mut words = command.split(' ');
        redis::cmd(words.next().unwrap()).arg(words.collect::<Vec<_>>()).exec_async(&mut admin).await.unwrap();
    };
    let cache = caches(&server).await.cache("pages").open().unwrap().with_tags(["x"]).unwrap();
    for (begin, end) in [
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
        ("ACL SETUSER default -@write", "ACL SETUSER default +@all"),
    ] {
        for how in ["key", "tag", "clear"] {
            cache.set("a", &1, None).await.unwrap();
            run(begin).await;
            let error = match how {
                "key" => cache.delete("a").await.unwrap_err(),
                "tag" => cache.invalidate_tag("x").await.unwrap_err(),
                _ => cache.clear().await.unwrap_err(),
            };
            assert!(error.may_have_happened(), "{begin}, {how}: {error}");
            assert_eq!(get(&cache, 2, &AtomicUsize::new(0)).await, 2, "{begin}, {how}");
            run(end).await;
            let begun = Instant::now();
            while let found @ (Err(_) | Ok(Some(_))) = cache.get::<u32>("a").await {
                assert!(found.is_err() && begun.elapsed() < PATIENCE, "{begin}, {how}: {found:?}");
            }
        }
    }
    // A scan that is never allowed must not block the cache.
    cache.set("a", &1, None).await.unwrap();
    run("ACL SETUSER default -scan").await;
    assert!(!cache.clear().await.unwrap_err().may_have_happened());
    assert_eq!(cache.get::<u32>("a").await.unwrap(), Some(1));
}
