//! Which waiters have a place in the store's queue, and in which order places are asked for.

use super::*;
use crate::error::{Unavailable, UnavailableReason};

fn timed_out() -> Error {
    Unavailable { store: "here".to_owned(), why: UnavailableReason::TimedOut(MS) }.into()
}

/// The waiter whose place is kept by the request of `sent` that is answered at `now`.
fn keep(queue: &mut WaitQueue<u64>, sent: Instant, now: Instant) -> Option<WaiterId> {
    let id = asked(&queue.next_action(sent, 0))?;
    queue.on_answer(id, Attempt::Busy { lease_left: None, fence: 1 }, sent, now);
    Some(id)
}

/// A queue whose waiters took their places at `now`; they are kept for 800 ms.
fn queued(waiters: u64, now: Instant) -> WaitQueue<u64> {
    let mut queue = queue(waiters, true, now);
    for id in 0..waiters {
        assert_eq!(keep(&mut queue, now, now), Some(WaiterId(id)));
    }
    assert_eq!(asked(&queue.next_action(now, 0)), None, "all have places");
    queue
}

#[test]
fn places_are_asked_for_again_after_a_late_answer() {
    let now = Instant::now();
    let (sent, in_time, late) = (now + 100 * MS, now + 800 * MS, now + 801 * MS);
    let mut queue = queued(3, now);
    assert_eq!(keep(&mut queue, sent, in_time), Some(WaiterId(0)));
    assert_eq!(asked(&queue.next_action(in_time, 0)), Some(WaiterId(0)), "it is time again, and nothing else");
    let mut queue = queued(3, now);
    assert_eq!(keep(&mut queue, sent, late), Some(WaiterId(0)));
    for id in [1, 2] {
        assert_eq!(keep(&mut queue, late, late), Some(WaiterId(id)), "the server may have stood still before it was asked");
    }
    assert_eq!(asked(&queue.next_action(late, 0)), None);
}

/// A waiter with an interval of 10 ms, whose place is kept for 30 ms.
fn brief(reply: u64) -> NewWaiter<u64> {
    let NewWaiter { request, .. } = arrival(true, reply);
    NewWaiter { request: AcquireRequest { kept: span(30), ..request }, poll_interval: span(10), ..arrival(true, reply) }
}

#[test]
fn place_with_a_shorter_time_ends_no_other() {
    let now = Instant::now();
    let mut queue = queued(2, now);
    let later = now + 50 * MS;
    queue.join(brief(2), later);
    assert_eq!(keep(&mut queue, later, later), Some(WaiterId(2)));
    assert_eq!(asked(&queue.next_action(later, 0)), None, "the others' places are kept for 800 ms");
    let later = now + 100 * MS;
    assert_eq!(keep(&mut queue, later, later), Some(WaiterId(0)));
    assert_eq!(asked(&queue.next_action(later, 0)), None, "and so is this one, by theirs");
    let last = now + 901 * MS;
    for id in [0, 1, 2] {
        assert_eq!(keep(&mut queue, last, last), Some(WaiterId(id)), "and not for longer");
    }
}

#[test]
fn next_waiter_keeps_a_place_that_ends_before_its_interval() {
    let now = Instant::now();
    let mut queue = WaitQueue::new(now);
    let (first, _) = queue.join(brief(0), now);
    queue.join(NewWaiter { poll_interval: span(1_000), ..arrival(true, 1) }, now);
    queue.begin_listening(now);
    queue.set_listening(true, now);
    for id in 0..2 {
        assert_eq!(keep(&mut queue, now, now), Some(WaiterId(id)));
    }
    let later = now + 700 * MS;
    queue.leave(first, later);
    assert_eq!(
        asked(&queue.next_action(later, 0)),
        Some(WaiterId(1)),
        "its place is kept for 800 ms, and it would ask after 1,700 ms"
    );
}

#[test]
fn request_without_an_answer_keeps_no_places() {
    let now = Instant::now();
    let mut queue = queued(3, now);
    let lost = now + 400 * MS;
    let id = asked(&queue.next_action(lost, 0)).unwrap();
    assert!(queue.on_failure(id, timed_out(), true, lost, 0).is_none());
    let later = now + 900 * MS;
    for id in [0, 1, 2] {
        assert_eq!(keep(&mut queue, later, later), Some(WaiterId(id)));
    }
}

#[test]
fn waiter_without_an_answer_has_no_place() {
    let now = Instant::now();
    let mut queue = queue(3, true, now);
    assert_eq!(keep(&mut queue, now, now), Some(WaiterId(0)));
    assert_eq!(asked(&queue.next_action(now, 0)), Some(WaiterId(1)));
    assert!(queue.on_failure(WaiterId(1), timed_out(), true, now, 0).is_none());
    let later = now + 100 * MS;
    for id in [0, 1, 2] {
        assert_eq!(keep(&mut queue, later, later), Some(WaiterId(id)), "the first tries whether it works again");
    }
}

#[test]
fn places_asked_for_after_a_loss_are_certain() {
    let (then, now) = (Instant::now(), Instant::now() + Duration::from_secs(9));
    let mut queue = queued(1, then);
    let attempts: Vec<_> = (1..4).map(|id| NewWaiter { queued: true, ..arrival(true, id) }).collect();
    for NewWaiter { request, .. } in &attempts {
        queue.begin_attempt(request.token.clone(), now);
        queue.record_busy_attempt(&request.token, None, 1, now, now);
    }
    for attempt in attempts {
        let token = attempt.request.token.clone();
        queue.join(attempt, now);
        queue.end_attempt(&token);
    }
    assert_eq!(keep(&mut queue, now, now), Some(WaiterId(0)));
    assert_eq!(asked(&queue.next_action(now, 0)), None);
}

#[test]
fn place_of_a_direct_attempt_counts_unless_it_is_uncertain() {
    let now = Instant::now();
    let asks_anew = |answered: bool, doubt: Option<Notification>, late: Instant| {
        let mut queue = queued(1, now);
        let attempt = NewWaiter { queued: true, ..arrival(true, 7) };
        let token = attempt.request.token.clone();
        queue.begin_attempt(token.clone(), now);
        if answered {
            queue.record_busy_attempt(&token, None, 1, now, now);
        }
        if let Some(notification) = doubt {
            queue.on_notification(notification, now);
            assert_eq!(keep(&mut queue, now, now), Some(WaiterId(0)));
        }
        let (id, _) = queue.join(attempt, late);
        queue.end_attempt(&token);
        (asked(&queue.next_action(late, 0)), id)
    };
    let (in_time, late) = (now + 40 * MS, now + 801 * MS);
    assert_eq!(asks_anew(true, None, in_time).0, None);
    for (answered, doubt) in [(false, None), (true, Some(Notification::Doubt))] {
        let (asks, id) = asks_anew(answered, doubt, in_time);
        assert_eq!(asks, Some(id), "its place is not certain");
    }
    assert_eq!(asks_anew(true, None, late).0, Some(WaiterId(0)), "the other's place may be gone");
}

#[test]
fn fair_waiter_does_not_overtake_an_earlier_attempt_for_one_interval() {
    let now = Instant::now();
    let come = |queue: &mut WaitQueue<u64>| {
        let attempt = arrival(true, 0);
        queue.begin_attempt(attempt.request.token.clone(), now);
        for id in 1..3 {
            queue.join(arrival(true, id), now);
        }
        queue.begin_listening(now);
        queue.set_listening(true, now);
        attempt
    };
    let mut queue = WaitQueue::new(now);
    let attempt = come(&mut queue);
    assert_eq!(queue.next_action(now, 0), QueueAction::Sleep { until: now + 100 * MS });
    let token = attempt.request.token.clone();
    queue.join(attempt, now);
    queue.end_attempt(&token);
    for id in 0..3 {
        assert_eq!(keep(&mut queue, now, now), Some(WaiterId(id)), "as they came");
    }
    let mut queue = WaitQueue::new(now);
    come(&mut queue);
    assert_eq!(asked(&queue.next_action(now + 100 * MS, 0)), Some(WaiterId(1)), "nobody polls the attempt");
}

/// A crowd behind this many attempts without an answer, whose tokens are returned too.
fn behind_attempts(attempts: usize, now: Instant) -> (WaitQueue<u64>, Vec<Token>) {
    let mut queue = queue(0, true, now);
    let tokens: Vec<_> = (0..attempts).map(|_| Token::random().unwrap()).collect();
    for token in &tokens {
        queue.begin_attempt(token.clone(), now);
    }
    for id in 0..100 {
        queue.join(NewWaiter { places: PLACES, ..arrival(true, id) }, now);
    }
    (queue, tokens)
}

/// Answers all that the queue asks now. Returns how many requests take a place, and how many do not.
fn requests(queue: &mut WaitQueue<u64>, now: Instant) -> (usize, usize) {
    let (mut places, mut polls) = (0, 0);
    while let QueueAction::Ask { id, queueing, .. } = queue.next_action(now, 0) {
        *(if queueing.joins { &mut places } else { &mut polls }) += 1;
        queue.on_answer(id, Attempt::Busy { lease_left: None, fence: 1 }, now, now);
    }
    (places, polls)
}

#[test]
fn places_include_those_of_attempts_under_way() {
    let (now, later) = (Instant::now(), Instant::now() + 100 * MS);
    for attempts in 1..=PLACES {
        let (mut queue, tokens) = behind_attempts(attempts, now);
        assert_eq!(requests(&mut queue, now), (0, 0), "nobody overtakes them for one interval");
        assert_eq!(requests(&mut queue, later).0, PLACES - attempts);
        queue.end_attempt(&tokens[0]);
        assert_eq!(requests(&mut queue, later), (1, 0));
    }
}

#[test]
fn places_of_attempts_that_nobody_polls_hold_up_no_waiter() {
    let now = Instant::now();
    let (mut queue, _) = behind_attempts(PLACES, now);
    for time in [100, 200] {
        assert_eq!(requests(&mut queue, now + time * MS), (0, 1), "a free lock is found without a place");
    }
    assert_eq!(requests(&mut queue, now + 800 * MS), (PLACES, 0));
}
