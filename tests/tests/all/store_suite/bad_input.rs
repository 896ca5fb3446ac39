//! Mistakes of callers, tried with the locks of every store: each one is reported, and no lock of another client is affected.

use bellwether::error::LossReason;
use bellwether::lock::{Guard, LockHandle, Locks, Quorum};

use super::*;

/// A lease that soon ends, but is long enough for a busy machine to hand the lock over first.
const BRIEF: Duration = Duration::from_secs(2);

fn brief<L>(lock: LockHandle<L>) -> LockHandle<L> {
    lock.lease(BRIEF).renew(false).retry(BRIEF / 2)
}

fn open(store: Shared, name: &str) -> (Locks, LockHandle) {
    let locks = Locks::new(store);
    let lock = locks.lock(name);
    (locks, lock)
}

async fn take(lock: &LockHandle) -> Guard {
    lock.try_acquire().await.unwrap().unwrap()
}

/// Returns a guard whose lease has ended.
async fn expired(locks: &Locks, name: &str) -> Guard {
    let guard = take(&brief(locks.lock(name))).await;
    assert_eq!(guard.lost().await, LossReason::Expired);
    guard
}

fn is_lost<T: std::fmt::Debug>(outcome: &Result<T, Error>) -> bool {
    matches!(outcome, Err(Error::NotHeld(_))) || panic!("{outcome:?}")
}

pub(crate) async fn unknown_token_has_no_rights(store: Shared, name: &str) {
    let (_locks, lock) = open(Arc::clone(&store), name);
    let unknown = token();
    assert!(is_lost(&lock.adopt(unknown.as_str()).await), "a free lock should not be adopted");
    let guard = take(&lock).await;
    assert!(is_lost(&lock.adopt(unknown.as_str()).await), "the lock of another holder should not be adopted");
    for malformed in ["", "short", "with a blank in it", "\u{e9}\u{e9}\u{e9}\u{e9}\u{e9}", &"n".repeat(257)] {
        assert!(matches!(lock.adopt(malformed).await, Err(Error::Invalid(Invalid::Token))), "{malformed:?}");
    }
    let keys = super::lock(name);
    let renewal = Renewal { lock: keys.clone(), token: unknown.clone(), lease: Some(ms(LONG)), may_shorten: true };
    assert_eq!(store.renew(&[renewal]).await.pop().unwrap().unwrap(), LeaseStatus::No);
    assert_eq!(store.extend(&keys, &unknown, ms(LONG)).await.unwrap(), LeaseStatus::No);
    assert_eq!(store.release(&keys, Release::of(&unknown)).await.unwrap(), ReleaseOutcome::NotHeld);
    assert!(guard.held().await.unwrap(), "the holder should keep the lock");
}

pub(crate) async fn expired_lock_is_not_adopted(store: Shared, name: &str) {
    let locks = Locks::new(store);
    let lock = brief(locks.lock(name));
    let token = take(&lock).await.hand_over().await.unwrap();
    outlast(BRIEF.as_millis().try_into().unwrap()).await;
    assert!(!lock.is_locked().await.unwrap(), "a lease of {BRIEF:?} still runs");
    assert!(is_lost(&lock.adopt(&token).await));
    let next = take(&locks.lock(name)).await;
    assert!(is_lost(&lock.adopt(&token).await));
    assert!(next.held().await.unwrap(), "the next holder should keep the lock");
}

pub(crate) async fn second_release_reports_that_the_lock_is_not_held(store: Shared, name: &str) {
    let (locks, lock) = open(store, name);
    let guard = take(&lock).await;
    guard.release().await.unwrap();
    let next = take(&lock).await;
    assert!(is_lost(&guard.release().await));
    assert!(next.held().await.unwrap(), "the next holder should keep the lock");

    let reader = locks.read_lock(&format!("{name}-book")).try_acquire().await.unwrap().unwrap();
    let permit = locks.permit(&format!("{name}-pool"), 1).try_acquire().await.unwrap().unwrap();
    for guard in [reader, permit] {
        guard.release().await.unwrap();
        assert!(is_lost(&guard.release().await));
    }
    let names = ["1", "2"].map(|number| format!("{{{name}}}{number}"));
    let both = locks.multi_lock(&names).try_acquire().await.unwrap().unwrap();
    both.release().await.unwrap();
    assert!(is_lost(&both.release().await));
}

pub(crate) async fn lost_lock_cannot_be_extended(store: Shared, name: &str) {
    let locks = Locks::new(store);
    let lost = expired(&locks, name).await;
    // The guard reports the end of its lease slightly earlier than the store, which counts from when it received the request.
    let next = locks.lock(name).acquire_within(Duration::from_secs(10)).await;
    let next = next.unwrap().unwrap();
    let reader = brief(locks.read_lock(&format!("{name}-book"))).try_acquire().await.unwrap().unwrap();
    let permit = brief(locks.permit(&format!("{name}-pool"), 1)).try_acquire().await.unwrap().unwrap();
    for guard in [lost, reader, permit] {
        assert_eq!(guard.lost().await, LossReason::Expired);
        assert!(is_lost(&guard.extend(Duration::from_secs(1)).await) && is_lost(&guard.renew().await));
        assert!(is_lost(&guard.remaining().await) && is_lost(&guard.hand_over().await.or_else(not_handed)));
        assert!(!guard.held().await.unwrap() && is_lost(&guard.release().await));
    }
    let names = ["1", "2"].map(|number| format!("{{{name}}}{number}"));
    let both = brief(locks.multi_lock(&names)).try_acquire().await.unwrap().unwrap();
    assert_eq!(both.lost().await, LossReason::Expired);
    assert!(
        is_lost(&both.extend(Duration::from_secs(1)).await) && is_lost(&both.renew().await) && is_lost(&both.release().await)
    );
    assert!(next.held().await.unwrap(), "the next holder should keep the lock");
}

/// Shared locks can never be handed over, so this error stands for a lost lock.
fn not_handed(error: Error) -> Result<String, Error> {
    let lost = bellwether::error::NotHeld { lock: String::new(), why: LossReason::Expired };
    Err(if matches!(error, Error::Invalid(_)) { lost.into() } else { error })
}

pub(crate) async fn unsupported_lock_options_are_explained(store: Shared, name: &str) {
    assert!(store.check().await.is_ok(), "the store should be available");
    let locks = Locks::new(store);
    let said = |error: Error| {
        assert!(matches!(error, Error::Invalid(_)), "{error:?}");
        error.to_string()
    };
    let none = said(locks.permit(name, 0).check().unwrap_err());
    assert!(none.contains("a semaphore with 0 permits"), "{none}");
    for refused in [
        said(locks.read_lock(name).quorum(Quorum::Majority).check().unwrap_err()),
        said(locks.write_lock(name).quorum(Quorum::Majority).check().unwrap_err()),
        said(locks.permit(name, 1).quorum(Quorum::Majority).check().unwrap_err()),
        said(locks.multi_lock([name]).quorum(Quorum::Majority).check().unwrap_err()),
    ] {
        assert!(refused.contains("of kind quorum is not available") && refused.ends_with("use kind simple"), "{refused}");
    }
    let nothing = said(locks.multi_lock([""; 0]).check().unwrap_err());
    assert!(nothing.contains("there are no names"), "{nothing}");
}
