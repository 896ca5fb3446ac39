//! Waiters are woken up, and do not depend on polling.

use super::free_time::held_on_server;
use super::{Attempt, Figures, Rules, stopped_time};
use crate::history::{History, Span};
use crate::lock_kind::LockKind;

/// The median of fewer hand-offs says little.
const MIN_HAND_OFFS: usize = 8;

/// An attempt that began this long before a release was surely waiting when the release began.
const MIN_WAIT: u64 = 50_000_000;

/// A hand-off may take as long as this many answered releases, so that the limit fits busy machines too. It takes three
/// steps: the release, the notification, and the request that turns the grant into a full lease. Each of them also
/// wakes up another process.
const RELEASES_PER_HAND_OFF: u64 = 8;

/// The same for a quorum lock, whose hand-off takes three more steps: the replicas receive the lock, the waiter asks the
/// primary and the replicas, and it asks a late replica again. A release waits for no replica.
const RELEASES_PER_QUORUM_HAND_OFF: u64 = 2 * RELEASES_PER_HAND_OFF;

/// Half of the waiters have a released lock long before they would have polled again. Only half, because a busy machine
/// delays some of them. Only locks whose waiters poll rarely are judged, because polling looks like a wake-up
/// otherwise.
pub(super) fn check<'a>(
    kind: LockKind,
    locks: impl Iterator<Item = &'a [Attempt<'a>]>,
    history: &History,
    healthy: &[Span],
    rules: &Rules,
    figures: &mut Figures,
    violations: &mut Vec<String>,
) {
    // A waiter for several names may wait for another one of them, and a reader for a waiting writer.
    if matches!(kind, LockKind::Rw | LockKind::Several) {
        return;
    }
    let (mut times, mut releases) = (Vec::new(), Vec::new());
    for attempts in locks {
        releases.extend(attempts.iter().filter_map(release_duration));
        if attempts.first().is_some_and(|attempt| (rules.polls_rarely)(attempt.lock)) {
            hand_offs(attempts, history, healthy, &mut times);
        }
    }
    let Some(median) = median_of(&mut times) else { return };
    figures.median_hand_off = median;
    let allowed_releases = if kind == LockKind::Quorum { RELEASES_PER_QUORUM_HAND_OFF } else { RELEASES_PER_HAND_OFF };
    let limit = rules.max_median_hand_off.max(allowed_releases * median_of(&mut releases).unwrap_or(0));
    if times.len() >= MIN_HAND_OFFS && median > limit {
        let (ms, count) = (median / 1_000_000, times.len());
        violations.push(format!("{}: half of {count} hand-offs took {ms} ms or more", kind.name()));
    }
}

fn median_of(times: &mut [u64]) -> Option<u64> {
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}

/// How long a release took, if it was answered.
fn release_duration(attempt: &Attempt) -> Option<u64> {
    let (at, ok) = attempt.release_answered?;
    ok.and(attempt.release_began).map(|from| at.saturating_sub(from))
}

/// Collects the times from the start of a release until a waiter has the lock.
fn hand_offs(attempts: &[Attempt], history: &History, healthy: &[Span], times: &mut Vec<u64>) {
    // When each hold ended on the server, and when its release began if a release ended it.
    let began = |attempt: &Attempt| attempt.release_began.filter(|_| matches!(attempt.release_answered, Some((_, Some(true)))));
    let mut ends: Vec<_> =
        attempts.iter().filter_map(|attempt| Some((server_release_time(attempt, history, healthy)?, began(attempt)))).collect();
    ends.sort_unstable();
    // Waiters that do not renew their lease poll often.
    for attempt in attempts.iter().filter(|attempt| attempt.renews && !attempt.adopts) {
        let Some((to, _)) = attempt.acquired() else { continue };
        let before = ends.partition_point(|(end, _)| *end < to);
        let Some((_, Some(from))) = before.checked_sub(1).and_then(|last| ends.get(last)).copied() else { continue };
        let span = Span { from, to };
        let waited = attempt.asked.saturating_add(MIN_WAIT) < from;
        if waited && healthy.iter().any(|healthy| healthy.covers(span)) && stopped_time(history, attempt.process, span) == 0 {
            times.push(to - from);
        }
    }
}

/// When the store released the lock. For a release, that is when it began, because the next attempt may acquire the
/// lock before the release is answered.
fn server_release_time(attempt: &Attempt, history: &History, healthy: &[Span]) -> Option<u64> {
    let held = held_on_server(attempt, history, healthy)?;
    Some(attempt.release_began.filter(|_| attempt.release_answered.is_some_and(|(at, _)| at == held.to)).unwrap_or(held.to))
}
