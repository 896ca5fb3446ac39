//! Which replicas count: all that there are now, and each once.

use super::*;

async fn is_granted(locks: &Locks) -> bool {
    let guard = lock(locks, Kind::Quorum).try_acquire().await.unwrap();
    let Some(guard) = guard else { return false };
    guard.release().await.unwrap();
    true
}

async fn acquire_and_release(locks: &Locks) {
    lock(locks, Kind::Quorum).acquire_within(LONG).await.unwrap().expect("the lock is free").release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_has_joined_since_the_last_acquire_counts() {
    let (primary, _first) = primary_with(1);
    let locks = locks(&primary.url()).await;
    acquire_and_release(&locks).await;
    let (second, address) = replica_behind_proxy(&primary);
    address.lead_to(NOWHERE);
    assert!(!is_granted(&locks).await, "one of two is no majority");
    address.lead_to(second.port());
    acquire_and_release(&locks).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_has_returned_to_a_cluster_counts_although_it_does_not_follow() {
    let mut cluster = Cluster::start_with_failovers().unwrap();
    let shard = cluster.shard_of("lock").unwrap();
    let locks = locks(&cluster.url()).await;
    cluster.nodes_mut()[shard[1]].kill();
    acquire_and_release(&locks).await;
    cluster.revive().unwrap();
    // From here on, no node may be considered down.
    for node in cluster.nodes() {
        node.command::<()>(&["CONFIG", "SET", "cluster-node-timeout", "600000"]).unwrap();
    }
    cut_off(&cluster.nodes()[shard[0]], &cluster.nodes()[shard[1]]);
    assert!(!is_granted(&locks).await, "one of two is no majority");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_primary_of_a_cluster_counts_until_it_follows_or_has_failed() {
    let cluster = Cluster::start().unwrap();
    let locks = locks(&cluster.url()).await;
    let (old, replicas) = (cluster.primary_of("lock").unwrap(), cluster.replicas_of("lock").unwrap());
    // It learns of the failover only after its pause, and no node gives it up meanwhile.
    let others: Vec<_> = cluster.nodes().iter().filter(|node| node.port() != old.port()).collect();
    old.pause().unwrap();
    replicas[0].command::<()>(&["CLUSTER", "FAILOVER", "TAKEOVER"]).unwrap();
    let id: String = replicas[0].command(&["CLUSTER", "MYID"]).unwrap();
    for node in others {
        let knows = || Ok(node.command::<String>(&["CLUSTER", "NODES"])?.contains(&format!("slave {id}")).then_some(()));
        until("all nodes to know that the other replica follows", knows).unwrap();
    }
    // The first requests go to the old primary.
    while lock(&locks, Kind::Simple).is_locked().await.is_err() {
        tokio::time::sleep(MS).await;
    }
    assert!(!is_granted(&locks).await, "one of two is no majority");
    old.resume().unwrap();
    let _guard = lock(&locks, Kind::Quorum).acquire_within(LONG).await.unwrap().unwrap();
    assert!(holder(old).is_some() && holder(replicas[1]).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn address_of_a_replica_that_leads_to_another_server_confirms_nothing() {
    let (primary, first) = primary_with(1);
    let (second, address) = replica_behind_proxy(&primary);
    let locks = locks(&primary.url()).await;
    acquire_and_release(&locks).await;
    cut_off(&primary, &second);
    for (other, what) in [(&primary, "the primary"), (&first[0], "the other replica")] {
        address.lead_to(other.port());
        address.disconnect();
        assert!(!is_granted(&locks).await, "{what} has confirmed in place of a replica");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_replicas_that_announce_one_address_count_as_two() {
    let (primary, first) = primary_with(1);
    let _second = replica_announcing(&primary, first[0].port());
    assert!(!is_granted(&locks(&primary.url()).await).await, "only one of two can be asked");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promoted_replica_neither_confirms_for_the_old_primary_nor_counts_as_its_own_replica() {
    let (primary, replicas) = primary_with(2);
    let address = Proxy::start(primary.port()).unwrap();
    let locks = locks(&address.url()).await;
    let guard = lock(&locks, Kind::Quorum).acquire_within(LONG).await.unwrap().unwrap();
    replicas[0].command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    assert!(guard.renew().await.is_err());
    replicas[1].command::<()>(&["REPLICAOF", "127.0.0.1", &replicas[0].port().to_string()]).unwrap();
    address.lead_to(replicas[0].port());
    address.disconnect();
    let next = locks.lock("next").quorum(Quorum::Majority);
    assert!(next.acquire_within(LONG).await.unwrap().is_some(), "the new primary has one replica, and that one follows");
}
