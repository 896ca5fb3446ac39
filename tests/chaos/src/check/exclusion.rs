//! No two attempts hold a lock at once unless their modes allow it, and no release deletes the lock of another holder.

use super::{Attempt, Figures, Rules, fault_at};
use crate::history::{Failover, History, LockMode, Span};

/// Counts overlaps by fault. If the kind excludes overlaps whatever fails, each one is a violation. For other kinds, an
/// overlap is a violation unless an operator promoted a replica after, or shortly before, the first of the two attempts
/// acquired the lock. Beside clients of another release, any failover excuses it.
pub(super) fn check(
    attempts: &[Attempt],
    excludes: bool,
    history: &History,
    rules: &Rules,
    figures: &mut Figures,
    violations: &mut Vec<String>,
) {
    let mut holds: Vec<(Span, &Attempt)> = attempts.iter().filter_map(|attempt| Some((attempt.hold()?, attempt))).collect();
    holds.sort_unstable_by_key(|(span, _)| span.from);
    let mut before: Vec<(Span, &Attempt)> = Vec::new();
    for (span, attempt) in holds {
        before.retain(|(earlier, _)| earlier.to > span.from);
        let mut together = 1;
        for (earlier, other) in &before {
            together += 1;
            if !are_compatible(attempt.mode, other.mode, together) {
                let time = span.overlap(*earlier);
                figures.overlaps += 1;
                figures.longest_overlap = figures.longest_overlap.max(time);
                *figures.overlaps_by_fault.entry(fault_at(history, span.from, rules.recovery_time)).or_default() += 1;
                let both = Span { from: earlier.from.min(span.from), to: span.to.min(earlier.to) };
                let mut failovers = failovers_within(history, attempt.lock, both, rules.recovery_time);
                if excludes || !failovers.any(|failover| failover.by_operator || history.has_released_clients) {
                    violations.push(format!("{attempt}: overlapped for {} µs with {other}", time / 1000));
                }
                break;
            }
        }
        before.push((span, attempt));
    }
    if excludes {
        check_releases(attempts, violations);
    }
}

/// Whether a replica may have replaced the primary of a lock within a span.
pub(super) fn may_have_failed_over(history: &History, lock: &str, within: Span, recovery_time: u64) -> bool {
    failovers_within(history, lock, within, recovery_time).next().is_some()
}

/// The recovery time before the span counts too, because a late answer may still come from the old primary.
fn failovers_within<'a>(
    history: &'a History,
    lock: &'a str,
    within: Span,
    recovery_time: u64,
) -> impl Iterator<Item = &'a Failover> {
    let within = Span { from: within.from.saturating_sub(recovery_time), ..within };
    history.failovers.iter().filter(move |failover| lock.ends_with(&failover.tag) && failover.span.intersection(within).is_some())
}

fn are_compatible(one: LockMode, other: LockMode, count: u32) -> bool {
    match (one, other) {
        (LockMode::Read, LockMode::Read) => true,
        (LockMode::Permit(most), LockMode::Permit(_)) => count <= most,
        _ => false,
    }
}

/// Reports a release that succeeded although another attempt surely held the lock from before the release began until
/// after it ended.
fn check_releases(attempts: &[Attempt], violations: &mut Vec<String>) {
    let mut holds: Vec<(Span, &Attempt)> = attempts.iter().filter_map(|attempt| Some((attempt.hold()?, attempt))).collect();
    holds.sort_unstable_by_key(|(span, _)| span.from);
    let longest = holds.iter().map(|(span, _)| span.to - span.from).max().unwrap_or(0);
    for attempt in attempts {
        let (Some(from), Some((to, Some(true)))) = (attempt.release_began, attempt.release_answered) else { continue };
        let first = holds.partition_point(|(span, _)| span.from + longest < from);
        let around = holds.iter().skip(first).take_while(|(span, _)| span.from < from);
        for (span, other) in around {
            let same = (other.process, other.number) == (attempt.process, attempt.number);
            if !same && span.to > to && !are_compatible(attempt.mode, other.mode, 1) {
                violations.push(format!("{attempt}: its release succeeded while the holder was {other}"));
            }
        }
    }
}
