use std::pin::Pin;

use futures_util::FutureExt;

use super::*;

/// A store whose operations can be cancelled before they are done, after they are done, and when they have answered.
fn slow() -> (Arc<UnreliableStore>, Locks) {
    let store = Arc::new(UnreliableStore::slow());
    (Arc::clone(&store), Locks::new(store))
}

/// Polls a future `times` times; true if it ended.
fn poll(mut future: Pin<&mut impl Future>, times: usize) -> bool {
    (0..times).any(|_| future.as_mut().now_or_never().is_some())
}

#[tokio::test(start_paused = true)]
async fn cancelled_acquire_leaves_the_lock_to_others() {
    for polls in 0.. {
        let (_, locks) = slow();
        let lock = lock(&locks);
        let ended = poll(Box::pin(lock.acquire()).as_mut(), polls);
        locks.wait_idle().await;
        assert!(!lock.is_locked().await.unwrap(), "cancelled after {polls} polls");
        if ended {
            assert_eq!(polls, 3);
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_waiter_leaves_the_lock_to_others() {
    // Polls before the release, so that it waits; then the rest.
    for (before, after) in (0..12).flat_map(|before| (0..12).map(move |after| (before, after))) {
        let (_, locks) = slow();
        let lock = lock(&locks);
        let guard = lock.try_acquire().await.unwrap().unwrap();
        let mut waiter = Box::pin(lock.acquire());
        assert!(!poll(waiter.as_mut(), before));
        guard.release().await.unwrap();
        poll(waiter.as_mut(), after);
        drop(waiter);
        locks.wait_idle().await;
        assert!(!lock.is_locked().await.unwrap(), "cancelled after {before} and {after} polls");
        assert!(lock.try_acquire().await.unwrap().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_release_continues_in_the_background() {
    for polls in 0.. {
        let (store, locks) = slow();
        let lock = lock(&locks);
        let guard = lock.try_acquire().await.unwrap().unwrap();
        let ended = poll(Box::pin(guard.release()).as_mut(), polls);
        assert_eq!(guard.lost().now_or_never().is_some(), polls > 0);
        drop(guard);
        locks.wait_idle().await;
        assert!(!lock.is_locked().await.unwrap(), "cancelled after {polls} polls");
        if ended {
            assert_eq!(store.calls(Op::Release), 1);
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_adoption_leaves_no_lock_without_an_owner() {
    for polls in 0.. {
        let (_, locks) = slow();
        let lock = lock(&locks);
        let token = lock.try_acquire().await.unwrap().unwrap().hand_over().await.unwrap();
        let ended = poll(Box::pin(lock.adopt(&token)).as_mut(), polls);
        locks.wait_idle().await;
        let (heard, again) = (polls > 1, lock.adopt(&token).await);
        assert_eq!(again.is_ok(), !heard, "cancelled after {polls} polls, the lock is still the token's");
        assert_eq!(lock.is_locked().await.unwrap(), !heard, "cancelled after {polls} polls, it was let go");
        if ended {
            assert_eq!(polls, 3);
            return;
        }
    }
}

#[test]
fn guard_can_be_dropped_outside_of_a_runtime() {
    let (_, locks) = setup();
    let lock = lock(&locks);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let (dropped, outlives) = runtime.block_on(async {
        let other = locks.lock("other");
        (lock.try_acquire().await.unwrap(), other.try_acquire().await.unwrap())
    });
    drop(dropped);
    runtime.block_on(locks.wait_idle());
    assert!(!runtime.block_on(lock.is_locked()).unwrap());
    drop(runtime);
    drop(outlives);
    assert!(locks.wait_idle().now_or_never().is_some(), "the lease is what ends it");
}

#[test]
fn queue_is_served_by_another_runtime_if_the_first_has_ended() {
    let (_, locks) = setup();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let (first, second) = (runtime(), runtime());
    let lock = lock(&locks);
    let guard = second.block_on(lock.try_acquire()).unwrap().unwrap();
    first.block_on(async { assert!(lock.acquire().now_or_never().is_none()) });
    drop(first);
    second.block_on(async {
        let begun = tokio::time::Instant::now();
        let (waited, released) = tokio::join!(lock.acquire_within(SECOND), guard.release());
        released.unwrap();
        waited.unwrap().unwrap().release().await.unwrap();
        assert!(begun.elapsed() < SECOND, "{:?}", begun.elapsed());
    });
}

#[test]
fn waiters_of_an_ended_runtime_block_others_only_briefly() {
    let (store, locks) = setup();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let (first, second) = (runtime(), runtime());
    let [fair, reading, writing] =
        [locks.lock("fair"), locks.read_lock("rw"), locks.write_lock("rw")].map(|lock| lock.fair(true).retry(SECOND));
    let (held, read) = second.block_on(async {
        let (held, read) = tokio::join!(fair.try_acquire(), reading.try_acquire());
        (held.unwrap().unwrap(), read.unwrap().unwrap())
    });
    first.block_on(async {
        let waits = |lock: LockHandle| tokio::spawn(async move { lock.acquire().await });
        let _waiters = (waits(fair.clone()), waits(writing.clone()));
        let waiters_of = |lock: &LockHandle| store.inner.lock_info(&lock.opened_for_test().keys).map(|seen| seen.waiters);
        while (waiters_of(&fair), waiters_of(&writing)) != (Some(1), Some(1)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    drop(first);
    second.block_on(async {
        held.release().await.unwrap();
        let begun = tokio::time::Instant::now();
        let (mut fair_guard, mut writer) = (None, None);
        while fair_guard.is_none() || writer.is_none() {
            // They never wait, so no place of those who have gone is taken back.
            fair_guard = fair_guard.or(fair.try_acquire().await.unwrap());
            writer = writer.or(reading.try_acquire().await.unwrap());
            assert!(begun.elapsed() < 4 * SECOND, "{fair_guard:?} {writer:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        drop(read);
    });
}

#[tokio::test(start_paused = true)]
async fn failed_waiter_leaves_no_place_behind() {
    let store = Arc::new(UnreliableStore::default());
    let locks = Locks::new(Arc::clone(&store) as Arc<dyn Store>);
    let lock = locks.lock("fails").fair(true).retry(SECOND);
    let guard = lock.try_acquire().await.unwrap().unwrap();
    let waiter = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await }
    });
    let waiting = || store.inner.lock_info(&lock.opened_for_test().keys).map(|seen| seen.waiters);
    while waiting() != Some(1) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    store.fail(Op::Attempt, Fault::Refused, usize::MAX);
    assert!(matches!(waiter.await.unwrap(), Err(Error::Unavailable(_))));
    locks.wait_idle().await;
    assert_eq!(waiting(), Some(0));
    guard.release().await.unwrap();
    assert!(!lock.is_locked().await.unwrap(), "it was given to nobody");
}

#[tokio::test(start_paused = true)]
async fn place_is_given_up_after_an_outage_longer_than_the_lease() {
    let (store, locks) = setup();
    let lock = locks.lock("lock").lease(3 * SECOND).fair(true).retry(SECOND);
    let guard = lock.try_acquire().await.unwrap().unwrap();
    let waiter = || {
        let lock = lock.clone();
        tokio::spawn(async move { lock.acquire().await })
    };
    let (gives_up, stays) = (waiter(), waiter());
    let waiting = || store.inner.lock_info(&lock.opened_for_test().keys).map(|seen| seen.waiters);
    while waiting() != Some(2) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    store.fail(Op::Release, Fault::RequestLost, usize::MAX);
    gives_up.abort();
    tokio::time::sleep(60 * SECOND).await;
    assert_eq!(waiting(), Some(2), "the other keeps both");
    locks.wait_idle().now_or_never().expect("nobody waits for longer than a lease");
    store.fail(Op::Release, Fault::RequestLost, 0);
    tokio::time::sleep(3 * SECOND).await;
    assert_eq!(waiting(), Some(1));
    guard.release().await.unwrap();
    assert!(stays.await.unwrap().is_ok());
}
