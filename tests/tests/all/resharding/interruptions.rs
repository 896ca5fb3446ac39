//! Operations that stand still after each of their requests, while the move ends.

use std::task::{Context, Poll, Wake, Waker};

use bellwether::store::{AcquireRequest, QueueMode, Reply};
use tokio::sync::Notify;

use super::*;

/// More than an operation has requests, with their redirections.
const STOPS: usize = 24;

struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Lets an operation send this many requests, and waits for the reply to the last. Its outcome, if it needs fewer.
async fn advance<T>(operation: &mut Reply<'_, T>, requests: usize) -> Option<T> {
    let woken = Arc::new(Woken(Notify::new()));
    for _ in 0..requests {
        if let Poll::Ready(outcome) = operation.as_mut().poll(&mut Context::from_waker(&Waker::from(woken.clone()))) {
            return Some(outcome.unwrap());
        }
        woken.0.notified().await;
    }
    None
}

/// A lock for each stop, whose last holder had a fence ahead of the clocks, and that fence.
async fn released_locks(cluster: &Cluster, store: &Arc<dyn Store>, group: &str) -> Vec<(LockKeys, AcquireRequest, u64)> {
    let mut released = Vec::new();
    for stop in 0..STOPS {
        let (lock, holder) = (keys(&format!("{group} {stop}")), token());
        set_fence_ahead(cluster, &lock);
        let fence = take(store, &lock, &holder).await;
        release(store, &lock, &holder).await;
        released.push((lock, AcquireRequest { token: token(), lease: Some(minutes(2)), kept: minutes(2) }, fence));
    }
    released
}

/// Begins an attempt at each lock, and lets each get one request further than the one before.
async fn stopped_attempts<'a>(
    store: &'a Arc<dyn Store>,
    locks: &'a [(LockKeys, AcquireRequest, u64)],
) -> Vec<Reply<'a, Attempt>> {
    let (mut attempts, mut ended) = (Vec::new(), false);
    for (stop, (lock, request, _)) in locks.iter().enumerate() {
        let mut attempt = store.attempt(lock, request, QueueMode::NONE);
        if let Some(outcome) = advance(&mut attempt, stop).await {
            (attempt, ended) = (Box::pin(std::future::ready(Ok(outcome))), true);
        }
        attempts.push(attempt);
    }
    assert!(ended, "some requests have no stop");
    attempts
}

/// Long enough for an operation to stand still during the whole test.
async fn patient(cluster: &Cluster) -> Arc<dyn Store> {
    open_within(cluster, 2 * MINUTE).await
}

#[tokio::test]
async fn attempt_has_a_rising_fence_if_the_move_ends_between_its_steps() {
    let cluster = cluster();
    let store = patient(&cluster).await;
    let (resumed, repeated) = (released_locks(&cluster, &store, "a").await, released_locks(&cluster, &store, "b").await);
    let moving = cluster.begin_move(TAG).unwrap();
    let attempts = stopped_attempts(&store, &resumed).await;
    drop(stopped_attempts(&store, &repeated).await);
    moving.finish().unwrap();
    for ((lock, request, before), attempt) in resumed.iter().zip(attempts) {
        let (rival, mut last) = (token(), *before);
        if let Attempt::Acquired { fence } = store.acquire(lock, &rival, None).await.unwrap() {
            assert_eq!(release(&store, lock, &rival).await, ReleaseOutcome::Now);
            last = fence;
        }
        let Attempt::Acquired { fence } = attempt.await.unwrap() else { panic!("{} is busy", lock.name()) };
        assert!(fence > last, "{}", lock.name());
        assert_eq!(release(&store, lock, &request.token).await, ReleaseOutcome::Now);
        assert!(take(&store, lock, &token()).await > fence);
    }
    for (lock, request, before) in &repeated {
        if let Attempt::Acquired { fence } = store.attempt(lock, request, QueueMode::NONE).await.unwrap() {
            assert!(fence > *before, "{} has the fence of its previous holder", lock.name());
        }
        release(&store, lock, &request.token).await;
        assert!(!store.is_locked(lock).await.unwrap(), "{}", lock.name());
    }
}

#[tokio::test]
async fn attempt_that_was_given_up_between_its_steps_leaves_the_lock_free() {
    let cluster = cluster();
    let store = patient(&cluster).await;
    let (during, after) = (released_locks(&cluster, &store, "a").await, released_locks(&cluster, &store, "b").await);
    let moving = cluster.begin_move(TAG).unwrap();
    let give_up = async |locks: &[(LockKeys, AcquireRequest, u64)], attempts: Vec<Reply<'_, Attempt>>| {
        for ((lock, request, _), attempt) in locks.iter().zip(attempts) {
            release(&store, lock, &request.token).await;
            let late = attempt.await;
            assert!(!store.is_locked(lock).await.unwrap(), "{}: {late:?}", lock.name());
        }
    };
    give_up(&during, stopped_attempts(&store, &during).await).await;
    let attempts = stopped_attempts(&store, &after).await;
    moving.finish().unwrap();
    give_up(&after, attempts).await;
}

#[tokio::test]
async fn attempt_whose_reservation_has_ended_does_not_disturb_the_next_holder() {
    let cluster = cluster();
    let store = patient(&cluster).await;
    let locks = released_locks(&cluster, &store, "a").await;
    let moving = cluster.begin_move(TAG).unwrap();
    for ((lock, request, _), attempt) in locks.iter().zip(stopped_attempts(&store, &locks).await) {
        if store.holding(lock, &request.token).await.unwrap() != LeaseStatus::No {
            continue;
        }
        moving.command::<u64>(&["DEL", lock.key()]).unwrap();
        let holder = token();
        store.acquire(lock, &holder, None).await.unwrap();
        assert!(matches!(attempt.await.unwrap(), Attempt::Busy { .. }), "{}", lock.name());
        assert_eq!(store.holding(lock, &holder).await.unwrap(), LeaseStatus::Unlimited);
        assert_eq!(time_to_live(&moving, lock.fence()), -1);
    }
    moving.finish().unwrap();
}

#[tokio::test]
async fn release_that_is_repeated_after_any_step_knows_that_it_had_the_lock() {
    let cluster = cluster();
    let store = patient(&cluster).await;
    let (during, after) = (released_locks(&cluster, &store, "a").await, released_locks(&cluster, &store, "b").await);
    for (lock, request, _) in during.iter().chain(&after) {
        take(&store, lock, &request.token).await;
    }
    let moving = cluster.begin_move(TAG).unwrap();
    moving.move_keys().unwrap();
    for (stop, (lock, request, _)) in during.iter().enumerate().chain(after.iter().enumerate()) {
        let ended = advance(&mut store.release(lock, Release::of(&request.token)), stop).await;
        assert!(ended.is_some() || stop < STOPS - 1, "some requests have no stop");
    }
    let repeat = async |locks: &[(LockKeys, AcquireRequest, u64)]| {
        for (lock, request, _) in locks {
            let outcome = release(&store, lock, &request.token).await;
            assert!(matches!(outcome, ReleaseOutcome::Now | ReleaseOutcome::Before), "{}: {outcome:?}", lock.name());
            assert!(!store.is_locked(lock).await.unwrap());
        }
    };
    repeat(&during).await;
    moving.finish().unwrap();
    repeat(&after).await;
}
