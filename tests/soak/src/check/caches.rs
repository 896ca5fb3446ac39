//! Readers get the current value of their own entry, and one caller computes it.

use std::collections::BTreeMap;

use bellwether_soak_host::protocol::{Answer, Entry, Operation};

use super::{group, reads};
use crate::history::{Call, History, MILLISECOND};
use crate::settings::{EXPIRE_MS, HERD_MS, PAGES, PROFILES};

/// After this time, most changes have reached the near copies of the other host, even on a busy machine.
pub(crate) const NOTIFIED_MS: u64 = 300;

/// Fewer reads of changed near copies say nothing about most of them.
const MIN_NEAR_READS: usize = 6;

/// Entries expire by the server's clock, which hosts know only as exactly as a round trip allows.
const CLOCK_ERROR: u64 = 1_000 * MILLISECOND;

/// For this long, a value surely has not expired.
const FRESH: u64 = EXPIRE_MS * MILLISECOND - CLOCK_ERROR;

pub(super) fn check(history: &History) -> Vec<String> {
    let changes = Changes::new(history);
    let mut violations: Vec<_> = reads(history).filter_map(|(read, write)| wrong_value(read, write, &changes)).collect();
    violations.extend(history.calls.iter().filter_map(|read| missing_value(read, &changes)));
    violations.extend(repeated_computations(history, &changes));
    violations.extend(unnotified_copies(history, &changes));
    violations
}

/// The acknowledged sets, deletes and invalidations.
struct Changes<'a> {
    by_entry: BTreeMap<(usize, &'a Entry), Vec<&'a Call>>,
    by_tag: BTreeMap<(usize, &'a str, &'a str), Vec<&'a Call>>,
}

impl<'a> Changes<'a> {
    fn new(history: &'a History) -> Self {
        let changes = history.calls.iter().filter(|call| call.answer == Answer::Done);
        Self { by_entry: group(changes.clone(), Call::entry), by_tag: group(changes, Call::tag) }
    }

    /// Those of the entry or the tag of a call.
    fn of(&self, call: &'a Call) -> impl Iterator<Item = &'a Call> {
        let of_entry = call.entry().and_then(|entry| self.by_entry.get(&entry));
        of_entry.into_iter().chain(call.tag().and_then(|tag| self.by_tag.get(&tag))).flatten().copied()
    }
}

fn wrong_value(read: &Call, write: Option<&Call>, changes: &Changes) -> Option<String> {
    let Some(write) = write else { return Some(format!("{read} got a value that nobody wrote")) };
    if write.entry() != read.entry() {
        return Some(format!("{read} got the value of another tenant or key, from {write}"));
    }
    let kept_ms = if is_in(read, PAGES) { EXPIRE_MS + HERD_MS } else { EXPIRE_MS };
    if read.span.from > write.span.to + kept_ms * MILLISECOND + CLOCK_ERROR {
        return Some(format!("{read} got the expired value of call {}", write.id));
    }
    // A change during a computation voids its result.
    let written = write.computed().unwrap_or(write.span.to);
    let mut between = changes.of(write).filter(|change| written < change.span.from && change.span.to < read.span.from);
    // A near copy may outlast the change of another process until the server's message arrives.
    let change = between.find(|change| !is_in(read, PROFILES) || change.process == read.process)?;
    Some(format!("{read} got the outdated value of call {} after {change}", write.id))
}

fn missing_value(read: &Call, changes: &Changes) -> Option<String> {
    if read.answer != Answer::Missing {
        return None;
    }
    let (sets, deletes): (Vec<_>, Vec<_>) =
        changes.of(read).partition(|change| matches!(change.operation, Operation::Set { .. }));
    let may_be_deleted =
        |set: &Call| deletes.iter().any(|delete| set.span.from < delete.span.to && delete.span.from < read.span.to);
    let set =
        sets.iter().find(|set| set.span.to < read.span.from && read.span.to < set.span.from + FRESH && !may_be_deleted(set))?;
    Some(format!("{read} found nothing after {set}"))
}

/// An entry is computed again only if its value may have expired, or may have been ended by a change.
fn repeated_computations(history: &History, changes: &Changes) -> Vec<String> {
    let mut violations = Vec::new();
    for calls in group(&history.calls, Call::entry).values() {
        let mut computations: Vec<_> = calls.iter().filter_map(|call| Some((call.computed()?, *call))).collect();
        computations.sort_unstable_by_key(|(began, _)| *began);
        for ((first_began, first), (began, second)) in computations.iter().zip(computations.iter().skip(1)) {
            let Operation::Fetch { work_ms, .. } = first.operation else { continue };
            let expired = *began > first_began + work_ms * MILLISECOND + FRESH;
            // A claim can be as old as its call.
            let claimed = first.span.from.min(second.span.from);
            if !expired && !changes.of(first).any(|change| claimed < change.span.to && change.span.from < *began) {
                violations.push(format!("{second} repeated the computation of call {} in process {}", first.id, first.process));
            }
        }
    }
    violations
}

/// Near copies end by the server's messages, and not only by their age. A busy machine delays some messages, but not half.
fn unnotified_copies(history: &History, changes: &Changes) -> Option<String> {
    let (mut all, mut outdated) = (0, 0);
    for read in history.calls.iter().filter(|call| is_in(call, PROFILES) && matches!(call.operation, Operation::Get { .. })) {
        let last = changes.of(read).filter(|change| change.span.from < read.span.to).max_by_key(|change| change.span.to);
        if let Some(last) = last
            && last.process != read.process
            && last.span.to + NOTIFIED_MS * MILLISECOND <= read.span.from
        {
            all += 1;
            outdated += usize::from(read.writer().is_some_and(|writer| writer != last.id));
        }
    }
    (all >= MIN_NEAR_READS && 2 * outdated > all)
        .then(|| format!("{outdated} of {all} near copies outlasted a change by another process"))
}

fn is_in(call: &Call, cache: &str) -> bool {
    call.entry().is_some_and(|(_, entry)| entry.cache == cache)
}
