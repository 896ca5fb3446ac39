//! Locks keep the promises that the chaos harness checks.

use bellwether_chaos::history::{self as chaos, Event, EventKind, LockMode};
use bellwether_chaos::{LockKind, check_without_faults};
use bellwether_soak_host::protocol::{Answer, LEASE_MS, Operation};

use crate::history::{Call, History, SECOND};

/// How long a waiter may be without a free lock. Shorter stalls show in the counters of fallbacks.
const PATIENCE: u64 = 60 * SECOND;

pub(super) fn check(history: &History) -> Vec<String> {
    let events = history.calls.iter().flat_map(events).collect();
    check_without_faults(&chaos::History { events, ..chaos::History::default() }, PATIENCE)
}

fn events(call: &Call) -> Vec<Event> {
    let Operation::Hold { name, quorum, release, .. } = &call.operation else { return Vec::new() };
    let Answer::Held { fence, acquired, checked, kept } = call.answer else { return Vec::new() };
    let asked = EventKind::Asked { wait: None, lease: LEASE_MS, renews: true, mode: LockMode::Exclusive, adopts: false };
    let mut events = vec![(call.span.from, asked), (acquired, EventKind::Acquired { fence })];
    match (kept, release) {
        (false, _) => events.push((call.span.to, EventKind::Lost { gone: false })),
        (true, false) => events.extend([(checked, EventKind::Held), (checked, EventKind::GuardDropped)]),
        (true, true) => events.extend([
            (checked, EventKind::Held),
            (checked, EventKind::Releasing),
            (call.span.to, EventKind::Released { ok: Some(true) }),
        ]),
    }
    let kind = if *quorum { LockKind::Quorum } else { LockKind::Simple };
    let lock = format!("{}-tenant-{}:{name}", kind.name(), call.tenant);
    events.into_iter().map(|(at, kind)| Event { at, process: call.process, attempt: call.id, lock: lock.clone(), kind }).collect()
}
