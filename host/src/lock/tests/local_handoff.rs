//! A holder gives the full lease to the next waiter of its process.

use futures_util::FutureExt as _;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::*;

/// A lock whose short grants last for 3 s.
fn usual(locks: &Locks) -> LockHandle {
    locks.lock("lock")
}

async fn waits(lock: LockHandle) -> JoinHandle<Guard> {
    let waiter = tokio::spawn(async move { lock.acquire().await.unwrap() });
    sleep(SECOND / 20).await;
    waiter
}

fn lease_left(store: &UnreliableStore) -> Duration {
    let keys = LockKeys::new(&crate::Prefix::default(), "lock").unwrap();
    store.inner.lock_info(&keys).unwrap().holders[0].lease_left.unwrap()
}

#[tokio::test(start_paused = true)]
async fn local_handoff_is_one_request() {
    let (store, locks) = setup();
    let mut holder = lock(&locks).try_acquire().await.unwrap().unwrap();
    for _ in 0..40 {
        let waiter = waits(lock(&locks)).await;
        let (before, fence) = (store.requests(), holder.fence());
        holder.release().await.unwrap();
        holder = waiter.await.unwrap();
        assert_eq!((store.requests() - before, lease_left(&store)), (1, 30 * SECOND));
        assert!(holder.fence() > fence);
    }
    sleep(100 * SECOND).await;
    assert!(holder.held().await.unwrap(), "an accepted lock is renewed, and not taken back");
}

#[tokio::test(start_paused = true)]
async fn local_handoff_with_a_late_reply_is_confirmed() {
    let (store, locks) = setup();
    let holder = lock(&locks).try_acquire().await.unwrap().unwrap();
    let waiter = waits(lock(&locks)).await;
    // From a second on, the waiter may poll, and confirm its lock before the reply comes.
    store.fail(Op::Release, Fault::Late(SECOND / 2), 1);
    holder.release().await.unwrap();
    let _guard = waiter.await.unwrap();
    assert_eq!((store.calls(Op::Renew), lease_left(&store)), (1, 30 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn local_handoff_is_taken_back_from_a_waiter_that_is_not_polled() {
    for (is_local, reply_is_lost) in [(true, false), (false, false), (true, true), (false, true)] {
        let (store, locks) = setup();
        let holder = usual(&locks).try_acquire().await.unwrap().unwrap();
        let wanted = usual(&locks);
        let mut forgotten = Box::pin(wanted.acquire());
        assert!((&mut forgotten).now_or_never().is_none());
        let elsewhere = elsewhere(&store);
        let other = waits(usual(if is_local { &locks } else { &elsewhere })).await;
        store.fail(Op::Release, Fault::ReplyLost, reply_is_lost.into());
        let began = Instant::now();
        assert_eq!(holder.release().await.is_err(), reply_is_lost);
        assert_eq!(lease_left(&store), 30 * SECOND);
        let other = other.await.unwrap();
        assert!((3 * SECOND..4 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());

        // It waits like a new caller once it is polled again.
        assert!(tokio::time::timeout(10 * SECOND, &mut forgotten).await.is_err() && other.held().await.unwrap());
        other.release().await.unwrap();
        let guard = forgotten.await.unwrap();
        sleep(10 * SECOND).await;
        assert!(guard.fence() > other.fence() && guard.held().await.unwrap());
        guard.release().await.unwrap();
        sleep(10 * SECOND).await;
        assert_eq!(locks.shared.queues.len(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn local_handoff_is_accepted_or_taken_back_but_never_both() {
    for late in [2990, 2999, 3000, 3001, 3010].map(Duration::from_millis) {
        let (store, locks) = setup();
        let holder = usual(&locks).try_acquire().await.unwrap().unwrap();
        let wanted = usual(&locks);
        let mut slow = Box::pin(wanted.acquire());
        assert!((&mut slow).now_or_never().is_none());
        sleep(SECOND / 20).await;
        holder.release().await.unwrap();
        // The release that takes the lock back is lost, and its repetition comes after the waiter has asked.
        store.fail(Op::Release, Fault::RequestLost, 3);
        sleep(late).await;
        let guard = slow.await.unwrap();
        sleep(20 * SECOND).await;
        assert!(guard.held().await.unwrap(), "polled after {late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn local_handoff_to_a_waiter_that_is_dropped_frees_the_lock_at_once() {
    let (store, locks) = setup();
    let holder = usual(&locks).try_acquire().await.unwrap().unwrap();
    let wanted = usual(&locks);
    let mut dropped = Box::pin(wanted.acquire());
    assert!((&mut dropped).now_or_never().is_none());
    holder.release().await.unwrap();
    drop(dropped);
    sleep(SECOND / 20).await;
    assert!(!usual(&locks).is_locked().await.unwrap());
    sleep(10 * SECOND).await;
    assert_eq!((locks.shared.queues.len(), store.calls(Op::Release)), (0, 3), "the holder's release, and the waiter's two");
}

#[tokio::test(start_paused = true)]
async fn local_handoff_stays_short_where_a_full_lease_is_not_wanted() {
    let (store, locks) = setup();
    for wanted in [usual(&locks).no_lease(), usual(&locks.with_full_lease(false))] {
        let holder = usual(&locks).try_acquire().await.unwrap().unwrap();
        let mut forgotten = Box::pin(wanted.acquire());
        assert!((&mut forgotten).now_or_never().is_none());
        holder.release().await.unwrap();
        assert_eq!(lease_left(&store), 3 * SECOND);
        drop(forgotten);
        locks.wait_idle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn local_handoff_whose_confirmation_fails_does_not_block_the_lock() {
    for (count, lost_attempts) in [(1, 2), (2, 1), (2, 2), (3, 4)] {
        let (store, locks) = setup();
        let holder = usual(&locks).try_acquire().await.unwrap().unwrap();
        let mut waiters = Vec::new();
        for wanted in std::iter::repeat_n(usual(&locks), count) {
            waiters.push(tokio::spawn(async move { wanted.acquire().await.unwrap().release().await.unwrap() }));
            sleep(SECOND / 20).await;
        }
        store.fail(Op::Release, Fault::Late(SECOND / 20), 1);
        store.fail(Op::Renew, Fault::RequestLost, 1);
        store.fail(Op::Attempt, Fault::RequestLost, lost_attempts);
        holder.release().await.unwrap();
        let served = tokio::time::timeout(3 * SECOND, futures_util::future::try_join_all(waiters)).await;
        assert!(served.is_ok_and(|served| served.is_ok()), "{count} waiters, {lost_attempts} lost attempts");
    }
}
