//! The operations of a store, with each subset of a lock's keys on the other node. The end of each move fails if a key is on both.

use bellwether::store::{AttemptAll, QueueMode};

use super::*;

/// Moves the keys whose bits are set.
fn move_subset(moving: &Move<'_>, keys: &[&str], subset: usize) {
    moving.move_only(keys.iter().enumerate().filter(|(bit, _)| subset >> bit & 1 == 1).map(|(_, key)| *key)).unwrap();
}

fn is_between(status: LeaseStatus, least: u32, most: u32) -> bool {
    matches!(status, LeaseStatus::Left(left) if least * MINUTE < left && left <= most * MINUTE)
}

async fn renew(store: &Arc<dyn Store>, lock: &LockKeys, token: &Token, lease: Option<Millis>) -> LeaseStatus {
    store.renew(&[Renewal { lock: lock.clone(), token: token.clone(), lease, may_shorten: true }]).await.pop().unwrap().unwrap()
}

/// Checks that the holder, and nobody else, changes the lease, and that `companion` outlasts it.
async fn check_leases(store: &Arc<dyn Store>, moving: &Move<'_>, lock: &LockKeys, holder: &Token, companion: &str) {
    let stranger = token();
    assert_eq!(renew(store, lock, holder, None).await, LeaseStatus::Unlimited);
    assert_eq!((time_to_live(moving, lock.key()), time_to_live(moving, companion)), (-1, -1));
    assert!(is_between(renew(store, lock, holder, Some(minutes(20))).await, 19, 20));
    assert!(is_between(store.extend(lock, holder, minutes(20)).await.unwrap(), 39, 40));
    assert!(time_to_live(moving, companion) > 39 * 60_000);
    assert_eq!(renew(store, lock, &stranger, None).await, LeaseStatus::No);
    assert_eq!(store.extend(lock, &stranger, minutes(20)).await.unwrap(), LeaseStatus::No);
    assert_eq!(release(store, lock, &stranger).await, ReleaseOutcome::NotHeld);
    assert_eq!(release(store, lock, &stranger).await, ReleaseOutcome::NotHeld);
    assert!(is_between(store.holding(lock, holder).await.unwrap(), 39, 40));
    assert!(time_to_live(moving, companion) > 39 * 60_000);
}

#[tokio::test]
async fn plain_lock_is_kept_released_and_granted_wherever_its_keys_are() {
    let cluster = cluster();
    let store = open(&cluster).await;
    let mut held = Vec::new();
    for subset in 0..16 {
        let (lock, holder) = (keys(&format!("{subset}")), token());
        set_fence_ahead(&cluster, &lock);
        let fence = take(&store, &lock, &holder).await;
        let waiter = store.queue(&lock).await;
        held.push((lock, holder, fence, waiter));
    }
    let moving = cluster.begin_move(TAG).unwrap();
    for (subset, (lock, holder, fence, waiter)) in held.iter_mut().enumerate() {
        move_subset(&moving, &[lock.key(), lock.fence(), lock.queue(), lock.alive()], subset);
        check_leases(&store, &moving, lock, holder, lock.fence()).await;
        let busy = store.acquire(lock, &token(), None).await.unwrap();
        assert!(matches!(busy, Attempt::Busy { lease_left: Some(_), fence: last } if last == *fence), "{busy:?}");
        let withdrawal = Release { withdraws: Some(&acquire_request(waiter, None)), ..Release::of(waiter) };
        assert_eq!(store.release(lock, withdrawal).await.unwrap(), ReleaseOutcome::NotHeld);
        assert_eq!(time_to_live(&moving, lock.queue()), -2);

        assert_eq!(release(&store, lock, holder).await, ReleaseOutcome::Now);
        assert_eq!(release(&store, lock, holder).await, ReleaseOutcome::Before);
        assert!((1..=300_000).contains(&time_to_live(&moving, lock.fence())));
        for late in [&*holder, &*waiter] {
            let refusal = store.acquire(lock, late, None).await.unwrap_err();
            assert!(!refusal.is_transient() && !store.is_locked(lock).await.unwrap(), "{refusal}");
        }

        *holder = token();
        let next = take(&store, lock, holder).await;
        assert!(next > *fence && is_between(store.holding(lock, holder).await.unwrap(), 1, 2));
        assert!(take(&store, lock, holder).await >= next, "a repetition succeeds");
        *fence = next;
    }
    moving.finish().unwrap();
    for (lock, holder, fence, _) in held {
        assert_eq!(release(&store, &lock, &holder).await, ReleaseOutcome::Now);
        assert!(take(&store, &lock, &token()).await > fence);
    }
}

#[tokio::test]
async fn shared_lock_is_kept_and_released_wherever_its_keys_are() {
    let cluster = cluster();
    let store = open(&cluster).await;
    let mut held = Vec::new();
    for (mode, holders) in [(LockMode::Reader, 2), (LockMode::Writer, 1), (LockMode::Permit { of: 2.try_into().unwrap() }, 2)] {
        for subset in 0..8 {
            let lock = LockKeys::with_mode(&prefix(), &format!("{}-{holders}-{subset}", mode.form().as_str()), mode).unwrap();
            let holders: Vec<_> = (0..holders).map(|_| token()).collect();
            for holder in &holders {
                take(&store, &lock, holder).await;
            }
            held.push((lock, holders, subset));
        }
    }
    let moving = cluster.begin_move(TAG).unwrap();
    for (lock, holders, subset) in &held {
        move_subset(&moving, &[lock.key(), lock.fence(), lock.fences()], *subset);
        for (holder, others) in holders.iter().zip((0..holders.len() as u64).rev()) {
            check_leases(&store, &moving, lock, holder, lock.fences()).await;
            assert_eq!(release(&store, lock, holder).await, ReleaseOutcome::Now);
            assert_eq!(release(&store, lock, holder).await, ReleaseOutcome::Before);
            assert_eq!(u64::from(store.count_holders(lock, u32::MAX).await.unwrap()), others);
            assert!(time_to_live(&moving, lock.key()) <= 120_000, "the key lasts as long as the last lease");
        }
        assert_eq!(time_to_live(&moving, lock.fences()), -2);
    }
    moving.finish().unwrap();
    for (lock, ..) in &held {
        take(&store, lock, &token()).await;
    }
}

#[tokio::test]
async fn lock_is_adopted_and_several_are_taken_wherever_their_keys_are() {
    let cluster = cluster();
    let store = open(&cluster).await;
    let mut held = Vec::new();
    for subset in 0..4 {
        let (lock, holder) = (keys(&format!("{subset}")), token());
        set_fence_ahead(&cluster, &lock);
        let fence = take(&store, &lock, &holder).await;
        held.push((lock, holder, fence));
    }
    let moving = cluster.begin_move(TAG).unwrap();
    for (subset, (lock, old, fence)) in held.iter().enumerate() {
        move_subset(&moving, &[lock.key(), lock.fence()], subset);
        let new = token();
        let adopted = store.adopt(lock, old, &new).await.unwrap().unwrap();
        assert!(adopted.fence > *fence && adopted.lease_left.is_some_and(|left| left <= 2 * MINUTE), "{adopted:?}");
        assert_eq!(store.adopt(lock, old, &new).await.unwrap().unwrap().fence, adopted.fence);
        assert_eq!(store.adopt(lock, old, &token()).await.unwrap(), None);
        if subset == 0 {
            moving.command::<u64>(&["DEL", lock.fence()]).unwrap();
            assert_ne!(store.adopt(lock, old, &new).await.unwrap().unwrap().fence, 0, "a lost fence is replaced");
            moving.command::<()>(&["SET", lock.fence(), &adopted.fence.to_string(), "KEEPTTL"]).unwrap();
        }

        let (both, request) = ([keys(&format!("free {subset}")), lock.clone()], acquire_request(&token(), None));
        let busy = store.attempt_all(&both, &request, false).await.unwrap();
        assert!(matches!(busy, AttemptAll::Busy { first: 1, .. }) && !store.is_locked(&both[0]).await.unwrap(), "{busy:?}");
        assert_eq!(release(&store, lock, &new).await, ReleaseOutcome::Now);
        let AttemptAll::Acquired { fence } = store.attempt_all(&both, &request, false).await.unwrap() else { panic!("busy") };
        assert!(fence > adopted.fence);
        for lock in &both {
            assert_eq!(time_to_live(&moving, lock.fence()), -1, "held locks are found by their fences");
            assert_eq!(release(&store, lock, &request.token).await, ReleaseOutcome::Now);
            assert!(take(&store, lock, &token()).await > fence);
        }
    }
    moving.finish().unwrap();
}

/// Just after a waiter has reported that it is ready, the old node has all keys of the lock, and runs the whole script.
#[tokio::test]
async fn release_succeeds_on_a_node_that_cannot_create_the_key_again() {
    let cluster = cluster();
    let store = open(&cluster).await;
    let (lock, holder, next) = (keys("lock"), token(), acquire_request(&token(), Some(minutes(1))));
    let first = take(&store, &lock, &holder).await;
    store.queue(&lock).await;
    cluster.primary_of(TAG).unwrap().command::<()>(&["SET", lock.channel(), "ready"]).unwrap();
    let moving = cluster.begin_move(TAG).unwrap();
    let released = store.release(&lock, Release { next: Some(&next), ..Release::of(&holder) }).await.unwrap();
    assert_eq!(released, ReleaseOutcome::Now);
    let attempt = store.attempt(&lock, &next, QueueMode { joins: true, fair: false, brief: true }).await.unwrap();
    assert!(matches!(attempt, Attempt::Acquired { fence } if fence > first), "{attempt:?}");
    moving.finish().unwrap();
}

#[tokio::test]
async fn plain_lock_is_not_granted_beside_another_type_wherever_that_is() {
    let cluster = cluster();
    let store = open(&cluster).await;
    let modes = [LockMode::Reader, LockMode::Permit { of: 2.try_into().unwrap() }];
    let mut held = Vec::new();
    for number in 0..4 {
        let (rival, holder) = (LockKeys::with_mode(&prefix(), &number.to_string(), modes[number / 2]).unwrap(), token());
        take(&store, &rival, &holder).await;
        held.push((rival, holder));
    }
    let moving = cluster.begin_move(TAG).unwrap();
    for (number, (rival, holder)) in held.iter().enumerate() {
        move_subset(&moving, &[rival.key()], number % 2);
        let lock = keys(rival.name());
        assert!(matches!(store.acquire(&lock, &token(), None).await.unwrap(), Attempt::Busy { .. }));
        let both = store.attempt_all(&[keys("free"), lock.clone()], &acquire_request(&token(), None), false).await.unwrap();
        assert!(matches!(both, AttemptAll::Busy { first: 1, .. }) && store.is_locked(&lock).await.unwrap());
        assert_eq!(time_to_live(&moving, lock.key()), -2, "no reservation should stay");
        release(&store, rival, holder).await;
        take(&store, &lock, &token()).await;
        assert!(store.is_locked(rival).await.unwrap());
    }
}
