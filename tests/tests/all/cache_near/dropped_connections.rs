//! Near caches whose connections are dropped by the network without notice to either end.

use bellwether_tests::commands::Counting;
use bellwether_tests::{Proxy, until};

use super::*;

/// How long after a write a copy may be read when the tracking connection is silent: one check a second, and the time for its
/// reply.
const NOTICED: Duration = Duration::from_secs(1 + 2);

/// An attempt to track changes on all nodes ends after 2 s without a reply, and the next one begins within a second.
const ATTEMPT: Duration = Duration::from_secs(2 + 1);

/// Extra time for a busy machine. It is too short for an unanswered ping to be noticed, which takes 3 s and another 2 s.
const SLACK: Duration = Duration::from_millis(1500);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connection_ends_copies_until_there_is_another() {
    let server = Server::start().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let here = cache(&proxy.url(), true, OLD).await;
    let there = cache(&server.url(), false, OLD).await;
    let mut counting = Counting::on(&server).unwrap();
    for round in 0..2 {
        there.set("a", &(round * 10), None).await.unwrap();
        wait_for_value(&here, "a", Some(round * 10)).await;
        wait_for_copy(&here, "a", &[&server]).await;
        // A connection for lock notifications may go unchecked until the next ping but one. Copies need a faster check.
        counting.restart().unwrap();
        until("a ping", || Ok((counting.so_far()?.of("ping") > 0).then_some(()))).unwrap();
        proxy.silence("TRACKING").unwrap();
        there.set("a", &(round * 10 + 1), None).await.unwrap();
        let written = Instant::now();
        assert_eq!(read(&here, "a").await, Some(round * 10), "the invalidation message arrived, so the connection is not silent");
        wait_for_value(&here, "a", Some(round * 10 + 1)).await;
        assert!(written.elapsed() < NOTICED + SLACK, "{:?}", written.elapsed());
        // The next connection delivers invalidation messages again.
        wait_for_copy(&here, "a", &[&server]).await;
        there.set("a", &(round * 10 + 2), None).await.unwrap();
        wait_for_value(&here, "a", Some(round * 10 + 2)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_node_does_not_hide_changes_on_other_nodes() {
    let cluster = Cluster::start().unwrap();
    // The response timeout is longer than this test, so the silent node never causes an error.
    let store = StoreBuilder::new(cluster.url()).response_timeout(3 * PATIENCE).open().await.unwrap();
    let here = cached(store, OLD, CacheSettings::default().near(true));
    let there = cache(&cluster.url(), false, OLD).await;
    there.set("a", &1, None).await.unwrap();
    let key = here.entry_key("a").await.unwrap();
    wait_for_copy(&here, "a", &cluster.primaries().unwrap()).await;
    let owner = cluster.primary_of(&key).unwrap();
    let silent = cluster.primaries().unwrap().into_iter().find(|node| node.port() != owner.port()).unwrap();

    let replica = cluster.replicas_of(&key).unwrap().remove(0);
    // Without this, the old primary would replicate new writes, and send invalidation messages for them.
    owner.command::<()>(&["CONFIG", "SET", "masterauth", "wrong"]).unwrap();

    silent.pause().unwrap();
    let mut counting = Counting::on(owner).unwrap();
    // The client asks all nodes for their roles at the same time, so the silent one has been asked too.
    until("the nodes to be asked whether they are primaries", || Ok((counting.so_far()?.of("role") > 0).then_some(()))).unwrap();
    replica.command::<()>(&["CLUSTER", "FAILOVER", "TAKEOVER"]).unwrap();
    until("the primary to step down", || {
        Ok(owner.command::<String>(&["INFO", "replication"])?.contains("role:slave").then_some(()))
    })
    .unwrap();
    there.set("a", &2, None).await.unwrap();
    wait_for_value(&here, "a", Some(2)).await;
    silent.resume().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_node_stops_copying_even_when_another_reports_a_flush() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let (here, there) = near_and_plain(&cluster.url()).await;
    there.set("a", &1, None).await.unwrap();
    wait_for_copy(&here, "a", &cluster.primaries().unwrap()).await;
    let owner = cluster.primary_of(&here.entry_key("a").await.unwrap()).unwrap();
    let silent = cluster.primaries().unwrap().into_iter().find(|node| node.port() != owner.port()).unwrap();
    silent.pause().unwrap();
    // The first request may only replace a dropped copy, so one request does not show that copying has stopped.
    for _ in 0..3 {
        wait_for_request(&here, "a", owner).await;
    }
    let begun = Instant::now();
    // Meanwhile the client repeats its attempts to track all nodes, and the other nodes send invalidation messages.
    while begun.elapsed() < ATTEMPT {
        owner.command::<()>(&["FLUSHALL"]).unwrap();
        there.set("a", &2, None).await.unwrap();
        wait_for_value(&here, "a", Some(2)).await;
        let before = gets(&[owner]);
        wait_for_value(&here, "a", Some(2)).await;
        assert_eq!(gets(&[owner]), before + 1, "a copy is read although no invalidation message could end it");
    }
    silent.resume().unwrap();
    wait_for_copy(&here, "a", &cluster.primaries().unwrap()).await;
}
