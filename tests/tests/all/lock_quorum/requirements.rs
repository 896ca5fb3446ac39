//! The requirements of quorum locks, and the errors when they are not met.

use super::*;

#[tokio::test]
async fn quorum_lock_on_a_store_without_replicas_is_rejected_with_a_remedy() {
    let memory = locks("memory:").await;
    let refused = memory.lock("lock").quorum(Quorum::Majority).check().unwrap_err();
    assert!(matches!(&refused, Error::Invalid(Invalid::NoReplicas { store }) if store == "memory:"), "{refused}");

    let server = Server::start().unwrap();
    let locks = locks(&server.url()).await;
    let begun = Instant::now();
    let refused = lock(&locks, Kind::Quorum).acquire_within(LONG).await.unwrap_err();
    assert!(matches!(&refused, Error::Invalid(Invalid::NoReplicas { store }) if *store == server.url()), "{refused}");
    assert!(begun.elapsed() < 5 * SECOND, "it should not wait for replicas that do not exist");
    assert!(refused.to_string().contains("use kind simple"), "{refused}");
    assert_eq!(holder(&server), None, "the rejected lock should not be held");
}

#[tokio::test]
async fn quorum_lock_without_a_lease_is_rejected() {
    let refused = locks("memory:").await.lock("lock").quorum(Quorum::Majority).no_lease().check().unwrap_err();
    assert!(matches!(refused, Error::Invalid(Invalid::QuorumWithoutLease)), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_larger_than_the_replica_count_is_rejected_but_missing_replicas_are_waited_for() {
    let (primary, mut replicas) = primary_with(2);
    let locks = locks(&primary.url()).await;
    let three = lock(&locks.with_quorum(at_least(3)), Kind::Quorum);
    let refused = three.acquire_within(LONG).await.unwrap_err();
    assert!(matches!(refused, Error::Invalid(Invalid::TooFewReplicas { wanted: 3, replicas: 2, .. })), "{refused}");

    let two = lock(&locks.with_quorum(at_least(2)), Kind::Quorum);
    two.try_acquire().await.unwrap().unwrap().release().await.unwrap();
    replicas[0].kill();
    assert!(two.acquire_within(300 * MS).await.unwrap().is_none());
    let any = lock(&locks, Kind::Quorum);
    assert!(
        any.acquire_within(300 * MS).await.unwrap().is_none(),
        "the missing replica may have been promoted, so one of two is no majority"
    );
    let one = lock(&locks.with_quorum(at_least(1)), Kind::Quorum);
    one.acquire_within(LONG).await.unwrap().expect("one replica is left").release().await.unwrap();
    replicas[1].kill();
    assert!(
        any.acquire_within(300 * MS).await.unwrap().is_none(),
        "a store that had replicas should be waited for, not rejected"
    );
    for replica in &mut replicas {
        replica.restart().unwrap();
    }
    two.acquire_within(LONG).await.unwrap().unwrap().release().await.unwrap();
}
