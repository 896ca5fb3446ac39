//! A lock that is handed on is returned with its full lease, unless the guard is wanted at once.

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::*;

/// A waiter for the lock `lock` in a process of its own.
fn waits(store: &Arc<UnreliableStore>, full: bool) -> JoinHandle<Guard> {
    let locks = elsewhere(store).with_full_lease(full);
    tokio::spawn(async move { super::lock(&locks).acquire().await.unwrap() })
}

#[tokio::test(start_paused = true)]
async fn outage_after_a_handoff_does_not_lose_the_lock() {
    let (store, locks) = setup();
    let readers = locks.read_lock("lock");
    let permits = locks.permit("lock", 1);
    let elsewhere = elsewhere(&store);
    let held = [
        lock(&elsewhere),
        elsewhere.write_lock("lock"),
        elsewhere.permit("lock", 1),
        // Handed on within the process.
        lock(&locks),
    ];
    for (held, wanted) in held.into_iter().zip([lock(&locks), readers, permits, lock(&locks)]) {
        let holder = held.try_acquire().await.unwrap().unwrap();
        let waiter = tokio::spawn(async move { wanted.acquire().await.unwrap() });
        tokio::time::sleep(SECOND).await;
        holder.release().await.unwrap();
        let guard = waiter.await.unwrap();
        store.fail(Op::Renew, Fault::RequestLost, usize::MAX);
        let began = Instant::now();
        guard.lost().await;
        assert!(began.elapsed() > 29 * SECOND, "{:?}", began.elapsed());
        store.fail(Op::Renew, Fault::RequestLost, 0);
        drop(guard);
        locks.wait_idle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn short_outage_during_a_handoff_costs_no_turn() {
    let (store, locks) = setup();
    let holder = lock(&locks).try_acquire().await.unwrap().unwrap();
    let first = waits(&store, true);
    tokio::time::sleep(SECOND).await;
    let second = waits(&store, true);
    tokio::time::sleep(SECOND).await;
    store.fail(Op::Renew, Fault::RequestLost, 1);
    store.fail(Op::Attempt, Fault::RequestLost, 3);
    holder.release().await.unwrap();
    let first = first.await.unwrap();
    assert!(!second.is_finished() && first.held().await.unwrap());
    first.release().await.unwrap();
    assert!(second.await.unwrap().fence() > first.fence());
}

#[tokio::test(start_paused = true)]
async fn outage_longer_than_the_grant_costs_only_the_turn() {
    let (store, locks) = setup();
    let holder = lock(&locks).try_acquire().await.unwrap().unwrap();
    let waiter = waits(&store, true);
    tokio::time::sleep(SECOND).await;
    store.fail(Op::Renew, Fault::Late(100 * SECOND), 1);
    holder.release().await.unwrap();
    tokio::time::sleep(50 * SECOND).await;
    let other = lock(&locks).acquire_within(SECOND).await.unwrap().unwrap();
    tokio::time::sleep(100 * SECOND).await;
    assert!(!waiter.is_finished() && other.held().await.unwrap());
    other.release().await.unwrap();
    assert!(waiter.await.unwrap().held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn guard_without_a_full_lease_is_returned_before_confirmation() {
    let (store, locks) = setup();
    let holder = lock(&locks).try_acquire().await.unwrap().unwrap();
    let waiter = waits(&store, false);
    tokio::time::sleep(SECOND).await;
    store.fail(Op::Renew, Fault::Hangs, usize::MAX);
    holder.release().await.unwrap();
    let (guard, began) = (waiter.await.unwrap(), Instant::now());
    guard.lost().await;
    assert!(began.elapsed() < 10 * SECOND, "{:?}", began.elapsed());
}
