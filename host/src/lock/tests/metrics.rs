//! What a recorder of metrics receives.

use futures_util::FutureExt;

use super::*;
use crate::telemetry::test_recorder::TestRecorder;

#[tokio::test(start_paused = true)]
async fn metrics_measure_waits_and_holds_by_outcome() {
    let recorder = TestRecorder::of("bellwether_lock_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (store, locks) = setup();
    let lock = passing(&locks);

    let guard = lock.try_acquire().await.unwrap().unwrap();
    assert!(lock.acquire_within(SECOND).await.unwrap().is_none());
    assert!(lock.acquire().now_or_never().is_none(), "dropped while it waits");
    locks.wait_idle().await;
    guard.release().await.unwrap();
    store.fail(Op::Attempt, Fault::Refused, 1);
    assert!(lock.try_acquire().await.is_err());

    let expires = lock.try_acquire().await.unwrap().unwrap();
    expires.lost().await;
    drop(expires);
    let broken = lock.try_acquire().await.unwrap().unwrap();
    let seen = locks.inspect("lock").await.unwrap().pop().unwrap();
    locks.break_lock(&seen, &seen.holders()[0]).await.unwrap();
    assert!(!broken.held().await.unwrap());
    locks.wait_idle().await;

    let expected = [
        ("broken_total ", (1, 0)),
        ("hold_seconds kind=simple type=lock", (3, 4)),
        ("lost_total reason=expired", (1, 0)),
        ("lost_total reason=gone", (1, 0)),
        ("wait_seconds kind=simple outcome=acquired type=lock", (3, 0)),
        ("wait_seconds kind=simple outcome=busy type=lock", (1, 1)),
        ("wait_seconds kind=simple outcome=cancelled type=lock", (1, 0)),
        ("wait_seconds kind=simple outcome=failed type=lock", (1, 0)),
    ];
    assert_eq!(recorder.all(), expected.map(|(name, value)| (name.to_owned(), value)).into());
}

#[tokio::test(start_paused = true)]
async fn metrics_label_every_kind_and_type_of_lock() {
    let recorder = TestRecorder::of("bellwether_lock_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (_store, locks) = setup();
    let (reading, writing) = (locks.read_lock("lock"), locks.write_lock("lock"));
    let semaphore = locks.permit("pool", 1);
    let several = locks.multi_lock(["a", "b"]);
    let (reader, permit) = (reading.try_acquire().await.unwrap().unwrap(), semaphore.try_acquire().await.unwrap().unwrap());
    let both = several.try_acquire().await.unwrap().unwrap();
    assert!(writing.acquire_within(SECOND).await.unwrap().is_none());
    assert!(semaphore.try_acquire().await.unwrap().is_none());
    assert!(several.acquire().now_or_never().is_none(), "dropped while it waits");
    reader.release().await.unwrap();
    permit.release().await.unwrap();
    both.release().await.unwrap();
    // The place of the writer that gave up.
    locks.wait_idle().await;
    writing.try_acquire().await.unwrap().unwrap().release().await.unwrap();
    locks.wait_idle().await;

    let expected = [
        ("hold_seconds kind=reader type=read-write", (1, 1)),
        ("hold_seconds kind=semaphore type=semaphore", (1, 1)),
        ("hold_seconds kind=several type=lock", (2, 2)),
        ("hold_seconds kind=writer type=read-write", (1, 0)),
        ("wait_seconds kind=reader outcome=acquired type=read-write", (1, 0)),
        ("wait_seconds kind=semaphore outcome=acquired type=semaphore", (1, 0)),
        ("wait_seconds kind=semaphore outcome=busy type=semaphore", (1, 0)),
        ("wait_seconds kind=several outcome=acquired type=lock", (1, 0)),
        ("wait_seconds kind=several outcome=cancelled type=lock", (1, 0)),
        ("wait_seconds kind=writer outcome=acquired type=read-write", (1, 0)),
        ("wait_seconds kind=writer outcome=busy type=read-write", (1, 1)),
    ];
    assert_eq!(recorder.all(), expected.map(|(name, value)| (name.to_owned(), value)).into());
}

#[tokio::test(start_paused = true)]
async fn metrics_count_grants_by_their_source() {
    let recorder = TestRecorder::of("bellwether_lock_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (store, locks) = setup();
    let others = elsewhere(&store);
    let holder = lock(&locks).try_acquire().await.unwrap().unwrap();
    let waiter = |locks: &Locks| {
        let lock = lock(locks);
        tokio::spawn(async move { lock.acquire().await })
    };
    let (local, other) = (waiter(&locks), waiter(&others));
    tokio::time::sleep(SECOND).await;
    holder.release().await.unwrap();
    local.await.unwrap().unwrap().release().await.unwrap();
    other.await.unwrap().unwrap().release().await.unwrap();
    let told = recorder.all();
    for by in ["process", "queue"] {
        assert_eq!(told.get(&format!("grants_total by={by}")), Some(&(1, 0)), "{told:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_count_renewals_by_outcome() {
    let recorder = TestRecorder::of("bellwether_lock_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (store, locks) = setup();
    let guard = lock(&locks).try_acquire().await.unwrap().unwrap();
    store.fail(Op::Renew, Fault::RequestLost, 1);
    // Due after ten seconds, and repeated a second later.
    tokio::time::sleep(15 * SECOND).await;
    let seen = locks.inspect("lock").await.unwrap().pop().unwrap();
    store.inner.break_lock(&guard.held.lock, &seen.holders()[0].fingerprint).await.unwrap();
    guard.lost().await;
    let told = recorder.all();
    for (outcome, count) in [("failed", 1), ("renewed", 1), ("lost", 1)] {
        assert_eq!(told.get(&format!("renewals_total outcome={outcome}")), Some(&(count, 0)), "{told:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_count_a_quorum_that_is_not_reached() {
    let recorder = TestRecorder::of("bellwether_lock_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (store, lock) = quorum::setup(quorum::of_two(2));
    let guard = lock.try_acquire().await.unwrap().unwrap();
    store.faults.fleet.as_ref().unwrap().say(quorum::of_two(1));
    // That releases nothing.
    assert!(guard.extend(SECOND).await.is_err() && guard.renew().await.is_err());
    guard.release().await.unwrap();
    assert!(lock.try_acquire().await.unwrap().is_none());
    let told = recorder.all();
    for (name, count) in [("quorum_failures_total ", 1), ("wait_seconds kind=quorum outcome=busy type=lock", 1)] {
        assert_eq!(told.get(name).map(|(count, _)| *count), Some(count), "{told:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn fallback_is_counted_only_for_a_turn_without_notification() {
    let recorder = TestRecorder::of("bellwether_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (store, here) = setup();
    let there = Locks::new(store);
    for (releases, counted) in [(true, None), (false, Some(&(1, 0)))] {
        let holder = passing(&there).try_acquire().await.unwrap().unwrap();
        let end = async {
            tokio::time::sleep(SECOND).await;
            if releases {
                holder.release().await.unwrap();
            }
        };
        let (guard, ()) = tokio::join!(async { here.lock("lock").acquire().await }, end);
        guard.unwrap().release().await.unwrap();
        tokio::time::sleep(5 * SECOND).await;
        assert_eq!(recorder.all().get("fallbacks_total kind=lock_poll"), counted);
    }
}
