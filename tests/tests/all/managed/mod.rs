//! Servers as managed services configure them: without some commands, with one address for many shards, or with unreachable
//! addresses.

use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{Cache, Caches, NearLimits};
use bellwether::error::{Error, Invalid, Unavailable, UnavailableReason};
use bellwether::lock::Locks;
use bellwether::store::{Store, StoreBuilder};
use bellwether_tests::commands::Counting;
use bellwether_tests::wait::{BEFORE_TIMEOUTS, PATIENCE, with_limit};
use bellwether_tests::{Server, ServerOptions, until};
use tokio::time::{Instant, sleep};

use crate::fixtures::{open, wait_for_copy_of_a};

mod eviction;
mod no_touch;
mod shards;

const SECOND: Duration = Duration::from_secs(1);

/// Starts a server without these commands.
fn without(commands: &[&str]) -> Server {
    let renamed = |options: ServerOptions, command: &&str| options.with(&["rename-command", command, "\"\""]);
    Server::start_with(commands.iter().fold(ServerOptions::default(), renamed)).unwrap()
}

/// Uses all operations that scan keys.
async fn scans_work(store: &Arc<dyn Store>) {
    let locks = Locks::new(store.clone());
    let guard = locks.lock("held").try_acquire().await.unwrap().unwrap();
    assert_eq!(locks.held_locks().await.unwrap().len(), 1);
    guard.release().await.unwrap();
    let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
    cache.set_many((0..700).map(|number| (number.to_string(), number)), None).await.unwrap();
    assert_eq!(cache.stats(0).await.unwrap().entries, 700);
    assert_eq!(cache.delete_pattern("69*").await.unwrap(), 11);
    assert_eq!(cache.clear().await.unwrap(), 689);
}

/// Waits until the near cache sends no request for an entry, and then until it notices a change.
async fn near_cache_works(server: &Server, store: &Arc<dyn Store>) {
    let cache = near(store);
    cache.set("a", &1, None).await.unwrap();
    let mut counting = Counting::on(server).unwrap();
    let end = Instant::now() + PATIENCE;
    wait_for_copy_of_a(&cache, &mut counting, "the near cache keeps no copies").await;
    near(&open(&server.url()).await).set("a", &2, None).await.unwrap();
    while cache.get::<u32>("a").await.unwrap() != Some(2) {
        assert!(Instant::now() < end, "no invalidation message arrives");
        sleep(Duration::from_millis(5)).await;
    }
}

fn near(store: &Arc<dyn Store>) -> Cache {
    // Only an invalidation message can end a copy while a test waits.
    let limits = NearLimits { age: 2 * PATIENCE, ..NearLimits::default() };
    Caches::new(store.clone()).with_near_limits(limits).cache("near").near(true).open().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_works_on_a_server_that_hides_its_role() {
    for missing in [&["ROLE"][..], &["ROLE", "CONFIG", "CLUSTER"]] {
        let server = without(missing);
        let store = open(&server.url()).await;
        scans_work(&store).await;
        if missing.len() == 1 {
            near_cache_works(&server, &store).await;
        }
    }
    let server = Server::start().unwrap();
    server.command::<()>(&["ACL", "SETUSER", "default", "-role"]).unwrap();
    scans_work(&open(&server.url()).await).await;
    near_cache_works(&server, &open(&server.url()).await).await;
    // Without INFO, the role cannot be found out in another way either.
    server.command::<()>(&["ACL", "SETUSER", "default", "-info"]).unwrap();
    scans_work(&open(&server.url()).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_is_recognised_without_the_command_role() {
    let primary = Server::start().unwrap();
    let options = ServerOptions::following(primary.port());
    let replica = Server::start_with(options.with(&["rename-command", "ROLE", "\"\""])).unwrap();
    let cache = near(&open(&replica.url()).await);
    assert_eq!(cache.get::<u32>("a").await.unwrap(), None);
    let mut counting = Counting::on(&replica).unwrap();
    // The store repeats its attempts, because the replica may be promoted.
    let attempts = || Ok((counting.so_far()?.of("client|tracking") >= 2).then_some(()));
    with_limit(BEFORE_TIMEOUTS, || until("two more attempts", attempts)).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn near_cache_reads_from_a_server_that_forbids_tracking() {
    let server = Server::start().unwrap();
    // Before 7.0, a rule cannot forbid a single subcommand.
    let forbidden = if server.version().unwrap() >= (7, 0) { "-client|tracking" } else { "-client" };
    server.command::<()>(&["ACL", "SETUSER", "default", forbidden]).unwrap();
    let cache = near(&open(&server.url()).await);
    cache.set("a", &1, None).await.unwrap();
    for value in 2..50 {
        near(&open(&server.url()).await).set("a", &value, None).await.unwrap();
        assert_eq!(cache.get::<u32>("a").await.unwrap(), Some(value));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_on_a_replica_acquires_the_lock_after_its_promotion() {
    let primary = Server::start().unwrap();
    let replica = Server::start_with(ServerOptions::following(primary.port())).unwrap();
    let lock = Locks::new(open(&replica.url()).await).lock("lock");
    match lock.try_acquire().await {
        Err(Error::Unavailable(why)) if why.why == UnavailableReason::ReadOnly => {
            assert!(why.to_string().contains("read-only replica"), "{why}");
        }
        other => panic!("{other:?}"),
    }
    let waiting = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire_within(PATIENCE).await }
    });
    sleep(SECOND).await;
    assert!(!waiting.is_finished());
    replica.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    waiting.await.unwrap().unwrap().unwrap().release().await.unwrap();
}
