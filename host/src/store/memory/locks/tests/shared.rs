//! Read-write locks and semaphores.

use std::cell::RefCell;
use std::num::NonZeroU32;

use proptest::prelude::*;

use super::super::*;
use crate::names::Prefix;

const MS: Duration = Duration::from_millis(1);

fn keys(mode: LockMode) -> LockKeys {
    LockKeys::with_mode(&Prefix::default(), "lock", mode).unwrap()
}

fn permit(of: u32) -> LockMode {
    LockMode::Permit { of: NonZeroU32::new(of).unwrap() }
}

fn request(number: usize) -> AcquireRequest {
    let token = Token::parse(&format!("the-token-{number}")).unwrap();
    AcquireRequest { token, lease: Some(Millis::new("lease", 20 * MS).unwrap()), kept: Millis::new("kept", 10 * MS).unwrap() }
}

fn acquired(attempt: Option<Attempt>) -> bool {
    matches!(attempt, Some(Attempt::Acquired { .. }))
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Ask(usize),
    Release(usize),
    Withdraw(usize),
    Renew(usize),
    Pass(u64),
}

fn event(requests: usize) -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0..requests).prop_map(Event::Ask),
        2 => (0..requests).prop_map(Event::Release),
        1 => (0..requests).prop_map(Event::Withdraw),
        1 => (0..requests).prop_map(Event::Renew),
        2 => (0..15_u64).prop_map(Event::Pass),
    ]
}

/// Plays events with one request for each mode. Checks after each event that the holders are compatible, that fences rise, and that no
/// waiter was overtaken by a later one.
fn play(modes: &[LockMode], events: &[Event], fits: impl Fn(&[LockMode]) -> bool) {
    let (mut table, mut now) = (LockTable::default(), Instant::now());
    let locks: Vec<_> = modes.iter().map(|mode| keys(*mode)).collect();
    let mut requests: Vec<_> = (0..modes.len()).map(request).collect();
    let mut fresh = modes.len();
    // The waiters in order, by index, and the last fence.
    let (waiting, last) = (RefCell::new(Vec::<usize>::new()), RefCell::new(0));
    let mut kept = now;
    for event in events {
        if kept <= now {
            waiting.borrow_mut().clear();
        }
        let known = requests.clone();
        let gets = |index: usize, fence: u64| {
            assert!(fence > *last.borrow(), "fences rise");
            *last.borrow_mut() = fence;
            let mut waiting = waiting.borrow_mut();
            assert!(waiting.is_empty() || waiting.first() == Some(&index), "{index} passed {waiting:?}");
            waiting.retain(|other| *other != index);
        };
        let notify = |notification| {
            let Notification::Granted { token, fence, .. } = notification else { panic!("{notification:?}") };
            gets(known.iter().position(|request| request.token == token).unwrap(), fence);
            true
        };
        match *event {
            Event::Ask(n) => {
                let holds = table.holding(&locks[n], &requests[n].token, now) != LeaseStatus::No;
                let queue_mode = QueueMode { joins: true, fair: true, brief: false };
                let first = waiting.borrow().first().is_none_or(|first| *first == n);
                let fit = first && table.with(&locks[n], now, |state, _| state.fits(modes[n]));
                // This attempt gets the lock, or a place in the queue, before others are granted it.
                let before = *last.borrow();
                let own = table.with(&locks[n], now, |state, _| Some(state.holder(modes[n], &requests[n].token)?.fence));
                if fit && !holds {
                    waiting.borrow_mut().retain(|other| *other != n);
                } else if !holds {
                    kept = now + 10 * MS;
                    if !waiting.borrow().contains(&n) {
                        waiting.borrow_mut().push(n);
                    }
                }
                match table.attempt(&locks[n], &requests[n], queue_mode, &notify, now) {
                    Some(Attempt::Acquired { fence }) => {
                        assert!(if holds { own == Some(fence) } else { fit && fence > before });
                        last.replace_with(|last| fence.max(*last));
                    }
                    Some(Attempt::Busy { .. }) => assert!(!fit),
                    None => panic!("a fresh token was refused"),
                }
            }
            Event::Release(n) | Event::Withdraw(n) => {
                waiting.borrow_mut().retain(|other| *other != n);
                let release = Release { withdraws: Some(&requests[n]), ..Release::of(&requests[n].token) };
                table.release(&locks[n], release, &notify, now);
                requests[n] = request(fresh);
                fresh += 1;
            }
            Event::Renew(n) => _ = table.renew(&locks[n], &requests[n].token, requests[n].lease, true, now),
            Event::Pass(ms) => now += Duration::from_millis(ms),
        }
        let holders: Vec<_> = (0..modes.len())
            .filter(|n| table.holding(&locks[*n], &requests[*n].token, now) != LeaseStatus::No)
            .map(|n| modes[n])
            .collect();
        assert!(fits(&holders), "{holders:?} hold it after {event:?}");
        assert_eq!(table.holders(&locks[0], now), holders.len() as u64);
    }
}

proptest! {
    #[test]
    fn writer_is_always_alone(
        writes in proptest::collection::vec(any::<bool>(), 1..6),
        events in proptest::collection::vec(event(6), 0..80),
    ) {
        let modes: Vec<_> = writes.iter().map(|writes| if *writes { LockMode::Writer } else { LockMode::Reader }).collect();
        play(&modes, &within(&events, modes.len()), |holders| holders.len() < 2 || !holders.contains(&LockMode::Writer));
    }

    #[test]
    fn semaphore_never_grants_too_many_permits(
        of in 1..4_u32,
        events in proptest::collection::vec(event(6), 0..80),
    ) {
        play(&[permit(of); 6], &events, |holders| holders.len() <= of as usize);
    }
}

/// The same events, with their indices limited to the number of requests.
fn within(events: &[Event], requests: usize) -> Vec<Event> {
    let fold = |event: &Event| match *event {
        Event::Ask(n) => Event::Ask(n % requests),
        Event::Release(n) => Event::Release(n % requests),
        Event::Withdraw(n) => Event::Withdraw(n % requests),
        Event::Renew(n) => Event::Renew(n % requests),
        pass @ Event::Pass(_) => pass,
    };
    events.iter().map(fold).collect()
}

#[test]
fn repeated_attempt_holds_once_and_a_late_one_is_refused() {
    let (mut table, lock, now) = (LockTable::default(), keys(permit(2)), Instant::now());
    let (one, two) = (request(1), request(2));
    assert!(acquired(table.attempt(&lock, &one, QueueMode::NONE, &|_| true, now)));
    assert!(acquired(table.attempt(&lock, &one, QueueMode::NONE, &|_| true, now + 15 * MS)));
    assert_eq!(table.holding(&lock, &one.token, now + 15 * MS), LeaseStatus::Left(20 * MS), "its lease started again");
    assert_eq!(table.holders(&lock, now), 1);
    assert_eq!(table.release(&lock, Release::of(&one.token), &|_| true, now), ReleaseOutcome::Now);
    assert_eq!(table.release(&lock, Release::of(&one.token), &|_| true, now), ReleaseOutcome::Before);
    assert_eq!(table.attempt(&lock, &one, QueueMode::NONE, &|_| true, now), None);
    assert_eq!(table.release(&lock, Release::of(&two.token), &|_| true, now), ReleaseOutcome::NotHeld);
    assert_eq!(table.attempt(&lock, &two, QueueMode::NONE, &|_| true, now), None, "it was given up");
}

#[test]
fn unreachable_waiter_is_skipped_and_keeps_its_place() {
    let (mut table, lock, now) = (LockTable::default(), keys(permit(1)), Instant::now());
    let [one, two, three] = [1, 2, 3].map(request);
    let joins = QueueMode { joins: true, fair: true, brief: false };
    assert!(acquired(table.attempt(&lock, &one, QueueMode::NONE, &|_| true, now)));
    assert!(
        !acquired(table.attempt(&lock, &two, joins, &|_| true, now))
            && !acquired(table.attempt(&lock, &three, joins, &|_| true, now))
    );
    let unreachable = two.token.clone();
    let notify = |notification| !matches!(notification, Notification::Granted { token, .. } if token == unreachable);
    table.release(&lock, Release::of(&one.token), &notify, now);
    assert_eq!(table.holding(&lock, &three.token, now), LeaseStatus::Left(10 * MS), "granted for as long as its place is kept");
    table.release(&lock, Release::of(&three.token), &notify, now);
    assert!(!acquired(table.attempt(&lock, &request(4), joins, &notify, now)), "the skipped waiter is ahead");
}

#[test]
fn queue_places_last_while_one_waiter_shows_signs_of_life() {
    let (mut table, lock, now) = (LockTable::default(), keys(permit(1)), Instant::now());
    let [one, two, three, four] = [1, 2, 3, 4].map(request);
    let joins = QueueMode { joins: true, fair: true, brief: false };
    let mut attempt =
        |request: &AcquireRequest, queue_mode, ms| acquired(table.attempt(&lock, request, queue_mode, &|_| false, now + ms * MS));
    assert!(attempt(&one, QueueMode::NONE, 0));
    assert!(!attempt(&two, joins, 12) && !attempt(&three, joins, 15));
    // The lease has ended, and the grant reaches nobody. The sign of life of the last waiter keeps both places.
    assert!(!attempt(&four, QueueMode::NONE, 24));
    assert!(attempt(&four, QueueMode::NONE, 25));
    assert_eq!(table.inspect(&lock, now + 25 * MS).unwrap().waiters, 0);
    let (still, gone) = (now + 24 * MS, now + 45 * MS);
    assert_eq!(table.holders(&lock, still), 1);
    table.with(&lock, gone, |state, _| assert!(state.queue.is_empty() && state.holders.is_empty()));
    assert_eq!(table.locks.len(), 0);
}

#[test]
fn queue_place_with_a_shorter_life_does_not_end_others() {
    let (mut table, lock, now) = (LockTable::default(), keys(permit(1)), Instant::now());
    let [one, two, three, four] = [1, 2, 3, 4].map(request);
    let brief = AcquireRequest { kept: Millis::new("kept", MS).unwrap(), ..three };
    let joins = QueueMode { joins: true, fair: true, brief: false };
    let mut attempt =
        |request: &AcquireRequest, queue_mode, ms| acquired(table.attempt(&lock, request, queue_mode, &|_| false, now + ms * MS));
    assert!(attempt(&one, QueueMode::NONE, 0));
    assert!(!attempt(&two, joins, 12) && !attempt(&brief, joins, 13));
    assert!(!attempt(&four, QueueMode::NONE, 21), "the lock is free, and another waiter is ahead");
    assert!(attempt(&four, QueueMode::NONE, 22));
    // A waiter that is alone in the queue has exactly its own time.
    let (mut table, late) = (LockTable::default(), now + 30 * MS);
    table.attempt(&lock, &one, QueueMode::NONE, &|_| true, now);
    table.attempt(&lock, &two, joins, &|_| true, now);
    table.release(&lock, Release { withdraws: Some(&two), ..Release::of(&two.token) }, &|_| true, now);
    table.attempt(&lock, &brief, joins, &|_| true, now + MS);
    assert_eq!(table.inspect(&lock, now + 2 * MS).unwrap().waiters, 0);
    assert_eq!(table.holders(&lock, late), 0);
}

#[test]
fn unused_locks_are_forgotten() {
    let (mut table, lock, now) = (LockTable::default(), keys(LockMode::Writer), Instant::now());
    table.attempt(&lock, &request(1), QueueMode::NONE, &|_| true, now);
    assert_eq!(table.locks.len(), 1);
    assert_eq!(table.holding(&lock, &request(1).token, now + 20 * MS), LeaseStatus::No);
    assert_eq!(table.locks.len(), 0);
    // The same holds for a lock whose waiter cannot be notified. The next acquire of another lock deletes it.
    let joins = QueueMode { joins: true, fair: true, brief: false };
    table.attempt(&lock, &request(2), QueueMode::NONE, &|_| true, now);
    table.attempt(&lock, &request(3), joins, &|_| false, now + 15 * MS);
    for (ms, count) in [(24, 2), (25, 1)] {
        table.attempt(&keys(permit(1)), &request(ms), QueueMode::NONE, &|_| true, now + Duration::from_millis(ms as u64));
        assert_eq!(table.locks.len(), count, "after {ms} ms");
    }
}
