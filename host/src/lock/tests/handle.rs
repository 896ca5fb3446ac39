//! Handles pass on what is set on them, and keep what they opened.

use std::sync::Arc;

use super::*;
use crate::error::{Invalid, LossReason};
use crate::lock::{Kind, LockClass, Quorum, Wait};

#[tokio::test(start_paused = true)]
async fn handle_acquires_waits_and_tries() {
    let (_, locks) = setup();
    let handle = locks.lock("lock").retry(20 * SECOND);
    let guard = handle.acquire().await.unwrap();
    assert!(handle.is_locked().await.unwrap());
    assert!(handle.try_acquire().await.unwrap().is_none());
    assert!(handle.acquire_within(SECOND).await.unwrap().is_none());
    assert!(locks.lock("another").try_acquire().await.unwrap().is_some());
    let (next, ()) = tokio::join!(handle.acquire(), async {
        tokio::time::sleep(SECOND).await;
        assert!(handle.clone().waiting_for().is_some(), "a clone shows the same waiters");
        guard.release().await.unwrap();
    });
    let token = next.unwrap().hand_over().await.unwrap();
    assert!(handle.adopt(&token).await.unwrap().held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn handle_gives_read_write_locks_permits_and_several_locks() {
    let (_, locks) = setup();
    let (reader, writer) = (locks.read_lock("lock"), locks.write_lock("lock"));
    let readers = (reader.acquire().await.unwrap(), reader.acquire().await.unwrap());
    assert!(writer.try_acquire().await.unwrap().is_none());
    drop(readers);
    locks.wait_idle().await;
    assert!(writer.try_acquire().await.unwrap().is_some());

    let permit = locks.permit("pool", 2);
    let permits = (permit.acquire().await.unwrap(), permit.acquire().await.unwrap());
    assert!(permit.try_acquire().await.unwrap().is_none());
    drop(permits);

    let several = locks.multi_lock(["a", "b"]);
    let guard = several.acquire().await.unwrap();
    assert!(locks.lock("b").try_acquire().await.unwrap().is_none());
    assert!(several.acquire_within(SECOND).await.unwrap().is_none());
    guard.release().await.unwrap();
    locks.wait_idle().await;
    assert!(several.try_acquire().await.unwrap().is_some());
}

#[test]
fn handle_setters_can_be_called_in_any_order() {
    let (_, locks) = setup();
    let options = LockOptions::default().lease(9 * SECOND).renew(false).retry(SECOND);
    let expected = LockOptions { fair: true, lease: Some(5 * SECOND), ..options };
    assert_eq!(locks.lock("lock").options(options).fair(true).lease(5 * SECOND).settings_for_test(), expected);
    assert_eq!(locks.lock("lock").lease(5 * SECOND).fair(true).options(options).settings_for_test(), expected);
    let until_released = LockOptions { lease: None, renew: false, ..LockOptions::default() };
    assert_eq!(locks.lock("lock").no_lease().settings_for_test(), until_released);
    assert_eq!(locks.lock("lock").no_lease().lease(30 * SECOND).settings_for_test(), LockOptions::default());
    let quorum = LockOptions { kind: Kind::Quorum, ..LockOptions::default() };
    assert_eq!(locks.lock("lock").quorum(Quorum::All).options(LockOptions::default()).settings_for_test(), quorum);
}

#[tokio::test(start_paused = true)]
async fn handle_reports_bad_names_and_settings_when_it_acquires() {
    let (_, locks) = setup();
    let invalid = |outcome: Result<Guard, Error>| match outcome {
        Err(Error::Invalid(invalid)) => invalid,
        other => panic!("{other:?}"),
    };
    assert!(matches!(locks.lock("").acquire().await, Err(Error::Invalid(_))));
    assert_eq!(invalid(locks.permit("lock", 0).acquire().await), Invalid::NoPermits);
    assert_eq!(invalid(locks.lock("lock").no_lease().renew(true).acquire().await), Invalid::RenewWithoutLease);
    assert!(matches!(invalid(locks.lock("lock").quorum(Quorum::All).acquire().await), Invalid::NoReplicas { .. }));
    assert!(matches!(invalid(locks.lock("lock").class("none", None).acquire().await), Invalid::UnknownClass { .. }));
    assert!(matches!(locks.multi_lock([""; 0]).acquire().await, Err(Error::Invalid(Invalid::NoNames))));
    let mended = locks.lock("lock").lease(Duration::ZERO);
    assert!(mended.try_acquire().await.is_err());
    assert!(mended.lease(SECOND).try_acquire().await.is_ok(), "a setter has it checked again");
}

#[tokio::test(start_paused = true)]
async fn handle_of_a_class_acquires_through_it() {
    #[derive(Debug)]
    struct GivesUp;
    impl LockClass for GivesUp {
        fn acquire<'a>(&'a self, request: crate::lock::Request<'a>) -> crate::lock::BoxFuture<'a, Result<Option<Guard>, Error>> {
            assert_eq!(request.note, Some("why"));
            Box::pin(async { Ok(None) })
        }
    }
    let (_, locks) = setup();
    let locks = locks.with_class("gives up", Arc::new(GivesUp)).unwrap();
    let handle = locks.lock("lock").class("gives up", Some("why"));
    assert!(handle.try_acquire().await.unwrap().is_none());
    assert!(matches!(handle.acquire().await, Err(Error::Denied(_))), "there is no guard to return");
    let reader = locks.read_lock("lock").class("gives up", None);
    assert!(matches!(reader.acquire().await, Err(Error::Invalid(Invalid::NotYet { .. }))));
}

#[tokio::test(start_paused = true)]
async fn while_held_returns_the_output_unless_the_lock_is_lost_first() {
    let (_, locks) = setup();
    let brief = locks.lock("lock").lease(3 * SECOND).renew(false).retry(SECOND);
    let guard = brief.acquire().await.unwrap();
    assert_eq!(guard.while_held(async { 7 }).await.unwrap(), 7);
    let lost = |outcome: Result<(), Error>| match outcome {
        Err(Error::NotHeld(not_held)) => (not_held.lock, not_held.why),
        other => panic!("{other:?}"),
    };
    let expired = ("lock".to_owned(), LossReason::Expired);
    assert_eq!(lost(guard.while_held(tokio::time::sleep(9 * SECOND)).await), expired);
    assert_eq!(lost(guard.while_held(async { panic!("it begins nothing without the lock") }).await), expired);

    let several = locks.multi_lock(["a", "b"]).lease(3 * SECOND).renew(false).retry(SECOND).acquire().await.unwrap();
    assert_eq!(several.while_held(async { 7 }).await.unwrap(), 7);
    assert_eq!(lost(several.while_held(tokio::time::sleep(9 * SECOND)).await).1, LossReason::Expired);
}

#[tokio::test(start_paused = true)]
async fn handle_checks_its_settings_without_an_acquire() {
    let (_, locks) = setup();
    assert_eq!((locks.lock("stock").check(), locks.multi_lock(["a", "b"]).check()), (Ok(()), Ok(())));
    assert!(!locks.lock("stock").is_locked().await.unwrap());
    assert_eq!(locks.permit("stock", 0).check(), Err(Invalid::NoPermits.into()));
    assert_eq!(locks.multi_lock([""; 0]).check(), Err(Invalid::NoNames.into()));
    assert!(matches!(locks.lock("stock").class("unknown", None).check(), Err(Error::Invalid(_))));
}

#[tokio::test(start_paused = true)]
async fn handle_takes_a_wait_as_a_value_and_permits_are_counted() {
    let (_, locks) = setup();
    let (permit, both) = (locks.permit("pool", 1), locks.multi_lock(["a", "b"]));
    assert_eq!((permit.name(), both.name(), locks.available_permits("pool", 1).await), ("pool", "a, b", Ok(1)));
    let _held = (permit.acquire_with(Wait::Forever).await.unwrap(), both.acquire_with(Wait::None).await.unwrap());
    assert_eq!(locks.available_permits("pool", 1).await, Ok(0));
    let began = tokio::time::Instant::now();
    assert!(permit.acquire_with(Wait::UpTo(SECOND)).await.unwrap().is_none());
    assert!(both.acquire_with(Wait::UpTo(SECOND)).await.unwrap().is_none());
    assert!(began.elapsed() >= 2 * SECOND);
}
