//! Locks, as every store must handle them.

use super::*;

pub(crate) async fn lock_excludes_other_tokens(store: Shared, name: &str) {
    let (lock, mine, theirs) = (lock(name), token(), token());
    assert!(!store.is_locked(&lock).await.unwrap());
    fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    assert!(store.is_locked(&lock).await.unwrap());
    match store.acquire(&lock, &theirs, Some(ms(LONG))).await.unwrap() {
        Attempt::Busy { lease_left: Some(left), .. } => assert!(left <= ms(LONG).duration() && left > ms(LONG / 2).duration()),
        other => panic!("{other:?}"),
    }
    assert!(left(store.holding(&lock, &mine).await.unwrap()) <= ms(LONG).duration());
    assert_eq!(store.holding(&lock, &theirs).await.unwrap(), LeaseStatus::No);
    assert_eq!(store.release(&lock, Release::of(&mine)).await.unwrap(), ReleaseOutcome::Now);
    fence(store.acquire(&lock, &theirs, Some(ms(LONG))).await.unwrap());
}

pub(crate) async fn lock_without_lease_lasts(store: Shared, name: &str) {
    let (lock, mine) = (lock(name), token());
    fence(store.acquire(&lock, &mine, None).await.unwrap());
    let busy = store.acquire(&lock, &token(), None).await.unwrap();
    assert!(matches!(busy, Attempt::Busy { lease_left: None, .. }), "{busy:?}");
    assert_eq!(store.holding(&lock, &mine).await.unwrap(), LeaseStatus::Unlimited);
    assert_eq!(store.extend(&lock, &mine, ms(1)).await.unwrap(), LeaseStatus::Unlimited);
    let next = token();
    assert_eq!(store.adopt(&lock, &mine, &next).await.unwrap().unwrap().lease_left, None);
    assert_eq!(store.release(&lock, Release::of(&next)).await.unwrap(), ReleaseOutcome::Now);
}

pub(crate) async fn lock_is_acquired_by_one_of_many(store: Shared, name: &str) {
    let (lock, tokens) = (lock(name), (0..50).map(|_| token()).collect::<Vec<_>>());
    let attempts = join_all(tokens.iter().map(|token| store.acquire(&lock, token, Some(ms(LONG))))).await;
    let won = attempts.into_iter().filter(|attempt| matches!(attempt.as_ref().unwrap(), Attempt::Acquired { .. }));
    assert_eq!(won.count(), 1);
}

pub(crate) async fn fence_rises_with_each_holder(store: Shared, name: &str) {
    let (lock, mut last) = (lock(name), 0);
    for _ in 0..20 {
        let (token, next) = (token(), token());
        let acquired = fence(store.acquire(&lock, &token, Some(ms(LONG))).await.unwrap());
        let adopted = store.adopt(&lock, &token, &next).await.unwrap().unwrap().fence;
        assert!(last < acquired && acquired < adopted, "{last} {acquired} {adopted}");
        assert_eq!(store.release(&lock, Release::of(&next)).await.unwrap(), ReleaseOutcome::Now);
        last = adopted;
    }
}

pub(crate) async fn same_token_acquires_again(store: Shared, name: &str) {
    let (lock, mine) = (lock(name), token());
    let first = fence(store.acquire(&lock, &mine, Some(ms(1000))).await.unwrap());
    // The fence may stay the same, because the token only acquires again if the first reply was lost.
    let second = fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    assert!(second >= first);
    assert!(left(store.holding(&lock, &mine).await.unwrap()) > Duration::from_secs(2), "the lease did not restart");
    assert!(fence(store.acquire(&lock, &mine, None).await.unwrap()) >= second);
    assert_eq!(store.holding(&lock, &mine).await.unwrap(), LeaseStatus::Unlimited);
}

pub(crate) async fn release_reports_whether_the_lock_was_held(store: Shared, name: &str) {
    let (lock, first, second) = (lock(name), token(), token());
    let unknown = token();
    assert_eq!(store.release(&lock, Release::of(&unknown)).await.unwrap(), ReleaseOutcome::NotHeld);
    assert_eq!(
        store.release(&lock, Release::of(&unknown)).await.unwrap(),
        ReleaseOutcome::NotHeld,
        "a repeated release should be reported as an earlier one"
    );
    fence(store.acquire(&lock, &first, Some(ms(LONG))).await.unwrap());
    assert_eq!(store.release(&lock, Release::of(&first)).await.unwrap(), ReleaseOutcome::Now);
    assert_eq!(store.release(&lock, Release::of(&first)).await.unwrap(), ReleaseOutcome::Before);
    // The next holder does not change that.
    fence(store.acquire(&lock, &second, Some(ms(LONG))).await.unwrap());
    assert_eq!(store.release(&lock, Release::of(&first)).await.unwrap(), ReleaseOutcome::Before);
    assert!(left(store.holding(&lock, &second).await.unwrap()) > ms(LONG / 2).duration());
    assert_eq!(store.release(&lock, Release::of(&second)).await.unwrap(), ReleaseOutcome::Now);
    assert_eq!(store.release(&lock, Release::of(&second)).await.unwrap(), ReleaseOutcome::Before);
}

pub(crate) async fn lease_ends(store: Shared, name: &str) {
    let (lock, mine, theirs) = (lock(name), token(), token());
    let first = fence(store.acquire(&lock, &mine, Some(ms(30))).await.unwrap());
    outlast(30).await;
    assert!(!store.is_locked(&lock).await.unwrap(), "a lease of 30 ms does not end");
    assert_eq!(store.holding(&lock, &mine).await.unwrap(), LeaseStatus::No);
    assert_eq!(store.extend(&lock, &mine, ms(LONG)).await.unwrap(), LeaseStatus::No);
    assert_eq!(store.adopt(&lock, &mine, &token()).await.unwrap(), None);
    let second = fence(store.acquire(&lock, &theirs, Some(ms(LONG))).await.unwrap());
    assert!(second > first);
    assert_eq!(store.release(&lock, Release::of(&mine)).await.unwrap(), ReleaseOutcome::NotHeld);
    assert!(store.is_locked(&lock).await.unwrap());
}

pub(crate) async fn lease_is_extended(store: Shared, name: &str) {
    let (lock, mine) = (lock(name), token());
    fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    let longer = left(store.extend(&lock, &mine, ms(LONG)).await.unwrap());
    assert!(longer > ms(LONG).duration() && longer <= ms(2 * LONG).duration(), "{longer:?}");
    assert!(left(store.holding(&lock, &mine).await.unwrap()) > ms(LONG).duration());
    assert_eq!(store.extend(&lock, &token(), ms(LONG)).await.unwrap(), LeaseStatus::No);
    // Lua writes large numbers with an exponent, which must not happen with a lease of a hundred years.
    let ages = Millis::new("time", bellwether::clock::MAX_TIME).unwrap();
    assert!(left(store.extend(&lock, &mine, ages).await.unwrap()) > ages.duration());
}

pub(crate) async fn leases_are_renewed_together(store: Shared, name: &str) {
    assert!(store.renew(&[]).await.is_empty());
    let mut renewals = Vec::new();
    for number in 0..30 {
        let (lock, token) = (lock(&format!("{name}-{number}")), token());
        // Every third lock has another holder.
        if number % 3 > 0 {
            fence(store.acquire(&lock, &token, Some(ms(5000))).await.unwrap());
        }
        renewals.push(Renewal { lock, token, lease: Some(ms(LONG + number)), may_shorten: true });
    }
    for (number, outcome) in store.renew(&renewals).await.into_iter().enumerate() {
        match outcome.unwrap() {
            LeaseStatus::No => assert_eq!(number % 3, 0),
            holding => {
                assert!(number % 3 > 0);
                let given = renewals[number].lease.unwrap().duration();
                assert!(left(holding) <= given && left(holding) > given / 2, "{number}: {holding:?}");
            }
        }
    }
    let last = renewals.last().unwrap();
    assert!(left(store.holding(&last.lock, &last.token).await.unwrap()) > ms(LONG / 2).duration());
}

pub(crate) async fn lock_is_adopted(store: Shared, name: &str) {
    let (lock, mine, next) = (lock(name), token(), token());
    assert_eq!(store.adopt(&lock, &mine, &next).await.unwrap(), None);
    let before = fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    assert_eq!(store.adopt(&lock, &token(), &token()).await.unwrap(), None);
    let adopted = store.adopt(&lock, &mine, &next).await.unwrap().unwrap();
    assert!(adopted.fence > before);
    assert!(adopted.lease_left.unwrap() <= ms(LONG).duration());
    assert!(left(store.holding(&lock, &next).await.unwrap()) > ms(LONG / 2).duration());
    // A new attempt with the same token does not get the fence of the previous holder.
    assert!(fence(store.acquire(&lock, &next, Some(ms(LONG))).await.unwrap()) >= adopted.fence);
}

pub(crate) async fn token_is_adopted_once(store: Shared, name: &str) {
    let (lock, old, new) = (lock(name), token(), token());
    fence(store.acquire(&lock, &old, Some(ms(LONG))).await.unwrap());
    let adopted = store.adopt(&lock, &old, &new).await.unwrap().unwrap();
    // The holder repeats the request because its reply was lost, and another client tries too.
    assert_eq!(store.adopt(&lock, &old, &new).await.unwrap().unwrap().fence, adopted.fence);
    assert_eq!(store.adopt(&lock, &old, &token()).await.unwrap(), None);
    assert_eq!(store.holding(&lock, &old).await.unwrap(), LeaseStatus::No);
    assert_eq!(store.release(&lock, Release::of(&old)).await.unwrap(), ReleaseOutcome::NotHeld);
    assert_eq!(store.release(&lock, Release::of(&new)).await.unwrap(), ReleaseOutcome::Now);
    assert!(store.acquire(&lock, &old, None).await.is_err(), "an attempt should fail if its token was adopted before");
}

pub(crate) async fn late_adoption_after_its_release_is_rejected(store: Shared, name: &str) {
    let (lock, old, late) = (lock(name), token(), token());
    fence(store.acquire(&lock, &old, Some(ms(LONG))).await.unwrap());
    assert_eq!(store.release(&lock, Release::of(&late)).await.unwrap(), ReleaseOutcome::NotHeld);
    assert_eq!(store.adopt(&lock, &old, &late).await.unwrap(), None);
    assert!(left(store.holding(&lock, &old).await.unwrap()) > ms(LONG / 2).duration());
    assert!(store.adopt(&lock, &old, &token()).await.unwrap().is_some());
}

pub(crate) async fn late_attempt_after_its_release_is_rejected(store: Shared, name: &str) {
    let (lock, never, once) = (lock(name), token(), token());
    // The token is released before its attempt arrives: one that never held the lock, and one that held and released it. Other
    // clients release in between.
    assert_eq!(store.release(&lock, Release::of(&never)).await.unwrap(), ReleaseOutcome::NotHeld);
    fence(store.acquire(&lock, &once, None).await.unwrap());
    assert_eq!(store.release(&lock, Release::of(&once)).await.unwrap(), ReleaseOutcome::Now);
    for _ in 0..3 {
        let other = token();
        assert_eq!(store.release(&lock, Release::of(&token())).await.unwrap(), ReleaseOutcome::NotHeld);
        fence(store.acquire(&lock, &other, None).await.unwrap());
        assert_eq!(store.release(&lock, Release::of(&other)).await.unwrap(), ReleaseOutcome::Now);
        for late in [&never, &once] {
            assert!(matches!(store.acquire(&lock, late, None).await, Err(Error::Unavailable(_))));
        }
    }
    assert!(!store.is_locked(&lock).await.unwrap());
}

pub(crate) async fn repeated_release_is_recognised_after_other_releases(store: Shared, name: &str) {
    let (lock, first, unknown) = (lock(name), token(), token());
    fence(store.acquire(&lock, &first, Some(ms(LONG))).await.unwrap());
    assert_eq!(store.release(&lock, Release::of(&first)).await.unwrap(), ReleaseOutcome::Now);
    assert_eq!(store.release(&lock, Release::of(&unknown)).await.unwrap(), ReleaseOutcome::NotHeld);
    for _ in 0..3 {
        let other = token();
        fence(store.acquire(&lock, &other, Some(ms(LONG))).await.unwrap());
        assert_eq!(store.release(&lock, Release::of(&other)).await.unwrap(), ReleaseOutcome::Now);
    }
    assert_eq!(store.release(&lock, Release::of(&first)).await.unwrap(), ReleaseOutcome::Before);
    assert_eq!(store.release(&lock, Release::of(&unknown)).await.unwrap(), ReleaseOutcome::NotHeld);
    // The store remembers only a limited number of tokens.
    for _ in 0..20 {
        assert_eq!(store.release(&lock, Release::of(&token())).await.unwrap(), ReleaseOutcome::NotHeld);
    }
    assert_eq!(store.release(&lock, Release::of(&first)).await.unwrap(), ReleaseOutcome::NotHeld);
}
