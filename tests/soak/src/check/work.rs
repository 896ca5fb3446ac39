//! The run did what the other rules judge. Without this rule, hosts that do nothing would break no promise.

use bellwether_soak_host::protocol::{Answer, LEASE_MS, Operation};

use super::{group, reads};
use crate::history::{Call, History};
use crate::settings::{LARGEST, PROFILES};

/// How often something happened.
pub(crate) struct Work {
    pub(crate) what: String,
    pub(crate) done: u64,
    least: u64,
}

pub(crate) fn check(history: &History) -> Vec<String> {
    let lacking = count(history).into_iter().filter(|work| work.done < work.least);
    lacking.map(|Work { what, done, least }| format!("only {done} {what}, and {least} are needed")).collect()
}

pub(crate) fn count(history: &History) -> Vec<Work> {
    // An idle machine does several times as much.
    let (often, seldom) = ((history.seconds / 10).max(8), (history.seconds / 100).max(1));
    let mut all = Vec::new();
    let mut add = |what: &str, done: usize, least| all.push(Work { what: what.to_owned(), done: done as u64, least });

    let hand_offs = hand_offs(history);
    let quorum = hand_offs.iter().filter(|(_, from)| matches!(from.operation, Operation::Hold { quorum: true, .. })).count();
    add("hand-offs of plain locks between processes", hand_offs.len() - quorum, often);
    if history.quorum {
        add("hand-offs of quorum locks between processes", quorum, often);
    }
    let is_long = |call: &Call| matches!(call.operation, Operation::Hold { work_ms, .. } | Operation::Fetch { work_ms, .. } if work_ms > LEASE_MS);
    add("waits for a hold that outlasts its lease", hand_offs.iter().filter(|(_, from)| is_long(from)).count(), seldom);

    let shared: Vec<_> =
        reads(history).filter_map(|(read, write)| Some((read, write.filter(|write| write.process != read.process)?))).collect();
    let written = |by: &dyn Fn(&Call) -> bool| shared.iter().filter(|(_, write)| by(write)).count();
    let waits = shared.iter().filter(|(read, write)| write.computed().is_some_and(|began| read.span.from < began));
    add("waits for the computation of another process", waits.count(), 3 * often);
    add("waits for a computation that outlasts its lease", written(&is_long), seldom);
    add(
        "shared values of the largest size",
        written(&|call| matches!(call.operation, Operation::Fetch { size: LARGEST, .. })),
        seldom,
    );
    add("shared values with tags", written(&|call| call.tag().is_some()), often);
    add(
        "shared values of the near cache",
        written(&|call| call.entry().is_some_and(|(_, entry)| entry.cache == PROFILES)),
        often,
    );
    add("samples with connections for near copies", history.store.iter().filter(|usage| usage.tracking > 0).count(), seldom);
    add("tenants added, used and removed", history.removed_tenants, often);
    add("changes of the policy and the builds of a tenant", history.changed_tenants, often);
    // These also show that the hosts' counters arrive, without which no fallback would be seen.
    add("stale values served", counted(history, "outcome=\"stale\""), seldom);
    add("invalidations of tags", counted(history, "bellwether_cache_tag_invalidations_total"), seldom);

    if history.has_other_release() {
        let is_other = |call: &Call| history.hosts.get(&call.process).is_some_and(|host| host.other_release);
        for (what, pairs) in [("hand-offs", &hand_offs), ("values", &shared)] {
            for (direction, sides) in [("to", (true, false)), ("from", (false, true))] {
                let crossed = pairs.iter().filter(|(to, from)| (is_other(to), is_other(from)) == sides);
                add(&format!("{what} {direction} the other release"), crossed.count(), often / 2);
            }
        }
    }
    all
}

/// Each call that waited while another process held the lock and got it next, with the call that held it.
fn hand_offs(history: &History) -> Vec<(&Call, &Call)> {
    let held_until = |call: &Call| if let Answer::Held { checked, .. } = call.answer { Some(checked) } else { None };
    let mut all = Vec::new();
    for mut calls in group(&history.calls, Call::lock).into_values() {
        calls.sort_unstable_by_key(|call| held_until(call));
        let pairs = calls.iter().copied().skip(1).zip(calls.iter().copied());
        all.extend(
            pairs.filter(|(to, from)| to.process != from.process && held_until(from).is_some_and(|end| to.span.from < end)),
        );
    }
    all
}

/// The sum of the counters that have this in their name or labels.
fn counted(history: &History, part: &str) -> usize {
    let counters = history.own_hosts().flat_map(|(_, host)| &host.counters).filter(|(name, _)| name.contains(part));
    counters.map(|(_, count)| *count).sum::<u64>().try_into().unwrap_or(usize::MAX)
}
