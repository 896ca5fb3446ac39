//! A healthy holder keeps its lock or its claim, whatever else its process does.

use bellwether::cache::{Found, Herd};
use bellwether::lock::Quorum;
use bellwether::{Caches, Prefix};
use bellwether_tests::{Cluster, Proxy, ServerOptions};

use super::*;
use crate::shared_servers::{CLUSTER, SENTINEL};

const LEASE: Duration = Duration::from_secs(2);

/// Blocks the caller's thread for two leases while it holds locks and a claim.
async fn block_while_holding(url: &str, quorum: bool) {
    let store = StoreBuilder::new(url).open().await.unwrap();
    let prefix = Prefix::new("blocked-holder:").unwrap();
    let locks = Locks::new(store.clone()).with_prefix(prefix.clone());
    let mut guards = Vec::new();
    if quorum {
        guards.push(locks.lock("quorum").lease(LEASE).quorum(Quorum::Majority).acquire().await.unwrap());
    }
    for name in ["a", "b", "c"] {
        guards.push(locks.lock(name).lease(LEASE).acquire().await.unwrap());
        guards.push(locks.permit(&format!("pool {name}"), 2).lease(LEASE).acquire().await.unwrap());
    }
    let caches = Caches::new(store).with_prefix(prefix);
    let cache = caches.cache("c").herd(Herd { herd_timeout: 60 * SECOND, extend_timeout: LEASE }).open().unwrap();
    let Found::Vacant(vacancy) = cache.lookup::<u8>("key", Duration::ZERO).await.unwrap() else { panic!("it has a value") };
    std::thread::sleep(2 * LEASE);
    for guard in guards {
        guard.release().await.unwrap();
    }
    assert!(vacancy.fill(&1, None).await.unwrap(), "the claim has ended");
}

#[tokio::test]
async fn renewals_continue_while_the_holder_blocks() {
    block_while_holding(&Server::start().unwrap().url(), false).await;
}

#[tokio::test]
async fn renewals_continue_while_the_holder_blocks_behind_sentinels() {
    block_while_holding(&SENTINEL.url(), true).await;
}

#[tokio::test]
async fn renewals_continue_while_the_holder_blocks_in_a_cluster() {
    block_while_holding(&CLUSTER.url(), true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn renewals_continue_while_the_holder_blocks_in_memory() {
    tokio::spawn(block_while_holding("memory:", false)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_do_not_wait_behind_a_large_value() {
    let server = Server::start().unwrap();
    server.command::<()>(&["SETRANGE", "large", "4000000", "x"]).unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    proxy.throttle(1_000_000);
    let store = StoreBuilder::new(proxy.url()).response_timeout(60 * SECOND).open().await.unwrap();
    let guard = Locks::new(store.clone()).lock("lock").lease(LEASE).acquire().await.unwrap();
    guard.while_held(store.get("large")).await.unwrap().unwrap();
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_use_the_shared_connection_if_the_server_takes_no_other() {
    let server = Server::start().unwrap();
    let locks = locks(&server).await;
    server.command::<()>(&["CONFIG", "SET", "maxclients", "1"]).unwrap();
    let guard = locks.lock("lock").lease(LEASE).acquire().await.unwrap();
    guard.while_held(tokio::time::sleep(2 * LEASE)).await.unwrap();
    guard.release().await.unwrap();
}

/// A primary with two replicas, and a quorum lock that has not been renewed yet.
async fn held_with_quorum(lease: Duration) -> (Server, [Server; 2], bellwether::lock::Guard) {
    let primary = Server::start_with(ServerOptions::default().with(&["repl-diskless-sync-delay", "0"])).unwrap();
    let replicas = [(); 2].map(|()| Server::start_with(ServerOptions::following(primary.port())).unwrap());
    let online = || Ok((primary.command::<String>(&["INFO", "replication"])?.matches("state=online").count() == 2).then_some(()));
    until("the replicas to follow", online).unwrap();
    let guard = locks(&primary).await.lock("lock").lease(lease).quorum(Quorum::Majority).acquire().await.unwrap();
    (primary, replicas, guard)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_count_a_replica_that_has_left_since_the_acquire() {
    let (_primary, replicas, guard) = held_with_quorum(2 * LEASE).await;
    replicas[0].command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    tokio::time::timeout(10 * LEASE, guard.lost()).await.expect("the new primary can grant the lock again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_use_the_shared_connections_if_a_replica_takes_no_other() {
    let (_primary, replicas, guard) = held_with_quorum(3 * LEASE).await;
    replicas[0].command::<()>(&["CONFIG", "SET", "maxclients", "1"]).unwrap();
    guard.while_held(tokio::time::sleep(4 * LEASE)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_do_not_wait_for_a_silent_node_that_has_other_locks() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let locks = Locks::new(StoreBuilder::new(cluster.url()).response_timeout(10 * LEASE).open().await.unwrap());
    let [silent, kept] = ["{a}", "{b}"].map(|name| locks.lock(name).lease(LEASE));
    let (node, (silent, kept)) =
        (cluster.primary_of("{a}").unwrap(), tokio::try_join!(silent.acquire(), kept.acquire()).unwrap());
    // Once the connections are open, both leases are due at the same time.
    for _ in 0..2 {
        tokio::try_join!(silent.renew(), kept.renew()).unwrap();
    }
    node.pause().unwrap();
    kept.while_held(tokio::time::sleep(2 * LEASE)).await.unwrap();
    assert!(silent.loss().is_some());
}
