//! Quorum locks without failures: on a cluster, behind and on a primary with replicas.

use super::*;
use crate::shared_servers::CLUSTER;

/// Acquires the lock, checks it on the replicas and against other clients, hands it over, and releases it.
async fn quorum_lock_works(url: &str, replicas: &[&Server]) {
    let (here, there) = (locks(url).await, locks(url).await);
    for quorum in [Quorum::Majority, Quorum::All, at_least(1)] {
        let mine = lock(&here.with_quorum(quorum), Kind::Quorum);
        let begun = Instant::now();
        let guard = mine.acquire_within(LONG).await.unwrap().expect("the lock is free");
        let holding = replicas.iter().filter(|replica| holder(replica).is_some()).count();
        assert!(holding >= if quorum == at_least(1) { 1 } else { 2 }, "{quorum:?}: {holding}");
        let left = guard.remaining().await.unwrap().unwrap();
        assert!(
            (30 * SECOND).saturating_sub(begun.elapsed()) <= left + 5 * MS,
            "the lease should start when the lock was requested: {left:?}"
        );
        for kind in [Kind::Quorum, Kind::Simple] {
            assert!(lock(&there, kind).try_acquire().await.unwrap().is_none(), "{kind:?}");
        }
        let fence = guard.fence();
        let token = guard.hand_over().await.unwrap();
        let adopted = lock(&there, Kind::Quorum).adopt(&token).await.unwrap();
        assert!(adopted.fence() > fence);
        assert!(
            replicas.iter().all(|replica| holder(replica).is_none_or(|holder| holder != token)),
            "replicas should not have the token of the old holder"
        );
        adopted.release().await.unwrap();
        assert!(!mine.is_locked().await.unwrap());
    }
    let waiting = lock(&here, Kind::Quorum);
    let guard = lock(&there, Kind::Quorum).try_acquire().await.unwrap().unwrap();
    let (next, ()) = tokio::join!(waiting.acquire_within(LONG), async {
        tokio::time::sleep(20 * MS).await;
        guard.release().await.unwrap();
    });
    next.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_lock_on_a_cluster_is_acquired_at_every_attempt() {
    let cluster = Cluster::start().unwrap();
    let replicas = cluster.replicas_of("lock").unwrap();
    quorum_lock_works(&cluster.url(), &replicas).await;
    let locks = locks(&cluster.url()).await;
    let lock = lock(&locks, Kind::Quorum);
    lock.try_acquire().await.unwrap().unwrap().release().await.unwrap();
    let connections = || replicas.iter().map(|replica| replica.info("total_connections_received").unwrap()).sum::<u64>();
    let before = connections();
    for attempt in 0..500 {
        let guard = lock.try_acquire().await.unwrap();
        guard.unwrap_or_else(|| panic!("acquire {attempt} of a free lock failed")).release().await.unwrap();
    }
    // `INFO` makes one connection itself, and the nodes connect to each other now and then.
    assert!(connections() - before < 100, "connections should be reused, but {} were made", connections() - before);

    // The slot moves to another shard, and the next quorum counts the replicas there.
    cluster.begin_move("lock").unwrap().finish().unwrap();
    let guard = lock.acquire_within(LONG).await.unwrap().unwrap();
    assert!(cluster.replicas_of("lock").unwrap().iter().all(|replica| holder(replica).is_some()));
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_lock_works_on_a_primary_with_replicas() {
    let (primary, replicas) = primary_with(2);
    quorum_lock_works(&primary.url(), &replicas.iter().collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_lock_works_behind_sentinels() {
    let mut set = Sentinel::start().unwrap();
    let url = set.url();
    quorum_lock_works(&url, &set.replicas().unwrap()).await;
    let locks = locks(&url).await;
    let lock = lock(&locks, Kind::Quorum);
    let guard = lock.acquire_within(LONG).await.unwrap().unwrap();
    set.failover().unwrap();
    assert!(lock.try_acquire().await.is_ok_and(|guard| guard.is_none()), "the lock should be held through the failover");
    guard.release().await.unwrap();
    lock.acquire_within(LONG).await.unwrap().unwrap().release().await.unwrap();
}

#[test]
fn quorum_lock_works_after_the_runtime_that_connected_to_the_replicas_has_ended() {
    let runtime = || tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (primary, _replicas) = primary_with(2);
    for url in [primary.url(), CLUSTER.url()] {
        let first = runtime();
        let locks = first.block_on(locks(&url));
        let lock = locks.lock("outlives its runtime").quorum(Quorum::Majority);
        for runtime in [first, runtime(), runtime()] {
            let begun = Instant::now();
            runtime
                .block_on(async { lock.acquire_within(LONG).await.unwrap().expect("the lock is free").release().await.unwrap() });
            assert!(begun.elapsed() < 5 * SECOND, "{:?}", begun.elapsed());
        }
    }
}
