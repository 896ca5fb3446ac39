//! Caches keep their service available while real servers are killed or paused.

use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bellwether::cache::CacheSettings;
use bellwether::store::StoreBuilder;
use bellwether::{Cache, Caches};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Server};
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
async fn deleted_value_does_not_return_after_a_refusal_that_passes() {
    let server = Server::start().unwrap();
    let cache = caches(&server).await.cache("pages").open().unwrap().with_tags(["x"]).unwrap();
    for how in WAYS {
        cache.set("a", &1, None).await.unwrap();
        run(&server, "CONFIG SET min-replicas-to-write 1");
        let error = failed_deletion(&cache, how).await;
        assert!(error.may_have_happened(), "{how}: {error}");
        assert_eq!(get(&cache, 2, &AtomicUsize::new(0)).await, 2, "{how}");
        run(&server, "CONFIG SET min-replicas-to-write 0");
        assert_eq!(once_available(&cache, "a").await, None, "{how}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_that_is_forbidden_blocks_nothing_and_never_runs() {
    let server = Server::start().unwrap();
    let caches = caches(&server).await;
    let cache = caches.cache("pages").open().unwrap().with_tags(["x"]).unwrap();
    cache.set("a", &1, None).await.unwrap();
    for (how, right) in WAYS.map(|how| (how, "@write")).into_iter().chain([("clear", "scan")]) {
        for is_repetition in [false, true] {
            if is_repetition {
                run(&server, "CONFIG SET min-replicas-to-write 1");
                assert!(failed_deletion(&cache, how).await.may_have_happened(), "{how}");
            }
            run(&server, &format!("ACL SETUSER default -{right}"));
            if is_repetition {
                // An attempt may be past its scan, and has to end before the server takes writes again.
                caches.wait_idle().await;
                run(&server, "CONFIG SET min-replicas-to-write 0");
            } else {
                let error = failed_deletion(&cache, how).await;
                assert!(!error.may_have_happened() && !error.is_transient(), "{how}: {error}");
            }
            assert_eq!(once_available(&cache, "a").await, Some(1), "{how} {right}");
            run(&server, "ACL SETUSER default +@all");
            caches.wait_idle().await;
            assert_eq!(cache.get::<u32>("a").await, Ok(Some(1)), "{how} {right}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_clear_holds_back_only_the_keys_of_a_dead_node() {
    let mut cluster = Cluster::start_without_replicas().unwrap();
    let store = async || StoreBuilder::new(cluster.url()).response_timeout(2 * ANSWER).open().await.unwrap();
    let (caches, other) = (Caches::new(store().await), Caches::new(store().await));
    let [here, there] = [&caches, &other].map(|caches| caches.cache("pages").open().unwrap());
    let port_of = |key: &str| cluster.primary_of(&format!("cache:pages:{key}")).unwrap().port();
    let dead = port_of("lost");
    let keys: Vec<_> = (0..30).map(|number| number.to_string()).filter(|key| port_of(key) != dead).collect();
    let [ours, theirs, untouched, ..] = keys.as_slice() else { panic!("{keys:?}") };
    here.set_many(["lost", ours, theirs, untouched].map(|key| (key, 1)), None).await.unwrap();
    for node in cluster.nodes() {
        run(node, "CONFIG SET cluster-require-full-coverage no");
        run(node, "SAVE");
    }
    cluster.nodes_mut().iter_mut().filter(|node| node.port() == dead).for_each(Server::kill);

    assert!(here.clear().await.unwrap_err().may_have_happened());
    there.set(theirs, &2, None).await.unwrap();
    assert_eq!(here.increment(ours, 5, None).await, Ok(5));
    assert!(here.get::<u32>("lost").await.is_err());
    assert_eq!(here.get_many::<u32, _>([ours, theirs, untouched]).await, Ok(vec![Some(5), Some(2), None]));
    // A second deletion sweeps the healthy nodes again.
    assert!(here.clear().await.unwrap_err().may_have_happened());
    assert_eq!(here.increment(ours, 7, None).await, Ok(7));
    there.set(theirs, &3, None).await.unwrap();

    cluster.revive().unwrap();
    assert_eq!(once_available(&here, "lost").await, None);
    caches.wait_idle().await;
    assert_eq!((once_available(&here, ours).await, once_available(&here, theirs).await), (Some(7), Some(3)));
}

#[tokio::test]
async fn lookup_of_a_counter_logs_no_outage_and_advises_no_deletion() {
    let log = tempfile::NamedTempFile::new().unwrap();
    // With one subscriber, an event that another test reaches first stays switched off.
    let _second = tracing::Dispatch::new(tracing_subscriber::fmt().with_env_filter("off").finish());
    let _log = tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish());
    let cache = Caches::new(StoreBuilder::new("memory:").open().await.unwrap()).cache("sales").open().unwrap();
    cache.increment("n", 1_000, None).await.unwrap();
    assert_eq!(cache.get_or_insert_with("n", || async { 1_u8 }).await, Ok(1));
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert!(log.contains("the counter stays") && !log.contains("cannot be used") && !log.contains("delete"), "{log}");
}

const WAYS: [&str; 3] = ["key", "tag", "clear"];

/// The error of a deletion of the entry `a`, which has the tag `x`.
async fn failed_deletion(cache: &Cache, how: &str) -> bellwether::error::Error {
    match how {
        "key" => cache.delete("a").await.unwrap_err(),
        "tag" => cache.invalidate_tag("x").await.unwrap_err(),
        _ => cache.clear().await.unwrap_err(),
    }
}

async fn once_available(cache: &Cache, key: &str) -> Option<u32> {
    let begun = Instant::now();
    loop {
        match cache.get(key).await {
            Ok(found) => return found,
            Err(error) => assert!(error.is_transient() && begun.elapsed() < PATIENCE, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn run(server: &Server, command: &str) {
    server.command::<()>(&command.split(' ').collect::<Vec<_>>()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_idle_right_after_an_outage_performs_a_failed_deletion() {
    let mut server = Server::start().unwrap();
    let caches = Caches::new(StoreBuilder::new(server.url()).open().await.unwrap());
    let cache = caches.cache("pages").open().unwrap();
    cache.set("a", &1, None).await.unwrap();
    server.command::<()>(&["SAVE"]).unwrap();
    server.kill();
    assert!(cache.delete("a").await.unwrap_err().may_have_happened());
    // It gives up, and by then the probes of the server have their longest pause.
    caches.wait_idle().await;
    server.restart().unwrap();
    caches.wait_idle().await;
    assert!(!server.command::<bool>(&["EXISTS", "cache:pages:a"]).unwrap());
}
