use futures_util::FutureExt;
use tokio::time::Instant;

use super::*;
use crate::error::LossReason;

#[tokio::test(start_paused = true)]
async fn guard_keeps_its_lock_for_as_long_as_it_lives() {
    let (store, locks) = setup();
    let guard = hold_named(&locks, "lock").await;
    tokio::time::sleep(300 * SECOND).await;
    assert!(guard.held().await.unwrap());
    assert!((28..=31).contains(&store.calls(Op::Renew)), "at a third of the lease: {} times", store.calls(Op::Renew));
    drop(guard);
    locks.wait_idle().await;
    let renewals = store.calls(Op::Renew);
    tokio::time::sleep(60 * SECOND).await;
    assert_eq!(store.calls(Op::Renew), renewals);
    assert_eq!(Arc::strong_count(&store), 3, "the task has ended, and only the locks are left");
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_guards_are_renewed_in_few_requests() {
    let (store, locks) = setup();
    let mut guards = Vec::new();
    for n in 0..10_000 {
        guards.push(hold_named(&locks, &format!("{n}")).await);
        if n % 100 == 0 {
            tokio::time::advance(std::time::Duration::from_millis(1)).await;
        }
    }
    tokio::time::sleep(100 * SECOND).await;
    assert!(store.calls(Op::Renew) <= 30, "{} requests", store.calls(Op::Renew));
    for guard in &guards {
        assert!(guard.held().await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn loss_is_reported_at_once() {
    let (store, locks) = setup();
    let guard = hold_named(&locks, "lock").await;
    store.inner.release(&guard.held.lock, Release::of(&guard.held.token)).await.unwrap();
    let began = Instant::now();
    assert_eq!(guard.lost().await, LossReason::Gone);
    assert!(began.elapsed() < 11 * SECOND, "at the next renewal, not at the lease's end: {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn outage_is_survived_within_the_lease_and_not_beyond() {
    let (store, locks) = setup();
    let guard = hold_named(&locks, "lock").await;
    store.fail(Op::Renew, Fault::RequestLost, 15);
    tokio::time::sleep(60 * SECOND).await;
    assert!(guard.held().await.unwrap());
    store.fail(Op::Renew, Fault::RequestLost, usize::MAX);
    let began = Instant::now();
    assert_eq!(guard.lost().await, LossReason::Expired);
    assert!((20 * SECOND..=31 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn loss_is_noticed_without_a_call_that_waits_for_it() {
    let (store, locks) = setup();
    let guard = hold_named(&locks, "lock").await;
    store.fail(Op::Renew, Fault::ReplyLost, usize::MAX);
    tokio::time::sleep(200 * SECOND).await;
    assert_eq!(guard.lost().now_or_never(), Some(LossReason::Expired));
    assert!(!guard.held().await.unwrap(), "what was given up stays given up");
}

#[tokio::test(start_paused = true)]
async fn hanging_request_delays_no_other_renewal() {
    let (store, locks) = setup();
    let first = hold_named(&locks, "first").await;
    tokio::time::sleep(SECOND).await;
    let second = hold_named(&locks, "second").await;
    store.fail(Op::Renew, Fault::Hangs, 1);
    assert_eq!(first.lost().await, LossReason::Expired, "in time, though its renewal never ends");
    tokio::time::sleep(60 * SECOND).await;
    assert!(second.held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn short_lease_is_renewed_in_time() {
    let (store, locks) = setup();
    let ms = std::time::Duration::from_millis;
    let long = hold_named(&locks, "long").await;
    let short = locks.lock("short").lease(ms(30)).retry(ms(10)).try_acquire().await.unwrap().unwrap();
    tokio::time::sleep(SECOND).await;
    assert!(short.held().await.unwrap() && long.held().await.unwrap(), "though the watchdog slept for the long one");
    assert!((80..=110).contains(&store.calls(Op::Renew)), "{} requests", store.calls(Op::Renew));
}

#[tokio::test(start_paused = true)]
async fn renewal_does_not_shorten_an_extension() {
    let (store, locks) = setup();
    let guard = hold_named(&locks, "lock").await;
    guard.extend(60 * SECOND).await.unwrap();
    tokio::time::sleep(65 * SECOND).await;
    assert_eq!(store.calls(Op::Renew), 0);
    assert_eq!(guard.remaining().await.unwrap(), Some(25 * SECOND));
    tokio::time::sleep(65 * SECOND).await;
    assert!(guard.held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn renewal_without_an_answer_may_end_an_earlier_extension() {
    let (store, locks) = setup();
    let guard = hold_named(&locks, "lock").await;
    tokio::time::sleep(99 * SECOND / 10).await;
    // The store adds a minute, and then resets the lease. The first request is answered, but later.
    store.fail(Op::Extend, Fault::Late(SECOND / 2), 1);
    store.fail(Op::Renew, Fault::ReplyLost, 1);
    guard.extend(60 * SECOND).await.unwrap();
    assert_eq!(store.calls(Op::Renew), 1);
    tokio::time::sleep(60 * SECOND).await;
    assert!(guard.held().await.unwrap(), "it is renewed before the store lets go of it");
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap()
}

async fn lasts(guard: &Guard) {
    tokio::time::sleep(100 * SECOND).await;
    assert!(guard.held().await.unwrap());
}

#[test]
fn guards_are_renewed_after_the_end_of_another_runtime() {
    let (_, locks) = setup();
    let (first, second) = (runtime(), runtime());
    let orphan = first.block_on(hold_named(&locks, "first"));
    let before = second.block_on(hold_named(&locks, "before"));
    drop(first);
    second.block_on(lasts(&before));
    let after = second.block_on(hold_named(&locks, "after"));
    second.block_on(lasts(&after));
    drop(second);
    drop(before);
    // None of the runtimes is left in which they are renewed.
    let third = runtime();
    let last = third.block_on(hold_named(&locks, "last"));
    third.block_on(lasts(&last));
    drop((orphan, after));
}

#[test]
fn renewal_that_ends_with_its_runtime_is_repeated_in_another() {
    let (store, locks) = setup();
    let (first, second) = (runtime(), runtime());
    let orphan = first.block_on(hold_named(&locks, "first"));
    let guard = second.block_on(hold_named(&locks, "second"));
    store.fail(Op::Renew, Fault::Hangs, 1);
    first.block_on(async {
        while store.calls(Op::Renew) == 0 {
            tokio::time::sleep(SECOND).await;
        }
    });
    drop(first);
    second.block_on(lasts(&guard));
    drop(orphan);
}
