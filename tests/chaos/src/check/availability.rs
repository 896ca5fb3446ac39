//! Clients do acquire locks. Without this check, locks that nobody ever gets would break no promise.

use std::collections::BTreeMap;

use super::{Attempt, Outcome, Rules, stopped_time};
use crate::history::{History, Outage, Span};
use crate::lock_kind::LockKind;

/// At most one of this many attempts may fail while all servers are healthy. Requests can time out on a busy machine.
const ATTEMPTS_PER_FAILURE: usize = 10;

/// Fewer failures of one lock during one fault may be chance.
const MIN_FAILURES: usize = 3;

/// While servers are healthy, somebody acquires a lock of each kind within a time limit, and almost no attempt fails.
/// At any time, attempts fail only with errors that a fault can cause.
pub(super) fn check(
    locks: &BTreeMap<&str, Vec<Attempt>>,
    history: &History,
    healthy: &[Span],
    rules: &Rules,
    violations: &mut Vec<String>,
) {
    let used = time_of_use(locks, history);
    for kind in &history.kinds {
        let attempts = || locks.iter().filter(|(lock, _)| LockKind::of(lock) == Some(*kind)).flat_map(|(_, attempts)| attempts);
        let mut errors = attempts().filter_map(|attempt| Some((attempt, attempt.unexpected_error?)));
        if let Some((attempt, error)) = errors.next() {
            let others = errors.count();
            violations.push(format!("{attempt}: failed with an error that no fault can cause, as did {others} others: {error}"));
        }
        check_failures(*kind, attempts(), history, healthy, violations);
        let mut held: Vec<_> =
            attempts().filter_map(|attempt| Some(Span { from: attempt.acquired()?.0, to: attempt.last_seen()? })).collect();
        held.sort_unstable_by_key(|span| span.from);
        for span in healthy.iter().filter_map(|span| span.intersection(used)) {
            check_idle(*kind, span, &held, rules, violations);
        }
    }
}

/// Almost no acquire or release of a plain lock fails during a fault in which the store answers at once. Each lock is
/// judged alone, because a slot that moves has only one of them. `prompt` is when the store answered at once.
pub(super) fn check_plain_lock(
    lock: &str,
    attempts: &[Attempt],
    history: &History,
    prompt: &[Span],
    violations: &mut Vec<String>,
) {
    let mut calls = Vec::new();
    for attempt in attempts {
        let acquire = attempt.outcome.map(|(to, outcome)| (Span { from: attempt.asked, to }, outcome == Outcome::Failed));
        let release =
            attempt.release_began.zip(attempt.release_answered).map(|(from, (to, ok))| (Span { from, to }, ok.is_none()));
        calls.extend(acquire.into_iter().chain(release).filter(|(span, _)| {
            prompt.iter().any(|prompt| prompt.covers(*span))
                && stopped_time(history, attempt.process, *span) == 0
                && history.server_stalls.iter().all(|stall| stall.overlap(*span) == 0)
        }));
    }
    for Outage { fault, span: during, .. } in history.outages.iter().filter(|outage| outage.service.is_prompt()) {
        let calls = || calls.iter().filter(|(span, _)| during.covers(*span));
        let (all, failed) = (calls().count(), calls().filter(|(_, failed)| *failed).count());
        if failed >= MIN_FAILURES && failed * ATTEMPTS_PER_FAILURE > all {
            violations.push(format!("{lock}: {failed} of {all} acquires and releases failed while the store served ({fault})"));
        }
    }
}

/// The span in which all clients tried to acquire locks. After clients are told to exit, each does so as soon as it
/// holds nothing.
fn time_of_use(locks: &BTreeMap<&str, Vec<Attempt>>, history: &History) -> Span {
    let asked = || locks.values().flatten().map(|attempt| attempt.asked);
    Span { from: asked().min().unwrap_or(0), to: history.shutdown_at.or_else(|| asked().max()).unwrap_or(0) }
}

fn check_failures<'a>(
    kind: LockKind,
    attempts: impl Iterator<Item = &'a Attempt<'a>>,
    history: &History,
    healthy: &[Span],
    violations: &mut Vec<String>,
) {
    let (mut all, mut failed) = (0, 0);
    for attempt in attempts {
        let Some((to, outcome)) = attempt.outcome else { continue };
        let span = Span { from: attempt.asked, to };
        if healthy.iter().any(|healthy| healthy.covers(span)) && stopped_time(history, attempt.process, span) == 0 {
            all += 1;
            failed += usize::from(outcome == Outcome::Failed);
        }
    }
    if failed * ATTEMPTS_PER_FAILURE > all {
        violations.push(format!("{}: {failed} of {all} attempts failed while all servers were healthy", kind.name()));
    }
}

fn check_idle(kind: LockKind, within: Span, held: &[Span], rules: &Rules, violations: &mut Vec<String>) {
    let mut from = within.from;
    let end = Span { from: within.to, to: within.to };
    for span in held.iter().chain([&end]) {
        let idle = span.from.min(within.to).saturating_sub(from);
        if idle > rules.max_idle {
            let ms = idle / 1_000_000;
            violations.push(format!("{}: nobody held a lock for {ms} ms while all servers were healthy", kind.name()));
        }
        from = from.max(span.to);
    }
}
