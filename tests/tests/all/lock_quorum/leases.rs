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
