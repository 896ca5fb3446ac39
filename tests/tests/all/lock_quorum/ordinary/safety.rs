//! A lock that no replica in service has does not count.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_of_any_type_is_refused_while_all_replicas_are_silent() {
    let (primary, replicas) = primary_with(2);
    let locks = locks(&primary.url()).await;
    assert!(cycle_each_type(&locks).await.iter().all(Result::is_ok));
    for replica in &replicas {
        replica.pause().unwrap();
    }
    for outcome in cycle_each_type(&locks).await {
        assert!(is_unconfirmed(&outcome), "{outcome:?}");
        let text = outcome.unwrap_err().to_string();
        assert!(replicas.iter().all(|replica| text.contains(&replica.port().to_string())) && text.contains("quorum"), "{text}");
    }
    assert_eq!(locks.held_locks().await.unwrap(), []);
    assert!(cycle_each_type(&locks.with_quorum(Quorum::Off)).await.iter().all(Result::is_ok));
    replicas[0].resume().unwrap();
    assert!(cycle_each_type(&locks).await.iter().all(Result::is_ok));
    assert!(cycle_each_type(&locks.with_quorum(Quorum::All)).await.iter().all(is_unconfirmed));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_on_a_replica_that_lags_when_the_acquire_returns() {
    let primary = Server::start().unwrap();
    let link = Proxy::start(primary.port()).unwrap();
    let replica = acknowledging(&primary, ServerOptions::following(link.port()));
    link.delay(300 * MS);
    let locks = locks(&primary.url()).await;
    let _guard = locks.lock("lock").acquire_within(LONG).await.unwrap().unwrap();
    assert!(holder(&replica).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_extension_and_hand_off_count_only_once_a_replica_has_them() {
    let (primary, replicas) = primary_with(1);
    let (here, there) = (locks(&primary.url()).await, locks(&primary.url()).await);
    for next in [&here, &there] {
        let guard = here.lock("lock").acquire_within(LONG).await.unwrap().unwrap();
        replicas[0].pause().unwrap();
        let lease = guard.valid_for();
        assert!(is_unconfirmed(&guard.renew().await) && is_unconfirmed(&guard.extend(100 * SECOND).await));
        assert!(guard.valid_for() < lease && guard.remaining().await.unwrap() < lease);
        let next = next.lock("lock");
        let (handed_on, ()) = tokio::join!(next.acquire_within(2 * SECOND), async {
            tokio::time::sleep(300 * MS).await;
            guard.release().await.unwrap();
        });
        assert!(is_unconfirmed(&handed_on), "{handed_on:?}");
        replicas[0].resume().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn primary_grants_nothing_after_one_of_its_replicas_is_promoted_or_all_are_cut_off() {
    for count in [1, 2] {
        let (primary, replicas) = primary_with(count);
        let locks = locks(&primary.url()).await;
        let guard = locks.lock("held").acquire_within(LONG).await.unwrap().unwrap();
        replicas[0].command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
        until("the replica to leave", || Ok((primary.info("connected_slaves")? < count as u64).then_some(()))).unwrap();
        // A process relies on what the primary has said within the last 20 ms.
        tokio::time::sleep(20 * MS).await;
        assert!(is_unconfirmed(&cycle(&locks, "lock").await) && is_unconfirmed(&guard.renew().await), "{count} replicas");
    }
    let (primary, replicas) = primary_with(1);
    let locks = locks(&primary.url()).await;
    cycle(&locks, "lock").await.unwrap();
    replicas[0].cut_off().unwrap();
    assert!(is_unconfirmed(&cycle(&locks, "lock").await));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_follows_the_address_at_once_after_a_hidden_replica_is_promoted() {
    let primary = Server::start().unwrap();
    let address = Proxy::start(primary.port()).unwrap();
    let replica = replica_with(&primary, &HIDDEN);
    let locks = locks(&address.url()).await;
    cycle(&locks, "lock").await.unwrap();
    replica.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    address.lead_to(replica.port());
    let guard = locks.lock("lock").acquire_within(LONG).await.unwrap();
    assert!(guard.is_some() && holder(&replica).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_process_behind_sentinel_knows_of_replicas_that_have_left() {
    let sentinel = Sentinel::start().unwrap();
    cycle(&locks(&sentinel.url()).await, "lock").await.unwrap();
    sentinel.replicas().unwrap().iter().for_each(|replica| replica.cut_off().unwrap());
    let outcome = cycle(&locks(&sentinel.url()).await, "lock").await;
    assert!(is_unconfirmed(&outcome), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_in_a_moving_slot_is_confirmed_by_the_node_that_has_it() {
    let cluster = Cluster::start().unwrap();
    let locks = locks(&cluster.url()).await;
    let source = cluster.primary_of("lock").unwrap();
    let elsewhere = (0..100).map(|n| n.to_string()).find(|key| cluster.primary_of(key).unwrap().port() != source.port()).unwrap();
    let (target, its_replicas) = (cluster.primary_of(&elsewhere).unwrap(), cluster.replicas_of(&elsewhere).unwrap());
    let _moving = cluster.begin_move_to("lock", target).unwrap();
    let guard = locks.lock("lock").acquire_within(LONG).await.unwrap().unwrap();
    guard.renew().await.unwrap();
    for replica in &its_replicas {
        replica.pause().unwrap();
    }
    assert!(is_unconfirmed(&guard.renew().await));
    guard.release().await.unwrap();
    assert!(is_unconfirmed(&cycle(&locks, "lock").await));
}
