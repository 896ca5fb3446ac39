//! One address that is pointed at another server, while open connections stay with the old one.

use bellwether::cache::Found;
use bellwether::error::LossReason;
use bellwether::names::{LockKeys, Prefix};
use bellwether::store::Notification;

use super::*;
use crate::attempts::{Attempts, next_but_calls};
use crate::fixtures::demote;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_and_subscriptions_move_with_the_requests() {
    let (old, new) = primary_and_replica();
    let address = Proxy::start(old.port()).unwrap();
    let store = open(&address.url()).await;
    let locks = Locks::new(store.clone());
    let mut watch = store.watch(&LockKeys::new(&Prefix::default(), "watched").unwrap()).await.unwrap();
    let before = locks.lock("before").acquire().await.unwrap();
    before.renew().await.unwrap();
    before.release().await.unwrap();
    address.lead_to(new.port());
    demote(&old, &new);

    let guard = locks.lock("after").lease(3 * SECOND).acquire().await.unwrap();
    let cache = Caches::new(store).cache("c").open().unwrap();
    let Found::<u8>::Vacant(vacancy) = cache.lookup("key", SECOND).await.unwrap() else { panic!("it has a value") };
    guard.while_held(sleep(4 * SECOND)).await.unwrap();
    assert!(guard.held().await.unwrap() && vacancy.fill(&1, None).await.unwrap());
    assert_eq!(timeout(FOLLOWS_WITHIN, next_but_calls(&mut watch)).await.unwrap(), Notification::Doubt);
    assert_eq!(new.command::<Vec<String>>(&["PUBSUB", "CHANNELS", "*watched*"]).unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn demoted_server_cannot_end_a_lock() {
    let (old, new) = primary_and_replica();
    let address = Proxy::start(old.port()).unwrap();
    let guard = Locks::new(open(&address.url()).await).lock("job").lease(600 * SECOND).acquire().await.unwrap();
    guard.renew().await.unwrap();
    until("the replica to have the lock", || Ok(new.command::<bool>(&["EXISTS", "job"])?.then_some(()))).unwrap();
    new.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    old.command::<()>(&["FLUSHALL"]).unwrap();
    demote(&old, &new);
    address.lead_to(new.port());
    guard.renew().await.unwrap();
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_does_not_reach_a_waiter_that_listens_at_a_replica() {
    let (old, new) = primary_and_replica();
    let (store, lock) = (open(&old.url()).await, LockKeys::new(&Prefix::default(), "job").unwrap());
    let holder = Locks::new(store.clone()).lock("job").acquire().await.unwrap().hand_over().await.unwrap();
    let mut watch = store.watch(&lock).await.unwrap();
    store.queue(&lock).await;
    let channel = old.command::<Vec<String>>(&["PUBSUB", "CHANNELS", "*job*"]).unwrap().remove(0);
    until("the replica to have the waiter", || Ok(new.command::<bool>(&["EXISTS", lock.queue()])?.then_some(()))).unwrap();
    new.command::<()>(&["REPLICAOF", "NO", "ONE"]).unwrap();
    old.command::<()>(&["REPLICAOF", "127.0.0.1", &new.port().to_string()]).unwrap();
    wait_until_linked(&old);
    // The waiter counts as alive, however long that took.
    let client = channel.rsplit(':').next().unwrap();
    new.command::<()>(&["ZADD", lock.alive(), "99999999999999", client]).unwrap();

    let there = Locks::new(open(&new.url()).await);
    there.lock("job").adopt(&holder).await.unwrap().release().await.unwrap();
    assert!(!new.command::<bool>(&["EXISTS", "job"]).unwrap(), "the new primary has withdrawn the grant");
    new.command::<()>(&["PUBLISH", &channel, "the last message"]).unwrap();
    assert_eq!(timeout(FOLLOWS_WITHIN, next_but_calls(&mut watch)).await.unwrap(), Notification::Doubt);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_follows_an_address_although_the_old_server_keeps_running() {
    let (old, new) = (Server::start().unwrap(), Server::start().unwrap());
    let address = Proxy::start(old.port()).unwrap();
    let locks = Locks::new(open(&address.url()).await);
    let guard = locks.lock("job").lease(6 * SECOND).acquire().await.unwrap();
    guard.renew().await.unwrap();
    address.lead_to(new.port());
    wait_until_locks_are_on(&new, &locks).await;
    timeout(FOLLOWS_WITHIN, guard.lost()).await.expect("the lock is still renewed on the old server");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn address_that_also_leads_to_a_replica_does_not_take_the_process_from_its_primary() {
    let (primary, replica) = primary_and_replica();
    let address = Proxy::start(primary.port()).unwrap();
    let locks = Locks::new(open(&address.url()).await);
    address.lead_to(replica.port());
    let guard = locks.lock("job").lease(3 * SECOND).acquire().await.unwrap();
    guard.while_held(sleep(4 * SECOND)).await.unwrap();
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_names_a_restart_only_if_there_was_one() {
    let mut server = Server::start().unwrap();
    let locks = Locks::new(open(&server.url()).await);
    for restarts in [true, false] {
        let guard = locks.lock("job").lease(600 * SECOND).acquire().await.unwrap();
        if restarts {
            server.restart().unwrap();
        } else {
            server.command::<()>(&["DEL", "job"]).unwrap();
        }
        assert!(!guard.held().await.unwrap());
        let loss = guard.loss().unwrap();
        assert_eq!((loss.reason(), loss.to_string().contains("restart")), (LossReason::Gone, restarts), "{loss}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_are_renewed_where_they_are_taken_although_servers_do_not_tell_who_they_are() {
    let [old, new] = [(); 2].map(|()| anonymous_server());
    let address = Proxy::start(old.port()).unwrap();
    let locks = Locks::new(open(&address.url()).await);
    address.lead_to(new.port());
    assert!(!locks.lock("first").acquire().await.unwrap().held().await.unwrap(), "it was taken on the old server");
    assert!(locks.lock("second").acquire().await.unwrap().held().await.unwrap());
}
