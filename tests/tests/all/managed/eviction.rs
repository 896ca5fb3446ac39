//! Servers that evict locks when their memory is full.

use bellwether::lock::Guard;
use bellwether_tests::{Cluster, Sentinel};
use futures_util::future::join_all;

use super::*;

fn full(policy: &str, most: &str, without: &[&str]) -> Server {
    let options = ServerOptions::default().with(&["maxmemory", most]).with(&["maxmemory-policy", policy]);
    let renamed = |options: ServerOptions, command: &&str| options.with(&["rename-command", command, "\"\""]);
    Server::start_with(without.iter().fold(options, renamed)).unwrap()
}

fn set_policy(server: &Server, policy: &str) {
    server.command::<()>(&["CONFIG", "SET", "maxmemory", "100mb"]).unwrap();
    server.command::<()>(&["CONFIG", "SET", "maxmemory-policy", policy]).unwrap();
}

/// The policy because of which an acquire was refused.
fn refusal<T>(outcome: Result<T, Error>) -> Option<String> {
    match outcome {
        Ok(_) => None,
        Err(Error::Unavailable(Unavailable { why: UnavailableReason::EvictsLocks(policy), .. })) => Some(policy),
        Err(error) => panic!("{error}"),
    }
}

/// Tries a lock until the store has noticed that its server has changed.
async fn until_refused(locks: &Locks, is_refused: bool) {
    let end = Instant::now() + PATIENCE;
    while refusal(locks.lock("probe").try_acquire().await).is_some() != is_refused {
        assert!(Instant::now() < end, "the new policy is not noticed");
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_policy_refuses_the_first_lock_if_it_is_known_to_delete_locks() {
    for (policy, most, without, expected) in [
        ("allkeys-lru", "100mb", &[][..], Some("allkeys-lru")),
        ("volatile-lru", "100mb", &["CONFIG"], Some("volatile-lru")),
        ("volatile-ttl", "100mb", &["INFO"], Some("volatile-ttl")),
        ("allkeys-lfu", "100mb", &["CONFIG", "INFO"], None),
        ("noeviction", "100mb", &[], None),
        ("allkeys-lru", "0", &[], None),
    ] {
        let server = full(policy, most, without);
        // The first store finds a server without scripts. The attempt of the second is carried out.
        for name in ["first", "second"] {
            let store = open(&server.url()).await;
            let outcome = Locks::new(store.clone()).lock(name).try_acquire().await;
            assert_eq!(server.command::<bool>(&["EXISTS", name]).unwrap(), expected.is_none());
            assert_eq!(refusal(outcome).as_deref(), expected, "{policy} {most} without {without:?}");
            assert_eq!(store.eviction_of_locks().await.unwrap().as_deref(), expected);

            let accepting = StoreBuilder::new(server.url()).allow_lock_eviction(true).open().await.unwrap();
            assert_eq!(accepting.eviction_of_locks().await.unwrap(), None);
            Locks::new(accepting).lock("accepted").acquire().await.unwrap().release().await.unwrap();
        }
    }
    assert_eq!(open("memory:").await.eviction_of_locks().await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_refuses_all_types_of_locks_and_no_cache() {
    let server = full("volatile-lru", "100mb", &[]);
    let store = open(&server.url()).await;
    let locks = Locks::new(store.clone());
    let first = join_all((0..64).map(async |name| refusal(locks.lock(&name.to_string()).acquire().await))).await;
    assert!(first.iter().all(Option::is_some), "{first:?}");
    for lock in [locks.lock("a").fair(true), locks.read_lock("a"), locks.write_lock("a"), locks.permit("a", 2)] {
        let error = lock.acquire().await.unwrap_err();
        let text = error.to_string();
        assert!(!error.is_transient() && ["noeviction", "lock_store", "allow_lock_eviction"].iter().all(|it| text.contains(it)));
    }
    assert!(refusal(locks.multi_lock(["a", "b"]).acquire().await).is_some());
    assert!(locks.held_locks().await.unwrap().is_empty());
    assert!(locks.lock("a").no_lease().try_acquire().await.unwrap().is_some(), "this policy evicts only keys that expire");

    let cache = Caches::new(store).cache("pages").open().unwrap();
    assert_eq!(cache.get_or_insert_with("a", || async { 7_u32 }).await.unwrap(), 7);
    assert_eq!(cache.get::<u32>("a").await.unwrap(), Some(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_policy_is_followed_in_both_directions_and_held_locks_go_on() {
    let server = Server::start().unwrap();
    let locks = Locks::new(open(&server.url()).await);
    let held = locks.lock("held").acquire().await.unwrap();
    set_policy(&server, "allkeys-lru");
    until_refused(&locks, true).await;
    held.renew().await.unwrap();
    held.extend(SECOND).await.unwrap();
    held.release().await.unwrap();
    set_policy(&server, "noeviction");
    until_refused(&locks, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_ends_the_hand_offs_of_a_busy_lock() {
    let server = Server::start().unwrap();
    let lock = Locks::new(open(&server.url()).await).lock("busy");
    let first = lock.acquire().await.unwrap();
    set_policy(&server, "allkeys-lru");
    let turns = (0..8).map(async |_| {
        loop {
            match lock.acquire().await {
                Ok(guard) => guard.release().await.unwrap(),
                refused => return refusal::<Guard>(refused),
            }
        }
    });
    let (refusals, released) = tokio::join!(tokio::time::timeout(PATIENCE, join_all(turns)), first.release());
    assert!(released.is_ok() && refusals.unwrap().iter().all(Option::is_some));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_refuses_the_locks_of_the_nodes_that_evict() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let names: Vec<_> = (0..12).map(|number| format!("lock-{number}")).collect();
    let evicting = cluster.primary_of(&names[0]).unwrap();
    set_policy(evicting, "volatile-lru");
    let store = open(&cluster.url()).await;
    assert!(open(&cluster.url()).await.eviction_of_locks().await.unwrap().is_some());
    for name in &names {
        let is_refused = refusal(Locks::new(store.clone()).lock(name).try_acquire().await).is_some();
        assert_eq!(is_refused, cluster.primary_of(name).unwrap().port() == evicting.port(), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_policy_of_a_new_primary_counts_from_its_first_lock() {
    let mut set = Sentinel::start_with_failovers().unwrap();
    set.replicas().unwrap().into_iter().for_each(|replica| set_policy(replica, "volatile-lru"));
    let locks = Locks::new(open(&set.url()).await);
    locks.lock("before").acquire().await.unwrap().release().await.unwrap();
    set.kill_primary().unwrap();
    assert!(refusal(locks.lock("after").acquire_within(PATIENCE).await).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_question_is_sent_with_a_request_and_seldom() {
    let server = Server::start().unwrap();
    let cycle = async |locks: &Locks| locks.lock("lock").try_acquire().await.unwrap().unwrap().release().await.unwrap();
    let (earlier, locks) = (Locks::new(open(&server.url()).await), Locks::new(open(&server.url()).await));
    // The question about replicas travels at the same time, but in a write of its own.
    let locks = locks.with_quorum(bellwether::lock::Quorum::Off);
    cycle(&earlier).await;
    let mut connection = server.connection().unwrap();
    let mut reads = || {
        let stats: redis::InfoDict = redis::cmd("INFO").arg("stats").query(&mut connection).unwrap();
        stats.get::<u64>("total_reads_processed").unwrap()
    };
    let before = reads();
    let _guard = locks.lock("first").try_acquire().await.unwrap().unwrap();
    assert_eq!(reads() - before, 2, "the first acquire and the count should be one read each");

    let (_reset, begun) = (Counting::on(&server).unwrap(), Instant::now());
    for _ in 0..200 {
        cycle(&locks).await;
    }
    let stats: String = server.command(&["INFO", "commandstats"]).unwrap();
    let calls = stats.lines().find_map(|line| line.strip_prefix("cmdstat_info:calls=")?.split(',').next()?.parse::<u64>().ok());
    assert!(calls.unwrap_or(0) <= 1 + begun.elapsed().as_secs(), "{calls:?}");
}
