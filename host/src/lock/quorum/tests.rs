use std::num::NonZeroU32;

use proptest::prelude::*;

use super::*;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

fn counted(replicas: usize, holding: usize) -> Event {
    Event::Acks(ReplicaAcks::Counted { replicas, holding, most: replicas, fresh: true })
}

fn until(limit: Instant) -> ConfirmTime {
    ConfirmTime { limit, latest: limit }
}

const MAJORITY: Demand = Demand { quorum: Quorum::Majority, is_strict: true };
const ALL: Demand = Demand { quorum: Quorum::All, is_strict: true };

fn at_least(count: u32) -> Demand {
    Demand { quorum: NonZeroU32::new(count).map_or(Quorum::All, Quorum::AtLeast), is_strict: true }
}

#[test]
fn quorum_needs_as_many_replicas_as_it_says() {
    let needed = |quorum: Demand| [1, 2, 3, 4, 5].map(|replicas| quorum.needed(replicas));
    assert_eq!(needed(MAJORITY), [1, 2, 2, 3, 3]);
    assert_eq!(needed(ALL), [1, 2, 3, 4, 5]);
    assert_eq!(needed(at_least(2)), [2, 2, 2, 2, 2]);
}

#[test]
fn ordinary_lock_needs_no_replica_where_none_is_in_service() {
    let needed = |quorum| [0, 1, 2, 3].map(|replicas| Demand { quorum, is_strict: false }.needed(replicas));
    assert_eq!([Quorum::One, Quorum::Majority, Quorum::All].map(needed), [[0, 1, 1, 1], [0, 1, 2, 2], [0, 1, 2, 3]]);
    assert_eq!(needed(at_least(2).quorum), [2; 4]);
    assert_eq!([MAJORITY.needed(0), ALL.needed(0)], [1, 1]);
}

#[test]
fn replicas_are_asked_at_once_at_first_and_then_after_pauses() {
    let begun = Instant::now();
    let (mut confirming, first) = QuorumConfirmation::new(MAJORITY, until(begun + SECOND), begun);
    assert_eq!(first, Action::Ask { doubtful: false, until: begun + MS });
    assert!(matches!(confirming.step(counted(2, 1), begun), Action::Ask { .. }));
    let mut now = begun + 2 * MS;
    let mut pauses = Vec::new();
    for _ in 0..7 {
        let Action::Ask { until, .. } = confirming.step(Event::Timer, now) else { break };
        assert_eq!(confirming.step(counted(2, 1), now), Action::Listen { until });
        pauses.push((until - now).as_millis());
        now = until;
    }
    assert_eq!(pauses, [2, 4, 8, 16, 20, 20, 20]);
    assert_eq!(confirming.step(counted(2, 2), now), Action::Reached { needed: 2 });
}

#[test]
fn confirmation_ends_with_the_time_and_with_the_primary() {
    let begun = Instant::now();
    let new = || QuorumConfirmation::new(ALL, until(begun + MS), begun).0;
    assert_eq!(new().step(counted(2, 2), begun + MS), Action::NotReached, "too late");
    assert_eq!(new().step(Event::Timer, begun + MS), Action::NotReached);
    assert_eq!(new().step(Event::Acks(ReplicaAcks::Moved), begun), Action::NotReached);
}

#[test]
fn too_few_replicas_are_an_error_only_if_there_never_were_more() {
    let begun = Instant::now();
    let told = |quorum, replicas, most, fresh| {
        let mut confirming = QuorumConfirmation::new(quorum, until(begun + SECOND), begun).0;
        confirming.step(Event::Acks(ReplicaAcks::Counted { replicas, holding: replicas, most, fresh }), begun + 10 * MS)
    };
    assert_eq!(told(MAJORITY, 0, 0, true), Action::Impossible { replicas: 0 });
    assert_eq!(told(at_least(3), 2, 2, true), Action::Impossible { replicas: 2 });
    for (quorum, replicas, most, fresh) in [(ALL, 0, 0, false), (MAJORITY, 0, 2, true), (at_least(2), 1, 2, true)] {
        assert!(matches!(told(quorum, replicas, most, fresh), Action::Ask { doubtful: true, .. }), "{quorum:?} of {replicas}");
    }
    assert_eq!(told(at_least(2), 2, 2, true), Action::Reached { needed: 2 });
}

#[test]
fn acquire_without_a_wait_still_allows_time_for_replicas() {
    let now = Instant::now();
    let left = |wait: Wait, lease| ConfirmTime::new(wait, wait.deadline(now), Some(now + lease), now).limit - now;
    assert_eq!(left(Wait::None, 30 * SECOND), SECOND);
    assert_eq!(left(Wait::None, SECOND), SECOND / 2);
    assert_eq!(left(Wait::UpTo(MS), 30 * SECOND), SECOND);
    assert_eq!(left(Wait::UpTo(3 * SECOND), 30 * SECOND), 3 * SECOND);
    assert_eq!(left(Wait::UpTo(60 * SECOND), 30 * SECOND), 30 * SECOND);
    assert_eq!(left(Wait::Forever, 30 * SECOND), 30 * SECOND);
}

#[test]
fn time_for_replicas_begins_when_they_can_be_asked_and_leaves_a_part_of_the_lease() {
    let now = Instant::now();
    let left = |wait: Wait, lease, prepared| {
        let mut time = ConfirmTime::new(wait, wait.deadline(now), Some(now + lease), now);
        time.begin_at(now + prepared);
        time.limit - now
    };
    assert_eq!(left(Wait::None, 30 * SECOND, 2 * SECOND), 3 * SECOND);
    assert_eq!(left(Wait::UpTo(MS), 30 * SECOND, 2 * SECOND), 3 * SECOND);
    assert_eq!(left(Wait::UpTo(10 * SECOND), 30 * SECOND, 2 * SECOND), 10 * SECOND);
    assert_eq!(left(Wait::None, 2 * SECOND, SECOND), 1500 * MS);
}

#[test]
fn lease_counts_only_as_far_as_both_the_primary_and_the_replicas_have_it() {
    let now = Instant::now();
    let seen = |earliest: u32, latest: u32| {
        let seen = SeenLease::new(Some(now + 10 * SECOND), Some(now + earliest * SECOND..=now + latest * SECOND));
        (seen.ends.map(|end| (end - now).as_secs()), seen.margin.as_secs())
    };
    assert_eq!([seen(7, 8), seen(9, 12), seen(11, 12)], [(Some(7), 1), (Some(9), 1), (Some(10), 0)]);
}

fn quorums() -> impl Strategy<Value = Demand> {
    prop_oneof![Just(MAJORITY), Just(ALL), (1..6_u32).prop_map(at_least)]
}

fn copies() -> impl Strategy<Value = ReplicaAcks> {
    let counted = (0..6_usize, 0..6_usize, 0..6_usize, any::<bool>()).prop_map(|(replicas, holding, more, fresh)| {
        ReplicaAcks::Counted { replicas, holding: holding.min(replicas), most: replicas + more, fresh }
    });
    prop_oneof![8 => counted, 1 => Just(ReplicaAcks::Unknown), 1 => Just(ReplicaAcks::Moved)]
}

proptest! {
    /// Whatever happens in whatever order: nothing is confirmed that is not there or comes too late, the time limit is kept, and
    /// the number of requests is limited.
    #[test]
    fn confirmation_needs_a_quorum_that_was_seen_in_time(
        quorum in quorums(),
        time in 0..500_u64,
        events in proptest::collection::vec((proptest::option::of(copies()), 0..40_000_u64), 1..300),
    ) {
        let begun = Instant::now();
        let limit = begun + Duration::from_millis(time);
        let (mut confirming, mut action) = QuorumConfirmation::new(quorum, until(limit), begun);
        let mut now = begun;
        let (mut asked, mut timers) = (1_u64, 0_u64);
        for (copies, micros) in events {
            let (Action::Ask { until, .. } | Action::Listen { until }) = action else { break };
            prop_assert!(until <= limit.max(begun));
            let news = now + Duration::from_micros(micros);
            let event = match copies {
                Some(copies) if news < until => {
                    now = news;
                    Event::Acks(copies)
                }
                _ => {
                    now = now.max(until);
                    timers += 1;
                    Event::Timer
                }
            };
            action = confirming.step(event, now);
            match (action, event) {
                (Action::Ask { .. }, _) => asked += 1,
                (Action::Listen { .. }, _) => prop_assert!(now < limit),
                (Action::Reached { .. }, Event::Acks(ReplicaAcks::Counted { replicas, holding, .. })) => {
                    prop_assert!(now < limit && replicas > 0 && holding >= quorum.needed(replicas));
                }
                (Action::NotReached, Event::Acks(ReplicaAcks::Moved)) => {}
                (Action::NotReached, _) => prop_assert!(now >= limit),
                (Action::Impossible { replicas }, Event::Acks(ReplicaAcks::Counted { most, fresh, .. })) => {
                    prop_assert!(fresh && most == replicas && most < quorum.needed(0));
                }
                (outcome, event) => prop_assert!(false, "{outcome:?} after {event:?}"),
            }
        }
        // A doubt that comes and goes is worth one request each time. Otherwise there is one request between two timers.
        let eager = u64::from(EAGER.1);
        prop_assert!(asked <= 1 + timers + eager + 300);
    }

    /// Replicas get the lock sooner or later, and answer sooner or later or never. A quorum is noticed within the longest pause
    /// and the time of an answer. Without one, the time is used up exactly.
    #[test]
    fn quorum_is_noticed_soon(
        quorum in quorums(),
        replicas in proptest::collection::vec((0..300_000_u64, 1..20_000_u64, any::<bool>()), 1..6),
    ) {
        let begun = Instant::now();
        let limit = begun + 400 * MS;
        let (mut confirming, mut action) = QuorumConfirmation::new(quorum, until(limit), begun);
        let at = |micros: u64| begun + Duration::from_micros(micros);
        let mut now = begun;
        // When each request is answered, and whether the replica holds the lock by then.
        let mut answers: Vec<Option<(Instant, bool)>> = vec![None; replicas.len()];
        let mut holds = vec![false; replicas.len()];
        while let Action::Ask { until, .. } | Action::Listen { until } = action {
            if matches!(action, Action::Ask { .. }) {
                for ((answer, holds), (arrives, trip, _)) in answers.iter_mut().zip(&holds).zip(&replicas).filter(|(_, (.., lives))| *lives) {
                    if answer.is_none() && !holds {
                        let there = now + Duration::from_micros(*trip / 2);
                        *answer = Some((now + Duration::from_micros(*trip), there >= at(*arrives)));
                    }
                }
            }
            let first = answers.iter().enumerate().filter_map(|(which, answer)| answer.map(|(when, held)| (when, which, held))).min();
            action = match first {
                Some((when, which, held)) if when < until => {
                    now = when;
                    if let (Some(answer), Some(known)) = (answers.get_mut(which), holds.get_mut(which)) {
                        (*answer, *known) = (None, held);
                    }
                    let holding = holds.iter().filter(|held| **held).count();
                    confirming.step(counted(replicas.len(), holding), now)
                }
                _ => {
                    now = until;
                    confirming.step(Event::Timer, now)
                }
            };
        }
        let mut arrivals: Vec<_> = replicas.iter().filter(|(.., lives)| *lives).map(|(arrives, ..)| at(*arrives)).collect();
        arrivals.sort_unstable();
        let there = arrivals.get(quorum.needed(replicas.len()) - 1);
        match action {
            Action::Reached { .. } => {
                let there = *there.unwrap_or(&limit);
                // An answer that was on its way, a pause, and an answer.
                prop_assert!(there <= now && now <= there + 20 * MS + PAUSES.1 + 20 * MS);
            }
            Action::NotReached => {
                prop_assert_eq!(now, limit);
                prop_assert!(there.is_none_or(|there| *there + 60 * MS > limit));
            }
            Action::Impossible { .. } => prop_assert!(replicas.len() < quorum.needed(0)),
            _ => prop_assert!(false),
        }
    }
}
