use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::*;
use crate::clock::Millis;
use crate::error::{Invalid, Limit, LossReason};
use crate::lock::{MultiLock, Quorum};
use crate::names::Prefix;
use crate::store::{AcquireRequest, BreakOutcome, QueueMode};

fn single(locks: &Locks, name: &str) -> LockHandle {
    locks.lock(name).retry(20 * SECOND)
}

fn many(locks: &Locks, names: &[&str]) -> LockHandle<MultiLock> {
    locks.multi_lock(names).retry(20 * SECOND)
}

async fn any_locked(locks: &Locks, names: &[&str]) -> bool {
    for name in names {
        if single(locks, name).is_locked().await.unwrap() {
            return true;
        }
    }
    false
}

const ABC: [&str; 3] = ["a", "b", "c"];

#[tokio::test(start_paused = true)]
async fn multi_lock_acquires_all_in_one_step_with_one_fence() {
    let (store, locks) = setup();
    let before = single(&locks, "c").try_acquire().await.unwrap().unwrap();
    before.release().await.unwrap();
    let guard = many(&locks, &["c", "a", "b", "a"]).try_acquire().await.unwrap().unwrap();
    assert_eq!(guard.names().collect::<Vec<_>>(), ABC, "in order, and each once");
    assert_eq!(store.calls(Op::AttemptAll), 1);
    assert!(guard.fence() > before.fence());
    for name in ABC {
        assert!(single(&locks, name).try_acquire().await.unwrap().is_none());
    }
    assert!(guard.held().await.unwrap() && guard.remaining().await.unwrap().unwrap() > 29 * SECOND);
    guard.extend(30 * SECOND).await.unwrap();
    assert!(guard.remaining().await.unwrap().unwrap() > 59 * SECOND);
    guard.renew().await.unwrap();
    assert!(guard.remaining().await.unwrap().unwrap() <= 30 * SECOND);
    tokio::time::sleep(300 * SECOND).await;
    assert!(guard.held().await.unwrap(), "it is renewed");
    guard.release().await.unwrap();
    assert_eq!(guard.lost().await, LossReason::Released);
    assert!(!any_locked(&locks, &ABC).await);
    assert!(matches!(guard.release().await, Err(Error::NotHeld(_))));
}

#[tokio::test(start_paused = true)]
async fn multi_lock_acquires_none_if_one_is_held() {
    let (_, locks) = setup();
    let guard = single(&locks, "b").try_acquire().await.unwrap().unwrap();
    assert!(many(&locks, &ABC).try_acquire().await.unwrap().is_none());
    assert!(!any_locked(&locks, &["a", "c"]).await);
    let began = Instant::now();
    assert!(many(&locks, &ABC).acquire_within(5 * SECOND).await.unwrap().is_none());
    assert!((5 * SECOND..6 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
    locks.wait_idle().await;
    assert!(!any_locked(&locks, &["a", "c"]).await);
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn multi_lock_renews_what_it_has_while_waiting_for_the_others() {
    let (_, locks) = setup();
    let guard = single(&locks, "b").try_acquire().await.unwrap().unwrap();
    // A lease that is not renewed once all are held, and far shorter than the wait.
    let lock = locks.multi_lock(ABC).lease(3 * SECOND).renew(false).retry(2 * SECOND);
    let waiter = tokio::spawn(async move { lock.acquire().await.unwrap() });
    tokio::time::sleep(60 * SECOND).await;
    assert!(any_locked(&locks, &["a"]).await && !any_locked(&locks, &["c"]).await);
    assert!(single(&locks, "a").try_acquire().await.unwrap().is_none());
    guard.release().await.unwrap();
    let guard = waiter.await.unwrap();
    assert!(guard.remaining().await.unwrap().unwrap() > 2 * SECOND, "the lease begins when it has all");
    tokio::time::sleep(4 * SECOND).await;
    assert!(!guard.held().await.unwrap());
    assert_eq!(guard.lost().await, LossReason::Expired);
}

#[tokio::test(start_paused = true)]
async fn multi_locks_in_any_order_take_turns_without_deadlock() {
    let (_, locks) = setup();
    let inside = std::sync::atomic::AtomicUsize::new(0);
    let orders: [&[&str]; 5] = [&["a", "b", "c"], &["c", "b"], &["b", "a"], &["c", "a", "b"], &["b"]];
    let handoffs = join_all((0..20).map(|n| {
        let (locks, inside) = (&locks, &inside);
        let lock = many(locks, orders[n % orders.len()]).fair(n % 2 == 0);
        async move {
            for _ in 0..5 {
                // All have the name b in common.
                let guard = lock.acquire().await.unwrap();
                assert_eq!(inside.fetch_add(1, std::sync::atomic::Ordering::SeqCst), 0);
                tokio::time::sleep(Duration::from_millis(n as u64 % 7)).await;
                inside.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
                if n % 3 == 0 {
                    guard.release().await.unwrap();
                }
            }
        }
    }));
    tokio::time::timeout(600 * SECOND, handoffs).await.unwrap();
    locks.wait_idle().await;
    assert!(!any_locked(&locks, &ABC).await);
}

#[tokio::test(start_paused = true)]
async fn multi_lock_loses_all_if_it_loses_one() {
    let (store, locks) = setup();
    let guard = many(&locks, &ABC).try_acquire().await.unwrap().unwrap();
    store.inner.forget(&LockKeys::new(&Prefix::default(), "b").unwrap());
    assert_eq!(guard.lost().await, LossReason::Gone, "a renewal finds out");
    tokio::time::sleep(Duration::from_millis(1)).await;
    locks.wait_idle().await;
    assert!(!any_locked(&locks, &ABC).await, "the others are let go of");
    assert!(!guard.held().await.unwrap());
    assert!(matches!(guard.release().await, Err(Error::NotHeld(_))));
}

#[tokio::test(start_paused = true)]
async fn multi_lock_acquires_a_lost_one_again_while_waiting() {
    let (store, locks) = setup();
    let last = single(&locks, "c").try_acquire().await.unwrap().unwrap();
    let lock = many(&locks, &ABC);
    let waiter = tokio::spawn(async move { lock.acquire().await.unwrap() });
    tokio::time::sleep(SECOND).await;
    // The store forgets the lock that it has already, and another caller acquires it.
    let taken = LockKeys::new(&Prefix::default(), "a").unwrap();
    store.inner.forget(&taken);
    let thief = Token::random().unwrap();
    let request = AcquireRequest { token: thief.clone(), lease: None, kept: Millis::new("kept", SECOND).unwrap() };
    assert!(matches!(store.inner.attempt(&taken, &request, QueueMode::NONE).await.unwrap(), Attempt::Acquired { .. }));
    last.release().await.unwrap();
    tokio::time::sleep(SECOND).await;
    assert!(!waiter.is_finished());
    store.inner.release(&taken, Release::of(&thief)).await.unwrap();
    let guard = waiter.await.unwrap();
    assert!(guard.held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn multi_lock_acquires_a_broken_one_again_while_waiting() {
    let (store, locks) = setup();
    let last = single(&locks, "c").try_acquire().await.unwrap().unwrap();
    let lock = many(&locks, &ABC);
    let waiter = tokio::spawn(async move { lock.acquire().await });
    tokio::time::sleep(SECOND).await;
    let taken = LockKeys::new(&Prefix::default(), "a").unwrap();
    let seen = store.inner.lock_info(&taken).unwrap();
    let broken = store.inner.break_lock(&taken, &seen.holders[0].fingerprint).await.unwrap();
    assert!(matches!(broken, BreakOutcome::Yes { .. }));
    last.release().await.unwrap();
    let guard = waiter.await.unwrap().unwrap();
    assert!(guard.held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn multi_lock_keeps_none_if_cancelled() {
    for polls in 0..30 {
        let store = Arc::new(UnreliableStore::slow());
        let locks = Locks::new(store);
        let guard = (polls % 2 == 0).then_some(single(&locks, "b").try_acquire().await.unwrap().unwrap());
        let lock = many(&locks, &ABC);
        let mut waiter = Box::pin(lock.acquire());
        for poll in 0..polls {
            if poll == 20 {
                drop(guard.as_ref().map(|guard| guard.release().now_or_never()));
            }
            if (&mut waiter).now_or_never().is_some() {
                break;
            }
            tokio::task::yield_now().await;
        }
        drop(waiter);
        drop(guard);
        locks.wait_idle().await;
        assert!(!any_locked(&locks, &ABC).await, "cancelled after {polls} polls");
    }
}

#[tokio::test(start_paused = true)]
async fn multi_lock_settles_a_lost_reply_or_asks_again() {
    let (store, locks) = setup();
    store.fail(Op::AttemptAll, Fault::ReplyLost, 1);
    assert!(matches!(many(&locks, &ABC).try_acquire().await, Err(Error::Unavailable(_))));
    locks.wait_idle().await;
    assert!(!any_locked(&locks, &ABC).await);
    store.fail(Op::AttemptAll, Fault::ReplyLost, 4);
    let guard = many(&locks, &ABC).acquire_within(10 * SECOND).await.unwrap().unwrap();
    assert!(guard.held().await.unwrap());
    guard.release().await.unwrap();
    locks.wait_idle().await;
    assert!(!any_locked(&locks, &ABC).await);
    store.fail(Op::AttemptAll, Fault::Refused, usize::MAX);
    assert!(many(&locks, &ABC).acquire().await.is_err(), "a final error ends it at once");
    assert!(!any_locked(&locks, &ABC).await);
}

#[tokio::test(start_paused = true)]
async fn multi_lock_refuses_names_that_cannot_be_combined() {
    let (_, locks) = setup();
    let refused = |names: &[&str]| locks.multi_lock(names).check().unwrap_err();
    assert_eq!(refused(&[]), Invalid::NoNames.into());
    assert!(matches!(refused(&["a", ""]), Error::Invalid(Invalid::Empty { .. })));
    assert!(matches!(locks.multi_lock(["a"]).quorum(Quorum::Majority).check(), Err(Error::Invalid(_))));
    let names: Vec<_> = (0..101).map(|n| n.to_string()).collect();
    assert!(matches!(locks.multi_lock(&names).check(), Err(Error::Limit(Limit::Count { max: 100, .. }))));
    let most = locks.multi_lock(names[..100].iter().cycle().take(250)).try_acquire().await.unwrap().unwrap();
    assert_eq!(most.names().count(), 100, "each counts once, however often it is given");
    let apart = Locks::new(Arc::new(UnreliableStore::with_locks_apart()));
    let error = apart.multi_lock(["a", "b"]).check().unwrap_err();
    assert!(matches!(&error, Error::Invalid(Invalid::Apart { .. })) && error.to_string().contains("{hash tag}"), "{error}");
    assert!(apart.multi_lock(["a"]).check().is_ok());
}
