//! Records how locks reach their waiters, and causes hand-offs of each kind in the calm phase at the end of a run.
//!
//! The library counts notifications and polls, but not by the kind of lock. It counts them on the runtime of the waiter,
//! unless several runtimes share a `Locks`. So each kind has its own thread, runtime and `Locks` in the calm phase. The workers
//! keep sharing one runtime, as the tasks of a service do: the store's time limits and batches depend on that.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bellwether::lock::{Locks, Wait};
use metrics::{Counter, CounterFn, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::any_lock::AnyLock;
use super::event_log::record;
use crate::clock::{millis, now};
use crate::history::{HandOff, Record};
use crate::lock_kind::{LockKind, TAGS};

/// A poll can overtake a notification. So the library counts a poll only if no notification follows within this time.
pub(crate) const POLL_COUNT_DELAY: u64 = millis(1000);

/// How long a lock is held in the calm phase, in milliseconds.
const HOLD_MS: std::ops::Range<u64> = 0..80;

thread_local! {
    /// The only kind of lock that this thread uses, if there is one.
    static KIND: Cell<Option<LockKind>> = const { Cell::new(None) };
}

/// Records each hand-off to a waiter of this process from now on.
pub(super) fn start_recording() -> Result<()> {
    Ok(metrics::set_global_recorder(HandOffRecorder)?)
}

/// Takes turns with the other clients at one lock of each kind, until the tasks are ended.
///
/// These locks have names of their own, but use the connections that have been through the faults. The kinds are
/// spread over the shards. A lock of each kind on each shard would overload a busy machine.
pub(super) fn take_turns(kinds: &[(LockKind, Locks)], mut random: fastrand::Rng) -> Result<JoinSet<()>> {
    let mut tasks = JoinSet::new();
    for (&(kind, ref locks), tag) in kinds.iter().zip(TAGS.iter().cycle()) {
        let names: Vec<_> = kind.locks_with_tag(tag).iter().map(|name| format!("calm-{name}")).collect();
        let lock = AnyLock::new(kind, locks, &names, kind.calm_options());
        tasks.spawn_on(hold_repeatedly(lock, random.fork()), &start_runtime(kind)?);
    }
    Ok(tasks)
}

/// The runtime lasts as long as the process, because it releases the last guard of its kind.
fn start_runtime(kind: LockKind) -> Result<Handle> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    std::thread::spawn(move || {
        KIND.set(Some(kind));
        runtime.block_on(std::future::pending::<()>());
    });
    Ok(handle)
}

async fn hold_repeatedly(lock: AnyLock, mut random: fastrand::Rng) {
    loop {
        // An error that lasts fails the run, because it leaves too few hand-offs.
        let acquired = lock.acquire(lock.mode(&mut random), Wait::Forever).await;
        sleep(Duration::from_millis(random.u64(HOLD_MS))).await;
        if let Ok(Some(guard)) = acquired {
            _ = guard.release().await;
        }
    }
}

/// Turns two counters of the library into records, and ignores all other metrics.
struct HandOffRecorder;

impl Recorder for HandOffRecorder {
    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let has_label = |value| key.labels().any(|label| label.value() == value);
        let notified = match key.name() {
            "bellwether_lock_grants_total" if has_label("queue") => true,
            "bellwether_fallbacks_total" if has_label("lock_poll") => false,
            _ => return Counter::noop(),
        };
        Counter::from_arc(Arc::new(HandOffCounter { notified }))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }

    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
}

struct HandOffCounter {
    notified: bool,
}

impl CounterFn for HandOffCounter {
    fn increment(&self, count: u64) {
        let at = if self.notified { now() } else { now().saturating_sub(POLL_COUNT_DELAY) };
        record((0..count).map(|_| Record::HandOff(HandOff { at, kind: KIND.get(), notified: self.notified })));
    }

    fn absolute(&self, _: u64) {}
}
