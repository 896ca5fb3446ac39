//! How a guard explains the loss of its lock, and an acquire what it waits for.

use futures_util::FutureExt;

use super::*;
use crate::error::LossReason;
use crate::lock::WaitReason;

#[tokio::test(start_paused = true)]
async fn lost_guard_reports_the_error_of_its_renewals() {
    let (store, locks) = setup();
    let several = locks.multi_lock(["a", "b"]);
    let (one, both) = (lock(&locks).try_acquire().await.unwrap().unwrap(), several.try_acquire().await.unwrap().unwrap());
    assert_eq!((one.loss(), both.loss()), (None, None));
    store.fail(Op::Renew, Fault::RequestLost, 1);
    tokio::time::sleep(12 * SECOND).await;
    assert_eq!(one.loss(), None);
    store.fail(Op::Renew, Fault::RequestLost, usize::MAX);
    assert_eq!((one.lost().await, both.lost().await), (LossReason::Expired, LossReason::Expired));
    for loss in [one.loss().unwrap(), both.loss().unwrap()] {
        assert!(matches!(loss.error(), Some(Error::Unavailable(_))) && loss.since().is_some());
        let told = loss.to_string();
        assert!(told.starts_with("lease expired: store unreachable since ") && told.ends_with("(no answer within 1s)"), "{told}");
    }
}

#[tokio::test(start_paused = true)]
async fn lost_guard_blames_the_store_only_for_its_errors() {
    let (store, locks) = setup();
    let guard = passing(&locks).try_acquire().await.unwrap().unwrap();
    guard.lost().await;
    assert_eq!(guard.loss().unwrap().to_string(), "lease expired: it was not renewed in time");
    let guard = lock(&locks).try_acquire().await.unwrap().unwrap();
    store.fail(Op::Renew, Fault::Hangs, usize::MAX);
    guard.lost().await;
    let told = guard.loss().unwrap().to_string();
    assert!(told.starts_with("lease expired: store has not answered since "), "{told}");
}

#[tokio::test(start_paused = true)]
async fn acquire_under_way_reports_what_it_waits_for() {
    let (store, locks) = setup();
    let elsewhere = lock(&elsewhere(&store)).try_acquire().await.unwrap().unwrap();
    let lock = lock(&locks);
    assert_eq!(lock.waiting_for(), None);
    store.fail(Op::Attempt, Fault::RequestLost, usize::MAX);
    let mut acquiring = Box::pin(lock.acquire());
    assert!(tokio::time::timeout(SECOND, &mut acquiring).await.is_err());
    assert!(matches!(lock.waiting_for(), Some(WaitReason::Store(Error::Unavailable(_)))), "{:?}", lock.waiting_for());
    store.fail(Op::Attempt, Fault::RequestLost, 0);
    assert!(tokio::time::timeout(5 * SECOND, &mut acquiring).await.is_err());
    assert_eq!(lock.waiting_for(), Some(WaitReason::Others));
    elsewhere.release().await.unwrap();
    let guard = acquiring.await.unwrap();
    assert_eq!((lock.waiting_for(), guard.lost().now_or_never()), (None, None));
}
