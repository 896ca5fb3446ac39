//! Servers that are killed or paused: one call pays for it, and later ones fail at once.

use super::*;

#[tokio::test]
async fn killed_server_costs_one_failure_and_is_used_again_soon() {
    let mut server = Server::start().unwrap();
    let store = open(&server.url()).await;
    for _ in 0..2 {
        server.kill();
        let (first, took) = timed_slowly(store.get("key")).await;
        outage(first);
        assert!(took < LIMIT, "the first call took {took:?}");
        all_fail_at_once(&*store, "key");
        let UnavailableReason::Unreachable(why) = outage(store.get("key").await) else {
            panic!("the store is unavailable for another reason")
        };
        assert!(why.contains("refused") && why.contains(" s now"), "{why}");
        sleep(LIMIT).await;
        server.restart().unwrap();
        let took = wait_until_available(&*store, "key").await;
        assert!(took < BACK, "the store was available again only after {took:?}");
        store.set(&[entry("key")], None).await.unwrap();
    }
}

#[tokio::test]
async fn paused_server_costs_one_timeout() {
    let server = Server::start().unwrap();
    let store = open(&server.url()).await;
    server.pause().unwrap();
    let (first, took) = timed(store.get("key")).await;
    assert_eq!(outage(first), UnavailableReason::TimedOut(LIMIT));
    assert!(took < LIMIT + SLACK / 2, "{took:?}");
    all_fail_at_once(&*store, "key");
    let UnavailableReason::Unreachable(why) = outage(store.get("key").await) else {
        panic!("the store is unavailable for another reason")
    };
    assert!(why.contains("no answer within 1s") || why.contains("no connection within 1s"), "{why}");
    server.resume().unwrap();
    let took = wait_until_available(&*store, "key").await;
    assert!(took < BACK, "the store was available again only after {took:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_requests_are_sent_during_an_outage_and_end_it_for_entries() {
    let mut server = Server::start().unwrap();
    let store = open(&server.url()).await;
    let (lock, token) = (lock("held"), Token::random().unwrap());
    server.kill();
    outage(store.get("key").await);
    outage(store.acquire(&lock, &token, Some(ms(60_000))).await);
    // After this time, the next check of the server is some time away.
    sleep(2 * LIMIT).await;
    server.restart().unwrap();
    assert!(matches!(store.acquire(&lock, &token, Some(ms(60_000))).await.unwrap(), Attempt::Acquired { .. }));
    assert_eq!(store.get("key").await.unwrap(), None, "the successful lock request should make entries available at once");
    assert_eq!(store.release(&lock, Release::of(&token)).await.unwrap(), ReleaseOutcome::Now);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_writes_cost_one_timeout_and_reads_continue() {
    let server = Server::start().unwrap();
    let store = open(&server.url()).await;
    assert_eq!(store.get("key").await.unwrap(), None);
    // A failover begins in the same way: only writes are blocked.
    server.command::<()>(&["CLIENT", "PAUSE", "60000", "WRITE"]).unwrap();
    assert_eq!(outage(store.set(&[entry("key")], None).await), UnavailableReason::TimedOut(LIMIT));
    // Over several rounds of the probe. On a busy machine, its first result can be too late for the next write.
    let (begun, mut timeouts) = (Instant::now(), 0);
    while begun.elapsed() < 4 * LIMIT {
        assert_eq!(store.get("key").await.unwrap(), None);
        match outage(store.set(&[entry("key")], None).await) {
            UnavailableReason::TimedOut(_) => timeouts += 1,
            why => assert!(why.to_string().contains("holds back writes"), "{why}"),
        }
        sleep(Duration::from_millis(10)).await;
    }
    assert!(timeouts <= 1, "{timeouts} more writes waited");
    server.command::<()>(&["CLIENT", "UNPAUSE"]).unwrap();
    let begun = Instant::now();
    while let Err(why) = store.set(&[entry("other")], None).await {
        assert!(begun.elapsed() < BACK, "{why}");
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(store.get("key").await.unwrap(), None, "a write that has failed should not be carried out later");
}

#[tokio::test]
async fn dead_cluster_node_does_not_affect_calls_to_other_nodes() {
    let mut cluster = Cluster::start_without_replicas().unwrap();
    for node in cluster.nodes() {
        // The other nodes keep serving.
        node.command::<()>(&["CONFIG", "SET", "cluster-require-full-coverage", "no"]).unwrap();
    }
    let store = open(&cluster.url()).await;
    let dead = cluster.primary_of("dead").unwrap().port();
    let alive = (0..100).map(|n| format!("alive-{n}")).find(|key| cluster.primary_of(key).unwrap().port() != dead).unwrap();
    store.set(&[entry(&alive)], None).await.unwrap();
    let node = cluster.nodes_mut().iter_mut().find(|node| node.port() == dead).unwrap();
    node.kill();
    let (first, took) = timed(store.get("dead")).await;
    outage(first);
    assert!(took < LIMIT + SLACK, "{took:?}");
    all_fail_at_once(&*store, "dead");
    let ((), took) = timed_slowly(async {
        for _ in 0..50 {
            assert!(store.get(&alive).await.unwrap().is_some());
        }
    })
    .await;
    assert!(took < LIMIT + SLACK, "{took:?}");
    let node = cluster.nodes_mut().iter_mut().find(|node| node.port() == dead).unwrap();
    node.restart().unwrap();
    // A node serves 2 s after its start, and the store must have noticed it sooner.
    until("the node to serve", || Ok(node.command::<String>(&["CLUSTER", "INFO"])?.contains("cluster_state:ok").then_some(())))
        .unwrap();
    store.get("dead").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_address_that_a_cluster_announces_is_explained() {
    let cluster = Cluster::start_without_replicas().unwrap();
    let port = bellwether_tests::process::free_port().unwrap().to_string();
    let owner = cluster.primary_of("key").unwrap();
    owner.command::<()>(&["CONFIG", "SET", "cluster-announce-port", &port]).unwrap();
    for node in cluster.nodes() {
        until("all nodes to know the port", || {
            Ok(node.command::<String>(&["CLUSTER", "NODES"])?.contains(&format!(":{port}@")).then_some(()))
        })
        .unwrap();
    }
    let store = open(&cluster.url()).await;
    for _ in 0..2 {
        let UnavailableReason::Unreachable(why) = outage(store.get("key").await) else {
            panic!("the store is unavailable for another reason")
        };
        assert!(why.contains(&port) && why.contains("cluster-announce-ip"), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_writes_are_noticed_if_all_callers_give_up_early() {
    let server = Server::start().unwrap();
    let store = open(&server.url()).await;
    server.command::<()>(&["CLIENT", "PAUSE", "600000", "WRITE"]).unwrap();
    let (begun, entry) = (Instant::now(), entry("key"));
    let is_refused = |set: Result<(), Error>| outage(set).to_string().contains("holds back writes");
    while !tokio::time::timeout(LIMIT / 20, store.set(std::slice::from_ref(&entry), None)).await.is_ok_and(is_refused) {
        assert!(begun.elapsed() < PATIENCE, "writes never fail at once");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_pause_fails_no_write_although_another_one_is_cancelled() {
    let server = Server::start().unwrap();
    let store = StoreBuilder::new(server.url()).response_timeout(10 * LIMIT).open().await.unwrap();
    server.command::<()>(&["CLIENT", "PAUSE", "3000", "WRITE"]).unwrap();
    tokio::time::timeout(LIMIT / 20, store.set(&[entry("key")], None)).await.unwrap_err();
    store.set(&[entry("other")], None).await.unwrap();
}
