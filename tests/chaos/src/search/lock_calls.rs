//! The calls that actors make on locks, and their events in the history.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bellwether::error::{LossReason, NotHeld};
use bellwether::lock::contract::AnyGuard;
use bellwether::lock::{Kind, LockOptions, LockType, Wait};
use bellwether::store::HolderInfo;
use bellwether::{Error, Locks};
use futures_util::FutureExt as _;
use futures_util::future::join_all;

use super::scenarios::{Actor, SHORT_LEASE};
use crate::client::any_lock::{AnyLock, holds};
use crate::history::{Event, EventKind, History, LockMode};
use crate::{LockKind, clock};

/// The longest time for which a grant lasts until it is confirmed.
const GRANT: Duration = Duration::from_secs(3);

/// A lease or a wait that outlasts every run.
const LONG: Duration = Duration::from_mins(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LockCall {
    Try,
    /// Tries many locks at once, so that their requests share a script.
    TryMany,
    Wait,
    /// Waits for long enough to get a place in the queue.
    GiveUp,
    /// Acquires and releases more often than the store remembers.
    Churn,
    Extend,
    Renew,
    /// Asks the store whether the lock is held.
    Ask,
    Release,
    HandOver,
    Adopt,
    Break,
}

/// The lock of a scenario.
#[derive(Debug, Clone, Copy)]
pub(super) struct LockSetup {
    pub(super) kind: LockKind,
    pub(super) lease: Duration,
    pub(super) renews: bool,
    pub(super) full_lease: bool,
    /// Whether guards are asked after each step. That makes them notice the end of their lease, which can hide a fault.
    pub(super) is_watched: bool,
}

impl Default for LockSetup {
    fn default() -> Self {
        Self { kind: LockKind::Simple, lease: LONG, renews: true, full_lease: true, is_watched: true }
    }
}

/// The guards of one run, and what has happened to them.
pub(super) struct LockUsers {
    setup: LockSetup,
    /// Reads the store without the proxy.
    observer: Locks,
    /// Whether the store can list the holders.
    is_listed: bool,
    attempts: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    events: Vec<Event>,
    holds: Vec<Arc<(Attempt, AnyGuard)>>,
    /// The token of a lock that waits for its adoption.
    handed_over: Option<String>,
    /// The fences of holders that were to be broken. Their guards promise nothing any longer.
    broken: Vec<u64>,
}

struct Attempt {
    actor: Actor,
    number: u64,
    names: Vec<String>,
    lock: AnyLock,
    mode: LockMode,
}

impl LockUsers {
    pub(super) fn new(setup: LockSetup, observer: Locks, is_listed: bool) -> Self {
        Self { setup, observer, is_listed, attempts: AtomicU64::new(0), state: Mutex::default() }
    }

    pub(super) async fn call(&self, actor: Actor, locks: &Locks, call: LockCall) {
        let acquire = |index, wait| self.acquire(self.begin(actor, locks, index), wait);
        match call {
            LockCall::Try => acquire(0, Wait::None).await,
            LockCall::TryMany => _ = join_all((0..7).rev().map(|index| acquire(index, Wait::None))).await,
            LockCall::Wait => acquire(0, Wait::UpTo(LONG)).await,
            LockCall::GiveUp => acquire(0, Wait::UpTo(Duration::from_millis(80))).await,
            LockCall::Churn => {
                for _ in 0..9 {
                    acquire(0, Wait::None).await;
                    self.use_guards(actor, LockCall::Release).await;
                }
            }
            LockCall::Adopt => _ = self.adopt(self.begin(actor, locks, 0)).await,
            LockCall::Break => _ = self.break_lock(locks).await,
            _ => self.use_guards(actor, call).await,
        }
    }

    fn name(&self, index: usize) -> String {
        format!("{}-{index}", self.setup.kind.name())
    }

    fn begin(&self, actor: Actor, locks: &Locks, index: usize) -> Attempt {
        let LockSetup { kind, lease, renews, full_lease, .. } = self.setup;
        let options = LockOptions {
            lease: Some(lease),
            renew: renews,
            fair: kind == LockKind::Fair,
            kind: if kind == LockKind::Quorum { Kind::Quorum } else { Kind::Simple },
            retry: Duration::from_millis(100),
        };
        let names: Vec<_> = (index..=index + usize::from(kind == LockKind::Several)).map(|index| self.name(index)).collect();
        let (lock, mode) = match AnyLock::new(kind, &locks.with_full_lease(full_lease), &names, options) {
            // With one permit, two clients are enough to exceed the permits.
            AnyLock::Semaphore(_) => {
                (AnyLock::Semaphore(locks.permit(&self.name(index), 1).options(options)), LockMode::Permit(1))
            }
            lock @ AnyLock::Rw { .. } if actor.client == 1 => (lock, LockMode::Read),
            lock => (lock, LockMode::Exclusive),
        };
        let attempt = Attempt { actor, number: self.attempts.fetch_add(1, Ordering::Relaxed), names, lock, mode };
        let lease = u64::try_from(lease.as_millis()).unwrap_or(u64::MAX);
        self.record(&attempt, clock::now(), &EventKind::Asked { wait: None, lease, renews, mode, adopts: false });
        attempt
    }

    async fn acquire(&self, attempt: Attempt, wait: Wait) {
        let outcome = attempt.lock.acquire(attempt.mode, wait).await;
        self.conclude(attempt, outcome);
    }

    async fn adopt(&self, attempt: Attempt) -> Option<()> {
        let token = self.state().handed_over.clone()?;
        let outcome = attempt.lock.adopt(&token).await;
        self.state().handed_over.take_if(|_| outcome.is_ok());
        self.conclude(attempt, outcome);
        Some(())
    }

    fn conclude(&self, attempt: Attempt, outcome: Result<Option<AnyGuard>, Error>) {
        let event = match &outcome {
            Ok(Some(guard)) => EventKind::Acquired { fence: guard.fence() },
            Ok(None) => EventKind::Refused,
            Err(error) => EventKind::Failed { transient: error.is_transient(), error: error.to_string() },
        };
        self.record(&attempt, clock::now(), &event);
        if let Ok(Some(guard)) = outcome {
            self.ask_guard(&attempt, &guard);
            self.state().holds.push(Arc::new((attempt, guard)));
        }
    }

    async fn break_lock(&self, locks: &Locks) -> Option<()> {
        let seen = self.observer.inspect(&self.name(0)).await.ok()?.pop()?;
        let holder = seen.holders().first()?;
        self.state().broken.extend(holder.fence);
        locks.break_lock(&seen, holder).await.ok().map(drop)
    }

    async fn use_guards(&self, actor: Actor, call: LockCall) {
        let holds: Vec<_> = self.state().holds.iter().filter(|hold| hold.0.actor == actor).cloned().collect();
        if matches!(call, LockCall::Release | LockCall::HandOver) {
            self.state().holds.retain(|hold| hold.0.actor != actor);
        }
        join_all(holds.iter().map(|hold| self.use_guard(&hold.0, &hold.1, call))).await;
    }

    async fn use_guard(&self, attempt: &Attempt, guard: &AnyGuard, call: LockCall) {
        let began = clock::now();
        match call {
            LockCall::Extend => _ = guard.extend(LONG).await,
            LockCall::Renew => _ = guard.renew().await,
            LockCall::HandOver => {
                let token = attempt.lock.hand_over(guard).await;
                self.state().handed_over = token.ok().flatten();
            }
            LockCall::Release => match guard.release().await {
                // A release that succeeds says that the lock was held until then.
                Ok(()) => self.record_of(attempt, guard, began, &EventKind::Held),
                Err(Error::NotHeld(NotHeld { why, .. })) => {
                    self.record_of(attempt, guard, clock::now(), &EventKind::Lost { gone: why == LossReason::Gone });
                }
                Err(_) => {}
            },
            // The store's word counts for a broken holder too.
            _ if holds(guard).await == Ok(true) => self.record(attempt, began, &EventKind::Held),
            _ => {}
        }
        self.ask_guard(attempt, guard);
    }

    /// Records what a guard believes. Returns whether it holds its lock.
    fn ask_guard(&self, attempt: &Attempt, guard: &AnyGuard) -> bool {
        let (at, loss) = (clock::now(), guard.lost().now_or_never());
        match loss {
            None => self.record_of(attempt, guard, at, &EventKind::Held),
            Some(LossReason::Released | LossReason::HandedOver) => {}
            Some(why) => self.record_of(attempt, guard, at, &EventKind::Lost { gone: why == LossReason::Gone }),
        }
        loss.is_none()
    }

    /// Records what each guard believes, and what the store lists meanwhile.
    pub(super) async fn observe(&self) {
        let holds = self.state().holds.clone();
        for (attempt, guard) in holds.iter().filter(|_| self.setup.is_watched).map(|hold| &**hold) {
            for name in &attempt.names {
                let holders = self.holders(name).await;
                if let (true, Some(holders)) = (self.ask_guard(attempt, guard), holders) {
                    let fences = holders.iter().filter_map(|holder| holder.fence).collect();
                    self.record_of(attempt, guard, clock::now(), &EventKind::Listed { fences });
                }
            }
        }
    }

    /// `None` if the store does not tell, as in a slot that is half moved.
    async fn holders(&self, name: &str) -> Option<Vec<HolderInfo>> {
        if self.is_listed {
            let seen = self.observer.inspect_type(name, self.lock_type()).await.ok()?;
            return Some(seen.map_or_default(|seen| seen.holders().to_vec()));
        }
        None
    }

    fn lock_type(&self) -> LockType {
        match self.setup.kind {
            LockKind::Rw => LockType::ReadWrite,
            LockKind::Semaphore => LockType::Semaphore,
            _ => LockType::Plain,
        }
    }

    /// How long it takes until the short leases and the grants in the store have ended.
    pub(super) async fn short_time_left(&self) -> Duration {
        let Some(holders) = self.holders(&self.name(0)).await else { return SHORT_LEASE };
        holders.iter().filter_map(|holder| holder.lease_left).filter(|left| *left <= GRANT).max().unwrap_or_default()
    }

    pub(super) fn drop_guards(&self) {
        self.state().holds.clear();
    }

    /// Adds the events to a history, and the locks that are held although no guard is left. A grant ends by itself.
    pub(super) async fn finish(&self, history: &mut History) {
        history.events = std::mem::take(&mut self.state().events);
        if self.state().handed_over.is_some() {
            return;
        }
        for name in history.events.iter().map(|event| &event.lock).collect::<std::collections::BTreeSet<_>>() {
            let is_held = match self.holders(name).await {
                Some(holders) => holders.iter().any(|holder| holder.lease_left.is_none_or(|left| left > GRANT)),
                None => matches!(self.observer.lock(name).acquire_within(2 * GRANT).await, Ok(None)),
            };
            history.still_held.extend(is_held.then(|| name.clone()));
        }
    }

    fn record_of(&self, attempt: &Attempt, guard: &AnyGuard, at: u64, kind: &EventKind) {
        if !self.state().broken.contains(&guard.fence()) {
            self.record(attempt, at, kind);
        }
    }

    fn record(&self, attempt: &Attempt, at: u64, kind: &EventKind) {
        let process = u32::try_from(attempt.actor.client).unwrap_or(u32::MAX);
        let event = |name: &String| Event { at, process, attempt: attempt.number, lock: name.clone(), kind: kind.clone() };
        self.state().events.extend(attempt.names.iter().map(event));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
