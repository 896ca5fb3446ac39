use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::*;
use crate::error::{Invalid, LossReason, NotHeld};

fn not_held(why: LossReason) -> Result<(), Error> {
    Err(NotHeld { lock: "lock".into(), why }.into())
}

#[tokio::test(start_paused = true)]
async fn guard_that_was_released_is_not_held() {
    let (_, locks) = setup();
    let lock = lock(&locks);
    let guard = hold(&lock).await;
    assert!(guard.held().await.unwrap() && guard.lost().now_or_never().is_none());
    guard.release().await.unwrap();
    assert_eq!(guard.lost().await, LossReason::Released);
    assert!(!guard.held().await.unwrap());
    assert_eq!(guard.release().await, not_held(LossReason::Released));
    assert_eq!(guard.renew().await, not_held(LossReason::Released));
    assert_eq!(guard.extend(SECOND).await, not_held(LossReason::Released));
    assert_eq!(guard.remaining().await.map(|_| ()), not_held(LossReason::Released));
    assert_eq!(guard.hand_over().await.map(|_| ()), not_held(LossReason::Released));
}

#[tokio::test(start_paused = true)]
async fn dropped_guard_is_released_in_the_background() {
    let (store, locks) = setup();
    let lock = lock(&locks);
    drop(hold(&lock).await);
    locks.wait_idle().await;
    assert!(!lock.is_locked().await.unwrap());
    let guard = hold(&lock).await;
    guard.release().await.unwrap();
    drop(guard);
    locks.wait_idle().await;
    assert_eq!(store.calls(Op::Release), 2, "once each");
}

#[tokio::test(start_paused = true)]
async fn lease_can_be_extended_and_reset() {
    let (_, locks) = setup();
    let guard = hold(&passing(&locks)).await;
    assert_eq!(guard.remaining().await.unwrap(), Some(3 * SECOND));
    guard.extend(4 * SECOND).await.unwrap();
    assert_eq!(guard.remaining().await.unwrap(), Some(7 * SECOND));
    tokio::time::advance(5 * SECOND).await;
    assert!(guard.lost().now_or_never().is_none(), "the local view moved too");
    guard.renew().await.unwrap();
    assert_eq!(guard.remaining().await.unwrap(), Some(3 * SECOND));
    let began = Instant::now();
    assert_eq!(guard.lost().await, LossReason::Expired);
    assert!(began.elapsed() >= 3 * SECOND && began.elapsed() < 3 * SECOND + Duration::from_millis(5));
    assert_eq!(guard.extend(SECOND).await, not_held(LossReason::Expired));
    assert!(matches!(guard.extend(Duration::ZERO).await, Err(Error::Invalid(Invalid::TooShort { .. }))));
}

#[tokio::test(start_paused = true)]
async fn lost_follows_a_lease_that_is_extended_or_shortened() {
    let (_, locks) = setup();
    let guard = Arc::new(hold(&passing(&locks)).await);
    let began = Instant::now();
    let lost = tokio::spawn({
        let guard = Arc::clone(&guard);
        async move { (guard.lost().await, began.elapsed()) }
    });
    tokio::time::sleep(SECOND).await;
    guard.extend(100 * SECOND).await.unwrap();
    tokio::time::sleep(9 * SECOND).await;
    guard.renew().await.unwrap();
    let (why, when) = lost.await.unwrap();
    assert_eq!(why, LossReason::Expired);
    assert!((13 * SECOND..14 * SECOND).contains(&when), "{when:?}");
}

#[tokio::test(start_paused = true)]
async fn lock_without_a_lease_needs_no_renewal() {
    let (_, locks) = setup();
    let lock = locks.lock("lock").no_lease();
    let guard = hold(&lock).await;
    guard.extend(SECOND).await.unwrap();
    guard.renew().await.unwrap();
    assert_eq!(guard.remaining().await.unwrap(), None);
    tokio::time::advance(1_000_000 * SECOND).await;
    assert!(guard.held().await.unwrap() && guard.lost().now_or_never().is_none());
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn lock_that_the_store_forgot_is_gone() {
    let (store, locks) = setup();
    let lock = lock(&locks);
    let guard = hold(&lock).await;
    store.inner.release(&guard.held.lock, Release::of(&Token::parse("somebody-else").unwrap())).await.unwrap();
    assert!(guard.held().await.unwrap(), "nobody else can release it");
    let token = guard.held.token.clone();
    store.inner.release(&guard.held.lock, Release::of(&token)).await.unwrap();
    let thief = hold(&lock).await;
    assert!(!guard.held().await.unwrap());
    assert_eq!(guard.lost().await, LossReason::Gone);
    assert_eq!(guard.release().await, not_held(LossReason::Gone));
    drop(guard);
    locks.wait_idle().await;
    assert!(thief.held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn release_reports_a_lost_lock() {
    let (store, locks) = setup();
    let guard = hold(&passing(&locks)).await;
    tokio::time::advance(4 * SECOND).await;
    assert_eq!(guard.release().await, not_held(LossReason::Expired), "nobody had looked at the clock before");
    assert_eq!(guard.lost().await, LossReason::Expired);
    drop(guard);
    locks.wait_idle().await;
    assert_eq!(store.calls(Op::Release), 1);
}

#[tokio::test(start_paused = true)]
async fn lost_reply_of_a_release_is_settled() {
    let (store, locks) = setup();
    let lock = lock(&locks);
    let guard = hold(&lock).await;
    store.fail(Op::Release, Fault::ReplyLost, 3);
    assert!(matches!(guard.release().await, Err(Error::Unavailable(_))));
    let next = hold(&lock).await;
    locks.wait_idle().await;
    assert_eq!(store.calls(Op::Release), 4, "until it was told that it had released the lock before");
    assert!(next.held().await.unwrap());
    // The store may report that at once: it repeats what was lost.
    let token = next.held.token.clone();
    store.inner.release(&next.held.lock, Release::of(&token)).await.unwrap();
    next.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn release_is_retried_no_longer_than_the_lease() {
    let (store, locks) = setup();
    let guard = hold(&passing(&locks)).await;
    store.fail(Op::Release, Fault::RequestLost, usize::MAX);
    drop(guard);
    let began = Instant::now();
    locks.wait_idle().await;
    assert!(began.elapsed() > SECOND && began.elapsed() <= 3 * SECOND, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn handed_over_lock_has_a_new_owner() {
    let (_, locks) = setup();
    let lock = lock(&locks);
    let giver = hold(&lock).await;
    let token = giver.hand_over().await.unwrap();
    assert_eq!(giver.lost().await, LossReason::HandedOver);
    assert_eq!(giver.release().await, not_held(LossReason::HandedOver));
    drop(giver);
    locks.wait_idle().await;
    tokio::time::advance(12 * SECOND).await;
    let taker = lock.adopt(&token).await.unwrap();
    assert_eq!(taker.remaining().await.unwrap(), Some(18 * SECOND), "it was not renewed, and the lease goes on as it is");
    tokio::time::sleep(100 * SECOND).await;
    assert!(taker.held().await.unwrap(), "it is renewed from here on");
    taker.release().await.unwrap();
    assert_eq!(lock.adopt(&token).await.map(|_| ()), not_held(LossReason::Gone));
    assert!(matches!(lock.adopt("no\ntoken").await, Err(Error::Invalid(Invalid::Token))));
}

#[tokio::test(start_paused = true)]
async fn token_is_adopted_once() {
    let (store, locks) = setup();
    let lock = lock(&locks);
    let token = hold(&lock).await.hand_over().await.unwrap();
    let (first, second) = (lock.adopt(&token).await.unwrap(), lock.adopt(&token).await);
    assert_eq!(second.map(|_| ()), not_held(LossReason::Gone));
    assert!(first.held().await.unwrap());
    // A release whose reply is lost is settled, and the lock is free.
    let token = first.hand_over().await.unwrap();
    store.fail(Op::Adopt, Fault::ReplyLost, 1);
    assert!(matches!(lock.adopt(&token).await, Err(Error::Unavailable(_))));
    locks.wait_idle().await;
    assert!(!lock.is_locked().await.unwrap());
    // A request that did not reach the store leaves the lock with the token.
    let token = hold(&lock).await.hand_over().await.unwrap();
    store.fail(Op::Adopt, Fault::RequestLost, 1);
    assert!(matches!(lock.adopt(&token).await, Err(Error::Unavailable(_))));
    locks.wait_idle().await;
    assert!(lock.adopt(&token).await.unwrap().held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn adoption_has_a_larger_fence() {
    let (_, locks) = setup();
    let lock = lock(&locks);
    let giver = hold(&lock).await;
    let taker = lock.adopt(&giver.hand_over().await.unwrap()).await.unwrap();
    assert!(taker.fence() > giver.fence());
    let lease_less = locks.lock("lock").no_lease().adopt(&taker.hand_over().await.unwrap()).await.unwrap();
    assert_eq!(lease_less.renew().await, Err(Invalid::RenewWithoutLease.into()), "it does not know how long");
    lease_less.extend(30 * SECOND).await.unwrap();
    assert_eq!(lease_less.remaining().await.unwrap(), Some(60 * SECOND));
}

#[tokio::test]
async fn while_held_reports_a_loss_during_the_last_step() {
    let (_, locks) = setup();
    let lease = SECOND / 2;
    let last_step = || async { std::thread::sleep(lease) };
    let one = locks.lock("one").lease(lease).renew(false).acquire().await.unwrap();
    assert!(matches!(one.while_held(last_step()).await, Err(Error::NotHeld(_))));
    let both = locks.multi_lock(["a", "b"]).lease(lease).renew(false).acquire().await.unwrap();
    assert!(matches!(both.while_held(last_step()).await, Err(Error::NotHeld(_))));
}

#[tokio::test(start_paused = true)]
async fn release_lets_the_next_holder_run_before_its_caller_goes_on() {
    let (_store, locks) = setup();
    let guard = lock(&locks).acquire().await.unwrap();
    let next = tokio::spawn(async move { lock(&locks).acquire().await });
    tokio::time::sleep(SECOND).await;
    let releaser = tokio::spawn(async move { guard.release().await.map(|()| next.is_finished()) });
    assert!(releaser.await.unwrap().unwrap());
}
