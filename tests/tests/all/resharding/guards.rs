//! Holders and waiters of every type of lock.

use bellwether::Error;
use bellwether::error::{Unavailable, UnavailableReason};
use bellwether::lock::{Quorum, WaitReason};
use tokio::time::timeout;

use super::*;

/// Returns when the lease of a key has been renewed twice.
fn await_renewals(moving: &Move<'_>, key: &str) {
    let (mut before, mut renewals) = (i64::MAX, 0);
    until("two renewals", || {
        let left = time_to_live(moving, key);
        assert!(left > 0, "{key} has ended");
        renewals += u32::from(left > std::mem::replace(&mut before, left));
        Ok((renewals == 2).then_some(()))
    })
    .unwrap();
}

fn shared_keys(name: &str, mode: LockMode) -> LockKeys {
    LockKeys::with_mode(&prefix(), name, mode).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guards_of_all_types_are_renewed_and_released_during_a_move() {
    let cluster = cluster();
    let (locks, lease) = (locks(open(&cluster).await), 4 * SECOND);
    let handles = [
        locks.lock("plain"),
        locks.lock("fair").fair(true),
        locks.read_lock("read"),
        locks.write_lock("write"),
        locks.permit("permit", 2),
    ];
    let mut guards = Vec::new();
    for handle in &handles {
        guards.push(handle.clone().lease(lease).acquire().await.unwrap());
    }
    let several = locks.multi_lock(["one", "other"]).lease(lease).acquire().await.unwrap();
    let moving = cluster.begin_move(TAG).unwrap();
    let moved = [keys("plain"), keys("fair"), keys("one"), shared_keys("read", LockMode::Reader)];
    moving.move_only(moved.iter().map(LockKeys::key).chain([keys("other").fence()])).unwrap();
    // The second time outlasts the first leases.
    await_renewals(&moving, keys("plain").key());
    await_renewals(&moving, shared_keys("write", LockMode::Writer).key());
    for (handle, guard) in handles.iter().zip(guards) {
        assert!(guard.held().await.unwrap() && guard.loss().is_none(), "{}", guard.name());
        guard.extend(MINUTE).await.unwrap();
        guard.release().await.unwrap();
        assert!(!handle.is_locked().await.unwrap());
    }
    several.extend(MINUTE).await.unwrap();
    several.release().await.unwrap();
    moving.finish().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_guard_counts_no_renewal_between_the_move_of_its_key_and_that_of_its_slot() {
    let cluster = Cluster::start().unwrap();
    let handle = locks(open(&cluster).await).lock("lock").quorum(Quorum::Majority).lease(10 * MINUTE);
    let guard = handle.acquire().await.unwrap();
    let confirmed = async || {
        while let Err(error) = guard.extend(10 * MINUTE).await {
            assert!(matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::NoQuorum, .. })), "{error}");
        }
    };
    let moving = cluster.begin_move(TAG).unwrap();
    moving.move_only([keys("lock").fence()]).unwrap();
    timeout(PATIENCE, confirmed()).await.unwrap();
    moving.move_keys().unwrap();
    let refusal = guard.extend(10 * MINUTE).await.unwrap_err();
    assert!(matches!(refusal, Error::Unavailable(Unavailable { why: UnavailableReason::NoQuorum, .. })), "{refusal}");
    assert!(guard.held().await.unwrap());
    moving.finish().unwrap();
    timeout(PATIENCE, confirmed()).await.unwrap();
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_get_plain_locks_that_are_released_during_a_move() {
    let cluster = cluster();
    let (here, there) = (locks(open(&cluster).await), locks(open(&cluster).await));
    let wait = |locks: &Locks, name: &str| {
        let handle = locks.lock(name).lease(10 * MINUTE);
        tokio::spawn(async move { handle.acquire().await })
    };
    let mut guards = Vec::new();
    for name in ["early", "late", "local", "several"] {
        set_fence_ahead(&cluster, &keys(name));
        guards.push(here.lock(name).lease(10 * MINUTE).acquire().await.unwrap());
    }
    let early = wait(&there, "early");
    let has_place = || cluster.primary_of(TAG)?.command::<bool>(&["EXISTS", keys("early").queue()]);
    until("a place in the queue", || Ok(has_place()?.then_some(()))).unwrap();
    let moving = cluster.begin_move(TAG).unwrap();
    moving.move_only([keys("early").key(), keys("late").fence()]).unwrap();
    let (late, local) = (wait(&there, "late"), wait(&here, "local"));
    let several = there.multi_lock(["free", "several"]);
    let several = tokio::spawn(async move { several.acquire().await });
    for (locks, name) in [(&there, "late"), (&here, "local"), (&there, "several")] {
        let handle = locks.lock(name);
        // A handle knows of waiters only once it is open.
        handle.is_locked().await.unwrap();
        until("a waiter", || Ok(matches!(handle.waiting_for(), Some(WaitReason::Others)).then_some(()))).unwrap();
    }
    for guard in &guards {
        guard.release().await.unwrap();
    }
    for (waiter, before) in [early, late, local].into_iter().zip(&guards) {
        let guard = timeout(PATIENCE, waiter).await.unwrap().unwrap().unwrap();
        assert!(guard.fence() > before.fence() && guard.remaining().await.unwrap().unwrap() > 9 * MINUTE);
        guard.release().await.unwrap();
    }
    assert!(timeout(PATIENCE, several).await.unwrap().unwrap().unwrap().fence() > guards[3].fence());
    moving.finish().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_of_ordered_locks_outlast_a_move() {
    let cluster = cluster();
    let (here, there) = (locks(open(&cluster).await), locks(open_within(&cluster, SECOND).await));
    let handles = |locks: &Locks| [locks.lock("fair").fair(true), locks.write_lock("write"), locks.permit("permit", 1)];
    let mut guards = Vec::new();
    for handle in handles(&here) {
        guards.push(handle.acquire().await.unwrap());
    }
    let moving = cluster.begin_move(TAG).unwrap();
    let waiting = handles(&there);
    let waiters = waiting.clone().map(|handle| tokio::spawn(async move { handle.acquire().await }));
    for (handle, guard) in waiting.iter().zip(&guards) {
        until("a refusal", || Ok(matches!(handle.waiting_for(), Some(WaitReason::Store(_))).then_some(()))).unwrap();
        guard.release().await.unwrap();
    }
    moving.finish().unwrap();
    for (waiter, before) in waiters.into_iter().zip(guards) {
        assert!(timeout(PATIENCE, waiter).await.unwrap().unwrap().unwrap().fence() > before.fence());
    }
}
