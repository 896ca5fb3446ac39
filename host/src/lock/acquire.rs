//! Acquires a lock: with one attempt at the store, and then as a waiter in the queue.

use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::background::{PendingRelease, release_and_hand_off};
use super::guard::Guard;
use super::lease::Lease;
use super::lease::held::HeldState;
use super::options::HandoffLease;
use super::quorum::{ConfirmTarget, ConfirmTime, confirm, route};
use super::stake::{Stake, TakeBacks};
use super::time_limit::TimeLimit;
use super::wait_queue::queue::HandoffOffer;
use super::wait_queue::{DirectAttempt, FullLease, TokenInUse, WaiterHandle, Wakeup};
use super::{Kind, Lock, metrics, runtime};
use crate::clock::{Millis, Wait, after};
use crate::error::{Error, Limit, LossReason, NotHeld, Unavailable, UnavailableReason};
use crate::store::{AcquireRequest, Attempt, QueueMode, Route, Token};
use crate::util::backoff::{back_off, random};
use crate::util::supervisor::{Phase, Ticket};

/// How long an acquire whose time is over waits for the release of what it may have. It matters only that the request is sent.
pub(super) const WITHDRAWAL_TIME: Duration = Duration::from_millis(500);

/// Acquires the lock; see [`Lock::acquire`].
pub(super) async fn acquire(lock: &Lock, wait: Wait) -> Result<Option<Guard>, Error> {
    let store = lock.shared.queues.store();
    let mut limit = TimeLimit::new(wait, store, Instant::now());
    let (mut failures, mut take_backs) = (0, TakeBacks::default());
    loop {
        let token = Token::of(&lock.holder)?;
        let mut call = take_backs.supervise(lock, &[], lock.request(token.clone()))?;
        let ticket = call.ticket();
        let outcome = call.run(pin!(acquire_with_token(lock, &token, &limit, ticket))).await;
        match outcome {
            Ok(Break(result)) => return result,
            Ok(Continue(error)) => Box::pin(pause_after(lock, error, &mut failures, &limit)).await,
            Err((taken_over, _)) => {
                take_backs.count(taken_over);
                limit = limit.resumed(store, Instant::now());
            }
        }
    }
}

/// Pauses before the next attempt, for longer after each failure. Meanwhile, the error is shown as the reason of the wait.
pub(super) async fn pause_after(lock: &Lock, error: Error, failures: &mut u32, limit: &TimeLimit) {
    let _shown_while_waiting = lock.retry_error.set(error);
    *failures += 1;
    let pause = after(Instant::now(), back_off(*failures, random()));
    sleep_until(limit.deadline.map_or(pause, |deadline| deadline.min(pause))).await;
}

/// Continues if too few replicas have the lock. The futures that a free lock does not need are boxed, to keep this one small.
async fn acquire_with_token(
    lock: &Lock,
    token: &Token,
    limit: &TimeLimit,
    ticket: Ticket<Stake>,
) -> ControlFlow<Result<Option<Guard>, Error>, Error> {
    let store = lock.shared.queues.store();
    let mut pending = match PendingAcquire::new(lock, token.clone(), Some(ticket)) {
        Ok(pending) => pending,
        Err(error) => return Break(Err(error)),
    };
    let obtained = limit.bound(store, pin!(pending.obtain(limit))).await;
    let (fence, lease) = match obtained {
        Ok(Some(obtained)) => obtained,
        Ok(None) => {
            if pending.leave_queue() {
                let _ = Box::pin(timeout(WITHDRAWAL_TIME, pending.withdraw())).await;
            }
            return Break(Ok(None));
        }
        Err(error) => return Break(Err(error)),
    };
    if pending.confirm_target().needs_no_replica() {
        return Break(Ok(Some(pending.into_guard(fence, lease))));
    }
    // Replicas can take long, and the queue does not know that they are asked.
    let _shown_while_waiting = lock.retry_error.set(no_quorum(lock));
    let confirmed = limit.for_replicas().bound(store, Box::pin(pending.reach_quorum(limit, fence, lease)).as_mut()).await;
    if let Ok(Some((fence, lease))) = confirmed {
        return Break(Ok(Some(pending.into_guard(fence, lease))));
    }
    // Not in the background: after an error, this process may be about to end.
    let _ = limit.bound(store, Box::pin(pending.release_now().map(Ok)).as_mut()).await;
    without_quorum(lock, confirmed.err(), limit)
}

/// How an acquire goes on after it has released a lock that too few replicas had.
pub(super) fn without_quorum<G>(
    lock: &Lock,
    error: Option<Error>,
    limit: &TimeLimit,
) -> ControlFlow<Result<Option<G>, Error>, Error> {
    match error {
        Some(error) if limit.is_over() || !may_pass(&error) => Break(Err(error)),
        None if limit.is_over() => Break(Ok(None)),
        error => Continue(error.unwrap_or_else(|| no_quorum(lock))),
    }
}

/// The lease that enough replicas have. See [`confirm`] for the outcome if too few have it in time.
pub(super) async fn confirm_lease(
    target: ConfirmTarget<'_>,
    token: &Token,
    limit: &TimeLimit,
    lease: Lease,
) -> Result<Option<Lease>, Error> {
    let time = ConfirmTime::new(limit.wait, limit.deadline, lease.ends(), Instant::now());
    let seen = confirm(target, token, lease.ends(), time).await;
    if matches!(seen, Ok(None) | Err(Error::Unavailable(Unavailable { why: UnavailableReason::Unconfirmed(_), .. }))) {
        metrics::no_quorum();
    }
    Ok(seen?.map(|seen| lease.cut_to(seen)))
}

/// A request about a lock that was sent by `route`.
pub(super) fn confirm_target(lock: &Lock, route: Option<Route>, token_is_new: bool) -> ConfirmTarget<'_> {
    let Lock { shared, keys, options, owner, .. } = lock;
    ConfirmTarget { tenant: owner.label(), store: shared.queues.store(), lock: keys, demand: options.demand, route, token_is_new }
}

/// Whether a wait continues after this error. A full store has room again when entries or leases expire.
pub(super) fn may_pass(error: &Error) -> bool {
    error.is_transient() || matches!(error, Error::Limit(Limit::StoreFull { .. }))
}

/// Takes over the lock that `old` holds; see [`Lock::adopt`].
pub(super) async fn adopt(lock: &Lock, old: &Token) -> Result<Guard, Error> {
    let mut pending = PendingAcquire::new(lock, Token::of(&lock.holder)?, None)?;
    pending.start_request();
    pending.exposure = Exposure::Lease;
    let new = &pending.request.token;
    let answer = lock.shared.queues.store().adopt(&lock.keys, old, new).await;
    if !answer.as_ref().map_or_else(Error::may_have_happened, Option::is_some) {
        pending.exposure = Exposure::Nothing;
    }
    let Some(adopted) = answer? else {
        return Err(NotHeld { lock: lock.name().to_owned(), why: LossReason::Gone }.into());
    };
    lock.shared.queues.mark_held(&lock.keys, new);
    let lease = Lease::new(lock.options.lease, adopted.lease_left, pending.sent, Instant::now());
    let confirmed =
        pending.confirm_with_replicas(&TimeLimit::new(Wait::None, lock.shared.queues.store(), Instant::now()), lease).await;
    let Ok(Some(lease)) = confirmed else {
        pending.release_now().await;
        confirmed?;
        return Err(no_quorum(lock));
    };
    Ok(pending.into_guard(adopted.fence, lease))
}

pub(super) fn no_quorum(lock: &Lock) -> Error {
    Unavailable { store: lock.shared.queues.store().address().to_owned(), why: UnavailableReason::NoQuorum }.into()
}

/// The most that the store may have given to a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exposure {
    Nothing,
    /// A place in the queue, which can turn into a short grant at any time. Both end soon by themselves.
    Place,
    Lease,
}

/// An acquire under way. Dropping it releases its token if the store may have received it.
pub(super) struct PendingAcquire<'a> {
    lock: &'a Lock,
    request: AcquireRequest,
    /// False once a guard has the token, or the token is released.
    owns_token: bool,
    runtime: Handle,
    /// When the last attempt was sent, and by which route if replicas are to be asked about it.
    sent: Instant,
    route: Option<Route>,
    /// Whether no earlier request can have given the lock to the token.
    token_is_new: bool,
    pub(super) exposure: Exposure,
    /// Set once the token may have a place in the store's queue.
    in_use: Option<TokenInUse>,
    waiter: Option<WaiterHandle>,
    /// When the store was told that this waiter is ready. That is done once, so a grant with the full lease was made later.
    ready_since: Option<Instant>,
    full_lease: FullLease,
    /// Whether its acquire holds other names while it waits for this one.
    pub(super) holds_others: bool,
    /// `None` for an adoption, which never waits.
    ticket: Option<Ticket<Stake>>,
}

impl<'a> PendingAcquire<'a> {
    pub(super) fn new(lock: &'a Lock, token: Token, ticket: Option<Ticket<Stake>>) -> Result<Self, Error> {
        Ok(Self {
            lock,
            request: lock.request(token),
            owns_token: true,
            runtime: runtime()?,
            sent: Instant::now(),
            route: None,
            token_is_new: false,
            exposure: Exposure::Nothing,
            in_use: None,
            waiter: None,
            ready_since: None,
            full_lease: if lock.options.takes_full_grants() { FullLease::Wanted } else { FullLease::Never },
            holds_others: false,
            ticket,
        })
    }

    /// Records that a request is about to be sent.
    fn start_request(&mut self) {
        self.sent = Instant::now();
        self.token_is_new = self.exposure == Exposure::Nothing;
        self.route = route(self.lock.shared.queues.store(), &self.lock.keys, self.lock.options.demand);
    }

    /// Gets the lock from the store; `None` if the time is up before.
    pub(super) async fn obtain(&mut self, limit: &TimeLimit) -> Result<Option<(u64, Lease)>, Error> {
        match self.take(limit).await? {
            // Another attempt starts the lease again.
            Some((_, lease)) if limit.asks_again(&lease, Instant::now()) => Box::pin(self.take(limit)).await,
            taken => Ok(taken),
        }
    }

    async fn take(&mut self, limit: &TimeLimit) -> Result<Option<(u64, Lease)>, Error> {
        let lock = self.lock;
        // The token may already hold the lock.
        let mut must_ask = limit.wait == Wait::None || self.exposure > Exposure::Nothing;
        loop {
            let mut queueing = QueueMode { joins: false, fair: lock.options.fair, brief: false };
            let direct = lock.shared.queues.begin_attempt(&lock.keys, self.request.token.clone(), lock.options.places, must_ask);
            if let Some(direct) = &direct {
                queueing.joins = direct.joins && limit.wait != Wait::None;
                match self.attempt(direct, queueing).await {
                    Ok(Attempt::Acquired { fence }) => return Ok(Some((fence, self.full_lease(Instant::now())))),
                    Ok(Attempt::Busy { .. }) if limit.is_over() => return Ok(None),
                    Ok(Attempt::Busy { .. }) => {}
                    Err(error) if may_pass(&error) && !limit.is_over() => direct.record_failure(&error),
                    Err(error) => return Err(error),
                }
            }
            let grant = match Box::pin(self.wait_for_turn(direct, queueing, limit.deadline)).await? {
                Some(Wakeup::Granted { fence, sent, left }) => Some((fence, self.lease_of_grant(fence, sent, left))),
                Some(Wakeup::HandedOff { fence, sent }) => self.lease_of_handoff(sent).map(|lease| (fence, lease)),
                Some(Wakeup::TakenBack) => {
                    self.change_token()?;
                    None
                }
                Some(Wakeup::AskAgain) => None,
                Some(Wakeup::Failed(error)) => return Err(error),
                None => return self.waiter.as_ref().and_then(WaiterHandle::last_error).map_or(Ok(None), Err),
            };
            // The replicas of a quorum have to show a full lease. One that knows only the short grant would end the lock too soon.
            if let Some((fence, lease)) =
                grant.filter(|(_, lease)| !lease.is_over(Instant::now()) && lock.options.kind() == Kind::Simple)
            {
                if lease.is_confirmed() || lock.options.handoff_lease == HandoffLease::Granted {
                    return Ok(Some((fence, lease)));
                }
                match self.confirm_grant().await {
                    Ok(Some(confirmed)) => return Ok(Some(confirmed)),
                    Err(error) if !may_pass(&error) || limit.is_over() => return Err(error),
                    // Asks again with the same token. It may still hold the lock, and otherwise joins the queue again.
                    Ok(None) | Err(_) => {}
                }
            }
            // The token may hold the lock, which only the store knows.
            must_ask = true;
        }
    }

    /// Begins again with a new token. The drop releases the old one.
    fn change_token(&mut self) -> Result<(), Error> {
        let (token, ticket) = (Token::of(&self.lock.holder)?, self.ticket.take());
        if let Some(ticket) = &ticket {
            ticket.change(|stake| stake.of_acquire().map(|stake| stake.request.token = token.clone()));
        }
        *self = Self::new(self.lock, token, ticket)?;
        Ok(())
    }

    /// The lease of a grant. It needs no confirmation if the store has just made it in full.
    fn lease_of_grant(&self, fence: u64, sent: Instant, left: Duration) -> Lease {
        let (length, now) = (self.lock.options.lease, Instant::now());
        let since = self.ready_since.filter(|_| self.in_use.as_ref().is_some_and(|in_use| in_use.is_granted_in_full(fence)));
        let full = length.zip(since).and_then(|(length, since)| Lease::granted_in_full(length, since, now));
        full.unwrap_or_else(|| Lease::granted(length, left, sent, now))
    }

    /// The lease that a holder in this process has given. It needs a confirmation only if a noticeable part of it has passed.
    fn lease_of_handoff(&self, sent: Instant) -> Option<Lease> {
        let (length, now) = (self.lock.options.lease?, Instant::now());
        Lease::granted_in_full(length, sent, now).or_else(|| Some(Lease::granted(Some(length), length.duration(), sent, now)))
    }

    /// Extends a grant to a full lease, and returns that with the stored fence; `None` if the grant has ended.
    async fn confirm_grant(&mut self) -> Result<Option<(u64, Lease)>, Error> {
        let Lock { shared, keys, options, .. } = self.lock;
        self.start_request();
        let fence = shared.queues.store().confirm(keys, &self.request.token, options.lease).await?;
        let now = Instant::now();
        Ok(fence.zip(Some(self.full_lease(now)).filter(|lease| !lease.is_over(now))))
    }

    async fn attempt(&mut self, direct: &DirectAttempt<'_>, queueing: QueueMode) -> Result<Attempt, Error> {
        self.start_request();
        let (lock, request) = (self.lock, &self.request);
        if queueing.joins {
            self.in_use = Some(TokenInUse::begin(&request.token));
        }
        // If the outcome of one attempt is not known, the answer to a later one does not reveal it.
        let before = std::mem::replace(&mut self.exposure, Exposure::Lease);
        let answer = lock.shared.queues.store().attempt(&lock.keys, request, queueing).await;
        let now = Instant::now();
        match &answer {
            // A lease that has ended by now is no lock. The attempt can be repeated with the same token.
            Ok(Attempt::Acquired { fence }) if self.full_lease(now).is_over(now) => {
                return Ok(Attempt::Busy { lease_left: None, fence: *fence });
            }
            Ok(answer) => {
                direct.record_answer(answer, self.sent);
                if matches!(answer, Attempt::Busy { .. }) {
                    self.exposure = if queueing.joins { before.max(Exposure::Place) } else { before };
                }
            }
            Err(error) if !error.may_have_happened() => self.exposure = before,
            Err(_) => {}
        }
        answer
    }

    /// Joins the local queue and waits for its turn; `None` if the time is up before.
    async fn wait_for_turn(
        &mut self,
        direct: Option<DirectAttempt<'_>>,
        queueing: QueueMode,
        deadline: Option<Instant>,
    ) -> Result<Option<Wakeup>, Error> {
        let Some(ticket) = &self.ticket else { return Ok(None) };
        let Lock { shared, keys, options, .. } = self.lock;
        let (request, token) = (self.request.clone(), &self.request.token);
        // A grant comes from the server of this route, unless the connection ends first.
        self.route = route(shared.queues.store(), keys, options.demand);
        // Before it joins, because the queue ends the rest when the waiter's turn comes.
        let may_have_lease = self.exposure == Exposure::Lease || self.holds_others || token.has_stray_request();
        ticket.set_phase(if may_have_lease { Phase::Due } else { Phase::Resting });
        let in_use = self.in_use.insert(TokenInUse::begin(token));
        let waiter =
            self.waiter.insert(shared.queues.join(self.lock, request, queueing, self.full_lease, ticket.clone(), &self.runtime));
        // Not sooner: a grant for the place that was asked for may have arrived already.
        drop(direct);
        let reports = self.ready_since.is_none() && options.takes_full_grants();
        // The caller reports this itself: the queue's task would also report one that is no longer polled.
        let report = async {
            in_use.called().await;
            (self.ready_since, self.exposure) = (Some(Instant::now()), Exposure::Lease);
            ticket.set_phase(Phase::Due);
            if let Err(error) = shared.queues.store().report_ready(keys, token).await {
                tracing::debug!(lock = keys.name(), %error, "not reported as ready: the grant will be confirmed");
            }
        };
        let turn = async {
            tokio::select! {
                biased;
                wakeup = waiter.wakeup() => wakeup,
                () = report, if reports => waiter.wakeup().await,
            }
        };
        let turn = async {
            match deadline {
                None => Some(turn.await),
                Some(deadline) => timeout_at(deadline, turn).await.ok(),
            }
        };
        #[cfg(any(feature = "component", test))]
        let outcome = super::overload::wait(self.lock, deadline, &self.runtime, pin!(turn)).await;
        #[cfg(not(any(feature = "component", test)))]
        let outcome: Result<_, Error> = Ok(turn.await);
        let wakeup = match outcome {
            Ok(Some(wakeup)) => Some(wakeup),
            ended => waiter.try_wakeup().map_or(ended, |wakeup| Ok(Some(wakeup)))?,
        };
        // A waiter that was woken has left the local queue. It can still have a place in the store's queue, even if it failed.
        if let Some(wakeup) = &wakeup {
            // A fair waiter is asked for wherever it stands.
            let is_full = matches!(wakeup, Wakeup::Granted { fence, .. } if !options.fair && in_use.is_granted_in_full(*fence));
            self.full_lease = if is_full { FullLease::Offered } else { waiter.full_lease };
            self.waiter = None;
            self.exposure = Exposure::Lease;
            ticket.set_phase(Phase::Working);
        }
        Ok(wakeup)
    }

    fn full_lease(&self, now: Instant) -> Lease {
        let length = self.lock.options.lease;
        Lease::new(length, length.map(Millis::duration), self.sent, now)
    }

    /// The fence, and the lease that enough replicas have. `None` if it has ended. A lock of kind quorum needs more than half of it:
    /// replicas that take longer could not confirm a renewal in time either.
    async fn reach_quorum(&mut self, limit: &TimeLimit, fence: u64, lease: Lease) -> Result<Option<(u64, Lease)>, Error> {
        let (lock, mut fence, mut confirmed) = (self.lock, fence, self.confirm_with_replicas(limit, lease).await?);
        let is_too_short = |lease: Lease| match lock.options.kind() {
            Kind::Simple => lease.is_over(Instant::now()),
            Kind::Quorum => lease.has_used(2, Instant::now()),
        };
        // They may have been slow only once, as while connections were opened.
        if confirmed.is_some_and(|lease| limit.asks_again_after_replicas(&lease, Instant::now())) {
            let Some((again, lease)) = Box::pin(self.take(limit)).await? else { return Ok(None) };
            (fence, confirmed) = (again, self.confirm_with_replicas(limit, lease).await?);
        }
        if confirmed.is_some_and(is_too_short) {
            metrics::no_quorum();
            tracing::warn!(
                tenant = lock.owner.label(),
                lock = lock.name(),
                "replicas take over half of the lease to confirm it: use a longer lease"
            );
            return Ok(None);
        }
        Ok(confirmed.map(|lease| (fence, lease)))
    }

    async fn confirm_with_replicas(&self, limit: &TimeLimit, lease: Lease) -> Result<Option<Lease>, Error> {
        confirm_lease(self.confirm_target(), &self.request.token, limit, lease).await
    }

    fn confirm_target(&self) -> ConfirmTarget<'a> {
        confirm_target(self.lock, self.route, self.token_is_new)
    }

    /// The place in the store's queue that a release has to give up.
    fn place(&self) -> Option<&AcquireRequest> {
        self.in_use.is_some().then_some(&self.request)
    }

    /// Releases the lock now. If the outcome is not known, the background repeats it.
    async fn release_now(mut self) {
        let Lock { shared, keys, .. } = self.lock;
        if release_and_hand_off(&shared.queues, keys, &self.request.token, self.place()).await.is_ok() {
            shared.queues.mark_released(keys, &self.request.token);
            self.owns_token = false;
        }
    }

    /// Ends the wait. Returns whether the token may have a lease.
    pub(super) fn leave_queue(&mut self) -> bool {
        let left = self.waiter.take().map_or(Exposure::Nothing, |waiter| match waiter.leave() {
            Some(false) => Exposure::Nothing,
            Some(true) => Exposure::Place,
            None => Exposure::Lease,
        });
        self.exposure = if self.request.token.has_stray_request() { Exposure::Lease } else { self.exposure.max(left) };
        self.exposure == Exposure::Lease
    }

    /// Releases what the token may have before the call returns, because its process may be about to end. The drop still repeats
    /// the release, for a request that arrives late.
    pub(super) async fn withdraw(&mut self) {
        self.ticket.iter().for_each(|ticket| ticket.set_phase(Phase::Due));
        let release = HandoffOffer::release(None, &self.request.token, self.place());
        let _ = self.lock.shared.queues.store().release(&self.lock.keys, release).await;
    }

    /// Leaves the token to another guard that has it too.
    pub(super) fn transfer_token(mut self) {
        self.owns_token = false;
    }

    /// Returns a guard of the lock that was acquired.
    pub(super) fn into_guard(mut self, fence: u64, lease: Lease) -> Guard {
        tracing::debug!(lock = self.lock.name(), fence, "acquired");
        self.owns_token = false;
        HeldState::guard(self.lock, self.request.token.clone(), fence, lease, self.runtime.clone(), self.in_use.take())
    }
}

impl Drop for PendingAcquire<'_> {
    fn drop(&mut self) {
        let may_have_lease = self.leave_queue();
        if !self.owns_token || self.exposure == Exposure::Nothing {
            return;
        }
        let until = PendingRelease::until(self.request.lease, None, Instant::now());
        let (lock, token, withdraws) = (self.lock.keys.clone(), self.request.token.clone(), self.place().cloned());
        let release = PendingRelease { lock, token, withdraws, until, may_arrive_late: true, may_have_lease };
        self.lock.shared.background.release(release, &self.lock.owner, &self.runtime);
    }
}
