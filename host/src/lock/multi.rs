//! Locks over several names at once: all of them or none.

use std::collections::VecDeque;
use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all, select_all};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tracing::Instrument;

use super::acquire::{
    Exposure, PendingAcquire, WITHDRAWAL_TIME, confirm_lease, confirm_target, may_pass, no_quorum, pause_after, without_quorum,
};
use super::guard::while_not_lost;
use super::lease::Lease;
use super::lease::held::HeldState;
use super::long_wait::LockWaiter;
use super::options::{HandoffLease, INSTEAD_OF_KIND_QUORUM, ValidatedOptions};
use super::quorum::route;
use super::stake::{Stake, TakeBacks};
use super::time_limit::TimeLimit;
use super::wait_queue::TokenInUse;
use super::{Guard, Kind, Lock, LockOptions, Locks, LossReport, WaitReason, metrics, runtime};
use crate::clock::{Millis, Wait};
use crate::error::{Error, Invalid, Limit, LossReason};
use crate::names::{LockKeys, LockMode};
use crate::spans::{self, ErrorType as _, step_span};
use crate::store::{AcquireRequest, AttemptAll, Route, Store, Token};
use crate::telemetry::long_wait::watch;
use crate::util::supervisor::Ticket;

/// The most names that one lock can have.
const MAX_NAMES: usize = 100;

/// What the handle of [`Locks::multi_lock`] stands for: a lock over several names. Clones are cheap.
///
/// Its holder has the plain lock of each name, so it excludes their holders and is excluded by them, other programs included. If
/// all are free, it acquires them in one step. Otherwise it waits for one after the other, in an order that is the same for
/// everybody, so that there is no deadlock. Meanwhile it renews the locks that it has, and the last step checks that it has all
/// of them.
#[derive(Debug, Clone)]
pub struct MultiLock {
    /// Sorted by key, each once.
    pub(super) locks: Arc<[Lock]>,
}

impl MultiLock {
    /// Checks the names and the options, and sends nothing.
    pub(super) fn open(locks: &Locks, names: &[String], options: LockOptions) -> Result<Self, Error> {
        if options.kind == Kind::Quorum {
            return Err(
                Invalid::NotYet { what: "a lock over several names of kind quorum", instead: INSTEAD_OF_KIND_QUORUM }.into()
            );
        }
        let options = ValidatedOptions { among_several: true, ..ValidatedOptions::parse(options, locks.quorum)? };
        let mut opened: Vec<Lock> = Vec::new();
        for name in names {
            let lock = locks.open_mode(name, LockMode::Alone, options)?;
            let Err(place) = opened.binary_search_by(|other| other.keys.key().cmp(lock.keys.key())) else { continue };
            if opened.len() == MAX_NAMES {
                return Err(Limit::Count { what: "names of one lock", max: MAX_NAMES as u64 }.into());
            }
            opened.insert(place, lock);
        }
        let first = opened.first().ok_or(Invalid::NoNames)?;
        let slot_of = |lock: &Lock| locks.shared.queues.store().locate(lock.keys.key()).slot;
        let slot = slot_of(first);
        if let Some(other) = opened.iter().skip(1).find(|other| slot_of(other) != slot) {
            return Err(Invalid::Apart { one: first.name().to_owned(), other: other.name().to_owned() }.into());
        }
        Ok(Self { locks: opened.into() })
    }

    /// Acquires all of the locks or none, and otherwise behaves as [`Lock::acquire`] does.
    pub(super) async fn acquire(&self, wait: Wait) -> Result<Option<MultiGuard>, Error> {
        let Some((first, others)) = self.locks.split_first() else { return Err(Invalid::NoNames.into()) };
        let (labels, names) = (first.labels(), self.locks.len());
        let (tenant, lock) = (first.owner.label(), first.name());
        let span = step_span!(DEBUG, "acquire", tenant, lock, "type" = labels.lock_type(), kind = labels.kind(), names);
        first.owner.charge(names).inspect_err(|why| spans::fail(&span, why.error_type()))?;
        let (waiting, step) = (metrics::AcquireTimer::begin(labels), spans::RunningStep::of(&span));
        let acquire = pin!(acquire(&self.locks, wait).instrument(span));
        let outcome = first.owner.while_open(pin!(watch(LockWaiter { first, others }, waiting.began, acquire))).await;
        waiting.end(&outcome);
        step.end(&outcome);
        outcome
    }

    /// What the waiters of this process for any of the locks wait for; see [`Lock::waiting_for`].
    pub(super) fn waiting_for(&self) -> Option<WaitReason> {
        self.locks.iter().find_map(Lock::waiting_for)
    }
}

/// A held lock over several names. Dropping it releases all of them in the background, as dropping a [`Guard`] does.
///
/// If one of its locks is lost, the others are released, and all count as lost.
#[derive(Debug)]
#[must_use = "the locks are released when their guard is dropped"]
pub struct MultiGuard {
    fence: u64,
    pub(super) guards: Vec<Guard>,
}

impl MultiGuard {
    /// Joins the guards of all names. From here on, the loss of one is the loss of all.
    fn new(fence: u64, guards: Vec<Guard>) -> Self {
        let held: Vec<_> = guards.iter().map(|guard| Arc::clone(&guard.held)).collect();
        if let Some(first) = guards.first().filter(|_| guards.len() > 1) {
            first.held.runtime.spawn(async move {
                let (why, first, _) = select_all(held.iter().map(|held| Box::pin(held.lost()))).await;
                // A release covers all of them already.
                if why != LossReason::Released {
                    let failures = held.get(first).and_then(|held| held.renewal_failures());
                    for held in &held {
                        held.lose_with_group(why, failures.as_ref());
                    }
                }
            });
        }
        Self { fence, guards }
    }

    /// A number strictly larger than that of every earlier holder of each of these locks, alone or with others. Send it along
    /// with what they protect, and let the receiver refuse smaller ones.
    #[must_use]
    #[doc(alias = "fencing token")]
    pub fn fence(&self) -> u64 {
        self.fence
    }

    /// The names, without the prefix.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.guards.iter().map(Guard::name)
    }

    /// Adds `by` to the time that is left for each lock; see [`Guard::extend`].
    ///
    /// # Errors
    /// As of [`Guard::extend`]; if it fails, time may have been added to some.
    pub async fn extend(&self, by: Duration) -> Result<(), Error> {
        join_all(self.guards.iter().map(|guard| guard.extend(by))).await.into_iter().collect()
    }

    /// Resets the time that is left for each lock to a full lease; see [`Guard::renew`].
    ///
    /// # Errors
    /// As of [`Guard::renew`]; if it fails, some may have been renewed.
    pub async fn renew(&self) -> Result<(), Error> {
        join_all(self.guards.iter().map(Guard::renew)).await.into_iter().collect()
    }

    /// The shortest time that is left for any of the locks, by the store's clock; `None` without a lease.
    ///
    /// # Errors
    /// As of [`Guard::remaining`].
    pub async fn remaining(&self) -> Result<Option<Duration>, Error> {
        let left: Vec<_> = join_all(self.guards.iter().map(Guard::remaining)).await.into_iter().collect::<Result<_, _>>()?;
        Ok(left.into_iter().flatten().min())
    }

    /// The shortest [`Guard::valid_for`] of its locks.
    #[must_use]
    pub fn valid_for(&self) -> Option<Duration> {
        self.guards.iter().filter_map(Guard::valid_for).min()
    }

    /// Asks the store whether this guard still holds all of the locks.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub async fn held(&self) -> Result<bool, Error> {
        let held: Vec<_> = join_all(self.guards.iter().map(Guard::held)).await.into_iter().collect::<Result<_, _>>()?;
        Ok(held.into_iter().all(|held| held))
    }

    /// Waits until one of the locks, and so all, are known to be lost; see [`Guard::lost`]. Returns at once after
    /// [`MultiGuard::release`].
    pub async fn lost(&self) -> LossReason {
        select_all(self.guards.iter().map(|guard| Box::pin(guard.lost()))).await.0
    }

    /// Runs `work`, and drops it unfinished as soon as one of the locks is known to be lost, as [`Guard::while_held`] does.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if a lock was lost first.
    pub async fn while_held<F: Future>(&self, work: F) -> Result<F::Output, Error> {
        while_not_lost(work, &self.guards).await
    }

    /// Reports how the locks were lost; `None` while all are held. See [`Guard::loss`].
    #[must_use]
    pub fn loss(&self) -> Option<LossReport> {
        self.guards.iter().find_map(Guard::loss)
    }

    /// As [`Guard::renewal_failure`], for any of its locks.
    #[doc(hidden)]
    #[must_use]
    pub fn renewal_failure(&self) -> Option<String> {
        self.guards.iter().find_map(Guard::renewal_failure)
    }

    /// Releases all locks now. If the store cannot be reached, the release continues in the background, as that of
    /// [`Guard::release`] does.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if one was lost, or they were released before; [`Error::Unavailable`] if the store cannot be reached.
    /// The locks that were held are released in any case.
    pub async fn release(&self) -> Result<(), Error> {
        join_all(self.guards.iter().map(Guard::release)).await.into_iter().collect()
    }
}

/// Acquires all locks; see [`MultiLock::acquire`].
async fn acquire(locks: &[Lock], wait: Wait) -> Result<Option<MultiGuard>, Error> {
    let (first, others) = locks.split_first().ok_or(Invalid::NoNames)?;
    let (store, mut failures, mut take_backs) = (first.shared.queues.store(), 0, TakeBacks::default());
    let mut limit = TimeLimit::new(wait, store, Instant::now());
    // The locks that it has must not end while it waits for the others.
    let renewed: Vec<_> = locks.iter().map(renewed).collect();
    loop {
        let request = first.request(Token::of(&first.holder)?);
        let mut call = take_backs.supervise(first, others, request.clone())?;
        let pending = PendingAcquireAll::new(locks, &renewed, request, call.ticket())?;
        let outcome = call.run(pin!(pending.finish(store, &limit))).await;
        match outcome {
            Ok(Break(result)) => return result,
            Ok(Continue(Some(error))) => pause_after(first, error, &mut failures, &limit).await,
            Ok(Continue(None)) => {}
            Err((taken, _)) => {
                take_backs.count(taken);
                limit = limit.resumed(store, Instant::now());
            }
        }
    }
}

/// How an acquire of all locks with one token has ended.
enum Obtained {
    All(u64, Lease),
    TimeIsUp,
    /// One lock was lost meanwhile. So the acquire starts again, with a token that was not released yet.
    OneWasLost,
}

/// The lock with a lease that is renewed, if it has one. The lease need not be a full one, as the last step resets all leases.
fn renewed(lock: &Lock) -> Lock {
    let mut lock = lock.clone();
    lock.options.renew = lock.options.lease.is_some();
    lock.options.handoff_lease = HandoffLease::Granted;
    lock
}

/// An acquire of all locks with one token, under way. Dropping it releases what it may have.
struct PendingAcquireAll<'a> {
    locks: &'a [Lock],
    keys: Vec<LockKeys>,
    request: AcquireRequest,
    runtime: Handle,
    /// The route of the last attempt at all locks, if replicas are to be asked about it.
    route: Option<Route>,
    /// The locks that it has, acquired one after the other.
    held: Vec<Guard>,
    /// The locks that it does not have yet.
    remaining: VecDeque<PendingAcquire<'a>>,
    /// Keeps a late notification from releasing a lock that was lost meanwhile, and that the last step takes again.
    _in_use: TokenInUse,
    ticket: Ticket<Stake>,
}

impl<'a> PendingAcquireAll<'a> {
    /// `renewed` are the same locks, with the options that hold them while it waits for the others.
    fn new(locks: &'a [Lock], renewed: &'a [Lock], request: AcquireRequest, ticket: Ticket<Stake>) -> Result<Self, Error> {
        let pending = |lock| PendingAcquire::new(lock, request.token.clone(), Some(ticket.clone()));
        let remaining = renewed.iter().map(pending).collect::<Result<_, _>>()?;
        let (keys, runtime) = (locks.iter().map(|lock| lock.keys.clone()).collect(), runtime()?);
        let in_use = TokenInUse::begin(&request.token);
        Ok(Self { locks, keys, request, runtime, route: None, held: Vec::new(), remaining, _in_use: in_use, ticket })
    }

    /// Continues if the acquire needs a new token, and with an error if it should pause first.
    async fn finish(
        mut self,
        store: &dyn Store,
        limit: &TimeLimit,
    ) -> ControlFlow<Result<Option<MultiGuard>, Error>, Option<Error>> {
        let obtained = limit.bound(store, pin!(self.obtain(limit))).await;
        let result = match obtained {
            Ok(Obtained::All(fence, lease)) => return Box::pin(self.replicate(limit, fence, lease)).await.map_continue(Some),
            Ok(Obtained::OneWasLost) => return Continue(None),
            Ok(Obtained::TimeIsUp) => Ok(None),
            // The background waits for a store that is away.
            Err(error @ Error::Unavailable(_)) => return Break(Err(error)),
            Err(error) => Err(error),
        };
        let _ = Box::pin(timeout(WITHDRAWAL_TIME, self.withdraw())).await;
        Break(result)
    }

    /// Returns the guard once enough replicas have the locks, and releases them otherwise.
    async fn replicate(
        mut self,
        limit: &TimeLimit,
        fence: u64,
        lease: Lease,
    ) -> ControlFlow<Result<Option<MultiGuard>, Error>, Error> {
        // The last name is written last, also where each name takes a step of its own.
        let Some(last) = self.locks.last() else { return Break(Err(Invalid::NoNames.into())) };
        if confirm_target(last, self.route, false).needs_no_replica() {
            return Break(Ok(Some(self.into_guard(fence, lease))));
        }
        let _shown_while_waiting = last.retry_error.set(no_quorum(last));
        let store = last.shared.queues.store();
        let confirmed = limit.for_replicas().bound(store, pin!(self.reach_quorum(last, limit, fence, lease))).await;
        if let Ok(Some((fence, lease))) = confirmed {
            return Break(Ok(Some(self.into_guard(fence, lease))));
        }
        let _ = timeout(WITHDRAWAL_TIME, self.withdraw()).await;
        without_quorum(last, confirmed.err(), limit)
    }

    /// As `PendingAcquire::reach_quorum`.
    async fn reach_quorum(
        &mut self,
        last: &Lock,
        limit: &TimeLimit,
        fence: u64,
        lease: Lease,
    ) -> Result<Option<(u64, Lease)>, Error> {
        let token = self.request.token.clone();
        let confirm = |route, lease| confirm_lease(confirm_target(last, route, false), &token, limit, lease);
        let (mut fence, mut confirmed) = (fence, confirm(self.route, lease).await?);
        if confirmed.is_some_and(|lease| limit.asks_again_after_replicas(&lease, Instant::now())) {
            let Some((again, lease)) = self.attempt_all().await? else { return Ok(None) };
            (fence, confirmed) = (again, confirm(self.route, lease).await?);
        }
        Ok(confirmed.filter(|lease| !lease.is_over(Instant::now())).map(|lease| (fence, lease)))
    }

    async fn obtain(&mut self, limit: &TimeLimit) -> Result<Obtained, Error> {
        match self.acquire_all(limit).await {
            Ok(Some((fence, lease))) => return Ok(Obtained::All(fence, lease)),
            Ok(None) if limit.is_over() => return Ok(Obtained::TimeIsUp),
            Err(error) if !may_pass(&error) || limit.is_over() => return Err(error),
            Ok(None) | Err(_) => {}
        }
        if !self.acquire_each(limit).await? {
            return Ok(Obtained::TimeIsUp);
        }
        let mut failures = 0;
        loop {
            match self.acquire_all(limit).await {
                Ok(Some((fence, lease))) => return Ok(Obtained::All(fence, lease)),
                Ok(None) if limit.is_over() => return Ok(Obtained::TimeIsUp),
                Ok(None) => return Ok(Obtained::OneWasLost),
                Err(error) if limit.is_over() => return Err(error),
                // The token of a lock that was broken cannot be used again.
                Err(error) if !may_pass(&error) => {
                    return if self.has_lost_one().await { Ok(Obtained::OneWasLost) } else { Err(error) };
                }
                Err(error) => pause_after(self.locks.first().ok_or(Invalid::NoNames)?, error, &mut failures, limit).await,
            }
        }
    }

    /// Releases the locks that it may have before the call returns, because its process may be about to end.
    async fn withdraw(&mut self) {
        let uncertain = self.remaining.iter_mut().filter_map(|pending| pending.leave_queue().then_some(pending));
        join(join_all(uncertain.map(PendingAcquire::withdraw)), join_all(self.held.iter().map(Guard::release))).await;
    }

    /// Acquires all locks in one step; `None` if others hold one.
    async fn acquire_all(&mut self, limit: &TimeLimit) -> Result<Option<(u64, Lease)>, Error> {
        match self.attempt_all().await? {
            // As in `PendingAcquire::obtain`.
            Some((_, lease)) if limit.asks_again(&lease, Instant::now()) => self.attempt_all().await,
            taken => Ok(taken),
        }
    }

    async fn attempt_all(&mut self) -> Result<Option<(u64, Lease)>, Error> {
        let Some(last) = self.locks.last() else { return Ok(None) };
        let (store, sent) = (last.shared.queues.store(), Instant::now());
        self.route = route(store, &last.keys, last.options.demand);
        let before: Vec<_> =
            self.remaining.iter_mut().map(|pending| std::mem::replace(&mut pending.exposure, Exposure::Lease)).collect();
        let answer = store.attempt_all(&self.keys, &self.request, last.options.fair).await;
        let changed =
            answer.as_ref().map_or_else(Error::may_have_happened, |answer| matches!(answer, AttemptAll::Acquired { .. }));
        if !changed {
            self.remaining.iter_mut().zip(before).for_each(|(pending, before)| pending.exposure = before);
        }
        let AttemptAll::Acquired { fence } = answer? else { return Ok(None) };
        let (length, now) = (self.request.lease, Instant::now());
        let lease = Lease::new(length, length.map(Millis::duration), sent, now);
        // A lease that has ended by now is no lock.
        Ok((!lease.is_over(now)).then_some((fence, lease)))
    }

    /// Acquires one lock after the other, and waits for each. False if the time is up before it has all.
    async fn acquire_each(&mut self, limit: &TimeLimit) -> Result<bool, Error> {
        while let Some(pending) = self.remaining.front_mut() {
            pending.holds_others = !self.held.is_empty();
            let Some((fence, lease)) = pending.obtain(limit).await? else { return Ok(false) };
            if let Some(guard) = self.remaining.pop_front().map(|pending| pending.into_guard(fence, lease)) {
                self.ticket.change(|stake| stake.of_acquire().map(|stake| stake.held.push(Arc::clone(&guard.held))));
                self.held.push(guard);
            }
        }
        Ok(true)
    }

    /// Whether one of the locks that it had acquired is lost.
    async fn has_lost_one(&mut self) -> bool {
        for guard in &self.held {
            if matches!(guard.held().await, Ok(false)) {
                return true;
            }
        }
        false
    }

    /// Returns the guard: one request has given all locks to the token.
    fn into_guard(self, fence: u64, lease: Lease) -> MultiGuard {
        let token = &self.request.token;
        let in_use: Vec<_> = self.locks.iter().map(|_| TokenInUse::begin(token)).collect();
        self.held.iter().for_each(|guard| guard.held.transfer_token());
        self.remaining.into_iter().for_each(PendingAcquire::transfer_token);
        let guard = |(lock, in_use): (&Lock, TokenInUse)| {
            lock.shared.queues.mark_held(&lock.keys, token);
            HeldState::guard(lock, token.clone(), fence, lease, self.runtime.clone(), Some(in_use))
        };
        tracing::debug!(names = self.locks.len(), fence, "acquired");
        MultiGuard::new(fence, self.locks.iter().zip(in_use).map(guard).collect())
    }
}
