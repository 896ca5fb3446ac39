//! Places in the store's queue that outlast their waiters, as after a failover to a primary that had not received everything.

use tokio::time::Instant;

use super::*;
use crate::store::{AcquireRequest, QueueMode};

/// Takes a place for a token that is not in use.
async fn leave_place(store: &UnreliableStore, lock: &LockHandle) {
    let lock = lock.opened_for_test();
    let request = AcquireRequest { token: Token::random().unwrap(), lease: lock.options.lease, kept: lock.options.place_ttl };
    let queueing = QueueMode { joins: true, ..QueueMode::NONE };
    assert!(matches!(store.attempt(&lock.keys, &request, queueing).await, Ok(Attempt::Busy { .. })));
}

#[tokio::test(start_paused = true)]
async fn grant_to_a_waiter_that_has_left_goes_to_the_next() {
    let (store, locks) = setup();
    let elsewhere = elsewhere(&store);
    let writer_elsewhere = elsewhere.write_lock("lock").retry(20 * SECOND);
    let (reader, writer) = (locks.read_lock("lock").retry(20 * SECOND), locks.write_lock("lock").retry(20 * SECOND));
    let cases = [
        (lock(&elsewhere), lock(&locks), vec![lock(&locks), lock(&locks)]),
        (writer_elsewhere.clone(), reader.clone(), vec![writer.clone(), reader.clone()]),
        (writer_elsewhere, writer.clone(), vec![reader, writer]),
    ];
    for (held, wanted, left) in cases {
        let holder = held.try_acquire().await.unwrap().unwrap();
        for lock in left {
            leave_place(&store, &lock).await;
        }
        let waiter = tokio::spawn(async move { wanted.acquire().await.unwrap() });
        tokio::time::sleep(SECOND).await;
        let released = Instant::now();
        holder.release().await.unwrap();
        let guard = waiter.await.unwrap();
        assert!(released.elapsed() < SECOND, "{:?}", released.elapsed());
        guard.release().await.unwrap();
        // A place that was left may have been granted the name, which the next case wants as another type.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
