//! Only one type of lock holds a name at a time, as every store must handle it.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use bellwether::lock::{LockHandle, Locks};
use bellwether::store::AttemptAll;

use super::shared_locks::{granted, permit, release_lock, rw, takes, waits};
use super::*;

/// Each pair of modes that are of different types, with a name of its own.
fn pairs(name: &str) -> Vec<(LockKeys, LockKeys)> {
    let modes = |name: &str| [lock(name), rw(name).0, rw(name).1, permit(name, 3)];
    let pair = |at: usize| {
        let modes = modes(&format!("{name}-{at}"));
        (modes[at / 4].clone(), modes[at % 4].clone())
    };
    (0..16).map(pair).filter(|(one, other)| one.form() != other.form()).collect()
}

pub(crate) async fn name_is_held_by_one_type_at_a_time(store: Shared, name: &str) {
    for (held, wanted) in pairs(name) {
        let (holder, other) = (token(), token());
        takes(&store, &held, &holder, LONG).await.unwrap();
        for fair in [false, true] {
            let attempt = store.attempt(&wanted, &acquire_request(&other, None), QueueMode { fair, ..QueueMode::NONE }).await;
            assert!(matches!(attempt, Ok(Attempt::Busy { .. })), "{attempt:?} for {wanted:?} beside {held:?}");
        }
        assert_eq!(store.count_holders(&wanted, 3).await.unwrap(), 3, "nothing should be available");
        assert!(takes(&store, &held, &holder, LONG).await.is_some(), "the holder should acquire again");
        assert_eq!(release_lock(&store, &held, &holder).await, ReleaseOutcome::Now);
        assert!(takes(&store, &wanted, &other, LONG).await.is_some());
        let_lease_end(&store, &wanted, &other).await;
        assert!(takes(&store, &held, &token(), LONG).await.is_some(), "an ended lease should free the name");
    }
}

pub(crate) async fn queue_grants_nothing_while_another_type_holds_the_name(store: Shared, name: &str) {
    for (held, wanted) in pairs(name) {
        let holder = token();
        takes(&store, &held, &holder, LONG).await.unwrap();
        let mut watch = store.watch(&wanted).await.unwrap();
        let leaving = waits(&store, &wanted, LONG).await;
        let first = waits(&store, &wanted, LONG).await;
        store.release(&wanted, Release { withdraws: Some(&leaving), ..Release::of(&leaving.token) }).await.unwrap();
        assert!(has_no_notification(&mut watch).await, "{wanted:?} is granted beside {held:?}");
        assert!(store.lock_info(&wanted).await.unwrap().is_none());

        release_lock(&store, &held, &holder).await;
        waits(&store, &wanted, LONG).await;
        assert_eq!(granted(&mut watch).await.0, first.token, "the first waiter should have kept its place");
        assert_eq!(takes(&store, &held, &token(), LONG).await, None, "a grant should hold the name");
    }
}

pub(crate) async fn multi_lock_needs_names_that_no_other_type_holds(store: Shared, name: &str) {
    let names = ["a", "b"].map(|part| format!("{{{name}}}-{part}"));
    let locks = names.each_ref().map(|name| lock(name));
    for rival in [rw(&names[1]).0, permit(&names[1], 3)] {
        let (holder, request) = (token(), acquire_request(&token(), Some(ms(LONG))));
        takes(&store, &rival, &holder, LONG).await.unwrap();
        assert!(matches!(store.attempt_all(&locks, &request, false).await.unwrap(), AttemptAll::Busy { first: 1, .. }));
        assert!(!store.is_locked(&locks[0]).await.unwrap());
        release_lock(&store, &rival, &holder).await;
        assert!(matches!(store.attempt_all(&locks, &request, false).await.unwrap(), AttemptAll::Acquired { .. }));
        assert_eq!(takes(&store, &rival, &token(), LONG).await, None);
        join_all(locks.iter().map(|lock| release_lock(&store, lock, &request.token))).await;
    }
}

/// The attempts are concurrent, so a single server gets them in batches.
pub(crate) async fn concurrent_attempts_get_only_names_that_no_other_type_holds(store: Shared, name: &str) {
    let names: Vec<_> = (0..48).map(|number| format!("{name}-{number}")).collect();
    for three in names.chunks(3) {
        takes(&store, &rw(&three[1]).0, &token(), LONG).await.unwrap();
        takes(&store, &permit(&three[2], 3), &token(), LONG).await.unwrap();
    }
    let taken = join_all(names.iter().map(async |name| takes(&store, &lock(name), &token(), LONG).await.is_some())).await;
    assert_eq!(taken, [true, false, false].repeat(16));
}

/// Tasks of two processes wait for one name in all modes.
pub(crate) async fn types_of_one_name_take_turns(store: Shared, name: &str) {
    let processes = [Locks::new(Arc::clone(&store)), Locks::new(store)];
    let inside = AtomicU32::new(0);
    let modes = |locks: &Locks| [locks.lock(name), locks.lock(name).fair(true), locks.write_lock(name), locks.permit(name, 1)];
    let handles: Vec<LockHandle> = processes.iter().chain(&processes).flat_map(modes).collect();
    let turns = handles.iter().map(async |handle| {
        for _ in 0..5 {
            let guard = handle.acquire().await.unwrap();
            assert_eq!(inside.fetch_add(1, SeqCst), 0, "the name has a second holder");
            sleep(Duration::from_millis(1)).await;
            inside.fetch_sub(1, SeqCst);
            guard.release().await.unwrap();
        }
    });
    timeout(PATIENCE, join_all(turns)).await.unwrap();
}

#[tokio::test]
async fn semaphore_works_beside_a_list_of_its_name() {
    let (store, name) = (opened(&SERVER.url()).await, "semaphore-beside-a-list");
    SERVER.command::<()>(&["RPUSH", name, "job"]).unwrap();
    assert_eq!(store.count_holders(&permit(name, 3), 3).await.unwrap(), 0);
    assert!(takes(&store, &permit(name, 3), &token(), LONG).await.is_some());
}
