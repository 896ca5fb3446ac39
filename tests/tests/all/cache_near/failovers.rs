//! Near caches while primaries are replaced and slots move.

use bellwether_tests::commands::Counting;
use bellwether_tests::{Proxy, until};

use super::*;
use crate::fixtures::demote;

/// How long a near cache may return copies from a server that is no longer a primary. It asks each server for its role once a
/// second.
const NOTICED: Duration = Duration::from_secs(1);

/// Extra time for a busy machine. It is shorter than the 10 s or so after which Sentinels reconfigure a replaced primary.
const SLACK: Duration = Duration::from_secs(3);

/// Fails unless a write by another process soon ends the copy of `a`.
async fn expect_invalidation(here: &Cache, there: &Cache) {
    there.set("a", &2, None).await.unwrap();
    let written = Instant::now();
    wait_for_value(here, "a", Some(2)).await;
    assert!(written.elapsed() < NOTICED + SLACK, "{:?}", written.elapsed());
}

/// Fails unless entries are copied again, and a write by another process ends the copy.
async fn expect_copies_again(here: &Cache, there: &Cache, servers: &[&Server]) {
    wait_for_copy(here, "a", servers).await;
    there.set("a", &3, None).await.unwrap();
    wait_for_value(here, "a", Some(3)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn primary_replaced_by_sentinels_unnoticed_ends_all_copies() {
    let set = Sentinel::start().unwrap();
    let here = cache(&set.url(), true, OLD).await;
    here.set("a", &1, None).await.unwrap();
    let old = set.primary().unwrap();
    wait_for_copy(&here, "a", &[old]).await;
    assert_eq!(set.replace_primary().unwrap(), old.port());
    // A client that connects now finds the new primary.
    let there = cache(&set.url(), false, OLD).await;
    expect_invalidation(&here, &there).await;
    let role: Vec<redis::Value> = old.command(&["ROLE"]).unwrap();
    assert_eq!(
        role[0],
        redis::Value::BulkString("master".into()),
        "the Sentinels have already reconfigured the old primary, so this test shows nothing"
    );
    expect_copies_again(&here, &there, &[set.primary().unwrap()]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_node_that_steps_down_unnoticed_ends_all_copies() {
    let cluster = Cluster::start().unwrap();
    let here = cache(&cluster.url(), true, OLD).await;
    let there = cache(&cluster.url(), false, OLD).await;
    there.set("a", &1, None).await.unwrap();
    wait_for_copy(&here, "a", &cluster.primaries().unwrap()).await;
    let key = here.entry_key("a").await.unwrap();
    let old = cluster.primary_of(&key).unwrap();
    // Without this, the old primary would replicate new writes, and send invalidation messages for them.
    old.command::<()>(&["CONFIG", "SET", "masterauth", "wrong"]).unwrap();
    cluster.failover(&key).unwrap();
    expect_invalidation(&here, &there).await;
    let replication: String = old.command(&["INFO", "replication"]).unwrap();
    assert!(replication.contains("master_link_status:down"), "{replication}");
    expect_copies_again(&here, &there, &cluster.primaries().unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_host_name_moves_requests_and_tracking_together() {
    let old = Server::start().unwrap();
    let new = Server::start_with(ServerOptions::following(old.port())).unwrap();
    let name = Proxy::start(old.port()).unwrap();
    let here = cache(&name.url(), true, OLD).await;
    let there = cache(&new.url(), false, OLD).await;
    here.set("a", &1, None).await.unwrap();
    wait_for_copy(&here, "a", &[&old]).await;
    wait_for_value(&there, "a", Some(1)).await;

    demote(&old, &new);
    // The server sends no invalidation messages yet. Requests still go to the old server, which keeps its connections open.
    wait_for_request(&here, "a", &old).await;
    name.lead_to(new.port());
    expect_invalidation(&here, &there).await;
    expect_copies_again(&here, &there, &[&new]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_is_asked_to_track_again_with_growing_pauses() {
    let primary = Server::start().unwrap();
    let replica = Server::start_with(ServerOptions::following(primary.port())).unwrap();
    let here = cache(&replica.url(), true, OLD).await;
    let begun = Instant::now();
    assert_eq!(read(&here, "a").await, None);
    let mut counting = Counting::on(&replica).unwrap();
    let attempts = || Ok((counting.so_far()?.of("client|tracking") >= 5).then_some(()));
    with_limit(BEFORE_TIMEOUTS, || until("five more attempts", attempts)).unwrap();
    // Each pause is twice as long as the one before. The first is cut short when tracking starts again.
    assert!(begun.elapsed() > Duration::from_millis(50 + 100 + 200), "{:?}", begun.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_node_that_does_not_know_its_successor_ends_all_copies() {
    let cluster = Cluster::start().unwrap();
    let here = cache(&cluster.url(), true, OLD).await;
    here.set("a", &1, None).await.unwrap();
    wait_for_copy(&here, "a", &cluster.primaries().unwrap()).await;
    let key = here.entry_key("a").await.unwrap();
    let old = cluster.primary_of(&key).unwrap();
    let new = cluster.replicas_of(&key).unwrap().remove(0);
    let others: Vec<_> = cluster.primaries().unwrap().into_iter().filter(|node| node.port() != old.port()).collect();
    until("the replica to have the entry", || Ok((new.command::<u64>(&["DBSIZE"])? > 0).then_some(()))).unwrap();
    // The node is cut off from its successor but not from clients: after FORGET, it ignores that node for a minute.
    let id: String = new.command(&["CLUSTER", "MYID"]).unwrap();
    old.command::<()>(&["CLUSTER", "FORGET", &id]).unwrap();
    new.command::<()>(&["CLUSTER", "FAILOVER", "TAKEOVER"]).unwrap();
    until("the other nodes to know the new primary", || {
        let knows = |node: &&Server| {
            let nodes: String = node.command(&["CLUSTER", "NODES"]).unwrap();
            // A node's slots come last in its line, after the state of the connection.
            nodes.lines().any(|line| line.starts_with(&id) && line.contains("master") && !line.ends_with("connected"))
        };
        Ok(others.iter().all(knows).then_some(()))
    })
    .unwrap();
    let there = cache(&format!("redis+cluster://127.0.0.1:{}", others[0].port()), false, OLD).await;
    expect_invalidation(&here, &there).await;
    let role: Vec<redis::Value> = old.command(&["ROLE"]).unwrap();
    assert_eq!(
        role[0],
        redis::Value::BulkString("master".into()),
        "the old primary knows of its successor, so this test shows nothing"
    );
    expect_copies_again(&here, &there, &[new, others[0], others[1]]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_its_first_slot_sends_invalidations_from_its_first_key_on() {
    let mut cluster = Cluster::start_without_replicas().unwrap();
    cluster.join().unwrap();
    let nodes: Vec<_> = cluster.nodes().iter().collect();
    let (here, there) = near_and_plain(&cluster.url()).await;
    there.set("a", &1, None).await.unwrap();
    wait_for_copy(&here, "a", &nodes).await;
    let key = here.entry_key("a").await.unwrap();
    let moving = cluster.begin_move_to(&key, nodes[nodes.len() - 1]).unwrap();
    moving.move_keys().unwrap();
    // The old node still owns the slot, and redirects requests for the key to the new node.
    expect_copies_again(&here, &there, &nodes).await;
    moving.finish().unwrap();
    there.set("a", &4, None).await.unwrap();
    wait_for_value(&here, "a", Some(4)).await;
    expect_copies_again(&here, &there, &nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_cluster_node_sends_invalidations() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let (here, there) = near_and_plain(&cluster.url()).await;
    let keys: Vec<_> = (0..30).map(|number| format!("key-{number}")).collect();
    for round in 0..3 {
        for key in &keys {
            there.set(key.as_str(), &round, None).await.unwrap();
        }
        for key in &keys {
            wait_for_value(&here, key, Some(round)).await;
            wait_for_copy(&here, key, &cluster.primaries().unwrap()).await;
        }
    }
    // Invalidation also works after a slot has moved.
    let key = here.entry_key("key-0").await.unwrap();
    let moving = cluster.begin_move(&key).unwrap();
    moving.finish().unwrap();
    there.set("key-0", &100, None).await.unwrap();
    wait_for_value(&here, "key-0", Some(100)).await;
    wait_for_copy(&here, "key-0", &cluster.primaries().unwrap()).await;
    assert_eq!(there.delete_many(&keys, None).await.unwrap(), 30);
    for key in &keys {
        wait_for_value(&here, key, None).await;
    }
}
