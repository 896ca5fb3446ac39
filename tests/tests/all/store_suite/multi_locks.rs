//! Multi-locks, which acquire several locks in one step, as every store must handle them.

use bellwether::lock::Locks;
use bellwether::store::AttemptAll;

use super::*;

/// Returns three locks in one slot.
fn three(name: &str) -> [LockKeys; 3] {
    ["a", "b", "c"].map(|part| lock(&format!("{{{name}}}-{part}")))
}

async fn all(store: &Shared, locks: &[LockKeys], token: &Token, fair: bool) -> AttemptAll {
    store.attempt_all(locks, &acquire_request(token, Some(ms(LONG))), fair).await.unwrap()
}

pub(crate) async fn multi_lock_acquires_all_or_none(store: Shared, name: &str) {
    let (locks, [mine, theirs]) = (three(name), [token(), token()]);
    let single = fence(store.acquire(&locks[1], &theirs, Some(ms(LONG))).await.unwrap());
    match all(&store, &locks, &mine, false).await {
        AttemptAll::Busy { first: 1, lease_left: Some(left) } => assert!(left <= ms(LONG).duration()),
        other => panic!("{other:?}"),
    }
    for free in [&locks[0], &locks[2]] {
        assert!(!store.is_locked(free).await.unwrap(), "no lock should be acquired if one is busy");
    }
    assert_eq!(store.release(&locks[1], Release::of(&theirs)).await.unwrap(), ReleaseOutcome::Now);
    // The holder already has one of the locks.
    let own = fence(store.acquire(&locks[2], &mine, Some(ms(50))).await.unwrap());
    let AttemptAll::Acquired { fence } = all(&store, &locks, &mine, false).await else {
        panic!("the locks are free or held by the same token")
    };
    assert!(fence > single && fence > own);
    assert_eq!(
        all(&store, &locks, &mine, false).await,
        AttemptAll::Acquired { fence },
        "a repeated attempt should return the same fence"
    );
    for lock in &locks {
        assert!(left(store.holding(lock, &mine).await.unwrap()) > ms(LONG / 2).duration(), "the lease should restart");
        assert!(matches!(store.acquire(lock, &token(), None).await.unwrap(), Attempt::Busy { fence: last, .. } if last == fence));
        assert_eq!(store.release(lock, Release::of(&mine)).await.unwrap(), ReleaseOutcome::Now);
    }
    assert!(
        store.attempt_all(&locks, &acquire_request(&mine, None), false).await.is_err(),
        "an attempt should fail if its token was released before"
    );
}

pub(crate) async fn multi_lock_without_a_lease_lasts(store: Shared, name: &str) {
    let (locks, mine) = (three(name), token());
    assert!(matches!(
        store.attempt_all(&locks, &acquire_request(&mine, None), false).await.unwrap(),
        AttemptAll::Acquired { .. }
    ));
    assert_eq!(store.holding(&locks[2], &mine).await.unwrap(), LeaseStatus::Unlimited);
    assert!(matches!(all(&store, &locks, &token(), false).await, AttemptAll::Busy { first: 0, lease_left: None }));
    assert!(
        matches!(all(&store, &locks, &mine, false).await, AttemptAll::Acquired { .. }),
        "a late attempt should not shorten the lease"
    );
    assert_eq!(store.holding(&locks[2], &mine).await.unwrap(), LeaseStatus::Unlimited);
}

pub(crate) async fn multi_lock_overtakes_waiters_unless_fair(store: Shared, name: &str) {
    let (locks, mine, holder) = (three(name), token(), token());
    fence(store.acquire(&locks[1], &holder, Some(ms(LONG))).await.unwrap());
    let waiter = store.queue(&locks[1]).await;
    let_lease_end(&store, &locks[1], &holder).await;
    assert!(matches!(all(&store, &locks, &mine, true).await, AttemptAll::Busy { first: 1, .. }));
    assert!(matches!(all(&store, &locks, &mine, false).await, AttemptAll::Acquired { .. }));
    assert!(
        matches!(all(&store, &locks, &mine, true).await, AttemptAll::Acquired { .. }),
        "a fair attempt should succeed for locks that it holds"
    );
    let withdraws = acquire_request(&waiter, None);
    store.release(&locks[1], Release { withdraws: Some(&withdraws), ..Release::of(&waiter) }).await.unwrap();
}

/// Two processes take turns with the same locks, named in different orders.
pub(crate) async fn multi_locks_take_turns(store: Shared, name: &str) {
    let (locks, others) = (Locks::new(Arc::clone(&store)), Locks::new(store));
    let names: Vec<_> = three(name).iter().map(|lock| lock.name().to_owned()).collect();
    let inside = Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let turns = (0..8).map(|n: usize| {
        let mut names = names.clone();
        names.rotate_left(n % 3);
        // Every second caller takes only two of the locks. Any two callers have at least one in common.
        names.truncate(3 - n % 2);
        let locks = if n < 4 { &locks } else { &others };
        let lock = locks.multi_lock(&names).fair(n.is_multiple_of(3));
        let inside = Arc::clone(&inside);
        tokio::spawn(async move {
            for _ in 0..8 {
                let guard = lock.acquire().await.unwrap();
                assert_eq!(inside.fetch_add(1, std::sync::atomic::Ordering::SeqCst), 0);
                tokio::task::yield_now().await;
                inside.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
                guard.release().await.unwrap();
            }
        })
    });
    let turns: Vec<_> = turns.collect();
    for turn in turns {
        timeout(PATIENCE, turn).await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_lock_over_different_slots_is_rejected() {
    let locks = Locks::new(opened(&CLUSTER.url()).await);
    let apart = locks.multi_lock(["many-a", "many-b"]).check();
    assert!(matches!(&apart, Err(Error::Invalid(Invalid::Apart { .. }))), "{apart:?}");
    assert!(apart.unwrap_err().to_string().contains("{hash tag}"));
    let together = locks.multi_lock(["{many}a", "{many}b"]);
    assert!(together.try_acquire().await.unwrap().is_some());
    let anywhere = Locks::new(opened(&SERVER.url()).await);
    let anywhere = anywhere.multi_lock(["many-a", "many-b"]);
    assert!(anywhere.try_acquire().await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_data_under_a_multi_lock_key_is_reported() {
    let store = opened(&SERVER.url()).await;
    let (locks, mine) = (three("many-foreign"), token());
    SERVER.command::<i64>(&["LPUSH", locks[1].key(), "a list"]).unwrap();
    let error = store.attempt_all(&locks, &acquire_request(&mine, None), false).await.unwrap_err();
    assert!(matches!(&error, Error::Invalid(Invalid::ForeignKey { key, .. }) if key == locks[1].key()), "{error}");
    SERVER.command::<i64>(&["DEL", locks[1].key()]).unwrap();
    SERVER.command::<i64>(&["LPUSH", locks[2].fence(), "a list"]).unwrap();
    let error = store.attempt_all(&locks, &acquire_request(&mine, None), false).await.unwrap_err();
    assert!(matches!(&error, Error::Invalid(Invalid::ForeignKey { key, .. }) if key == locks[2].fence()), "{error}");
    assert!(!store.is_locked(&locks[0]).await.unwrap());
}
