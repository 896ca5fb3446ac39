//! Wait queues of locks, as every store must handle them.

use super::shared_locks::{granted, release_lock};
use super::*;

const JOINS: QueueMode = QueueMode { joins: true, fair: false, brief: true };
const FAIR: QueueMode = QueueMode { joins: true, fair: true, brief: true };

fn busy(attempt: Attempt) -> u64 {
    match attempt {
        Attempt::Busy { fence, .. } => fence,
        Attempt::Acquired { .. } => panic!("the lock is not busy"),
    }
}

pub(crate) async fn release_grants_the_lock_to_the_first_waiter(store: Shared, name: &str) {
    let (lock, holder) = (lock(name), token());
    let mut last = fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
    let mut watch = store.watch(&lock).await.unwrap();
    let mut waiters = Vec::new();
    for _ in 0..5 {
        waiters.push(store.queue(&lock).await);
    }
    assert_eq!(release_lock(&store, &lock, &holder).await, ReleaseOutcome::Now);
    for waiter in waiters {
        let (token, fence) = granted(&mut watch).await;
        assert!(token == waiter && fence > last);
        last = fence;
        assert!(left(store.holding(&lock, &waiter).await.unwrap()) > Duration::ZERO);
        assert!(store.acquire(&lock, &self::token(), None).await.is_ok_and(|attempt| busy(attempt) == fence));
        assert_eq!(release_lock(&store, &lock, &waiter).await, ReleaseOutcome::Now);
    }
    assert!(!store.is_locked(&lock).await.unwrap());
    assert!(has_no_notification(&mut watch).await);
}

pub(crate) async fn fair_attempt_does_not_overtake_waiters(store: Shared, name: &str) {
    let (lock, [a, b, c]) = (lock(name), [token(), token(), token()]);
    let holder = token();
    fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
    let mut watch = store.watch(&lock).await.unwrap();
    let attempt = async |token, queueing| store.attempt(&lock, &acquire_request(token, Some(ms(LONG))), queueing).await.unwrap();
    busy(attempt(&a, FAIR).await);
    let_lease_end(&store, &lock, &holder).await;
    // The lock is free, and the fair attempt of another client grants it to the first waiter.
    busy(attempt(&b, QueueMode { joins: false, ..FAIR }).await);
    assert_eq!(granted(&mut watch).await.0, a);
    release_lock(&store, &lock, &a).await;
    // Now no waiter is first, and an attempt that is not fair takes a free lock.
    fence(attempt(&b, QueueMode { joins: false, ..FAIR }).await);
    busy(attempt(&c, QueueMode { joins: false, ..JOINS }).await);
    release_lock(&store, &lock, &b).await;
    fence(attempt(&token(), JOINS).await);
}

pub(crate) async fn repeated_attempt_keeps_its_place(store: Shared, name: &str) {
    let (lock, [holder, a, b]) = (lock(name), [token(), token(), token()]);
    fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
    let mut watch = store.watch(&lock).await.unwrap();
    for token in [&a, &b, &a] {
        busy(store.attempt(&lock, &acquire_request(token, None), JOINS).await.unwrap());
    }
    release_lock(&store, &lock, &holder).await;
    assert_eq!(granted(&mut watch).await.0, a);
    release_lock(&store, &lock, &a).await;
    assert_eq!(granted(&mut watch).await.0, b);
    release_lock(&store, &lock, &b).await;
    assert!(has_no_notification(&mut watch).await, "a repeated attempt should not take another place");
}

pub(crate) async fn withdrawn_waiter_is_skipped(store: Shared, name: &str) {
    let (lock, holder) = (lock(name), token());
    fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
    let mut watch = store.watch(&lock).await.unwrap();
    let (a, b) = (store.queue(&lock).await, store.queue(&lock).await);
    let withdrawal = acquire_request(&a, None);
    let leaving = Release { withdraws: Some(&withdrawal), ..Release::of(&a) };
    assert_eq!(store.release(&lock, leaving).await.unwrap(), ReleaseOutcome::NotHeld);
    // An attempt that was sent before the withdrawal arrives too late.
    assert!(store.attempt(&lock, &withdrawal, FAIR).await.is_err());
    release_lock(&store, &lock, &holder).await;
    assert_eq!(granted(&mut watch).await.0, b);
    // A waiter that was granted the lock in the meantime releases it with the same call.
    let withdrawal = acquire_request(&b, None);
    assert_eq!(
        store.release(&lock, Release { withdraws: Some(&withdrawal), ..Release::of(&b) }).await.unwrap(),
        ReleaseOutcome::Now
    );
    assert!(!store.is_locked(&lock).await.unwrap());
}

pub(crate) async fn release_can_name_the_next_holder(store: Shared, name: &str) {
    let (lock, [holder, next]) = (lock(name), [token(), token()]);
    let first = fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
    let mut watch = store.watch(&lock).await.unwrap();
    let other = store.queue(&lock).await;
    let request = acquire_request(&next, Some(ms(LONG)));
    let release = Release { next: Some(&request), ..Release::of(&holder) };
    let passed = store.release(&lock, release).await.unwrap();
    let ReleaseOutcome::Passed { fence, in_full: false } = passed else { panic!("{passed:?}") };
    assert!(fence > first);
    assert_eq!(store.release(&lock, release).await.unwrap(), passed, "a repeated release should have the same result");
    assert!(has_no_notification(&mut watch).await, "the store should leave the notification to the caller");
    assert!(
        left(store.holding(&lock, &next).await.unwrap()) <= Duration::from_secs(20),
        "the lease should be short until the next holder confirms it"
    );
    release_lock(&store, &lock, &next).await;
    assert_eq!(granted(&mut watch).await.0, other);
    assert_eq!(
        store.release(&lock, Release { next: Some(&request), ..Release::of(&token()) }).await.unwrap(),
        ReleaseOutcome::NotHeld
    );
}

pub(crate) async fn hand_off_gives_the_full_lease_only_to_a_waiter_that_may_be_there(store: Shared, name: &str) {
    let lock = lock(name);
    for (lease, has_left, yields) in [(true, false, false), (true, false, true), (false, false, false), (true, true, false)] {
        let [holder, next] = [token(), token()];
        let first = fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
        if has_left {
            assert_eq!(release_lock(&store, &lock, &next).await, ReleaseOutcome::NotHeld);
        }
        let request = acquire_request(&next, lease.then(|| ms(LONG)));
        let release = Release { next: Some(&request), yields, in_full: true, ..Release::of(&holder) };
        let outcome = store.release(&lock, release).await.unwrap();
        let ReleaseOutcome::Passed { fence, in_full } = outcome else { panic!("{outcome:?}") };
        let is_long = left(store.holding(&lock, &next).await.unwrap()) > request.kept.duration();
        assert_eq!([in_full, is_long, fence > first], [lease && !has_left, lease && !has_left, true]);
        let repeated = ReleaseOutcome::Passed { fence, in_full: false };
        assert_eq!(store.release(&lock, release).await.unwrap(), repeated, "a repetition does not start the lease");
        assert_eq!(release_lock(&store, &lock, &next).await, ReleaseOutcome::Now);
    }
}

pub(crate) async fn holder_yields_to_an_earlier_waiter(store: Shared, name: &str) {
    let (lock, [holder, next]) = (lock(name), [token(), token()]);
    fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
    let mut watch = store.watch(&lock).await.unwrap();
    let other = store.queue(&lock).await;
    let request = acquire_request(&next, Some(ms(LONG)));
    let yields = |token| Release { next: Some(&request), yields: true, ..Release::of(token) };
    assert_eq!(store.release(&lock, yields(&holder)).await.unwrap(), ReleaseOutcome::Now);
    assert_eq!(granted(&mut watch).await.0, other);
    let passed = store.release(&lock, yields(&other)).await.unwrap();
    assert!(matches!(passed, ReleaseOutcome::Passed { .. }), "there is no earlier waiter: {passed:?}");
    assert_eq!(release_lock(&store, &lock, &next).await, ReleaseOutcome::Now);
    assert!(!store.is_locked(&lock).await.unwrap(), "the next holder should have no second place");
}

pub(crate) async fn grant_has_a_short_lease_until_it_is_confirmed(store: Shared, name: &str) {
    let lock = lock(name);
    for lease in [Some(ms(LONG)), None] {
        let holder = token();
        fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
        let mut watch = store.watch(&lock).await.unwrap();
        let next = AcquireRequest { kept: ms(LONG / 4), ..acquire_request(&token(), lease) };
        busy(store.attempt(&lock, &next, JOINS).await.unwrap());
        release_lock(&store, &lock, &holder).await;
        granted(&mut watch).await;
        let brief = left(store.holding(&lock, &next.token).await.unwrap());
        assert!(brief <= ms(LONG / 4).duration(), "{brief:?}");
        let renewal = Renewal { lock: lock.clone(), token: next.token.clone(), lease, may_shorten: true };
        let confirmed = store.renew(&[renewal]).await.pop().unwrap().unwrap();
        match (lease, confirmed, store.holding(&lock, &next.token).await.unwrap()) {
            (Some(_), LeaseStatus::Left(confirmed), LeaseStatus::Left(left)) => {
                assert!(confirmed >= left && left > ms(LONG / 2).duration());
            }
            (None, LeaseStatus::Unlimited, LeaseStatus::Unlimited) => {}
            other => panic!("{other:?}"),
        }
        release_lock(&store, &lock, &next.token).await;
    }
}

pub(crate) async fn ended_lease_is_noticed_by_the_next_attempt(store: Shared, name: &str) {
    let (lock, holder, waiter) = (lock(name), token(), token());
    fence(store.acquire(&lock, &holder, Some(ms(LONG))).await.unwrap());
    busy(store.attempt(&lock, &acquire_request(&waiter, None), FAIR).await.unwrap());
    let_lease_end(&store, &lock, &holder).await;
    assert!(
        !matches!(store.attempt(&lock, &acquire_request(&waiter, None), FAIR).await.unwrap(), Attempt::Busy { .. }),
        "a lease of 30 ms does not end"
    );
    release_lock(&store, &lock, &waiter).await;
    assert!(!store.is_locked(&lock).await.unwrap(), "the waiter should have no place after its release");
}

pub(crate) async fn late_attempt_does_not_shorten_a_lease(store: Shared, name: &str) {
    let (lock, mine) = (lock(name), token());
    let first = fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    let late = AcquireRequest { kept: ms(100), ..acquire_request(&mine, Some(ms(LONG))) };
    assert_eq!(fence(store.attempt(&lock, &late, JOINS).await.unwrap()), first);
    assert!(left(store.holding(&lock, &mine).await.unwrap()) > ms(LONG / 2).duration());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_lived_place_does_not_shorten_other_places() {
    let store = opened(&SERVER.url()).await;
    for lock in [lock("shorter-place"), super::shared_locks::permit("shorter-place-pool", 1)] {
        fence(store.acquire(&lock, &token(), Some(ms(LONG))).await.unwrap());
        for kept in [LONG, 1] {
            busy(
                store.attempt(&lock, &AcquireRequest { kept: ms(kept), ..acquire_request(&token(), None) }, FAIR).await.unwrap(),
            );
        }
        let alive = || SERVER.command::<Vec<String>>(&["ZRANGE", lock.alive(), "0", "-1", "WITHSCORES"]).unwrap();
        let left = || {
            let now: Vec<u64> = SERVER.command(&["TIME"]).unwrap();
            alive()[1].parse::<u64>().unwrap().saturating_sub(now[0] * 1_000)
        };
        assert!(left() > LONG / 2, "{} ms", left());
        let newcomer = opened(&SERVER.url()).await;
        busy(newcomer.attempt(&lock, &AcquireRequest { kept: ms(1), ..acquire_request(&token(), None) }, FAIR).await.unwrap());
        assert_eq!(alive().len(), 4, "each process should have its own entry");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_processes_are_forgotten_while_others_wait() {
    let store = opened(&SERVER.url()).await;
    for lock in [lock("gone"), super::shared_locks::permit("gone-pool", 1)] {
        fence(store.acquire(&lock, &token(), Some(ms(LONG))).await.unwrap());
        busy(store.attempt(&lock, &AcquireRequest { kept: ms(LONG), ..acquire_request(&token(), None) }, FAIR).await.unwrap());
        for _ in 0..5 {
            let brief = opened(&SERVER.url()).await;
            busy(brief.attempt(&lock, &AcquireRequest { kept: ms(1), ..acquire_request(&token(), None) }, FAIR).await.unwrap());
        }
        outlast(1).await;
        let other = opened(&SERVER.url()).await;
        busy(other.attempt(&lock, &AcquireRequest { kept: ms(LONG), ..acquire_request(&token(), None) }, FAIR).await.unwrap());
        assert_eq!(SERVER.command::<u64>(&["ZCARD", lock.alive()]).unwrap(), 2, "only two processes are alive");
    }
}
