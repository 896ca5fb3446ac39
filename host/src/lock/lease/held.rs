//! The state of one held lock, shared by its guard and the watchdog: until when it is held, when it is renewed, and how it ends.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::Span;

use super::loss::{LossReport, RenewalFailures};
use super::{Lease, LeaseAction};
use crate::clock::{Millis, after};
use crate::error::{Error, Invalid, LossReason, NotHeld, Unavailable, UnavailableReason};
use crate::lock::background::PendingRelease;
use crate::lock::class::EndNotice;
use crate::lock::leftovers::LONG_LEASE;
use crate::lock::owner::Owner;
use crate::lock::quorum::{ConfirmTarget, ConfirmTime, RenewalWaiter, confirm, route};
use crate::lock::wait_queue::TokenInUse;
use crate::lock::{Guard, Lock, Shared, metrics};
use crate::names::LockKeys;
use crate::spans::{self, step_span};
use crate::store::{Demand, LeaseStatus, LockSelection, Renewal, Route, Store, Token};
use crate::telemetry::fallback::Fallback;
use crate::util::{self, schedule::ScheduleEntry};

/// How late the notification of a grant may arrive at most.
const LATE_GRANT: Duration = Duration::from_secs(10);

/// A lock that is or was held.
#[derive(derive_more::Debug)]
#[debug("HeldState(lock: {:?}, fence: {fence:?}, lost: {:?})", lock.name(), { self.state().lost })]
pub(in crate::lock) struct HeldState {
    pub(in crate::lock) shared: Arc<Shared>,
    pub(in crate::lock) lock: LockKeys,
    pub(in crate::lock) owner: Owner,
    pub(in crate::lock) token: Token,
    pub(in crate::lock) fence: u64,
    pub(in crate::lock) runtime: Handle,
    /// Notified when the lock is lost or its end moves.
    pub(in crate::lock) changed: Notify,
    labels: metrics::Labels,
    demand: Option<Demand>,
    acquired_at: Instant,
    renew: bool,
    /// Whether its token has waited in a queue, whose last poll may still be on its way.
    has_queued: bool,
    /// Whether it is among the long holds.
    is_long: AtomicBool,
    /// Whether the supervisor has released it for a call that nobody polled.
    pub(in crate::lock) was_released_for_caller: AtomicBool,
    state: Mutex<State>,
}

struct State {
    lease: Lease,
    lost: Option<LossReason>,
    /// Whether the server had restarted during the hold when the lock was found to be gone.
    has_restarted: bool,
    /// Set while renewals fail: since when, and why.
    renewal_failures: Option<RenewalFailures>,
    /// Set after every second attempt without a quorum: replicas may serve the open connections, and refuse those for renewals.
    tries_shared_path: bool,
    /// The token was released, or given to the background to be released.
    release_started: bool,
    /// Its entry in the watchdog's schedule.
    schedule_entry: Option<ScheduleEntry>,
    /// The classes to notify when the lock is lost.
    end_notices: Vec<EndNotice>,
    /// Set if the token may have a place in the store's queue.
    in_use: Option<TokenInUse>,
    /// The parent of the spans and events of this hold. It ends with the hold: a guest that is used again can keep a released
    /// guard for long, which would keep the trace of its request open.
    span: Span,
}

impl HeldState {
    /// The guard of a lock that was just acquired. The watchdog confirms it if it was granted by a handoff, and renews it if the options say
    /// so.
    pub(in crate::lock) fn guard(
        lock: &Lock,
        token: Token,
        fence: u64,
        lease: Lease,
        runtime: Handle,
        in_use: Option<TokenInUse>,
    ) -> Guard {
        let (now, labels) = (Instant::now(), lock.labels());
        let held = Arc::new(Self {
            shared: Arc::clone(&lock.shared),
            lock: lock.keys.clone(),
            owner: lock.owner.clone(),
            token,
            fence,
            runtime,
            changed: Notify::new(),
            labels,
            demand: lock.options.demand,
            acquired_at: now,
            renew: lock.options.renew,
            has_queued: in_use.is_some(),
            is_long: AtomicBool::new(false),
            was_released_for_caller: AtomicBool::new(false),
            state: Mutex::new(State {
                lease,
                lost: None,
                has_restarted: false,
                renewal_failures: None,
                tries_shared_path: false,
                release_started: false,
                schedule_entry: None,
                end_notices: Vec::new(),
                in_use,
                span: step_span!(
                    DEBUG,
                    "hold",
                    tenant = lock.owner.label(),
                    lock = lock.name(),
                    "type" = labels.lock_type(),
                    access = labels.access(),
                    kind = labels.kind(),
                    fence
                ),
            }),
        });
        let mut state = held.state();
        held.note_long_hold(&state, Duration::ZERO, now);
        held.schedule_renewal(&mut state, now);
        drop(state);
        Guard { held, class: None }
    }

    /// Protects the lock from the deletion of a tenant's data, before this much time is added to it.
    pub(in crate::lock) fn before_extension(self: &Arc<Self>, by: Duration) {
        self.note_long_hold(&self.state(), by, Instant::now());
    }

    fn note_long_hold(self: &Arc<Self>, state: &State, more: Duration, now: Instant) {
        // The store can have a little more time than is known here.
        let is_long = |time: Duration| time.saturating_add(more) > LONG_LEASE / 2;
        let will_be_long = || {
            state.lease.length().is_none_or(|length| is_long(length.duration()))
                || state.lease.ends().is_none_or(|end| is_long(end.saturating_duration_since(now)))
        };
        if will_be_long() && !self.is_long.swap(true, Relaxed) {
            self.shared.long_holds.insert(Arc::downgrade(self));
        }
    }

    /// The lease, if the lock is not known to be lost.
    pub(in crate::lock) fn lease(&self) -> Result<Lease, Error> {
        let state = self.state();
        state.lost.map_or(Ok(state.lease), |why| Err(self.not_held(why)))
    }

    /// The lease at `now`, or why the lock was lost. A lease that has ended marks the lock as lost.
    pub(in crate::lock) fn check_lease(&self, now: Instant) -> Result<Lease, LossReason> {
        let mut state = self.state();
        if state.lost.is_none() && state.lease.is_over(now) {
            self.mark_lost(&mut state, LossReason::Expired);
        }
        state.lost.map_or(Ok(state.lease), Err)
    }

    /// Reports how the lock was lost, if it is known to be lost at `now`.
    pub(in crate::lock) fn loss(&self, now: Instant) -> Option<LossReport> {
        let reason = self.check_lease(now).err()?;
        let state = self.state();
        Some(LossReport::new(reason, state.renewal_failures.as_ref(), state.has_restarted))
    }

    /// The failures of renewals since the last one that succeeded, if there are any.
    pub(in crate::lock) fn renewal_failures(&self) -> Option<RenewalFailures> {
        self.state().renewal_failures.clone()
    }

    /// Waits until the lock is known to be lost.
    pub(in crate::lock) async fn lost(&self) -> LossReason {
        loop {
            // Listens before it checks, so that no change is missed.
            let changed = self.changed.notified();
            match self.check_lease(Instant::now()).map(|lease| lease.ends()) {
                Err(why) => return why,
                Ok(None) => changed.await,
                Ok(Some(end)) => _ = timeout_at(end, changed).await,
            }
        }
    }

    /// Whether it lasts until its holder ends it, as far as is known at `now`.
    #[cfg(feature = "component")]
    pub(in crate::lock) fn is_lasting(&self, now: Instant) -> bool {
        self.check_lease(now).is_ok_and(|lease| self.renew || lease.ends().is_none())
    }

    /// Whether this is a hold of that lock.
    pub(in crate::lock) fn is_of(&self, lock: &Lock) -> bool {
        self.lock == lock.keys && Arc::ptr_eq(&self.shared, &lock.shared)
    }

    /// Records the store's answer to a request that was sent at `sent`.
    pub(in crate::lock) fn record_status(self: &Arc<Self>, status: LeaseStatus, sent: Instant) -> Result<(), Error> {
        self.record(|lease, now| lease.record_status(status, sent, now))
    }

    /// The store for requests about the lease. All of them take the same path, so that they keep their order.
    pub(in crate::lock) async fn lease_store(&self) -> &dyn Store {
        self.renewal_store(self.patience()).await.unwrap_or(self.shared.queues.store())
    }

    /// The store's path for renewals, if it is to be used.
    pub(super) async fn renewal_store(&self, patience: Duration) -> Option<&dyn Store> {
        let path = self.shared.queues.store().renewal_store(self.lock.key(), patience).await?;
        if self.state().tries_shared_path {
            Fallback::SharedRenewal.count();
            return None;
        }
        Some(path)
    }

    /// How long a renewal can wait for a connection, so that there is time left for another way.
    pub(super) fn patience(&self) -> Duration {
        self.state().lease.ends().map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()) / 3)
    }

    /// The runtime that renews the lease.
    pub(super) fn renewal_runtime(&self) -> Handle {
        self.shared.queues.store().renewal_runtime(&self.runtime)
    }

    /// The route of a request that is sent to `store` now, if replicas are to be asked about it.
    pub(in crate::lock) fn route(&self, store: &dyn Store) -> Option<Route> {
        route(store, &self.lock, self.demand)
    }

    /// Checks an answer to a request of `sent` that was to add time. It returns only the time that enough
    /// replicas have: a primary that is cut off from them still renews what its successor has given to another holder.
    pub(in crate::lock) async fn confirm_with_replicas(
        &self,
        store: &dyn Store,
        status: LeaseStatus,
        sent: Instant,
        route: Option<Route>,
        waiter: RenewalWaiter,
    ) -> Result<LeaseStatus, Error> {
        let status = self.unless_gap(store, status).await?;
        let ends = match (self.demand, status) {
            (None, _) | (_, LeaseStatus::No) => return Ok(status),
            (_, LeaseStatus::Left(left)) => Some(after(sent, left)),
            (_, LeaseStatus::Unlimited) => None,
        };
        let lease = self.lease()?;
        let time = ConfirmTime::of_renewal(waiter, lease.lag, lease.ends(), Instant::now());
        let tenant = self.owner.label();
        let target = ConfirmTarget { tenant, store, lock: &self.lock, demand: self.demand, route, token_is_new: false };
        if let Some(failures) = &mut self.state().renewal_failures {
            failures.awaits_replicas = true;
        }
        let confirmed = confirm(target, &self.token, ends, time).await;
        let mut state = self.state();
        state.tries_shared_path = !matches!(confirmed, Ok(Some(_))) && !state.tries_shared_path;
        state.lease.is_replicated = !matches!(confirmed, Ok(Some(seen)) if !seen.is_replicated);
        match confirmed {
            Ok(Some(seen)) => {
                (state.lease.margin, state.lease.lag) = (seen.margin, seen.lag);
                Ok(seen.ends.map_or(status, |end| LeaseStatus::Left(end.saturating_duration_since(sent))))
            }
            // The acquire had replicas, so they can come back.
            Ok(None) | Err(Error::Invalid(Invalid::NoReplicas { .. })) => {
                Err(Unavailable { store: store.address().to_owned(), why: UnavailableReason::NoQuorum }.into())
            }
            Err(error) => Err(error),
        }
    }

    /// Records the store's answer to a question of `sent`, and returns it. If replicas confirm the lock, time that only the primary
    /// knows of is left out of both.
    pub(in crate::lock) fn record_query(self: &Arc<Self>, status: LeaseStatus, sent: Instant) -> Result<LeaseStatus, Error> {
        let lease = self.lease()?;
        let capped = |margin: Duration| {
            let most = lease.ends().filter(|_| lease.is_replicated).map(|end| after(end, margin).saturating_duration_since(sent));
            match (status, most) {
                (LeaseStatus::Left(left), Some(most)) => LeaseStatus::Left(left.min(most)),
                (LeaseStatus::Unlimited, Some(most)) => LeaseStatus::Left(most),
                _ => status,
            }
        };
        self.record_status(capped(Duration::ZERO), sent)?;
        // The caller asks for the time by the clocks of the servers, which is never more exact than a round trip.
        Ok(capped(lease.margin))
    }

    /// Records the store's answer to a renewal of `sent`.
    pub(in crate::lock) fn record_renewal(self: &Arc<Self>, status: LeaseStatus, sent: Instant) -> Result<(), Error> {
        self.record(|lease, now| lease.record_renewal(status, sent, now))
    }

    fn record(self: &Arc<Self>, update: impl FnOnce(&mut Lease, Instant) -> bool) -> Result<(), Error> {
        let now = Instant::now();
        let mut state = self.state();
        if let Some(why) = state.lost {
            return Err(self.not_held(why));
        }
        if !update(&mut state.lease, now) {
            let why = loss_reason(&state.lease, now);
            self.mark_lost(&mut state, why);
            return Err(self.not_held(why));
        }
        state.renewal_failures = None;
        self.note_long_hold(&state, Duration::ZERO, now);
        self.schedule_renewal(&mut state, now);
        self.changed.notify_waiters();
        Ok(())
    }

    /// Whether others may have held the lock, even if the store has the token now. A late attempt can take a lock whose lease has
    /// ended, and it gets a new fence then.
    pub(in crate::lock) async fn has_gap(&self, store: &dyn Store) -> Result<bool, Error> {
        if !(self.has_queued || self.token.has_stray_request()) || !self.state().lease.is_over(Instant::now()) {
            return Ok(false);
        }
        let seen = store.inspect(LockSelection::One(&self.lock)).await?;
        Ok(seen.iter().flat_map(|seen| &seen.holders).all(|holder| holder.fence != Some(self.fence)))
    }

    /// Whether the token in the lock's key shows that nobody else has held the lock until now. After the lease, there can be a gap.
    pub(in crate::lock) fn is_proved_by_token(&self) -> bool {
        !self.demand.is_some_and(|demand| demand.is_strict)
            && !self.token.has_stray_request()
            && self.lock.share().is_alone()
            && self.lease().is_ok_and(|lease| !lease.is_over(Instant::now()))
    }

    /// An answer of the store, unless it is about a later hold of the same token.
    pub(in crate::lock) async fn unless_gap(&self, store: &dyn Store, status: LeaseStatus) -> Result<LeaseStatus, Error> {
        Ok(if status != LeaseStatus::No && self.has_gap(store).await? { LeaseStatus::No } else { status })
    }

    /// Cuts a longer lease to its full length. Until the store answers, that can happen at any time.
    pub(in crate::lock) async fn reset(
        self: &Arc<Self>,
        store: &dyn Store,
        lease: Option<Millis>,
    ) -> Option<Result<LeaseStatus, Error>> {
        let sent = Instant::now();
        self.state().lease.open_resets += 1;
        self.record_unanswered_renewal(Some(sent));
        let answer = store.renew(&[Renewal { may_shorten: true, ..self.renewal_request(lease) }]).await.pop()?;
        if !answer.as_ref().is_err_and(Error::may_have_happened) {
            // Answers to requests that were under way meanwhile may be from before the reset.
            self.record_unanswered_renewal(Some(sent));
            self.state().lease.open_resets -= 1;
        }
        Some(answer)
    }

    pub(in crate::lock) fn not_held(&self, why: LossReason) -> Error {
        NotHeld { lock: self.lock.name().to_owned(), why }.into()
    }

    /// Called by the watchdog when the lock is due: the renewal to send, or `None` if nothing is to be done now.
    pub(in crate::lock) fn due_renewal(self: &Arc<Self>, now: Instant) -> Option<Renewal> {
        let mut state = self.state();
        state.schedule_entry = None;
        if state.lost.is_some() {
            return None;
        }
        match state.lease.next_action(now) {
            LeaseAction::Never => None,
            LeaseAction::At(_) => {
                self.schedule_renewal(&mut state, now);
                None
            }
            LeaseAction::Due(lease) => {
                state.renewal_failures.get_or_insert_with(|| RenewalFailures::begin(now));
                Some(self.renewal_request(lease))
            }
            LeaseAction::Ended => {
                self.mark_lost(&mut state, LossReason::Expired);
                None
            }
        }
    }

    /// A request that renews the lock's lease.
    pub(in crate::lock) fn renewal_request(&self, lease: Option<Millis>) -> Renewal {
        Renewal { lock: self.lock.clone(), token: self.token.clone(), lease, may_shorten: false }
    }

    /// Records that the watchdog's renewal of `sent` failed, or that its outcome is not known.
    pub(in crate::lock) fn renewal_failed(self: &Arc<Self>, error: &Error, sent: Instant) {
        let now = Instant::now();
        let mut state = self.state();
        if state.lost.is_some() {
            return;
        }
        tracing::debug!(parent: &state.span, lock = self.lock.name(), %error, "not renewed yet, will retry");
        state.renewal_failures.get_or_insert_with(|| RenewalFailures::begin(sent)).error = Some(error.clone());
        state.lease.record_uncertain_renewal(sent, now);
        self.changed.notify_waiters();
        let retry = state.lease.retry_at(now);
        state.schedule_entry = Some(self.shared.watchdog.add(self, retry, state.lease, state.schedule_entry));
    }

    /// Records that a renewal of `sent` may or may not have been done; `None` if one was due and has not been sent.
    pub(in crate::lock) fn record_unanswered_renewal(self: &Arc<Self>, sent: Option<Instant>) {
        let mut state = self.state();
        if state.lost.is_none() {
            let now = Instant::now();
            if let Some(sent) = sent {
                state.lease.record_uncertain_renewal(sent, now);
                self.changed.notify_waiters();
            }
            self.schedule_renewal(&mut state, now);
        }
    }

    /// Puts the lock on the watchdog's schedule for when it needs to be renewed or confirmed next.
    fn schedule_renewal(self: &Arc<Self>, state: &mut State, now: Instant) {
        // Only renewals let a holder rely on all of a capped extension.
        if !self.renew && state.lease.is_confirmed() && !state.lease.is_capped {
            return self.cancel_renewal(state);
        }
        let due = match state.lease.next_action(now) {
            LeaseAction::Never => return self.cancel_renewal(state),
            LeaseAction::At(due) => due,
            LeaseAction::Due(_) | LeaseAction::Ended => now,
        };
        state.schedule_entry = Some(self.shared.watchdog.add(self, due, state.lease, state.schedule_entry));
    }

    fn cancel_renewal(&self, state: &mut State) {
        if let Some(schedule_entry) = state.schedule_entry.take() {
            self.shared.watchdog.remove(schedule_entry);
        }
    }

    /// Notifies a class when the lock is lost. Also notices the end of the lease if nothing else checks it.
    pub(in crate::lock) fn notify_class_at_end(self: &Arc<Self>, notice: EndNotice) {
        let mut state = self.state();
        if let Some(why) = state.lost {
            self.shared.background.spawn(notice.send(why), &self.owner, &self.runtime);
            return;
        }
        state.end_notices.push(notice);
        let held = Arc::clone(self);
        self.runtime.spawn(async move { held.lost().await });
    }

    /// Records that the user gives the lock up, and returns the span of the hold.
    pub(in crate::lock) fn give_up(&self, why: LossReason) -> Result<Span, Error> {
        let mut state = self.state();
        if let Some(why) = state.lost {
            return Err(self.not_held(why));
        }
        let span = state.span.clone();
        self.mark_lost(&mut state, why);
        Ok(span)
    }

    /// Records that the store no longer had the token when it was to be released, and returns the error for it.
    pub(in crate::lock) fn mark_gone(&self) -> Error {
        let mut state = self.state();
        let why = loss_reason(&state.lease, Instant::now());
        // It was given up before, so it was not counted as lost.
        metrics::lost(why);
        self.set_lost(&mut state, why);
        state.release_started = true;
        drop(state);
        self.shared.queues.mark_released(&self.lock, &self.token);
        self.not_held(why)
    }

    /// Records that the token was released.
    pub(in crate::lock) fn mark_released(&self) {
        self.state().release_started = true;
        self.shared.queues.mark_released(&self.lock, &self.token);
    }

    /// Releases the token in the background, unless that was started or another guard is to do it.
    pub(in crate::lock) fn release_in_background(&self) {
        let now = Instant::now();
        let mut state = self.state();
        // A lock that has ended by the local clock may still be held in the store: the answer to a renewal may have been lost.
        let is_gone = state.lost == Some(LossReason::Gone) && !self.token.has_stray_request();
        if state.release_started || is_gone || state.lost == Some(LossReason::HandedOver) {
            return;
        }
        self.release(&mut state, now);
    }

    /// Leaves the token to another guard that has it too. Whether it is held makes no difference.
    pub(in crate::lock) fn transfer_token(&self) {
        let mut state = self.state();
        state.release_started = true;
        // That guard has registered it too.
        state.in_use = None;
        if state.lost.is_none() {
            self.mark_lost(&mut state, LossReason::HandedOver);
        }
    }

    /// Marks the lock as lost and releases its token, because another lock of the same group was lost. `renewal_failures` are
    /// those of the other lock.
    pub(in crate::lock) fn lose_with_group(&self, why: LossReason, renewal_failures: Option<&RenewalFailures>) {
        let mut state = self.state();
        if state.lost.is_none() {
            state.renewal_failures = renewal_failures.cloned();
            self.mark_lost(&mut state, why);
            self.release(&mut state, Instant::now());
        }
    }

    /// Releases the token on the runtime for renewals, because nobody polls the call that was to do it.
    pub(in crate::lock) fn take_over_release(self: Arc<Self>, runtime: &Handle) {
        let pending = self.begin_release(&mut self.state(), Instant::now());
        let cleanup = self.shared.background.cleanup(pending, &self.owner);
        // That call's own request may be sent much later, when the store has forgotten this one.
        cleanup.take_over(runtime, move |has_held| self.was_released_for_caller.store(has_held, Relaxed));
    }

    fn release(&self, state: &mut State, now: Instant) {
        self.shared.background.release(self.begin_release(state, now), &self.owner, &self.runtime);
    }

    fn begin_release(&self, state: &mut State, now: Instant) -> PendingRelease {
        state.release_started = true;
        let until = PendingRelease::until(state.lease.length(), state.lease.ends(), now);
        let (lock, token) = (self.lock.clone(), self.token.clone());
        PendingRelease { lock, token, withdraws: None, until, may_arrive_late: false, may_have_lease: true }
    }

    fn set_lost(&self, state: &mut State, why: LossReason) {
        state.lost = Some(why);
        state.has_restarted =
            why == LossReason::Gone && self.shared.queues.store().locate(self.lock.key()).restarted_at > Some(self.acquired_at);
    }

    fn mark_lost(&self, state: &mut State, why: LossReason) {
        self.set_lost(state, why);
        let in_use = state.in_use.take();
        if why == LossReason::HandedOver && in_use.is_some() {
            // The token is still in use by its next owner, and the notification of the grant may arrive late.
            self.runtime.spawn(async move {
                sleep(LATE_GRANT).await;
                drop(in_use);
            });
        }
        self.cancel_renewal(state);
        self.changed.notify_waiters();
        // A release hands the lock on by itself.
        if why != LossReason::Released {
            self.shared.queues.mark_released(&self.lock, &self.token);
        }
        metrics::held(self.labels, self.acquired_at.elapsed());
        metrics::lost(why);
        for notice in state.end_notices.drain(..) {
            self.shared.background.spawn(notice.send(why), &self.owner, &self.runtime);
        }
        let (lock, fence, span) = (self.lock.name(), self.fence, std::mem::replace(&mut state.span, Span::none()));
        match why {
            LossReason::Released | LossReason::HandedOver => tracing::debug!(parent: &span, lock, fence, %why, "ended"),
            _ => {
                let why = LossReport::new(why, state.renewal_failures.as_ref(), state.has_restarted);
                let without_answer = state.renewal_failures.as_ref().map(|failures| failures.began.elapsed());
                tracing::warn!(parent: &span, tenant = self.owner.label(), lock, fence, %why, ?without_answer, "lost");
                spans::fail(&span, "lost");
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        util::lock(&self.state)
    }
}

/// Why the store no longer has a token.
pub(in crate::lock) fn loss_reason(lease: &Lease, now: Instant) -> LossReason {
    if lease.is_over(now) { LossReason::Expired } else { LossReason::Gone }
}
