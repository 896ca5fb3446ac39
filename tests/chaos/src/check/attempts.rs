//! Combines the events of each attempt.

use std::collections::HashMap;
use std::fmt;

use crate::history::{EventKind, History, LockMode, Span};

/// An attempt to acquire a lock, and its outcome.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub(super) lock: &'a str,
    pub(super) process: u32,
    pub(super) number: u64,
    pub(super) asked: u64,
    /// Time limit, or `None` without one.
    pub(super) wait: Option<u64>,
    /// How long the store keeps the lock without a renewal.
    pub(super) lease: u64,
    /// Whether the lease is renewed in the background.
    pub(super) renews: bool,
    pub(super) mode: LockMode,
    /// Whether it adopts a lock that was handed over.
    pub(super) adopts: bool,
    /// When and how the attempt ended. `None` if its process was killed first.
    pub(super) outcome: Option<(u64, Outcome)>,
    /// How many extensions of the lease succeeded.
    pub(super) extended: u64,
    /// How many extensions got no answer.
    pub(super) unanswered_extensions: u64,
    /// The last time at which the guard said that the lock was held.
    pub(super) last_held: Option<u64>,
    /// The fences of a list of holders that lacked the guard's.
    pub(super) listed_instead: Option<&'a [u64]>,
    /// When the guard reported the loss, and whether that was before the lease ended.
    pub(super) lost: Option<(u64, bool)>,
    /// When the holder began to give up the lock: by a release, by a hand-over, or by dropping the guard.
    pub(super) release_began: Option<u64>,
    /// Whether the lock was handed over for adoption.
    pub(super) handed_over: bool,
    /// When its process died, if it was killed or crashed.
    pub(super) died: Option<u64>,
    /// When the release ended, and whether it succeeded, if that is known.
    pub(super) release_answered: Option<(u64, Option<bool>)>,
    /// Text of an error that no fault can cause.
    pub(super) unexpected_error: Option<&'a str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// With this fence.
    Acquired(u64),
    /// The time limit passed.
    Refused,
    /// The client stopped waiting.
    Cancelled,
    /// With an error.
    Failed,
}

impl Attempt<'_> {
    /// The span in which the attempt surely held the lock.
    pub(super) fn hold(&self) -> Option<Span> {
        let (from, _) = self.acquired()?;
        let to = self.last_held?;
        Some(Span { from, to: self.release_began.map_or(to, |end| to.min(end)) }).filter(|span| span.from <= span.to)
    }

    /// When the attempt acquired the lock, and with which fence.
    pub(super) fn acquired(&self) -> Option<(u64, u64)> {
        match self.outcome {
            Some((at, Outcome::Acquired(fence))) => Some((at, fence)),
            _ => None,
        }
    }

    /// Whether the store lost the lock before the lease ended.
    pub(super) fn is_gone(&self) -> bool {
        matches!(self.lost, Some((_, true)))
    }

    /// The time of the last event that concerns the hold.
    pub(super) fn last_seen(&self) -> Option<u64> {
        let (acquired, _) = self.acquired()?;
        let release_answered = self.release_answered.map(|(at, _)| at);
        [Some(acquired), self.last_held, self.release_began, release_answered].into_iter().flatten().max()
    }
}

impl fmt::Display for Attempt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, process {}, attempt {}", self.lock, self.process, self.number)?;
        self.acquired().map_or(Ok(()), |(at, fence)| write!(f, " (acquired at {at}, fence {fence})"))
    }
}

/// When killed and crashed processes died: the time of their last event.
fn deaths(history: &History) -> HashMap<u32, u64> {
    let mut deaths: HashMap<_, _> = history.killed.iter().chain(&history.crashed).map(|process| (*process, 0)).collect();
    for event in &history.events {
        if let Some(death) = deaths.get_mut(&event.process) {
            *death = event.at.max(*death);
        }
    }
    deaths
}

/// The attempts of a history, sorted by the time at which they began.
pub(super) fn attempts(history: &History) -> Vec<Attempt<'_>> {
    let mut attempts: HashMap<(u32, u64, &str), Attempt<'_>> = HashMap::new();
    let deaths = deaths(history);
    for event in &history.events {
        let key = (event.process, event.attempt, event.lock.as_str());
        if let EventKind::Asked { wait, lease, renews, mode, adopts } = event.kind {
            let attempt = Attempt {
                lock: event.lock.as_str(),
                process: event.process,
                number: event.attempt,
                asked: event.at,
                wait: wait.map(|wait| wait.saturating_mul(1_000_000)),
                lease: lease.saturating_mul(1_000_000),
                renews,
                mode,
                adopts,
                outcome: None,
                extended: 0,
                unanswered_extensions: 0,
                last_held: None,
                listed_instead: None,
                lost: None,
                release_began: None,
                handed_over: false,
                died: deaths.get(&event.process).copied(),
                release_answered: None,
                unexpected_error: None,
            };
            attempts.insert(key, attempt);
            continue;
        }
        // A process records `Asked` before all other events of an attempt.
        let Some(attempt) = attempts.get_mut(&key) else { continue };
        match &event.kind {
            EventKind::Asked { .. } => {}
            EventKind::Acquired { fence } => attempt.outcome = Some((event.at, Outcome::Acquired(*fence))),
            EventKind::Refused => attempt.outcome = Some((event.at, Outcome::Refused)),
            EventKind::Cancelled => attempt.outcome = Some((event.at, Outcome::Cancelled)),
            EventKind::Failed { transient, error } => {
                attempt.outcome = Some((event.at, Outcome::Failed));
                attempt.unexpected_error = (!transient).then_some(error.as_str());
            }
            EventKind::Extended { ok, unexpected_error } => {
                attempt.extended += u64::from(*ok == Some(true));
                attempt.unanswered_extensions += u64::from(ok.is_none());
                attempt.unexpected_error = attempt.unexpected_error.or(unexpected_error.as_deref());
            }
            EventKind::Held => attempt.last_held = attempt.last_held.max(Some(event.at)),
            EventKind::Listed { fences } => {
                if attempt.acquired().is_some_and(|(_, fence)| !fences.contains(&fence)) {
                    attempt.listed_instead = Some(fences);
                }
            }
            EventKind::Lost { gone } => attempt.lost = Some((event.at, *gone)),
            EventKind::Releasing | EventKind::GuardDropped => attempt.release_began = Some(event.at),
            EventKind::HandedOver => (attempt.release_began, attempt.handed_over) = (Some(event.at), true),
            EventKind::Released { ok } => attempt.release_answered = Some((event.at, *ok)),
        }
    }
    let mut attempts: Vec<_> = attempts.into_values().collect();
    attempts.sort_unstable_by_key(|attempt| (attempt.asked, attempt.process, attempt.number));
    attempts
}
