use tokio::time::{Instant, sleep};

use super::*;
use crate::clock::Wait;
use crate::error::{Invalid, UnavailableReason};
use crate::lock::Quorum;
use crate::store::ReplicaAcks;
use crate::store::memory::MemoryStore;

const MS: Duration = Duration::from_millis(1);

pub(super) fn of_two(holding: usize) -> ReplicaAcks {
    ReplicaAcks::Counted { replicas: 2, holding, most: 2, fresh: true }
}

pub(super) fn setup(copies: ReplicaAcks) -> (Arc<UnreliableStore>, LockHandle) {
    let store = Arc::new(UnreliableStore::with_replicas(copies));
    let locks = Locks::new(Arc::clone(&store) as Arc<dyn Store>);
    let lock = locks.lock("lock").quorum(Quorum::Majority).renew(false);
    (store, lock)
}

#[tokio::test(start_paused = true)]
async fn quorum_lock_is_returned_with_a_lease_from_before_the_quorum() {
    let (store, lock) = setup(of_two(1));
    let began = Instant::now();
    let (guard, ()) = tokio::join!(lock.acquire_within(20 * SECOND), async {
        sleep(9 * SECOND).await;
        store.faults.fleet.as_ref().unwrap().say(of_two(2));
    });
    let guard = guard.unwrap().unwrap();
    assert!((9 * SECOND..9 * SECOND + 30 * MS).contains(&began.elapsed()), "{:?}", began.elapsed());
    assert_eq!(guard.lost().await, crate::error::LossReason::Expired);
    assert_eq!(began.elapsed(), 30 * SECOND);
    assert_eq!(store.faults.fleet.as_ref().unwrap().surveys(), 1);
}

#[tokio::test(start_paused = true)]
async fn quorum_lock_without_a_quorum_is_free_when_the_time_is_up() {
    for (wait, time) in [(Wait::None, SECOND), (Wait::UpTo(MS), SECOND), (Wait::UpTo(5 * SECOND), 5 * SECOND)] {
        let (_, lock) = setup(of_two(1));
        let began = Instant::now();
        assert!(lock.acquire_with(wait).await.unwrap().is_none());
        assert_eq!(began.elapsed(), time, "{wait:?}");
        assert!(!lock.is_locked().await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn quorum_lock_is_retried_with_another_token_while_there_is_time() {
    let (store, lock) = setup(ReplicaAcks::Moved);
    let (guard, ()) = tokio::join!(lock.acquire(), async {
        sleep(SECOND).await;
        // The lease ends without a quorum, and the next attempt has a lease of its own.
        store.faults.fleet.as_ref().unwrap().say(of_two(0));
        sleep(40 * SECOND).await;
        store.faults.fleet.as_ref().unwrap().say(of_two(2));
    });
    assert!(store.calls(Op::Attempt) > 3 && store.calls(Op::Attempt) < 20, "{} attempts", store.calls(Op::Attempt));
    assert!(guard.unwrap().held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn quorum_that_is_impossible_fails_at_once_and_leaves_nothing() {
    let (store, lock) = setup(ReplicaAcks::Counted { replicas: 0, holding: 0, most: 0, fresh: true });
    let error = lock.acquire().await.unwrap_err();
    assert!(matches!(&error, Error::Invalid(Invalid::NoReplicas { store }) if store == "unreliable:"), "{error}");
    assert!(!lock.is_locked().await.unwrap());
    let memory = Locks::new(Arc::new(MemoryStore::new()));
    let error = memory.lock("lock").quorum(Quorum::Majority).check().unwrap_err();
    assert!(matches!(&error, Error::Invalid(Invalid::NoReplicas { store }) if store == "memory:"), "{error}");
    assert_eq!(store.faults.fleet.as_ref().unwrap().surveys(), 1);
}

#[tokio::test(start_paused = true)]
async fn quorum_lock_is_confirmed_after_a_handoff_too() {
    let (store, lock) = setup(of_two(2));
    let guard = lock.try_acquire().await.unwrap().unwrap();
    let (next, ()) = tokio::join!(lock.acquire(), async {
        sleep(SECOND).await;
        guard.release().await.unwrap();
    });
    assert_eq!(store.faults.fleet.as_ref().unwrap().surveys(), 2);
    let token = next.unwrap().hand_over().await.unwrap();
    let adopted = lock.adopt(&token).await.unwrap();
    assert_eq!(store.faults.fleet.as_ref().unwrap().surveys(), 3);

    store.faults.fleet.as_ref().unwrap().say(of_two(1));
    let token = adopted.hand_over().await.unwrap();
    let error = lock.adopt(&token).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::NoQuorum, .. })), "{error}");
    assert!(!lock.is_locked().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn quorum_lock_counts_time_only_once_replicas_know_of_it() {
    let (store, lock) = setup(of_two(2));
    let lock = lock.renew(true);
    let guard = lock.try_acquire().await.unwrap().unwrap();
    sleep(45 * SECOND).await;
    assert!(guard.held().await.unwrap(), "it is renewed, and the replicas know");
    guard.extend(60 * SECOND).await.unwrap();
    assert!(guard.remaining().await.unwrap() > Some(60 * SECOND));
    guard.renew().await.unwrap();
    // A primary that is cut off from its replicas still accepts everything.
    let (cut, left) = (Instant::now(), guard.remaining().await.unwrap().unwrap());
    store.faults.fleet.as_ref().unwrap().say(of_two(0));
    let refused = |answer| matches!(answer, Err(Error::Unavailable(Unavailable { why: UnavailableReason::NoQuorum, .. })));
    sleep(SECOND).await;
    assert!(refused(guard.extend(60 * SECOND).await) && refused(guard.renew().await));
    assert!(guard.remaining().await.unwrap() < Some(left), "what the primary alone knows is no time");
    assert_eq!(guard.lost().await, crate::error::LossReason::Expired);
    assert!((left..left + 5 * MS).contains(&cut.elapsed()), "{:?} of {left:?}", cut.elapsed());
}

#[tokio::test(start_paused = true)]
async fn ordinary_lock_asks_no_replica_if_there_is_none_or_the_quorum_is_off() {
    let alone = ReplicaAcks::Counted { replicas: 0, holding: 0, most: 0, fresh: true };
    for (copies, quorum) in [(of_two(0), Quorum::Off), (alone, Quorum::All)] {
        let (store, _) = setup(copies);
        let locks = Locks::new(Arc::clone(&store) as Arc<dyn Store>).with_quorum(quorum);
        super::lock(&locks).try_acquire().await.unwrap().unwrap().renew().await.unwrap();
        assert_eq!(store.faults.fleet.as_ref().unwrap().surveys(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn ordinary_lock_is_retried_until_a_replica_has_it_and_leaves_nothing_if_cancelled() {
    let (store, _) = setup(of_two(0));
    let locks = Locks::new(Arc::clone(&store) as Arc<dyn Store>);
    let (several, permit) = (locks.multi_lock(["a", "b"]), locks.permit("c", 1));
    let acquires = || async { tokio::join!(several.acquire(), permit.acquire()) };
    assert!(tokio::time::timeout(45 * SECOND, acquires()).await.is_err());
    locks.wait_idle().await;
    assert_eq!(locks.held_locks().await.unwrap(), []);
    let ((several, permit), ()) = tokio::join!(acquires(), async {
        sleep(55 * SECOND).await;
        store.faults.fleet.as_ref().unwrap().say(of_two(1));
    });
    assert!(several.unwrap().valid_for().min(permit.unwrap().valid_for()) > Some(29 * SECOND), "work starts on a full lease");
}

#[tokio::test(start_paused = true)]
async fn acquire_cancelled_while_replicas_are_asked_frees_the_lock() {
    for millis in [0, 1, 2, 3, 10, 150, 990, 1_000, 1_050] {
        let (_, lock) = setup(of_two(1));
        let cancelled = tokio::time::timeout(Duration::from_millis(millis), lock.acquire()).await;
        assert!(cancelled.is_err());
        lock.opened_for_test().shared.background.wait_idle().await;
        assert!(!lock.is_locked().await.unwrap(), "cancelled after {millis} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn answer_of_a_former_primary_is_not_confirmed_by_its_successor() {
    let (store, lock) = setup(of_two(2));
    // The answer is on its way when requests begin to go to another server, which does not say that it has the lock.
    let moves = |op| {
        store.fail(op, Fault::Late(SECOND), 1);
        store.fail(Op::Holding, Fault::RequestLost, 1);
        async {
            sleep(SECOND / 2).await;
            store.faults.fleet.as_ref().unwrap().move_on();
        }
    };
    let (acquired, ()) = tokio::join!(lock.try_acquire(), moves(Op::Attempt));
    assert!(acquired.unwrap().is_none() && !lock.is_locked().await.unwrap());
    let guard = lock.try_acquire().await.unwrap().expect("the next one goes to the new primary");
    sleep(SECOND).await;
    let refused = |answer| matches!(answer, Err(Error::Unavailable(Unavailable { why: UnavailableReason::NoQuorum, .. })));
    let (renewed, ()) = tokio::join!(guard.renew(), moves(Op::Renew));
    assert!(refused(renewed));
    let (extended, ()) = tokio::join!(guard.extend(60 * SECOND), moves(Op::Extend));
    assert!(refused(extended));
    guard.renew().await.unwrap();
    let token = guard.hand_over().await.unwrap();
    let (adopted, ()) = tokio::join!(lock.adopt(&token), moves(Op::Adopt));
    assert!(refused(adopted.map(drop)));
}

#[tokio::test(start_paused = true)]
async fn redirected_request_is_confirmed_by_the_replicas_of_that_server() {
    let (store, lock) = setup(of_two(2));
    let moves = |op| {
        store.fail(op, Fault::Late(SECOND), 1);
        async {
            sleep(SECOND / 2).await;
            store.faults.fleet.as_ref().unwrap().move_on();
        }
    };
    let (acquired, ()) = tokio::join!(lock.try_acquire(), moves(Op::Attempt));
    let guard = acquired.unwrap().expect("the other has it");
    sleep(SECOND).await;
    let (renewed, ()) = tokio::join!(guard.renew(), moves(Op::Renew));
    renewed.unwrap();
    let (extended, ()) = tokio::join!(guard.extend(60 * SECOND), moves(Op::Extend));
    extended.unwrap();
    let token = guard.hand_over().await.unwrap();
    let (adopted, ()) = tokio::join!(lock.adopt(&token), moves(Op::Adopt));
    assert!(adopted.unwrap().held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn renewal_that_waits_for_replicas_does_not_blame_the_primary() {
    let (store, lock) = setup(of_two(2));
    let guard = lock.lease(9 * SECOND).renew(true).acquire().await.unwrap();
    store.faults.fleet.as_ref().unwrap().say(of_two(0));
    sleep(4 * SECOND).await;
    let told = guard.renewal_failure().unwrap();
    assert!(told.starts_with("too few replicas of the store have confirmed a renewal since "), "{told}");
}
