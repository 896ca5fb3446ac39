//! The checker reads a history and reports which promises were broken. It is a pure function, so that tests can judge
//! made-up histories.
//!
//! A hold begins when the acquire returns. It ends at the last time for which the guard, asked later, said that the
//! lock was not lost. That is never longer than the guard claims, however slow the machine is, and however long a
//! process was stopped. Every overlap that the checker finds is therefore real.
//!
//! # Rules
//!
//! The store *serves* while each primary has its data and answers. That includes moving hash slots, and slow links that
//! carry 400 to 700 kB/s with a delay of up to 40 ms. If an address moves and the old primary keeps accepting writes, the
//! next 12 s count as a failover. A primary whose only replica is silent or lags by seconds serves caches, and no locks.
//!
//! A run fails if:
//!
//! - two holders overlap where `docs/reference/locks.md#who-can-hold-a-lock-at-the-same-time` rules that out. That
//!   includes every kind of lock, unless an operator has promoted a replica since before the first holder acquired.
//! - a counter is above its confirmed and uncertain increments, or on one server below the confirmed ones
//! - a fencing token does not rise, a release deletes what another holds, or a server outside the cluster gets a key
//! - a lock that the current primary has is reported lost. Either the lock is gone without a failover, or a renewed lease
//!   of 4 s ends although the store served and the holder was not stopped. Quorum locks may end while a hash slot moves.
//! - a cached value is computed although the store serves, however slow the link or the client is. After an outage, a
//!   client may run for 3 s before its computations count. A read that does not return its values always fails the run.
//! - the store serves without a slow link, and a simple lock is not granted within 2 s after it is free, or more than a
//!   tenth of its acquires and releases fail
//! - all servers are healthy, and a caller waits for more than 2 s for a lock that was released or whose lease has ended.
//!   Not counted are the time for which another waiter is stopped, the delay by abandoned places in the queue, and, for
//!   quorum locks, one lease.
//! - later attempts overtake the waiter for a fair lock again and again
//! - over a tenth of the hand-offs in the calm phase at the end, or half of those between faults, come without a
//!   notification
//! - all servers are healthy, and nobody has a lock of some kind for 5 s, or more than a tenth of all attempts fail
//! - an attempt fails in a way that no fault can cause, or an acquire exceeds its timeout by over 3 s
//! - a client dies or does not end, the servers do not recover, or a lock is held when all clients have gone
//!
//! # Busy machines
//!
//! Waiters are judged from 1.5 s after each fault. If a server or a client is silent for 250 ms, that is a *stall*. Stalls
//! excuse a lost lock if they take a quarter of its lease. A server's stall counts as an outage for cached values.

use std::collections::BTreeMap;

use crate::history::{History, Outage, Span};
use crate::lock_kind::LockKind;
use crate::servers::Topology;

mod attempts;
mod availability;
mod cache;
mod counters;
mod entries;
mod exclusion;
mod fairness;
mod fences;
mod free_time;
mod loss;
#[cfg(test)]
mod tests;
mod waiting;
mod wakeups;

use attempts::{Attempt, Outcome};
pub(crate) use wakeups::Wakeups;

/// The limits by which a history is judged, in nanoseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    /// Topology on which the history was recorded.
    pub(crate) topology: Topology,
    /// How long a waiter may be without a lock after it was released or its lease ended, while servers are healthy.
    pub(crate) max_lateness: u64,
    /// How long an acquire may continue after its time limit.
    pub(crate) max_overrun: u64,
    /// How many later attempts may overtake a waiter for a fair lock.
    pub(crate) max_overtaken: usize,
    /// How long servers still count as unhealthy after a fault has ended.
    pub(crate) recovery_time: u64,
    /// How long a client has to run after the store has failed, until its caches use the store again.
    pub(crate) cache_recovery_time: u64,
    /// The shortest lease whose renewal is judged. Shorter ones may end while a busy machine stalls.
    pub(crate) min_judged_lease: u64,
    /// How long no lock of a kind may be held while servers are healthy.
    pub(crate) max_idle: u64,
}

/// The result of the checker.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    /// Figures for each kind of lock.
    pub(crate) kinds: BTreeMap<&'static str, Figures>,
    /// Figures for the reads of cached values.
    pub(crate) reads: ReadFigures,
    /// The hand-offs to workers while servers were healthy, or `None` if the history has no counts.
    pub(crate) wakeups_between_faults: Option<Wakeups>,
    /// Broken promises that no fault excuses.
    pub(crate) violations: Vec<String>,
}

/// Figures for the reads of cached values.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReadFigures {
    pub(crate) reads: usize,
    /// Reads whose values the store could surely deliver.
    pub(crate) judged: usize,
    /// Reads that computed a value, with or without a reason.
    pub(crate) computed: usize,
}

/// Figures for one kind of lock. Times are in nanoseconds.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Figures {
    /// Attempts that acquired the lock.
    pub(crate) acquired: u64,
    /// Those of them that adopted a lock that was handed over.
    pub(crate) adopted: u64,
    /// Attempts that did not get the lock within their time limit.
    pub(crate) refused: u64,
    /// Attempts that were cancelled.
    pub(crate) cancelled: u64,
    /// Attempts that failed with an error.
    pub(crate) failed: u64,
    /// Extensions of a lease that succeeded.
    pub(crate) extended: u64,
    /// Extensions whose answer was lost.
    pub(crate) unanswered_extensions: u64,
    /// Holds that began while another attempt still held the lock.
    pub(crate) overlaps: u64,
    /// The same, by the fault at that time or the last one before it.
    pub(crate) overlaps_by_fault: BTreeMap<String, u64>,
    pub(crate) longest_overlap: u64,
    /// Locks that the store lost before their lease ended.
    pub(crate) gone: u64,
    /// Writes that the register accepted.
    pub(crate) accepted: u64,
    /// Writes that the register refused because of an old fence.
    pub(crate) rejected: u64,
    /// The longest time from the start of an attempt until it acquired the lock.
    pub(crate) longest_wait: u64,
    /// The longest time for which an attempt waited for a free lock while servers were healthy.
    pub(crate) longest_lateness: u64,
    /// The hand-offs of the calm phase.
    pub(crate) wakeups: Wakeups,
    /// The most later attempts that overtook a waiter for a fair lock while servers were healthy.
    pub(crate) most_overtaken: usize,
}

/// Judges a history without failovers by the rules that hold however late messages are.
pub(crate) fn safety(history: &History) -> Vec<String> {
    let rules = Rules { min_judged_lease: u64::MAX, ..crate::test_run::rules(Topology::Single) };
    check_safety(history, &attempts_by_lock(history), &rules).violations
}

fn attempts_by_lock(history: &History) -> BTreeMap<&str, Vec<Attempt<'_>>> {
    let mut locks: BTreeMap<&str, Vec<Attempt>> = BTreeMap::new();
    for attempt in attempts::attempts(history) {
        locks.entry(attempt.lock).or_default().push(attempt);
    }
    locks
}

fn check_safety(history: &History, locks: &BTreeMap<&str, Vec<Attempt>>, rules: &Rules) -> Verdict {
    let mut verdict = Verdict::default();
    for (lock, attempts) in locks {
        let Some(kind) = LockKind::of(lock) else {
            verdict.violations.push(format!("{lock}: unknown lock"));
            continue;
        };
        let figures = verdict.kinds.entry(kind.name()).or_default();
        count_outcomes(attempts, figures);
        let excludes = kind.excludes_on(rules.topology);
        exclusion::check(attempts, excludes, history, rules, figures, &mut verdict.violations);
        fences::check(attempts, excludes, &mut verdict.violations);
        let serving = spans_between(history.outages.iter().filter(|outage| !outage.service.renews(kind)), rules.recovery_time);
        loss::check(attempts, history, &serving, rules, &mut verdict.violations);
    }
    fences::check_register(&history.writes, &mut verdict);
    entries::check(&history.entry_events, &mut verdict.violations);
    let named = history.counters.iter().map(|(name, events)| (name.as_str(), events));
    for (name, events) in named.chain([("a counter", &history.entry_events)]) {
        verdict.violations.extend(counters::check(name, events, rules.topology == Topology::Single));
    }
    let crashed = history.crashed.iter().map(|process| format!("process {process} exited by itself"));
    let stuck = history.stuck.iter().map(|process| format!("process {process} did not exit cleanly"));
    let still_held = history.still_held.iter().map(|lock| format!("{lock}: still held after all clients had exited"));
    verdict.violations.extend(crashed.chain(stuck).chain(still_held));
    verdict
}

/// Judges a history by all rules.
pub(crate) fn check(history: &History, rules: &Rules) -> Verdict {
    let locks = attempts_by_lock(history);
    let mut verdict = check_safety(history, &locks, rules);
    let healthy = spans_between(&history.outages, rules.recovery_time);
    let prompt = spans_between(history.outages.iter().filter(|outage| !outage.service.is_prompt()), rules.recovery_time);
    for (lock, attempts) in locks.iter().filter(|(lock, _)| LockKind::of(lock) == Some(LockKind::Simple)) {
        availability::check_plain_lock(lock, attempts, history, &prompt, &mut verdict.violations);
    }
    wakeups::check(history, &healthy, &mut verdict);
    for (kind, attempts) in lock_groups(&locks) {
        let figures = verdict.kinds.entry(kind.name()).or_default();
        // While a slot moves, only plain locks have to be granted, and in any order.
        let granting = if kind == LockKind::Simple { &prompt } else { &healthy };
        waiting::check(kind, &attempts, history, granting, rules, figures, &mut verdict.violations);
    }
    availability::check(&locks, history, &healthy, rules, &mut verdict.violations);
    verdict.reads = cache::check(history, rules, &mut verdict.violations);
    if let [key, others @ ..] = history.keys_at_strangers.as_slice() {
        let others = others.len();
        verdict.violations.push(format!("{key}: was written to a server of another application, as were {others} other keys"));
    }
    let aborted = history.aborted.iter().map(|why| format!("ended early because the servers did not recover {why}"));
    verdict.violations.extend(aborted);
    verdict
}

/// The attempts on locks that can be taken together, each attempt once.
fn lock_groups<'a>(locks: &BTreeMap<&'a str, Vec<Attempt<'a>>>) -> Vec<(LockKind, Vec<Attempt<'a>>)> {
    let mut groups: BTreeMap<(&str, &str), (LockKind, Vec<Attempt>)> = BTreeMap::new();
    for (lock, attempts) in locks {
        let Some(kind) = LockKind::of(lock) else { continue };
        groups.entry((kind.name(), kind.group(lock))).or_insert((kind, Vec::new())).1.extend(attempts);
    }
    for (_, attempts) in groups.values_mut() {
        attempts.sort_by_key(|attempt| (attempt.asked, attempt.process, attempt.number));
        attempts.dedup_by_key(|attempt| (attempt.process, attempt.number));
    }
    groups.into_values().collect()
}

fn count_outcomes(attempts: &[Attempt], figures: &mut Figures) {
    for attempt in attempts {
        let Some((at, outcome)) = attempt.outcome else { continue };
        match outcome {
            Outcome::Acquired(_) => {
                figures.acquired += 1;
                figures.adopted += u64::from(attempt.adopts);
                figures.longest_wait = figures.longest_wait.max(at.saturating_sub(attempt.asked));
            }
            Outcome::Refused => figures.refused += 1,
            Outcome::Cancelled => figures.cancelled += 1,
            Outcome::Failed => figures.failed += 1,
        }
        figures.extended += attempt.extended;
        figures.unanswered_extensions += attempt.unanswered_extensions;
        figures.gone += u64::from(attempt.is_gone());
    }
}

/// How long a process was stopped or short of processor time within a span.
fn stopped_time(history: &History, process: u32, within: Span) -> u64 {
    time_within(&history.stops, process, within) + time_within(&history.starved, process, within)
}

/// How much of a span those of a process take.
fn time_within(spans: &[(u32, Span)], process: u32, within: Span) -> u64 {
    spans.iter().filter(|(of, _)| *of == process).map(|(_, span)| span.overlap(within)).sum()
}

/// The fault at this time, or the last one before it.
fn fault_at(history: &History, at: u64, recovery_time: u64) -> String {
    let before = history.outages.iter().rfind(|outage| outage.span.from <= at);
    before.map_or_else(
        || "no fault".to_owned(),
        |Outage { fault, span, .. }| {
            if at <= span.to.saturating_add(recovery_time) { fault.clone() } else { format!("long after {fault}") }
        },
    )
}

/// The spans in which clients had recovered from all of these outages.
fn spans_between<'a>(outages: impl IntoIterator<Item = &'a Outage>, recovery_time: u64) -> Vec<Span> {
    let mut from = 0;
    let mut healthy = Vec::new();
    for Outage { span: outage, .. } in outages {
        healthy.push(Span { from, to: outage.from });
        from = outage.to.saturating_add(recovery_time);
    }
    healthy.push(Span { from, to: u64::MAX });
    healthy
}
