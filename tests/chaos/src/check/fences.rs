//! Fences rise, a guard has the fence that the store lists, and the register accepts no old fence.

use std::collections::HashMap;

use super::{Attempt, Verdict};
use crate::history::{LockMode, Write};
use crate::lock_kind::LockKind;

/// An attempt that begins after another has acquired the lock always gets a larger fence. Where two attempts cannot
/// hold a lock at once, fences also rise in the order of acquisition: the fence of a reader lies between those of the
/// writers before and after it.
pub(super) fn check(attempts: &[Attempt], excludes: bool, violations: &mut Vec<String>) {
    let mut acquired: Vec<_> = attempts.iter().filter_map(|attempt| Some((attempt.acquired()?, attempt))).collect();
    acquired.sort_unstable_by_key(|((at, _), _)| *at);

    let mut earlier = acquired.iter().peekable();
    let mut newest: Option<(u64, &Attempt)> = None;
    // Attempts are sorted by the time at which they began.
    for attempt in attempts {
        let Some((_, fence)) = attempt.acquired() else { continue };
        if let Some(fences) = attempt.listed_instead {
            violations.push(format!("{attempt}: believed in its lock while the store listed the fences {fences:?}"));
        }
        while let Some(((_, seen), other)) = earlier.next_if(|((at, _), _)| *at < attempt.asked) {
            if newest.is_none_or(|(newest, _)| newest < *seen) {
                newest = Some((*seen, other));
            }
        }
        if let Some((before, other)) = newest
            && fence <= before
        {
            violations
                .push(format!("{attempt}: has no larger fence than {other}, which acquired the lock before this attempt began"));
        }
    }

    let (mut newest, mut newest_exclusive): (Newest, Newest) = (None, None);
    for ((_, fence), attempt) in acquired {
        if !excludes || attempt.hold().is_none() {
            continue;
        }
        let before = match attempt.mode {
            LockMode::Exclusive => newest,
            LockMode::Read => newest_exclusive,
            LockMode::Permit(_) => None,
        };
        if let Some((before, other)) = before
            && fence <= before
        {
            violations.push(format!("{attempt}: has no larger fence than {other}, which had the lock before it"));
        }
        let newer = |than: Newest| than.is_none_or(|(newest, _)| newest < fence);
        if newer(newest) {
            newest = Some((fence, attempt));
        }
        if attempt.mode == LockMode::Exclusive && newer(newest_exclusive) {
            newest_exclusive = Some((fence, attempt));
        }
    }
}

type Newest<'a> = Option<(u64, &'a Attempt<'a>)>;

/// Checks the fences of the writes that the register accepted.
pub(super) fn check_register(writes: &[Write], verdict: &mut Verdict) {
    let mut newest: HashMap<&str, &Write> = HashMap::new();
    for write in writes {
        if let Some(kind) = LockKind::of(&write.lock) {
            let figures = verdict.kinds.entry(kind.name()).or_default();
            *(if write.accepted { &mut figures.accepted } else { &mut figures.rejected }) += 1;
        }
        if !write.accepted {
            continue;
        }
        if let Some(before) = newest.insert(&write.lock, write) {
            let same = (before.process, before.attempt) == (write.process, write.attempt);
            if write.fence < before.fence || write.fence == before.fence && !same {
                verdict.violations.push(format!("the register accepted {write:?} after {before:?}"));
            }
        }
    }
}
