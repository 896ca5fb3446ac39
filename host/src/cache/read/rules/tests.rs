#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::cache::claim::failure_notice::notice;
use crate::envelope::{Claim, PayloadKind};
use crate::error::{Corrupt, Invalid, Limit, Unavailable, UnavailableReason};

const KEY: &str = "cache:pages:a";
const BOUNDED: Wait = Wait::UpTo(Duration::from_secs(1));

fn value() -> Bytes {
    Envelope { expires: Some(1_000), ..Envelope::default() }.seal(&[1]).unwrap()
}

fn away() -> Error {
    Unavailable { store: "redis".into(), why: UnavailableReason::Unreachable("refused".into()) }.into()
}

fn full() -> Error {
    Limit::StoreFull { store: "redis".into(), why: "OOM".into() }.into()
}

fn damaged() -> Error {
    Corrupt::OtherType { key: KEY.into() }.into()
}

fn mistake() -> Error {
    Invalid::NoRuntime.into()
}

/// Each kind of entry, and of error.
fn all_events() -> Vec<Event> {
    let placeholder = Envelope::vacant(Claim::random().unwrap()).seal(&[]).unwrap();
    let entries = [
        (value(), Freshness::Fresh),
        (value(), Freshness::Due { early: 0 }),
        ([&placeholder[..], b"more"].concat().into(), Freshness::Absent),
        (placeholder, Freshness::Absent),
        (Envelope { holds: PayloadKind::Failure, ..Envelope::default() }.seal(b"no").unwrap(), Freshness::Failed),
        (notice(1, 1).seal(b"no").unwrap(), Freshness::Failed),
    ];
    let mut events = vec![Event::Missing, Event::Claimed, Event::Busy, Event::Changed, Event::NoRoom, Event::Ready];
    for (stored, freshness) in entries {
        events.extend([Event::Served(stored.clone()), Event::Read(stored, freshness)]);
    }
    events.extend([away(), full(), damaged(), mistake()].map(Event::Failed));
    events.extend([true, false].map(|is_replaceable| Event::Unreadable { error: damaged(), is_replaceable }));
    let shared = [ComputeOutcome::Value(vec![1].into()), ComputeOutcome::Failed("no".into()), ComputeOutcome::Unshareable];
    events.push(Event::FailureText("no".into()));
    events.extend(shared.map(Event::Shared));
    events
}

fn any_events() -> impl Strategy<Value = Vec<Event>> {
    prop::collection::vec(select(all_events()), 0..80)
}

fn rules_of(purposes: &[Purpose]) -> impl Strategy<Value = Rules> + use<> {
    (select(purposes.to_vec()), any::<[bool; 4]>()).prop_map(
        |(purpose, [is_alone, is_retry, computes_without_store, replaces_unreadable])| Rules {
            purpose,
            is_alone,
            is_retry,
            computes_without_store,
            replaces_unreadable,
        },
    )
}

fn any_rules() -> impl Strategy<Value = Rules> {
    let [none, bounded, forever] = [Wait::None, BOUNDED, Wait::Forever].map(Purpose::Lookup);
    rules_of(&[Purpose::Get, Purpose::JoinedGet, none, bounded, forever])
}

/// Each step: the action, the event, and the next action.
fn steps(rules: Rules, events: Vec<Event>) -> Vec<(Action, Event, Action)> {
    let mut progress = Progress::new();
    let step = |event: Event| {
        let before = progress.action.clone();
        progress.step(rules, KEY, event.clone());
        (before, event, progress.action.clone())
    };
    events.into_iter().map(step).collect()
}

/// What a healthy store without other callers answers, if it has this entry; `None` after the end.
fn healthy_answer(action: &Action, stored: Option<&Bytes>) -> Option<Event> {
    Some(match action {
        Action::Read | Action::ReadFromFull(_) => {
            stored.map_or(Event::Missing, |stored| Event::Read(stored.clone(), Freshness::Fresh))
        }
        Action::RemoveNotice(_) | Action::UseOldCopy { .. } => Event::Missing,
        Action::ClaimMissing if stored.is_some() => Event::Busy,
        Action::Claim { .. } | Action::Wait(_) => stored.cloned().map_or(Event::Claimed, Event::Served),
        Action::ClaimMissing | Action::Replace(_) => Event::Claimed,
        Action::Decode(_) | Action::UseShared(_) | Action::Begin | Action::BeginHere { .. } | Action::BeginUnshared => {
            Event::Ready
        }
        Action::WaitHere => Event::Changed,
        Action::End(_) => return None,
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn entry_keeps_its_result(rules in any_rules(), events in any_events()) {
        for (before, _, after) in steps(rules, events) {
            prop_assert!(!matches!(before, Action::End(_)) || before == after);
        }
    }

    #[test]
    fn entry_ends_soon_once_the_store_is_healthy(rules in any_rules(), exists: bool, events in any_events()) {
        let stored = exists.then(value);
        for count in 0..events.len().min(20) {
            let mut progress = Progress::new();
            events[..count].iter().for_each(|event| progress.step(rules, KEY, event.clone()));
            for _ in 0..4 {
                if let Some(answer) = healthy_answer(&progress.action, stored.as_ref()) {
                    progress.step(rules, KEY, answer);
                }
            }
            prop_assert!(matches!(progress.action, Action::End(_)), "{:?}", progress);
        }
    }

    #[test]
    fn get_neither_waits_nor_changes_more_than_a_claim(
        rules in rules_of(&[Purpose::Get, Purpose::JoinedGet]), events in any_events(),
    ) {
        for (before, _, after) in steps(rules, events) {
            for action in [before, after] {
                let is_allowed = match action {
                    Action::Read | Action::Decode(_) | Action::End(End::Hit | End::Miss | End::Busy | End::Error(_)) => true,
                    Action::Claim { stale: Some(_), .. } | Action::UseOldCopy { .. } | Action::End(End::Compute) => {
                        rules.purpose == Purpose::Get
                    }
                    _ => false,
                };
                prop_assert!(is_allowed, "{:?}", action);
            }
        }
    }

    #[test]
    fn lookup_waits_and_does_without_the_store_only_as_its_wait_allows(rules in any_rules(), events in any_events()) {
        prop_assert!(!rules.may_claim_ahead() || rules.wait().is_some_and(|wait| wait != BOUNDED));
        for (_, _, after) in steps(rules, events) {
            match after {
                Action::Wait(_) => prop_assert!(matches!(rules.wait(), Some(Wait::UpTo(_) | Wait::Forever))),
                Action::BeginUnshared => prop_assert_eq!(rules.wait(), Some(Wait::Forever)),
                Action::BeginHere { .. } | Action::WaitHere => {
                    prop_assert!(rules.wait() == Some(Wait::Forever) && rules.computes_without_store);
                }
                _ => {}
            }
        }
    }

    #[test]
    fn lookup_without_a_deadline_fails_only_by_its_own_mistake(
        rules in rules_of(&[Purpose::Lookup(Wait::Forever)]), events in any_events(),
    ) {
        let rules = Rules { computes_without_store: true, replaces_unreadable: true, ..rules };
        for (_, _, after) in steps(rules, events) {
            prop_assert!(!matches!(&after, Action::End(End::Error(error)) if *error != mistake()) && after != Action::End(End::Miss));
        }
    }

    #[test]
    fn vacancy_in_the_store_follows_a_claim(rules in any_rules(), events in any_events()) {
        for (before, event, after) in steps(rules, events) {
            prop_assert!(after != Action::Begin || before == after || event == Event::Claimed);
        }
    }

    #[test]
    fn stale_value_is_served_if_the_store_cannot_record_its_claim(rules in any_rules(), error in select(vec![away(), full()])) {
        prop_assume!(rules.purpose != Purpose::JoinedGet);
        let events = vec![Event::Read(value(), Freshness::Due { early: 0 }), Event::Failed(error)];
        prop_assert_eq!(steps(rules, events).pop().unwrap().2, Action::Decode(value()));
    }

    #[test]
    fn unreadable_entry_is_replaced_a_few_times_and_only_if_it_is_at_fault(rules in any_rules(), faults: Vec<bool>) {
        let round = |is_replaceable| {
            [Event::Read(value(), Freshness::Fresh), Event::Unreadable { error: damaged(), is_replaceable }, Event::Changed]
        };
        let at_fault = faults.iter().take_while(|is_replaceable| **is_replaceable).count();
        let expected = if rules.wait().is_some() && rules.replaces_unreadable { at_fault.min(MAX_REPLACEMENTS.into()) } else { 0 };
        let steps = steps(rules, faults.into_iter().flat_map(round).collect());
        prop_assert_eq!(steps.iter().filter(|(_, _, after)| matches!(after, Action::Replace(_))).count(), expected);
    }
}

#[test]
fn error_after_a_wait_that_ended_early_begins_another_wait() {
    let purpose = Purpose::Lookup(BOUNDED);
    let rules = Rules { purpose, is_alone: false, is_retry: false, computes_without_store: true, replaces_unreadable: true };
    let mut progress = Progress::new();
    for event in [Event::Failed(away()), Event::Missing, Event::Changed, Event::Failed(away()), Event::Missing] {
        progress.step(rules, KEY, event);
    }
    assert_eq!(progress.action, Action::Wait(Expected::Anything));
}
