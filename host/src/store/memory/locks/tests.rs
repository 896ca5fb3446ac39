#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use super::super::fences::FENCE_KEPT;
use super::*;
use crate::names::Prefix;

mod shared;

const SECOND: Duration = Duration::from_secs(1);

fn setup() -> (LockTable, LockKeys, Millis, [Token; 2], Instant) {
    let tokens = [Token::random().unwrap(), Token::random().unwrap()];
    let keys = LockKeys::new(&Prefix::default(), "lock").unwrap();
    (LockTable::default(), keys, Millis::new("lease", SECOND).unwrap(), tokens, Instant::now())
}

fn request(token: &Token, lease: Option<Millis>) -> AcquireRequest {
    AcquireRequest { token: token.clone(), lease, kept: Millis::new("kept", SECOND / 2).unwrap() }
}

impl LockTable {
    fn first(&self, lock: &LockKeys, now: Instant) -> Option<&AcquireRequest> {
        self.locks.get(lock.key(), now).filter(|slot| slot.value.waiters(now) > 0)?.value.first()
    }

    fn acquire(&mut self, lock: &LockKeys, token: &Token, lease: Option<Millis>, now: Instant) -> Option<Attempt> {
        self.attempt(lock, &request(token, lease), QueueMode::NONE, &|_| true, now)
    }

    fn release_token(&mut self, lock: &LockKeys, token: &Token, now: Instant) -> ReleaseOutcome {
        self.release(lock, Release::of(token), &|_| true, now)
    }
}

fn fence(attempt: Option<Attempt>) -> u64 {
    match attempt {
        Some(Attempt::Acquired { fence }) => fence,
        other => panic!("{other:?}"),
    }
}

#[test]
fn lock_has_one_holder_until_its_lease_ends_and_fences_rise() {
    let (mut table, lock, lease, [a, b], now) = setup();
    let first = fence(table.acquire(&lock, &a, Some(lease), now));
    assert_eq!(table.acquire(&lock, &b, Some(lease), now), Some(Attempt::Busy { lease_left: Some(SECOND), fence: first }));
    let again = fence(table.acquire(&lock, &a, Some(lease), now + SECOND / 2));
    assert_eq!(again, first, "a repeated attempt is a success, and the holder is the same");
    assert_eq!(table.holding(&lock, &a, now + SECOND), LeaseStatus::Left(SECOND / 2), "its lease started again");
    let [c, d] = [Token::random().unwrap(), Token::random().unwrap()];
    let adopted = table.adopt(&lock, &a, &c, now + SECOND).unwrap();
    assert!(adopted.fence > again && adopted.lease_left == Some(SECOND / 2));
    assert_eq!(table.adopt(&lock, &b, &d, now + SECOND), None);
    let next = fence(table.acquire(&lock, &b, None, now + 2 * SECOND));
    assert!(next > adopted.fence);
    assert_eq!(table.acquire(&lock, &d, None, now + 2 * SECOND), Some(Attempt::Busy { lease_left: None, fence: next }));
    assert_eq!(table.acquire(&lock, &a, None, now + 2 * SECOND), None, "it was adopted");
}

#[test]
fn release_differs_from_a_repeated_and_a_foreign_one() {
    let (mut table, lock, lease, [a, b], now) = setup();
    let stranger = Token::random().unwrap();
    table.acquire(&lock, &a, Some(lease), now);
    assert_eq!(table.release_token(&lock, &stranger, now), ReleaseOutcome::NotHeld);
    assert_eq!(table.release_token(&lock, &a, now), ReleaseOutcome::Now);
    table.acquire(&lock, &b, Some(lease), now);
    assert_eq!(table.release_token(&lock, &a, now), ReleaseOutcome::Before, "also while somebody else holds it");
    assert_eq!(table.holders(&lock, now), 1);
    assert_eq!(table.release_token(&lock, &b, now + SECOND), ReleaseOutcome::NotHeld, "its lease had ended");
}

#[test]
fn extension_works_only_for_the_holder() {
    let (mut table, lock, lease, [a, b], now) = setup();
    table.acquire(&lock, &a, Some(lease), now);
    assert_eq!(table.extend(&lock, &a, lease, now), LeaseStatus::Left(2 * SECOND));
    assert_eq!(table.renew(&lock, &a, Some(lease), true, now).unwrap().0, LeaseStatus::Left(SECOND));
    assert_eq!(table.extend(&lock, &b, lease, now), LeaseStatus::No);
    assert_eq!(table.renew(&lock, &b, Some(lease), true, now), None);
    assert_eq!(table.renew(&lock, &a, Some(lease), true, now + SECOND), None, "too late");
    table.acquire(&lock, &b, None, now + SECOND);
    assert_eq!(table.extend(&lock, &b, lease, now + SECOND), LeaseStatus::Unlimited);
}

#[test]
fn queue_places_last_while_one_waiter_shows_signs_of_life() {
    let (mut table, lock, lease, [a, b], now) = setup();
    let (joins, visits) = (QueueMode { joins: true, fair: true, brief: true }, QueueMode { fair: true, ..QueueMode::NONE });
    let c = request(&Token::random().unwrap(), None);
    let [first, second] = [&a, &b].map(|token| request(token, Some(lease)));
    let held = Token::random().unwrap();
    table.acquire(&lock, &held, None, now);
    let attempt = |table: &mut LockTable, request: &AcquireRequest, queue_mode, now| {
        table.attempt(&lock, request, queue_mode, &|_| false, now)
    };
    attempt(&mut table, &first, joins, now);
    attempt(&mut table, &second, joins, now + SECOND / 4);
    table.release(&lock, Release::of(&held), &|_| false, now + SECOND / 4);
    // The grant reaches nobody. The sign of life of the second waiter keeps the place of the first too.
    let almost = now + SECOND / 4 + SECOND / 2 - Duration::from_millis(1);
    assert!(matches!(attempt(&mut table, &c, visits, almost), Some(Attempt::Busy { .. })));
    assert_eq!(table.first(&lock, almost), Some(&first));
    let gone = almost + Duration::from_millis(1);
    assert!(matches!(table.attempt_all(std::slice::from_ref(&lock), &c, true, almost), Some(AttemptAll::Busy { .. })));
    fence(attempt(&mut table, &c, visits, gone));
    assert_eq!(table.inspect(&lock, gone).unwrap().waiters, 0);
    attempt(&mut table, &second, joins, gone);
    assert_eq!(table.first(&lock, gone), Some(&second), "the expired place does not come back");
}

#[test]
fn queue_place_with_a_shorter_life_does_not_end_others() {
    let (mut table, lock, lease, [a, b], now) = setup();
    let joins = QueueMode { joins: true, fair: true, brief: true };
    let [first, c] = [&a, &Token::random().unwrap()].map(|token| request(token, Some(lease)));
    let second = AcquireRequest { kept: Millis::new("kept", SECOND / 10).unwrap(), ..request(&b, Some(lease)) };
    let held = Token::random().unwrap();
    table.acquire(&lock, &held, None, now);
    for request in [&first, &second] {
        table.attempt(&lock, request, joins, &|_| false, now);
    }
    let almost = now + SECOND / 2 - Duration::from_millis(1);
    table.release(&lock, Release::of(&held), &|_| false, almost);
    let visits = QueueMode { joins: false, ..joins };
    assert!(matches!(table.attempt(&lock, &c, visits, &|_| false, almost), Some(Attempt::Busy { .. })));
    assert_eq!(table.first(&lock, almost), Some(&first));
}

#[test]
fn lock_data_does_not_pile_up() {
    let (mut table, _, lease, [a, b], now) = setup();
    for n in 0..1_000 {
        let keys = LockKeys::new(&Prefix::default(), &format!("{n}")).unwrap();
        table.acquire(&keys, &a, Some(lease), now);
    }
    let waits = QueueMode { joins: true, fair: true, brief: true };
    for n in 0..1_000 {
        let keys = LockKeys::new(&Prefix::default(), &format!("{n}")).unwrap();
        table.attempt(&keys, &request(&b, None), waits, &|_| false, now);
    }
    assert_eq!(table.locks.len(), 1_000);
    let later = now + FENCE_KEPT + SECOND;
    for n in 0..600 {
        let keys = LockKeys::new(&Prefix::default(), &format!("{n}")).unwrap();
        table.acquire(&keys, &a, Some(lease), later);
        table.attempt(&keys, &request(&b, None), waits, &|_| false, later);
    }
    assert_eq!((table.locks.len(), table.fences.len()), (600, 600));
}

#[test]
fn fence_is_kept_while_the_lock_is_held_and_for_minutes_after() {
    let (mut table, lock, _, [holder, waiter], now) = setup();
    let given = fence(table.acquire(&lock, &holder, None, now));
    table.release_token(&lock, &waiter, now);
    let later = now + Duration::from_hours(48);
    assert_eq!(table.fences.last(&lock, later), given);
    table.release_token(&lock, &holder, later);
    assert_eq!(table.fences.last(&lock, later + Duration::from_mins(5)), 0);
}
