//! Inspects locks that others hold.

use super::*;
use crate::error::LossReason;
use crate::lock::{BreakOutcome, HeldLock, HolderAccess, HolderInfo, LockType};
use crate::names::{Holder, Prefix};

#[tokio::test(start_paused = true)]
async fn held_locks_are_listed_under_their_prefix_with_their_holder() {
    let (_, all) = setup();
    let web = all.with_prefix(Prefix::new("a:").unwrap()).with_holder(Holder::new("web-1").unwrap());
    let (one, two, other) = (hold_named(&web, "two").await, hold_named(&web, "one").await, hold_named(&all, "b:one").await);
    let seen = web.held_locks().await.unwrap();
    let names: Vec<_> = seen.iter().map(|held| (held.name(), held.holders()[0].lease_left)).collect();
    assert_eq!(names, [("one", Some(30 * SECOND)), ("two", Some(30 * SECOND))]);
    assert!(seen.iter().all(|held| held.lock_type() == LockType::Plain && label(&held.holders()[0]) == Some("web-1")));
    assert_eq!((seen[1].fence(), seen[1].holders()[0].fence), (Some(one.fence()), Some(one.fence())));
    assert_ne!(seen[0].holders()[0].fingerprint, seen[1].holders()[0].fingerprint);
    let names: Vec<_> = all.held_locks().await.unwrap().iter().map(|held| held.name().to_owned()).collect();
    assert_eq!(names, ["a:one", "a:two", "b:one"]);
    drop((one, two));
    other.release().await.unwrap();
    all.wait_idle().await;
    assert_eq!(all.held_locks().await.unwrap(), []);
    assert_eq!(web.inspect("one").await.unwrap(), []);
}

fn label(holder: &HolderInfo) -> Option<&str> {
    holder.label.as_ref().map(Holder::as_str)
}

#[tokio::test(start_paused = true)]
async fn held_locks_of_all_types_are_listed_with_their_holders() {
    let (_, locks) = setup();
    let (reading, semaphore) = (locks.read_lock("lock"), locks.permit("pool", 2).lease(10 * SECOND));
    let plain = hold_named(&locks, "job").await;
    let (one, two) = (reading.try_acquire().await.unwrap().unwrap(), reading.try_acquire().await.unwrap().unwrap());
    let permit = semaphore.try_acquire().await.unwrap().unwrap();
    let held = locks.held_locks().await.unwrap();
    for lock in &held {
        assert_eq!(locks.inspect(lock.name()).await.unwrap(), std::slice::from_ref(lock));
    }
    assert_eq!(held.iter().map(HeldLock::lock_type).collect::<Vec<_>>(), LockType::ALL);
    let seen = |of: usize| held[of].holders().iter().map(|holder| (holder.part, holder.fence.unwrap())).collect::<Vec<_>>();
    assert_eq!(seen(0), [(HolderAccess::All, plain.fence())]);
    assert_eq!(seen(1), [(HolderAccess::Reads, one.fence()), (HolderAccess::Reads, two.fence())]);
    assert_eq!(seen(2), [(HolderAccess::Permit, permit.fence())]);
    assert_eq!(held[2].holders()[0].lease_left, Some(10 * SECOND));

    let writer = tokio::spawn({
        let writing = locks.write_lock("lock");
        async move { writing.acquire_within(5 * SECOND).await }
    });
    tokio::task::yield_now().await;
    let seen = locks.inspect_type("lock", LockType::ReadWrite).await.unwrap().unwrap();
    assert_eq!((seen.waiters(), seen.count()), (1, 2));
    let mut raised = 0;
    for (holder, hands_on) in seen.holders().iter().zip([false, true]) {
        let broken = locks.break_lock(&seen, holder).await.unwrap();
        let BreakOutcome::Yes { fence, handed_on } = broken else { panic!("{broken:?}") };
        assert!(handed_on == hands_on && fence > raised && fence > two.fence());
        raised = fence;
    }
    let writer = writer.await.unwrap().unwrap().expect("the writer is woken");
    assert!(writer.fence() > raised);
    assert_eq!((one.lost().await, two.lost().await), (LossReason::Gone, LossReason::Gone));
    assert_eq!(
        locks.break_lock(&seen, &seen.holders()[1]).await.unwrap(),
        BreakOutcome::Yes { fence: writer.fence(), handed_on: false }
    );
    assert!(plain.held().await.unwrap() && permit.held().await.unwrap() && writer.held().await.unwrap());
}

/// The plain lock, as inspected.
async fn inspect(locks: &Locks) -> HeldLock {
    locks.inspect_type("lock", LockType::Plain).await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn broken_lock_is_lost_and_goes_to_the_next_waiter() {
    let (_, locks) = setup();
    let lock = lock(&locks);
    let guard = lock.try_acquire().await.unwrap().unwrap();
    let waiter = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire_within(5 * SECOND).await }
    });
    tokio::task::yield_now().await;
    let seen = inspect(&locks).await;
    assert_eq!(seen.waiters(), 1);
    let BreakOutcome::Yes { fence, handed_on } = locks.break_lock(&seen, &seen.holders()[0]).await.unwrap() else {
        panic!("it was not broken")
    };
    assert!(fence > guard.fence() && handed_on);
    let next = waiter.await.unwrap().unwrap().expect("the waiter is woken");
    assert!(next.fence() > fence);
    assert_eq!(guard.lost().await, LossReason::Gone, "the watchdog hears of it");
    assert!(next.held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn break_lock_affects_only_the_inspected_holder() {
    let (_, locks) = setup();
    let first = hold_named(&locks, "lock").await;
    let seen = inspect(&locks).await;
    first.release().await.unwrap();
    assert_eq!(locks.break_lock(&seen, &seen.holders()[0]).await.unwrap(), BreakOutcome::Free);
    let second = hold_named(&locks, "lock").await;
    assert_eq!(locks.break_lock(&seen, &seen.holders()[0]).await.unwrap(), BreakOutcome::ChangedHands);
    assert!(second.held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn inspected_locks_do_not_print_their_token() {
    let (_, locks) = setup();
    let guard = hold_named(&locks, "lock").await;
    let shown = format!("{guard:?} {:?}", locks.held_locks().await.unwrap());
    let token = guard.hand_over().await.unwrap();
    let (secret, _) = token.split_once('@').unwrap();
    assert!(!shown.contains(secret), "{shown}");
}
