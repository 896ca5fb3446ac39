//! Quorum locks survive failovers, because the promoted replica has the lock.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_lock_survives_a_failover_right_after_it_was_acquired() {
    let cluster = Cluster::start().unwrap();
    let (here, there) = (locks(&cluster.url()).await, locks(&cluster.url()).await);
    for which in [0, 1, 0, 1] {
        let guard = lock(&here, Kind::Quorum).acquire_within(LONG).await.unwrap().unwrap();
        let replicas = cluster.replicas_of("lock").unwrap();
        cluster.take_over("lock", replicas[which]).unwrap();
        assert!(holder(replicas[which]).is_some(), "the new primary should have the lock");
        assert!(guard.held().await.unwrap());
        for kind in [Kind::Quorum, Kind::Simple] {
            assert!(lock(&there, kind).try_acquire().await.unwrap().is_none(), "{kind:?}");
        }
        guard.release().await.unwrap();
        cluster.wait_until_whole().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_missed_a_lock_loses_a_simple_lock_and_prevents_a_quorum() {
    let cluster = Cluster::start().unwrap();
    let (here, there) = (locks(&cluster.url()).await, locks(&cluster.url()).await);
    let (primary, replicas) = (cluster.primary_of("lock").unwrap(), cluster.replicas_of("lock").unwrap());
    cut_off(primary, replicas[0]);

    assert!(lock(&here, Kind::Quorum).acquire_within(SECOND).await.unwrap().is_none(), "a quorum needs both replicas");
    let simple = lock(&here, Kind::Simple).acquire_within(LONG).await.unwrap().unwrap();
    // A waiter for a quorum gets it at the new primary, once enough of the new replicas have the lock.
    let waiting = tokio::spawn({
        let lock = lock(&there, Kind::Quorum);
        async move { lock.acquire_within(LONG).await }
    });
    cluster.take_over("lock", replicas[0]).unwrap();
    cluster.wait_until_whole().unwrap();
    let quorum = waiting.await.unwrap().unwrap().expect("the lock should be free at the new primary");
    assert!(!simple.held().await.unwrap(), "the first holder should have lost the simple lock");
    assert!(quorum.held().await.unwrap());
    let token = holder(replicas[0]).unwrap();
    assert_eq!([holder(primary), holder(replicas[1])], [Some(token.clone()), Some(token)]);
    quorum.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_acquire_follows_a_failover_while_it_counts_replicas() {
    let cluster = Cluster::start().unwrap();
    let locks = locks(&cluster.url()).await;
    let (primary, replicas) = (cluster.primary_of("lock").unwrap(), cluster.replicas_of("lock").unwrap());
    cut_off(primary, replicas[0]);
    let waiting = tokio::spawn({
        let lock = lock(&locks, Kind::Quorum);
        async move { lock.acquire_within(LONG).await }
    });
    until("the lock to be set", || Ok(holder(replicas[1]))).unwrap();
    cluster.take_over("lock", replicas[0]).unwrap();
    cluster.wait_until_whole().unwrap();
    let guard = waiting.await.unwrap().unwrap().expect("the lock should be free at the new primary");
    assert!(guard.held().await.unwrap());
    assert_eq!(cluster.primary_of("lock").unwrap().port(), replicas[0].port());
    assert!(cluster.replicas_of("lock").unwrap().iter().all(|replica| holder(replica).is_some()));
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_is_reached_again_after_the_primary_died() {
    let mut cluster = Cluster::start_with_failovers().unwrap();
    let locks = locks(&cluster.url()).await;
    let lock = lock(&locks, Kind::Quorum);
    let guard = lock.acquire_within(LONG).await.unwrap().unwrap();
    cluster.kill_primary_of("lock").unwrap();
    assert!(guard.held().await.unwrap());
    guard.release().await.unwrap();
    // The quorum is the one replica that is left.
    lock.acquire_within(LONG).await.unwrap().unwrap().release().await.unwrap();
    cluster.revive().unwrap();
    let all = locks.lock("lock").quorum(at_least(2));
    all.acquire_within(LONG).await.unwrap().unwrap().release().await.unwrap();
}

/// During a failover, the promoted replica leaves the old primary first, so the old primary lists only the others. The Sentinels
/// still list it as a replica for about a second.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_acquired_at_any_moment_of_a_sentinel_failover_is_held_after_it() {
    let mut set = Sentinel::start().unwrap();
    let url = set.url();
    let failover = tokio::task::spawn_blocking(move || {
        set.failover().unwrap();
        set
    });
    let known = locks(&url).await;
    let (mut guards, mut number, mut after) = (Vec::new(), 0, 0);
    while after < 20 {
        number += 1;
        after += u32::from(failover.is_finished());
        // Every second attempt comes from a process that knows the replicas already.
        let fresh = if number % 2 == 0 { known.clone() } else { locks(&url).await };
        let lock = fresh.lock(&format!("lock-{number}")).quorum(Quorum::Majority).lease(60 * SECOND);
        if let Ok(Some(guard)) = lock.try_acquire().await {
            guards.push(guard);
        }
    }
    let set = failover.await.unwrap();
    let primary = set.primary().unwrap();
    let lost: Vec<_> = guards
        .iter()
        .map(bellwether::lock::Guard::name)
        .filter(|name| primary.command::<Option<String>>(&["GET", name]).unwrap().is_none())
        .collect();
    assert!(lost.is_empty(), "{} locks were acquired by quorum, and these were lost: {lost:?}", guards.len());
    assert!(!guards.is_empty(), "no lock was acquired");
}
