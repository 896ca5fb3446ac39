//! Read-write locks and semaphores, as every store must handle them.

use bellwether::lock::Locks;
use bellwether::names::LockMode;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicI64, Ordering};

use super::*;

const JOINS: QueueMode = QueueMode { joins: true, fair: true, brief: true };

fn keys(name: &str, share: LockMode) -> LockKeys {
    LockKeys::with_mode(&Prefix::default(), name, share).unwrap()
}

pub(crate) fn rw(name: &str) -> (LockKeys, LockKeys) {
    (keys(name, LockMode::Reader), keys(name, LockMode::Writer))
}

pub(crate) fn permit(name: &str, of: u32) -> LockKeys {
    keys(name, LockMode::Permit { of: NonZeroU32::new(of).unwrap() })
}

pub(crate) async fn takes(store: &Shared, lock: &LockKeys, token: &Token, lease: u64) -> Option<u64> {
    match store.acquire(lock, token, Some(ms(lease))).await.unwrap() {
        Attempt::Acquired { fence } => Some(fence),
        Attempt::Busy { .. } => None,
    }
}

/// Adds a waiter whose place in the queue is kept for `kept` ms.
pub(crate) async fn waits(store: &Shared, lock: &LockKeys, kept: u64) -> AcquireRequest {
    let request = AcquireRequest { token: token(), lease: Some(ms(LONG)), kept: ms(kept) };
    assert!(matches!(store.attempt(lock, &request, JOINS).await.unwrap(), Attempt::Busy { .. }));
    request
}

pub(crate) async fn release_lock(store: &Shared, lock: &LockKeys, token: &Token) -> ReleaseOutcome {
    store.release(lock, Release::of(token)).await.unwrap()
}

pub(crate) async fn granted(watch: &mut Watch) -> (Token, u64) {
    match timeout(PATIENCE, next_but_calls(watch)).await.unwrap() {
        Notification::Granted { token, fence, .. } => (token, fence),
        other => panic!("{other:?} instead of a grant"),
    }
}

pub(crate) async fn rw_lock_has_many_readers_or_one_writer(store: Shared, name: &str) {
    let ((reader, writer), [a, b, c]) = (rw(name), [token(), token(), token()]);
    let first = takes(&store, &reader, &a, LONG).await.unwrap();
    let second = takes(&store, &reader, &b, LONG).await.unwrap();
    assert!(second > first);
    assert_eq!(
        (store.count_holders(&reader, u32::MAX).await.unwrap(), store.count_holders(&writer, u32::MAX).await.unwrap()),
        (2, 2)
    );
    assert_eq!(takes(&store, &writer, &c, LONG).await, None);
    assert!(left(store.holding(&reader, &a).await.unwrap()) > ms(LONG / 2).duration());
    assert_eq!(store.holding(&writer, &a).await.unwrap(), LeaseStatus::No, "a reader should not hold the lock as a writer");
    assert_eq!(release_lock(&store, &reader, &a).await, ReleaseOutcome::Now);
    assert_eq!(release_lock(&store, &reader, &a).await, ReleaseOutcome::Before);
    assert_eq!(release_lock(&store, &reader, &b).await, ReleaseOutcome::Now);
    assert!(!store.is_locked(&writer).await.unwrap());
    let third = takes(&store, &writer, &c, LONG).await.unwrap();
    assert!(third > second && store.is_locked(&reader).await.unwrap());
    assert_eq!(takes(&store, &reader, &token(), LONG).await, None);
    assert_eq!(takes(&store, &writer, &token(), LONG).await, None);
    assert_eq!(release_lock(&store, &reader, &token()).await, ReleaseOutcome::NotHeld);
    assert_eq!(release_lock(&store, &writer, &c).await, ReleaseOutcome::Now);
}

pub(crate) async fn permits_are_counted_and_come_back(store: Shared, name: &str) {
    let (two, [a, b, c]) = (permit(name, 2), [token(), token(), token()]);
    assert!(takes(&store, &two, &a, 50).await.is_some() && takes(&store, &two, &b, LONG).await.is_some());
    assert!(takes(&store, &permit(name, 3), &c, LONG).await.is_some(), "each client should apply its own number of permits");
    assert_eq!(takes(&store, &two, &token(), LONG).await, None);
    outlast(50).await;
    assert!(store.count_holders(&two, u32::MAX).await.unwrap() <= 2, "a lease of 50 ms does not end");
    assert_eq!(store.holding(&two, &a).await.unwrap(), LeaseStatus::No);
    assert_eq!(store.renew(&[renewal(&two, &a)]).await.pop().unwrap().unwrap(), LeaseStatus::No);
    assert_eq!(release_lock(&store, &two, &a).await, ReleaseOutcome::NotHeld);
    assert_eq!(release_lock(&store, &two, &b).await, ReleaseOutcome::Now);
    assert!(takes(&store, &two, &token(), LONG).await.is_some());
}

fn renewal(lock: &LockKeys, token: &Token) -> Renewal {
    Renewal { lock: lock.clone(), token: token.clone(), lease: Some(ms(2 * LONG)), may_shorten: true }
}

pub(crate) async fn leases_of_a_shared_lock_are_independent(store: Shared, name: &str) {
    let (lock, [a, b, c]) = (permit(name, 3), [token(), token(), token()]);
    assert!(takes(&store, &lock, &a, LONG).await.is_some() && takes(&store, &lock, &b, LONG).await.is_some());
    fence(store.acquire(&lock, &c, None).await.unwrap());
    assert_eq!(store.holding(&lock, &c).await.unwrap(), LeaseStatus::Unlimited);
    assert_eq!(store.extend(&lock, &c, ms(LONG)).await.unwrap(), LeaseStatus::Unlimited);
    assert!(left(store.extend(&lock, &a, ms(LONG)).await.unwrap()) > ms(LONG).duration());
    assert!(left(store.renew(&[renewal(&lock, &b)]).await.pop().unwrap().unwrap()) > ms(LONG).duration());
    assert!(left(store.holding(&lock, &b).await.unwrap()) > ms(LONG).duration());
    let ages = Millis::new("time", bellwether::clock::MAX_TIME).unwrap();
    assert!(left(store.extend(&lock, &a, ages).await.unwrap()) > ages.duration());
    assert_eq!(store.extend(&lock, &token(), ms(LONG)).await.unwrap(), LeaseStatus::No);
    assert!(fence(store.acquire(&lock, &a, Some(ms(50))).await.unwrap()) > 0, "the same token should acquire again");
    assert!(left(store.holding(&lock, &a).await.unwrap()) > ages.duration(), "a late attempt should not shorten the lease");
    assert_eq!(store.count_holders(&lock, u32::MAX).await.unwrap(), 3);
    assert!(matches!(store.adopt(&lock, &a, &token()).await, Err(Error::Invalid(_))));
}

pub(crate) async fn release_of_a_shared_lock_grants_it_to_all_who_fit(store: Shared, name: &str) {
    let ((reader, writer), holder) = (rw(name), token());
    let mut last = takes(&store, &writer, &holder, LONG).await.unwrap();
    let mut watch = store.watch(&reader).await.unwrap();
    let order = [&reader, &reader, &writer, &reader, &reader, &reader];
    let mut waiters = Vec::new();
    for lock in order {
        waiters.push((lock, waits(&store, lock, LONG).await.token));
    }
    assert_eq!(release_lock(&store, &writer, &holder).await, ReleaseOutcome::Now);
    for group in [&waiters[..2], &waiters[2..3], &waiters[3..]] {
        for (_, waiter) in group {
            let (token, fence) = granted(&mut watch).await;
            assert!(token == *waiter && fence > last, "waiters should be served in order");
            last = fence;
        }
        assert!(has_no_notification(&mut watch).await, "no further waiter fits in");
        assert_eq!(store.count_holders(&reader, u32::MAX).await.unwrap() as usize, group.len());
        assert_eq!(
            takes(&store, &reader, &token(), LONG).await.is_some(),
            group.len() == 3,
            "a reader should not overtake a waiting writer"
        );
        for (lock, waiter) in group {
            assert_eq!(release_lock(&store, lock, waiter).await, ReleaseOutcome::Now);
        }
    }
}

pub(crate) async fn withdrawn_writer_unblocks_the_waiters_behind_it(store: Shared, name: &str) {
    let ((reader, writer), holder) = (rw(name), token());
    takes(&store, &reader, &holder, LONG).await.unwrap();
    let mut watch = store.watch(&reader).await.unwrap();
    let first = waits(&store, &writer, LONG).await;
    let second = waits(&store, &reader, LONG).await;
    let withdrawal = Release { withdraws: Some(&first), ..Release::of(&first.token) };
    assert_eq!(store.release(&writer, withdrawal).await.unwrap(), ReleaseOutcome::NotHeld);
    assert!(granted(&mut watch).await.0 == second.token);
    assert!(store.attempt(&writer, &first, JOINS).await.is_err(), "an attempt should fail if its place was withdrawn before");
}

pub(crate) async fn ended_shared_lease_grants_the_lock_to_the_first_waiter(store: Shared, name: &str) {
    let (one, holder) = (permit(name, 1), token());
    takes(&store, &one, &holder, LONG).await.unwrap();
    let mut watch = store.watch(&one).await.unwrap();
    let (first, second) = (waits(&store, &one, LONG).await, waits(&store, &one, LONG).await);
    let_lease_end(&store, &one, &holder).await;
    assert!(
        matches!(store.attempt(&one, &second, JOINS).await.unwrap(), Attempt::Busy { .. }),
        "the first waiter should get the lock"
    );
    assert!(granted(&mut watch).await.0 == first.token);
    assert!(left(store.holding(&one, &first.token).await.unwrap()) <= ms(LONG).duration());
    assert_eq!(release_lock(&store, &one, &first.token).await, ReleaseOutcome::Now);
    assert!(granted(&mut watch).await.0 == second.token);
}

/// Readers and writers of two processes exclude each other.
pub(crate) async fn readers_and_writers_take_turns(store: Shared, name: &str) {
    let (locks, others) = (Locks::new(Arc::clone(&store)), Locks::new(store));
    let within = Arc::new(AtomicI64::new(0));
    let turns = (0..12).map(|n: i64| {
        let locks = if n % 2 == 0 { &locks } else { &others };
        let (reader, writer) = (locks.read_lock(name), locks.write_lock(name));
        let semaphore = locks.permit(name, 3);
        let within = Arc::clone(&within);
        tokio::spawn(async move {
            // A writer counts as a thousand readers.
            let weight = if n % 4 == 0 { 1000 } else { 1 };
            for _ in 0..10 {
                let lock = if weight > 1 { &writer } else { &reader };
                let guard = lock.acquire().await.unwrap();
                let before = within.fetch_add(weight, Ordering::SeqCst);
                assert!(
                    if weight > 1 { before == 0 } else { before < 1000 },
                    "a holder of weight {weight} was let in with weight {before} inside"
                );
                tokio::task::yield_now().await;
                within.fetch_sub(weight, Ordering::SeqCst);
                guard.release().await.unwrap();
                drop(semaphore.acquire().await.unwrap());
            }
        })
    });
    let turns: Vec<_> = turns.collect();
    for turn in turns {
        timeout(PATIENCE, turn).await.unwrap().unwrap();
    }
    locks.wait_idle().await;
    others.wait_idle().await;
    assert_eq!(locks.available_permits(name, 3).await.unwrap(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_waiter_does_not_delay_others() {
    let (store, dead) = (opened(&SERVER.url()).await, opened(&SERVER.url()).await);
    let ((reader, writer), holder) = (rw("shared-dead"), token());
    takes(&store, &reader, &holder, LONG).await.unwrap();
    waits(&dead, &writer, 200).await;
    let behind = token();
    outlast(200).await;
    assert!(takes(&store, &reader, &behind, LONG).await.is_some(), "a place of 200 ms does not expire");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_waiter_leaves_no_permanent_key() {
    let store = opened(&SERVER.url()).await;
    let one = permit("shared-left", 1);
    takes(&store, &one, &token(), 9_000).await.unwrap();
    waits(&store, &one, 150).await;
    for key in [one.key(), one.queue(), one.alive()] {
        assert!(expires_soon(key), "{key} stays");
    }
    let left = SERVER.command::<i64>(&["PTTL", one.fence()]).unwrap();
    assert!((240_000..=300_000 + LONG.cast_signed()).contains(&left), "the fence should last five minutes longer: {left} ms");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_data_under_a_shared_lock_key_is_reported() {
    let store = opened(&SERVER.url()).await;
    let (_, writer) = rw("shared-foreign");
    SERVER.command::<()>(&["SET", writer.key(), "no set"]).unwrap();
    let error = store.acquire(&writer, &token(), None).await.unwrap_err();
    assert!(matches!(&error, Error::Invalid(Invalid::ForeignKey { key, .. }) if key == writer.key()), "{error}");
}
