//! Renews leases while their guards live, and confirms locks that were granted by a handoff, many in one request.
//!
//! One task serves all locks of a store, on the runtime that the store chooses. It starts with the first guard that needs it, and
//! ends soon after the last one. If its runtime ends before, it continues on that of another guard. A request that hangs delays
//! only the guards in it: those on other servers, and those that become due meanwhile, get a request of their own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{join, join_all};
use futures_util::stream::FuturesUnordered;
use tokio::runtime::{Handle, Id};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tracing::Instrument;

use super::Lease;
use super::held::HeldState;
use crate::clock::Millis;
use crate::error::{Error, LossReason, NotHeld, Unavailable, UnavailableReason};
use crate::lock::quorum::RenewalWaiter;
use crate::lock::{Shared, metrics};
use crate::spans::{self, step_span};
use crate::store::{LeaseStatus, Route, Store, renewal_thread};
use crate::util::lock;
use crate::util::migrating_task::{self, MigratingTask};
use crate::util::schedule::{Schedule, ScheduleEntry};

/// The guards to renew.
#[derive(Debug)]
pub(in crate::lock) struct Watchdog {
    state: Mutex<State>,
    /// Something is due before the time until which the task sleeps.
    rescheduled: Notify,
}

#[derive(Debug)]
struct State {
    schedule: Schedule<Arc<HeldState>>,
    /// Until when the task sleeps; `None` if it does not run.
    task: Option<Instant>,
}

/// The longest delay of a renewal, to send it together with others. It is a sixtieth of the lease if that is less.
const SLACK: Duration = Duration::from_millis(50);

/// How long the task runs on without guards, at most. Starting it for each guard would slow them down.
const IDLE: Duration = Duration::from_secs(10);

impl Watchdog {
    /// Puts a guard on the schedule, in place of `before`.
    pub(super) fn add(&self, held: &Arc<HeldState>, due: Instant, lease: Lease, before: Option<ScheduleEntry>) -> ScheduleEntry {
        let length = lease.length().filter(|_| lease.is_confirmed()).map_or(Duration::ZERO, Millis::duration);
        let (entry, starts) = {
            let mut state = self.state();
            if let Some(before) = before {
                state.schedule.remove(before);
            }
            let entry = state.schedule.add(due, SLACK.min(length / 60), Arc::clone(held));
            let starts = state.task.is_none();
            let sleeps = state.task.get_or_insert(entry.due());
            if entry.due() < *sleeps {
                *sleeps = entry.due();
                self.rescheduled.notify_one();
            }
            (entry, starts)
        };
        if starts {
            migrating_task::start(&RenewalTask(Arc::clone(&held.shared)), held.renewal_runtime());
        }
        entry
    }

    pub(super) fn remove(&self, entry: ScheduleEntry) {
        self.state().schedule.remove(entry);
    }

    /// What is due, or until when to sleep; `None` ends the task.
    fn next(&self, now: Instant, busy: bool) -> Option<Result<Vec<Arc<HeldState>>, Instant>> {
        let mut state = self.state();
        match state.schedule.first_due() {
            None if !busy => {
                // A short hold can end before the thread has woken. If the task ended too, each guard would wake the thread again.
                // The task does not wait like this on a holder's runtime, which may stand still while other holders need it.
                let planned = state.task.filter(|until| *until > now && renewal_thread::is_current());
                state.task = planned.map(|until| until.min(now + IDLE));
                state.task.map(Err)
            }
            Some(first) if first <= now => Some(Ok(state.schedule.take_due(now))),
            first => {
                let idle = now + IDLE;
                let until = first.map_or(idle, |first| first.min(idle));
                state.task = Some(until);
                Some(Err(until))
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl Default for Watchdog {
    fn default() -> Self {
        let state = State { schedule: Schedule::new(Instant::now()), task: None };
        Self { state: Mutex::new(state), rescheduled: Notify::new() }
    }
}

/// The task, as it can move to another runtime.
#[derive(Clone)]
struct RenewalTask(Arc<Shared>);

impl MigratingTask for RenewalTask {
    async fn run(self) {
        let shared = self.0;
        let mut renewals = FuturesUnordered::new();
        while let Some(next) = shared.watchdog.next(Instant::now(), !renewals.is_empty()) {
            match next {
                Ok(due) => renewals.extend(by_server(shared.queues.store(), due).map(|due| renew(&shared, due))),
                Err(until) => tokio::select! {
                    () = shared.watchdog.rescheduled.notified() => {}
                    Some(()) = renewals.next() => {}
                    () = sleep_until(until) => {}
                },
            }
        }
    }

    fn another(&self, ended: &[Id]) -> Option<Handle> {
        let mut state = self.0.watchdog.state();
        let another = state.schedule.items().map(|held| held.renewal_runtime()).find(|runtime| !ended.contains(&runtime.id()));
        if another.is_none() {
            // The remaining guards lose their locks when the leases end.
            state.task = None;
        }
        another
    }
}

fn by_server(store: &dyn Store, guards: Vec<Arc<HeldState>>) -> impl Iterator<Item = DueRenewals> {
    let mut servers = BTreeMap::<_, Vec<_>>::new();
    for held in guards {
        servers.entry(store.locate(held.lock.key()).server).or_default().push(held);
    }
    servers.into_values().map(|guards| DueRenewals { guards, sent: None })
}

/// Guards that are being renewed. If the task is dropped meanwhile, they return to the schedule.
struct DueRenewals {
    guards: Vec<Arc<HeldState>>,
    /// When the request was sent.
    sent: Option<Instant>,
}

impl Drop for DueRenewals {
    fn drop(&mut self) {
        self.guards.iter().for_each(|held| held.record_unanswered_renewal(self.sent));
    }
}

/// Renews what is due, over the store's path for renewals where it has one.
async fn renew(shared: &Shared, mut due: DueRenewals) {
    let store = shared.queues.store();
    let guards = due.guards.clone();
    let patience = guards.iter().map(|held| held.patience()).min().unwrap_or_default();
    let paths = join_all(guards.iter().map(|held| held.renewal_store(patience))).await;
    let mut has_path = paths.iter().map(Option::is_some);
    let with_path = DueRenewals { guards: due.guards.extract_if(.., |_| has_path.next() == Some(true)).collect(), sent: None };
    let path = paths.into_iter().flatten().next().unwrap_or(store);
    join(renew_at(path, with_path), renew_at(store, due)).await;
}

/// Renews leases in one request, and puts them back on the schedule.
async fn renew_at(store: &dyn Store, mut due: DueRenewals) {
    let sent = Instant::now();
    let mut renewals = Vec::with_capacity(due.guards.len());
    due.guards.retain(|held| {
        let _measured = held.owner.measure();
        let renewal = held.due_renewal(sent);
        let is_due = renewal.is_some();
        renewals.extend(renewal);
        is_due
    });
    if renewals.is_empty() {
        return;
    }
    due.sent = Some(sent);
    let routes: Vec<_> = due.guards.iter().map(|held| held.route(store)).collect();
    let span = step_span!(DEBUG, "renew", guards = renewals.len());
    let answers = store.renew(&renewals).instrument(span.clone()).await;
    if let Some(failed) = answers.iter().find(|answer| answer.is_err()) {
        spans::record(&span, failed);
    }
    drop(span);
    // A store that returns fewer answers than there were requests has not answered the rest.
    let missing = || {
        let why = UnavailableReason::Failed("no answer to a renewal".to_owned());
        Err(Error::from(Unavailable { store: store.address().to_owned(), why }))
    };
    let answered = due.guards.iter().zip(routes).zip(answers.into_iter().chain(std::iter::repeat_with(missing)));
    // Concurrently, as some may have to ask replicas that are slow to answer.
    join_all(answered.map(|((held, route), answer)| record_answer(store, held, answer, sent, route))).await;
    due.guards.clear();
}

async fn record_answer(
    store: &dyn Store,
    held: &Arc<HeldState>,
    answer: Result<LeaseStatus, Error>,
    sent: Instant,
    route: Option<Route>,
) {
    let confirmed = match answer {
        Ok(status) => held.confirm_with_replicas(store, status, sent, route, RenewalWaiter::Watchdog).await,
        Err(error) => Err(error),
    };
    let _measured = held.owner.measure();
    match confirmed {
        // A release takes another connection, and can overtake the renewal.
        Ok(LeaseStatus::No) | Err(_)
            if matches!(held.lease(), Err(Error::NotHeld(NotHeld { why: LossReason::Released, .. }))) => {}
        Ok(status) => {
            metrics::renewed(Some(status != LeaseStatus::No));
            // The guard reports a loss itself.
            let _ = held.record_renewal(status, sent);
        }
        Err(error) => {
            metrics::renewed(None);
            held.renewal_failed(&error, sent);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::MemoryStore;

    #[tokio::test(flavor = "multi_thread")]
    async fn task_that_wakes_after_the_release_waits_only_on_the_renewal_thread() {
        let (watchdog, now) = (Watchdog::default(), Instant::now());
        let released = |due| watchdog.state().task = Some(now + due);
        let sleeps_until = |at| watchdog.next(now + at, false).and_then(Result::err).map(|until| until - now);
        released(IDLE);
        assert_eq!(sleeps_until(Duration::ZERO), None);

        let renewals = MemoryStore::new().renewal_runtime(&Handle::current());
        let _there = renewals.enter();
        for (due, end) in [(IDLE / 3, IDLE / 3), (IDLE * 3, IDLE)] {
            released(due);
            assert_eq!([Duration::ZERO, end / 2, end].map(sleeps_until), [Some(end), Some(end), None]);
            assert_eq!(watchdog.state().task, None);
        }
    }
}
