//! A guard trusts only the lease that the replicas were seen to have.

use bellwether::error::{Unavailable, UnavailableReason};

use super::*;

fn is_no_quorum(outcome: &Result<(), Error>) -> bool {
    matches!(outcome, Err(Error::Unavailable(Unavailable { why: UnavailableReason::NoQuorum, .. })))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_that_no_replica_received_does_not_count_however_little_it_is() {
    let (primary, replicas) = primary_with(1);
    let locks = locks(&primary.url()).await;
    let guard = locks.lock("lock").lease(600 * SECOND).renew(false).quorum(Quorum::Majority).acquire().await.unwrap();
    guard.extend(MS).await.unwrap();
    replicas[0].cut_off().unwrap();
    for by in [MS, 30 * SECOND] {
        assert!(is_no_quorum(&guard.extend(by).await), "{by:?}");
    }
    assert!(guard.remaining().await.unwrap().unwrap() <= 600 * SECOND);
    assert!(is_no_quorum(&guard.renew().await));
    primary.command::<()>(&["PERSIST", "lock"]).unwrap();
    assert!(guard.remaining().await.unwrap().is_some(), "only the primary keeps it for ever");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guard_is_lost_before_a_replica_with_a_fast_clock_drops_the_lock() {
    let primary = Server::start().unwrap();
    let (replica, address) = replica_behind_proxy(&primary);
    replica.command::<()>(&["CONFIG", "SET", "replica-read-only", "no"]).unwrap();
    address.lead_to(NOWHERE);
    let lock = locks(&primary.url()).await.lock("lock").lease(10 * SECOND).renew(false).quorum(Quorum::Majority);
    let acquired = tokio::spawn(async move { lock.acquire().await.unwrap() });
    until("the lock to arrive", || Ok(holder(&replica))).unwrap();
    // A replica whose clock is ahead has that much less time left.
    let left: u64 = replica.command(&["PTTL", "lock"]).unwrap();
    replica.command::<()>(&["PEXPIRE", "lock", &(left - 700).to_string()]).unwrap();
    address.lead_to(replica.port());
    let guard = acquired.await.unwrap();
    until("the replica to drop the lock", || Ok(holder(&replica).is_none().then_some(()))).unwrap();
    assert!(guard.loss().is_some());
}

/// A primary, and a replica that follows it over a link.
async fn lock_with_a_link() -> (LockHandle, Proxy, [Server; 2]) {
    let primary = Server::start().unwrap();
    let link = Proxy::start(primary.port()).unwrap();
    let replica = Server::start_with(ServerOptions::following(link.port())).unwrap();
    redis::pipe().set("followed", 1).cmd("WAIT").arg(1).arg(0).exec(&mut primary.connection().unwrap()).unwrap();
    let lock = lock(&locks(&primary.url()).await, Kind::Quorum);
    lock.acquire().await.unwrap().release().await.unwrap();
    (lock, link, [primary, replica])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_that_grants_a_lock_despite_its_lag_also_keeps_it() {
    let (lock, link, _servers) = lock_with_a_link().await;
    link.delay(1300 * MS);
    let guard = lock.lease(6 * SECOND).acquire().await.unwrap();
    guard.while_held(tokio::time::sleep(6 * SECOND)).await.unwrap();
    guard.extend(SECOND).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_lock_starts_with_most_of_its_lease_or_not_at_all() {
    let (lock, link, [_primary, replica]) = lock_with_a_link().await;
    replica.pause().unwrap();
    let long = lock.clone().lease(5 * SECOND).renew(false);
    let (guard, ()) = tokio::join!(long.acquire(), async {
        tokio::time::sleep(3 * SECOND).await;
        replica.resume().unwrap();
    });
    let guard = guard.unwrap();
    assert!(guard.remaining().await.unwrap().unwrap() > 2500 * MS);
    guard.release().await.unwrap();
    link.delay(700 * MS);
    assert!(lock.lease(SECOND).acquire_within(2 * SECOND).await.unwrap().is_none());
}
