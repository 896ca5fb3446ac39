//! No waiter waits for longer than its time limit, or for a lock that is free.

use super::free_time::free_spans;
use super::{Attempt, Figures, Outcome, Rules, fairness, fault_at, stopped_time};
use crate::history::{History, LockMode, Outage, Span};
use crate::lock_kind::LockKind;

/// Checks that every acquire ends within its time limit, and that waiters get what nobody holds. Locks that can be
/// taken together count as free only if nobody holds any of them: a waiter for one may hold others, but not all waiters
/// can wait for each other.
pub(super) fn check(
    kind: LockKind,
    attempts: &[Attempt],
    history: &History,
    healthy: &[Span],
    rules: &Rules,
    figures: &mut Figures,
    violations: &mut Vec<String>,
) {
    for attempt in attempts {
        check_deadline(attempt, history, rules, violations);
    }
    let longest = attempts.iter().filter_map(|attempt| Some(attempt.outcome?.0.saturating_sub(attempt.asked))).max().unwrap_or(0);
    if kind.is_fair() {
        fairness::check(attempts, history, healthy, rules, figures, violations);
    }
    for mode in modes(attempts) {
        let free_spans = free_spans(attempts, mode, history, healthy);
        for free in free_spans.iter().flat_map(|free| healthy.iter().filter_map(|span| free.intersection(*span))) {
            // Skips attempts that ended before the lock was free.
            let from = attempts.partition_point(|attempt| attempt.asked + longest < free.from);
            let waiters = attempts.iter().skip(from).take_while(|attempt| attempt.asked < free.to);
            for attempt in waiters.filter(|attempt| attempt.mode == mode && !attempt.adopts) {
                let Some((end, _)) = attempt.outcome else { continue };
                let waited = Span { from: attempt.asked, to: end };
                let Some(time) = waited.intersection(free).filter(|_| stopped_time(history, attempt.process, waited) == 0) else {
                    continue;
                };
                if time.to - time.from <= figures.longest_lateness.min(rules.max_lateness) {
                    continue;
                }
                let late = (time.to - time.from).saturating_sub(stopped_waiter_time(attempts, history, time));
                figures.longest_lateness = figures.longest_lateness.max(late);
                // For up to one lease, clients may ask former replicas before they ask the current ones.
                let bound = rules.max_lateness + if kind == LockKind::Quorum { attempt.lease } else { 0 };
                if late > bound && late > bound + abandoned_place_delay(attempts, history, free) {
                    let (ms, what) = (late / 1_000_000, describe(mode));
                    let fault = fault_at(history, time.from, rules.recovery_time);
                    violations.push(format!("{attempt}: waited {ms} ms for {what} while all servers were healthy ({fault})"));
                }
            }
        }
    }
}

/// The modes in which these attempts want the lock.
fn modes(attempts: &[Attempt]) -> Vec<LockMode> {
    let mut modes = Vec::new();
    for attempt in attempts {
        if !modes.contains(&attempt.mode) {
            modes.push(attempt.mode);
        }
    }
    modes
}

fn describe(mode: LockMode) -> &'static str {
    match mode {
        LockMode::Exclusive => "a lock that nobody held",
        LockMode::Read => "a lock that no writer held or waited for",
        LockMode::Permit(_) => "a permit that nobody held",
    }
}

fn check_deadline(attempt: &Attempt, history: &History, rules: &Rules, violations: &mut Vec<String>) {
    match attempt.outcome {
        // The client cancels an attempt itself, and a busy one may do so late.
        Some((_, Outcome::Cancelled)) => {}
        Some((end, outcome)) => {
            let time = (end - attempt.asked).saturating_sub(stopped_time(
                history,
                attempt.process,
                Span { from: attempt.asked, to: end },
            ));
            match attempt.wait {
                None if outcome == Outcome::Refused => {
                    violations.push(format!("{attempt}: gave up although it had no time limit"));
                }
                Some(wait) if time > wait.saturating_add(rules.max_overrun) => {
                    let (time, wait) = (time / 1_000_000, wait / 1_000_000);
                    violations.push(format!("{attempt}: ended after {time} ms, with a time limit of {wait} ms"));
                }
                _ => {}
            }
        }
        None if history.killed.contains(&attempt.process) => {}
        None => violations.push(format!("{attempt}: never got an answer")),
    }
}

/// Within this time, a process that runs again, or is reachable again, has taken the lock that it was granted, or
/// released it.
const RESUME_TIME: u64 = 500_000_000;

/// For how much of a span the lock may have been granted to a waiter that was stopped.
fn stopped_waiter_time(attempts: &[Attempt], history: &History, time: Span) -> u64 {
    let waits = |process: u32, stop: Span| {
        let asked = attempts.partition_point(|attempt| attempt.asked < stop.to);
        let answered = |attempt: &Attempt| attempt.outcome.map(|(at, _)| at).or(attempt.died).unwrap_or(u64::MAX);
        attempts.iter().take(asked).any(|attempt| attempt.process == process && answered(attempt) >= stop.from)
    };
    let stops = history.stops.iter().chain(&history.starved).filter(|(process, stop)| waits(*process, *stop));
    let stops = stops.filter_map(|(_, stop)| Span { to: stop.to.saturating_add(RESUME_TIME), ..*stop }.intersection(time));
    let mut silent: Vec<_> = stops.collect();
    silent.sort_unstable_by_key(|stop| stop.from);
    let mut from = time.from;
    let lengths = silent.into_iter().map(|stop| {
        let length = stop.to.saturating_sub(stop.from.max(from));
        from = from.max(stop.to);
        length
    });
    lengths.sum()
}

/// Clients retry at least this often to remove an abandoned place in the queue.
const PLACE_CLEANUP_INTERVAL: u64 = 2_000_000_000;

/// How long the lock may have been granted to an abandoned place. If an attempt ends while the store does not answer,
/// its place stays until a retry removes it.
fn abandoned_place_delay(attempts: &[Attempt], history: &History, time: Span) -> u64 {
    let is_left = |attempt: &Attempt| {
        let Some((at, Outcome::Refused | Outcome::Cancelled | Outcome::Failed)) = attempt.outcome else { return false };
        let unheard =
            |outage: &Outage| outage.span.to >= at && outage.span.to.saturating_add(PLACE_CLEANUP_INTERVAL) >= time.from;
        at < time.to && attempt.died.is_none_or(|died| time.from <= died) && history.outages.iter().any(unheard)
    };
    if attempts.iter().any(is_left) { PLACE_CLEANUP_INTERVAL } else { 0 }
}
