//! A replica that is lost, hangs beside another one, or is not ready yet stops no lock.

use super::*;

/// An acquire without a wait fails if replicas keep it waiting for a second.
async fn assert_granted(locks: &Locks, when: &str) {
    let began = Instant::now();
    cycle(locks, "lock").await.unwrap_or_else(|error| panic!("{when}: {error}"));
    assert!(began.elapsed() < PAUSE, "{when}: {:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_is_killed_or_restarted_stops_no_lock() {
    for (count, is_hidden, has_wait) in [(1, false, true), (2, false, true), (1, true, true), (1, false, false)] {
        let primary = Server::start().unwrap();
        let line = if is_hidden { HIDDEN } else { ["replica-priority", "100"] };
        let mut replicas: Vec<_> = (0..count).map(|_| replica_with(&primary, &line)).collect();
        primary.command::<()>(&["CONFIG", "SET", "repl-diskless-sync", "yes"]).unwrap();
        primary.command::<()>(&["CONFIG", "SET", "repl-diskless-sync-delay", "60"]).unwrap();
        if !has_wait {
            deny(&primary, "wait");
        }
        let (locks, case) = (locks(&primary.url()).await, format!("{count} replicas, hidden: {is_hidden}, WAIT: {has_wait}"));
        let guard = locks.lock("held").acquire_within(LONG).await.unwrap().unwrap();
        replicas[0].kill();
        assert_granted(&locks, &format!("killed, {case}")).await;
        guard.renew().await.unwrap();
        replicas[0].restart().unwrap();
        assert_granted(&locks, &format!("restarted, {case}")).await;
        guard.renew().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_hangs_beside_another_stops_no_lock() {
    for has_wait in [true, false] {
        let (primary, replicas) = primary_with(2);
        if !has_wait {
            deny(&primary, "wait");
        }
        let connected = locks(&primary.url()).await;
        assert_granted(&connected, "both follow").await;
        replicas[0].pause().unwrap();
        assert_granted(&connected, "a connected process").await;
        assert_granted(&locks(&primary.url()).await, "a new process").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_waits_for_its_first_copy_or_loads_it_stops_no_lock() {
    let primary = Server::start().unwrap();
    let connected = locks(&primary.url()).await;
    // Each key takes 20 ms to load, and the replica answers after each 1 kB.
    let keys: Vec<_> = (0..2000).map(|number| (number, format!("{:x}", u128::MAX / (number + 3)).repeat(8))).collect();
    let () = redis::cmd("MSET")
        .arg(keys.iter().map(|(key, value)| (key.to_string(), value)).collect::<Vec<_>>())
        .query(&mut primary.connection().unwrap())
        .unwrap();
    let slow =
        ServerOptions::default().with(&["key-load-delay", "20000"]).with(&["loading-process-events-interval-bytes", "1024"]);
    let replica = Server::start_with(slow).unwrap();
    replica.command::<()>(&["REPLICAOF", "127.0.0.1", &primary.port().to_string()]).unwrap();
    let began = Instant::now();
    while replica.info("loading").unwrap() == 0 {
        assert!(began.elapsed() < PATIENCE);
        assert_granted(&connected, "it waits").await;
    }
    assert_granted(&connected, "it loads").await;
    assert_granted(&locks(&primary.url()).await, "it loads, and the process is new").await;
    assert_eq!(replica.info("loading").unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_primary_without_a_replica_grants_locks_behind_sentinel() {
    let mut sentinel = Sentinel::start_with_failovers().unwrap();
    let locks = locks(&sentinel.url()).await;
    let guard = locks.lock("held").acquire_within(LONG).await.unwrap().unwrap();
    let doomed = sentinel.replicas().unwrap()[0].port();
    sentinel.servers().iter_mut().filter(|server| server.port() == doomed).for_each(Server::kill);
    guard.renew().await.unwrap();
    sentinel.kill_primary().unwrap();
    let today = locks.with_quorum(Quorum::Off).lock("lock");
    today.acquire_within(LONG).await.unwrap().unwrap().release().await.unwrap();
    locks.lock("lock").acquire_within(PAUSE).await.unwrap().unwrap().release().await.unwrap();
    guard.renew().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sentinels_that_are_all_down_stop_no_lock() {
    let mut sentinel = Sentinel::start().unwrap();
    let locks = locks(&sentinel.url()).await;
    sentinel.sentinels().iter().for_each(|sentinel| sentinel.pause().unwrap());
    assert_granted(&locks, "they hang").await;
    sentinel.sentinels().iter_mut().for_each(Server::kill);
    assert_granted(&locks, "they are dead").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shard_that_has_lost_its_replicas_grants_locks() {
    let mut cluster = Cluster::start().unwrap();
    let locks = locks(&cluster.url()).await;
    assert_granted(&locks, "all follow").await;
    for replica in cluster.shard_of("lock").unwrap().into_iter().skip(1) {
        cluster.nodes_mut()[replica].kill();
        assert_granted(&locks, "a replica is dead").await;
    }
    assert_granted(&super::locks(&cluster.url()).await, "the process is new").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_primary_renews_and_one_that_refuses_connections_grants() {
    let primary = Server::start().unwrap();
    let _replica = replica_with(&primary, &HIDDEN);
    let (first, second) = (locks(&primary.url()).await, locks(&primary.url()).await);
    let guard = first.lock("held").acquire_within(LONG).await.unwrap().unwrap();
    let mut admin = primary.connection().unwrap();
    let mut set = |name: &str, value: u32| redis::cmd("CONFIG").arg("SET").arg(name).arg(value).exec(&mut admin).unwrap();
    set("maxmemory", 1);
    guard.renew().await.unwrap();
    set("maxmemory", 0);
    set("maxclients", 1);
    // Without a connection for `WAIT`, the replica's own report of each second has to do.
    assert!(second.lock("lock").acquire_within(LONG).await.unwrap().is_some());
}
