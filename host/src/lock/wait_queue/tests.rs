#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::time::Duration;

use tokio::time::Instant;

use super::queue::*;
use crate::clock::Millis;
use crate::error::Error;
use crate::names::{LockKeys, LockMode, Prefix};
use crate::store::{AcquireRequest, Attempt, Notification, ReleaseOutcome, Token};

mod places;
mod simulation;

const MS: Duration = Duration::from_millis(1);

fn span(millis: u64) -> Millis {
    Millis::new("time", Duration::from_millis(millis)).unwrap()
}

fn arrival(fair: bool, reply: u64) -> NewWaiter<u64> {
    let request = AcquireRequest { token: Token::random().unwrap(), lease: Some(span(2_000)), kept: span(800) };
    let lock = LockKeys::new(&Prefix::default(), "lock").unwrap();
    NewWaiter {
        lock,
        request,
        fair,
        places: usize::MAX,
        poll_interval: span(100),
        queued: false,
        full_lease: FullLease::Wanted,
        reply,
    }
}

/// A queue with this many waiters that receives grants.
fn queue(waiters: u64, fair: bool, now: Instant) -> WaitQueue<u64> {
    let mut queue = WaitQueue::new(now);
    for id in 0..waiters {
        queue.join(arrival(fair, id), now);
    }
    queue.begin_listening(now);
    queue.set_listening(true, now);
    queue
}

fn asked(step: &QueueAction) -> Option<WaiterId> {
    match step {
        QueueAction::Ask { id, .. } => Some(*id),
        QueueAction::Sleep { .. } | QueueAction::Idle => None,
    }
}

#[test]
fn first_waiter_asks_for_all_and_fair_ones_once_for_themselves() {
    let now = Instant::now();
    let mut unfair = queue(1_000, false, now);
    assert_eq!(asked(&unfair.next_action(now, 0)), Some(WaiterId(0)));
    unfair.record_busy(None, 1, now, now);
    assert_eq!(asked(&unfair.next_action(now, 0)), None, "one attempt for a thousand");
    assert_eq!(asked(&unfair.next_action(now + 100 * MS, 0)), Some(WaiterId(0)), "and one a pause");
    let mut fair = queue(10, true, now);
    for id in 0..10 {
        assert_eq!(asked(&fair.next_action(now, 0)), Some(WaiterId(id)));
        fair.record_busy(None, 1, now, now);
    }
    assert_eq!(asked(&fair.next_action(now, 0)), None);
    assert_eq!(fair.on_notification(Notification::Doubt, now).map(|(to, _)| to), None);
    assert_eq!(asked(&fair.next_action(now, 0)), Some(WaiterId(0)), "all places are in doubt");
    assert_eq!(asked(&fair.next_action(now, 0)), Some(WaiterId(1)));
}

#[test]
fn first_waiters_have_places_and_each_that_leaves_admits_one() {
    let now = Instant::now();
    let mut queue = WaitQueue::new(now);
    for id in 0..1_000 {
        queue.join(NewWaiter { places: 4, ..arrival(true, id) }, now);
    }
    queue.begin_listening(now);
    queue.set_listening(true, now);
    let busy = Attempt::Busy { lease_left: None, fence: 1 };
    assert_eq!(asked(&queue.next_action(now, 0)), Some(WaiterId(0)));
    for id in 1..4 {
        assert_eq!(asked(&queue.next_action_while_asking(now, 0)), Some(WaiterId(id)), "all of them at once");
    }
    assert_eq!(queue.next_action_while_asking(now, 0), QueueAction::Idle);
    for id in 0..4 {
        assert!(queue.on_answer(WaiterId(id), busy, now, now).is_none());
    }
    assert_eq!(asked(&queue.next_action(now, 0)), None);
    // One gets the lock, one gives up, and so does one of those without a place.
    assert!(queue.on_answer(WaiterId(2), Attempt::Acquired { fence: 2 }, now, now).is_some_and(|(to, _)| to == 2));
    assert_eq!((queue.leave(WaiterId(0), now), queue.leave(WaiterId(4), now)), (Some(true), Some(false)));
    assert_eq!(
        (asked(&queue.next_action(now, 0)), asked(&queue.next_action_while_asking(now, 0))),
        (Some(WaiterId(5)), Some(WaiterId(6)))
    );
    assert_eq!(queue.next_action_while_asking(now, 0), QueueAction::Idle);
    // Uncertain places are asked for again one after the other, and no waiter is asked for twice at once.
    queue.on_notification(Notification::Doubt, now);
    assert_eq!(queue.leave(WaiterId(1), now), Some(true));
    assert_eq!(queue.next_action_while_asking(now, 0), QueueAction::Idle, "a waiter that never asked does not overtake them");
    for id in [3, 5, 6, 7] {
        assert_eq!(asked(&queue.next_action(now, 0)), Some(WaiterId(id)));
    }
    assert!(queue.is_full(996) && !queue.is_full(997));
}

#[test]
fn local_handoffs_need_no_requests_and_yield_after_sixteen() {
    let now = Instant::now();
    let mut queue = queue(40, false, now);
    queue.next_action(now, 0);
    queue.record_busy(None, 1, now, now);
    queue.mark_held(Token::random().unwrap());
    for turn in 0..16 {
        assert!(matches!(queue.next_action(now, 0), QueueAction::Sleep { .. }));
        let offer = queue.offer().unwrap();
        assert!(!offer.yields && queue.offer().is_none(), "one offer at a time");
        let passed = Some(ReleaseOutcome::Passed { fence: 2 + turn, in_full: true });
        let (to, woken) = queue.on_handoff(&offer, passed, now, now).unwrap();
        assert!(to == turn && matches!(woken, Wakeup::HandedOff { .. }));
    }
    let offer = queue.offer().unwrap();
    assert!(offer.yields);
    assert!(queue.on_handoff(&offer, Some(ReleaseOutcome::Now), now, now).is_none());
    assert!(!queue.offer().unwrap().yields, "it was others' turn");
}

#[test]
fn release_of_a_shared_lock_is_followed_by_no_request() {
    let now = Instant::now();
    let asks_when_let_go_of = |mode| {
        let lock = LockKeys::with_mode(&Prefix::default(), "lock", mode).unwrap();
        let (mut queue, held) = (WaitQueue::new(now), Token::random().unwrap());
        queue.mark_held(held.clone());
        queue.join(NewWaiter { lock, queued: true, ..arrival(true, 0) }, now);
        queue.set_listening(true, now);
        assert!(asked(&queue.next_action(now, 0)).is_some());
        assert_eq!(asked(&queue.next_action(now, 0)), None);
        assert!(queue.mark_released(&held, now));
        asked(&queue.next_action(now, 0)).is_some()
    };
    assert!(asks_when_let_go_of(LockMode::Alone));
    assert!(!asks_when_let_go_of(LockMode::Writer));
}

#[test]
fn early_grant_is_kept_for_its_waiter() {
    let now = Instant::now();
    let mut queue = queue(0, false, now);
    let early = arrival(false, 7);
    queue.begin_attempt(early.request.token.clone(), now);
    queue.record_busy(None, 1, now, now);
    assert!(
        queue
            .on_notification(Notification::Granted { token: early.request.token.clone(), fence: 2, in_full: false }, now)
            .is_none()
    );
    assert!(queue.join(arrival(false, 6), now).1.is_none());
    let early_token = early.request.token.clone();
    let (_, woken) = queue.join(early, now);
    assert!(matches!(woken, Some((7, Wakeup::Granted { fence: 2, .. }))), "{woken:?}");
    queue.end_attempt(&early_token);
    let nobody = arrival(false, 8);
    assert!(
        queue
            .on_notification(Notification::Granted { token: nobody.request.token.clone(), fence: 3, in_full: false }, now)
            .is_none()
    );
    assert!(queue.join(nobody, now).1.is_none(), "nobody was about to come");
}

#[test]
fn grant_counts_from_the_last_request_that_did_not_know_of_it() {
    let now = Instant::now();
    let turn = |before: Option<(u64, Instant)>, fence, at| {
        let mut queue = queue(1, false, now);
        let QueueAction::Ask { request, .. } = queue.next_action(now, 0) else { panic!("it asks") };
        if let Some((fence, sent)) = before {
            queue.record_busy(None, fence, sent, at);
        }
        queue.on_notification(Notification::Granted { token: request.token, fence, in_full: false }, at).unwrap().1
    };
    let later = now + 100 * MS;
    assert!(matches!(turn(Some((7, now)), 8, later), Wakeup::Granted { sent, .. } if sent == now));
    assert!(matches!(turn(Some((8, now)), 8, later), Wakeup::AskAgain), "it knew of it already, so it may be long ago");
    assert!(matches!(turn(None, 8, later), Wakeup::AskAgain));
    assert!(matches!(turn(Some((7, now)), 8, now + 900 * MS), Wakeup::AskAgain), "nobody confirmed it in time");
}

#[test]
fn early_grants_all_find_their_waiters() {
    let now = Instant::now();
    let mut queue = queue(0, true, now);
    let attempts: Vec<_> = (0..400).map(|id| NewWaiter { queued: true, ..arrival(true, id) }).collect();
    for attempt in &attempts {
        queue.begin_attempt(attempt.request.token.clone(), now);
    }
    for (attempt, fence) in attempts.iter().zip(2..) {
        let token = attempt.request.token.clone();
        queue.record_busy_attempt(&token, None, 1, now, now);
        assert!(queue.on_notification(Notification::Granted { token, fence, in_full: false }, now).is_none());
    }
    for (attempt, fence) in attempts.into_iter().zip(2_u64..) {
        let (token, id) = (attempt.request.token.clone(), attempt.reply);
        let (_, woken) = queue.join(attempt, now);
        assert!(matches!(woken, Some((to, Wakeup::Granted { fence: with, .. })) if to == id && with == fence), "{woken:?}");
        queue.end_attempt(&token);
    }
    assert!(queue.is_empty());
}

#[test]
fn waiter_without_a_subscription_sleeps_until_its_next_poll() {
    let now = Instant::now();
    let mut queue = queue(1, false, now);
    queue.set_listening(false, now);
    assert!(asked(&queue.next_action(now, 0)).is_some());
    assert_eq!(queue.next_action(now + MS, 0), QueueAction::Sleep { until: now + 50 * MS });
}

#[test]
fn waiter_that_may_have_the_full_lease_stays_first_and_is_asked_for() {
    let (now, earlier) = (Instant::now(), arrival(false, 0));
    let mut queue = queue(0, false, now);
    queue.begin_attempt(earlier.request.token.clone(), now);
    let (offered, _) = queue.join(arrival(false, 1), now);
    let offer = queue.offer().unwrap();
    assert!(queue.on_handoff(&offer, None, now, now).is_none());
    queue.join(earlier, now);
    assert_eq!(asked(&queue.next_action(now, 0)), Some(offered));
    let (_, woken) = queue.join(NewWaiter { full_lease: FullLease::Offered, ..arrival(false, 2) }, now);
    assert!(matches!(woken, Some((2, Wakeup::TakenBack))), "{woken:?}");
}
