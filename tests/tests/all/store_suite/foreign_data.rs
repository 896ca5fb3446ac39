//! Keys next to a lock that contain data of another program. An operation that needs such a key names it in its error and changes
//! nothing. A release succeeds, and the holder keeps its lock until then.

use bellwether::store::BreakOutcome;

use super::lock_info::fingerprint;
use super::shared_locks::{permit, rw};
use super::*;

const JOINS: QueueMode = QueueMode { joins: true, fair: false, brief: true };
const FAIR: QueueMode = QueueMode { joins: true, fair: true, brief: true };

/// Stores other data under a key of the wait queue.
fn store_foreign_data(key: &str) {
    SERVER.command::<u64>(&["DEL", key]).unwrap_or_default();
    SERVER.command::<()>(&["SET", key, "something else"]).unwrap();
}

fn exists(key: &str) -> bool {
    SERVER.command::<u64>(&["EXISTS", key]).unwrap() > 0
}

#[track_caller]
fn assert_names_key(outcome: Result<Attempt, Error>, expected: &str) {
    match outcome {
        Err(Error::Invalid(Invalid::ForeignKey { key, why })) => {
            assert!(key == expected && why.contains("WRONGTYPE"), "{key}: {why}");
        }
        other => panic!("{other:?}"),
    }
}

/// The keys of a lock's wait queue, and whether each one is the queue itself.
fn queue_keys(lock: &LockKeys) -> [(&str, bool); 2] {
    [(lock.queue(), true), (lock.alive(), false)]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_data_under_a_queue_key_is_reported_to_waiters() {
    let store = opened(&SERVER.url()).await;
    let attempt =
        async |lock: &LockKeys, queueing| store.attempt(lock, &acquire_request(&token(), Some(ms(LONG))), queueing).await;
    let (_, writer) = rw("foreign-place");
    for (number, lock) in [lock("foreign-place"), writer, permit("foreign-place", 1)].into_iter().enumerate() {
        let holder = token();
        fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
        for (key, is_queue) in queue_keys(&lock) {
            store_foreign_data(key);
            assert_names_key(attempt(&lock, JOINS).await, key);
            assert_names_key(attempt(&lock, FAIR).await, key);
            assert_eq!(exists(lock.queue()), is_queue, "a failed attempt should leave no place in the queue");
            assert_eq!(exists(lock.alive()), !is_queue);
            assert!(store.holding(&lock, &holder).await.unwrap() != LeaseStatus::No);
            // No waiter has a place, so an attempt without a place works.
            if number == 0 {
                assert!(matches!(attempt(&lock, QueueMode::NONE).await, Ok(Attempt::Busy { .. })));
            }
            SERVER.command::<()>(&["DEL", key]).unwrap();
        }
        store_foreign_data(lock.queue());
        assert_eq!(store.release(&lock, Release::of(&holder)).await.unwrap(), ReleaseOutcome::Now);
        assert_names_key(attempt(&lock, FAIR).await, lock.queue());
        assert!(!store.is_locked(&lock).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_works_whatever_is_stored_under_the_queue_keys() {
    let store = opened(&SERVER.url()).await;
    let (reader, writer) = rw("foreign-release");
    for lock in [lock("foreign-release"), reader, writer, permit("foreign-release", 1)] {
        for (key, _) in queue_keys(&lock) {
            // The lock is released once with a waiter and once without.
            for waits in [true, false] {
                let (holder, after) = (token(), token());
                fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
                let watch = store.watch(&lock).await.unwrap();
                let first = acquire_request(&token(), Some(ms(LONG)));
                if waits && lock.share() != bellwether::names::LockMode::Reader {
                    assert!(matches!(store.attempt(&lock, &first, FAIR).await.unwrap(), Attempt::Busy { .. }));
                }
                store_foreign_data(key);
                assert_eq!(store.release(&lock, Release::of(&holder)).await.unwrap(), ReleaseOutcome::Now, "{key}");
                assert!(exists(key), "the foreign data under {key} should stay");
                assert!(!store.is_locked(&lock).await.unwrap());
                assert_eq!(
                    store.release(&lock, Release::of(&holder)).await.unwrap(),
                    ReleaseOutcome::Before,
                    "a repeated request should have the same result"
                );
                // A waiter can also leave the queue, and a release without a lock is reported.
                let leaving = Release { withdraws: Some(&first), ..Release::of(&first.token) };
                assert_eq!(store.release(&lock, leaving).await.unwrap(), ReleaseOutcome::NotHeld);
                assert!(exists(key), "the foreign data under {key} should stay");
                SERVER.command::<()>(&["DEL", lock.queue(), lock.alive()]).unwrap();
                fence(store.acquire(&lock, &after, Some(ms(LONG))).await.unwrap());
                assert_eq!(store.release(&lock, Release::of(&after)).await.unwrap(), ReleaseOutcome::Now);
                drop(watch);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_to_a_named_waiter_needs_no_queue() {
    let store = opened(&SERVER.url()).await;
    let lock = lock("foreign-next");
    for (key, _) in queue_keys(&lock) {
        for yields in [false, true] {
            let (holder, next) = (token(), acquire_request(&token(), Some(ms(LONG))));
            let first = fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
            store_foreign_data(key);
            let release = Release { next: Some(&next), yields, ..Release::of(&holder) };
            let passed = store.release(&lock, release).await.unwrap();
            assert!(matches!(passed, ReleaseOutcome::Passed { fence, .. } if fence > first), "{key}: {passed:?}");
            assert!(exists(key), "the foreign data under {key} should stay");
            // The next holder confirms the lock without a place in the queue.
            fence(store.attempt(&lock, &next, JOINS).await.unwrap());
            assert_eq!(store.release(&lock, Release::of(&next.token)).await.unwrap(), ReleaseOutcome::Now);
            assert!(exists(key), "the foreign data under {key} should stay");
            SERVER.command::<()>(&["DEL", lock.queue(), lock.alive()]).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn free_lock_is_acquired_without_a_queue() {
    let store = opened(&SERVER.url()).await;
    let (lock, before) = (lock("foreign-free"), token());
    fence(store.acquire(&lock, &before, Some(ms(LONG))).await.unwrap());
    assert_eq!(store.release(&lock, Release::of(&before)).await.unwrap(), ReleaseOutcome::Now);
    for known in [true, false] {
        let waiter = acquire_request(&token(), Some(ms(LONG)));
        store_foreign_data(lock.queue());
        if !known {
            // Without the fence, the script does not take its fast path.
            SERVER.command::<()>(&["DEL", lock.fence()]).unwrap();
        }
        fence(store.attempt(&lock, &waiter, JOINS).await.unwrap());
        assert!(exists(lock.fence()), "the lock should have a fence");
        assert_eq!(store.release(&lock, Release::of(&waiter.token)).await.unwrap(), ReleaseOutcome::Now);
        assert!(exists(lock.queue()));
        SERVER.command::<()>(&["DEL", lock.queue()]).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_waiter_leaves_foreign_data_in_place() {
    let store = opened(&SERVER.url()).await;
    let (_, writer) = rw("foreign-last");
    for lock in [lock("foreign-last"), writer, permit("foreign-last", 1)] {
        for gets in [true, false] {
            let (holder, waiter) = (token(), acquire_request(&token(), Some(ms(LONG))));
            fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
            assert!(matches!(store.attempt(&lock, &waiter, JOINS).await.unwrap(), Attempt::Busy { .. }));
            store_foreign_data(lock.alive());
            if gets {
                SERVER.command::<()>(&["DEL", lock.key()]).unwrap();
                // The waiter's own place is the only one, and an attempt that is not fair does not read it.
                if lock.share() == bellwether::names::LockMode::Alone {
                    fence(store.attempt(&lock, &waiter, JOINS).await.unwrap());
                }
            }
            let leaving = Release { withdraws: Some(&waiter), ..Release::of(&waiter.token) };
            store.release(&lock, leaving).await.unwrap();
            assert!(exists(lock.alive()) && !exists(lock.queue()));
            SERVER.command::<()>(&["DEL", lock.key(), lock.alive()]).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_data_does_not_expire_with_the_lock() {
    let store = opened(&SERVER.url()).await;
    let (reader, writer) = rw("foreign-end");
    let endless = |key: &str| SERVER.command::<i64>(&["PTTL", key]).unwrap() == -1;
    for lock in [reader, writer, permit("foreign-end", 2)] {
        let (holder, other) = (token(), token());
        fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
        if !matches!(lock.share(), bellwether::names::LockMode::Writer) {
            fence(store.acquire(&lock, &other, Some(ms(LONG))).await.unwrap());
        }
        store_foreign_data(lock.fences());
        assert!(left(store.extend(&lock, &holder, ms(LONG)).await.unwrap()) > ms(LONG).duration());
        assert!(endless(lock.fences()), "after the extension of {:?}", lock.share());
        let renewal = Renewal { lock: lock.clone(), token: holder.clone(), lease: Some(ms(LONG)), may_shorten: true };
        assert!(matches!(store.renew(&[renewal]).await.pop().unwrap().unwrap(), LeaseStatus::Left(_)));
        assert_eq!(store.release(&lock, Release::of(&holder)).await.unwrap(), ReleaseOutcome::Now);
        assert!(exists(lock.fences()) && endless(lock.fences()), "after a release of {:?}", lock.share());
        store.release(&lock, Release::of(&other)).await.unwrap();
        SERVER.command::<()>(&["DEL", lock.fences()]).unwrap();
    }
    let (lock, holder) = (lock("foreign-end"), token());
    fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
    SERVER.command::<()>(&["DEL", lock.fence()]).unwrap();
    SERVER.command::<u64>(&["RPUSH", lock.fence(), "something else"]).unwrap();
    let renewal = Renewal { lock: lock.clone(), token: holder.clone(), lease: Some(ms(LONG)), may_shorten: true };
    assert!(matches!(store.renew(&[renewal]).await.pop().unwrap().unwrap(), LeaseStatus::Left(_)));
    store.extend(&lock, &holder, ms(LONG)).await.unwrap();
    assert!(endless(lock.fence()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_broken_whatever_is_stored_under_the_queue_keys() {
    let store = opened(&SERVER.url()).await;
    let (_, writer) = rw("foreign-break");
    for lock in [lock("foreign-break"), writer] {
        let holder = token();
        fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
        store_foreign_data(lock.queue());
        let seen = fingerprint(&store, &lock).await;
        let broken = store.break_lock(&lock, &seen).await.unwrap();
        assert!(matches!(broken, BreakOutcome::Yes { handed_on: false, .. }), "{broken:?}");
        assert_eq!(store.break_lock(&lock, &seen).await.unwrap(), broken, "a repeated request should have the same result");
        assert!(!store.is_locked(&lock).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_lock_names_the_key_that_is_not_a_lock() {
    let store = opened(&SERVER.url()).await;
    let locks = ["foreign-many-1", "foreign-many-2"].map(lock);
    store_foreign_data(locks[1].queue());
    match store.attempt_all(&locks, &acquire_request(&token(), None), true).await {
        Err(Error::Invalid(Invalid::ForeignKey { key, .. })) => assert_eq!(key, locks[1].queue()),
        other => panic!("{other:?}"),
    }
    assert!(!store.is_locked(&locks[0]).await.unwrap(), "a failed attempt should change nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_data_under_the_fences_key_is_reported() {
    let store = opened(&SERVER.url()).await;
    let lock = permit("foreign-fences", 2);
    store_foreign_data(lock.fences());
    assert_names_key(store.acquire(&lock, &token(), Some(ms(LONG))).await, lock.fences());
    assert!(!store.is_locked(&lock).await.unwrap(), "a failed attempt should change nothing");
}
