//! Places in the wait queue that outlast their waiters, as after a failover in which the new primary missed that they were
//! served.

use bellwether::clock::Millis;
use bellwether::names::{LockKeys, Prefix};
use bellwether::store::{AcquireRequest, QueueMode, Token};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_granted_to_a_cancelled_waiter_goes_to_the_next() {
    let server = Server::start().unwrap();
    let store: Arc<dyn Store> = StoreBuilder::new(server.url()).open().await.unwrap();
    let lease = 60 * SECOND;
    let holder = lock(&locks(&server).await, lease, true).try_acquire().await.unwrap().unwrap();
    let span = Millis::new("lease", lease).unwrap();
    let request = AcquireRequest { token: Token::random().unwrap(), lease: Some(span), kept: span };
    let keys = LockKeys::new(&Prefix::default(), "lock").unwrap();
    store.attempt(&keys, &request, QueueMode { joins: true, ..QueueMode::NONE }).await.unwrap();
    let waiter = tokio::spawn(async move { lock(&Locks::new(store), lease, true).acquire_within(lease / 2).await.unwrap() });
    places_are_taken(&server, 2);
    holder.release().await.unwrap();
    assert!(waiter.await.unwrap().is_some(), "the grant to the missing waiter should end in time");
}
