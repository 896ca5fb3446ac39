//! When a lock was free for one more holder, as far as the history shows.
//!
//! This says little about waiting readers. One in three attempts on a read-write lock is a writer, so there is hardly
//! ever a span in which no writer holds the lock or waits for it. The writers are judged by their own spans, and the
//! fairness check judges all attempts.

use super::{Attempt, Outcome, stopped_time};
use crate::history::{History, LockMode, Span};

/// When no known attempt kept out a waiter that wants this mode. A span begins when the store released the last such
/// attempt, or must have. It ends when the next one acquired the lock.
pub(super) fn free_spans(attempts: &[Attempt], mode: LockMode, history: &History, healthy: &[Span]) -> Vec<Span> {
    let held = attempts.iter().filter_map(|attempt| held_on_server(attempt, history, healthy));
    match mode {
        LockMode::Exclusive => spans_with_fewer(held, 1),
        LockMode::Permit(most) => spans_with_fewer(held, most),
        // A waiting writer keeps readers out too. The fairness check judges which of them came first.
        LockMode::Read => {
            let writers = || attempts.iter().filter(|attempt| attempt.mode == LockMode::Exclusive);
            spans_with_fewer(
                writers().filter_map(|attempt| held_on_server(attempt, history, healthy)).chain(writers().map(writer_span)),
                1,
            )
        }
    }
}

fn writer_span(attempt: &Attempt) -> Span {
    // A writer that was killed while it waited was gone when its process died or its time limit passed.
    let gone = || attempt.died.or(Some(attempt.asked.saturating_add(attempt.wait?)));
    let to = attempt.outcome.map(|(at, _)| at).or_else(gone).unwrap_or(u64::MAX);
    Span { from: attempt.asked, to: to.max(attempt.asked) }
}

/// When there were fewer than `most` holds at once.
fn spans_with_fewer(holds: impl Iterator<Item = Span>, most: u32) -> Vec<Span> {
    let mut changes: Vec<_> = holds.flat_map(|hold| [(hold.from, true), (hold.to, false)]).collect();
    // If one hold begins when another ends, the new one is counted first, so that no free span appears between them.
    changes.sort_unstable_by_key(|(at, begins)| (*at, !begins));
    let (mut spans, mut count, mut from) = (Vec::new(), 0, 0);
    for (at, begins) in changes {
        if begins {
            count += 1;
            if count == most && from < at {
                spans.push(Span { from, to: at });
            }
        } else {
            if count == most {
                from = at;
            }
            count -= 1;
        }
    }
    spans.push(Span { from, to: u64::MAX });
    spans
}

/// While servers are healthy, a running process releases a lock in the background within this time, after it dropped
/// the guard or stopped waiting.
const BACKGROUND_RELEASE: u64 = 1_000_000_000;

/// When the store may have kept the lock for an attempt.
///
/// The span begins when the attempt held the lock, or may have acquired it without knowing. It ends when the client
/// learned that the store had released the lock, or when the lease must have ended. The lock of a dead process stays
/// until its lease ends, and so does a lock that is released while the store does not answer.
fn held_on_server(attempt: &Attempt, history: &History, healthy: &[Span]) -> Option<Span> {
    let lease = attempt.lease;
    match attempt.outcome {
        Some((from, Outcome::Acquired(_))) => {
            let seen = attempt.last_seen()?;
            let to = match (attempt.release_answered, attempt.release_began) {
                (Some((at, Some(_))), _) => at,
                (None, Some(at)) if !attempt.handed_over && releases_in_background(attempt, at, history, healthy) => at,
                _ => seen.saturating_add(lease),
            };
            Some(Span { from, to })
        }
        Some((_, Outcome::Refused)) => None,
        Some((at, Outcome::Cancelled)) if releases_in_background(attempt, at, history, healthy) => None,
        Some((at, Outcome::Cancelled | Outcome::Failed)) => Some(Span { from: at, to: at.saturating_add(lease) }),
        // Nothing shows when it acquired the lock, if it did.
        None => attempt.died.map(|at| Span { from: at, to: at.saturating_add(lease) }),
    }
}

/// Whether the process runs and the store is healthy for as long as a release in the background takes.
fn releases_in_background(attempt: &Attempt, at: u64, history: &History, healthy: &[Span]) -> bool {
    let release = Span { from: at, to: at.saturating_add(BACKGROUND_RELEASE) };
    attempt.died.is_none_or(|died| release.to < died)
        && healthy.iter().any(|healthy| healthy.covers(release))
        && stopped_time(history, attempt.process, release) == 0
}
