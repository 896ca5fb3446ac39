//! What the log and the metrics show while an acquire waits.

use futures_util::FutureExt as _;
use tokio::time::sleep;

use super::*;
use crate::lock::long_wait::LockWaiter;
use crate::telemetry::long_wait::Waiter as _;
use crate::telemetry::test_log::TestLog;
use crate::telemetry::test_recorder::TestRecorder;

const WAITING: &str = "still waiting for a lock";

#[tokio::test(start_paused = true)]
async fn long_wait_is_shown_for_every_type_of_lock_while_it_lasts() {
    let (recorder, log) = (TestRecorder::of("bellwether_lock_"), TestLog::install());
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (_store, locks) = setup();
    let mut guards = Vec::new();
    for held in [locks.lock("order"), locks.write_lock("stock"), locks.permit("line", 1), locks.lock("till")] {
        guards.push(held.acquire().await.unwrap());
    }
    // Those after the first send no request of their own.
    let wanted = [locks.lock("order"), locks.read_lock("stock"), locks.permit("line", 1)].into_iter().cycle().take(30);
    let mut waiters: Vec<_> = wanted.map(|lock| tokio::spawn(async move { lock.acquire().map(drop).await })).collect();
    let several = locks.multi_lock(["free", "till"]);
    waiters.push(tokio::spawn(async move { several.acquire().map(drop).await }));

    sleep(9 * SECOND).await;
    assert_eq!((recorder.gauge("long_waits"), log.take(WAITING)), ("0".to_owned(), vec![]));
    sleep(2 * SECOND).await;
    assert_eq!(recorder.gauge("long_waits"), "31");
    let lines = log.take(WAITING);
    assert_eq!(lines.len(), 4, "one for each name: {lines:?}");
    for fields in [r#""order" type="lock""#, r#""stock" type="read-write" access="read""#, r#""line""#, r#""till""#] {
        let is_it = |line: &String| line.contains(fields) && line.ends_with("waited=10s reason=others hold it");
        assert!(lines.iter().any(is_it), "{fields} in {lines:?}");
    }

    let cancelled = waiters.remove(0);
    cancelled.abort();
    cancelled.await.unwrap_err();
    assert_eq!(recorder.gauge("long_waits"), "30");
    drop(guards);
    futures_util::future::try_join_all(waiters).await.unwrap();
    assert_eq!(recorder.gauge("long_waits"), "0");
}

#[tokio::test(start_paused = true)]
async fn long_wait_for_the_store_has_its_error() {
    let (log, (store, locks)) = (TestLog::install(), setup());
    store.fail(Op::Attempt, Fault::RequestLost, usize::MAX);
    let error = locks.lock("order").acquire_within(20 * SECOND).await.unwrap_err();
    let lines = log.take(WAITING);
    assert!(lines.len() == 1 && lines[0].ends_with(&format!("reason={error}")), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn long_wait_needs_no_timer_for_the_first_attempt() {
    let (store, locks) = setup();
    let lock = lock(&locks);
    store.fail(Op::Attempt, Fault::Hangs, 1);
    let mut acquire = Box::pin(lock.acquire());
    assert!((&mut acquire).now_or_never().is_none() && lock.waiting_for().is_some());
    assert!(!LockWaiter { first: lock.opened_for_test(), others: &[] }.is_waiting(tokio::time::Instant::now()));
}
