//! Quorum locks while replicas are paused.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_replica_prevents_a_quorum_of_two_until_it_resumes() {
    let cluster = Cluster::start().unwrap();
    let locks = locks(&cluster.url()).await;
    let lock = lock(&locks, Kind::Quorum);
    lock.try_acquire().await.unwrap().unwrap().release().await.unwrap();
    let (primary, replicas) = (cluster.primary_of("lock").unwrap(), cluster.replicas_of("lock").unwrap());
    replicas[0].pause().unwrap();
    let begun = Instant::now();
    assert!(lock.acquire_within(500 * MS).await.unwrap().is_none());
    assert!((500 * MS..3 * SECOND).contains(&begun.elapsed()), "{:?}", begun.elapsed());
    assert_eq!(holder(primary), None);
    replicas[0].resume().unwrap();
    let guard = lock.acquire_within(LONG).await.unwrap().unwrap();
    assert!(replicas.iter().all(|replica| holder(replica).is_some()));
    guard.release().await.unwrap();
    for attempt in 0..50 {
        assert!(lock.try_acquire().await.unwrap().is_some(), "attempt {attempt}");
        locks.wait_idle().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_replica_does_not_delay_a_quorum_of_the_others() {
    let (primary, replicas) = primary_with(3);
    let locks = locks(&primary.url()).await;
    let two = lock(&locks, Kind::Quorum);
    two.try_acquire().await.unwrap().unwrap().release().await.unwrap();
    replicas[1].pause().unwrap();
    let mut fastest = SECOND;
    for _ in 0..20 {
        let begun = Instant::now();
        two.try_acquire().await.unwrap().expect("two of three replicas answer").release().await.unwrap();
        fastest = fastest.min(begun.elapsed());
    }
    assert!(fastest < 100 * MS, "{fastest:?}");
    let all = lock(&locks.with_quorum(Quorum::All), Kind::Quorum);
    let begun = Instant::now();
    assert!(all.try_acquire().await.unwrap().is_none());
    assert!(
        (SECOND..3 * SECOND).contains(&begun.elapsed()),
        "an acquire without a wait should give up after a second: {:?}",
        begun.elapsed()
    );
    assert_eq!(holder(&primary), None);
    let (woken, ()) = tokio::join!(all.acquire_within(LONG), async {
        tokio::time::sleep(50 * MS).await;
        replicas[1].resume().unwrap();
    });
    woken.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_acquire_that_is_cancelled_leaves_the_lock_free() {
    let (primary, replicas) = primary_with(1);
    let locks = locks(&primary.url()).await;
    replicas[0].pause().unwrap();
    for time in [1, 10, 100] {
        let cancelled = tokio::time::timeout(time * MS, lock(&locks, Kind::Quorum).acquire()).await;
        assert!(cancelled.is_err());
        locks.wait_idle().await;
        assert_eq!(holder(&primary), None);
    }
    replicas[0].resume().unwrap();
    lock(&locks, Kind::Quorum).acquire_within(LONG).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_that_ends_before_the_quorum_is_reached_acquires_nothing() {
    let (primary, replicas) = primary_with(1);
    let locks = locks(&primary.url()).await;
    replicas[0].pause().unwrap();
    let short = locks.lock("lock").quorum(Quorum::Majority).lease(300 * MS).retry(50 * MS);
    let begun = Instant::now();
    assert!(short.acquire_within(SECOND).await.unwrap().is_none());
    assert!((SECOND..3 * SECOND).contains(&begun.elapsed()), "{:?}", begun.elapsed());
    let begun = Instant::now();
    assert!(short.try_acquire().await.unwrap().is_none());
    assert!(begun.elapsed() >= 140 * MS, "an acquire should take up to half of the lease: {:?}", begun.elapsed());
    replicas[0].resume().unwrap();
    assert!(short.acquire_within(LONG).await.unwrap().is_some());
    // The confirmation may use up nearly all of so short a lease.
    let guard = lock(&locks, Kind::Quorum).acquire_within(LONG).await.unwrap().unwrap();
    assert!(guard.held().await.unwrap());
    guard.release().await.unwrap();
}
