//! Acquires that nobody polls for a while.

use futures_util::future::poll_immediate;
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use super::*;
use crate::telemetry::test_log::TestLog;

#[tokio::test(start_paused = true)]
async fn parked_waiters_cost_one_offer_in_each_round_of_their_loop() {
    for fair in [false, true] {
        let (store, locks) = setup();
        let (own, other) = (locks.lock("lock").fair(fair), elsewhere(&store).lock("lock").fair(true));
        let mut jobs = stream::iter(0..12).map(|_| own.acquire()).buffer_unordered(12);
        let mut guard = Some(other.acquire().await.unwrap());
        assert!(poll_immediate(jobs.next()).await.is_none());
        guard.take().unwrap().release().await.unwrap();
        let mut rounds = 0;
        while let Some(guard) = jobs.next().await {
            guard.unwrap().release().await.unwrap();
            assert!(other.acquire_within(4 * SECOND).await.unwrap().is_some(), "fair: {fair}, round {rounds}");
            sleep(60 * SECOND).await;
            rounds += 1;
        }
        assert_eq!(rounds, 12);
    }
}

#[tokio::test(start_paused = true)]
async fn parked_waiter_keeps_its_place_while_it_holds_up_nobody() {
    let (store, locks) = setup();
    let (own, other) = (locks.lock("lock").fair(true), elsewhere(&store).lock("lock").fair(true));
    let (holder, mut first) = (other.acquire().await.unwrap(), Box::pin(own.acquire()));
    assert!(poll_immediate(&mut first).await.is_none());
    sleep(SECOND).await;
    let second = tokio::spawn(async move { other.acquire().await.unwrap() });
    sleep(60 * SECOND).await;
    holder.release().await.unwrap();
    let fence = first.await.unwrap().fence();
    assert!(fence < second.await.unwrap().fence());
}

#[tokio::test(start_paused = true)]
async fn parked_multi_lock_gives_back_the_names_that_it_has() {
    let ((store, locks), log) = (setup(), TestLog::install());
    let (other, both) = (elsewhere(&store), locks.multi_lock(["a", "b"]));
    let (holder, mut parked) = (other.lock("b").acquire().await.unwrap(), Box::pin(both.acquire()));
    assert!(tokio::time::timeout(20 * SECOND, &mut parked).await.is_err());
    assert!(other.lock("a").try_acquire().await.unwrap().is_none());
    assert!(other.lock("a").acquire_within(4 * SECOND).await.unwrap().is_some());
    sleep(60 * SECOND).await;
    holder.release().await.unwrap();
    assert!(parked.await.unwrap().held().await.unwrap());
    assert!(log.take("lost").is_empty());
}

#[tokio::test(start_paused = true)]
async fn acquire_that_is_always_late_gets_the_lock() {
    for pause in [5, 20].map(|seconds| seconds * SECOND) {
        let (locks, began) = (Locks::new(Arc::new(UnreliableStore::slow())), Instant::now());
        let lock = locks.lock("lock").lease(600 * SECOND);
        let mut late = Box::pin(lock.try_acquire());
        let guard = loop {
            match poll_immediate(&mut late).await {
                Some(guard) => break guard.unwrap().unwrap(),
                None => sleep(pause).await,
            }
            assert!(began.elapsed() < 10 * pause);
        };
        sleep(60 * SECOND).await;
        assert!(guard.held().await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_that_is_parked_again_and_again_costs_one_offer_each_time() {
    let (store, locks) = setup();
    let (own, other) = (locks.lock("lock"), elsewhere(&store).lock("lock"));
    let mut parked = Box::pin(own.acquire());
    for round in 0..6 {
        let holder = own.acquire().await.unwrap();
        assert!(tokio::time::timeout(SECOND, &mut parked).await.is_err());
        holder.release().await.unwrap();
        other.acquire_within(4 * SECOND).await.unwrap().unwrap_or_else(|| panic!("round {round}")).release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn parked_release_is_completed_and_reports_that() {
    let (store, locks) = setup();
    let (guard, other) = (lock(&locks).acquire().await.unwrap(), elsewhere(&store).lock("lock"));
    store.fail(Op::Release, Fault::Late(600 * SECOND), 1);
    let mut parked = Box::pin(guard.release());
    assert!(poll_immediate(&mut parked).await.is_none());
    // The store remembers only the last few releases.
    for _ in 0..20 {
        other.acquire_within(3 * SECOND).await.unwrap().unwrap().release().await.unwrap();
    }
    assert_eq!(parked.await, Ok(()));
}
